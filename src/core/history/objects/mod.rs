//! The rows that have history, and the undo of the core's own objects.

mod identity;
mod mounts;

use std::collections::{BTreeMap, BTreeSet};

use serde::de::DeserializeOwned;

use super::reader::HistoryReader;
use crate::access::policy::builtin;
use crate::base::keys;
use crate::mounts::MountTable;
use coffer_barrier::{BarrierError, Txn};
use coffer_sdk::undo::{HistoryRows, Phase, RowKind, UndoOutcome, UndoReport};
use coffer_sdk::{Call, EngineError, Operation};
use coffer_types::{Namespace, RowKey, Timestamp};

/// Choices of the operator. Paths are complete.
#[derive(Debug, Default)]
pub(crate) struct UndoOptions {
    pub is_dry_run: bool,
    /// Whether later changes of others are replaced too.
    pub is_forced: bool,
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
    pub time: Timestamp,
    /// The state before all selected changes, also those of related objects.
    pub initial: &'a mut Txn,
    pub former: &'a mut Txn,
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
            Self::Plain(_) => restore_row(undo),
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

/// Folders of the core with history, below the prefix of a namespace. Rows of the seal, the keyring, replication, audit devices, tokens
/// and leases must never be here.
const CORE_ROWS: &[(&str, RowKind<CoreObject>)] = &[
    ("policy/acl/", RowKind::Object(Phase::Access, CoreObject::Plain("sys/policies/acl/"))),
    ("policy/password/", RowKind::Object(Phase::Access, CoreObject::Plain("sys/policies/password/"))),
    ("token/role/", RowKind::Object(Phase::Access, CoreObject::Plain("auth/token/roles/"))),
    ("identity/entity/", RowKind::Object(Phase::Access, CoreObject::Entity)),
    ("identity/alias/", RowKind::Object(Phase::Membership, CoreObject::Alias)),
    ("identity/group/", RowKind::Object(Phase::Membership, CoreObject::Group)),
    ("mount/", RowKind::Object(Phase::Defaults, CoreObject::Mount)),
    ("doomed/", RowKind::Object(Phase::Access, CoreObject::MountTombstone)),
    ("namespace/", RowKind::Object(Phase::Defaults, CoreObject::Namespace)),
    ("namespace-doomed/", RowKind::Object(Phase::Access, CoreObject::NamespaceTombstone)),
    ("identity/entity-name/", RowKind::Part),
    ("identity/merged/", RowKind::Part),
    ("identity/mfa-key/", RowKind::Part),
    ("identity/alias-id/", RowKind::Part),
    ("identity/alias-name/", RowKind::Part),
    ("identity/group-name/", RowKind::Part),
    ("identity/group-alias-id/", RowKind::Part),
    ("identity/group-alias-name/", RowKind::Part),
    ("identity/member/", RowKind::Part),
    ("identity/membership/", RowKind::Part),
    ("identity/pending/", RowKind::Part),
    ("identity/staged/", RowKind::Part),
    ("quota/rate-limit/", RowKind::Part),
    ("quota/lease-count/", RowKind::Part),
];

fn find<'p, F: Copy>(table: &[(&str, RowKind<F>)], path: &'p str) -> Option<(RowKind<F>, &'p str)> {
    table.iter().find_map(|(prefix, kind)| Some((*kind, path.strip_prefix(prefix)?)))
}

/// Returns the kind of a row of the core, and its name in its folder.
pub(super) fn core_row_kind(path: &str) -> Option<(RowKind<CoreObject>, &str)> {
    find(CORE_ROWS, keys::split_namespace(path)?.1)
}

/// As [`core_row_kind`], for an engine that declares `rows`.
pub(super) fn engine_row_kind(rows: HistoryRows, path: &str) -> Option<(RowKind, &str)> {
    let (_, name) = path.split_once('/').filter(|_| !path.starts_with(keys::OWN))?;
    find(rows, name)
}

/// Returns the kind of any row; `None` if it has no history.
pub(super) fn row_kind(mounts: &MountTable, row: &RowKey) -> Result<Option<RowKind<()>>, EngineError> {
    fn erased<F>((kind, _): (RowKind<F>, &str)) -> RowKind<()> {
        match kind {
            RowKind::Object(phase, _) => RowKind::Object(phase, ()),
            RowKind::Part => RowKind::Part,
            RowKind::Version => RowKind::Version,
        }
    }
    if row.path.starts_with(keys::OWN) {
        return Ok(core_row_kind(&row.path).map(erased));
    }
    let router = mounts.router()?;
    let engine = row.path.split_once('/').and_then(|(mount_id, _)| router.by_id(mount_id)?.engine());
    Ok(engine.and_then(|(kind, _)| engine_row_kind(kind.history, &row.path)).map(erased))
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
