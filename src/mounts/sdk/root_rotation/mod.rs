//! Scheduled rotation of root credentials: those that a mount itself logs in with.
//!
//! An engine implements [`RootCredential`]. The schedule's fields in its configuration are handled here.
//! Not here: the scheduler (`core::mounts::root_rotation`).

mod account;
pub mod aws;
mod deleted;
mod initial;
mod inventory;
mod job;
#[cfg(test)]
mod tests;
mod undo;

use async_trait::async_trait;
use serde_json::Value;

pub use account::{AccountDirectory, AccountUser, RootAccount, check_static_account, ldap_servers};
pub use initial::CredentialFields;
pub use inventory::{StoredCredential, stored_credentials};
pub use job::{FailingRotation, Progress, advance, api_path, due_paths, failing_paths, record_failure, record_outcome};
pub use undo::CONFIG;
pub(crate) use undo::ROWS;

use crate::FieldType::{Duration, Flag, Text};
use crate::{BarrierError, Body, Call, Engine, EngineError, Field, Fields, HandlerFuture, Mount, Operation, Reply, Request, Storage};
use coffer_types::{Timestamp, Ttl};
use job::RotationJob;

/// [`RootCredential::interval_min`] in clouds, where a replaced key stays valid for up to two minutes.
pub const CLOUD_INTERVAL_MIN: Ttl = Ttl(180);

const KEPT_ROTATED: &str = "A rotation has replaced the credential in this request, so the rotated one is kept. To reset a password, write it without other fields.";

/// An action, not a setting.
pub(crate) const UNDELETE: Field =
    Field::new("undelete", Flag, "Restores a configuration that was deleted with its rotated credential. Takes no other field.");

/// Fields of the endpoint at [`RootCredential::config_pattern`].
pub const FIELDS: &[Field] = &[
    Field::new("rotation_period", Duration, "Interval between rotations of this credential; 0 for none."),
    Field::new("rotation_schedule", Text, "Cron schedule of rotations in UTC, instead of rotation_period: 0 3 * * SAT."),
    Field::new("rotation_window", Duration, "How long after its scheduled time a rotation may be tried. Default: no limit."),
    Field::new("disable_automated_rotation", Flag, "Suspends the schedule.").with_default("false"),
    UNDELETE,
    Field::refused("rotation_policy", Text, "Not supported: a failed rotation is retried until it succeeds."),
];

/// Field of the endpoints that rotate a credential in an external system. The core reads it.
pub const FORCE: Field = Field::new("force", Flag, "Rotates although no secondary has confirmed it. A failover then loses the credential.");
/// [`FORCE`] alone.
pub const ROTATE: Fields = Fields::Typed(&[&[FORCE]]);

/// Root credentials of an engine. `path` is the API path of a configuration below the mount, and also its row.
#[async_trait]
pub trait RootCredential: Send + Sync {
    /// Path pattern of the endpoints that read, write and delete a configuration.
    fn config_pattern(&self) -> &'static str {
        "config"
    }
    /// Location of the credential in a configuration.
    fn fields(&self) -> CredentialFields;
    /// Servers on which the account of a stored configuration exists. Empty in a cloud, whose keys are unique.
    fn servers(&self, _config: &Value) -> Vec<String> {
        Vec::new()
    }
    /// Folder of the static roles, whose rows have a `username` and a `password`.
    fn static_roles(&self) -> Option<&'static str> {
        None
    }
    /// Shortest time between two rotations.
    fn interval_min(&self) -> Ttl {
        Ttl::ZERO
    }
    /// Checks that the stored credential can be rotated every `interval`. Opens no connection.
    ///
    /// # Errors
    /// With the setting to correct.
    fn check_rotation(&self, path: &str, interval: Ttl, storage: &mut Storage<'_>) -> Result<(), EngineError>;
    /// Returns the reply of `rotate-root`, whose external task changes the credential.
    ///
    /// # Errors
    /// If the credential cannot be rotated now.
    async fn start_rotation(&self, path: &str, mount: &Mount, now: Timestamp, storage: &mut Storage<'_>) -> Result<Reply, EngineError>;
}

/// Reports whether `row` is a configuration with a root credential.
///
/// # Errors
/// If storage fails.
pub fn holds_credential(engine: &dyn Engine, row: &str, storage: &mut Storage<'_>) -> Result<bool, BarrierError> {
    let Some(credential) = engine.root_credential() else { return Ok(false) };
    let pattern = credential.config_pattern();
    let is_config = pattern.split_once(':').map_or(row == pattern, |(folder, _)| row.starts_with(folder));
    Ok(is_config && credential.fields().stored(storage, row)?.is_some())
}

/// Runs the engine's own handler of a call.
pub(crate) trait EngineHandler: Sync {
    fn run<'a>(&'a self, call: &'a Call<'a>, storage: &'a mut Storage<'_>) -> HandlerFuture<'a>;
}

/// Serves `rotate-root`, and records the credential that it replaces.
pub(crate) async fn handle_rotation(
    credential: &dyn RootCredential,
    handler: &dyn EngineHandler,
    call: &Call<'_>,
    storage: &mut Storage<'_>,
) -> Result<Reply, EngineError> {
    let path = credential.config_pattern().replace(":name", call.captures.get("name"));
    let mut job = RotationJob::take(storage, &path)?.unwrap_or_default();
    account::check_exclusive(credential, call.mount, &path, &job, &call.caller.namespace, storage)?;
    let previous = credential.fields().stored(storage, &path)?;
    let reply = handler.run(call, storage).await?;
    job.initial = job.initial.or(previous);
    job.was_requested = true;
    job.store(storage, &path);
    Ok(reply)
}

/// Serves a request for a configuration.
pub(crate) async fn handle_config(
    credential: &dyn RootCredential,
    handler: &dyn EngineHandler,
    call: &Call<'_>,
    storage: &mut Storage<'_>,
) -> Result<Reply, EngineError> {
    let path = call.path.trim_end_matches('/');
    if matches!(call.operation, Operation::Create | Operation::Update) {
        if call.data().flag(UNDELETE.name)? == Some(true) {
            return deleted::restore(call, path, storage);
        }
        return write_config(credential, handler, call, path, storage).await;
    }
    if call.operation == Operation::Delete {
        let config = storage.get_json::<Value>(path)?.unwrap_or_default();
        let mut reply = handler.run(call, storage).await?;
        let is_only_copy = |job: &RotationJob| credential.fields().in_row(&config).is_some_and(|stored| job.has_generated(&stored));
        if let Some(job) = RotationJob::take(storage, path)?.filter(is_only_copy) {
            reply = reply.warn(deleted::keep(call, path, config, job, storage));
        }
        return Ok(reply);
    }
    let mut reply = handler.run(call, storage).await?;
    if let (Operation::Read, Body::Data(data)) = (call.operation, &mut reply.body)
        && storage.exists(path)?
    {
        data.extend(RotationJob::load(storage, path)?.unwrap_or_default().to_response_data());
    }
    Ok(reply)
}

async fn write_config(
    credential: &dyn RootCredential,
    handler: &dyn EngineHandler,
    call: &Call<'_>,
    path: &str,
    storage: &mut Storage<'_>,
) -> Result<Reply, EngineError> {
    let (fields, mut job) = (credential.fields(), RotationJob::take(storage, path)?.unwrap_or_default());
    let previous = fields.stored(storage, path)?;
    let stripped =
        job.initial.as_ref().zip(previous.as_ref()).and_then(|(initial, current)| fields.strip_replaced(call.data(), initial, current));
    let mut reply = match stripped {
        Some(data) => handler.run(&Call { request: &Request { data, ..call.request.clone() }, ..*call }, storage).await?.warn(KEPT_ROTATED),
        None => handler.run(call, storage).await?,
    };
    let current = fields.stored(storage, path)?;
    job.initial = initial::after_write(job.initial.take(), previous, current);
    job.update(call.data(), call.now.secs())?;
    if let Some(interval) = job.interval() {
        let interval_min = credential.interval_min();
        credential.check_rotation(path, interval.max(interval_min), storage)?;
        account::check_exclusive(credential, call.mount, path, &job, &call.mount.namespace.id, storage)?;
        if interval < interval_min {
            reply = reply.warn(format!("This credential is rotated at most every {} seconds.", interval_min.0));
        }
    }
    job.store(storage, path);
    Ok(reply)
}
