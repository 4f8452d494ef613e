//! `config/rotate-root`: replaces the access key in `config/client`.

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::Aws;
use super::config::{Config, ROW};
use coffer_sdk::external::aws::AwsService;
use coffer_sdk::root_rotation::aws::{AccessKeys, RetiredKey};
use coffer_sdk::root_rotation::{CLOUD_INTERVAL_MIN, CredentialFields, RootCredential};
use coffer_sdk::{EngineError, ExternalTask, Mount, PeriodicContext, Reply, Storage};
use coffer_types::{Timestamp, Ttl, fields_of, object};

/// External tasks.
#[derive(Serialize, Deserialize)]
#[serde(tag = "task", rename_all = "snake_case")]
pub(super) enum RotationTask {
    Replace { access_key: String },
    Delete(RetiredKey),
}

fn keys<'c>(aws: &'c Aws, config: &'c mut Config, now: Timestamp) -> AccessKeys<'c> {
    let (iam, max_retries) = (AwsService::iam(&config.sts_region, &config.iam_endpoint), config.max_retries());
    let Config { access_key, secret_key, retired, .. } = config;
    AccessKeys { access_key, secret_key, retired, connector: aws.connector.as_ref(), iam, max_retries, now }
}

#[async_trait]
impl RootCredential for Aws {
    fn config_pattern(&self) -> &'static str {
        ROW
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

fn rotatable(storage: &mut Storage<'_>) -> Result<Config, EngineError> {
    let missing = || EngineError::invalid("Coffer has no credentials to rotate: write access_key and secret_key to config/client");
    Some(Config::load(storage)?).filter(Config::has_key).ok_or_else(missing)
}

/// Calls AWS first: with wrong credentials, no task must be stored that would rotate later.
pub(super) async fn rotate(aws: &Aws, now: Timestamp, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let mut config = rotatable(storage)?;
    if !keys(aws, &mut config, now).others().await?.is_empty() {
        let text = "the IAM user has a second access key, and AWS allows no third: delete it, or wait two minutes after a rotation";
        return Err(EngineError::invalid(text));
    }
    Ok(Reply::data(Map::new()).completed_by_task(fields_of(&RotationTask::Replace { access_key: config.access_key })))
}

/// Returns the task that deletes the old key, once its time has passed.
pub(super) fn next_task(due: &PeriodicContext<'_>, storage: &mut Storage<'_>) -> Result<Option<ExternalTask>, EngineError> {
    let mut config = Config::load(storage)?;
    let Some(retired) = config.retired.as_mut().and_then(|retired| retired.start_deletion(due)) else { return Ok(None) };
    storage.put_json(ROW, &config);
    Ok(Some(ExternalTask(fields_of(&RotationTask::Delete(retired)))))
}

pub(super) async fn run_task(
    aws: &Aws,
    task: RotationTask,
    now: Timestamp,
    storage: &mut Storage<'_>,
) -> Result<Map<String, Value>, EngineError> {
    let mut config = Config::load(storage)?;
    match task {
        RotationTask::Replace { access_key } if access_key == config.access_key => keys(aws, &mut config, now).replace().await?,
        RotationTask::Replace { .. } => return Err(EngineError::invalid("config/client has changed during the rotation")),
        // The endpoint of IAM was deleted with the configuration.
        RotationTask::Delete(_) if !storage.exists(ROW)? => return Ok(Map::new()),
        RotationTask::Delete(retired) => keys(aws, &mut config, now).delete_retired(retired).await?,
    }
    storage.put_json(ROW, &config);
    Ok(object(json!({ "access_key": config.access_key })))
}
