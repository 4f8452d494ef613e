//! Messages of a switchover.

use serde::{Deserialize, Serialize};

use crate::set::record::PendingSwitchover;
use coffer_types::Position;

/// An operator's request, which any member passes on to the primary.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SwitchoverRequest {
    pub(crate) to: String,
    /// The target's addresses for its secondaries, as in `RoleRecord::primary_cluster_addr`.
    pub(crate) primary_cluster_addr: String,
    pub(crate) is_dry_run: bool,
}

/// The result of a switchover, or of its dry run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SwitchoverReport {
    pub(crate) from: String,
    pub(crate) api_addr: String,
    pub(crate) generation: u64,
    /// How long the former primary held writes; `None` if it held none.
    pub(crate) pause_ms: Option<u64>,
    pub(crate) warnings: Vec<String>,
}

/// A primary's durable decision that a secondary succeeds it. Idempotent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Handoff {
    pub(crate) to: String,
    pub(crate) generation: u64,
    /// The end of the primary's log, and the hash of its history in hexadecimal.
    pub(crate) wal: u64,
    pub(crate) history: String,
    pub(crate) primary_cluster_addr: String,
}

impl Handoff {
    pub(crate) fn new(pending: &PendingSwitchover, end: Position) -> Self {
        Self {
            to: pending.to.clone(),
            generation: pending.generation,
            wal: end.wal.0,
            history: hex::encode(end.history.0),
            primary_cluster_addr: pending.primary_cluster_addr.clone(),
        }
    }

    pub(crate) fn ends_at(&self, position: Position) -> bool {
        position.wal.0 == self.wal && hex::encode(position.history.0) == self.history
    }
}
