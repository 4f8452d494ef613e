//! Status and metrics of automatic failover, as this cluster's voter sees it.

use std::sync::Arc;

use serde_json::{Value, json};

use super::Supervisor;
use coffer_failover::Group;

const READY: &str = "coffer_replication_auto_failover_ready";

/// Returns the reason why the loss of the primary's site would not be repaired now.
fn obstacle(group: &Group) -> Option<&'static str> {
    let (state, voters) = (group.state(), group.voters());
    let others = voters.keys().filter(|id| **id != state.primary && group.reaches(id)).count();
    let obstacles = [
        (!group.has_quorum(), "this site reaches no majority of the voters"),
        (state.election.is_some(), "a failover is in progress"),
        (state.candidates.is_empty(), "no secondary is a candidate: each is filtered, or lacks acknowledged writes"),
        (others * 2 <= voters.len(), "without the primary, too few voters respond for a majority"),
        (!state.candidates.keys().any(|id| group.reaches(id)), "no candidate responds"),
    ];
    obstacles.into_iter().find_map(|(applies, reason)| applies.then_some(reason))
}

impl Supervisor {
    /// The state of the failover group; `Null` if automatic failover is off, or this cluster doesn't vote.
    pub fn failover_status(&self) -> Value {
        let Some(group) = self.voting_group() else { return Value::Null };
        let (state, voters, obstacle, policy) = (group.state(), group.voters(), obstacle(&group), self.gate.policy());
        let name = |id: &String| voters.get(id).map(|voter| &voter.name);
        let describe =
            |id: &String| json!({ "id": name(id), "reachable": group.reaches(id), "candidate": state.candidates.contains_key(id) });
        let mut ids = Vec::from_iter(voters.keys());
        ids.sort_by_key(|id| name(id));
        json!({
            "ready": obstacle.is_none(),
            "reason": obstacle,
            "primary": name(&state.primary),
            "elected": state.election.as_ref().map(|election| name(&election.successor)),
            "failovers": state.failovers,
            "max_loss_seconds": if state.is_synchronous { 0 } else { policy.config.failover.max_async_loss().as_secs() },
            "voters": ids.into_iter().map(describe).collect::<Value>(),
        })
    }

    pub(super) fn measure_failover(&self) {
        metrics::gauge!(READY).set(self.voting_group().map_or(f64::NAN, |group| obstacle(&group).is_none().into()));
    }

    fn voting_group(&self) -> Option<Arc<Group>> {
        self.gate
            .group()
            .filter(|group| self.gate.policy().config.failover.group.as_ref().is_some_and(|config| config.voters.contains_key(group.id())))
    }
}
