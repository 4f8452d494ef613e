//! Model checker: writes, shipping, reports, promotions, elections and handoffs in every order, decided by the rules of this crate. Any
//! step may never happen, which covers crashes, pauses and partitions.
//!
//! The failover group is one linearizable value. Leases never expire, and any site may be suspected at any time, so no clock helps.

use std::collections::{BTreeSet, HashSet};
use std::rc::Rc;

use crate::role::tests::{primary, secondary};
use crate::*;
use coffer_state_machine::{PrimaryState, ReplicationRole, SyncState};
use coffer_types::{Generation, WalIndex};

const IDS: [&str; 4] = ["a", "b", "c", "d"];

/// A rule that the model breaks on purpose.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Bug {
    NoFence,
    NoComparison,
    RanksByLength,
    JoinsAtOnce,
    WaivesAtOnce,
    ListsBeforeConfirmation,
    ResumesAfterElection,
    PicksOwnGeneration,
    HandsOffEarly,
    EvictsFromThree,
    EvictsAtOnce,
    ConfirmsAfterFence,
    DelegatesToJoining,
}

#[derive(Clone, Copy, Debug)]
struct Model {
    sites: usize,
    /// The number of sites in the first in-sync list.
    in_sync: usize,
    records_max: usize,
    generation_max: Generation,
    /// With a failover group, the level is `sync`. Without one, operators promote at `sync-strict`.
    has_group: bool,
    has_handoffs: bool,
    /// Whether the last site forwards one write and confirms it itself, and secondaries fetch records as candidates do.
    has_delegation: bool,
    bug: Option<Bug>,
}

#[derive(PartialEq, Eq, Hash, Debug)]
struct Record {
    generation: Generation,
    writer: usize,
    in_sync: InSyncList,
}

/// A primary's permission from the failover group.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Lease {
    None,
    Registered,
    Released,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Site {
    role: ReplicationRole,
    lease: Lease,
    elected_for: Option<Generation>,
    handoff: Option<PendingHandoff>,
    /// The generation of a handoff on its way to this site, which may arrive at any time.
    offered: Option<Generation>,
    log: Vec<Rc<Record>>,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct State {
    sites: Vec<Site>,
    group: GroupState,
    /// The longest log that was acknowledged to a client.
    acknowledged: Vec<Rc<Record>>,
    has_forked: bool,
    forwarded: ForwardedWrite,
}

/// The one write whose confirmation is delegated.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum ForwardedWrite {
    Unsent,
    /// With the primary's generation, and its log.
    Delegated(Generation, Vec<Rc<Record>>),
    Acknowledged,
}

impl Site {
    fn last(&self) -> &Record {
        self.log.last().unwrap()
    }

    fn rank(&self) -> Rank {
        Rank { performance: self.role.generation().0, dr: 0 }
    }

    fn claim(&self, at: usize) -> Option<Claim> {
        self.role.is_active_primary().then(|| Claim { is_complete: true, promoted_at_ms: 0, cluster_id: IDS[at].to_owned() })
    }

    fn append(&mut self, writer: usize, in_sync: InSyncList) {
        self.log.push(Rc::new(Record { generation: self.role.generation(), writer, in_sync }));
    }

    fn change_role(&mut self, event: &RoleEvent) -> Option<()> {
        self.role = transition(&self.role, event).ok()?;
        self.lease = Lease::None;
        self.handoff = None;
        Some(())
    }

    fn demote(&mut self) {
        self.change_role(&RoleEvent::BeginDemotion);
        self.change_role(&RoleEvent::CompleteDemotion);
    }

    /// Applies one reaction of the site `at` to a report of the site `from`.
    fn react(&mut self, at: usize, from: usize, generation: Generation, evidence: Evidence) -> Reaction {
        let observer = Observer {
            role: self.role.clone(),
            claim: self.claim(at),
            link: if self.role.is_secondary() { Link::Broken(Generation(0)) } else { Link::None },
            handoff: self.handoff.clone(),
            successor: Some(IDS[from].to_owned()),
            has_auto_failover: true,
            ..Observer::default()
        };
        let reaction = observe(&observer, &PeerReport { generation, evidence });
        let event = match reaction {
            Reaction::Ignore | Reaction::StoreSuccessor => return reaction,
            Reaction::AcceptGeneration | Reaction::Follow => RoleEvent::PromotedElsewhere(generation),
            Reaction::Rejoin | Reaction::CompleteHandoff => RoleEvent::FollowSuccessor(generation),
            Reaction::WinTie => RoleEvent::RaiseGeneration,
            Reaction::LoseTie => RoleEvent::LoseTie,
        };
        self.change_role(&event);
        if reaction == Reaction::WinTie {
            self.append(at, self.last().in_sync.clone());
        }
        // A secondary can take every step of a fenced primary, so the model needs no states for the latter.
        if self.role.fenced_by().is_some() {
            self.demote();
        }
        reaction
    }
}

impl State {
    fn acknowledge(self, at: usize) -> Self {
        let log = self.sites[at].log.clone();
        self.acknowledge_log(&log)
    }

    fn acknowledge_log(mut self, log: &[Rc<Record>]) -> Self {
        if log.starts_with(&self.acknowledged) {
            self.acknowledged = log.to_vec();
        }
        self.has_forked = !self.acknowledged.starts_with(log);
        self
    }

    fn commit(&self, group: Option<GroupState>, at: usize, lease: Lease) -> Option<Self> {
        let mut next = Self { group: GroupState { version: 0, failovers: 0, ..group? }, ..self.clone() };
        next.sites[at].lease = lease;
        Some(next)
    }

    /// The primary of the latest generation replaces the data of all other sites.
    fn has_lost_a_write(&self) -> bool {
        let latest = self.sites.iter().map(|site| site.role.latest()).max();
        let prevails = |site: &&Site| site.role.is_active_primary() && Some(site.role.generation()) == latest;
        self.has_forked || self.sites.iter().filter(prevails).any(|site| !site.log.starts_with(&self.acknowledged))
    }
}

impl Model {
    const fn manual(sites: usize) -> Self {
        Self {
            sites,
            in_sync: sites,
            records_max: 4,
            generation_max: Generation(3),
            has_group: false,
            has_handoffs: false,
            has_delegation: false,
            bug: None,
        }
    }

    const fn automatic(sites: usize) -> Self {
        Self { has_group: true, ..Self::manual(sites) }
    }

    fn has(self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }

    fn others(self, at: usize) -> impl Iterator<Item = usize> {
        (0..self.sites).filter(move |other| *other != at)
    }

    fn other_ids(self, at: usize) -> BTreeSet<String> {
        self.others(at).map(|other| IDS[other].to_owned()).collect()
    }

    fn has_lease(self, site: &Site) -> bool {
        !self.has_group || site.lease != Lease::None
    }

    fn tip(self, site: &Site) -> LogTip {
        let generation = if self.has(Bug::RanksByLength) { 0 } else { site.last().generation.0 };
        LogTip { generation, wal: site.log.len() as u64, latest: site.role.latest().0 }
    }

    fn candidate(self, site: &Site, at: usize) -> Candidate {
        let in_sync = site.last().in_sync.clone();
        Candidate { id: IDS[at].to_owned(), role: site.role.clone(), tip: self.tip(site), in_sync, ..Candidate::default() }
    }

    /// The primary appends a record with its next list.
    fn write(self, state: &State, at: usize) -> Option<State> {
        let site = &state.sites[at];
        if site.log.len() >= self.records_max {
            return None;
        }
        let is_confirmed = state.acknowledged.starts_with(&site.log) || self.has(Bug::JoinsAtOnce);
        let in_sync = site.last().in_sync.next(IDS[at], &self.other_ids(at), &self.other_ids(at), is_confirmed);
        let mut next = state.clone();
        next.sites[at].append(at, in_sync);
        Some(next)
    }

    /// The primary appends a record with a list that lacks the last site.
    fn evict(self, state: &State, at: usize) -> Option<State> {
        let site = &state.sites[at];
        let away = self.sites - 1;
        let mut in_sync = site.last().in_sync.clone();
        if state.acknowledged.starts_with(&site.log) || self.has(Bug::EvictsAtOnce) {
            in_sync.evict(IDS[away], &site.last().in_sync);
        }
        if self.has(Bug::EvictsFromThree) {
            in_sync.members.remove(IDS[away]);
        }
        if at == away || site.log.len() >= self.records_max || in_sync == site.last().in_sync {
            return None;
        }
        let mut next = state.clone();
        next.sites[at].append(at, in_sync);
        Some(next)
    }

    /// The primary's wait for a confirmation times out.
    fn time_out(self, state: &State, at: usize) -> Option<State> {
        let level = if self.has_group { Durability::Sync } else { Durability::SyncStrict };
        let reliance = match state.sites[at].lease {
            Lease::Released => Reliance::Released,
            Lease::Registered if !self.has(Bug::WaivesAtOnce) => Reliance::Candidates,
            _ => Reliance::None,
        };
        let log_state = LogState { is_unprotected: false, confirmed: WalIndex(0), is_stalled: true, reliance };
        log_state.confirmation(level).releases(WalIndex(1)).then(|| state.clone().acknowledge(at))
    }

    /// The site `to` discovers the primary `from`, and receives its log if it follows.
    fn ship(self, state: &State, from: usize, to: usize) -> Option<State> {
        let primary = &state.sites[from];
        let mut next = state.clone();
        let reaction = next.sites[to].react(to, from, primary.role.generation(), Evidence::Response(primary.claim(from)?));
        let may_receive = primary.last().in_sync.members.contains(IDS[to]) || state.acknowledged.starts_with(&primary.log);
        if reaction != Reaction::Follow || !may_receive {
            return Some(next);
        }
        next.sites[to].log.clone_from(&primary.log);
        Some(if self.has_lease(primary) { next.acknowledge(from) } else { next })
    }

    /// The primary responds to the last site without a confirmation of its log.
    fn delegate(self, state: &State, at: usize) -> Option<State> {
        let primary = &state.sites[at];
        let to = self.sites - 1;
        let is_member = primary.last().in_sync.members.contains(IDS[to]) || self.has(Bug::DelegatesToJoining);
        let may_delegate = self.has_delegation && at != to && is_member && state.forwarded == ForwardedWrite::Unsent;
        may_delegate
            .then(|| State { forwarded: ForwardedWrite::Delegated(primary.role.generation(), primary.log.clone()), ..state.clone() })
    }

    /// The last site responds to its client.
    fn confirm_delegated(self, state: &State) -> Option<State> {
        let ForwardedWrite::Delegated(generation, log) = &state.forwarded else { return None };
        let site = &state.sites[self.sites - 1];
        let delegation = Delegation { generation: generation.0, ..Delegation::default() };
        let is_unfenced = delegation.is_confirmed_by(&site.role, None) || self.has(Bug::ConfirmsAfterFence);
        let is_confirmed = site.log.starts_with(log) && is_unfenced;
        is_confirmed.then(|| State { forwarded: ForwardedWrite::Acknowledged, ..state.clone() }.acknowledge_log(log))
    }

    /// A candidate fetches the records that it lacks. That confirms nothing.
    fn fetch(self, state: &State, from: usize, to: usize) -> Option<State> {
        let theirs = &state.sites[from].log;
        if !self.has_delegation || !theirs.starts_with(&state.sites[to].log) {
            return None;
        }
        let mut next = state.clone();
        next.sites[to].log.clone_from(theirs);
        Some(next)
    }

    fn notify(state: &State, from: usize, to: usize) -> State {
        let mut next = state.clone();
        next.sites[to].react(to, from, state.sites[from].role.generation(), Evidence::Notice(IDS[from].to_owned()));
        next
    }

    fn commit_handoff(self, state: &State, from: usize, to: usize) -> Option<State> {
        let primary = &state.sites[from];
        let has_all_records = state.sites[to].log == primary.log || self.has(Bug::HandsOffEarly);
        if !self.has_handoffs || !has_all_records {
            return None;
        }
        let generation = Generation(primary.role.generation().0 + 1);
        let mut next = state.clone();
        next.sites[from].change_role(&RoleEvent::BeginDemotion)?;
        next.sites[from].handoff = Some(PendingHandoff { generation, target: IDS[to].to_owned(), is_committed: true });
        next.sites[to].offered = Some(generation);
        Some(next)
    }

    fn accept_handoff(self, state: &State, at: usize) -> Option<State> {
        let generation = state.sites[at].offered?;
        let mut next = state.clone();
        next.sites[at].offered = None;
        Some(self.commit_promotion(next, at, &Survey::default(), Mandate::Handoff { generation, has_in_sync_list: true }, generation))
    }

    /// A former primary becomes a candidate, and abandons its handoff.
    fn step_down(state: &State, at: usize) -> Option<State> {
        let mut next = state.commit(state.group.step_down(IDS[at], SecondaryKind::Performance), at, Lease::None)?;
        if let Some(handoff) = &state.sites[at].handoff {
            next.sites[at].change_role(&RoleEvent::FollowSuccessor(handoff.generation));
        }
        Some(next)
    }

    fn elect(state: &State, at: usize) -> Option<State> {
        let mut next = state.commit(state.group.elect(IDS[at], state.sites[at].role.latest().0 + 1), at, Lease::None)?;
        next.sites[at].elected_for = Some(Generation(next.group.election.as_ref()?.generation));
        Some(next)
    }

    /// Promotes the site `at`, which reaches the sites `reached`. A refusal leaves them fenced.
    fn promote(self, state: &State, at: usize, reached: &[usize]) -> Option<State> {
        let latest = reached.iter().chain([&at]).map(|site| state.sites[*site].role.latest()).max()?;
        let planned = Generation(latest.0 + 1);
        let generation = match state.sites[at].elected_for {
            None if self.has_group => return None,
            None => planned,
            Some(elected_for) if self.has(Bug::PicksOwnGeneration) => elected_for.max(planned),
            Some(elected_for) => elected_for,
        };
        let mut next = state.clone();
        next.sites[at].elected_for = None;
        let mut survey = Survey::default();
        for &other in reached {
            if self.has(Bug::NoFence) || next.sites[other].react(other, at, generation, Evidence::Reservation) != Reaction::Ignore {
                let tip = if self.has(Bug::NoComparison) { LogTip::default() } else { self.tip(&next.sites[other]) };
                survey.tips.insert(IDS[other].to_owned(), Ok(tip));
            }
        }
        let mandate = if self.has_group { Mandate::Election { is_synchronous: true } } else { Mandate::Operator { is_strict: true } };
        Some(self.commit_promotion(next, at, &survey, mandate, generation))
    }

    fn commit_promotion(self, mut state: State, at: usize, survey: &Survey, mandate: Mandate, generation: Generation) -> State {
        let site = &mut state.sites[at];
        if plan_promotion(&self.candidate(site, at), survey, mandate).is_ok() && site.change_role(&mandate.event(generation)).is_some() {
            site.append(at, site.last().in_sync.clone());
        }
        state
    }

    fn steps_of_primary(self, state: &State, at: usize, steps: &mut Vec<State>) {
        for to in self.others(at) {
            steps.extend(self.ship(state, at, to));
            steps.push(Self::notify(state, at, to));
        }
        if self.has_group {
            self.steps_in_group(state, at, steps);
        } else {
            let mut demoted = state.clone();
            demoted.sites[at].demote();
            steps.push(demoted);
        }
        if self.has_lease(&state.sites[at]) {
            steps.extend(self.write(state, at));
            steps.extend(self.evict(state, at));
            steps.extend(self.delegate(state, at));
            steps.extend(self.time_out(state, at));
            steps.extend(self.others(at).filter_map(|to| self.commit_handoff(state, at, to)));
        }
    }

    fn steps_in_group(self, state: &State, at: usize, steps: &mut Vec<State>) {
        let site = &state.sites[at];
        let registrant = if self.has(Bug::ResumesAfterElection) {
            Registrant::Overriding
        } else if self.others(at).any(|other| state.group.primary == IDS[other]) {
            Registrant::Successor(SecondaryKind::Performance)
        } else {
            Registrant::Incumbent
        };
        let registered = state.group.register(IDS[at], site.rank(), registrant);
        steps.extend(state.commit(registered, at, Lease::Registered));
        let list = |candidates| state.group.list(IDS[at], site.rank(), candidates, true);
        steps.extend(state.commit(list(Candidates::new()), at, Lease::Released));
        if self.others(at).any(|other| state.sites[other].log == site.log) || self.has(Bug::ListsBeforeConfirmation) {
            let all = self.other_ids(at).into_iter().map(|id| (id, SecondaryKind::Performance)).collect();
            steps.extend(state.commit(list(all), at, Lease::Registered));
        }
    }

    fn steps_of_secondary(self, state: &State, at: usize, steps: &mut Vec<State>) {
        steps.extend(Self::elect(state, at));
        steps.extend(self.accept_handoff(state, at));
        steps.extend(self.others(at).filter_map(|from| self.fetch(state, from, at)));
        let mut subsets = vec![Vec::new()];
        for other in self.others(at) {
            subsets.extend(subsets.clone().into_iter().map(|subset| [subset, vec![other]].concat()));
        }
        steps.extend(subsets.iter().filter_map(|reached| self.promote(state, at, reached)));
    }

    fn initial_state(self) -> State {
        let in_sync = InSyncList::of(IDS[0], &IDS[..self.in_sync].iter().map(|id| (*id).to_owned()).collect());
        let log = vec![Rc::new(Record { generation: Generation(1), writer: 0, in_sync })];
        let role = secondary(1, SyncState::Streaming);
        let mut sites =
            vec![Site { role, lease: Lease::None, elected_for: None, handoff: None, offered: None, log: log.clone() }; self.sites];
        sites[0].role = primary(1, PrimaryState::Active);
        State { sites, group: GroupState::default(), acknowledged: log, has_forked: false, forwarded: ForwardedWrite::Unsent }
    }

    /// Returns the number of states, or one in which an acknowledged write is lost.
    fn explore(self) -> Result<usize, String> {
        let is_within_bounds =
            |site: &Site| site.elected_for.max(site.offered).unwrap_or_default().max(site.role.latest()) <= self.generation_max;
        let mut queue = vec![self.initial_state()];
        let mut seen = HashSet::new();
        while let Some(state) = queue.pop() {
            if state.has_lost_a_write() {
                return Err(format!("{self:?}: {state:?}"));
            }
            let mut steps = Vec::from_iter(self.confirm_delegated(&state));
            for (at, site) in state.sites.iter().enumerate() {
                if self.has_handoffs && !site.role.is_active_primary() {
                    steps.extend(Self::step_down(&state, at));
                }
                if site.role.is_active_primary() {
                    self.steps_of_primary(&state, at, &mut steps);
                } else if site.role.is_secondary() {
                    self.steps_of_secondary(&state, at, &mut steps);
                }
            }
            steps.retain(|next| next.sites.iter().all(is_within_bounds) && *next != state);
            queue.extend(steps.into_iter().filter(|next| seen.insert(next.clone())));
        }
        Ok(seen.len())
    }
}

const EVICTING: Model = Model { records_max: 3, ..Model::manual(4) };
const JOINING: Model = Model { in_sync: 2, ..Model::manual(3) };

const fn with_handoffs(model: Model) -> Model {
    Model { has_handoffs: true, records_max: 3, ..model }
}

const fn with_delegation(model: Model) -> Model {
    Model { has_delegation: true, records_max: 3, ..model }
}

#[track_caller]
fn check(model: Model) {
    let states = model.explore().unwrap_or_else(|violation| panic!("{violation}"));
    println!("{model:?}: {states} states");
    assert!(states > if model.sites > 2 { 500 } else { 100 }, "{states} states");
}

#[test]
fn no_order_of_events_loses_a_confirmed_write() {
    check(Model::manual(3));
    check(JOINING);
}

#[test]
fn no_order_of_elections_loses_an_acknowledged_write() {
    check(Model::automatic(2));
    check(Model::automatic(3));
}

#[test]
fn each_rule_is_needed() {
    for (bug, model) in [
        (Bug::NoFence, Model::manual(3)),
        (Bug::NoComparison, Model::manual(3)),
        (Bug::RanksByLength, Model::manual(3)),
        (Bug::EvictsFromThree, Model::manual(3)),
        (Bug::EvictsAtOnce, EVICTING),
        (Bug::JoinsAtOnce, JOINING),
        (Bug::WaivesAtOnce, Model::automatic(2)),
        (Bug::ListsBeforeConfirmation, Model::automatic(2)),
        (Bug::ResumesAfterElection, Model::automatic(2)),
        (Bug::PicksOwnGeneration, Model { records_max: 3, generation_max: Generation(4), ..Model::automatic(3) }),
        (Bug::ConfirmsAfterFence, with_delegation(Model::manual(3))),
        (Bug::DelegatesToJoining, with_delegation(JOINING)),
        (Bug::HandsOffEarly, with_handoffs(Model::manual(3))),
    ] {
        assert!(Model { bug: Some(bug), ..model }.explore().is_err(), "{bug:?} was not found");
    }
}

mod slow {
    use super::*;

    #[test]
    fn no_order_of_handoffs_loses_an_acknowledged_write() {
        check(with_handoffs(Model::manual(3)));
        check(with_handoffs(Model::automatic(2)));
        check(with_handoffs(Model::automatic(3)));
    }

    #[test]
    fn no_order_of_events_loses_a_write_that_its_secondary_has_confirmed() {
        check(with_delegation(Model::manual(3)));
        check(with_delegation(JOINING));
        check(with_delegation(Model::automatic(3)));
    }

    #[test]
    fn no_eviction_loses_a_confirmed_write() {
        check(EVICTING);
    }
}
