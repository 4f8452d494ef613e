//! Disaster recovery (DR) replication: commands, and the records of the log that a DR secondary follows.
//!
//! A DR secondary is a complete copy of another cluster: shared and local rows, positions and roles. Its primary adds one record to the DR
//! log for each entry that changes any of them. A record refers to the entry's records of the shared log and does not repeat them, so both
//! logs of the copy are those of the primary, and the primary's own performance secondaries can follow the copy after its promotion.
//!
//! Rows of the scope `Node` belong to the cluster itself: its certificates, its role, its secondaries. A copy has its own, and stores those
//! of the primary below [`COPIED`], until a promotion makes use of them.
//!
//! Not here: what the commands do (`apply::dr`).

use bytes::Bytes;

use super::{Batch, KeyUse, Op, ReplicationRole};
use coffer_types::{Generation, Position, RowKey, Scope, SetId, Timestamp};

/// Prefix of copied `Node` rows on a DR secondary.
pub const COPIED: &str = "sys/replication/dr/copied/";

/// The copied performance role of a DR secondary, encoded. It comes into effect with the promotion.
pub fn copied_role() -> RowKey {
    RowKey::node("sys/replication/dr/copied-role")
}

/// Chunks of uploaded snapshots. They are not copied.
const UPLOADS: &str = "sys/restore/";

/// A cluster's vote and log in the failover group. A copy has its own, and on a thin line each vote would delay the next.
pub const UNCOPIED_VOTER: &str = "sys/replication/failover/own-voter";

/// Key at which a DR secondary stores the primary's row `key`; `None` if the row is not copied.
pub fn copied_key(key: &RowKey) -> Option<RowKey> {
    match key.scope {
        Scope::Shared | Scope::Local => Some(key.clone()),
        Scope::Node if key.path.starts_with(UPLOADS) || &*key.path == UNCOPIED_VOTER => None,
        Scope::Node => Some(RowKey::of_parts(Scope::Node, &[COPIED, &key.path])),
    }
}

/// A command of disaster recovery replication.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DrCommand {
    /// Records of the DR primary.
    Ship {
        /// The generation of the primary that shipped.
        generation: Generation,
        /// The position before the first record.
        after: Position,
        /// Encoded [`ShippedDrRecord`]s, in order, without a gap.
        records: Vec<Bytes>,
    },
    /// Changes the role in DR replication, together with the rows that describe it.
    SetRole {
        /// The new role.
        role: ReplicationRole,
        /// The new role in performance replication, if it changes too: a promoted copy takes the role of the cluster that it replaces.
        performance: Option<ReplicationRole>,
        /// Written in the same entry.
        batch: Batch,
    },
    /// Makes this cluster a DR secondary: see [`super::Command::Adopt`].
    Adopt {
        /// The new role: a secondary in its first synchronization.
        role: ReplicationRole,
        /// The primary's seal and keyring, and this cluster's own rows, encrypted with that keyring.
        ops: Vec<Op>,
        /// Number of values that this cluster encrypted for it.
        encrypted: KeyUse,
    },
    /// A part of an anti-entropy repair: see [`super::Command::Repair`].
    Repair {
        /// Rows of any scope as they are on the primary; those of the cluster itself with their [`copied_key`].
        ops: Vec<Op>,
        /// Set in the last part.
        done: Option<DrState>,
        /// The replication set of the sender.
        set: SetId,
        /// The generation of the sender.
        generation: Generation,
    },
}

/// The replicated state besides its rows.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DrState {
    /// Position of the DR log.
    pub dr: Position,
    /// Commit time of its last record.
    pub dr_at: Timestamp,
    /// Position of the shared log.
    pub performance: Position,
    /// Commit time of its last record.
    pub performance_at: Timestamp,
    /// Number of values that each key has encrypted.
    pub uses: Vec<KeyUse>,
    /// The role in performance replication.
    pub role: ReplicationRole,
}

/// The effects of one entry of a DR primary.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DrRecord {
    /// The commit time.
    pub at: Timestamp,
    /// Position of the shared log after the entry.
    pub performance: Position,
    /// Commit time of its last record.
    pub performance_at: Timestamp,
    /// Number of records that the entry added to the shared log. They contain all writes of shared rows.
    pub shipped: u32,
    /// Whether the earlier records of the shared log were dropped.
    pub restarts_log: bool,
    /// All other writes.
    pub ops: Vec<Op>,
    /// New numbers of values that keys have encrypted, of keys whose number changed.
    pub uses: Vec<KeyUse>,
    /// The new role in performance replication, if it changed.
    pub role: Option<ReplicationRole>,
}

/// A record as it is shipped: with its records of the shared log.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ShippedDrRecord {
    /// An encoded [`DrRecord`].
    pub record: Bytes,
    /// Encoded [`super::WalRecord`]s.
    pub performance: Vec<Bytes>,
}
