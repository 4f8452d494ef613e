//! Objects with history. An engine declares its rows, and restores them itself: a copy of former rows would revive what was revoked.

mod restore;
mod rows;

use std::fmt;

use serde::de::DeserializeOwned;

pub use restore::{restore_key, restore_row, restore_settings};
pub use rows::{Exception, HistoryRows, KEY, PLAIN_ROLE, Phase, RowKind, SETTINGS, find_engine_row, find_row};

use super::{BarrierError, Call, Engine, EngineError, Mount, Operation, Storage};
use coffer_storage::StorageError;
use coffer_types::{Secret, Timestamp};

/// Restores one object. Its writes are discarded unless the outcome is a change.
pub type UndoFn = fn(&mut Undo<'_>) -> Result<UndoOutcome, EngineError>;

/// Receives one state of a mount, and reports whether the search has ended.
pub type StateVisitor<'v> = dyn FnMut(&mut Storage<'_>) -> Result<bool, EngineError> + 'v;

/// The states of a mount since the time that an undo restores.
pub trait Timeline {
    /// Visits the present state, and then the state before each change of `row`, the newest first. Skips those that are not retained.
    ///
    /// # Errors
    /// Those of `visitor`.
    fn visit(&self, row: &str, visitor: &mut StateVisitor<'_>) -> Result<(), EngineError>;
}

/// Result of restoring an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UndoOutcome {
    /// The object has its former state.
    Unchanged,
    /// The object was created or changed.
    Restored,
    /// The object didn't exist before.
    Deleted,
    /// The object stays as it is on purpose, for this reason.
    Kept(String),
    /// Another object must be restored first, as the text describes.
    Blocked(String),
}

impl UndoOutcome {
    /// Returns the outcome of replacing `current` by `former`.
    pub fn of_values(former: Option<&Secret<Vec<u8>>>, current: Option<&Secret<Vec<u8>>>) -> Self {
        match (former, current) {
            (None, None) => Self::Unchanged,
            (None, Some(_)) => Self::Deleted,
            (Some(former), Some(current)) if former.ct_eq(current.expose()) => Self::Unchanged,
            (Some(_), _) => Self::Restored,
        }
    }

    /// Returns this outcome for a key, which an undo never removes, and doesn't replace if it `is_protected`.
    #[must_use]
    pub fn of_key(self, is_protected: bool) -> Self {
        match self {
            Self::Deleted => Self::Kept("it is new and may be in use, so an undo doesn't remove it".to_owned()),
            Self::Restored if is_protected => {
                Self::Kept("its replacement may be in use: the former one returns only if include_credentials names this path".to_owned())
            }
            outcome => outcome,
        }
    }
}

/// Output of an [`UndoFn`] besides its outcome.
#[derive(Debug, Default)]
pub struct UndoReport {
    /// Remarks for the operator.
    pub notes: Vec<String>,
    /// Whether a part of the selected changes stays, which a note names.
    pub is_partial: bool,
    /// Operations on complete paths that the caller must be allowed, besides those on the object's own path.
    pub permissions: Vec<(Operation, String)>,
}

impl UndoReport {
    /// Names a part of the selected changes that stays.
    pub fn omit(&mut self, text: impl Into<String>) {
        self.notes.push(text.into());
        self.is_partial = true;
    }
}

/// Input of an [`UndoFn`].
pub struct Undo<'a> {
    /// The request for the undo.
    pub call: &'a Call<'a>,
    /// Mount of the object.
    pub mount: &'a Mount,
    /// Engine of the mount.
    pub engine: &'a dyn Engine,
    /// Row of the object.
    pub row: &'a str,
    /// The row without its declared prefix.
    pub name: &'a str,
    /// Time of `former`.
    pub time: Timestamp,
    /// The state to restore.
    pub former: Storage<'a>,
    /// The last state in which the object existed: the present one, unless the object is deleted.
    pub latest: Storage<'a>,
    /// The state after the selected changes, if others have changed the object since. A function that keeps their changes takes it.
    pub damaged: Option<Storage<'a>>,
    /// For [`Phase::Keys`], the state before each deletion since `former`, oldest first. Clients may have used each of these keys.
    pub deleted: Vec<Storage<'a>>,
    /// All states since `former`.
    pub timeline: &'a dyn Timeline,
    /// The present state, which receives the writes.
    pub current: Storage<'a>,
    /// Whether the operator has named the object, so that its credentials return too.
    pub includes_credentials: bool,
    /// Notes and further permissions.
    pub report: &'a mut UndoReport,
}

impl fmt::Debug for Undo<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Undo({}{})", self.mount.path, self.row)
    }
}

impl Undo<'_> {
    /// Returns the former and the present value of the object's row.
    ///
    /// # Errors
    /// If the former value is no longer retained.
    pub fn load<T: DeserializeOwned>(&mut self) -> Result<(Option<T>, Option<T>), BarrierError> {
        Ok((self.former.get_json(self.row)?, self.current.get_json(self.row)?))
    }

    /// Returns the result of `find` for the newest state of `row` that has one.
    ///
    /// # Errors
    /// Those of `find`.
    pub fn find_last<T>(
        &self,
        row: &str,
        mut find: impl FnMut(&mut Storage<'_>) -> Result<Option<T>, EngineError>,
    ) -> Result<Option<T>, EngineError> {
        let mut result = None;
        self.timeline.visit(row, &mut |storage| {
            result = find(storage)?;
            Ok(result.is_some())
        })?;
        Ok(result)
    }

    /// Requires the caller's permission for a path below the mount.
    pub fn require(&mut self, operation: Operation, path: &str) {
        self.report.permissions.push((operation, [&self.mount.path, path].concat()));
    }

    /// Adds a remark, such as on what no undo takes back.
    pub fn note(&mut self, text: impl Into<String>) {
        self.report.notes.push(text.into());
    }

    /// Returns the `former` value of a credential if the operator has named the object, and otherwise the `latest` one.
    pub fn credential<T: PartialEq>(&mut self, name: &str, former: T, latest: T) -> T {
        if self.includes_credentials || former == latest {
            return former;
        }
        self.report.omit(format!("the former {name} returns only if include_credentials names this path"));
        latest
    }
}

/// Treats a former value that is no longer retained as absent.
///
/// # Errors
/// All others of `read`.
pub fn if_retained<T>(read: Result<Option<T>, BarrierError>) -> Result<Option<T>, BarrierError> {
    match read {
        Err(BarrierError::Storage(StorageError::NotRetained(_))) => Ok(None),
        read => read,
    }
}

/// Makes a deletion final that another cluster hands over, where it may have been a destruction.
pub fn purge_if_deleted(row: &str, storage: &mut Storage<'_>) {
    if !matches!(storage.exists(row), Ok(true)) {
        storage.purge(row);
    }
}
