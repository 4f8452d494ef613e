//! `seal "ocikms"`: a key of Oracle Cloud's Key Management encrypts the auto-unseal key.

use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::HeaderName;
use serde_json::{Value, json};

use super::{Unsealer, WrappedKey};
use coffer_crypto::oci_signature::OciSigner;
use coffer_sdk::external::json_api::{post, secret_header};
use coffer_sdk::external::{Connector, TlsTrust};
use coffer_types::{Clock, Secret};

/// The key, and a user who may use it.
#[derive(Clone)]
pub struct OciKms {
    /// Cryptographic endpoint of the vault, without a path.
    pub endpoint: String,
    /// OCID of the key.
    pub key_id: String,
    /// API signing key of the user.
    pub signer: Arc<OciSigner>,
    /// Time for signatures.
    pub clock: Arc<dyn Clock>,
    /// Connections to the service.
    pub connector: Arc<dyn Connector>,
}

impl fmt::Debug for OciKms {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "OciKms({})", self.name())
    }
}

impl OciKms {
    async fn call(&self, operation: &str, request: &Value) -> Result<Value, String> {
        let (_, host) = self.endpoint.split_once("://").ok_or("the endpoint is no URL")?;
        let (path, body) = (format!("/20180608/{operation}"), request.to_string());
        let signed = self.signer.headers(host, &path, &self.clock.now().http_date(), body.as_bytes());
        let headers = signed.ok_or("failed to sign a request with the key of the user")?.into_iter();
        let headers = headers.map(|(name, value)| secret_header(HeaderName::from_static(name), name, &value)).collect::<Result<_, _>>();
        let headers = headers.map_err(|error| error.to_string())?;
        let url = format!("{}{path}", self.endpoint);
        post(self.connector.as_ref(), url, headers, body.into(), &TlsTrust::default()).await.map_err(|error| error.to_string())
    }
}

#[async_trait]
impl Unsealer for OciKms {
    fn kind(&self) -> &'static str {
        "ocikms"
    }

    fn name(&self) -> String {
        self.key_id.clone()
    }

    async fn encrypt(&self, key: &Secret<Vec<u8>>) -> Result<Option<WrappedKey>, String> {
        let response = self.call("encrypt", &json!({ "keyId": self.key_id, "plaintext": STANDARD.encode(key.expose()) })).await?;
        let ciphertext = response["ciphertext"].as_str().ok_or_else(|| format!("the response of {} has no ciphertext", self.endpoint))?;
        let version = response["keyVersionId"].as_str().unwrap_or_default();
        Ok(Some(WrappedKey { key_id: format!("{}/{version}", self.key_id), ciphertext: ciphertext.to_owned() }))
    }

    async fn decrypt_upload(&self, wrapped: &WrappedKey) -> Result<Option<Secret<Vec<u8>>>, String> {
        self.decrypt(&WrappedKey { key_id: String::new(), ..wrapped.clone() }).await
    }

    async fn decrypt(&self, wrapped: &WrappedKey) -> Result<Option<Secret<Vec<u8>>>, String> {
        // The key of the row, in case the configuration has another one since.
        let (key_id, _) = wrapped.key_id.split_once('/').unwrap_or((&self.key_id, ""));
        let response = self.call("decrypt", &json!({ "ciphertext": wrapped.ciphertext, "keyId": key_id })).await?;
        let key = response["plaintext"].as_str().and_then(|plain| STANDARD.decode(plain).ok());
        key.map(|key| Some(Secret::new(key))).ok_or_else(|| format!("the response of {} has no valid plaintext", self.endpoint))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coffer_crypto::jws::{Algorithm, SigningKey};
    use coffer_sdk::external::{TestConnector, web};
    use coffer_types::SystemClock;

    /// The signature itself is tested in `coffer_crypto::oci_signature`.
    #[tokio::test]
    async fn a_key_is_encrypted_and_decrypted_with_signed_requests() {
        let connector = TestConnector::default();
        web::serve(&connector, "v-crypto.kms.example", 443, |request| {
            assert!(request.authorization.contains("keyId=\"tenancy/user/print\",algorithm=\"rsa-sha256\""), "{}", request.authorization);
            match (request.path.as_str(), request.body.as_str()) {
                ("/20180608/encrypt", r#"{"keyId":"ocid1.key","plaintext":"a2V5"}"#) => {
                    (200, json!({ "ciphertext": "AA==", "keyVersionId": "v2" }))
                }
                ("/20180608/decrypt", r#"{"ciphertext":"AA==","keyId":"ocid1.key"}"#) => (200, json!({ "plaintext": "a2V5" })),
                other => panic!("{other:?}"),
            }
        });
        let (_, pkcs8) = SigningKey::generate(Algorithm::Rs256).unwrap();
        let pem = format!("-----BEGIN PRIVATE KEY-----\n{}\n-----END PRIVATE KEY-----\n", STANDARD.encode(pkcs8.expose()));
        let seal = OciKms {
            endpoint: "https://v-crypto.kms.example".into(),
            key_id: "ocid1.key".into(),
            signer: Arc::new(OciSigner::parse("tenancy/user/print".into(), pem.as_bytes()).unwrap()),
            clock: Arc::new(SystemClock),
            connector: Arc::new(connector),
        };
        let wrapped = seal.encrypt(&Secret::new(b"key".to_vec())).await.unwrap().unwrap();
        assert_eq!(wrapped, WrappedKey { key_id: "ocid1.key/v2".into(), ciphertext: "AA==".into() });
        assert!(seal.decrypt(&wrapped).await.unwrap().unwrap().ct_eq(b"key"));
    }
}
