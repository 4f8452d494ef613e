//! `config/rotate-root`: replaces the access key of Coffer's AWS user.

use async_trait::async_trait;
use serde_json::{Map, Value, json};

use super::config::Root;
use super::{Aws, AwsTask};
use coffer_sdk::root_rotation::aws::{AccessKeys, RetiredKey};
use coffer_sdk::root_rotation::{CLOUD_INTERVAL_MIN, CredentialFields, RootCredential};
use coffer_sdk::{EngineError, ExternalTask, Mount, PeriodicContext, Reply, Storage};
use coffer_types::{Timestamp, Ttl, fields_of, object};

fn keys<'c>(engine: &'c Aws, root: &'c mut Root, now: Timestamp) -> AccessKeys<'c> {
    let (iam, max_retries) = (root.iam(), root.max_retries);
    let Root { access_key, secret_key, retired, .. } = root;
    AccessKeys { access_key, secret_key, retired, connector: engine.connector.as_ref(), iam, max_retries, now }
}

#[async_trait]
impl RootCredential for Aws {
    fn config_pattern(&self) -> &'static str {
        "config/root"
    }

    fn interval_min(&self) -> Ttl {
        CLOUD_INTERVAL_MIN
    }

    fn fields(&self) -> CredentialFields {
        CredentialFields::AWS
    }

    fn check_rotation(&self, _: &str, _: Ttl, storage: &mut Storage<'_>) -> Result<(), EngineError> {
        rotatable(storage).map(drop)
    }

    async fn start_rotation(&self, _: &str, _: &Mount, now: Timestamp, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
        rotate(self, now, storage).await
    }
}

fn rotatable(storage: &mut Storage<'_>) -> Result<Root, EngineError> {
    let missing = || EngineError::invalid("there is no key to rotate: write access_key and secret_key to config/root");
    Root::load(storage)?.filter(Root::has_key).ok_or_else(missing)
}

/// `POST config/rotate-root`.
pub(super) async fn rotate(engine: &Aws, now: Timestamp, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    if !keys(engine, &mut rotatable(storage)?, now).others().await?.is_empty() {
        let text = "the user has another access key, and AWS allows two: delete the other one, or wait a minute after the last rotation";
        return Err(EngineError::invalid(text));
    }
    Ok(Reply::data(Map::new()).completed_by_task(fields_of(&AwsTask::RotateRoot)))
}

/// External task: creates a new key, which replaces the configured one.
pub(super) async fn run_root_rotation(engine: &Aws, now: Timestamp, storage: &mut Storage<'_>) -> Result<Map<String, Value>, EngineError> {
    let mut root = rotatable(storage)?;
    keys(engine, &mut root, now).replace().await?;
    root.store(storage);
    Ok(object(json!({ "access_key": root.access_key })))
}

/// Returns the task that deletes the old key, once it is due.
pub(super) fn next_due(due: &PeriodicContext<'_>, storage: &mut Storage<'_>) -> Result<Option<ExternalTask>, EngineError> {
    let mut root = Root::load(storage)?.unwrap_or_default();
    let Some(retired) = root.retired.as_mut().and_then(|retired| retired.start_deletion(due)) else { return Ok(None) };
    root.store(storage);
    Ok(Some(ExternalTask(fields_of(&AwsTask::DeleteKey(retired)))))
}

/// External task: deletes the old key.
pub(super) async fn delete_key(engine: &Aws, retired: RetiredKey, now: Timestamp, storage: &mut Storage<'_>) -> Result<(), EngineError> {
    let Some(mut root) = Root::load(storage)? else { return Ok(()) };
    keys(engine, &mut root, now).delete_retired(retired).await?;
    root.store(storage);
    Ok(())
}
