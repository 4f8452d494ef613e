//! Decides whether writes would resume without an operator if the primary's site were lost now.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::{Durability, GroupState, VoterId};

/// The result of probing a voter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Probe {
    /// The voter has not responded recently.
    Missed,
    /// The voter responds.
    Responds,
    /// The voter responds, and [`plan_promotion`](crate::plan_promotion) would refuse it for this reason.
    Unpromotable(String),
}

/// The result of planning a voter's promotion as if the primary were lost.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Rehearsal {
    /// The reason why the promotion would be refused.
    pub obstacle: Option<String>,
    /// The voters without which it would be refused.
    pub needs: BTreeSet<VoterId>,
}

impl Rehearsal {
    /// Evaluates the rehearsal now: a voter that it needs may have been lost since.
    pub fn probe(&self, responds: impl Fn(&VoterId) -> bool) -> Probe {
        match &self.obstacle {
            Some(reason) => Probe::Unpromotable(reason.clone()),
            None if self.needs.iter().all(responds) => Probe::Responds,
            None => Probe::Unpromotable("it needs an in-sync site that does not respond".to_owned()),
        }
    }
}

/// The reason why the loss of the primary would not be repaired.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum NotReady {
    #[error("this site reaches no majority of the voters")]
    NoMajority,
    #[error("a failover is in progress")]
    FailingOver,
    #[error("no secondary is a candidate: each is filtered, or lacks acknowledged writes")]
    NoCandidate,
    #[error("without the primary, too few voters respond for a majority")]
    NoSpareVoter,
    #[error("no candidate responds")]
    CandidatesAway,
    #[error("the promotion of a candidate would be refused: {0}")]
    Unpromotable(String),
    #[error(
        "at sync-strict, writes continue after the loss of a site only with two secondaries of each type. Start or activate another, or \
         set durability=sync"
    )]
    NoSpareSecondary,
}

/// Decides whether the set survives the loss of its primary. `probes` has all voters.
///
/// # Errors
/// With the first obstacle.
pub fn check_readiness(state: &GroupState, probes: &BTreeMap<VoterId, Probe>, level: Durability) -> Result<(), NotReady> {
    let is_majority = |count: usize| count * 2 > probes.len();
    let mut responses: BTreeMap<&VoterId, &Probe> = probes.iter().filter(|(_, probe)| **probe != Probe::Missed).collect();
    if !is_majority(responses.len()) {
        return Err(NotReady::NoMajority);
    }
    if state.election.is_some() {
        return Err(NotReady::FailingOver);
    }
    if state.candidates.is_empty() {
        return Err(NotReady::NoCandidate);
    }
    responses.remove(&state.primary);
    if !is_majority(responses.len()) {
        return Err(NotReady::NoSpareVoter);
    }
    responses.retain(|id, _| state.candidates.contains_key(*id));
    if !responses.values().any(|probe| **probe == Probe::Responds) {
        return Err(match responses.values().next() {
            Some(Probe::Unpromotable(reason)) => NotReady::Unpromotable(reason.clone()),
            _ => NotReady::CandidatesAway,
        });
    }
    let has_spare = |kind| responses.keys().filter(|id| state.candidates.get(**id) == Some(kind)).count() >= 2;
    if level == Durability::SyncStrict && !state.candidates.values().all(has_spare) {
        return Err(NotReady::NoSpareSecondary);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SecondaryKind::{Dr, Performance};
    use Probe::{Missed, Responds};

    #[test]
    fn a_set_is_ready_only_if_a_successor_could_accept_writes() {
        let refused = || Probe::Unpromotable("no quorum".into());
        for (kind, [b, c], level, expected) in [
            (Performance, [Responds, Responds], Durability::SyncStrict, Ok(())),
            (Performance, [Responds, Missed], Durability::Sync, Err(NotReady::NoSpareVoter)),
            (Performance, [refused(), refused()], Durability::Sync, Err(NotReady::Unpromotable("no quorum".into()))),
            (Dr, [Responds, Responds], Durability::SyncStrict, Err(NotReady::NoSpareSecondary)),
            (Dr, [Responds, refused()], Durability::Sync, Ok(())),
        ] {
            let candidates = [("b".into(), Performance), ("c".into(), kind)].into();
            let state = GroupState { primary: "a".into(), candidates, ..GroupState::default() };
            let probes = [("a".into(), Responds), ("b".into(), b), ("c".into(), c)].into();
            assert_eq!(check_readiness(&state, &probes, level), expected, "{kind:?} {probes:?} {level}");
        }
    }
}
