//! Finds the active node of a site: sends an idempotent request to all addresses at once, so that a silent node delays no other.
//!
//! - The node that was active last gets a head start.
//! - An address that may be a load balancer gets several connections, and more for each standby that responds there. If only standbys
//!   respond, it gets a last round.
//! - While a node is silent, the others are tried again: one of them may be taking over.
//! - After a DR failover, the addresses may lead to two active clusters. The earlier address prevails.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use tokio::time::{Instant, sleep, sleep_until};

use super::NO_RESPONSE;
use super::connection::{NodeReport, SiteConnection, SiteError};
use super::route::{Confirmation, Node, Route, Slot};
use coffer_types::host_and_port;

/// The usual size of a cluster. A site with fewer addresses may have several nodes behind each.
const USUAL_NODES: usize = 3;
/// Maximum number of connections of one search. Reports of nodes add addresses.
const SLOTS_MAX: usize = 32;
/// Connections of the last round. A balancer that chooses at random misses one of three nodes with nine connections in 1 of 38
/// searches, and with these in 1 of 5,000.
const LAST_ROUND: usize = 12;
const RETRY_DELAY: Duration = Duration::from_millis(250);

/// A request that only the active node accepts.
pub(super) type Request<'a, T> = dyn Fn(Arc<dyn SiteConnection>) -> BoxFuture<'a, Result<NodeResponse<T>, SiteError>> + Send + Sync + 'a;

/// The response of a node to a [`Request`].
pub(super) enum NodeResponse<T> {
    /// The node is active. `report` is `None` if the request has named the cluster, so that no other one accepts it.
    Active {
        response: T,
        report: Option<NodeReport>,
    },
    Standby(NodeReport),
}

struct Attempt<T> {
    slot: Slot,
    /// The result of the request, or the error of the dial.
    result: Result<(Node, Result<NodeResponse<T>, SiteError>), String>,
}

struct Candidate<T> {
    node: Node,
    response: T,
    confirmation: Confirmation,
    /// Earlier addresses that lead to other clusters.
    preceded_by: Vec<String>,
}

pub(super) struct Search<'a, T> {
    route: &'a Route,
    addrs: &'a [String],
    request: &'a Request<'a, T>,
    attempts: FuturesUnordered<BoxFuture<'a, Attempt<T>>>,
    has_dialed: bool,
    started: BTreeSet<Slot>,
    /// Slots without a first result.
    pending: BTreeSet<Slot>,
    /// Addresses and names of the nodes that have rejected the request.
    standbys: BTreeSet<(String, String)>,
    /// A load balancer at which a standby has reported.
    balancer: Option<String>,
    has_last_round: bool,
    errors: BTreeMap<String, String>,
    best: Option<Candidate<T>>,
}

impl<'a, T: Send + 'a> Search<'a, T> {
    pub fn new(route: &'a Route, addrs: &'a [String], request: &'a Request<'a, T>) -> Self {
        Self {
            route,
            addrs,
            request,
            attempts: FuturesUnordered::new(),
            has_dialed: false,
            started: BTreeSet::new(),
            pending: BTreeSet::new(),
            standbys: BTreeSet::new(),
            balancer: None,
            has_last_round: false,
            errors: BTreeMap::new(),
            best: None,
        }
    }

    /// Returns the active node with its response, and records it in the route.
    ///
    /// # Errors
    /// `Unreachable` with the reason for each address, once all have failed or after `limit`.
    pub async fn run(mut self, limit: Duration) -> Result<(Node, T), SiteError> {
        let deadline = Instant::now() + limit;
        let hedge_at = Instant::now() + self.route.estimate().hedge_delay();
        let last_active = self.route.last_active();
        match last_active.clone() {
            Some(node) => self.reuse(node),
            None => self.dial_all(),
        }
        while !self.pending.is_empty() {
            tokio::select! {
                biased;
                Some(attempt) = self.attempts.next() => self.handle(attempt),
                () = sleep_until(hedge_at), if !self.has_dialed => {}
                () = sleep_until(deadline) => break,
            }
            if self.has_winner() {
                break;
            }
            if !self.has_dialed {
                last_active.iter().for_each(|node| self.route.suspect(node));
                self.dial_all();
            }
            if let Some(addr) = self.balancer.clone().filter(|_| self.pending.is_empty() && self.best.is_none() && !self.has_last_round) {
                self.has_last_round = true;
                self.dial(&addr, LAST_ROUND);
            }
        }
        match self.best.take() {
            Some(Candidate { node, response, confirmation, .. }) => {
                self.route.set_active(&node, confirmation);
                Ok((node, response))
            }
            None => Err(SiteError::Unreachable(self.reasons())),
        }
    }

    fn has_winner(&self) -> bool {
        let has_failed = |addr: &String| self.has_dialed && !self.pending.iter().any(|slot| slot.addr == *addr);
        self.best.as_ref().is_some_and(|best| best.preceded_by.iter().all(has_failed))
    }

    fn reuse(&mut self, node: Node) {
        // A slot of its own: this connection may be broken although the node at its address works.
        let slot = Slot { addr: node.slot.addr.clone(), index: usize::MAX };
        self.pending.insert(slot.clone());
        self.attempts.push(send(self.route, self.request, slot, node).boxed());
    }

    fn dial_all(&mut self) {
        self.has_dialed = true;
        let connections = if self.addrs.len() < USUAL_NODES { USUAL_NODES } else { 1 };
        for addr in self.addrs {
            self.dial(addr, connections);
        }
    }

    fn dial(&mut self, addr: &str, connections: usize) {
        let first = self.started.iter().filter(|slot| slot.addr == addr).count();
        for index in (first..first + connections).take(SLOTS_MAX - self.started.len()) {
            let slot = Slot { addr: addr.to_owned(), index };
            self.started.insert(slot.clone());
            self.pending.insert(slot.clone());
            self.attempts.push(connect_and_send(self.route, self.request, slot).boxed());
        }
    }

    fn handle(&mut self, Attempt { slot, result }: Attempt<T>) {
        self.pending.remove(&slot);
        let reason = match result {
            Ok((node, Ok(NodeResponse::Active { response, report }))) => return self.offer(node, response, report),
            Ok((node, Ok(NodeResponse::Standby(report)))) => {
                self.widen(&node, Some(&report));
                self.follow(&report);
                "not active".to_owned()
            }
            Ok((node, Err(error))) => {
                self.widen(&node, None);
                error.to_string()
            }
            Err(reason) => reason,
        };
        self.errors.insert(slot.addr.clone(), reason);
        if self.started.contains(&slot) {
            let retry = connect_and_send(self.route, self.request, slot);
            self.attempts.push(sleep(RETRY_DELAY).then(|()| retry).boxed());
        }
    }

    fn offer(&mut self, node: Node, response: T, report: Option<NodeReport>) {
        let is_foreign = |addr: &&String| report.as_ref().is_some_and(|report| !contains(&report.cluster_addrs, addr));
        let earlier = self.addrs.iter().take_while(|addr| **addr != node.slot.addr);
        let preceded_by = earlier.filter(is_foreign).cloned().collect();
        let confirmation = match &report {
            None => Confirmation::None,
            Some(_) if self.addrs.iter().any(|addr| is_foreign(&addr)) => Confirmation::ForOrder(self.addrs.to_vec()),
            Some(_) => Confirmation::ForAnyOrder,
        };
        if self.best.as_ref().is_none_or(|best| best.preceded_by.contains(&node.slot.addr)) {
            self.best = Some(Candidate { node, response, confirmation, preceded_by });
        }
    }

    /// Dials the address of `standby` again, if it may be a load balancer.
    fn widen(&mut self, standby: &Node, report: Option<&NodeReport>) {
        let addr = &standby.slot.addr;
        let is_own_addr = match report {
            Some(report) => report.cluster_addrs.len() >= USUAL_NODES && contains(&report.cluster_addrs, addr),
            None => self.addrs.len() >= USUAL_NODES,
        };
        let is_new = self.standbys.insert((addr.clone(), standby.connection.node_name().to_owned()));
        // Repeated searches get other nodes through their new connections.
        if report.is_some_and(|report| report.active.is_none()) && !is_own_addr && !standby.is_redialed() {
            self.balancer = Some(addr.clone());
        }
        if is_new && !is_own_addr && self.has_dialed {
            self.dial(addr, USUAL_NODES);
        }
    }

    /// Dials the addresses that only a standby knows.
    fn follow(&mut self, report: &NodeReport) {
        for addr in report.active.iter().chain(&report.cluster_addrs).map(|addr| host_and_port(addr)) {
            if !contains(self.addrs, addr) && !self.started.iter().any(|slot| slot.addr == addr) {
                self.dial(addr, 1);
            }
        }
    }

    fn reasons(&mut self) -> String {
        for slot in &self.pending {
            self.errors.entry(slot.addr.clone()).or_insert_with(|| NO_RESPONSE.to_owned());
        }
        if self.errors.is_empty() {
            return "no address is known".to_owned();
        }
        Vec::from_iter(self.errors.iter().map(|(addr, reason)| format!("{addr}: {reason}"))).join("; ")
    }
}

fn contains(addrs: &[String], addr: &str) -> bool {
    addrs.iter().any(|other| host_and_port(other) == addr)
}

async fn connect_and_send<'a, T>(route: &'a Route, request: &'a Request<'a, T>, slot: Slot) -> Attempt<T> {
    match route.connect(&slot).await {
        Ok(node) => send(route, request, slot, node).await,
        Err(reason) => Attempt { slot, result: Err(reason) },
    }
}

async fn send<'a, T>(route: &'a Route, request: &'a Request<'a, T>, slot: Slot, node: Node) -> Attempt<T> {
    let began = Instant::now();
    let result = request(node.connection.clone()).await;
    if result.is_ok() {
        route.record_round_trip(began.elapsed());
    }
    Attempt { slot, result: Ok((node, result)) }
}

/// The [`Request`] that every node responds to.
pub(super) async fn who_is_active(connection: Arc<dyn SiteConnection>) -> Result<NodeResponse<()>, SiteError> {
    let report = connection.who_is_active().await?;
    Ok(if report.is_active { NodeResponse::Active { response: (), report: Some(report) } } else { NodeResponse::Standby(report) })
}
