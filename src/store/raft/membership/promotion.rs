//! Chooses the learner that becomes a voter: it has caught up, and has responded without interruption for the stabilization time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use openraft::{RaftMetrics, ServerState};
use tokio::time::Instant;

use super::{has_answered, is_committed, is_joint};
use crate::types::Types;

/// A learner that lacks at most this number of entries has caught up.
const CAUGHT_UP_ENTRIES: u64 = 500;

/// Returns the time for which a learner must respond before it votes; `None` while the setting can't be read.
pub type StabilizationTime = Box<dyn Fn() -> Option<Duration> + Send + Sync>;

/// State of the leader's choice.
pub struct Promotions {
    /// Without a source, the time is zero.
    stabilization_time: Arc<OnceLock<StabilizationTime>>,
    /// A learner that is silent for this time is not stable.
    silence_max: Duration,
    /// Since when each learner has responded to this leader.
    stable_since: BTreeMap<u64, Instant>,
}

impl Promotions {
    pub fn new(stabilization_time: Arc<OnceLock<StabilizationTime>>, silence_max: Duration) -> Self {
        Self { stabilization_time, silence_max, stable_since: BTreeMap::new() }
    }

    /// Records which learners respond. Returns one that should vote now, if this node leads and can change the membership.
    pub fn observe(&mut self, metrics: &RaftMetrics<Types>) -> Option<u64> {
        let membership = metrics.membership_config.membership();
        let responding = membership.non_write_voter_ids().filter(|id| has_answered(*id, self.silence_max, metrics));
        self.stable_since = responding.map(|id| (id, self.stable_since.get(&id).copied().unwrap_or_else(Instant::now))).collect();

        let replication = metrics.replication.as_ref()?;
        if metrics.state != ServerState::Leader || !is_committed(metrics) || is_joint(metrics) {
            return None;
        }
        let last = metrics.last_log_index.unwrap_or(0);
        let voters: BTreeSet<u64> = membership.voter_ids().collect();
        membership.nodes().find_map(|(id, seat)| {
            let matched = replication.get(id).copied().flatten().map(|id| id.index)?;
            let is_ripe = seat.wants_vote && !voters.contains(id) && matched + CAUGHT_UP_ENTRIES >= last && self.is_stable(*id);
            is_ripe.then_some(*id)
        })
    }

    fn is_stable(&self, learner: u64) -> bool {
        let required = self.stabilization_time.get().map_or(Some(Duration::ZERO), |time| time());
        let stable_for = self.stable_since.get(&learner).map(Instant::elapsed).unwrap_or_default();
        required.is_some_and(|required| stable_for >= required)
    }
}
