//! Task that executes the actions of the lifecycle's state machine.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{BoxFuture, OptionFuture};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, Sleep, sleep, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use super::machine::{Action, ActiveRun, Event, Machine, NodeConditions};
use crate::base::cluster_identity::ClusterIdentity;
use crate::base::{ActiveNodeService, NodeContext, NodeState};
use crate::node::authority;
use crate::node::seal::Seal;
use coffer_raft::{MembershipError, RaftStatus};
use coffer_state_machine::ReplicationRole;
use coffer_telemetry::set_node_label;
use coffer_types::Timestamp;
use coffer_types::limits::{START_TIMEOUT, STEP_DOWN_COOLDOWN};

/// A node that has led for this time counts as active. A sealed leader transfers leadership within seconds.
const SETTLED: Duration = Duration::from_secs(10);
/// How long a node that shuts down waits until another one leads.
const HAND_OVER_MAX: Duration = Duration::from_secs(5);
const CONFIRM_ATTEMPTS: u32 = 4;

/// Lifecycle of one node.
pub struct Lifecycle {
    ctx: Arc<NodeContext>,
    seal: Arc<Seal>,
    node_state: watch::Sender<NodeState>,
    active_since: Mutex<Option<Timestamp>>,
    nobody_since: Mutex<Option<Instant>>,
    /// Time of the last change of the node state, and when this node was last active, or standby of an active node.
    seen: Mutex<(Option<Instant>, Option<Instant>)>,
    /// Number of step-down requests, and the end of the present cooldown.
    rest: Mutex<(u64, Option<Instant>)>,
    look: Notify,
    states: AtomicU64,
    is_draining: AtomicBool,
}

impl fmt::Debug for Lifecycle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Lifecycle({:?})", *self.node_state.borrow())
    }
}

impl Lifecycle {
    /// Creates the lifecycle. No service runs before [`Self::run`].
    pub fn new(ctx: Arc<NodeContext>, seal: Arc<Seal>) -> Arc<Self> {
        // Read before the first event: an initialized node must never be reported as uninitialized.
        let node_state = watch::Sender::new(if seal.is_initialized() { NodeState::Sealed } else { NodeState::Uninitialized });
        seal.follow_node_state(node_state.subscribe());
        Arc::new(Self {
            ctx,
            seal,
            node_state,
            active_since: Mutex::default(),
            nobody_since: Mutex::default(),
            seen: Mutex::default(),
            rest: Mutex::default(),
            look: Notify::new(),
            states: AtomicU64::new(0),
            is_draining: AtomicBool::new(false),
        })
    }

    /// Returns the present node state. The active node is taken from Raft's present status: a node that shuts down publishes no changes,
    /// but still forwards requests. A node is sealed once it has no keys, even if its services are still stopping.
    pub fn node_state(&self) -> NodeState {
        let node_state = self.node_state.borrow().clone();
        match node_state {
            NodeState::Active | NodeState::Standby { .. } if self.ctx.is_sealed() => NodeState::Sealed,
            NodeState::Standby { .. } => {
                let raft = self.ctx.raft.status();
                let raft = raft.borrow();
                NodeState::Standby { active: raft.leader_peer().filter(|leader| leader.id != raft.id).cloned() }
            }
            node_state => node_state,
        }
    }

    /// Returns a receiver of the node state.
    pub fn follow_node_state(&self) -> watch::Receiver<NodeState> {
        self.node_state.subscribe()
    }

    /// Returns when this node became active, if it is.
    pub fn active_since(&self) -> Option<Timestamp> {
        *self.active_since.lock()
    }

    /// Returns how long this node, which could forward requests, has known no active node.
    pub fn without_active_for(&self) -> Option<Duration> {
        self.nobody_since.lock().map(|since| since.elapsed())
    }

    /// Returns the time since this node was active, or standby of an active node; `None` if it never was since it started. A node that
    /// leads only for a moment, as sealed nodes do, doesn't count.
    pub fn active_seen_ago(&self) -> Option<Duration> {
        let (since, seen) = *self.seen.lock();
        if counts_as_active(&self.node_state.borrow(), since) { Some(Duration::ZERO) } else { seen.map(|seen| seen.elapsed()) }
    }

    /// Notifies the lifecycle that the role of this cluster, or any row, may have changed. Doesn't block.
    pub fn reevaluate(&self) {
        self.look.notify_one();
    }

    /// Notifies the lifecycle that the whole state was replaced, which restarts the services. Doesn't block.
    pub fn restart_services(&self) {
        self.states.fetch_add(1, Ordering::Relaxed);
        self.reevaluate();
    }

    /// Steps down: transfers leadership if another node can take it, and doesn't take it back for a while. Returns at once.
    pub fn step_down(&self) {
        {
            let mut rest = self.rest.lock();
            *rest = (rest.0 + 1, Some(Instant::now() + STEP_DOWN_COOLDOWN));
        }
        metrics::counter!(super::metrics::STEP_DOWNS).increment(1);
        tracing::warn!("stepping down");
        self.reevaluate();
    }

    /// Announces a shutdown: probes fail, and another voter takes over. The node keeps serving.
    pub fn drain(&self) {
        self.is_draining.store(true, Ordering::Relaxed);
        let raft = self.ctx.raft.status().borrow().clone();
        if self.node_state() == NodeState::Active && raft.peers.iter().any(|peer| peer.is_voter && peer.id != raft.id) {
            self.step_down();
        }
    }

    /// Reports whether [`Self::drain`] was called.
    pub fn is_draining(&self) -> bool {
        self.is_draining.load(Ordering::Relaxed)
    }

    /// Runs until `shutdown`, then stops the services and transfers leadership.
    pub async fn run(self: Arc<Self>, parts: Vec<Arc<dyn ActiveNodeService>>, shutdown: CancellationToken) {
        let authority = authority::follow(self.seal.clone());
        let mut driver = Driver {
            raft: self.ctx.raft.status(),
            lifecycle: self,
            parts: parts.into(),
            machine: Machine::new(),
            work: None,
            cut: CancellationToken::new(),
            pause: None,
            hand_over: None,
        };
        tokio::select! {
            () = driver.run(&shutdown) => {}
            () = authority.then(|()| std::future::pending()) => {}
        }
        driver.end().await;
    }

    /// Returns the number of step-down requests, and the end of the present cooldown, if there is one.
    fn rest(&self, now: Instant) -> Option<(u64, Instant)> {
        let (times, until) = *self.rest.lock();
        until.filter(|until| now < *until).map(|until| (times, until))
    }

    fn situation(&self, raft: &RaftStatus, now: Instant) -> NodeConditions {
        let is_other_voter = |peer: &&coffer_raft::Peer| peer.is_voter && peer.id != raft.id;
        let role = self.ctx.store.role();
        let mode = match role {
            ReplicationRole::Alone => 0,
            ReplicationRole::Primary { .. } => 1,
            ReplicationRole::Secondary { .. } => 2,
        };
        NodeConditions {
            initialized: self.seal.is_initialized(),
            sealed: self.ctx.is_sealed(),
            removed: raft.is_removed,
            leads: raft.is_leader,
            leader: if raft.is_leader { None } else { raft.leader_peer().cloned() },
            has_other_voters: raft.peers.iter().any(|peer| is_other_voter(&peer)),
            resting: self.rest(now).map(|(times, _)| times),
            run: ActiveRun {
                term: raft.term,
                role: (mode, role.set().map(|set| set.as_str().to_owned())),
                is_dr_secondary: self.ctx.store.dr_role().is_secondary(),
                unseals: self.seal.unseals(),
                states: self.states.load(Ordering::Relaxed),
            },
        }
    }

    fn announce(&self, node_state: NodeState) {
        let is_active = node_state == NodeState::Active;
        let now = self.ctx.now();
        let before = std::mem::replace(&mut *self.active_since.lock(), is_active.then_some(now));
        if let Some(since) = before.filter(|_| !is_active) {
            metrics::histogram!(super::metrics::LEADERSHIP_LOST).record(coffer_telemetry::millis(now.since(since)));
        }
        {
            let mut nobody_since = self.nobody_since.lock();
            let is_nobody = node_state == NodeState::Standby { active: None };
            *nobody_since = is_nobody.then(|| nobody_since.unwrap_or_else(Instant::now));
        }
        {
            let mut seen = self.seen.lock();
            let was_active = counts_as_active(&self.node_state.borrow(), seen.0);
            *seen = (Some(Instant::now()), if was_active { Some(Instant::now()) } else { seen.1 });
        }
        set_node_label("peer_id", &self.seal.me().name);
        // A sealed node cannot read the name, and keeps the last one.
        if let Some(cluster) = ClusterIdentity::of(&self.ctx) {
            set_node_label("cluster", &cluster.name);
        }
        metrics::gauge!(super::metrics::ACTIVE).set(if is_active { 1.0 } else { 0.0 });
        metrics::gauge!(super::metrics::UNSEALED).set(if self.ctx.is_sealed() { 0.0 } else { 1.0 });
        tracing::info!(?node_state, "node state changed");
        self.node_state.send_replace(node_state);
    }
}

/// Reports whether a node in this state, since that time, has an active node.
fn counts_as_active(node_state: &NodeState, since: Option<Instant>) -> bool {
    match node_state {
        NodeState::Active => true,
        NodeState::Standby { active: Some(_) } => since.is_some_and(|since| since.elapsed() >= SETTLED),
        _ => false,
    }
}

struct Driver {
    lifecycle: Arc<Lifecycle>,
    raft: watch::Receiver<RaftStatus>,
    parts: Arc<[Arc<dyn ActiveNodeService>]>,
    machine: Machine,
    /// The start or stop in progress.
    work: Option<BoxFuture<'static, Event>>,
    /// Cancels the start in progress.
    cut: CancellationToken,
    pause: Option<Pin<Box<Sleep>>>,
    hand_over: Option<BoxFuture<'static, Result<(), MembershipError>>>,
}

impl Driver {
    async fn run(&mut self, shutdown: &CancellationToken) {
        let lifecycle = self.lifecycle.clone();
        let mut seal_changes = lifecycle.seal.changes();
        let mut seen = None;
        loop {
            let now = Instant::now();
            let situation = {
                // A copy: `node_state` borrows the status too, which deadlocks if Raft waits to publish one in between.
                let raft = self.raft.borrow_and_update().clone();
                if raft.transfer_target.is_some() && lifecycle.node_state() == NodeState::Active && lifecycle.rest(now).is_none() {
                    lifecycle.step_down();
                }
                lifecycle.situation(&raft, now)
            };
            if seen.as_ref() != Some(&situation) {
                seen = Some(situation.clone());
                self.take(Event::Observed(situation));
            }
            let rested = lifecycle.rest(now).map(|(_, until)| until);
            tokio::select! {
                () = shutdown.cancelled() => return,
                changed = self.raft.changed() => {
                    if changed.is_err() {
                        tracing::error!("Raft has stopped");
                        return;
                    }
                }
                _ = seal_changes.changed() => {}
                () = lifecycle.look.notified() => {}
                Some(()) = OptionFuture::from(rested.map(sleep_until)) => {}
                Some(event) = OptionFuture::from(self.work.as_mut()) => {
                    self.work = None;
                    self.take(event);
                }
                Some(()) = OptionFuture::from(self.pause.as_mut()) => {
                    self.pause = None;
                    self.take(Event::PauseOver);
                }
                Some(result) = OptionFuture::from(self.hand_over.as_mut()) => {
                    self.hand_over = None;
                    if let Err(error) = result {
                        tracing::warn!(%error, "leadership transfer failed");
                        self.take(Event::NotHandedOver);
                    }
                }
            }
        }
    }

    fn take(&mut self, event: Event) {
        for action in self.machine.step(event) {
            match action {
                Action::Announce(node_state) => {
                    let is_sealed = matches!(node_state, NodeState::Uninitialized | NodeState::Sealed | NodeState::Removed);
                    self.lifecycle.announce(node_state);
                    if is_sealed {
                        self.parts.iter().for_each(|part| part.on_seal());
                    }
                }
                Action::Start => {
                    self.cut = CancellationToken::new();
                    self.work = Some(Box::pin(start(self.lifecycle.clone(), self.parts.clone(), self.cut.clone())));
                }
                Action::CutShort => self.cut.cancel(),
                Action::Stop => {
                    let parts = self.parts.clone();
                    self.work = Some(Box::pin(async move {
                        stop(&parts).await;
                        Event::Stopped
                    }));
                }
                Action::HandOver => {
                    let raft = self.lifecycle.ctx.raft.clone();
                    if self.hand_over.is_none() {
                        tracing::info!("transferring leadership");
                        self.hand_over = Some(Box::pin(async move { raft.hand_over().await }));
                    }
                }
                Action::Seal => self.lifecycle.seal.seal(),
                Action::Pause(length) => self.pause = Some(Box::pin(sleep(length))),
            }
        }
    }

    /// Stops the services, then transfers leadership.
    async fn end(&mut self) {
        self.cut.cancel();
        let runs = match self.work.take() {
            Some(work) => matches!(work.await, Event::Started),
            None => self.lifecycle.node_state() == NodeState::Active,
        };
        if runs {
            self.lifecycle.announce(NodeState::Standby { active: None });
            stop(&self.parts).await;
        }
        let (leads, has_others) = {
            let raft = self.raft.borrow();
            (raft.is_leader, raft.peers.iter().any(|peer| peer.is_voter && peer.id != raft.id))
        };
        if leads && has_others {
            let _ = timeout(HAND_OVER_MAX, self.lifecycle.ctx.raft.hand_over()).await;
        }
    }
}

/// The first attempts of a new leader may time out while its connections to distant nodes open.
async fn confirm_leadership(raft: &coffer_raft::ConsensusHandle) -> bool {
    for _ in 0..CONFIRM_ATTEMPTS {
        if raft.read_barrier().await.is_ok() {
            return true;
        }
    }
    false
}

/// Starts all of `parts`, or none.
async fn start(lifecycle: Arc<Lifecycle>, parts: Arc<[Arc<dyn ActiveNodeService>]>, cut: CancellationToken) -> Event {
    let ctx = &lifecycle.ctx;
    let is_dr_secondary = ctx.store.dr_role().is_secondary();
    let fresh = tokio::select! {
        () = cut.cancelled() => return Event::NotStarted,
        fresh = timeout(START_TIMEOUT, confirm_leadership(&ctx.raft)) => fresh,
    };
    if fresh != Ok(true) {
        tracing::warn!("this node leads, but a quorum did not confirm it in time");
        return Event::NotStarted;
    }
    // A new role is visible before the apply loop has taken the keys of the same entry.
    lifecycle.seal.follow();
    for (number, part) in parts.iter().enumerate().filter(|(_, part)| !is_dr_secondary || part.runs_on_dr_secondary()) {
        let started = tokio::select! {
            () = cut.cancelled() => Err("the start was cancelled".to_owned()),
            started = timeout(START_TIMEOUT, part.start()) => match started {
                Ok(Ok(())) => Ok(()),
                Ok(Err(error)) => Err(error.to_string()),
                Err(_) => Err("timed out".to_owned()),
            },
        };
        if let Err(reason) = started {
            tracing::error!(part = part.name(), reason, "a service did not start");
            metrics::counter!(super::metrics::START_FAILED, "part" => part.name()).increment(1);
            stop(&parts[..=number]).await;
            return Event::NotStarted;
        }
    }
    Event::Started
}

/// Stops `parts` in reverse order.
async fn stop(parts: &[Arc<dyn ActiveNodeService>]) {
    for part in parts.iter().rev() {
        if timeout(START_TIMEOUT, part.stop()).await.is_err() {
            tracing::error!(part = part.name(), "a service did not stop in time");
        }
    }
}
