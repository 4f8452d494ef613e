//! The write-ahead logs that a primary ships to secondaries, and positions in them.

use bytes::Bytes;

use super::Op;
use super::codec::{CodecError, decode_dr_record, decode_record, decode_shipped_dr_record};
use coffer_types::{Position, Scope, Timestamp, WalIndex};

/// The shared writes of one applied entry. The encoded bytes are hashed and shipped unchanged.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WalRecord {
    /// Number of the record.
    pub wal: WalIndex,
    /// The primary's commit time.
    pub at: Timestamp,
    /// Shared writes only, in order.
    pub ops: Vec<Op>,
}

/// Current positions of this cluster's logs. Replicated state: all nodes agree on them, and a promoted secondary continues them.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct WalPositions {
    /// Position after the last entry with shared writes.
    pub performance: Position,
    /// The primary's commit time of the last record of `performance`.
    pub performance_at: Timestamp,
    /// Position of the DR log, which has a record of each entry with shared or local writes. Without DR replication, entries are counted,
    /// and there is no history hash.
    pub dr: Position,
    /// The DR primary's commit time of the last record of `dr`.
    pub dr_at: Timestamp,
}

/// A write-ahead log, by the type of replication that it serves.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum WalLog {
    /// Shared writes, for performance secondaries.
    Performance,
    /// All writes, for disaster recovery secondaries. Kept only by a DR primary.
    Dr,
}

impl WalLog {
    /// Both logs, in the order of their discriminants.
    pub const ALL: [Self; 2] = [Self::Performance, Self::Dr];

    /// The logs that carry rows of `scope`, the DR log first.
    pub fn of_scope(scope: Scope) -> &'static [Self] {
        if scope == Scope::Shared { &[Self::Dr, Self::Performance] } else { &[Self::Dr] }
    }

    /// Name of the type of replication in texts.
    pub fn name(self) -> &'static str {
        match self {
            Self::Performance => "performance",
            Self::Dr => "DR",
        }
    }

    /// The position after `records`, which follow `after` and are encoded as they are shipped.
    pub fn position_after(self, after: Position, records: &[Bytes]) -> Position {
        records.iter().fold(after, |position, record| match self {
            Self::Performance => position.then(record),
            Self::Dr => position.then(&decode_shipped_dr_record(record).unwrap_or_default().record),
        })
    }
}

impl WalLog {
    /// Commit time of a record that is encoded as it is shipped.
    ///
    /// # Errors
    /// If it is no record.
    pub fn committed_at(self, record: &Bytes) -> Result<Timestamp, CodecError> {
        match self {
            Self::Performance => decode_record(record).map(|record| record.at),
            Self::Dr => decode_dr_record(&decode_shipped_dr_record(record)?.record).map(|record| record.at),
        }
    }
}

impl WalPositions {
    /// The position of `log`.
    pub fn of(&self, log: WalLog) -> Position {
        match log {
            WalLog::Performance => self.performance,
            WalLog::Dr => self.dr,
        }
    }

    /// Commit time of the last record of `log`.
    pub fn committed_at(&self, log: WalLog) -> Timestamp {
        match log {
            WalLog::Performance => self.performance_at,
            WalLog::Dr => self.dr_at,
        }
    }
}
