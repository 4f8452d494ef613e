//! Accepts diverged writes of another cluster on the primary: each path completely, or not at all.
//!
//! Rows that were changed here since are not replaced, unless the operator forces it. What has changed since the histories diverged is read
//! from the kept records, or known to the cluster that was promoted at that point. If neither applies, every different value counts as a
//! newer one.

use std::collections::HashSet;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};

use super::items::DivergedPath;
use super::names::{api_path, is_mount};
use crate::base::cluster_identity::ClusterIdentity;
use crate::base::keys;
use crate::mounts::router::Router;
use crate::replication::failover::promotions::PromotionRecord;
use crate::replication::record::RoleRecord;
use coffer_barrier::{BarrierError, Txn};
use coffer_sdk::EngineError;
use coffer_state_machine::{WalLog, decode_record};
use coffer_storage::{StateStore, StorageError};
use coffer_types::limits::FRAME_BYTES_MAX;
use coffer_types::{NamespaceId, RowKey, Scope, Secret, WalIndex};

/// The request to the primary.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct HandOverRequest {
    /// The last common record, if there is only one abandoned history.
    pub parted: Option<PromotionRecord>,
    /// The history hash there, in hexadecimal; empty if it is unknown.
    pub parted_history: String,
    /// Whether newer values are replaced.
    pub force: bool,
    pub items: Vec<HandedItem>,
}

/// One path.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct HandedItem {
    pub path: String,
    /// Paths of the rows with their values in base64; `None` for a deletion.
    rows: Vec<(String, Option<String>)>,
}

impl std::fmt::Debug for HandedItem {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "HandedItem({})", self.path)
    }
}

/// The result, by path.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct HandOverResult {
    /// Paths whose rows are now equal on both clusters.
    pub taken: Vec<String>,
    /// Rejected paths, with the reason.
    pub refused: std::collections::BTreeMap<String, String>,
}

/// Maximum size of the records that one call reads, in bytes.
const RECORD_BYTES_MAX: usize = 16 * 1024 * 1024;

const NEWER: &str = "it was changed on the primary since: read both and write what is right, or replace it with force=true";
const NO_MOUNT: &str = "the mount does not exist on the primary: hand over its path below sys/mounts/ or sys/auth/ first";

impl From<&DivergedPath> for HandedItem {
    fn from(item: &DivergedPath) -> Self {
        let value = |value: &Option<Secret<Vec<u8>>>| value.as_ref().map(|value| STANDARD.encode(value.expose()));
        Self { path: item.path.clone(), rows: item.latest().map(|row| (row.key.path.to_string(), value(&row.value))).collect() }
    }
}

/// Decides whether a row takes the other cluster's value. `Ok(false)` if both are equal.
fn judge(ours: Option<&[u8]>, theirs: Option<&[u8]>, is_newer: Option<bool>) -> Result<bool, &'static str> {
    match (ours, is_newer) {
        _ if ours == theirs => Ok(false),
        (None, _) | (Some(_), Some(false)) => Ok(true),
        (Some(_), Some(true) | None) => Err(NEWER),
    }
}

/// Tells whether a row has changed on the primary since the histories diverged.
enum ChangeTracker {
    /// The paths of all rows that were written since.
    Paths(HashSet<Arc<str>>),
    /// The revision at which this cluster was promoted.
    Revision(u64),
    Unknown,
}

impl ChangeTracker {
    fn new(txn: &mut Txn, store: &dyn StateStore, request: &HandOverRequest) -> Result<Self, BarrierError> {
        let Some(parted) = &request.parted else { return Ok(Self::Unknown) };
        let at = store.position_at(WalLog::Performance, WalIndex(parted.wal))?;
        if at.is_some_and(|at| hex::encode(at.history.0) == request.parted_history)
            && let Some(paths) = written_since(store, WalIndex(parted.wal))?
        {
            return Ok(Self::Paths(paths));
        }
        Ok(promoted_at(txn, parted)?.map_or(Self::Unknown, Self::Revision))
    }

    fn is_newer(&self, path: &str, revision: Option<u64>) -> Option<bool> {
        match self {
            Self::Paths(paths) => Some(paths.contains(path)),
            Self::Revision(since) => revision.map(|revision| revision > *since),
            Self::Unknown => None,
        }
    }
}

/// The paths of all rows in the records after `after`. `None` if there are more than [`RECORD_BYTES_MAX`] of them.
fn written_since(store: &dyn StateStore, mut after: WalIndex) -> Result<Option<HashSet<Arc<str>>>, BarrierError> {
    let (mut paths, mut bytes) = (HashSet::new(), 0);
    loop {
        let Some(records) = store.records(WalLog::Performance, after, FRAME_BYTES_MAX)? else { return Ok(None) };
        if records.is_empty() {
            return Ok(Some(paths));
        }
        bytes += records.iter().map(bytes::Bytes::len).sum::<usize>();
        if bytes > RECORD_BYTES_MAX {
            return Ok(None);
        }
        for record in records {
            let record = decode_record(&record).map_err(|_| StorageError::Corrupt("a kept record"))?;
            paths.extend(record.ops.iter().map(|op| op.key().path.clone()));
            after = record.wal;
        }
    }
}

/// Writes the rows of `handed` to `txn`.
pub(super) fn take_over(
    txn: &mut Txn,
    store: &dyn StateStore,
    mounts: &Router,
    request: &HandOverRequest,
) -> Result<HandOverResult, EngineError> {
    let changes = ChangeTracker::new(txn, store, request)?;
    let mut result = HandOverResult::default();
    for item in &request.items {
        match rows_to_write(txn, mounts, item, &changes, request.force)? {
            Err(why) => {
                result.refused.insert(item.path.clone(), why.to_owned());
            }
            Ok(rows) => {
                if is_mount(&item.path) && !rows.is_empty() {
                    txn.put(keys::mount_epoch(Scope::Shared, &NamespaceId::ROOT), Vec::new().into());
                }
                for (key, value) in rows {
                    match value {
                        Some(value) => txn.put(key, value),
                        None => txn.delete(key),
                    }
                }
                result.taken.push(item.path.clone());
            }
        }
    }
    Ok(result)
}

type Rows = Vec<(RowKey, Option<Secret<Vec<u8>>>)>;

/// Returns the rows to write for one path, or the reason why it is rejected.
fn rows_to_write(
    txn: &mut Txn,
    mounts: &Router,
    item: &HandedItem,
    changes: &ChangeTracker,
    force: bool,
) -> Result<Result<Rows, &'static str>, EngineError> {
    let mut rows = Vec::new();
    for (row, value) in &item.rows {
        if api_path(row, mounts).as_deref() != Some(item.path.as_str()) {
            return Ok(Err(NO_MOUNT));
        }
        let value = value.as_ref().map(|text| STANDARD.decode(text)).transpose();
        let value = value.map_err(|_| EngineError::invalid("a value is not in base64"))?;
        let key = RowKey::shared(row.as_str());
        let ours = txn.get(&key)?;
        let revision = txn.reader().get(&key).map_err(BarrierError::from)?.map(|stored| stored.revision.0);
        let is_newer = changes.is_newer(row, revision);
        match judge(ours.as_ref().map(|ours| ours.expose().as_slice()), value.as_deref(), is_newer) {
            Ok(false) => {}
            Err(why) if !force => return Ok(Err(why)),
            Ok(true) | Err(_) => rows.push((key, value.map(Secret::new))),
        }
    }
    Ok(Ok(rows))
}

/// The revision at which this primary was promoted, if the histories diverged there.
fn promoted_at(txn: &mut Txn, parted: &PromotionRecord) -> Result<Option<u64>, BarrierError> {
    let is_ours = ClusterIdentity::read(txn)?.is_some_and(|identity| identity.id == parted.cluster_id);
    let promotion = RoleRecord::read(txn, WalLog::Performance)?.promotion;
    Ok(promotion.filter(|promotion| is_ours && promotion.generation == parted.generation).and_then(|promotion| promotion.revision))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_newer_stays() {
        let check = |ours: Option<&str>, theirs: Option<&str>, is_newer, expected| {
            let judged = judge(ours.map(str::as_bytes), theirs.map(str::as_bytes), is_newer);
            assert_eq!(judged, expected, "{ours:?} {theirs:?} {is_newer:?}");
        };
        check(Some("a"), Some("a"), Some(true), Ok(false));
        check(None, None, None, Ok(false));
        check(None, Some("b"), None, Ok(true));
        check(Some("a"), Some("b"), Some(false), Ok(true));
        check(Some("a"), None, Some(false), Ok(true));
        check(Some("a"), Some("b"), Some(true), Err(NEWER));
        check(Some("a"), Some("b"), None, Err(NEWER));
        check(Some("a"), None, None, Err(NEWER));
    }
}
