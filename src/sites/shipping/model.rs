//! Exhaustive model of role changes in performance and in DR replication: two clusters, a few writes, and every order of operators' calls,
//! messages, commits, broken links and failures of whole sites. Each state is visited once.
//!
//! State machine, shipper and applier are the product's own. Their drivers (`session`, `follower`) and the operators' calls
//! (`core::set`) are reduced to what matters here, without time. From every reachable state, completing all pending steps must end
//! with one primary and equal copies.

mod filters;
mod histories;
mod line;
mod sites;

use std::collections::{BTreeSet, HashSet, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use line::ModelLink;

use super::link::{FromPrimary, FromSecondary};
use super::primary::shipper::{ShipEvent, Shipper};
use super::secondary::applier::{Applier, ApplyEvent, Phase};
use coffer_rules::{RoleEvent, transition};
use coffer_state_machine::{
    ApplyOutcome, Batch, Command, DrCommand, Op, PageId, PageSum, PrimaryState, ReplicationRole, StateOverlay, SyncState, WalLog,
};
use coffer_storage::{MemStore, StateStore, StoreStateReader};
use coffer_types::{Generation, Index, Position, RowKey, Scope, SetId};

/// An event at the cluster with this number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ModelEvent {
    /// A client writes a shared row.
    Write(usize),
    /// A demotion begins: the cluster accepts no more shared writes.
    Fence(usize),
    /// The demotion ends, even if secondaries lack records.
    Demote(usize),
    Promote(usize),
    /// An operator points the cluster to the other one.
    Follow(usize),
    /// The cluster opens a link.
    Connect(usize),
    /// The primary receives the next message of the cluster.
    Hear(usize),
    /// The cluster receives the next message of its primary.
    Tell(usize),
    /// The cluster's proposal is committed.
    Commit(usize),
    /// A proposal is committed after its link was closed.
    Stray(usize),
    /// Such a proposal is lost with its leader.
    Lose(usize),
    /// The cluster's link breaks.
    Cut(usize),
    /// All nodes of the cluster fail.
    Fail(usize),
    /// The nodes are running again.
    Return(usize),
    /// Before its promotion, the cluster notifies its primary, which accepts no more shared writes.
    Announce(usize),
    /// The cluster notifies the primary that it replaced.
    Warn(usize),
    /// The cluster stops waiting for others that could report that it was replaced.
    GiveUp(usize),
    /// The cluster's disks are copied.
    Backup(usize),
    /// The cluster's disks are replaced by the copy.
    Rewind(usize),
    /// An operator changes the filter of the secondary.
    Filter(usize),
}

/// The operators' behavior. It determines which conditions must hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scenario {
    /// Operators promote only a complete copy, after demoting the other cluster.
    InOrder,
    /// Operators promote any cluster at any time.
    AnyOrder,
    /// Whole sites fail. Operators promote the remaining cluster, or one with a link to its primary.
    Sites {
        /// Whether clusters notify each other of promotions.
        fences: bool,
    },
    /// The primary's disks are replaced by an older copy.
    Histories {
        /// Whether a secondary sets aside the writes that its primary lacks.
        sets_aside: bool,
    },
    /// The secondary's filter changes.
    Filters,
}

struct ModelCluster {
    /// The log that is replicated.
    log: WalLog,
    store: MemStore,
    index: u64,
    /// The cluster follows the other one.
    follows: bool,
    /// The cluster admits the other one as its secondary.
    admits: bool,
    /// The cluster's demotion has begun: it accepts no more shared writes.
    is_demoting: bool,
    line: Option<ModelLink>,
    stray: Option<Command>,
    is_up: bool,
    /// The cluster was promoted, and the other one, its former primary, has not acknowledged that.
    replaced: bool,
    /// The cluster has returned from a failure. It accepts no shared writes until it knows whether it was replaced.
    asks: bool,
    /// An older copy of the cluster's disks.
    backup: Option<MemStore>,
    /// Paths of writes that the cluster's primary lacked.
    set_aside: BTreeSet<String>,
}

/// Number of events of each kind that may still happen.
#[derive(Clone, Copy, Debug, Default)]
struct ModelBudget {
    writes: usize,
    demotions: usize,
    promotions: usize,
    cuts: usize,
    failures: usize,
    rewinds: usize,
    filters: usize,
}

#[derive(Clone)]
struct World {
    sides: [ModelCluster; 2],
    acknowledged: Vec<String>,
    left: ModelBudget,
    scenario: Scenario,
    /// Whether the secondary gets a part of the rows.
    is_filtered: bool,
}

impl Clone for ModelCluster {
    fn clone(&self) -> Self {
        let (store, line, stray) = (self.store.crash(usize::MAX), self.line.clone(), self.stray.clone());
        let backup = self.backup.as_ref().map(|backup| backup.crash(usize::MAX));
        Self { store, line, stray, backup, set_aside: self.set_aside.clone(), ..*self }
    }
}

/// The replication set.
const SET: &str = "set";

fn primary(generation: u64) -> ReplicationRole {
    ReplicationRole::Primary { set: SetId::new(SET), generation: Generation(generation), state: PrimaryState::Active }
}
fn secondary(generation: u64) -> ReplicationRole {
    ReplicationRole::Secondary { set: SetId::new(SET), generation: Generation(generation), sync: SyncState::Streaming }
}

/// Key of the row that a client writes: DR replication copies local rows too.
fn row(log: WalLog, path: &str) -> RowKey {
    if log == WalLog::Dr && path.ends_with('1') { RowKey::local(path) } else { RowKey::shared(path) }
}

impl ModelCluster {
    fn new(log: WalLog) -> Self {
        Self {
            log,
            store: MemStore::new(),
            index: 0,
            follows: false,
            admits: false,
            is_demoting: false,
            line: None,
            stray: None,
            is_up: true,
            replaced: false,
            asks: false,
            backup: None,
            set_aside: BTreeSet::new(),
        }
    }
    fn role(&self) -> ReplicationRole {
        self.store.role_in(self.log)
    }
    fn at(&self) -> Position {
        self.store.positions().of(self.log)
    }
    fn has_row(&self, path: &str) -> bool {
        self.store.get(&row(self.log, path)).unwrap().is_some()
    }
    /// Hashes of the rows that both clusters must have at equal positions.
    fn sums(&self) -> Vec<(Scope, PageId, PageSum)> {
        let scopes: &[Scope] = if self.log == WalLog::Dr { &[Scope::Shared, Scope::Local] } else { &[Scope::Shared] };
        scopes.iter().flat_map(|scope| self.store.sums(*scope).into_iter().map(|(page, sum)| (*scope, page, sum))).collect()
    }
    fn writes(&self) -> bool {
        self.role().may_write(Scope::Shared)
    }
    /// Reports whether the cluster accepts shared writes of clients.
    fn takes(&self) -> bool {
        self.is_up && self.writes() && !self.asks
    }
    /// Reports whether the cluster serves the secondary that it admits.
    fn serves(&self) -> bool {
        self.admits && (self.role().is_primary() || !self.follows)
    }
    fn cut(&mut self) {
        if let Some(line) = self.line.take() {
            self.stray = line.proposal.or(self.stray.take());
        }
    }
}

impl World {
    /// A primary and its secondary, without rows.
    fn new(log: WalLog, scenario: Scenario, left: ModelBudget) -> Self {
        let mut world =
            Self { sides: [ModelCluster::new(log), ModelCluster::new(log)], acknowledged: Vec::new(), left, scenario, is_filtered: false };
        world.set_role(0, primary(1));
        world.set_role(1, secondary(1));
        (world.sides[0].admits, world.sides[1].follows) = (true, true);
        world
    }

    fn apply(&mut self, at: usize, command: &Command) -> ApplyOutcome {
        let side = &mut self.sides[at];
        let before = side.role();
        side.index += 1;
        let view = StoreStateReader(&side.store);
        let mut stage = StateOverlay::new(&view);
        let outcome = stage.apply(Index(side.index), command).unwrap().outcome.clone();
        side.store.commit(&stage.into_applied(), &Vec::new()).unwrap();
        if before.is_primary() != side.role().is_primary() {
            self.sides.iter_mut().for_each(ModelCluster::cut);
        }
        let now = self.sides[at].at();
        self.ship(1 - at, ShipEvent::LogAdvanced(now));
        outcome
    }

    /// Changes the role as the product would, if it would.
    fn change_role(&mut self, at: usize, event: &RoleEvent) {
        if let Ok(next) = transition(&self.sides[at].role(), event) {
            self.set_role(at, next);
        }
    }

    fn set_role(&mut self, at: usize, role: ReplicationRole) {
        let batch = Batch::default();
        let command = match self.sides[at].log {
            WalLog::Performance => Command::SetRole { role, batch },
            WalLog::Dr => {
                // The DR primary is the performance primary too. Its successor takes over that role, and it gives it up with its demotion.
                let performance = match &role {
                    ReplicationRole::Primary { state: PrimaryState::Active, .. } => Some(role.clone()),
                    ReplicationRole::Secondary { .. } => Some(ReplicationRole::Alone),
                    _ => None,
                };
                Command::Dr(DrCommand::SetRole { role, performance, batch })
            }
        };
        let outcome = self.apply(at, &command);
        assert!(matches!(outcome, ApplyOutcome::Committed(_)), "{outcome:?}");
    }

    fn can(&self, act: ModelEvent) -> bool {
        let (ModelEvent::Write(at)
        | ModelEvent::Fence(at)
        | ModelEvent::Demote(at)
        | ModelEvent::Promote(at)
        | ModelEvent::Follow(at)
        | ModelEvent::Connect(at)
        | ModelEvent::Hear(at)
        | ModelEvent::Tell(at)
        | ModelEvent::Commit(at)
        | ModelEvent::Stray(at)
        | ModelEvent::Lose(at)
        | ModelEvent::Cut(at)
        | ModelEvent::Fail(at)
        | ModelEvent::Return(at)
        | ModelEvent::Announce(at)
        | ModelEvent::Warn(at)
        | ModelEvent::GiveUp(at)
        | ModelEvent::Backup(at)
        | ModelEvent::Rewind(at)
        | ModelEvent::Filter(at)) = act;
        let (side, other, line) = (&self.sides[at], &self.sides[1 - at], self.sides[at].line.as_ref());
        if side.is_up == matches!(act, ModelEvent::Return(_)) {
            return false;
        }
        // The log keeps the order: proposals of earlier links are committed first, or never. A new link waits for them.
        if side.stray.is_some()
            && !matches!(
                act,
                ModelEvent::Hear(_)
                    | ModelEvent::Tell(_)
                    | ModelEvent::Stray(_)
                    | ModelEvent::Lose(_)
                    | ModelEvent::Cut(_)
                    | ModelEvent::Fail(_)
                    | ModelEvent::Return(_)
            )
        {
            return false;
        }
        match act {
            ModelEvent::Write(_) => self.left.writes > 0 && side.takes(),
            ModelEvent::Fence(_) => self.left.demotions > 0 && side.role().is_primary() && !side.is_demoting,
            ModelEvent::Demote(_) => side.is_demoting,
            ModelEvent::Promote(_) => {
                let is_latest = other.role().generation() <= side.role().generation();
                let has_all = other.role().is_secondary() && other.at().wal <= side.at().wal && is_latest;
                let is_due = match self.scenario {
                    Scenario::InOrder => has_all,
                    Scenario::AnyOrder | Scenario::Histories { .. } | Scenario::Filters => true,
                    Scenario::Sites { .. } => self.may_replace(at),
                };
                self.left.promotions > 0 && side.role().is_secondary() && is_due
            }
            ModelEvent::Follow(_) => side.role().is_secondary() && other.takes() && !(side.follows && other.admits),
            ModelEvent::Connect(_) => side.role().is_secondary() && side.follows && line.is_none() && other.is_up && other.serves(),
            ModelEvent::Hear(_) => line.is_some_and(|line| !line.up.is_empty() && !line.is_ending),
            ModelEvent::Tell(_) => line.is_some_and(|line| !line.down.is_empty() || line.is_ending),
            ModelEvent::Commit(_) => line.is_some_and(|line| line.proposal.is_some()),
            ModelEvent::Stray(_) | ModelEvent::Lose(_) => side.stray.is_some(),
            ModelEvent::Cut(_) => self.left.cuts > 0 && line.is_some(),
            ModelEvent::Fail(_) | ModelEvent::Return(_) | ModelEvent::Announce(_) | ModelEvent::Warn(_) | ModelEvent::GiveUp(_) => {
                self.allows_site_event(at, act)
            }
            ModelEvent::Backup(_) => self.left.rewinds > 0 && side.role().is_primary() && side.backup.is_none(),
            ModelEvent::Rewind(_) => self.left.rewinds > 0 && side.backup.is_some(),
            ModelEvent::Filter(at) => self.left.filters > 0 && at == 1,
        }
    }

    fn does(&mut self, act: ModelEvent) {
        match act {
            ModelEvent::Write(at) => {
                self.left.writes -= 1;
                // The last write deletes the row of the write before it.
                let (path, is_last) = (format!("m/{}", self.left.writes.max(1)), self.left.writes == 0);
                let key = row(self.sides[at].log, &path);
                let op = if is_last { Op::Delete { key } } else { Op::Put { key, value: format!("of {at}").into_bytes().into() } };
                let outcome = self.apply(at, &Command::Write(Batch { ops: vec![op], ..Batch::default() }));
                assert!(matches!(outcome, ApplyOutcome::Committed(_)), "{outcome:?}");
                self.acknowledged.retain(|acknowledged_path| *acknowledged_path != path);
                if !is_last {
                    self.acknowledged.push(path);
                }
            }
            ModelEvent::Fence(at) => {
                self.left.demotions -= 1;
                self.sides[at].is_demoting = true;
                self.change_role(at, &RoleEvent::BeginDemotion);
            }
            ModelEvent::Demote(at) => {
                (self.sides[at].follows, self.sides[at].is_demoting) = (false, false);
                self.change_role(at, &RoleEvent::CompleteDemotion);
            }
            ModelEvent::Promote(at) => {
                self.left.promotions -= 1;
                self.sides[at].replaced = self.sides[at].follows && self.fences();
                (self.sides[at].follows, self.sides[at].admits) = (false, false);
                self.change_role(at, &RoleEvent::BeginGeneration(Generation(0)));
            }
            ModelEvent::Follow(at) => {
                self.sides.iter_mut().for_each(ModelCluster::cut);
                self.sides[1 - at].admits = true;
                (self.sides[at].follows, self.sides[at].admits, self.sides[at].replaced) = (true, false, false);
            }
            ModelEvent::Connect(at) => {
                let other = &self.sides[1 - at];
                let shipper = Shipper::new(other.log, other.role().generation(), other.at());
                let (up, down) = (VecDeque::new(), VecDeque::new());
                let applier = Applier::new(other.log, SetId::new(SET), Arc::default());
                self.sides[at].line = Some(ModelLink {
                    shipper,
                    applier,
                    up,
                    down,
                    proposal: None,
                    snapshot: None,
                    filter: filters::filter_of(self.is_filtered),
                    is_ending: false,
                });
                self.follow(at, ApplyEvent::Connected);
            }
            ModelEvent::Hear(at) => {
                let message = self.sides[at].line.as_mut().and_then(|line| line.up.pop_front()).unwrap();
                self.ship(at, ShipEvent::Received(message));
                self.heard_by(at);
            }
            ModelEvent::Tell(at) => {
                let ours = self.sides[at].role().generation();
                match self.sides[at].line.as_mut().and_then(|line| line.down.pop_front()) {
                    // The link has ended, or leads to a stale primary.
                    None => self.sides[at].cut(),
                    Some(FromPrimary::Heartbeat { generation, .. }) if generation < ours => self.sides[at].cut(),
                    Some(message) => {
                        if matches!(message, FromPrimary::Resync { .. }) {
                            self.set_aside(at);
                        }
                        self.follow(at, ApplyEvent::Received(message));
                    }
                }
            }
            ModelEvent::Commit(at) => {
                let command = self.sides[at].line.as_mut().and_then(|line| line.proposal.take()).unwrap();
                let event = match self.apply(at, &command) {
                    ApplyOutcome::Committed(positions) => ApplyEvent::Committed(positions.of(self.sides[at].log)),
                    ApplyOutcome::Refused(refusal) => ApplyEvent::Refused(refusal),
                    ApplyOutcome::Conflict(key) => ApplyEvent::ProposalFailed(format!("{key:?}")),
                };
                self.follow(at, event);
            }
            ModelEvent::Stray(at) => {
                let command = self.sides[at].stray.take().unwrap();
                self.apply(at, &command);
            }
            ModelEvent::Lose(at) => self.sides[at].stray = None,
            ModelEvent::Cut(at) => {
                self.left.cuts -= 1;
                self.sides[at].cut();
            }
            ModelEvent::Fail(_) | ModelEvent::Return(_) | ModelEvent::Announce(_) | ModelEvent::Warn(_) | ModelEvent::GiveUp(_) => {
                self.does_of_sites(act)
            }
            ModelEvent::Backup(at) => self.sides[at].backup = Some(self.sides[at].store.crash(usize::MAX)),
            ModelEvent::Rewind(at) => self.rewind(at),
            ModelEvent::Filter(_) => self.change_filter(),
        }
    }

    /// All events that are possible now.
    fn acts(&self) -> Vec<ModelEvent> {
        let all = [ModelEvent::Write, ModelEvent::Fence, ModelEvent::Demote, ModelEvent::Promote, ModelEvent::Follow, ModelEvent::Connect];
        let more = [ModelEvent::Hear, ModelEvent::Tell, ModelEvent::Commit, ModelEvent::Stray, ModelEvent::Lose, ModelEvent::Cut];
        let sites = [ModelEvent::Fail, ModelEvent::Return, ModelEvent::Announce, ModelEvent::Warn, ModelEvent::GiveUp];
        let disks = [ModelEvent::Backup, ModelEvent::Rewind, ModelEvent::Filter];
        let all = all.into_iter().chain(more).chain(sites).chain(disks).flat_map(|act| [act(0), act(1)]);
        all.filter(|act| self.can(*act)).collect()
    }

    /// Checks the conditions that hold in every state.
    fn check(&self) -> Result<(), String> {
        let [one, two] = &self.sides;
        if one.at() == two.at() && one.sums() != two.sums() && !self.is_comparing() {
            return Err("equal positions, different rows".to_owned());
        }
        match self.scenario {
            Scenario::AnyOrder | Scenario::Histories { .. } => return Ok(()),
            Scenario::Filters => return self.check_filtered_rows(),
            Scenario::InOrder | Scenario::Sites { .. } => {}
        }
        if one.takes() && two.takes() {
            return Err("two clusters accept shared writes".to_owned());
        }
        if self.scenario != Scenario::InOrder {
            return Ok(());
        }
        let lacks = |side: &ModelCluster| self.acknowledged.iter().find(|path| !side.has_row(path)).cloned();
        match self.sides.iter().filter(|side| side.writes()).find_map(lacks) {
            Some(path) => Err(format!("the primary lacks the acknowledged row {path}")),
            None => Ok(()),
        }
    }

    fn is_comparing(&self) -> bool {
        let compares = |line: &ModelLink| matches!(line.applier.phase(), Phase::Comparing | Phase::Fetching(_));
        self.sides.iter().any(|side| side.line.as_ref().is_some_and(compares))
    }

    /// Completes all pending steps: a demoted cluster ships its remaining records, then operators put the roles in order.
    fn settle(mut self) -> Result<(), String> {
        self.left = ModelBudget { writes: 0, demotions: 9, promotions: 9, ..ModelBudget::default() };
        self.drain()?;
        for _ in 0..300 {
            let [one, two] = &self.sides;
            let rank = |side: &ModelCluster| (side.role().generation(), side.at().wal);
            let lesser = usize::from(rank(one) >= rank(two));
            let has_none = !one.writes() && !two.writes();
            let has_two = one.role().is_primary() && two.role().is_primary();
            let first = [
                ModelEvent::Return,
                ModelEvent::Warn,
                ModelEvent::GiveUp,
                ModelEvent::Demote,
                ModelEvent::Stray,
                ModelEvent::Commit,
                ModelEvent::Follow,
            ]
            .into_iter()
            .flat_map(|act| [act(0), act(1)]);
            let last = [ModelEvent::Tell, ModelEvent::Hear, ModelEvent::Connect].into_iter().flat_map(|act| [act(0), act(1)]);
            let roles = [
                (has_two, ModelEvent::Fence(lesser)),
                (has_none, ModelEvent::Promote(1 - lesser)),
                (has_none, ModelEvent::Promote(lesser)),
            ];
            let roles = roles.into_iter().filter(|(is_due, _)| *is_due).map(|(_, act)| act);
            match first.chain(roles).chain(last).find(|act| self.can(*act)) {
                Some(act) => self.does(act),
                None => break,
            }
            self.check()?;
        }
        let [one, two] = &self.sides;
        let is_well =
            one.writes() != two.writes() && if self.scenario == Scenario::Filters { self.is_in_sync() } else { one.at() == two.at() };
        if is_well {
            self.check_nothing_vanished()
        } else {
            Err(format!("it ends with {:?} at {:?} and {:?} at {:?}", one.role(), one.at(), two.role(), two.at()))
        }
    }

    /// If no cluster is a primary and one still admits the other, that one receives all records, whatever was in flight.
    fn drain(&mut self) -> Result<(), String> {
        let due = (0..2).find(|at| self.sides[*at].follows && self.sides[1 - at].serves());
        let Some(at) = due.filter(|_| !self.sides.iter().any(|side| side.role().is_primary())) else { return Ok(()) };
        for _ in 0..300 {
            let acts = [ModelEvent::Stray, ModelEvent::Commit, ModelEvent::Tell, ModelEvent::Hear, ModelEvent::Connect]
                .into_iter()
                .flat_map(|act| [act(0), act(1)]);
            let Some(act) = acts.into_iter().find(|act| self.can(*act)) else { break };
            self.does(act);
        }
        let (side, other) = (&self.sides[at], &self.sides[1 - at]);
        let is_stale = other.role().generation() < side.role().generation();
        if side.at() == other.at() || is_stale {
            Ok(())
        } else {
            Err(format!("{:?} does not receive all records of {:?}", side.at(), other.at()))
        }
    }

    /// Equal for states with the same possible futures.
    fn key(&self) -> u64 {
        let mut key = DefaultHasher::new();
        format!("{:?} {:?} {}", self.left, self.acknowledged, self.is_filtered).hash(&mut key);
        for side in &self.sides {
            format!(
                "{:?} {:?} {} {} {} {} {} {} {:?} {:?} {:?}",
                side.role(),
                side.store.positions(),
                side.follows,
                side.admits,
                side.is_demoting,
                side.is_up,
                side.replaced,
                side.asks,
                side.stray,
                side.set_aside,
                side.backup.as_ref().map(|backup| backup.positions())
            )
            .hash(&mut key);
            side.sums().hash(&mut key);
            let Some(line) = &side.line else { continue };
            let at = line.snapshot.as_ref().map(|reader| reader.positions());
            // During a comparison, the state holds thousands of page hashes. The phase is sufficient.
            let applier = if self.is_comparing() { format!("{:?}", line.applier.phase()) } else { format!("{:?}", line.applier) };
            let said = |message: &FromSecondary| match message {
                FromSecondary::ComparePages { .. } => "compare".to_owned(),
                other => format!("{other:?}"),
            };
            let up: Vec<String> = line.up.iter().map(said).collect();
            format!("{:?} {applier} {up:?} {:?} {:?} {at:?} {}", line.shipper, line.down, line.proposal, line.is_ending).hash(&mut key);
        }
        key.finish()
    }
}

/// Visits every state once, breadth first, and returns their number.
///
/// # Errors
/// The first violated condition, with the shortest sequence of events that leads to it.
fn explore(log: WalLog, scenario: Scenario, left: ModelBudget) -> Result<usize, String> {
    let mut seen = HashSet::new();
    let mut frontier = VecDeque::from([(World::new(log, scenario, left), Vec::new())]);
    while let Some((world, way)) = frontier.pop_front() {
        let held = world.check().and_then(|()| world.clone().settle());
        held.map_err(|violation| format!("{violation}, after {way:?}"))?;
        for act in world.acts() {
            let mut next = world.clone();
            next.does(act);
            if seen.insert(next.key()) {
                frontier.push_back((next, way.iter().copied().chain([act]).collect()));
            }
        }
    }
    Ok(seen.len())
}

#[test]
fn planned_role_changes_lose_no_write_in_any_interleaving() {
    let left = ModelBudget { writes: 3, demotions: 2, promotions: 2, cuts: 1, failures: 0, rewinds: 0, filters: 0 };
    let states = explore(WalLog::Performance, Scenario::InOrder, left).unwrap();
    assert!(states > 1000, "only {states} states were reached");
}

#[test]
fn planned_role_changes_of_dr_clusters_lose_no_write_in_any_interleaving() {
    let left = ModelBudget { writes: 2, demotions: 1, promotions: 1, cuts: 1, failures: 0, rewinds: 0, filters: 0 };
    let states = explore(WalLog::Dr, Scenario::InOrder, left).unwrap();
    assert!(states > 200, "only {states} states were reached");
}

#[test]
fn unplanned_promotions_of_dr_secondaries_end_with_one_history_in_any_interleaving() {
    let left = ModelBudget { writes: 2, demotions: 0, promotions: 1, cuts: 1, failures: 0, rewinds: 0, filters: 0 };
    let states = explore(WalLog::Dr, Scenario::AnyOrder, left).unwrap();
    assert!(states > 50, "only {states} states were reached");
}

mod slow {
    use super::*;

    #[test]
    fn unplanned_promotions_end_with_one_history_in_any_interleaving() {
        let left = ModelBudget { writes: 3, demotions: 1, promotions: 2, cuts: 1, failures: 0, rewinds: 0, filters: 0 };
        let states = explore(WalLog::Performance, Scenario::AnyOrder, left).unwrap();
        assert!(states > 1000, "only {states} states were reached");
    }
}
