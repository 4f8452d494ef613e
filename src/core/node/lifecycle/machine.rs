//! State machine of the lifecycle, without I/O: takes events and returns actions.

use std::time::Duration;

use crate::base::NodeState;
use coffer_raft::Peer;
use coffer_types::{Backoff, Term};

/// Delays after failed starts.
const START_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(30));
/// Delays after leadership transfers: the next leader may transfer leadership back because it can't be active either. In a cluster of
/// sealed nodes, leadership moves around until one is unsealed.
const HAND_OVER_BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(3));
/// How often leadership returns to a node that stepped down before that node accepts it: apparently no other node can be active.
const RETURNS_MAX: u32 = 2;

/// Identity of a run of the services. They are restarted when it changes.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ActiveRun {
    /// The Raft term: a new one means that another node may have led in between.
    pub term: Term,
    /// The role of the cluster in replication, without `filling`, and the replication set.
    pub role: (u8, Option<String>),
    /// Whether the cluster is a DR secondary, which runs few services.
    pub is_dr_secondary: bool,
    /// Number of unseals: a new one means that keys were dropped in between.
    pub unseals: u64,
    /// Number of times that the whole state was replaced by a restored snapshot.
    pub states: u64,
}

/// Inputs of the decision.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct NodeConditions {
    /// Whether the cluster exists.
    pub initialized: bool,
    /// Whether this node has no keys.
    pub sealed: bool,
    /// Whether this node was removed from its cluster.
    pub removed: bool,
    /// Whether this node leads its Raft group.
    pub leads: bool,
    /// The leader, if it is another node.
    pub leader: Option<Peer>,
    /// Whether there is another voter that could lead.
    pub has_other_voters: bool,
    /// Number of the step-down request whose cooldown isn't over yet.
    pub resting: Option<u64>,
    /// Identity of a run that would start now.
    pub run: ActiveRun,
}

/// Events.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(clippy::large_enum_variant, reason = "events are rare, and none is stored")]
pub enum Event {
    /// The situation has changed.
    Observed(NodeConditions),
    /// All services of the run have started.
    Started,
    /// A service failed to start, or the start was cancelled. Those that had started were stopped again.
    NotStarted,
    /// All services have stopped.
    Stopped,
    /// No other node accepted leadership.
    NotHandedOver,
    /// The requested delay is over.
    PauseOver,
}

/// Actions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Action {
    /// Publish the node state.
    Announce(NodeState),
    /// Prove that this node leads, then start all services in order. Results in `Started` or `NotStarted`.
    Start,
    /// Cancel the start in progress. Results in `NotStarted`.
    CutShort,
    /// Stop all services in reverse order. Results in `Stopped`.
    Stop,
    /// Transfer leadership.
    HandOver,
    /// Drop the keys.
    Seal,
    /// Send `PauseOver` after this time.
    Pause(Duration),
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum Phase {
    Idle,
    Starting(ActiveRun),
    Active(ActiveRun),
    Stopping,
}

/// The state machine.
#[derive(Debug)]
pub struct Machine {
    now: NodeConditions,
    phase: Phase,
    announced: NodeState,
    failures: u32,
    hand_overs: u32,
    /// How often leadership has returned since this node stepped down.
    returns: u32,
    pausing: Option<PausedAction>,
}

/// The action that a delay postpones.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum PausedAction {
    Start,
    HandOver,
}

impl Machine {
    /// Creates the state machine of a node on which no service runs.
    pub fn new() -> Self {
        Self {
            now: NodeConditions { sealed: true, ..NodeConditions::default() },
            phase: Phase::Idle,
            announced: NodeState::Uninitialized,
            failures: 0,
            hand_overs: 0,
            returns: 0,
            pausing: None,
        }
    }

    /// Handles `event` and returns the actions that follow.
    pub fn step(&mut self, event: Event) -> Vec<Action> {
        let mut out = Vec::new();
        match event {
            Event::Observed(situation) => {
                // A new request is tried again, whatever the result of the last one was.
                if self.now.resting != situation.resting {
                    self.returns = 0;
                }
                if situation.leads && !self.now.leads {
                    self.failures = 0;
                    self.returns = self.returns.saturating_add(1);
                    if self.pausing == Some(PausedAction::Start) {
                        self.pausing = None;
                    }
                }
                self.now = situation;
            }
            Event::Started => {
                if let Phase::Starting(run) = &self.phase {
                    self.phase = Phase::Active(run.clone());
                    self.failures = 0;
                }
            }
            Event::NotStarted => {
                self.phase = Phase::Idle;
                if self.wants_active() {
                    self.failures = self.failures.saturating_add(1);
                    if self.now.has_other_voters {
                        out.push(Action::HandOver);
                    }
                    let pause = START_BACKOFF.delay(self.failures - 1);
                    self.pause(PausedAction::Start, pause, &mut out);
                }
            }
            Event::NotHandedOver => self.returns = self.returns.saturating_add(1),
            Event::Stopped => self.phase = Phase::Idle,
            Event::PauseOver => self.pausing = None,
        }
        self.settle(&mut out);
        out
    }

    fn wants_active(&self) -> bool {
        let now = &self.now;
        now.initialized && !now.sealed && !now.removed && now.leads && !self.refuses()
    }

    /// Reports whether this node stepped down a moment ago, and another one could lead.
    fn refuses(&self) -> bool {
        self.now.resting.is_some() && self.now.has_other_voters && self.returns < RETURNS_MAX
    }

    fn pause(&mut self, wait: PausedAction, length: Duration, out: &mut Vec<Action>) {
        self.pausing = Some(wait);
        out.push(Action::Pause(length));
    }

    /// Starts or stops services until those that run are those that should.
    fn settle(&mut self, out: &mut Vec<Action>) {
        if self.now.removed && !self.now.sealed {
            out.push(Action::Seal);
            self.now.sealed = true;
        }
        let may_stay = |run: &ActiveRun, machine: &Self| machine.wants_active() && *run == machine.now.run;
        match &self.phase {
            Phase::Active(run) if !may_stay(run, self) => {
                self.phase = Phase::Stopping;
                self.announce(out);
                out.push(Action::Stop);
            }
            Phase::Starting(run) if !may_stay(run, self) => out.push(Action::CutShort),
            Phase::Idle if self.wants_active() && self.pausing != Some(PausedAction::Start) => {
                self.hand_overs = 0;
                self.phase = Phase::Starting(self.now.run.clone());
                out.push(Action::Start);
            }
            _ => {}
        }
        let leads_in_vain = self.now.leads && self.now.has_other_voters && !self.wants_active();
        if leads_in_vain && self.pausing.is_none() && self.phase == Phase::Idle {
            out.push(Action::HandOver);
            let pause = HAND_OVER_BACKOFF.delay(self.hand_overs);
            self.hand_overs = self.hand_overs.saturating_add(1);
            self.pause(PausedAction::HandOver, pause, out);
        }
        self.announce(out);
    }

    fn announce(&mut self, out: &mut Vec<Action>) {
        let now = &self.now;
        let node_state = if now.removed {
            NodeState::Removed
        } else if !now.initialized {
            NodeState::Uninitialized
        } else if now.sealed {
            NodeState::Sealed
        } else if matches!(self.phase, Phase::Active(_)) {
            NodeState::Active
        } else {
            NodeState::Standby { active: now.leader.clone() }
        };
        if node_state != self.announced {
            self.announced = node_state.clone();
            out.push(Action::Announce(node_state));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Action::{Announce, CutShort, HandOver, Pause, Seal, Start, Stop};
    use super::*;

    fn sealed_member() -> NodeConditions {
        NodeConditions { initialized: true, sealed: true, ..NodeConditions::default() }
    }
    fn leader() -> NodeConditions {
        NodeConditions {
            initialized: true,
            leads: true,
            run: ActiveRun { term: Term(1), ..ActiveRun::default() },
            ..NodeConditions::default()
        }
    }
    fn leader_of_three() -> NodeConditions {
        NodeConditions { has_other_voters: true, ..leader() }
    }
    fn follower() -> NodeConditions {
        NodeConditions { initialized: true, has_other_voters: true, leader: Some(other()), ..NodeConditions::default() }
    }
    fn other() -> Peer {
        Peer { id: coffer_types::NodeId(2), member: coffer_raft::Member::default(), is_voter: true }
    }
    fn nobody() -> NodeState {
        NodeState::Standby { active: None }
    }
    fn behind_other() -> NodeState {
        NodeState::Standby { active: Some(other()) }
    }
    fn millis(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }
    fn secs(secs: u64) -> Duration {
        Duration::from_secs(secs)
    }

    #[track_caller]
    fn check(steps: Vec<(Event, Vec<Action>)>) {
        let mut machine = Machine::new();
        for (number, (event, expected)) in steps.into_iter().enumerate() {
            assert_eq!(machine.step(event.clone()), expected, "step {number}: {event:?}");
        }
    }

    use Event::{NotHandedOver, NotStarted, Observed, PauseOver, Started, Stopped};

    #[test]
    fn a_single_node_becomes_active_once_unsealed() {
        check(vec![
            (Observed(NodeConditions { sealed: true, ..NodeConditions::default() }), vec![]),
            (Observed(sealed_member()), vec![Announce(NodeState::Sealed)]),
            (Observed(NodeConditions { leads: true, ..sealed_member() }), vec![]),
            (Observed(leader()), vec![Start, Announce(nobody())]),
            (Started, vec![Announce(NodeState::Active)]),
            (Observed(NodeConditions { sealed: true, ..leader() }), vec![Announce(NodeState::Sealed), Stop]),
            (Stopped, vec![]),
        ]);
    }

    #[test]
    fn a_sealed_leader_hands_leadership_on() {
        check(vec![
            (
                Observed(NodeConditions { sealed: true, ..leader_of_three() }),
                vec![HandOver, Pause(millis(250)), Announce(NodeState::Sealed)],
            ),
            (PauseOver, vec![HandOver, Pause(millis(500))]),
            (Observed(NodeConditions { sealed: true, ..follower() }), vec![]),
            (Observed(NodeConditions { sealed: true, ..leader_of_three() }), vec![]),
            (PauseOver, vec![HandOver, Pause(secs(1))]),
            (Observed(leader_of_three()), vec![Start, Announce(nobody())]),
        ]);
    }

    #[test]
    fn a_sealed_leader_hands_over_until_somebody_takes_it() {
        let mut machine = Machine::new();
        machine.step(Observed(NodeConditions { sealed: true, ..leader_of_three() }));
        for pause in [500, 1000, 2000, 3000, 3000, 3000, 3000, 3000].map(millis) {
            assert_eq!(machine.step(PauseOver), vec![HandOver, Pause(pause)]);
        }
    }

    #[test]
    fn losing_leadership_stops_before_another_start() {
        check(vec![
            (Observed(leader_of_three()), vec![Start, Announce(nobody())]),
            (Started, vec![Announce(NodeState::Active)]),
            (Observed(follower()), vec![Announce(behind_other()), Stop]),
            (
                Observed(NodeConditions { run: ActiveRun { term: Term(3), ..ActiveRun::default() }, ..leader_of_three() }),
                vec![Announce(nobody())],
            ),
            (Stopped, vec![Start]),
            (Started, vec![Announce(NodeState::Active)]),
        ]);
    }

    #[test]
    fn losing_leadership_cuts_a_start_short() {
        check(vec![
            (Observed(leader_of_three()), vec![Start, Announce(nobody())]),
            (Observed(follower()), vec![CutShort, Announce(behind_other())]),
            (NotStarted, vec![]),
        ]);
    }

    #[test]
    fn a_start_that_came_too_late_is_stopped() {
        check(vec![
            (Observed(leader_of_three()), vec![Start, Announce(nobody())]),
            (Observed(follower()), vec![CutShort, Announce(behind_other())]),
            (Started, vec![Stop]),
            (Stopped, vec![]),
        ]);
    }

    #[test]
    fn a_new_term_or_role_restarts_the_parts() {
        let run = ActiveRun { term: Term(1), role: (1, Some("set".into())), ..ActiveRun::default() };
        check(vec![
            (Observed(leader()), vec![Start, Announce(nobody())]),
            (Started, vec![Announce(NodeState::Active)]),
            (Observed(NodeConditions { run: run.clone(), ..leader() }), vec![Announce(nobody()), Stop]),
            (Stopped, vec![Start]),
            (Started, vec![Announce(NodeState::Active)]),
            (Observed(NodeConditions { run: ActiveRun { term: Term(2), ..run.clone() }, ..leader() }), vec![Announce(nobody()), Stop]),
            (Stopped, vec![Start]),
            (Started, vec![Announce(NodeState::Active)]),
            (Observed(NodeConditions { run: ActiveRun { term: Term(2), states: 1, ..run }, ..leader() }), vec![Announce(nobody()), Stop]),
        ]);
    }

    #[test]
    fn a_part_that_fails_to_start_hands_over_and_tries_again_later() {
        check(vec![
            (Observed(leader_of_three()), vec![Start, Announce(nobody())]),
            (NotStarted, vec![HandOver, Pause(secs(1))]),
            (PauseOver, vec![Start]),
            (NotStarted, vec![HandOver, Pause(secs(2))]),
            (Observed(follower()), vec![Announce(behind_other())]),
            (PauseOver, vec![]),
        ]);
    }

    #[test]
    fn a_single_node_tries_to_start_again_and_again() {
        let mut machine = Machine::new();
        machine.step(Observed(leader()));
        let pauses = [1, 2, 4, 8, 16, 30, 30].map(secs);
        for pause in pauses {
            assert_eq!(machine.step(NotStarted), vec![Pause(pause)]);
            assert_eq!(machine.step(Observed(leader())), vec![]);
            assert_eq!(machine.step(PauseOver), vec![Start]);
        }
    }

    #[test]
    fn a_node_that_stepped_down_gives_leadership_away_unless_nobody_takes_it() {
        let resting = || Observed(NodeConditions { resting: Some(1), ..leader_of_three() });
        check(vec![
            (Observed(leader_of_three()), vec![Start, Announce(nobody())]),
            (Started, vec![Announce(NodeState::Active)]),
            (resting(), vec![Announce(nobody()), Stop]),
            (Stopped, vec![HandOver, Pause(millis(250))]),
            (Observed(NodeConditions { resting: Some(1), ..follower() }), vec![Announce(behind_other())]),
            (resting(), vec![Announce(nobody())]),
            (PauseOver, vec![HandOver, Pause(millis(500))]),
            (Observed(NodeConditions { resting: Some(1), ..follower() }), vec![Announce(behind_other())]),
            (resting(), vec![Start, Announce(nobody())]),
            (Started, vec![Announce(NodeState::Active)]),
            // Another request before the cooldown is over is tried as well.
            (Observed(NodeConditions { resting: Some(2), ..leader_of_three() }), vec![Announce(nobody()), Stop]),
            (Stopped, vec![]),
            (PauseOver, vec![HandOver, Pause(millis(250))]),
        ]);
        check(vec![(resting(), vec![HandOver, Pause(millis(250)), Announce(nobody())]), (NotHandedOver, vec![Start])]);
        check(vec![(Observed(NodeConditions { resting: Some(1), ..leader() }), vec![Start, Announce(nobody())])]);
    }

    #[test]
    fn a_removed_node_seals_itself() {
        check(vec![
            (Observed(follower()), vec![Announce(behind_other())]),
            (Observed(NodeConditions { removed: true, ..follower() }), vec![Seal, Announce(NodeState::Removed)]),
        ]);
    }
}
