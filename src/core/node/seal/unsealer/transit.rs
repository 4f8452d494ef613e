//! `seal "transit"`: the transit engine of another Coffer, Vault or OpenBao server encrypts the auto-unseal key.

use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::{HeaderName, HeaderValue};
use serde_json::{Value, json};

use super::{Unsealer, WrappedKey};
use coffer_sdk::external::json_api::{post_json, secret_header};
use coffer_sdk::external::{Connector, ExternalError, TlsTrust};
use coffer_types::Secret;

const TOKEN: HeaderName = HeaderName::from_static("x-vault-token");
const NAMESPACE: HeaderName = HeaderName::from_static("x-vault-namespace");
/// Vault's agents and proxies with `require_request_header` refuse requests without it.
const IS_REQUEST: HeaderName = HeaderName::from_static("x-vault-request");

/// Address of the key, and credentials for it.
#[derive(Clone)]
pub struct Transit {
    /// URL of the API, without a slash at its end.
    pub address: String,
    /// Token with the capability `update` on `encrypt/` and `decrypt/` of the key.
    pub token: Secret<String>,
    /// Name of the key.
    pub key_name: String,
    /// Path of the engine's mount, without slashes at the start and end.
    pub mount_path: String,
    /// Namespace, for servers with namespaces.
    pub namespace: Option<String>,
    /// Trusted certificate authorities of the server.
    pub trust: TlsTrust,
    /// Whether to renew the token regularly.
    pub renews_token: bool,
    /// Connections to the server.
    pub connector: Arc<dyn Connector>,
}

impl fmt::Debug for Transit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Transit({})", self.name())
    }
}

impl Transit {
    /// Posts to an endpoint of the key, and returns a field of the response data.
    async fn ask(&self, operation: &str, body: Value, field: &str) -> Result<String, String> {
        let response =
            self.post(&format!("{}/{operation}/{}", self.mount_path, self.key_name), &body).await.map_err(|error| error.to_string())?;
        response["data"][field].as_str().map(str::to_owned).ok_or_else(|| format!("the response of {} has no {field}", self.address))
    }

    async fn post(&self, path: &str, body: &Value) -> Result<Value, ExternalError> {
        let mut headers = vec![secret_header(TOKEN, "token", self.token.expose())?, (IS_REQUEST, HeaderValue::from_static("true"))];
        if let Some(namespace) = &self.namespace {
            headers.push(secret_header(NAMESPACE, "namespace", namespace)?);
        }
        post_json(self.connector.as_ref(), format!("{}/v1/{path}", self.address), headers, body, &self.trust).await
    }
}

#[async_trait]
impl Unsealer for Transit {
    fn kind(&self) -> &'static str {
        "transit"
    }

    fn name(&self) -> String {
        format!("{} {}/{}", self.address, self.mount_path, self.key_name)
    }

    async fn encrypt(&self, key: &Secret<Vec<u8>>) -> Result<Option<WrappedKey>, String> {
        let ciphertext = self.ask("encrypt", json!({ "plaintext": STANDARD.encode(key.expose()) }), "ciphertext").await?;
        // `v3` of `vault:v3:…`
        let key_id = ciphertext.split(':').nth(1).unwrap_or_default().to_owned();
        Ok(Some(WrappedKey { key_id, ciphertext }))
    }

    async fn decrypt(&self, wrapped: &WrappedKey) -> Result<Option<Secret<Vec<u8>>>, String> {
        let plain = Secret::new(self.ask("decrypt", json!({ "ciphertext": wrapped.ciphertext }), "plaintext").await?);
        let key = STANDARD.decode(plain.expose()).map_err(|_| format!("the response of {} is not valid base64", self.address))?;
        // Each node decrypts at intervals, which renews the token often enough.
        if self.renews_token
            && let Err(error) = self.post("auth/token/renew-self", &json!({})).await
        {
            tracing::warn!(
                %error,
                "failed to renew the token of seal \"transit\": if another program renews it, set disable_renewal = \"true\""
            );
        }
        Ok(Some(Secret::new(key)))
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use coffer_sdk::external::TestConnector;

    /// Calls a server that returns these responses. Returns the received requests and the result.
    async fn encrypted(answer: &'static str) -> (String, Result<Option<WrappedKey>, String>) {
        let (told, heard) = tokio::sync::oneshot::channel();
        let told = parking_lot::Mutex::new(Some(told));
        let connector = TestConnector::default();
        connector.listen("keys", 8200, move |mut stream| {
            let told = told.lock().take();
            async move {
                let mut request = String::new();
                while !request.ends_with('}') {
                    let mut bytes = [0; 4096];
                    let len = stream.read(&mut bytes).await.unwrap();
                    request.push_str(&String::from_utf8_lossy(&bytes[..len]));
                }
                stream.write_all(answer.as_bytes()).await.unwrap();
                told.unwrap().send(request).unwrap();
            }
        });
        let transit = Transit {
            address: "http://keys:8200".into(),
            token: Secret::new("hvs.t".to_owned()),
            key_name: "k".into(),
            mount_path: "a/transit".into(),
            namespace: Some("ns1/".into()),
            trust: TlsTrust::default(),
            renews_token: false,
            connector: Arc::new(connector),
        };
        let made = transit.encrypt(&Secret::new(b"key".to_vec())).await;
        (heard.await.unwrap(), made)
    }

    #[tokio::test]
    async fn a_key_is_sent_to_the_engine_and_its_version_is_kept() {
        let body = r#"{"data":{"ciphertext":"vault:v3:AA=="}}"#;
        let answer = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}", body.len());
        let (request, made) = encrypted(answer.leak()).await;
        assert!(request.starts_with("POST /v1/a/transit/encrypt/k HTTP/1.1\r\n"), "{request}");
        for part in ["x-vault-token: hvs.t\r\n", "x-vault-namespace: ns1/\r\n", "x-vault-request: true\r\n", r#"{"plaintext":"a2V5"}"#] {
            assert!(request.contains(part), "{request}: {part}");
        }
        assert_eq!(made, Ok(Some(WrappedKey { key_id: "v3".into(), ciphertext: "vault:v3:AA==".into() })));
    }

    #[tokio::test]
    async fn a_refusal_is_told_without_the_token() {
        let (_, made) = encrypted("HTTP/1.1 403 Forbidden\r\ncontent-length: 35\r\n\r\n{\"errors\":[\"permission\\n\\tdenied\"]}").await;
        assert_eq!(made.unwrap_err(), "http://keys:8200/v1/a/transit/encrypt/k returned 403: permission denied");
    }
}
