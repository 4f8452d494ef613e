//! `config`: the key of Coffer's service account, and the TTLs of leases. `config/rotate-root`: replaces that key.

use async_trait::async_trait;
use http::Method;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::client::{Client, NO_KEY, REPLICATION_DELAY, SigningKey, account_name};
use super::{Gcp, GcpTask, cleanup};
use coffer_sdk::external::oauth::ServiceAccount;
use coffer_sdk::mount_identity::{CloudLogin, Federation, GOOGLE};
use coffer_sdk::root_rotation::{CLOUD_INTERVAL_MIN, CredentialFields, RootCredential};
use coffer_sdk::{Call, EngineError, Mount, Reply, Storage};
use coffer_types::{Timestamp, Ttl, fields_of, object};

pub(super) const ROW: &str = "config";

/// Stored configuration.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Config {
    key: Option<SigningKey>,
    pub(super) ttl: Ttl,
    pub(super) max_ttl: Ttl,
    #[serde(skip_serializing_if = "Federation::is_default")]
    federation: Federation,
}

impl Config {
    pub(super) fn load(storage: &mut Storage<'_>) -> Result<Self, EngineError> {
        Ok(storage.get_json(ROW)?.unwrap_or_default())
    }

    /// Loads the key or the federation that Coffer logs in with.
    pub(super) fn required(login: &CloudLogin, storage: &mut Storage<'_>) -> Result<(Option<SigningKey>, Federation), EngineError> {
        let Self { key, federation, .. } = Self::load(storage)?;
        if key.is_none() {
            login.check(&federation, NO_KEY)?;
        }
        Ok((key, federation))
    }

    fn root_key(storage: &mut Storage<'_>) -> Result<SigningKey, EngineError> {
        Self::load(storage)?.key.ok_or_else(|| EngineError::Invalid(format!("a rotation needs a stored key, but {NO_KEY}")))
    }
}

/// Returns the resource name of the service account of a key file.
fn account_of(file: &ServiceAccount) -> String {
    account_name(if file.project_id.is_empty() { "-" } else { &file.project_id }, &file.client_email)
}

fn parse_key(text: &str) -> Result<SigningKey, EngineError> {
    let file = ServiceAccount::parse(text).map_err(|reason| EngineError::invalid(format!("invalid credentials JSON file: {reason}")))?;
    Ok(SigningKey { name: format!("{}/keys/{}", account_of(&file), file.private_key_id), file, created_ms: 0 })
}

/// `GET config`.
pub(super) fn read(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let Some(Config { key, ttl, max_ttl, federation }) = storage.get_json(ROW)? else { return Ok(Reply::not_found()) };
    let client_email = key.map(|key| key.file.client_email).unwrap_or_default();
    Ok(federation.to_reply(&GOOGLE, json!({ "ttl": ttl, "max_ttl": max_ttl, "client_email": client_email })))
}

/// `POST config`. Omitted fields keep their values. Does not call Google.
pub(super) fn write(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let (mut config, data) = (Config::load(storage)?, call.data());
    if let Some(text) = data.text("credentials")? {
        config.key = if text.trim().is_empty() { None } else { Some(parse_key(&text)?) };
    }
    config.ttl = data.ttl("ttl")?.unwrap_or(config.ttl);
    config.max_ttl = data.ttl("max_ttl")?.unwrap_or(config.max_ttl);
    let reply = config.federation.update(&GOOGLE, data, config.key.is_some())?;
    storage.put_json(ROW, &config);
    Ok(reply)
}

#[async_trait]
impl RootCredential for Gcp {
    fn interval_min(&self) -> Ttl {
        CLOUD_INTERVAL_MIN
    }

    fn fields(&self) -> CredentialFields {
        CredentialFields::GOOGLE.stored_at("/key/file")
    }

    fn check_rotation(&self, _: &str, _: Ttl, storage: &mut Storage<'_>) -> Result<(), EngineError> {
        Config::root_key(storage).map(drop)
    }

    async fn start_rotation(&self, _: &str, _: &Mount, now: Timestamp, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
        rotate(self, now, storage).await
    }
}

/// `POST config/rotate-root`. Logs in first: with wrong credentials, no task must be stored that would rotate later.
pub(super) async fn rotate(engine: &Gcp, now: Timestamp, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    engine.tokens.clear();
    let key_name = Config::root_key(storage)?.name;
    engine.client(now, storage)?.iam(Method::GET, &key_name, &Value::Null).await?;
    Ok(Reply::data(Map::new()).completed_by_task(fields_of(&GcpTask::RotateRoot { key_name })))
}

/// External task: replaces the key `key_name`. It stays valid for a minute, for other clusters.
pub(super) async fn replace_key(
    client: &Client<'_>,
    key_name: String,
    storage: &mut Storage<'_>,
) -> Result<Map<String, Value>, EngineError> {
    let Some(current) = client.key.as_ref().filter(|key| key.name == key_name) else {
        return Err(EngineError::invalid("the credentials have changed during the rotation"));
    };
    let key = client.create_signing_key(&account_of(&current.file)).await?;
    let (key_id, config) = (key.file.private_key_id.clone(), Config::load(storage)?);
    storage.put_json(ROW, &Config { key: Some(key), ..config });
    cleanup::schedule(storage, client.now.plus(REPLICATION_DELAY), &key_id, &GcpTask::DeleteRootKey { key_name });
    Ok(object(json!({ "private_key_id": key_id })))
}

/// External task: deletes a former key, unless an operator has configured it again.
pub(super) async fn delete_key(client: &Client<'_>, key_name: &str) -> Result<(), EngineError> {
    if client.key.as_ref().is_none_or(|key| key.name != key_name) {
        client.delete(key_name).await.map_err(|error| EngineError::from(error).into_retryable())?;
    }
    Ok(())
}
