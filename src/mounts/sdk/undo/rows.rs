//! Declarations of rows. Each row has a history, unless its declaration names an [`Exception`]. Tests fail for an undeclared row.

use super::{UndoFn, restore_key, restore_row};
use crate::root_rotation;

/// Order of an undo: an object may refer to those of earlier phases.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// Second factors and lists of revocations, which return before any login that they restrict.
    Guards,
    /// Configurations and connections.
    Settings,
    /// Policies, roles, users and entities.
    Access,
    /// Aliases and groups.
    Membership,
    /// Cryptographic keys.
    Keys,
    /// Accounts of external systems, and clients of the OIDC provider.
    Accounts,
    /// Secrets and issuers.
    Data,
    /// Settings that name other objects.
    Defaults,
    /// Quotas, which name mounts.
    Limits,
}

impl Phase {
    /// Reports whether every history has the former values of these objects.
    ///
    /// Stored by 0.2.0: a history without the other phases.
    pub fn is_in_basic_history(self) -> bool {
        matches!(self, Self::Access | Self::Membership | Self::Keys | Self::Data | Self::Defaults | Self::Limits)
    }

    /// Reports whether the server rotates or refreshes these objects. Their undo keeps its results, so that is no conflict.
    pub fn has_rotations(self) -> bool {
        matches!(self, Self::Guards | Self::Settings | Self::Accounts)
    }
}

/// The reasons for which a row has no history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exception {
    /// Tokens, leases, secret IDs, certificates and revocations: what was revoked or spent must stay so.
    Issued,
    /// Indexes, queues, counters and the state of background work: the server derives them, also in an undo.
    Derived,
    /// Keys that the server generates for itself: a former root key would let retired unseal keys open today's data.
    InternalKey,
    /// The state of replication and of holds, which all sites must agree on.
    Replication,
}

/// Kind of rows. `F` restores an object.
#[derive(Clone, Copy, Debug)]
pub enum RowKind<F = UndoFn> {
    /// Each row is an object, and is written with every change of that object.
    Object(Phase, F),
    /// Parts and indexes of objects.
    Part,
    /// Parts that only their object's row refers to. History may drop short-lived ones entirely.
    Version,
    /// Rows without a history.
    Exempt(Exception),
}

impl<F> RowKind<F> {
    /// Returns the kind without the function that restores an object.
    pub fn without_undo(self) -> RowKind<()> {
        match self {
            Self::Object(phase, _) => RowKind::Object(phase, ()),
            Self::Part => RowKind::Part,
            Self::Version => RowKind::Version,
            Self::Exempt(exception) => RowKind::Exempt(exception),
        }
    }
}

/// Kinds of rows by their prefixes. The first match applies.
pub type HistoryRows = &'static [(&'static str, RowKind)];

/// Roles or users that are one row each, without a credential.
pub const PLAIN_ROLE: RowKind = RowKind::Object(Phase::Access, restore_row);
/// Settings that are one row, without a credential.
pub const SETTINGS: RowKind = RowKind::Object(Phase::Settings, restore_row);
/// A key that is one row: see [`restore_key`].
pub const KEY: RowKind = RowKind::Object(Phase::Settings, restore_key);

/// Returns the kind of the row at `path`, and the rest of the path after its prefix.
pub fn find_row<'p, F: Copy>(table: &[(&str, RowKind<F>)], path: &'p str) -> Option<(RowKind<F>, &'p str)> {
    table.iter().find_map(|(prefix, kind)| Some((*kind, path.strip_prefix(prefix)?)))
}

/// As [`find_row`], with the rows that this crate stores for any engine.
pub fn find_engine_row(table: HistoryRows, row: &str) -> Option<(RowKind, &str)> {
    find_row(table, row).or_else(|| find_row(root_rotation::ROWS, row))
}
