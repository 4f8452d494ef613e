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

/// Messages on connections that their receiver has opened.
const SERVER_MESSAGES: [&str; 4] = ["response", "appended", "link down", "reset"];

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
        let Inner { conditions, rng, links, .. } = &mut *inner;
        let link = links.entry((from, to)).or_default();
        link.messages += 1;
        let delay = conditions.delay(rng, from, to);
        let at = now() + delay;
        let is_rejected = link.is_firewalled && !SERVER_MESSAGES.contains(&what);
        let fate = if !can_send || link.is_cut {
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

    /// Opens a connection: sends `request` without waiting for the response. Returns false if no process listens there.
    pub fn open(&self, from: HostId, to: HostId, at: Duration, request: Request) -> bool {
        let (tx, _) = oneshot::channel();
        let responder = ResponseSender { net: self.clone(), from: to, to: from, tx };
        self.inner().inboxes.get(&to).is_some_and(|inbox| inbox.send(Delivery { at, request, responder }).is_ok())
    }
}
