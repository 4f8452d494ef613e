//! Messages about promotions and histories.

use crate::set::record::SuccessorCluster;
use coffer_state_machine::HistoryRange;
use coffer_types::{Generation, Position, SetId};

/// Announces that a generation has begun, or is about to begin.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PromotionNotice {
    /// The replication set.
    pub set: SetId,
    /// The new generation.
    pub generation: Generation,
    /// The primary of the generation.
    pub successor: SuccessorCluster,
    /// The last record that the successor has of the replaced primary, once it is known.
    pub last_common_wal: Option<u64>,
}

/// Response to a notice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PromotionAck {
    /// The latest generation that the cluster knows.
    pub latest: Generation,
    /// Whether that is the announced generation.
    pub is_accepted: bool,
    /// Whether the cluster follows another primary or has left the set. Then it needs no more notices.
    pub is_settled: bool,
    /// The end of its shared log, which no longer grows. Zero if the sender does not continue that log.
    pub position: Position,
    /// The last record that it has in common with the primary of the latest generation, if it is known.
    pub last_common_wal: Option<u64>,
}

/// Positions of a cluster's history.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HistoryResponse {
    /// Whether they belong to the DR log.
    pub is_dr: bool,
    /// Which positions the kept records reach.
    pub range: HistoryRange,
    /// Positions of the requested records that are kept.
    pub positions: Vec<Position>,
}
