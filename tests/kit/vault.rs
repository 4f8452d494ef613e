//! A Vault server in dev mode, whose plugins check the stand-ins for external services. A proxy leads its HTTP requests to the stand-ins.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::task::spawn_blocking;
use ureq::http::Request;

use super::{Running, folder, proxy, require_programs};
use coffer_sdk::external::Connector;

/// Cloud SDKs bypass a proxy for their metadata services. Nothing can listen on port 0.
const OFFLINE: [(&str, &str); 5] = [
    ("AWS_EC2_METADATA_DISABLED", "true"),
    ("AWS_EC2_METADATA_SERVICE_ENDPOINT", "http://127.0.0.1:0"),
    ("AZURE_POD_IDENTITY_AUTHORITY_HOST", "http://127.0.0.1:0"),
    ("GCE_METADATA_HOST", "127.0.0.1:0"),
    ("CHECKPOINT_DISABLE", "1"),
];

pub struct Vault(Running);

impl Vault {
    /// Starts a server with one mount, such as `mounts/database` or `auth/okta`.
    pub async fn start(connector: Arc<dyn Connector>, mount: &str) -> Self {
        let vault = Self::with_config(connector, "").await;
        vault.write(&format!("sys/{mount}"), json!({ "type": mount.rsplit('/').next() })).await;
        vault
    }

    /// Starts a server with additional configuration, such as a seal.
    pub async fn with_config(connector: Arc<dyn Connector>, config: &str) -> Self {
        let [program] = require_programs("vault", ["vault"]);
        let (folder, (proxy_port, certificate)) = (folder(), proxy::start(connector).await);
        fs::write(folder.path().join("ca.pem"), certificate).unwrap();
        fs::write(folder.path().join("vault.hcl"), config).unwrap();
        let start = move |folder: &Path, port: u16| {
            let mut server = Command::new(&program);
            server.current_dir(folder).env_clear().envs(OFFLINE).env("HOME", folder).env("SSL_CERT_FILE", "ca.pem");
            server.envs(["HTTPS_PROXY", "HTTP_PROXY"].map(|name| (name, format!("http://127.0.0.1:{proxy_port}"))));
            server.args(["server", "-dev", "-dev-no-store-token", "-dev-no-kv", "-dev-root-token-id=root", "-config=vault.hcl"]);
            server.arg(format!("-dev-listen-address=127.0.0.1:{port}"));
            server
        };
        let is_ready = |running: &Running| running.log().contains("Root Token: root");
        Self(spawn_blocking(move || Running::serve(folder, start, is_ready)).await.unwrap())
    }

    /// Sends a request with the root token. Returns the body of the response, as an error unless the status is 2xx.
    pub async fn call(&self, method: &str, path: &str, data: Value) -> Result<Value, String> {
        let request = Request::builder().method(method).uri(format!("http://127.0.0.1:{}/v1/{path}", self.0.port));
        let request = request.header("x-vault-token", "root").body(data.to_string()).unwrap();
        let config = ureq::Agent::config_builder().proxy(None).http_status_as_error(false).timeout_global(Some(Duration::from_secs(60)));
        let agent = config.build().new_agent();
        let send = move || {
            let mut response = agent.run(request).unwrap();
            let body = response.body_mut().read_to_string().unwrap();
            if response.status().is_success() { Ok(serde_json::from_str(&body).unwrap_or_default()) } else { Err(body) }
        };
        spawn_blocking(send).await.unwrap()
    }

    pub async fn read(&self, path: &str) -> Value {
        self.call("GET", path, Value::Null).await.expect(path)
    }

    pub async fn write(&self, path: &str, data: Value) -> Value {
        self.call("POST", path, data).await.expect(path)
    }

    /// Revokes the lease of a response, and waits for the plugin.
    pub async fn revoke(&self, response: &Value) -> Result<(), String> {
        self.call("POST", "sys/leases/revoke", json!({ "lease_id": response["lease_id"], "sync": true })).await.map(drop)
    }
}

/// Responds to the discovery requests that Azure's SDK sends to `login.microsoftonline.com` before it requests a token.
pub fn entra_discovery(path: &str) -> Option<(u16, Value)> {
    if path.starts_with("/common/discovery/instance?") {
        return Some((200, json!({ "metadata": [] })));
    }
    let tenant = path.trim_end_matches('?').strip_suffix("/v2.0/.well-known/openid-configuration")?;
    let [issuer, authorize, token] =
        ["v2.0", "oauth2/v2.0/authorize", "oauth2/v2.0/token"].map(|path| format!("https://login.microsoftonline.com{tenant}/{path}"));
    Some((200, json!({ "issuer": issuer, "authorization_endpoint": authorize, "token_endpoint": token })))
}
