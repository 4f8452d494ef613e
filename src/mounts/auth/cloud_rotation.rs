//! Rotation of a secret that a cloud generates, and needs time to distribute.
//!
//! The next secret is stored beside the current one. A minute later it deletes its predecessors, which proves that it works, and only then
//! replaces them in the configuration.

use async_trait::async_trait;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use coffer_sdk::{EngineError, ExternalTask, PeriodicContext, Reply, Storage};
use coffer_types::{Timestamp, Ttl, fields_of};

const ROW: &str = "config";
const ACTIVATION_DELAY: Ttl = Ttl(60);
/// Time after which an unfinished activation starts again: a promoted cluster lacks its task.
const ACTIVATE_AGAIN_AFTER: Ttl = Ttl(600);

/// A created secret that is not in use yet.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct NextSecret {
    secret: String,
    /// Ids of the secrets to delete.
    replaced: Vec<String>,
    due_ms: u64,
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "task", rename_all = "snake_case")]
enum RotationTask {
    Create,
    /// Obsolete once the stored time differs.
    Activate {
        due_ms: u64,
    },
}

/// Auth method whose row `config` has such a secret.
#[async_trait]
pub(crate) trait CloudRotation: Sync {
    type Config: Default + Serialize + DeserializeOwned + Send + Sync;

    fn next(config: &mut Self::Config) -> &mut Option<NextSecret>;
    fn set_secret(config: &mut Self::Config, secret: String) -> Result<(), EngineError>;
    /// Logs in, and returns the ids of the secrets that a new one replaces.
    async fn current_ids(&self, config: &Self::Config, now: Timestamp) -> Result<Vec<String>, EngineError>;
    async fn create(&self, config: &Self::Config, now: Timestamp) -> Result<String, EngineError>;
    /// Must be idempotent.
    async fn delete(&self, config: &Self::Config, ids: &[String], now: Timestamp) -> Result<(), EngineError>;

    fn load(storage: &mut Storage<'_>) -> Result<Self::Config, EngineError> {
        Ok(storage.get_json(ROW)?.unwrap_or_default())
    }

    /// Logs in first: with wrong credentials, no task must be stored that would rotate later.
    async fn rotate(&self, now: Timestamp, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
        let mut config = Self::load(storage)?;
        if Self::next(&mut config).is_some() {
            return Err(EngineError::invalid("the previous rotation is not complete: wait two minutes, then see the server's log"));
        }
        self.current_ids(&config, now).await?;
        Ok(Reply::empty().with_external_task(fields_of(&RotationTask::Create)))
    }

    fn next_task(due: &PeriodicContext<'_>, storage: &mut Storage<'_>) -> Result<Option<ExternalTask>, EngineError> {
        let mut config = Self::load(storage)?;
        let Some(next) = Self::next(&mut config).as_mut() else { return Ok(None) };
        if due.is_copy || !due.clock.has_reached(Timestamp(next.due_ms)) {
            return Ok(None);
        }
        let due_ms = due.clock.now().plus(ACTIVATE_AGAIN_AFTER).0;
        next.due_ms = due_ms;
        storage.put_json(ROW, &config);
        Ok(Some(ExternalTask(fields_of(&RotationTask::Activate { due_ms }))))
    }

    async fn run_task(&self, task: &ExternalTask, now: Timestamp, storage: &mut Storage<'_>) -> Result<Map<String, Value>, EngineError> {
        let mut config = Self::load(storage)?;
        match (task.parse()?, Self::next(&mut config).take()) {
            (RotationTask::Create, None) => {
                let (replaced, secret) = (self.current_ids(&config, now).await?, self.create(&config, now).await?);
                *Self::next(&mut config) = Some(NextSecret { secret, replaced, due_ms: now.plus(ACTIVATION_DELAY).0 });
            }
            (RotationTask::Activate { due_ms }, Some(next)) if next.due_ms == due_ms => {
                Self::set_secret(&mut config, next.secret)?;
                self.delete(&config, &next.replaced, now).await.map_err(EngineError::into_retryable)?;
            }
            _ => return Ok(Map::new()),
        }
        storage.put_json(ROW, &config);
        Ok(Map::new())
    }
}
