//! Auto-auth with the identity of a pod or an instance, at the auth methods of a real server. Metadata services are stand-ins on loopback.
//! Agent and server reach the clouds' APIs through a proxy that leads to stand-ins only.

use std::collections::BTreeMap;
use std::fs;
use std::sync::Arc;

use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::runtime::Runtime;

use coffer_crypto::jws::{Algorithm, SigningKey};
use coffer_sdk::external::web::{self, RecordedRequest};
use coffer_sdk::external::{Connector, TestConnector};
use coffer_testkit::cluster::Cluster;
use coffer_testkit::proxy;
use coffer_types::{Clock, SystemClock, object};

/// A server with one auth method, and the stand-ins of its cloud.
pub struct Fixture {
    pub method: &'static str,
    pub cluster: Cluster,
    pub apis: Arc<TestConnector>,
    proxy_env: [(&'static str, String); 3],
    runtime: Runtime,
    pub folder: TempDir,
}

impl Fixture {
    pub fn start(method: &'static str) -> Self {
        let (folder, runtime, apis) = (tempfile::tempdir().unwrap(), Runtime::new().unwrap(), Arc::new(TestConnector::default()));
        let (port, certificate) = runtime.block_on(proxy::start(apis.clone()));
        let ca_file = folder.path().join("ca.pem").display().to_string();
        fs::write(&ca_file, certificate).unwrap();
        let proxy_env =
            [("HTTPS_PROXY", format!("http://127.0.0.1:{port}")), ("NO_PROXY", "localhost".to_owned()), ("SSL_CERT_FILE", ca_file)];
        let cluster = Cluster::start_with(folder.path(), method, 1, |node| node.env.extend(proxy_env.clone()));
        cluster.active().put_ok(&format!("sys/auth/{method}"), &cluster.root, &json!({ "type": method }));
        Self { method, cluster, apis, proxy_env, runtime, folder }
    }

    /// Starts a metadata service, and returns its URL.
    pub fn serve_metadata(&self, handler: impl Fn(&RecordedRequest) -> (u16, Value) + Send + Sync + 'static) -> String {
        let connector = Arc::new(TestConnector::default());
        web::serve(&connector, "stand-in", 80, handler);
        let port = self.runtime.block_on(proxy::listen(move |mut client| {
            let connector = connector.clone();
            async move { tokio::io::copy_bidirectional(&mut client, &mut connector.connect("stand-in", 80).await.unwrap()).await }
        }));
        format!("http://127.0.0.1:{port}")
    }

    #[track_caller]
    pub fn write(&self, path: &str, body: Value) {
        self.cluster.active().put_ok(&format!("auth/{}/{path}", self.method), &self.cluster.root, &body);
    }

    /// Writes a file, and returns its path.
    pub fn file(&self, name: &str, content: &str) -> String {
        let path = self.folder.path().join(name);
        fs::write(&path, content).unwrap();
        path.display().to_string()
    }

    /// Returns an agent's configuration with `config` for the method, and the path of its empty sink.
    pub fn agent_config(&self, config: &Value) -> (String, String) {
        let (address, sink) = (format!("http://127.0.0.1:{}", self.cluster.active().port), self.file("token", ""));
        let auto_auth = json!({
            "method": [{ "type": self.method, "exit_on_err": true, "config": config }],
            "sink": [{ "type": "file", "config": { "path": sink } }],
        });
        (json!({ "vault": { "address": address }, "auto_auth": auto_auth }).to_string(), sink)
    }

    /// Runs `agent` or `proxy` for one login. Returns the metadata of the token, or the output.
    pub fn run(&self, command: &str, config: &Value, env: &[(&str, &str)]) -> Result<Value, String> {
        let (node, (config, sink)) = (self.cluster.active(), self.agent_config(config));
        let env: Vec<_> = self.proxy_env.iter().map(|(name, value)| (*name, value.as_str())).chain(env.iter().copied()).collect();
        let config = format!("-config={}", self.file("agent.json", &config));
        let (code, output) = node.coffer(&[command, &config, "-exit-after-auth", "-log-level=debug"], &env);
        // JWTs and encoded documents start with `eyJ`.
        assert!(["hunter2", "eyJ", "PRIVATE KEY", "unsupported field"].iter().all(|text| !output.contains(text)), "{output}");
        if code != 0 {
            return Err(output);
        }
        let (status, token) = node.get("auth/token/lookup-self", &fs::read_to_string(sink).unwrap()).unwrap();
        assert_eq!(status, 200, "{output}");
        Ok(token["data"]["meta"].clone())
    }

    #[track_caller]
    pub fn log_in(&self, config: &Value, env: &[(&str, &str)]) -> Value {
        self.run("agent", config, env).unwrap()
    }

    #[track_caller]
    pub fn check_failure(&self, config: &Value, env: &[(&str, &str)], expected: &str) {
        let output = self.run("agent", config, env).unwrap_err();
        assert!(output.contains(expected), "{output}");
    }
}

/// Signs the JWTs of a cloud.
#[derive(Clone)]
pub struct Issuer(Arc<SigningKey>);

impl Issuer {
    pub fn new() -> Self {
        Self(Arc::new(SigningKey::generate(Algorithm::Rs256).unwrap().0))
    }

    pub fn key_set(&self) -> Value {
        json!({ "keys": [with(&self.0.public().unwrap().into(), json!({ "kid": "k" }))] })
    }

    pub fn sign(&self, claims: Value) -> Value {
        let now = SystemClock.now().secs();
        self.0.sign("k", &object(with(&json!({ "iat": now, "exp": now + 600 }), claims))).unwrap().expose().as_str().into()
    }
}

/// Returns an object with added or replaced fields.
pub fn with(base: &Value, changes: Value) -> Value {
    object(base.clone()).into_iter().chain(object(changes)).collect()
}

pub fn form(text: &str) -> BTreeMap<String, String> {
    url::form_urlencoded::parse(text.as_bytes()).into_owned().collect()
}

pub fn path_and_query(request: &RecordedRequest) -> (&str, BTreeMap<String, String>) {
    let (path, query) = request.path.split_once('?').unwrap_or((&request.path, ""));
    (path, form(query))
}
