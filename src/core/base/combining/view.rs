//! Read view of the stored state with the rows of an open group.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::CommitGroup;
use super::batch::ProposedRows;
use crate::base::prove_sync;
use coffer_state_machine::{KeyUses, PageId, PageSum, ReplicationRole, StoredRow, WalPositions};
use coffer_storage::{ReadView, StorageError};
use coffer_types::{KeyPrefix, RowKey, Scope};

/// Uncommitted state. Nothing that is derived from it may leave the node, unless the transaction commits with the group.
pub struct ProposedView {
    pub(super) group: Arc<CommitGroup>,
    stored: Arc<dyn ReadView>,
    rows: ProposedRows,
    has_missed_rows: AtomicBool,
}

prove_sync!(ProposedView: group, stored, rows, has_missed_rows);

impl ProposedView {
    pub(super) fn new(group: Arc<CommitGroup>, stored: Arc<dyn ReadView>, rows: ProposedRows) -> Self {
        Self { group, stored, rows, has_missed_rows: AtomicBool::new(false) }
    }

    /// Reports whether a scan has missed proposed rows. Scans have no preconditions, so the transaction must not commit.
    pub(super) fn has_missed_rows(&self) -> bool {
        self.has_missed_rows.load(Ordering::Relaxed)
    }

    fn scan(&self, prefix: &KeyPrefix) -> &dyn ReadView {
        self.has_missed_rows.fetch_or(self.rows.keys().any(|key| prefix.contains(key)), Ordering::Relaxed);
        &*self.stored
    }
}

impl ReadView for ProposedView {
    fn get(&self, key: &RowKey) -> Result<Option<StoredRow>, StorageError> {
        self.rows.get(key).cloned().map_or_else(|| self.stored.get(key), Ok)
    }
    fn list(&self, under: &KeyPrefix, after: Option<&str>, limit: usize) -> Result<Vec<Arc<str>>, StorageError> {
        self.scan(under).list(under, after, limit)
    }
    fn children(&self, under: &KeyPrefix, after: Option<&str>, limit: usize) -> Result<Vec<String>, StorageError> {
        self.scan(under).children(under, after, limit)
    }
    fn page_rows(&self, scope: Scope, page: PageId) -> Result<Vec<(Arc<str>, StoredRow)>, StorageError> {
        self.scan(&KeyPrefix::new(scope, "")).page_rows(scope, page)
    }
    fn rows(&self, scope: Scope, after: Option<&str>, bytes_max: usize) -> Result<Vec<(Arc<str>, StoredRow)>, StorageError> {
        self.scan(&KeyPrefix::new(scope, "")).rows(scope, after, bytes_max)
    }
    fn meta(&self, name: &str) -> Result<Option<Vec<u8>>, StorageError> {
        self.stored.meta(name)
    }
    fn pages(&self, scope: Scope) -> Arc<[PageSum]> {
        self.stored.pages(scope)
    }
    fn positions(&self) -> WalPositions {
        self.stored.positions()
    }
    fn key_uses(&self) -> KeyUses {
        self.stored.key_uses()
    }
    fn role(&self) -> ReplicationRole {
        self.stored.role()
    }
    fn dr_role(&self) -> ReplicationRole {
        self.stored.dr_role()
    }
}
