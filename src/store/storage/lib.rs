//! State store: encrypted rows by scope, their Merkle trees, and the write-ahead log for secondaries. One atomic write for each batch of
//! entries.
//!
//! The store has no log of its own: after a crash the state has an earlier applied index, and the Raft log is replayed from there. So a
//! commit need not be durable when it returns, but it must be atomic, and commits must become durable in order. [`StateStore::flush`] makes
//! all commits durable, and only then may the Raft log be purged up to that index.
//!
//! Synchronous on purpose: reads take microseconds. Scans and checkpoints belong on the blocking pool.
//! Not here: plaintext (`barrier`), order (`raft`), effects of entries (`state_machine`).

#[cfg(test)]
mod contract;
mod dr_log;
mod error;
mod mem;
pub mod restore;
mod rocks;

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;

pub use error::StorageError;
pub use mem::MemStore;
pub use rocks::{RocksOptions, RocksStore};

use coffer_state_machine::{
    AppliedEntry, Capabilities, HistoryRange, KeyUses, PageId, PageSum, ReplicationRole, StateReader, StoredRow, WalLog, WalPositions,
};
use coffer_types::{KeyPrefix, Position, RowKey, Scope, WalIndex};

/// Read view: the consistent state at one revision, until dropped.
///
/// Drop it soon: it prevents the removal of old versions of rows.
pub trait ReadView: Send + Sync {
    /// Returns the row at `key`.
    ///
    /// # Errors
    /// If the store cannot be read.
    fn get(&self, key: &RowKey) -> Result<Option<StoredRow>, StorageError>;
    /// Lists at most `limit` paths below `under` and after `after`, in byte order.
    ///
    /// # Errors
    /// If the store cannot be read.
    fn list(&self, under: &KeyPrefix, after: Option<&str>, limit: usize) -> Result<Vec<Arc<str>>, StorageError>;
    /// Lists at most `limit` names directly below `under` (which ends in `/` or is empty) and after `after`, in byte order: `a` for a row,
    /// `b/` for a folder. Skips the rows of a folder instead of reading them.
    ///
    /// # Errors
    /// If the store cannot be read.
    fn children(&self, under: &KeyPrefix, after: Option<&str>, limit: usize) -> Result<Vec<String>, StorageError>;
    /// Returns the rows of a Merkle tree page, in order of path. Reads an index by page, not the complete scope.
    ///
    /// # Errors
    /// If the store cannot be read.
    fn page_rows(&self, scope: Scope, page: PageId) -> Result<Vec<(Arc<str>, StoredRow)>, StorageError>;
    /// Returns rows of `scope` after `after`, in order of path: about `bytes_max` bytes, and at least one row if there is one. For complete
    /// scans: doesn't evict cached blocks.
    ///
    /// # Errors
    /// If the store cannot be read.
    fn rows(&self, scope: Scope, after: Option<&str>, bytes_max: usize) -> Result<Vec<(Arc<str>, StoredRow)>, StorageError>;
    /// Returns the metadata committed under `name`.
    ///
    /// # Errors
    /// If the store cannot be read.
    fn meta(&self, name: &str) -> Result<Option<Vec<u8>>, StorageError>;
    /// Returns the sums of all [`coffer_state_machine::PAGES`] pages of the Merkle tree of `scope`.
    fn pages(&self, scope: Scope) -> Arc<[PageSum]>;
    /// Returns the WAL positions.
    fn positions(&self) -> WalPositions;
    /// Returns how many values each key has encrypted.
    fn key_uses(&self) -> KeyUses;
    /// Returns the role in performance replication.
    fn role(&self) -> ReplicationRole;
    /// Returns the role in disaster recovery replication.
    fn dr_role(&self) -> ReplicationRole;
    /// Returns the role in the type of replication that `log` serves.
    fn role_in(&self, log: WalLog) -> ReplicationRole {
        match log {
            WalLog::Performance => self.role(),
            WalLog::Dr => self.dr_role(),
        }
    }
    /// Returns the capabilities of the roles in performance and DR replication.
    fn capabilities(&self) -> Capabilities {
        Capabilities::of(&self.role(), &self.dr_role())
    }
}

/// Metadata that `raft` stores with a commit: applied log id, membership.
pub type CommitMetadata = Vec<(&'static str, Vec<u8>)>;

/// Store of the replicated state: [`RocksStore`] on disk, [`MemStore`] in tests and simulation. Both pass the tests in `contract.rs`.
pub trait StateStore: Send + Sync + 'static {
    /// Returns a read view of the current state.
    fn reader(&self) -> Arc<dyn ReadView>;
    /// Returns the newest row at `key`.
    ///
    /// # Errors
    /// If the store cannot be read.
    fn get(&self, key: &RowKey) -> Result<Option<StoredRow>, StorageError>;
    /// Returns the current role in performance replication.
    fn role(&self) -> ReplicationRole;
    /// Returns the current role in disaster recovery replication.
    fn dr_role(&self) -> ReplicationRole;
    /// Returns the current role in the type of replication that `log` serves.
    fn role_in(&self, log: WalLog) -> ReplicationRole {
        match log {
            WalLog::Performance => self.role(),
            WalLog::Dr => self.dr_role(),
        }
    }
    /// Returns the capabilities of the roles in performance and DR replication.
    fn capabilities(&self) -> Capabilities {
        Capabilities::of(&self.role(), &self.dr_role())
    }
    /// Returns the current WAL positions.
    fn positions(&self) -> WalPositions;
    /// Returns how many values each key has encrypted.
    fn key_uses(&self) -> KeyUses;
    /// Returns the current sum of a page of the Merkle tree of `scope`. For the committing thread only.
    fn page(&self, scope: Scope, page: PageId) -> PageSum;
    /// Returns the metadata last committed under `name`.
    ///
    /// # Errors
    /// If the store cannot be read.
    fn meta(&self, name: &str) -> Result<Option<Vec<u8>>, StorageError>;
    /// Commits all effects of `applied`, in order, and `meta`: one atomic write, which is not durable yet.
    ///
    /// # Errors
    /// If the store cannot be written. After [`StorageError::is_out_of_space`] the caller repeats the commit. After any other error the
    /// caller exits, as the state would fall behind the log.
    fn commit(&self, applied: &[AppliedEntry], meta: &CommitMetadata) -> Result<(), StorageError>;
    /// Makes every commit so far durable.
    ///
    /// # Errors
    /// If the store cannot be written.
    fn flush(&self) -> Result<(), StorageError>;
    /// Returns records of `log` after `after`, encoded as they are shipped, in order: about `bytes_max` bytes, and at least one record if there is one. `None` if the
    /// retained records don't include the successor of `after`.
    ///
    /// # Errors
    /// If the store cannot be read.
    fn records(&self, log: WalLog, after: WalIndex, bytes_max: usize) -> Result<Option<Vec<Bytes>>, StorageError>;
    /// Returns the position of `log` at `wal`, if that record is retained: to compare histories.
    ///
    /// # Errors
    /// If the store cannot be read.
    fn position_at(&self, log: WalLog, wal: WalIndex) -> Result<Option<Position>, StorageError>;
    /// Returns the range of retained records of `log`.
    fn records_kept(&self, log: WalLog) -> WalRetention;
    /// The positions that the kept records of `log` reach.
    ///
    /// # Errors
    /// If the store cannot be read.
    fn history_range(&self, log: WalLog) -> Result<HistoryRange, StorageError> {
        loop {
            let (kept, last) = (self.records_kept(log), self.positions().of(log));
            if kept.last.0 == 0 {
                return Ok(HistoryRange { first: last, last });
            }
            // `None`: trimmed since, so there is a later first record.
            if let Some(first) = self.position_at(log, WalIndex(kept.first.0.saturating_sub(1)))? {
                return Ok(HistoryRange { first, last });
            }
        }
    }
    /// Removes the oldest records of `log` up to and including `upto`.
    ///
    /// # Errors
    /// If the store cannot be written.
    fn trim_records(&self, log: WalLog, upto: WalIndex) -> Result<(), StorageError>;
    /// Creates an empty store of the same type in `folder`, which may replace this store later ([`StateStore::install`]).
    ///
    /// # Errors
    /// If the store cannot be created.
    fn empty(&self, folder: &Path) -> Result<Box<dyn StateStore>, StorageError>;
    /// Creates a checkpoint in the new folder `into`, with hard links if possible. Doesn't block writes.
    ///
    /// # Errors
    /// If the folder exists or cannot be written.
    fn checkpoint(&self, into: &Path) -> Result<(), StorageError>;
    /// Replaces the state with the checkpoint in `from`, which is moved or copied. Atomic in a crash.
    ///
    /// # Errors
    /// If the checkpoint is invalid or the store cannot be written. The caller exits.
    fn install(&self, from: &Path) -> Result<(), StorageError>;
}

/// WAL records that are retained for secondaries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WalRetention {
    /// First record, zero if none.
    pub first: WalIndex,
    /// Last record, zero if none.
    pub last: WalIndex,
    /// Estimated size in bytes.
    pub bytes: u64,
}

/// Returns the effect of an entry on the retained records of the shared log: the position at which they restart, and the records to
/// add. The roles are those before the entry. A cluster without replication retains none, because its first secondary compares rows anyway.
fn shared_log_change<'a>(applied: &'a AppliedEntry, roles: [&ReplicationRole; 2]) -> (Option<Position>, &'a [(WalIndex, Bytes)]) {
    if roles == [&ReplicationRole::Alone; 2] && !applied.records.is_empty() {
        (Some(applied.positions.performance), &[])
    } else {
        (applied.forget_records, &applied.records)
    }
}

/// Adapter: a store as the input of `state_machine::apply`.
pub struct StoreStateReader<'s>(pub &'s dyn StateStore);

impl StateReader for StoreStateReader<'_> {
    type Error = StorageError;

    fn role(&self) -> ReplicationRole {
        self.0.role()
    }
    fn dr_role(&self) -> ReplicationRole {
        self.0.dr_role()
    }
    fn positions(&self) -> WalPositions {
        self.0.positions()
    }
    fn key_uses(&self) -> KeyUses {
        self.0.key_uses()
    }
    fn stored(&self, key: &RowKey) -> Result<Option<StoredRow>, StorageError> {
        self.0.get(key)
    }
    fn page(&self, scope: Scope, page: PageId) -> PageSum {
        self.0.page(scope, page)
    }
}
