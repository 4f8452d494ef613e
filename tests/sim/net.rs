//! Simulated network: delays, losses and cut links between hosts.
//!
//! Each ordered pair of hosts has its own link, which can be cut in one direction. A message to a host without a listener is refused. A
//! message on a cut link is lost, and the sender's timeout expires. Not here: connections that keep messages in order (`pipe`), and the
//! messages themselves (`talk`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};

use crate::disk::CrashLoss;
pub use crate::hosts::now;
use crate::plan::NetworkConditions;
use crate::rng::Rng;
use crate::talk::{Reply, Request};
use crate::trace;

/// Index of a host in the plan's list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HostId(pub usize);

/// Time limit for opening a connection.
pub const CONNECT: Duration = Duration::from_secs(2);

/// Longest wait of a small message in the queue of a saturated line.
const QUEUE_MAX: Duration = Duration::from_millis(500);

/// Messages on connections that their receiver has opened.
const SERVER_MESSAGES: [&str; 4] = ["response", "appended", "link down", "reset"];

/// The outer address of a cluster with a load balancer.
pub fn balancer_addr(cluster: usize) -> String {
    format!("balancer-{cluster}:8201")
}

/// Sleeps until `at`, in simulated time.
pub async fn until(at: Duration) {
    let wait = at.saturating_sub(now());
    if !wait.is_zero() {
        tokio::time::sleep(wait).await;
    }
}

/// A message on its way to a host.
pub struct Delivery {
    /// When it arrives.
    pub at: Duration,
    /// The request.
    pub request: Request,
    /// Sends the response.
    pub responder: ResponseSender,
}

/// Sends the response to one request.
pub struct ResponseSender {
    net: Net,
    from: HostId,
    to: HostId,
    tx: oneshot::Sender<(Duration, Reply)>,
}

impl ResponseSender {
    /// Sends the response back to the caller.
    pub fn send(self, reply: Reply) {
        match self.net.fate(self.from, self.to, "response") {
            // The caller may have timed out.
            MessageFate::Arrives(at) => drop(self.tx.send((at, reply))),
            // Keep the sender: dropping it would notify the caller.
            MessageFate::Lost | MessageFate::Refused(_) => self.net.inner().lost.push(self.tx),
        }
    }
}

/// The reason why a call got no response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CallError {
    /// The request was not sent.
    NotSent(&'static str),
    /// The request may have arrived.
    Unknown(&'static str),
}

/// The fate of a message.
pub enum MessageFate {
    /// The message arrives at this time.
    Arrives(Duration),
    /// The message is lost without notice.
    Lost,
    /// No process listens there. The sender learns that at this time.
    Refused(Duration),
}

#[derive(Default)]
struct Link {
    is_cut: bool,
    /// Whether the receiver rejects the connections that the sender opens.
    is_firewalled: bool,
    /// Whether a connection exists: a message has arrived since the link was last cut.
    is_open: bool,
    messages: u64,
}

struct Inner {
    conditions: NetworkConditions,
    rng: Rng,
    links: BTreeMap<(HostId, HostId), Link>,
    inboxes: BTreeMap<HostId, mpsc::UnboundedSender<Delivery>>,
    /// Hosts without power. They don't even reset connections.
    powered_off: BTreeSet<HostId>,
    /// Number of starts of each host.
    processes: BTreeMap<HostId, u64>,
    /// Number of connections that the load balancer of each cluster has accepted.
    balanced: BTreeMap<usize, usize>,
    /// When the line from one cluster to another has sent its queue.
    busy_until: BTreeMap<(usize, usize), Duration>,
    /// Lines that are thinner than their locations for a while: bytes per second, by cluster.
    rate_limits: BTreeMap<usize, u64>,
    /// Additional delay on the lines of each cluster.
    stalls: BTreeMap<usize, Duration>,
    /// Clusters whose uplinks drop large packets.
    small_uplinks: BTreeSet<usize>,
    lost: Vec<oneshot::Sender<(Duration, Reply)>>,
}

/// The network. Cheap to clone.
#[derive(Clone)]
pub struct Net(Arc<Mutex<Inner>>);

impl Net {
    /// Creates a network without faults and without listeners.
    pub fn new(conditions: NetworkConditions, rng: Rng) -> Self {
        Self(Arc::new(Mutex::new(Inner {
            conditions,
            rng,
            links: BTreeMap::new(),
            inboxes: BTreeMap::new(),
            powered_off: BTreeSet::new(),
            processes: BTreeMap::new(),
            balanced: BTreeMap::new(),
            busy_until: BTreeMap::new(),
            rate_limits: BTreeMap::new(),
            stalls: BTreeMap::new(),
            small_uplinks: BTreeSet::new(),
            lost: Vec::new(),
        })))
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().expect("no holder of this lock panics")
    }

    /// Starts to listen: returns the receiver for messages to `host`.
    pub fn listen(&self, host: HostId) -> mpsc::UnboundedReceiver<Delivery> {
        let (inbox, arriving) = mpsc::unbounded_channel();
        let mut inner = self.inner();
        inner.inboxes.insert(host, inbox);
        inner.powered_off.remove(&host);
        *inner.processes.entry(host).or_default() += 1;
        drop(inner);
        arriving
    }

    /// Closes the listener of `host`. Its messages are no longer sent or received.
    pub fn close(&self, host: HostId) {
        self.inner().inboxes.remove(&host);
    }

    /// Closes the host's listener, because its process or machine has crashed.
    pub fn end(&self, host: HostId, loss: CrashLoss) {
        match loss {
            CrashLoss::Process => self.close(host),
            CrashLoss::Power => self.power_off(host),
        }
    }

    /// Turns the power of `host` off: its connections aren't even reset.
    pub fn power_off(&self, host: HostId) {
        self.close(host);
        self.inner().powered_off.insert(host);
    }

    /// Reports whether `host` listens.
    pub fn listens(&self, host: HostId) -> bool {
        self.inner().inboxes.contains_key(&host)
    }

    /// Identifies the process that listens on `host`, or did last.
    pub fn process(&self, host: HostId) -> u64 {
        self.inner().processes.get(&host).copied().unwrap_or_default()
    }

    /// Reports whether `peer` knows that `process` of `host` has ended.
    pub fn has_reset(&self, host: HostId, process: u64, peer: HostId) -> bool {
        let has_ended = !self.listens(host) || self.process(host) != process;
        let inner = self.inner();
        has_ended && !inner.powered_off.contains(&host) && !inner.links.get(&(host, peer)).is_some_and(|link| link.is_cut)
    }

    /// Returns the next node behind the load balancer at `addr`, which has no health checks.
    pub fn balance(&self, addr: &str) -> Option<HostId> {
        let mut inner = self.inner();
        let clusters = inner.conditions.clusters.clone();
        let cluster = clusters.iter().copied().find(|cluster| addr.ends_with(&balancer_addr(*cluster)))?;
        let hosts = Vec::from_iter((0..clusters.len()).filter(|host| clusters[*host] == cluster));
        let count = inner.balanced.entry(cluster).or_default();
        *count += 1;
        Some(HostId(hosts[*count % hosts.len()]))
    }

    /// Reports whether `from` can resolve the cluster address of `host`.
    pub fn resolves(&self, from: HostId, host: HostId) -> bool {
        let conditions = &self.inner().conditions;
        conditions.line(from, host).is_none_or(|(_, cluster)| !conditions.location(cluster).has_balancer)
    }

    /// Occupies the line between two clusters for `bytes`. Returns once the rest of its queue is short, as a socket's buffer does.
    pub async fn transmit(&self, from: HostId, to: HostId, bytes: usize) {
        let sent_at = {
            let Inner { conditions, busy_until, rate_limits, .. } = &mut *self.inner();
            let Some(line) = conditions.line(from, to).filter(|_| bytes > 0) else { return };
            let limits = [line.0, line.1].into_iter().filter_map(|cluster| rate_limits.get(&cluster).copied());
            let Some(rate) = limits.chain(conditions.location(line.0).rate_to(&conditions.location(line.1))).min() else { return };
            let busy_until = busy_until.entry(line).or_default();
            *busy_until = now().max(*busy_until) + Duration::from_micros(bytes as u64 * 1_000_000 / rate);
            *busy_until
        };
        until(sent_at.saturating_sub(QUEUE_MAX)).await;
    }

    /// Limits the line of `cluster` to bytes per second, or ends that limit.
    pub fn limit_rate(&self, cluster: usize, rate: Option<u64>) {
        let limits = &mut self.inner().rate_limits;
        limits.remove(&cluster);
        limits.extend(rate.map(|rate| (cluster, rate)));
    }

    /// Delays each message between `cluster` and another one.
    pub fn stall(&self, cluster: usize, delay: Duration) {
        self.inner().stalls.insert(cluster, delay);
    }

    /// Makes the uplink of `cluster` drop large packets, or pass them again.
    pub fn drop_large_packets(&self, cluster: usize, is_on: bool) {
        let uplinks = &mut self.inner().small_uplinks;
        uplinks.remove(&cluster);
        uplinks.extend(is_on.then_some(cluster));
    }

    /// Reports whether a message that fills a packet is lost.
    pub fn drops_large(&self, from: HostId, to: HostId) -> bool {
        let inner = self.inner();
        inner.conditions.line(from, to).is_some_and(|(cluster, _)| inner.small_uplinks.contains(&cluster))
    }

    /// Cuts the link from one host to another, or restores it.
    pub fn cut(&self, from: HostId, to: HostId, is_cut: bool) {
        let mut inner = self.inner();
        let link = inner.links.entry((from, to)).or_default();
        link.is_cut = is_cut;
    }

    /// Rejects the connections that one host opens to another, or accepts them again.
    pub fn set_firewalled(&self, from: HostId, to: HostId, is_firewalled: bool) {
        self.inner().links.entry((from, to)).or_default().is_firewalled = is_firewalled;
    }

    /// Restores all links.
    pub fn heal(&self) {
        let mut inner = self.inner();
        inner.links.values_mut().for_each(|link| link.is_cut = false);
        inner.lost.clear();
    }

    /// Changes the network conditions.
    pub fn change(&self, conditions: NetworkConditions) {
        self.inner().conditions = conditions;
    }

    /// Determines whether and when a message arrives.
    pub fn fate(&self, from: HostId, to: HostId, what: &'static str) -> MessageFate {
        // A host that has just crashed sends nothing.
        let can_send = self.listens(from);
        self.draw(from, to, what, can_send)
    }

    /// Determines whether and when a connection reset arrives. The host's operating system sends it for a crashed process.
    pub fn reset(&self, from: HostId, to: HostId) -> MessageFate {
        let can_send = !self.inner().powered_off.contains(&from);
        self.draw(from, to, "reset", can_send)
    }

    fn draw(&self, from: HostId, to: HostId, what: &'static str, can_send: bool) -> MessageFate {
        let mut inner = self.inner();
        let listens = inner.inboxes.contains_key(&to);
        let Inner { conditions, rng, links, powered_off, busy_until, stalls, .. } = &mut *inner;
        let line = conditions.line(from, to);
        // Within a site, a router reports a machine that is off.
        let is_silent = line.is_some() && powered_off.contains(&to);
        let queue = line.and_then(|line| busy_until.get(&line)).map_or(Duration::ZERO, |until| until.saturating_sub(now()));
        let link = links.entry((from, to)).or_default();
        link.messages += 1;
        let delay = conditions.delay(rng, from, to);
        let stall: Duration = line.iter().flat_map(|(from, to)| [from, to]).filter_map(|cluster| stalls.get(cluster)).sum();
        let at = now() + queue.min(QUEUE_MAX) + stall + delay;
        let is_rejected = link.is_firewalled && !SERVER_MESSAGES.contains(&what);
        let fate = if !can_send || link.is_cut || is_silent {
            MessageFate::Lost
        } else if !listens || is_rejected {
            link.is_open = false;
            MessageFate::Refused(at)
        } else if rng.permille(conditions.loss_permille) {
            // Retransmitted by TCP after a while.
            MessageFate::Arrives(at + Duration::from_millis(rng.between(200, 900)))
        } else {
            link.is_open = true;
            MessageFate::Arrives(at)
        };
        drop(inner);
        trace::message(from, to, what, &fate);
        fate
    }

    /// Reports whether a connection from one host to another was open. Without one, a lost request was never sent.
    fn was_open(&self, from: HostId, to: HostId) -> bool {
        self.inner().links.get(&(from, to)).is_some_and(|link| link.is_open)
    }

    fn mark_closed(&self, from: HostId, to: HostId) {
        self.inner().links.entry((from, to)).or_default().is_open = false;
    }

    /// Sends a request and waits for the response, at most for `timeout`.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn call(&self, from: HostId, to: HostId, request: Request, timeout: Duration) -> Result<Reply, CallError> {
        let was_open = self.was_open(from, to);
        let what = request.name();
        let at = match self.fate(from, to, what) {
            MessageFate::Arrives(at) => at,
            MessageFate::Refused(at) => {
                until(at).await;
                return Err(CallError::NotSent("connection refused"));
            }
            MessageFate::Lost => {
                tokio::time::sleep(if was_open { timeout } else { CONNECT.min(timeout) }).await;
                self.mark_closed(from, to);
                return Err(if was_open { CallError::Unknown("no response in time") } else { CallError::NotSent("no connection in time") });
            }
        };
        let (tx, rx) = oneshot::channel();
        let responder = ResponseSender { net: self.clone(), from: to, to: from, tx };
        let sent = {
            let inner = self.inner();
            inner.inboxes.get(&to).is_some_and(|inbox| inbox.send(Delivery { at, request, responder }).is_ok())
        };
        if !sent {
            return Err(CallError::NotSent("connection refused"));
        }
        match tokio::time::timeout(timeout, rx).await {
            Ok(Ok((at, reply))) => {
                until(at).await;
                Ok(reply)
            }
            Ok(Err(_)) => Err(CallError::Unknown("the connection was reset")),
            Err(_) => {
                self.mark_closed(from, to);
                Err(CallError::Unknown("no response in time"))
            }
        }
    }

    /// Passes `request` to `to` at the time `at`, and waits for the response. Returns `None` if the connection is reset.
    pub async fn deliver(&self, from: HostId, to: HostId, at: Duration, request: Request) -> Option<Reply> {
        let (tx, rx) = oneshot::channel();
        let responder = ResponseSender { net: self.clone(), from: to, to: from, tx };
        let inbox = self.inner().inboxes.get(&to).cloned()?;
        inbox.send(Delivery { at, request, responder }).ok()?;
        drop(inbox);
        let Ok((at, reply)) = rx.await else {
            let MessageFate::Arrives(at) = self.reset(to, from) else { return std::future::pending().await };
            until(at).await;
            return None;
        };
        until(at).await;
        Some(reply)
    }

    /// Opens a connection: sends `request` without waiting for the response. Returns false if no process listens there.
    pub fn open(&self, from: HostId, to: HostId, at: Duration, request: Request) -> bool {
        let (tx, _) = oneshot::channel();
        let responder = ResponseSender { net: self.clone(), from: to, to: from, tx };
        self.inner().inboxes.get(&to).is_some_and(|inbox| inbox.send(Delivery { at, request, responder }).is_ok())
    }
}
