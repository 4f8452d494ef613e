//! `config/rotate-root`: replaces the key of Coffer's service account.

use async_trait::async_trait;
use http::Method;
use serde_json::{Value, json};

use super::Gcp;
use super::config::{Config, credentials};
use crate::cloud_rotation::{CloudRotation, NextSecret};
use coffer_sdk::external::json_api::bearer;
use coffer_sdk::external::oauth::ServiceAccount;
use coffer_sdk::external::rest::{self, RestError, encode, required};
use coffer_sdk::external::{ExternalError, TlsTrust};
use coffer_sdk::root_rotation::{CLOUD_INTERVAL_MIN, CredentialFields, RootCredential};
use coffer_sdk::{EngineError, Mount, Reply, Storage, base64};
use coffer_types::{Timestamp, Ttl};

fn stored_key(config: &Config) -> Result<&ServiceAccount, EngineError> {
    let key = config.credentials.as_ref().filter(|key| !key.private_key_id.is_empty());
    key.ok_or_else(|| EngineError::invalid("there is no key to rotate: write credentials to config"))
}

impl Gcp {
    /// Calls IAM for the key `id` of the service account, or creates a key.
    async fn key(&self, config: &Config, method: Method, id: Option<&str>, now: Timestamp) -> Result<Value, RestError> {
        let (connector, key) = (self.connector.as_ref(), stored_key(config).map_err(ExternalError::new)?);
        let keys = format!("{}/v1/projects/-/serviceAccounts/{}/keys", config.endpoint("iam"), encode(&key.client_email));
        let (url, body) = match id {
            Some(id) => (format!("{keys}/{}", encode(id)), Value::Null),
            None => (keys, json!({ "privateKeyType": "TYPE_GOOGLE_CREDENTIALS_FILE" })),
        };
        rest::send(connector, (method, &url), vec![bearer(&key.token(connector, now).await?)?], &body, &TlsTrust::default()).await
    }
}

#[async_trait]
impl RootCredential for Gcp {
    fn interval_min(&self) -> Ttl {
        CLOUD_INTERVAL_MIN
    }

    fn fields(&self) -> CredentialFields {
        CredentialFields::GOOGLE.stored_at("/credentials")
    }

    fn check_rotation(&self, _: &str, _: Ttl, storage: &mut Storage<'_>) -> Result<(), EngineError> {
        stored_key(&Self::load(storage)?).map(drop)
    }

    async fn start_rotation(&self, _: &str, _: &Mount, now: Timestamp, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
        self.rotate(now, storage).await
    }
}

#[async_trait]
impl CloudRotation for Gcp {
    type Config = Config;

    fn next(config: &mut Config) -> &mut Option<NextSecret> {
        &mut config.next
    }

    fn set_secret(config: &mut Config, secret: String) -> Result<(), EngineError> {
        config.credentials = Some(credentials(&secret)?);
        Ok(())
    }

    async fn current_ids(&self, config: &Config, now: Timestamp) -> Result<Vec<String>, EngineError> {
        let id = &stored_key(config)?.private_key_id;
        self.key(config, Method::GET, Some(id), now).await?;
        Ok(vec![id.clone()])
    }

    async fn create(&self, config: &Config, now: Timestamp) -> Result<String, EngineError> {
        let created = self.key(config, Method::POST, None, now).await?;
        let file =
            base64::decode(required(&created, "privateKeyData")?).ok().and_then(|bytes| String::from_utf8(bytes).ok()).unwrap_or_default();
        credentials(&file).map(|_| file)
    }

    async fn delete(&self, config: &Config, ids: &[String], now: Timestamp) -> Result<(), EngineError> {
        for id in ids {
            rest::found(self.key(config, Method::DELETE, Some(id), now).await)?;
        }
        Ok(())
    }
}
