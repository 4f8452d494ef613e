//! Objects with history. An engine declares their rows, and restores them itself: a copy of former rows would revive what was revoked.

use std::fmt;

use serde::de::DeserializeOwned;

use super::{BarrierError, Call, EngineError, Mount, Operation, Storage};
use coffer_storage::StorageError;
use coffer_types::{Secret, Timestamp};

/// Order of an undo: an object may refer to those of earlier phases.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// Policies, roles, users and entities.
    Access,
    /// Aliases and groups.
    Membership,
    /// Cryptographic keys.
    Keys,
    /// Secrets and issuers.
    Data,
    /// Settings that name other objects.
    Defaults,
}

/// Restores one object. Its writes are discarded unless the outcome is a change.
pub type UndoFn = fn(&mut Undo<'_>) -> Result<UndoOutcome, EngineError>;

/// Kind of rows with history. `F` restores an object.
#[derive(Clone, Copy, Debug)]
pub enum RowKind<F = UndoFn> {
    /// Each row is an object, and is written with every change of that object.
    Object(Phase, F),
    /// Parts and indexes of objects.
    Part,
    /// Parts that only their object's row refers to. History may drop short-lived ones entirely.
    Version,
}

/// Prefixes of the rows with history.
pub type HistoryRows = &'static [(&'static str, RowKind)];

/// Roles or users that are one row each, without a credential.
pub const PLAIN_ROLE: RowKind = RowKind::Object(Phase::Access, restore_row);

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
}

/// Output of an [`UndoFn`] besides its outcome.
#[derive(Debug, Default)]
pub struct UndoReport {
    /// Parts of the object that were not restored.
    pub notes: Vec<String>,
    /// Operations on complete paths that the caller must be allowed, besides those on the object's own path.
    pub permissions: Vec<(Operation, String)>,
}

/// Input of an [`UndoFn`].
pub struct Undo<'a> {
    /// The request for the undo.
    pub call: &'a Call<'a>,
    /// Mount of the object.
    pub mount: &'a Mount,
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
    /// For [`Phase::Keys`], the state before each deletion since `former`, oldest first. Clients may have used each of these keys.
    pub deleted: Vec<Storage<'a>>,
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

    /// Requires the caller's permission for a path below the mount.
    pub fn require(&mut self, operation: Operation, path: &str) {
        self.report.permissions.push((operation, [&self.mount.path, path].concat()));
    }

    /// Tells the operator of a part that is not restored.
    pub fn note(&mut self, text: impl Into<String>) {
        self.report.notes.push(text.into());
    }

    /// Returns the `former` value of a credential if the operator has named the object, and otherwise the `latest` one.
    pub fn credential<T: PartialEq>(&mut self, name: &str, former: T, latest: T) -> T {
        if self.includes_credentials || former == latest {
            return former;
        }
        self.note(format!("the former {name} returns only if include_credentials names this path"));
        latest
    }
}

/// Restores an object that is one row.
///
/// # Errors
/// If the former value is no longer retained.
pub fn restore_row(undo: &mut Undo<'_>) -> Result<UndoOutcome, EngineError> {
    let former = undo.former.get(undo.row)?;
    let outcome = UndoOutcome::of_values(former.as_ref(), undo.current.get(undo.row)?.as_ref());
    match former {
        Some(value) => undo.current.put(undo.row, value),
        None => undo.current.delete(undo.row),
    }
    Ok(outcome)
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
