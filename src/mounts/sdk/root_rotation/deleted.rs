//! Deleted configurations that had the only copy of a rotated credential. Without that copy, the account would be lost.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::job::RotationJob;
use crate::{Call, EngineError, Reply, Storage};
use coffer_types::Ttl;

pub(super) const DELETED: &str = "root-rotation/deleted/";
const RETENTION_DAYS: u64 = 30;

#[derive(Serialize, Deserialize)]
struct DeletedConfig {
    config: Value,
    job: RotationJob,
    until_ms: u64,
}

/// Keeps a deleted configuration, and returns the warning for the client.
pub(super) fn keep(call: &Call<'_>, path: &str, config: Value, job: RotationJob, storage: &mut Storage<'_>) -> String {
    let until_ms = call.now.plus(Ttl(RETENTION_DAYS * 24 * 3600)).0;
    storage.put_json(&[DELETED, path].concat(), &DeletedConfig { config, job, until_ms });
    format!(
        "This configuration had the only copy of its rotated credential. For {RETENTION_DAYS} days, a write with undelete=true restores it."
    )
}

/// Serves a write with `undelete=true`.
pub(super) fn restore(call: &Call<'_>, path: &str, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    if call.data().0.len() > 1 || storage.exists(path)? {
        return Err(EngineError::invalid("undelete takes no other field, and replaces no configuration"));
    }
    let row = [DELETED, path].concat();
    let deleted = storage.get_json::<DeletedConfig>(&row)?.filter(|deleted| deleted.until_ms > call.now.0).ok_or_else(|| {
        EngineError::Invalid(format!("no configuration with a rotated credential was deleted here within {RETENTION_DAYS} days"))
    })?;
    storage.delete(&row);
    storage.put_json(path, &deleted.config);
    deleted.job.store(storage, path);
    Ok(Reply::empty())
}
