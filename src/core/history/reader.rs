//! Reads the rows of the history from one read view, without preconditions.

use std::sync::Arc;

use serde::de::DeserializeOwned;

use super::rows::{ChangeKind, ChangeRecord, FormerState, FormerValue, Omission, Window};
use crate::base::history_keys::{self, Stamp};
use crate::base::{NodeContext, WriteError};
use coffer_barrier::{BarrierError, Keyring, Txn, decrypt_value};
use coffer_sdk::EngineError;
use coffer_storage::ReadView;
use coffer_types::{KeyPrefix, RowKey, Scope, Secret};

/// The rows of a disabled mount or a deleted namespace that the history retains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Retention {
    /// All rows: an undo can restore it.
    Data,
    /// Only the tombstone, which has the path of its changes.
    Tombstone,
}

/// The changes that a reader of the past depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Coverage {
    /// All changes. A client must not see a row before its creation.
    Complete,
    /// Changes that replace a value. An undo reads only objects whose change it has found.
    Values,
}

#[derive(Clone)]
pub(crate) struct HistoryReader {
    pub(super) view: Arc<dyn ReadView>,
    keyring: Arc<Keyring>,
}

impl HistoryReader {
    pub fn new(ctx: &NodeContext, txn: &Txn) -> Result<Self, EngineError> {
        Ok(Self { view: txn.reader().clone(), keyring: ctx.keys().map_err(WriteError::from)?.keyring.clone() })
    }

    fn get(&self, key: &RowKey) -> Result<Option<Secret<Vec<u8>>>, BarrierError> {
        self.view.get(key)?.map(|stored| decrypt_value(&self.keyring, key, &stored.value)).transpose()
    }

    pub(super) fn get_json<T: DeserializeOwned>(&self, key: &RowKey) -> Result<Option<T>, BarrierError> {
        self.get(key)?.map(|value| serde_json::from_slice(value.expose()).map_err(|_| BarrierError::Damaged(key.clone()))).transpose()
    }

    pub(super) fn window(&self, scope: Scope) -> Result<Option<Window>, BarrierError> {
        self.get_json(&history_keys::window(scope))
    }

    /// Returns the first stamp from which the history of `scope` has all kinds of objects; `None` if it still lacks some.
    pub fn full_start(&self, scope: Scope) -> Result<Option<Stamp>, BarrierError> {
        Ok(self.window(scope)?.and_then(|window| window.full_start))
    }

    pub(super) fn horizon(&self, scope: Scope, partition: &str) -> Result<Option<Stamp>, BarrierError> {
        self.get_json(&history_keys::horizon(scope, partition))
    }

    /// Returns the first stamp from which the byte limit has left a partition with this `coverage`.
    pub(super) fn start_of(&self, scope: Scope, partition: &str, coverage: Coverage) -> Result<Stamp, BarrierError> {
        let Some(horizon) = self.horizon(scope, partition)? else { return Ok(Stamp(0)) };
        Ok(match coverage {
            Coverage::Complete => horizon,
            Coverage::Values => Omission::at(horizon, self.get_json(&history_keys::omission(scope, partition))?).values_start,
        })
    }

    /// Returns the partitions that the byte limit has shortened, with their horizons.
    pub fn horizons(&self, scope: Scope) -> Result<Vec<(String, Stamp)>, BarrierError> {
        let folder = history_keys::horizons(scope);
        let mut horizons = Vec::new();
        for path in self.view.list(&folder, None, usize::MAX)? {
            let partition = &path[folder.path.len()..];
            horizons.extend(self.horizon(scope, partition)?.map(|horizon| (partition.to_owned(), horizon)));
        }
        Ok(horizons)
    }

    pub(super) fn former_value(&self, row: &RowKey, stamp: Stamp) -> Result<Option<FormerValue>, BarrierError> {
        let key = history_keys::former_value(row, stamp);
        self.get(&key)?.map(|value| FormerValue::decode(value.expose()).ok_or(BarrierError::Damaged(key))).transpose()
    }

    /// Returns the value that `row` had before the change `stamp`, if it had one that is retained.
    pub(super) fn former_json<T: DeserializeOwned>(&self, row: &RowKey, stamp: Stamp) -> Result<Option<T>, BarrierError> {
        let Some(FormerValue { state: FormerState::Present(ciphertext), .. }) = self.former_value(row, stamp)? else { return Ok(None) };
        let value = decrypt_value(&self.keyring, row, &ciphertext)?;
        serde_json::from_slice(value.expose()).map_err(|_| BarrierError::Damaged(row.clone()))
    }

    /// Returns the value of `row`, or the last one before its deletion.
    pub(super) fn last_json<T: DeserializeOwned>(&self, row: &RowKey) -> Result<Option<T>, BarrierError> {
        match self.get_json(row)? {
            None => self.stamps(row, Stamp(0))?.pop().map_or(Ok(None), |stamp| self.former_json(row, stamp)),
            present => Ok(present),
        }
    }

    /// Returns the first stamp of `row` from `from` on.
    pub(super) fn first_stamp(&self, row: &RowKey, from: Stamp) -> Result<Option<Stamp>, BarrierError> {
        let folder = history_keys::former_values(row.scope, &format!("{}\0", row.path));
        let mut after = history_keys::former_value(row, Stamp(from.0.saturating_sub(1))).path;
        // The path of another row may contain the separator.
        while let Some(path) = self.view.list(&folder, Some(&after), 1)?.pop() {
            match history_keys::split_former_value(&path) {
                Some((path, stamp)) if path == &*row.path => return Ok(Some(stamp)),
                _ => after = path,
            }
        }
        Ok(None)
    }

    /// Returns all stamps of `row` from `from` on.
    pub(super) fn stamps(&self, row: &RowKey, mut from: Stamp) -> Result<Vec<Stamp>, BarrierError> {
        let mut stamps = Vec::new();
        while let Some(stamp) = self.first_stamp(row, from)? {
            stamps.push(stamp);
            from = stamp.next();
        }
        Ok(stamps)
    }

    /// Returns the stamps at which the object `row` was deleted, from `from` on.
    pub(super) fn deletions(&self, row: &RowKey, from: Stamp) -> Result<Vec<Stamp>, BarrierError> {
        let deletion = (row.path[history_keys::partition(&row.path).len()..].to_owned(), ChangeKind::Delete);
        let mut deletions = Vec::new();
        for stamp in self.stamps(row, from)? {
            if self.record_of(row, stamp)?.is_some_and(|record| record.objects.contains(&deletion)) {
                deletions.push(stamp);
            }
        }
        Ok(deletions)
    }

    /// Reports whether the history has a change of `row`.
    pub fn has_changed(&self, row: &RowKey) -> Result<bool, BarrierError> {
        Ok(self.first_stamp(row, Stamp(0))?.is_some())
    }

    /// Returns the record of a change of `row`; `None` if only its former value was committed.
    pub(super) fn record_of(&self, row: &RowKey, stamp: Stamp) -> Result<Option<ChangeRecord>, BarrierError> {
        self.get_json(&history_keys::change(row.scope, stamp, 0, history_keys::partition(&row.path)))
    }

    /// Returns the stamp of the first change from `from` on.
    pub(super) fn first_change(&self, scopes: &[Scope], from: Stamp) -> Result<Option<Stamp>, BarrierError> {
        let mut paths = Vec::new();
        for &scope in scopes {
            paths.extend(self.view.list(&history_keys::changes(scope), Some(&history_keys::changes_from(from)), 1)?);
        }
        Ok(paths.iter().filter_map(|path| history_keys::split_change(path)).map(|(stamp, _)| stamp).min())
    }

    /// Returns all records of a change, with their partitions.
    pub(super) fn records(&self, scope: Scope, stamp: Stamp) -> Result<Vec<(String, ChangeRecord)>, BarrierError> {
        let mut records = Vec::new();
        for path in self.view.list(&KeyPrefix::new(scope, history_keys::changes_from(stamp)), None, usize::MAX)? {
            let partition = history_keys::split_change(&path).map(|(_, partition)| partition.to_owned());
            records.extend(partition.zip(self.get_json(&RowKey::new(scope, path))?));
        }
        Ok(records)
    }

    /// A mount or namespace is retained while the change that has created its `tombstone` is in the history.
    pub fn retention(&self, tombstone: &RowKey) -> Result<Option<Retention>, BarrierError> {
        let Some(stamp) = self.stamps(tombstone, Stamp(0))?.pop() else { return Ok(None) };
        Ok(match self.former_value(tombstone, stamp)?.map(|former| former.state) {
            Some(FormerState::Absent) => Some(Retention::Data),
            Some(FormerState::Unknown) => Some(Retention::Tombstone),
            _ => None,
        })
    }
}
