//! `rotate-root`: replaces the passwords of Coffer's application, with Microsoft Graph.

use async_trait::async_trait;
use http::Method;
use serde_json::{Value, json};

use super::Azure;
use super::config::Config;
use crate::cloud_rotation::{CloudRotation, NextSecret};
use coffer_sdk::external::TlsTrust;
use coffer_sdk::external::json_api::bearer;
use coffer_sdk::external::rest::{self, RestError, encode, required};
use coffer_sdk::root_rotation::{CLOUD_INTERVAL_MIN, CredentialFields, RootCredential};
use coffer_sdk::{EngineError, Mount, Reply, Storage};
use coffer_types::{Timestamp, Ttl};

fn check(config: &Config, interval: Ttl) -> Result<(), EngineError> {
    if config.client_secret.is_empty() {
        return Err(EngineError::invalid("there is no client_secret to rotate"));
    }
    if config.password_ttl().0 < interval.0 + CLOUD_INTERVAL_MIN.0 {
        return Err(EngineError::invalid("root_password_ttl must be at least three minutes, plus the time between scheduled rotations"));
    }
    Ok(())
}

impl Azure {
    /// Reads the application, or with a `body` calls an action of it.
    async fn application(&self, config: &Config, action: &str, body: Value, now: Timestamp) -> Result<Value, RestError> {
        let token = self.login.azure(&config.federation, config.login(), config.graph_url(), now).await?.token;
        let url = format!("{}/v1.0/applications(appId='{}'){action}", config.graph_url(), encode(&config.client_id));
        let method = if body.is_null() { Method::GET } else { Method::POST };
        rest::send(self.connector.as_ref(), (method, &url), vec![bearer(&token)?], &body, &TlsTrust::default()).await
    }
}

#[async_trait]
impl RootCredential for Azure {
    fn interval_min(&self) -> Ttl {
        CLOUD_INTERVAL_MIN
    }

    fn fields(&self) -> CredentialFields {
        CredentialFields::AZURE
    }

    fn check_rotation(&self, _: &str, interval: Ttl, storage: &mut Storage<'_>) -> Result<(), EngineError> {
        check(&Self::load(storage)?, interval)
    }

    async fn start_rotation(&self, _: &str, _: &Mount, now: Timestamp, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
        self.rotate(now, storage).await
    }
}

#[async_trait]
impl CloudRotation for Azure {
    type Config = Config;

    fn next(config: &mut Config) -> &mut Option<NextSecret> {
        &mut config.next
    }

    fn set_secret(config: &mut Config, secret: String) -> Result<(), EngineError> {
        config.client_secret = secret;
        Ok(())
    }

    async fn current_ids(&self, config: &Config, now: Timestamp) -> Result<Vec<String>, EngineError> {
        check(config, Ttl::ZERO)?;
        let application = self.application(config, "", Value::Null, now).await?;
        let passwords = application["passwordCredentials"].as_array().into_iter().flatten();
        Ok(passwords.filter_map(|password| password["keyId"].as_str().map(str::to_owned)).collect())
    }

    async fn create(&self, config: &Config, now: Timestamp) -> Result<String, EngineError> {
        let password = json!({ "displayName": format!("vault-{}", now.secs()), "endDateTime": now.plus(config.password_ttl()).rfc3339() });
        let added = self.application(config, "/addPassword", json!({ "passwordCredential": password }), now).await?;
        Ok(required(&added, "secretText")?.to_owned())
    }

    async fn delete(&self, config: &Config, ids: &[String], now: Timestamp) -> Result<(), EngineError> {
        for id in self.current_ids(config, now).await?.iter().filter(|id| ids.contains(id)) {
            self.application(config, "/removePassword", json!({ "keyId": id }), now).await?;
        }
        Ok(())
    }
}
