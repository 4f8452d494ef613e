//! The connections of one lane to one site. Once the active node is found, only its connection stays open.
//!
//! Dials run as tasks, so a caller with a short time limit still leaves a connection for the next one. Not here: which addresses are dialed
//! (`search`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use super::NO_RESPONSE;
use super::connection::{Lane, SiteConnection, SiteDialer};
use super::round_trip::RoundTripEstimator;
use coffer_crypto::cert::PeerCredentials;
use coffer_types::Backoff;

pub(super) const DIAL_TIMEOUT: Duration = Duration::from_secs(5);
/// A connection to a node that is not active is replaced at this age: behind a load balancer, the next one may reach another node.
/// The age grows while the site has no active node. On a thin line, the handshakes would delay the votes of a failover.
const REDIAL_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(9)).with_factor(3.0);

/// One of the concurrent connections to an address.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Slot {
    pub addr: String,
    pub index: usize,
}

/// An open connection.
#[derive(Clone)]
pub(super) struct Node {
    pub slot: Slot,
    pub connection: Arc<dyn SiteConnection>,
    connected_at: Instant,
    /// Number of consecutive connections that this one replaces.
    redials: u32,
}

impl Node {
    pub fn has_same_connection(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.connection, &other.connection)
    }

    /// Reports whether this connection replaces one of an earlier search that has failed.
    pub fn is_redialed(&self) -> bool {
        self.redials > 0
    }

    fn is_reusable(&self) -> bool {
        !self.connection.is_closed() && self.connected_at.elapsed() < REDIAL_BACKOFF.delay(self.redials)
    }

    /// Begins again after a broken connection, or after a pause between searches.
    fn next_redials(&self) -> u32 {
        let is_consecutive = !self.connection.is_closed() && self.connected_at.elapsed() < REDIAL_BACKOFF.delay(self.redials) * 2;
        if is_consecutive { self.redials.saturating_add(1) } else { 0 }
    }
}

type Dial = Shared<BoxFuture<'static, Result<Node, String>>>;

/// The callers that may use the last active node without a search.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum Confirmation {
    #[default]
    None,
    /// The addresses lead to several clusters, and the node's cluster prevails in this order.
    ForOrder(Vec<String>),
    ForAnyOrder,
}

#[derive(Default)]
struct State {
    /// The node that last responded as the active one.
    active: Option<Node>,
    confirmation: Confirmation,
    dials: BTreeMap<Slot, Dial>,
}

pub(super) struct Route {
    dialer: Arc<dyn SiteDialer>,
    identity: Arc<PeerCredentials>,
    lane: Lane,
    /// Shared by the lanes of a site.
    estimator: Arc<Mutex<RoundTripEstimator>>,
    state: Mutex<State>,
}

impl Route {
    pub fn new(dialer: Arc<dyn SiteDialer>, identity: Arc<PeerCredentials>, lane: Lane, estimator: Arc<Mutex<RoundTripEstimator>>) -> Self {
        Self { dialer, identity, lane, estimator, state: Mutex::default() }
    }

    pub fn estimate(&self) -> RoundTripEstimator {
        *self.estimator.lock()
    }

    pub fn record_round_trip(&self, sample: Duration) {
        self.estimator.lock().record(sample);
    }

    pub fn last_active(&self) -> Option<Node> {
        self.state.lock().active.clone().filter(|node| !node.connection.is_closed())
    }

    /// Returns the active node, unless a search must confirm it first.
    pub fn confirmed(&self, addrs: &[String]) -> Option<Node> {
        let state = self.state.lock();
        let is_confirmed = match &state.confirmation {
            Confirmation::None => false,
            Confirmation::ForOrder(order) => order == addrs,
            Confirmation::ForAnyOrder => true,
        };
        state.active.clone().filter(|node| is_confirmed && !node.connection.is_closed())
    }

    /// Closes the connections to all other nodes.
    pub fn set_active(&self, node: &Node, confirmation: Confirmation) {
        let mut state = self.state.lock();
        let is_new = !state.active.as_ref().is_some_and(|active| active.has_same_connection(node));
        if is_new || confirmation != Confirmation::None {
            state.confirmation = confirmation;
        }
        state.active = Some(node.clone());
        state.dials.clear();
    }

    /// Records that `node` has failed a call, or is silent.
    pub fn suspect(&self, node: &Node) {
        let mut state = self.state.lock();
        if state.active.as_ref().is_some_and(|active| active.has_same_connection(node)) {
            state.confirmation = Confirmation::None;
        }
    }

    /// Drops all connections. Calls in flight keep theirs.
    pub fn clear(&self) {
        *self.state.lock() = State::default();
    }

    /// Returns the connection of `slot`. Concurrent callers share one dial.
    pub fn connect(&self, slot: &Slot) -> Dial {
        let mut state = self.state.lock();
        let redials = match state.dials.get(slot).map(|dial| (dial, dial.peek())) {
            Some((pending, None)) => return pending.clone(),
            Some((dial, Some(Ok(node)))) if node.is_reusable() => return dial.clone(),
            Some((_, Some(Ok(node)))) => node.next_redials(),
            Some((_, Some(Err(_)))) | None => 0,
        };
        let dial = self.dial(slot.clone(), redials);
        state.dials.insert(slot.clone(), dial.clone());
        dial
    }

    fn dial(&self, slot: Slot, redials: u32) -> Dial {
        let dialer = self.dialer.clone();
        let identity = self.identity.clone();
        let estimator = self.estimator.clone();
        let lane = self.lane;
        let dialing = async move {
            let began = Instant::now();
            let connection = timeout(DIAL_TIMEOUT, dialer.dial(&slot.addr, &identity, lane)).await.map_err(|_| NO_RESPONSE)??;
            estimator.lock().record(began.elapsed() / 2);
            Ok(Node { slot, connection, connected_at: Instant::now(), redials })
        };
        let dial = dialing.boxed().shared();
        tokio::spawn(dial.clone().map(drop));
        dial
    }
}
