//! The rule that chooses the voters: Vault Enterprise's redundancy zones and automated upgrades. Pure.
//!
//! Without a [`Placement`], every member votes once it is fit, and keeps its vote. A step adds a voter before it removes one, and never
//! leaves the fit voters without a majority.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use coffer_types::NodeId;

/// With fewer zones, spares vote too, so that the cluster survives the loss of a node.
const VOTERS_MIN: usize = 3;

/// The settings of a member that decide whether it votes. An empty text is not set.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Placement {
    /// One member of each zone votes, and the others are its spares.
    pub zone: String,
    /// The members with the highest version take the votes once they are as many as the others.
    pub version: String,
}

impl Placement {
    /// Limit for each of the texts.
    pub const BYTES_MAX: usize = 128;

    /// Reports whether nothing is set.
    pub fn is_empty(&self) -> bool {
        self.zone.is_empty() && self.version.is_empty()
    }

    /// Orders versions by their numbers. A pre-release precedes its release, and no version precedes all.
    fn rank(&self) -> (Vec<u64>, bool, &str) {
        let version = self.version.split('+').next().unwrap_or_default();
        let (numbers, pre_release) = version.split_once('-').unwrap_or((version, ""));
        let numbers = numbers.split(|letter: char| !letter.is_ascii_digit()).filter_map(|number| number.parse().ok());
        (numbers.collect(), pre_release.is_empty(), &self.version)
    }
}

/// The phase of an automated upgrade, with Vault's names.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum UpgradePhase {
    /// All members have one version.
    Idle,
    /// The operator has turned automated upgrades off.
    Disabled,
    /// Too few members have the highest version.
    AwaitNewVoters,
    /// The new members get their votes.
    Promoting,
    /// The old members lose their votes.
    Demoting,
    /// Of the old members, only the leader still votes.
    LeaderTransfer,
    /// The old members can be removed.
    AwaitServerRemoval,
}

/// The state of the choice of voters.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Voting {
    /// See [`UpgradePhase`].
    pub phase: UpgradePhase,
    /// The highest version.
    pub target_version: String,
    /// The members that have joined as non-voters, and are never chosen.
    pub read_replicas: BTreeSet<NodeId>,
}

/// A member that may vote.
#[derive(Clone, Copy, Debug)]
pub struct Candidate<'a> {
    pub id: NodeId,
    pub placement: &'a Placement,
    pub is_voter: bool,
    pub is_leader: bool,
    /// A voter responds. A learner has also caught up, and has been stable.
    pub is_fit: bool,
}

/// The next change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    Promote(NodeId),
    Demote(NodeId),
    /// The leader must not vote, so this voter takes over and demotes it.
    TransferTo(NodeId),
}

/// Returns the highest version.
pub fn target_version<'a>(candidates: &[Candidate<'a>]) -> &'a str {
    candidates.iter().map(|candidate| candidate.placement).max_by_key(|placement| placement.rank()).map_or("", |highest| &highest.version)
}

/// Returns the next step towards the right voters, and the phase of an upgrade.
pub fn next_step(candidates: &[Candidate<'_>], migrates: bool) -> (Option<Step>, UpgradePhase) {
    let target = target_version(candidates);
    let (mut new, old): (Vec<_>, Vec<_>) = candidates.iter().copied().partition(|candidate| candidate.placement.version == target);
    if old.is_empty() || !migrates {
        let phase = if migrates { UpgradePhase::Idle } else { UpgradePhase::Disabled };
        return (step_towards(&choose(candidates), candidates), phase);
    }
    new.retain(|candidate| candidate.is_fit || candidate.is_voter);
    let successors = choose(&new);
    // Three voters that are upgraded in place would otherwise become two.
    let is_in_place = (new.len(), old.len()) == (2, 1) && new.iter().chain(&old).all(|candidate| candidate.is_voter);
    if successors.len() < seats(&old).min(old.len()) || is_in_place {
        let present = Vec::from_iter(old.into_iter().chain(new.into_iter().filter(|candidate| candidate.is_voter)));
        return (step_towards(&choose(&present), candidates), UpgradePhase::AwaitNewVoters);
    }
    let step = step_towards(&successors, candidates);
    let phase = match step {
        Some(Step::Promote(_)) => UpgradePhase::Promoting,
        Some(Step::TransferTo(_)) => UpgradePhase::LeaderTransfer,
        _ if old.iter().any(|candidate| candidate.is_voter) => UpgradePhase::Demoting,
        _ => UpgradePhase::AwaitServerRemoval,
    };
    (step, phase)
}

/// Returns the number of voters that `group` should have.
fn seats(group: &[Candidate<'_>]) -> usize {
    let (without_zone, with_zone): (Vec<&Candidate<'_>>, Vec<_>) = group.iter().partition(|candidate| candidate.placement.zone.is_empty());
    let zones = BTreeSet::from_iter(with_zone.iter().map(|candidate| &candidate.placement.zone));
    (zones.len() + without_zone.iter().filter(|candidate| candidate.is_fit || candidate.is_voter).count()).max(VOTERS_MIN)
}

/// Returns the members of `group` that should vote. Spares of other zones fill the seat of a zone that has no fit member.
fn choose<'a>(group: &[Candidate<'a>]) -> Vec<Candidate<'a>> {
    let mut eligible = Vec::from_iter(group.iter().copied().filter(|candidate| candidate.is_fit || candidate.is_voter));
    eligible.sort_by_key(|candidate| (!candidate.is_fit, !candidate.is_leader, !candidate.is_voter, candidate.id));
    let mut zones = BTreeSet::new();
    let (mut chosen, spares): (Vec<_>, Vec<_>) = eligible
        .into_iter()
        .partition(|candidate| candidate.placement.zone.is_empty() || candidate.is_fit && zones.insert(&candidate.placement.zone));
    chosen.extend(spares.into_iter().take(seats(group) - chosen.len()));
    chosen
}

fn step_towards(chosen: &[Candidate<'_>], candidates: &[Candidate<'_>]) -> Option<Step> {
    if let Some(learner) = chosen.iter().find(|candidate| !candidate.is_voter) {
        return Some(Step::Promote(learner.id));
    }
    let voters = Vec::from_iter(candidates.iter().filter(|candidate| candidate.is_voter));
    let surplus = voters.iter().filter(|voter| chosen.iter().all(|candidate| candidate.id != voter.id));
    let leaving = surplus.min_by_key(|voter| (voter.is_leader, voter.is_fit))?;
    let fit_left = voters.iter().filter(|voter| voter.is_fit && voter.id != leaving.id).count();
    if leaving.is_fit && chosen.iter().any(|candidate| !candidate.is_fit) || fit_left <= (voters.len() - 1) / 2 {
        return None;
    }
    if leaving.is_leader { chosen.first().map(|successor| Step::TransferTo(successor.id)) } else { Some(Step::Demote(leaving.id)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each word is a member: `L` leads, `V` votes, `N` doesn't, and lower case is unfit. Its zone and its version follow.
    fn settle(members: &str, migrates: bool) -> (String, Vec<UpgradePhase>) {
        let words = Vec::from_iter(members.split(' '));
        let placement = |word: &&str| {
            let (zone, version) = word[1..].split_at(word[1..].find(|letter: char| letter.is_ascii_digit()).unwrap_or(word.len() - 1));
            Placement { zone: zone.to_owned(), version: version.to_owned() }
        };
        let placements = Vec::from_iter(words.iter().map(placement));
        let mut candidates = Vec::from_iter((0..).zip(&words).zip(&placements).map(|((id, word), placement)| Candidate {
            id: NodeId(id),
            placement,
            is_voter: word.starts_with(['L', 'V', 'v']),
            is_leader: word.starts_with('L'),
            is_fit: word.starts_with(char::is_uppercase),
        }));
        let has_quorum = |all: &[Candidate<'_>]| {
            2 * all.iter().filter(|member| member.is_voter && member.is_fit).count() > all.iter().filter(|member| member.is_voter).count()
        };
        let mut phases = Vec::new();
        for _ in 0..20 {
            let ((step, phase), had_quorum) = (next_step(&candidates, migrates), has_quorum(&candidates));
            phases.push(phase);
            let Some(step) = step else {
                phases.dedup();
                let role = |member: &Candidate<'_>| {
                    if member.is_leader {
                        'L'
                    } else if member.is_voter {
                        'V'
                    } else {
                        'N'
                    }
                };
                return (candidates.iter().map(role).collect(), phases);
            };
            for member in &mut candidates {
                match step {
                    Step::Promote(id) => member.is_voter |= id == member.id,
                    Step::Demote(id) => member.is_voter &= id != member.id,
                    Step::TransferTo(id) => member.is_leader = id == member.id,
                }
            }
            assert!(has_quorum(&candidates) || !had_quorum, "{members}: {step:?}");
            assert!(candidates.iter().any(|member| member.is_leader && member.is_voter && member.is_fit), "{members}: {step:?}");
        }
        panic!("{members} never settles");
    }

    #[test]
    fn each_zone_has_one_voter_and_a_spare_replaces_it() {
        for (members, expected) in [
            ("L v N n", "LVVN"),
            ("La Na Nb Nb Nc Nc", "LNVNVN"),
            ("Va La Vb Vb Vc Vc", "NLVNVN"),
            ("La Na vb Nb Vc Nc", "LNNVVN"),
            ("La Na vb nb Vc Nc", "LVNNVN"),
            ("La Va Nb Nb Vc Nc", "LNVNVN"),
            ("La vb Vc", "LVV"),
            ("La Na Na Na", "LVVN"),
        ] {
            assert_eq!(settle(members, true).0, expected, "{members}");
        }
    }

    #[test]
    fn new_members_take_the_votes_once_they_are_as_many_as_the_old_ones() {
        use UpgradePhase::*;
        assert_eq!(settle("L1.9 V1.9 V1.9 N1.10 N1.10 n1.10", true), ("LVVNNN".to_owned(), vec![AwaitNewVoters]));
        let phases = vec![Promoting, Demoting, LeaderTransfer, Demoting, AwaitServerRemoval];
        assert_eq!(settle("L1.9 V1.9 V1.9 N1.10 N1.10 N1.10", true), ("NNNLVV".to_owned(), phases));
        assert_eq!(settle("L1 V1 V1 N2", false), ("LVVV".to_owned(), vec![Disabled]));
        for (members, expected) in [
            ("L V V N1 N1 N1", "NNNLVV"),
            ("L2-rc1 N2", "NL"),
            ("N1 N1 N1 L2 V2 v2", "NNNLVV"),
            ("L1 V1 V1 V2 v2 V2", "LVVVVV"),
            ("L1 V2 V2", "LVV"),
            ("La1 Vb1 Vc1 Na2 Na2 Nb2 Nc2", "NNNLNVV"),
        ] {
            assert_eq!(settle(members, true).0, expected, "{members}");
        }
    }

    #[test]
    fn any_small_cluster_settles_and_keeps_its_quorum() {
        let kinds =
            Vec::from_iter(["V", "v", "N", "n"].iter().flat_map(|role| ["1", "a1", "b1", "2", "a2", "c2"].map(|at| format!("{role}{at}"))));
        let mut seed = 1_u64;
        let mut pick = || {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            &kinds[usize::try_from(seed >> 40).unwrap() % kinds.len()]
        };
        for round in 0..20_000 {
            let leader = format!("L{}", &pick()[1..]);
            settle(&(0..round % 8).fold(leader, |members, _| format!("{members} {}", pick())), true);
        }
    }
}
