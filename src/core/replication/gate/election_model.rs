//! Model checker for automatic failover at `sync`: elections, promotions, and writes with and without a secondary, in every order.
//!
//! The failover group is one linearizable value. Leases never expire here, and any site may be suspected at any time: no clock helps.

use std::collections::HashSet;

use crate::replication::record::{InSyncList, LogTip};
use coffer_failover::{Candidates, GroupState, Rank, SecondaryKind};

const IDS: [&str; 3] = ["a", "b", "c"];
const GENERATION_MAX: u64 = 3;
const RECORDS_MAX: usize = 4;

/// A rule that the model breaks on purpose.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Bug {
    ContinuesAloneAtOnce,
    ListsBeforeConfirmation,
    ResumesAfterElection,
    PicksOwnGeneration,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Hash, Debug)]
enum Role {
    Secondary,
    Promoted,
    Registered,
    Alone,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Site {
    role: Role,
    generation: u64,
    elected_for: Option<u64>,
    /// The generation and the writer of each record.
    log: Vec<(u64, usize)>,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct State {
    sites: Vec<Site>,
    group: GroupState,
    acknowledged: Vec<(u64, usize)>,
    has_forked: bool,
}

impl Site {
    fn rank(&self) -> Rank {
        Rank { performance: self.generation, dr: 0 }
    }

    fn tip(&self) -> LogTip {
        LogTip { generation: self.log.last().unwrap().0, wal: self.log.len() as u64, latest: self.generation }
    }
}

impl State {
    fn others(&self, at: usize) -> impl Iterator<Item = usize> + use<> {
        (0..self.sites.len()).filter(move |other| *other != at)
    }

    fn acknowledge(mut self, at: usize) -> Self {
        let log = &self.sites[at].log;
        if log.starts_with(&self.acknowledged) {
            self.acknowledged.clone_from(log);
        }
        self.has_forked = !self.acknowledged.starts_with(log);
        self
    }

    fn commit(mut self, group: Option<GroupState>, at: usize, role: Role) -> Option<Self> {
        (self.group, self.sites[at].role) = (GroupState { version: 0, failovers: 0, ..group? }, role);
        Some(self)
    }

    fn steps_of_primary(&self, at: usize, bug: Option<Bug>) -> Vec<Option<Self>> {
        let (site, id, group) = (&self.sites[at], IDS[at], &self.group);
        let registered = group.register(id, site.rank(), bug == Some(Bug::ResumesAfterElection));
        let mut steps = vec![self.clone().commit(registered, at, Role::Registered)];
        for to in self.others(at).filter(|to| self.sites[*to].generation <= site.generation) {
            let mut next = self.clone();
            next.sites[to] = Site { role: Role::Secondary, elected_for: self.sites[to].elected_for, ..site.clone() };
            steps.push(Some(if site.role >= Role::Registered { next.acknowledge(at) } else { next }));
        }
        if site.role == Role::Promoted {
            return steps;
        }
        let mut written = self.clone();
        written.sites[at].log.push((site.generation, at));
        let is_confirmed = self.others(at).any(|other| self.sites[other].log == site.log) || bug == Some(Bug::ListsBeforeConfirmation);
        let all = self.others(at).map(|other| (IDS[other].to_owned(), SecondaryKind::Performance)).collect();
        steps.extend([
            (site.log.len() < RECORDS_MAX).then_some(written),
            (site.role == Role::Alone || bug == Some(Bug::ContinuesAloneAtOnce)).then(|| self.clone().acknowledge(at)),
            self.clone().commit(group.list(id, site.rank(), Candidates::new(), true), at, Role::Alone),
            self.clone().commit(group.list(id, site.rank(), all, true).filter(|_| is_confirmed), at, Role::Registered),
        ]);
        steps
    }

    fn elect(&self, at: usize) -> Option<Self> {
        let mut next = self.clone().commit(self.group.elect(IDS[at], self.sites[at].generation + 1), at, Role::Secondary)?;
        next.sites[at].elected_for = Some(next.group.election.as_ref()?.generation);
        (next.sites[at].elected_for <= Some(GENERATION_MAX)).then_some(next)
    }

    /// Promotes the site `at`, which reaches the sites in the bit mask `reached`.
    fn promote(&self, at: usize, reached: usize, bug: Option<Bug>) -> Option<Self> {
        let (site, mut next) = (&self.sites[at], self.clone());
        let reached = || self.others(at).filter(|other| reached & 1 << other > 0);
        let mut generation = next.sites[at].elected_for.take()?;
        if bug == Some(Bug::PicksOwnGeneration) {
            generation = reached().map(|other| self.sites[other].generation + 1).fold(generation, u64::max);
        }
        let mut covered = Vec::new();
        for other in reached().filter(|other| self.sites[*other].generation < generation) {
            (next.sites[other].generation, next.sites[other].role) = (generation, Role::Secondary);
            covered.extend(site.tip().covers(&self.sites[other].tip()).then_some(IDS[other]));
        }
        let list = InSyncList::of(IDS[at], &self.others(at).map(|other| IDS[other].to_owned()).collect());
        if site.generation < generation && list.allows_promotion(IDS[at], |id| covered.contains(&id)) {
            (next.sites[at].generation, next.sites[at].role) = (generation, Role::Promoted);
            next.sites[at].log.push((generation, at));
        }
        Some(next)
    }

    /// The primary of the latest generation replaces the data of all other sites.
    fn has_lost_a_write(&self) -> bool {
        let latest = self.sites.iter().map(|site| site.generation).max();
        let prevails = |site: &&Site| site.role > Role::Secondary && Some(site.generation) == latest;
        self.has_forked || self.sites.iter().filter(prevails).any(|site| !site.log.starts_with(&self.acknowledged))
    }
}

/// Returns the number of states, or one in which an acknowledged write is lost.
fn explore(sites: usize, bug: Option<Bug>) -> Result<usize, String> {
    let mut sites = vec![Site { role: Role::Secondary, generation: 1, elected_for: None, log: vec![(1, 0)] }; sites];
    sites[0].role = Role::Promoted;
    let (mut queue, mut seen) =
        (vec![State { sites, group: GroupState::default(), acknowledged: Vec::new(), has_forked: false }], HashSet::new());
    while let Some(state) = queue.pop() {
        if state.has_lost_a_write() {
            return Err(format!("{state:?}"));
        }
        for (at, site) in state.sites.iter().enumerate() {
            let steps = match site.role {
                Role::Secondary => {
                    (0..8).filter(|mask| mask & 1 << at == 0).map(|mask| state.promote(at, mask, bug)).chain([state.elect(at)]).collect()
                }
                _ => state.steps_of_primary(at, bug),
            };
            queue.extend(steps.into_iter().flatten().filter(|next| seen.insert(next.clone())));
        }
    }
    Ok(seen.len())
}

#[test]
fn no_order_of_elections_loses_an_acknowledged_write() {
    for sites in [2, 3] {
        let states = explore(sites, None).unwrap_or_else(|violation| panic!("{violation}"));
        assert!(states > 100, "{states} states");
    }
}

#[test]
fn each_rule_is_needed() {
    for (bug, sites) in
        [(Bug::ContinuesAloneAtOnce, 2), (Bug::ListsBeforeConfirmation, 2), (Bug::ResumesAfterElection, 2), (Bug::PicksOwnGeneration, 3)]
    {
        assert!(explore(sites, Some(bug)).is_err(), "{bug:?} was not found");
    }
}
