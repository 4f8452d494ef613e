//! Notice that this node was removed from the group. It is stored, because no other node sends a removed node the entry that removes it.

use std::path::Path;

use openraft::RaftMetrics;
use openraft::alias::LogIdOf;

use crate::types::Types;

/// Exists once another node has reported the removal. Contains the log id of the membership that this node knew then.
const FILE: &str = "removed";

/// The log id of the membership that this node knew when it was notified, if it was.
pub struct RemovalNotice(Option<Option<LogIdOf<Types>>>);

impl RemovalNotice {
    /// Reads the stored notice.
    pub fn load(folder: &Path) -> Self {
        Self(std::fs::read(folder.join(FILE)).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok()))
    }

    /// Stores that another node has reported the removal.
    pub fn record(&mut self, folder: &Path, now: &RaftMetrics<Types>) {
        if self.is_in_force(now) {
            return;
        }
        let at = *now.membership_config.log_id();
        self.0 = Some(at);
        let bytes = serde_json::to_vec(&at).expect("a log id consists of numbers");
        if let Err(error) = std::fs::write(folder.join(FILE), bytes) {
            tracing::warn!(%error, "failed to store that this node was removed");
        }
    }

    /// Reports whether the notice is valid. If the membership has changed since, this node has joined again.
    pub fn is_in_force(&self, now: &RaftMetrics<Types>) -> bool {
        self.0.is_some_and(|at| at == *now.membership_config.log_id())
    }
}
