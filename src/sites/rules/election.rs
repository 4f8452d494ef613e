//! The value that the failover group replicates, and the rules that change it.
//!
//! Each rule returns the next version, which the group applies only on top of the version that it was derived from.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

/// The id of a cluster or a witness.
pub type VoterId = String;

/// Replication type of a candidate. A DR secondary is preferred, because it has the tokens and leases.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SecondaryKind {
    /// By performance replication.
    Performance,
    /// By DR replication.
    Dr,
}

/// The secondaries that may be elected.
pub type Candidates = BTreeMap<VoterId, SecondaryKind>;

/// The generations of a primary. A promotion of either type raises the rank.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Rank {
    /// In performance replication; zero without it.
    pub performance: u64,
    /// In DR replication; zero without it.
    pub dr: u64,
}

/// Permission for one promotion.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Election {
    /// The elected candidate.
    pub successor: VoterId,
    /// The type of its promotion.
    pub kind: SecondaryKind,
    /// The generation that it begins. Each election has a later one, so a promotion that was delayed can't displace a later successor.
    pub generation: u64,
}

/// The origin of a registering primary's role, apart from an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Registrant {
    /// The primary has no known predecessor.
    Incumbent,
    /// The registered primary is now its secondary of this kind.
    Successor(SecondaryKind),
    /// A manual promotion overrides an election.
    Overriding,
}

/// The replicated state of the failover group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct GroupState {
    /// Number of changes.
    pub version: u64,
    /// The last primary that has registered. A primary acknowledges no write before that.
    pub primary: VoterId,
    /// The generations of `primary`.
    pub rank: Rank,
    /// The secondaries that may be elected.
    pub candidates: Candidates,
    /// Whether a secondary of each kind in `candidates` has confirmed every acknowledged write.
    pub is_synchronous: bool,
    /// The failover in progress. It has deposed `primary`.
    pub election: Option<Election>,
    /// Number of completed failovers.
    pub failovers: u64,
    /// Whether automatic failover was turned off. Final.
    pub is_closed: bool,
}

impl GroupState {
    /// Reports whether `id` has registered with `rank`, and was not deposed.
    pub fn is_led_by(&self, id: &str, rank: Rank) -> bool {
        self.primary == id && self.rank == rank && self.election.is_none()
    }

    /// Reports whether a secondary of `kind` may be elected.
    pub fn lists(&self, kind: SecondaryKind) -> bool {
        self.candidates.values().any(|listed| *listed == kind)
    }

    /// Registers the primary `id`. While another site is elected, that needs [`Registrant::Overriding`]: the other may be promoted already.
    pub fn register(&self, id: &str, rank: Rank, registrant: Registrant) -> Option<Self> {
        if self.primary != id && rank <= self.rank {
            return None;
        }
        let mut next = Self { primary: id.to_owned(), rank, candidates: Candidates::new(), election: None, ..self.next()? };
        // A promotion without loss keeps the in-sync list of its type valid. All others must confirm the new primary's log first.
        match &self.election {
            Some(election) if election.successor == id && rank.of(election.kind) >= election.generation => {
                next.failovers = self.failovers.saturating_add(1);
                if self.is_synchronous {
                    next.candidates = self.candidates_of(election.kind);
                }
            }
            _ if registrant == Registrant::Overriding => {}
            Some(_) if self.may_have_handoff_of_copy(id, rank) => {}
            Some(_) => return None,
            // Only a handoff promotes a secondary without an election or an operator. The former primary has every write too.
            None if let Registrant::Successor(kind) = registrant => next.candidates = self.successors_of(kind),
            None => {}
        }
        next.candidates.remove(id);
        Some(next)
    }

    /// An elected DR secondary completes the switchover that its primary had committed.
    fn may_have_handoff_of_copy(&self, id: &str, rank: Rank) -> bool {
        let is_copy = self.candidates.get(id) == Some(&SecondaryKind::Dr);
        self.lists(SecondaryKind::Dr) && !is_copy && rank.performance > self.rank.performance
    }

    /// Makes the primary `id` a candidate, after the target of its handoff has failed to register. Candidates of the other kind are
    /// removed: their promotion would leave that handoff unfinished.
    pub fn step_down(&self, id: &str, kind: SecondaryKind) -> Option<Self> {
        if self.primary != id || self.election.is_some() || self.candidates.contains_key(id) {
            return None;
        }
        Some(Self { candidates: self.successors_of(kind), ..self.next()? })
    }

    /// Replaces the candidates of the primary `id`. It may acknowledge writes without a kind of secondary only after it has removed them.
    pub fn list(&self, id: &str, rank: Rank, candidates: Candidates, is_synchronous: bool) -> Option<Self> {
        self.is_led_by(id, rank).then_some(Self { candidates, is_synchronous, ..self.next()? })
    }

    /// Elects the candidate `id`, for `generation` or a later one.
    pub fn elect(&self, id: &str, generation: u64) -> Option<Self> {
        let kind = *self.candidates.get(id)?;
        let mut next = self.next()?;
        let taken = match &self.election {
            Some(earlier) if earlier.kind == kind => earlier.generation,
            // The elected DR secondary may have begun the next performance generation.
            Some(_) => self.rank.performance.saturating_add(1),
            None => self.rank.of(kind),
        };
        // A DR promotion could not fence an elected performance secondary.
        next.candidates.retain(|_, other| *other <= kind);
        next.election = Some(Election { successor: id.to_owned(), kind, generation: generation.max(taken.saturating_add(1)) });
        Some(next)
    }

    /// Ends automatic failover, also for voters that don't receive the settings of the primary `id`.
    pub fn close(&self, id: &str, rank: Rank) -> Option<Self> {
        Some(Self { is_closed: true, ..self.list(id, rank, Candidates::new(), false)? })
    }

    fn candidates_of(&self, kind: SecondaryKind) -> Candidates {
        self.candidates.clone().into_iter().filter(|(_, listed)| *listed == kind).collect()
    }

    /// The candidates after the primary has handed its role to a secondary of `kind`.
    fn successors_of(&self, kind: SecondaryKind) -> Candidates {
        let mut candidates = self.candidates_of(kind);
        candidates.insert(self.primary.clone(), kind);
        candidates
    }

    fn next(&self) -> Option<Self> {
        (!self.is_closed).then_some(Self { version: self.version.checked_add(1)?, ..self.clone() })
    }
}

impl Rank {
    /// The generation in one type of replication.
    pub fn of(self, kind: SecondaryKind) -> u64 {
        match kind {
            SecondaryKind::Performance => self.performance,
            SecondaryKind::Dr => self.dr,
        }
    }
}

impl fmt::Display for GroupState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "version {}", self.version)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: Rank = Rank { performance: 1, dr: 1 };

    fn mixed_set() -> GroupState {
        let candidates = [("b".to_owned(), SecondaryKind::Performance), ("copy".to_owned(), SecondaryKind::Dr)];
        GroupState::default().register("a", FIRST, Registrant::Incumbent).unwrap().list("a", FIRST, candidates.into(), true).unwrap()
    }

    #[test]
    fn a_performance_secondary_outranks_an_elected_dr_secondary_that_has_vanished() {
        let state = mixed_set().elect("copy", 2).unwrap().elect("b", 2).unwrap();
        assert_eq!(state.election.as_ref().unwrap().generation, 3);
        assert_eq!(state.elect("copy", 3), None);
        let state = state.register("b", Rank { performance: 3, dr: 0 }, Registrant::Incumbent).unwrap();
        assert_eq!(state.register("copy", Rank { performance: 2, dr: 2 }, Registrant::Overriding), None);
    }

    #[test]
    fn the_former_primary_can_replace_the_target_of_its_handoff() {
        let second = Rank { performance: 2, dr: 0 };
        for target in ["b", "unlisted"] {
            let registered = mixed_set().register(target, second, Registrant::Successor(SecondaryKind::Performance)).unwrap();
            assert!(registered.elect("a", 3).is_some());
        }
        assert_eq!(mixed_set().register("b", second, Registrant::Overriding).unwrap().elect("a", 3), None);
        let unregistered = mixed_set().step_down("a", SecondaryKind::Performance).unwrap();
        assert_eq!(unregistered.elect("copy", 2), None);
        assert_eq!(unregistered.elect("a", 3).unwrap().register("b", second, Registrant::Incumbent), None);
    }

    #[test]
    fn a_closed_group_elects_no_site_and_a_deposed_primary_cannot_close_it() {
        assert_eq!(mixed_set().close("a", FIRST).unwrap().elect("b", 2), None);
        assert_eq!(mixed_set().elect("b", 2).unwrap().close("a", FIRST), None);
    }
}
