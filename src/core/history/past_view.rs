//! Read view of an earlier time: the present rows, overlaid with former values.
//!
//! A row without history, or whose history begins later, is an error. So a handler never mixes past and present.

use std::sync::Arc;

use super::objects::kinds::{core_row_kind, engine_row_kind};
use super::reader::Coverage;
use super::rows::FormerState;
use super::{History, HistoryReader, SCOPES};
use crate::base::history_keys::{self, Stamp};
use coffer_barrier::{BarrierError, Txn};
use coffer_sdk::EngineError;
use coffer_sdk::undo::{HistoryRows, RowKind};
use coffer_state_machine::{KeyUses, PageId, PageSum, ReplicationRole, StoredRow, WalPositions};
use coffer_storage::{ReadView, StorageError};
use coffer_types::{KeyPrefix, Revision, RowKey, Scope};

const NO_HISTORY: &str = "this path has no history: tokens, leases, certificates and the state of the server have none";
const NOT_FULL: &str = "the history of that time lacks this path: it had no configurations and accounts yet";
const REMOVED: &str = "the value of that time was destroyed, purged, or evicted at the history's byte limit";

/// Turns the error of a value that is not retained into one for the client.
pub(crate) fn explain(error: EngineError) -> EngineError {
    match error {
        EngineError::Barrier(BarrierError::Storage(StorageError::NotRetained(text))) => EngineError::Invalid(text),
        other => other,
    }
}

fn not_retained(text: impl Into<String>) -> StorageError {
    StorageError::NotRetained(text.into())
}

fn as_storage_error(error: BarrierError) -> StorageError {
    match error {
        BarrierError::Storage(error) => error,
        BarrierError::Damaged(_) | BarrierError::UnknownTerm(_) => StorageError::Corrupt("a row of the history"),
    }
}

impl History {
    /// Starts a transaction on the state before the change `before`. It reads the core's rows, and these rows of an engine.
    pub(crate) fn begin_before(&self, txn: &Txn, before: Stamp, engine_rows: HistoryRows) -> Result<Txn, EngineError> {
        self.begin_past(txn, before, engine_rows, Coverage::Complete)
    }

    /// As [`Self::begin_before`], but rows may appear whose creation the byte limit has omitted.
    pub(super) fn begin_for_undo(&self, txn: &Txn, before: Stamp, engine_rows: HistoryRows) -> Result<Txn, EngineError> {
        self.begin_past(txn, before, engine_rows, Coverage::Values)
    }

    fn begin_past(&self, txn: &Txn, before: Stamp, engine_rows: HistoryRows, coverage: Coverage) -> Result<Txn, EngineError> {
        let reader = self.reader(txn)?;
        let starts = SCOPES.map(|scope| self.start(&reader, scope).ok());
        Ok(txn.fork_on(Arc::new(PastView { reader, before, starts, engine_rows, coverage })))
    }
}

struct PastView {
    reader: HistoryReader,
    before: Stamp,
    /// For each of [`SCOPES`].
    starts: [Option<Stamp>; SCOPES.len()],
    engine_rows: HistoryRows,
    coverage: Coverage,
}

impl PastView {
    fn check_covered(&self, scope: Scope, path: &str) -> Result<(), StorageError> {
        let core_kind = core_row_kind(scope, path).map(|(kind, _)| kind.without_undo());
        let kind = core_kind
            .or_else(|| engine_row_kind(self.engine_rows, path).filter(|_| scope != Scope::Node).map(|(kind, _)| kind.without_undo()));
        let index = SCOPES.iter().position(|other| *other == scope).filter(|_| kind.is_some());
        let start = index.and_then(|index| self.starts[index]).ok_or_else(|| not_retained(NO_HISTORY))?;
        let horizon = self.reader.start_of(scope, history_keys::partition(path), self.coverage).map_err(as_storage_error)?;
        let start = start.max(horizon);
        if self.before < start {
            return Err(not_retained(format!("the history of this path begins at {} at this site", start.time().rfc3339())));
        }
        if matches!(kind, Some(RowKind::Object(phase, ())) if !phase.is_in_basic_history())
            && self.reader.full_start(scope).map_err(as_storage_error)?.is_none_or(|start| self.before < start)
        {
            return Err(not_retained(NOT_FULL));
        }
        Ok(())
    }

    /// Returns `None` if the row is unchanged since.
    fn former_state(&self, row: &RowKey) -> Result<Option<(Stamp, FormerState)>, BarrierError> {
        let Some(stamp) = self.reader.first_stamp(row, self.before)? else { return Ok(None) };
        Ok(self.reader.former_value(row, stamp)?.map(|former| (stamp, former.state)))
    }

    fn existed(&self, row: &RowKey) -> Result<bool, StorageError> {
        match self.former_state(row).map_err(as_storage_error)? {
            None => Ok(self.reader.view.get(row)?.is_some()),
            Some((_, FormerState::Unknown)) => Err(not_retained(REMOVED)),
            Some((_, state)) => Ok(state != FormerState::Absent),
        }
    }

    /// Returns the first path after `after` that has a row or a former value.
    fn next_candidate(&self, under: &KeyPrefix, after: Option<&str>) -> Result<Option<Arc<str>>, StorageError> {
        let present = self.reader.view.list(under, after, 1)?.pop();
        let after_values = after.map(|path| history_keys::former_values(under.scope, &format!("{path}\u{1}")).path);
        let value = self.reader.view.list(&history_keys::former_values(under.scope, &under.path), after_values.as_deref(), 1)?.pop();
        let changed = value.and_then(|path| history_keys::split_former_value(&path).map(|(row, _)| Arc::from(row)));
        Ok(present.into_iter().chain(changed.filter(|row| Some(&**row) > after)).min())
    }

    fn next_path(&self, under: &KeyPrefix, after: Option<&str>) -> Result<Option<Arc<str>>, StorageError> {
        let mut candidate = self.next_candidate(under, after)?;
        while let Some(path) = candidate {
            if self.existed(&RowKey::new(under.scope, path.clone()))? {
                return Ok(Some(path));
            }
            candidate = self.next_candidate(under, Some(&path))?;
        }
        Ok(None)
    }
}

/// Returns the last path that belongs to the name of a listing.
fn end_of_child(under: &KeyPrefix, name: &str) -> String {
    match name.split_once('/') {
        Some((folder, _)) => format!("{}{folder}/{}", under.path, char::MAX),
        None => [&under.path, name].concat(),
    }
}

impl ReadView for PastView {
    fn get(&self, key: &RowKey) -> Result<Option<StoredRow>, StorageError> {
        self.check_covered(key.scope, &key.path)?;
        match self.former_state(key).map_err(as_storage_error)? {
            None => self.reader.view.get(key),
            Some((_, FormerState::Absent)) => Ok(None),
            // Caches compare revisions, and a stamp exceeds those of all present rows.
            Some((stamp, FormerState::Present(value))) => Ok(Some(StoredRow { revision: Revision(stamp.0), value })),
            Some((_, FormerState::Removed | FormerState::Unknown)) => Err(not_retained(REMOVED)),
        }
    }

    fn list(&self, under: &KeyPrefix, after: Option<&str>, limit: usize) -> Result<Vec<Arc<str>>, StorageError> {
        self.check_covered(under.scope, &under.path)?;
        let mut paths: Vec<Arc<str>> = Vec::new();
        while paths.len() < limit
            && let Some(path) = self.next_path(under, paths.last().map(|path| &**path).or(after))?
        {
            paths.push(path);
        }
        Ok(paths)
    }

    fn children(&self, under: &KeyPrefix, after: Option<&str>, limit: usize) -> Result<Vec<String>, StorageError> {
        self.check_covered(under.scope, &under.path)?;
        let mut names: Vec<String> = Vec::new();
        let mut position = after.map(|name| end_of_child(under, name));
        while names.len() < limit
            && let Some(path) = self.next_path(under, position.as_deref())?
        {
            let name = path[under.path.len()..].split_inclusive('/').next().unwrap_or_default();
            position = Some(end_of_child(under, name).max(path.to_string()));
            names.push(name.to_owned());
        }
        names.dedup();
        Ok(names)
    }

    fn page_rows(&self, _: Scope, _: PageId) -> Result<Vec<(Arc<str>, StoredRow)>, StorageError> {
        Err(not_retained(NO_HISTORY))
    }

    fn rows(&self, _: Scope, _: Option<&str>, _: usize) -> Result<Vec<(Arc<str>, StoredRow)>, StorageError> {
        Err(not_retained(NO_HISTORY))
    }

    fn meta(&self, _: &str) -> Result<Option<Vec<u8>>, StorageError> {
        Err(not_retained(NO_HISTORY))
    }

    fn pages(&self, scope: Scope) -> Arc<[PageSum]> {
        self.reader.view.pages(scope)
    }

    fn positions(&self) -> WalPositions {
        self.reader.view.positions()
    }

    fn key_uses(&self) -> KeyUses {
        self.reader.view.key_uses()
    }

    fn role(&self) -> ReplicationRole {
        self.reader.view.role()
    }

    fn dr_role(&self) -> ReplicationRole {
        self.reader.view.dr_role()
    }
}
