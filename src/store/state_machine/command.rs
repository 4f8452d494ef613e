//! Commands: the contents of log entries.

use bytes::Bytes;

use super::{DrCommand, KeyUse, ReplicationRole};
use coffer_types::{Generation, Position, Revision, RowKey, SetId, Timestamp};

/// A value as encrypted by the barrier. Neither this layer nor those below can decrypt it.
pub type Ciphertext = Bytes;

/// The command in one entry of the Raft log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Command {
    /// Writes of one API request, decided by this cluster's active node.
    Write(Batch),
    /// Records of the primary, applied byte for byte.
    Ship {
        /// The generation of the primary that shipped.
        generation: Generation,
        /// The position before the first record.
        after: Position,
        /// Encoded [`super::WalRecord`]s, in order, without a gap.
        records: Vec<Bytes>,
    },
    /// Changes the replication role, together with the rows that describe it.
    SetRole {
        /// The new role.
        role: ReplicationRole,
        /// Written in the same entry. Its preconditions name the role that the change was decided from.
        batch: Batch,
    },
    /// Makes this cluster a secondary: deletes all shared and local rows and stores the primary's seal and keyring, in one entry.
    Adopt {
        /// The new role: a secondary in its first synchronization.
        role: ReplicationRole,
        /// The primary's seal and keyring, and this cluster's own rows, encrypted with that keyring.
        ops: Vec<Op>,
        /// Number of values that this cluster encrypted for it.
        encrypted: KeyUse,
    },
    /// Makes shared rows equal to the primary's: a part of an anti-entropy repair, or the writes of records that a filter has reduced.
    Repair {
        /// Shared rows as they are on the primary.
        ops: Vec<Op>,
        /// Set in the last part: the new position of the shared keyspace.
        done: Option<Position>,
        /// The primary's commit time of the last record at `done`; zero if it is unknown.
        at: Timestamp,
        /// The replication set of the sender.
        ///
        /// Stored by 0.1.0: an empty name, which matches any set.
        set: SetId,
        /// The generation of the sender.
        generation: Generation,
    },
    /// Replaces all shared and local rows by those of a backup.
    Restore(Restore),
    /// A command of disaster recovery replication.
    Dr(DrCommand),
}

/// A backup that replaces all shared and local rows. It is far larger than an entry, so each node has received it in chunks before, among
/// its own rows (`storage::restore`). The command only names the upload.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Restore {
    /// Unique name of the upload.
    pub upload: String,
    /// Changes of the cluster's own rows. All others stay.
    pub ops: Vec<Op>,
    /// Number of values that the backup's keys have encrypted.
    pub uses: Vec<KeyUse>,
    /// When the active node proposed it.
    pub at: Timestamp,
}

/// The writes of one request and their preconditions: applied completely or not at all.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Batch {
    /// Conditions that must hold when the batch is applied.
    pub preconditions: Vec<Precondition>,
    /// The writes, in order.
    pub ops: Vec<Op>,
    /// When the active node proposed it. Replication lag is measured from this commit time.
    pub at: Timestamp,
    /// Number of values that were encrypted for the batch, and the key.
    pub encrypted: KeyUse,
}

/// One write.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Op {
    /// Creates or replaces a row.
    Put {
        /// The row's key.
        key: RowKey,
        /// The encrypted value.
        value: Ciphertext,
    },
    /// Deletes a row, if it exists.
    Delete {
        /// The row's key.
        key: RowKey,
    },
}

impl Op {
    /// The key that the operation writes.
    pub fn key(&self) -> &RowKey {
        match self {
            Self::Put { key, .. } | Self::Delete { key } => key,
        }
    }
    /// The value after the operation; `None` for a deletion.
    pub fn value(&self) -> Option<&Ciphertext> {
        match self {
            Self::Put { value, .. } => Some(value),
            Self::Delete { .. } => None,
        }
    }
}

/// A condition that must hold when a batch is applied.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Precondition {
    /// The key was last written by the entry `since`, or does not exist if that is `None`.
    Unchanged {
        /// The row's key.
        key: RowKey,
        /// The revision that the request read.
        since: Option<Revision>,
    },
}
