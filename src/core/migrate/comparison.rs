//! Differences between a held cluster and a newer translated backup.
//!
//! Rows of the backup are compared while they are received. Afterwards, rows of the cluster that the backup lacks are deleted.
//! Rows that a cluster creates for itself, such as its keys, are not compared. Leases that the held cluster has issued are not deleted: their
//! credentials are revoked after the hold.

use std::collections::HashSet;
use std::hash::{BuildHasher, RandomState};
use std::io::Read;
use std::sync::Arc;

use tokio::sync::mpsc;

use super::moved_rows::{lease_of, namespace_of, subject_of};
use crate::access::StoredLease;
use crate::base::{Hold, keys};
use crate::node::seal::open_held_keyring;
use coffer_barrier::{BarrierError, Keyring, decrypt_value};
use coffer_sdk::EngineError;
use coffer_snapshot::{SnapshotError, SnapshotRow, read_with_metadata};
use coffer_state_machine::StoredRow;
use coffer_storage::ReadView;
use coffer_types::limits::BATCH_BYTES_MAX;
use coffer_types::{RowKey, Scope, Secret};

/// Number of bytes that one read of the cluster's rows returns.
const PART_BYTES: usize = 1024 * 1024;
/// Size of the differences that are written at once, in bytes.
pub(super) const PAGE_BYTES: usize = BATCH_BYTES_MAX / 2;
const OTHER_KEYS: &str = "the backup has other unseal keys than this cluster: replace all data with coffer operator migrate -force";
const REMOVED: &str = "a mount or namespace of the backup was removed in this cluster, and is not cleaned up yet: try again later, or replace all \
                       data with coffer operator migrate -force";
/// A row that differs, with the value in the backup. `None`: the backup doesn't have the row.
pub(super) type Difference = (RowKey, Option<Secret<Vec<u8>>>);

/// State of a held cluster, to compare a backup with.
pub(super) struct Comparison {
    pub(super) cluster: Arc<dyn ReadView>,
    pub(super) keyring: Arc<Keyring>,
    pub(super) join_key: Secret<Vec<u8>>,
    pub(super) hold: Hold,
    /// Receives the differences.
    pub(super) pages: mpsc::Sender<Vec<Difference>>,
}

enum ReadError {
    Snapshot(SnapshotError),
    Engine(EngineError),
}

impl From<SnapshotError> for ReadError {
    fn from(error: SnapshotError) -> Self {
        Self::Snapshot(error)
    }
}

impl From<ReadError> for EngineError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Snapshot(error) => Self::Invalid(error.to_string()),
            ReadError::Engine(error) => error,
        }
    }
}

impl Comparison {
    /// Reads a translated backup, and sends all differences.
    pub(super) fn run(&self, backup: impl Read) -> Result<(), EngineError> {
        let removed = self.removed()?;
        let (mut page, mut received, hasher) = (Page::new(&self.pages), HashSet::new(), RandomState::new());
        let mut backup_keys = None;
        read_with_metadata(backup, |metadata, row: SnapshotRow| {
            if backup_keys.is_none() {
                let encrypted = hex::decode(&metadata.held_keyring).unwrap_or_default();
                backup_keys = open_held_keyring(&self.join_key, &encrypted);
            }
            let keys = backup_keys.as_ref().ok_or_else(|| ReadError::Engine(EngineError::invalid(OTHER_KEYS)))?;
            let Some(subject) = subject_of(&row.key.path) else { return Ok(()) };
            if !removed.is_empty() && (removed.contains(subject) || removed.contains(namespace_of(&row.key.path).as_str())) {
                return Err(ReadError::Engine(EngineError::Unavailable(REMOVED.to_owned())));
            }
            received.insert(hasher.hash_one(&row.key));
            self.compare(keys, row, &mut page).map_err(ReadError::Engine)
        })?;
        self.delete_others(|key| received.contains(&hasher.hash_one(key)), &mut page)?;
        page.send()
    }

    /// Returns the ids of mounts and namespaces whose rows the cluster is deleting.
    fn removed(&self) -> Result<HashSet<String>, EngineError> {
        let mut ids = HashSet::new();
        for tombstones in [keys::mount_tombstones(Scope::Shared), keys::mount_tombstones(Scope::Local), keys::namespace_tombstones()] {
            let paths = self.cluster.list(&tombstones, None, usize::MAX).map_err(BarrierError::from)?;
            ids.extend(paths.iter().map(|path| path[tombstones.path.len()..].to_owned()));
        }
        Ok(ids)
    }

    fn compare(&self, backup_keys: &Keyring, row: SnapshotRow, page: &mut Page<'_>) -> Result<(), EngineError> {
        let value = decrypt_value(backup_keys, &row.key, &row.value)?;
        let stored = self.cluster.get(&row.key).map_err(BarrierError::from)?;
        let stored = stored.and_then(|stored| decrypt_value(&self.keyring, &row.key, &stored.value).ok());
        if stored.is_some_and(|stored| stored.expose() == value.expose()) {
            return Ok(());
        }
        page.push((row.key, Some(value)))
    }

    /// Deletes rows of the cluster that the backup lacks.
    fn delete_others(&self, is_received: impl Fn(&RowKey) -> bool, page: &mut Page<'_>) -> Result<(), EngineError> {
        let mut own_leases = HashSet::new();
        self.visit(Scope::Local, &keys::leases(Scope::Local, "").path, |key, row| {
            if !is_received(&key) {
                let lease = serde_json::from_slice(decrypt_value(&self.keyring, &key, &row.value)?.expose());
                if let Ok(StoredLease::Secret(lease)) = lease
                    && lease.issued_ms > self.hold.since_ms
                {
                    own_leases.insert(lease.id);
                }
            }
            Ok(())
        })?;
        for scope in [Scope::Shared, Scope::Local] {
            self.visit(scope, "", |key, _| {
                let is_own = lease_of(&key.path).is_some_and(|id| own_leases.contains(id));
                if subject_of(&key.path).is_none() || is_own || is_received(&key) { Ok(()) } else { page.push((key, None)) }
            })?;
        }
        Ok(())
    }

    /// Calls `take` with all rows of the cluster in `scope` whose paths begin with `prefix`.
    fn visit(
        &self,
        scope: Scope,
        prefix: &str,
        mut take: impl FnMut(RowKey, StoredRow) -> Result<(), EngineError>,
    ) -> Result<(), EngineError> {
        let mut last: Option<Arc<str>> = Some(prefix).filter(|prefix| !prefix.is_empty()).map(Arc::from);
        loop {
            let rows = self.cluster.rows(scope, last.as_deref(), PART_BYTES).map_err(BarrierError::from)?;
            let Some((path, _)) = rows.last() else { return Ok(()) };
            last = Some(path.clone());
            for (path, row) in rows {
                if !path.starts_with(prefix) {
                    return Ok(());
                }
                take(RowKey::new(scope, path), row)?;
            }
        }
    }
}

/// Differences that are written together.
struct Page<'p> {
    pages: &'p mpsc::Sender<Vec<Difference>>,
    differences: Vec<Difference>,
    bytes: usize,
}

impl<'p> Page<'p> {
    fn new(pages: &'p mpsc::Sender<Vec<Difference>>) -> Self {
        Self { pages, differences: Vec::new(), bytes: 0 }
    }

    fn push(&mut self, difference: Difference) -> Result<(), EngineError> {
        self.bytes += difference.0.path.len() + difference.1.as_ref().map_or(0, |value| value.expose().len());
        self.differences.push(difference);
        if self.bytes < PAGE_BYTES { Ok(()) } else { self.send() }
    }

    fn send(&mut self) -> Result<(), EngineError> {
        self.bytes = 0;
        let stopped = |_| EngineError::Unavailable("the differences could not be written".to_owned());
        self.pages.blocking_send(std::mem::take(&mut self.differences)).map_err(stopped)
    }
}
