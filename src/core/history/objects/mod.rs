//! The kinds of rows, and the undo of the core's own objects.

mod identity;
pub(super) mod kinds;
mod mounts;
mod settings;

use std::collections::{BTreeMap, BTreeSet};

use serde::de::DeserializeOwned;

use super::reader::HistoryReader;
use crate::access::policy::builtin;
use crate::base::keys;
use crate::mounts::MountTable;
use coffer_barrier::{BarrierError, Txn};
use coffer_sdk::undo::{UndoOutcome, UndoReport};
use coffer_sdk::{Call, EngineError, Operation};
use coffer_types::{Namespace, RowKey, Timestamp};

/// Choices of the operator. Paths are complete.
#[derive(Debug, Default)]
pub(crate) struct UndoOptions {
    pub is_dry_run: bool,
    /// Whether later changes of others are replaced too.
    pub is_forced: bool,
    /// Whether the writes of earlier undos are selected too.
    pub includes_undos: bool,
    /// Objects whose credentials return too.
    pub include_credentials: BTreeSet<String>,
    /// New paths of disabled mounts, by their former ones.
    pub mount_paths: BTreeMap<String, String>,
}

/// As [`coffer_sdk::undo::Undo`], with access to all rows.
pub(super) struct CoreUndo<'a> {
    pub call: &'a Call<'a>,
    pub options: &'a UndoOptions,
    pub mounts: &'a MountTable,
    pub reader: &'a HistoryReader,
    pub namespace: &'a Namespace,
    pub row: &'a RowKey,
    /// The row without its declared prefix.
    pub name: &'a str,
    pub time: Timestamp,
    /// The state before all selected changes, also those of related objects.
    pub initial: &'a mut Txn,
    pub former: &'a mut Txn,
    /// The state before the changes of other callers that follow the selected ones. A handler that keeps these changes takes it.
    pub damaged: Option<&'a mut Txn>,
    pub latest: &'a mut Txn,
    pub current: &'a mut Txn,
    pub includes_credentials: bool,
    pub report: &'a mut UndoReport,
}

impl CoreUndo<'_> {
    fn load<T: DeserializeOwned>(&mut self) -> Result<(Option<T>, Option<T>), BarrierError> {
        Ok((self.former.get_json(self.row)?, self.current.get_json(self.row)?))
    }

    /// Requires the caller's permission to update a path in the object's namespace.
    fn require_update(&mut self, path: &str) {
        self.report.permissions.push((Operation::Update, [&self.namespace.path, path].concat()));
    }

    fn note(&mut self, text: impl Into<String>) {
        self.report.notes.push(text.into());
    }
}

/// Kind of an object of the core.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CoreObject {
    /// One row, below this API path.
    Plain(&'static str),
    /// One row below this API path, whose changes an undo only names: the accident must not remove its own traces.
    Final(&'static str),
    /// A quota below this API path.
    Quota(&'static str),
    MfaMethod,
    OidcKey,
    OidcClient,
    ManagedKey,
    Plugin,
    SnapshotSchedule,
    Entity,
    Alias,
    Group,
    Mount,
    /// Stands for the disabling of a mount, whose path another mount may have by now.
    MountTombstone,
    Namespace,
    NamespaceTombstone,
}

impl CoreObject {
    pub fn undo(self, undo: &mut CoreUndo<'_>) -> Result<UndoOutcome, EngineError> {
        match self {
            Self::Plain(_) | Self::MfaMethod => restore_row(undo),
            Self::Final(_) => settings::report_final(undo),
            Self::Quota(_) => settings::restore_quota(undo),
            Self::OidcKey => settings::restore_oidc_key(undo),
            Self::OidcClient => settings::restore_oidc_client(undo),
            Self::ManagedKey | Self::Plugin => settings::restore_key(undo),
            Self::SnapshotSchedule => settings::restore_snapshot_schedule(undo),
            Self::Entity => identity::restore_entity(undo),
            Self::Alias => identity::restore_alias(undo),
            Self::Group => identity::restore_group(undo),
            Self::Mount => mounts::restore_tuning(undo),
            Self::MountTombstone => mounts::restore_mount(undo),
            Self::Namespace => mounts::restore_namespace_metadata(undo),
            Self::NamespaceTombstone => mounts::restore_namespace(undo),
        }
    }
}

fn restore_row(undo: &mut CoreUndo<'_>) -> Result<UndoOutcome, EngineError> {
    let former = undo.former.get(undo.row)?;
    let outcome = UndoOutcome::of_values(former.as_ref(), undo.current.get(undo.row)?.as_ref());
    match former {
        Some(value) => undo.current.put(undo.row.clone(), value),
        None => undo.current.delete(undo.row.clone()),
    }
    // Without its row, this policy has its built-in rules.
    let is_reset = outcome == UndoOutcome::Deleted && *undo.row == keys::policy(&undo.namespace.id, builtin::DEFAULT);
    Ok(if is_reset { UndoOutcome::Restored } else { outcome })
}
