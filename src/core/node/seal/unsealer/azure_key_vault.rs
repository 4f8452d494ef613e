//! `seal "azurekeyvault"`: an RSA key of Azure Key Vault encrypts the auto-unseal key.

use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Value, json};

use super::{Unsealer, WrappedKey};
use coffer_sdk::external::Connector;
use coffer_sdk::external::credentials::{AzureIdentity, CredentialCache};
use coffer_sdk::kms;
use coffer_types::{Clock, Secret};

const ALGORITHM: &str = "RSA-OAEP-256";

/// The key, and an identity with the rights `wrapKey` and `unwrapKey`.
pub struct AzureKeyVault {
    /// URL of the vault, without a path.
    pub vault_url: String,
    /// Name of the key.
    pub key_name: String,
    /// Access tokens for the service.
    pub credentials: CredentialCache<AzureIdentity>,
    /// Time for the expiration of tokens.
    pub clock: Arc<dyn Clock>,
    /// Connections to the service.
    pub connector: Arc<dyn Connector>,
}

impl fmt::Debug for AzureKeyVault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "AzureKeyVault({})", self.name())
    }
}

impl AzureKeyVault {
    /// Calls an operation of a key, which is `NAME/VERSION`, or `NAME/` for the newest version.
    async fn call(&self, key: &str, operation: &str, value: &str) -> Result<Value, String> {
        let (url, body) = (format!("{}/keys/{key}/{operation}", self.vault_url), json!({ "alg": ALGORITHM, "value": value }));
        kms::azure::call(&self.connector, &self.credentials, self.clock.now(), &url, Some(&body)).await.map_err(|error| error.to_string())
    }
}

#[async_trait]
impl Unsealer for AzureKeyVault {
    fn kind(&self) -> &'static str {
        "azurekeyvault"
    }

    fn name(&self) -> String {
        format!("{} {}", self.vault_url, self.key_name)
    }

    async fn encrypt(&self, key: &Secret<Vec<u8>>) -> Result<Option<WrappedKey>, String> {
        let response = self.call(&format!("{}/", self.key_name), "wrapkey", &URL_SAFE_NO_PAD.encode(key.expose())).await?;
        // `https://VAULT/keys/NAME/VERSION`
        let key_id = response["kid"].as_str().and_then(|url| url.split_once("/keys/")).map(|(_, key)| key.to_owned());
        let (Some(key_id), Some(ciphertext)) = (key_id, response["value"].as_str()) else {
            return Err(format!("the response of {} has no kid or value", self.vault_url));
        };
        Ok(Some(WrappedKey { key_id, ciphertext: ciphertext.to_owned() }))
    }

    async fn decrypt_upload(&self, wrapped: &WrappedKey) -> Result<Option<Secret<Vec<u8>>>, String> {
        let version = wrapped.key_id.rsplit('/').next().filter(|version| version.bytes().all(|byte| byte.is_ascii_alphanumeric()));
        let key_id = format!("{}/{}", self.key_name, version.ok_or("the version of the key is invalid")?);
        self.decrypt(&WrappedKey { key_id, ..wrapped.clone() }).await
    }

    async fn decrypt(&self, wrapped: &WrappedKey) -> Result<Option<Secret<Vec<u8>>>, String> {
        let response = self.call(&wrapped.key_id, "unwrapkey", &wrapped.ciphertext).await?;
        let key = response["value"].as_str().and_then(|value| URL_SAFE_NO_PAD.decode(value.trim_end_matches('=')).ok());
        key.map(|key| Some(Secret::new(key))).ok_or_else(|| format!("the response of {} has no valid value", self.vault_url))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coffer_sdk::external::credentials::AzureSource;
    use coffer_sdk::external::{TestConnector, web};
    use coffer_testkit::vault::{Vault, entra_discovery};
    use coffer_types::SystemClock;
    use http::{HeaderMap, HeaderValue, header};

    const LOGIN: &str = "login.microsoftonline.com";
    const CHALLENGE: &str = r#"Bearer authorization="https://login.microsoftonline.com/tenant", resource="https://vault.example""#;

    /// Serves a key vault, which wraps a key by prepending three bytes.
    fn stand_in() -> Arc<TestConnector> {
        let connector = TestConnector::default();
        web::serve(&connector, LOGIN, 443, |request| {
            entra_discovery(&request.path).unwrap_or_else(|| {
                assert_eq!(request.path, "/tenant/oauth2/v2.0/token");
                let scope = "scope=https%3A%2F%2Fvault.example%2F.default";
                for field in ["grant_type=client_credentials", "client_id=app", "client_secret=s%26cret", scope] {
                    assert!(request.body.split(['&', '+']).any(|other| other == field), "{}", request.body);
                }
                (200, json!({ "access_token": "t", "expires_in": 3599 }))
            })
        });
        web::serve_with_headers(&connector, "v.vault.example", 443, |request| {
            if request.authorization != "Bearer t" {
                return ((401, json!({})), HeaderMap::from_iter([(header::WWW_AUTHENTICATE, HeaderValue::from_static(CHALLENGE))]));
            }
            let body: Value = serde_json::from_str(&request.body).unwrap_or_default();
            assert!(body.is_null() || body["alg"] == "RSA-OAEP-256", "{body}");
            let (kid, value) = ("https://v.vault.example/keys/unseal/v7", body["value"].as_str().unwrap_or_default());
            let response = match (request.method.as_str(), request.path.replace("//", "/").strip_suffix("?api-version=7.4").unwrap()) {
                ("GET", "/keys/unseal/") => (200, json!({ "key": { "kid": kid } })),
                ("POST", "/keys/unseal/wrapkey") => (200, json!({ "kid": kid, "value": format!("AA-_{value}") })),
                ("POST", "/keys/unseal/v7/unwrapkey") => (200, json!({ "kid": kid, "value": value.strip_prefix("AA-_") })),
                _ => (403, json!({ "error": { "code": "Forbidden", "message": "no access" } })),
            };
            (response, HeaderMap::new())
        });
        Arc::new(connector)
    }

    #[tokio::test]
    async fn a_key_is_wrapped_by_the_newest_version_and_unwrapped_by_the_same() {
        let connector = stand_in();
        let source = AzureSource::ClientSecret {
            token_url: format!("https://{LOGIN}/tenant/oauth2/v2.0/token"),
            client_id: "app".into(),
            client_secret: Secret::new("s&cret".to_owned()),
        };
        let seal = AzureKeyVault {
            vault_url: "https://v.vault.example".into(),
            key_name: "unseal".into(),
            credentials: CredentialCache::new(AzureIdentity { source, resource: "https://vault.example".into() }),
            clock: Arc::new(SystemClock),
            connector: connector.clone(),
        };
        let wrapped = seal.encrypt(&Secret::new(b"key??".to_vec())).await.unwrap().unwrap();
        assert_eq!(wrapped, WrappedKey { key_id: "unseal/v7".into(), ciphertext: "AA-_a2V5Pz8".into() });
        assert!(seal.decrypt(&wrapped).await.unwrap().unwrap().ct_eq(b"key??"));
        let error = seal.decrypt(&WrappedKey { key_id: "unseal/v6".into(), ..wrapped }).await.unwrap_err();
        assert!(error.ends_with("returned 403: Forbidden no access"), "{error}");

        // The token is reused until a call fails.
        let logins = || connector.called().iter().filter(|(host, _)| host == LOGIN).count();
        assert_eq!(logins(), 1);
        seal.encrypt(&Secret::new(b"key??".to_vec())).await.unwrap();
        assert_eq!(logins(), 2);
    }

    mod vault {
        use super::*;

        #[tokio::test]
        async fn vault_works_with_the_stand_in() {
            let seal = json!({
                "tenant_id": "tenant", "client_id": "app", "client_secret": "s&cret", "resource": "vault.example", "vault_name": "v",
                "key_name": "unseal",
            });
            let vault = Vault::with_config(stand_in(), &json!({ "seal": { "azurekeyvault": seal } }).to_string()).await;
            let status = vault.read("sys/seal-status").await;
            assert_eq!((&status["type"], &status["sealed"]), (&json!("azurekeyvault"), &json!(false)));
        }
    }
}
