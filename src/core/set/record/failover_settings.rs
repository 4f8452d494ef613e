//! The stored settings of automatic failover.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use coffer_failover::{GroupConfig, Voter};
use coffer_rules::VoterId;
use coffer_state_machine::WalLog;
use coffer_storage::ReadView;

/// The part of `sys/replication/config` about automatic failover.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FailoverSettings {
    /// The failover group; `None` while automatic failover is off.
    pub group: Option<GroupConfig>,
    /// The replication set of the group: that of performance replication, if there is one.
    pub set: String,
    /// Time without a working primary before a failover.
    pub timeout: Duration,
    /// Minimum time between two failovers.
    pub cooldown: Duration,
    /// At `async`: the replication lag at which a secondary is no candidate any more.
    pub max_lag: Duration,
    /// Ids of the preferred candidates, the best one first.
    pub priority: Vec<String>,
    /// The paired witness.
    pub witness: Option<(VoterId, Voter)>,
}

impl Default for FailoverSettings {
    fn default() -> Self {
        let [timeout, cooldown, max_lag] = [5, 10, 10].map(Duration::from_secs);
        Self { group: None, set: String::new(), timeout, cooldown, max_lag, priority: Vec::new(), witness: None }
    }
}

impl FailoverSettings {
    /// The age of the oldest write that a failover at `async` can lose.
    pub(crate) fn max_async_loss(&self) -> Duration {
        self.max_lag + self.timeout
    }

    /// Greater for a preferred candidate; zero if `id` has no priority.
    pub(crate) fn priority_of(&self, id: &str) -> usize {
        self.priority.iter().rev().position(|preferred| preferred == id).map_or(0, |position| position + 1)
    }

    /// Drops the group of another set. Its row stays in a secondary that has left, and arrives with a backup.
    pub(crate) fn drop_foreign_group(&mut self, view: &dyn ReadView) {
        let is_member = |log| view.role_in(log).set().is_some_and(|set| set.as_str() == self.set);
        if !self.set.is_empty() && !view.dr_role().is_secondary() && !WalLog::ALL.into_iter().any(is_member) {
            self.group = None;
            self.witness = None;
        }
    }
}
