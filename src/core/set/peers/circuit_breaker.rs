//! Circuit breaker for shared writes that a secondary forwards to its primary.
//!
//! A request that cannot reach the primary first waits, because another node may be taking over. After the duration of a failover, the
//! breaker opens: requests fail immediately, and one task tries to reach the primary until that succeeds.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::base::NodeContext;
use crate::base::outage::outlasts_failover;
use crate::set::protocol::{PrimaryContact, Upstream};
use coffer_shipping::ReplicationHandle;

/// Interval of attempts to reach the primary while the breaker is open.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The circuit breaker.
pub struct PrimaryCircuitBreaker {
    context: Arc<NodeContext>,
    upstream: Arc<dyn Upstream>,
    streams: ReplicationHandle,
    state: Mutex<State>,
}

struct State {
    /// Current addresses of the primary. Results for other ones are ignored.
    contact: watch::Receiver<Option<PrimaryContact>>,
    /// When a request first failed to reach the primary.
    lost: Option<Instant>,
    given_up: Option<GivenUp>,
}

impl State {
    fn forget(&mut self) {
        self.lost = None;
        self.given_up = None;
    }
}

struct GivenUp {
    why: String,
    /// Number of links at that time. A new link proves that a primary can be reached again.
    link_count: u64,
}

impl PrimaryCircuitBreaker {
    /// A closed circuit breaker.
    pub fn new(
        context: Arc<NodeContext>,
        upstream: Arc<dyn Upstream>,
        streams: ReplicationHandle,
        contact: watch::Receiver<Option<PrimaryContact>>,
    ) -> Arc<Self> {
        Arc::new(Self { context, upstream, streams, state: Mutex::new(State { contact, lost: None, given_up: None }) })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        let mut state = self.state.lock();
        if state.contact.has_changed().unwrap_or(false) {
            state.contact.mark_unchanged();
            state.forget();
        }
        state
    }

    /// The reason why requests fail immediately; `None` while the breaker is closed.
    pub fn open_reason(&self) -> Option<String> {
        let link_count = self.streams.link_count();
        let mut state = self.state();
        if state.given_up.as_ref().is_some_and(|given_up| given_up.link_count != link_count) {
            state.forget();
        }
        state.given_up.as_ref().map(|given_up| given_up.why.clone())
    }

    /// Returns the time of the first request that failed to reach the primary.
    #[cfg(test)]
    pub fn lost_since(&self) -> Option<Instant> {
        self.state().lost
    }

    /// Waits until this cluster follows another primary, or none.
    pub async fn primary_changed(&self) {
        let mut contact = self.state().contact.clone();
        let before = contact.borrow().as_ref().map(|contact| contact.cluster_addrs.clone()).unwrap_or_default();
        let is_another = |contact: &PrimaryContact| !contact.cluster_addrs.iter().any(|addr| before.contains(addr));
        // An error means that the node is stopping.
        let _ = contact.wait_for(|contact| contact.as_ref().is_none_or(is_another)).await;
    }

    /// Closes the breaker after a successful request.
    pub fn record_success(&self) {
        self.state().forget();
    }

    /// Records that a request failed to reach the primary. Returns whether the breaker is open, so that the request should not wait.
    pub fn record_failure(self: &Arc<Self>, why: &str) -> bool {
        let since = self.state().lost.get_or_insert_with(Instant::now).elapsed();
        if !outlasts_failover(Some(since)) && !outlasts_failover(self.streams.disconnected_for()) {
            return false;
        }
        let given_up = GivenUp { why: why.to_owned(), link_count: self.streams.link_count() };
        let is_first = self.state().given_up.replace(given_up).is_none();
        if is_first {
            tracing::warn!(why, "the primary cannot be reached, rejecting shared writes until it can");
            tokio::spawn(self.clone().look());
        }
        true
    }

    /// Tries to reach the primary until that succeeds or is no longer needed.
    async fn look(self: Arc<Self>) {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let is_wanted = self.context.store.role().is_secondary() && self.context.raft.status().borrow().is_leader;
            if !is_wanted || self.open_reason().is_none() {
                break;
            }
            if let Ok(()) = self.upstream.find_primary().await {
                tracing::info!("the primary can be reached again");
                if self.streams.disconnected_for().is_some() {
                    self.streams.reconnect();
                }
                break;
            }
        }
        self.record_success();
    }
}
