//! Sends messages to the primary, and waits until its writes are replicated.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{Either, select};
use tokio::sync::watch;
use tokio::time::Instant;

use super::call::PrimaryCall;
use crate::base::{NodeContext, NodeState, RequestError, prove_sync};
use crate::node::lifecycle::Lifecycle;
use crate::replication::{ForwardError, PrimaryCircuitBreaker, PrimaryWriteRequest, PrimaryWriteResponse, SyncGate, Upstream};
use coffer_state_machine::WalLog;
use coffer_types::limits::{FAILOVER_POLL_INTERVAL, FAILOVER_WAIT_MAX};
use coffer_types::{Position, WalIndex};

/// Connection of a secondary to its primary, for requests.
pub struct PrimaryForwarder {
    /// Store and log of the node.
    pub context: Arc<NodeContext>,
    /// State of the node.
    pub lifecycle: Arc<Lifecycle>,
    /// Sends the messages.
    pub upstream: Arc<dyn Upstream>,
    /// Fails requests immediately while the primary is unreachable.
    pub circuit_breaker: Arc<PrimaryCircuitBreaker>,
    /// WAL index up to which shared writes are applied on this node.
    pub applied: watch::Receiver<WalIndex>,
    /// Knows of automatic failovers.
    pub gate: Arc<SyncGate>,
    /// Maximum time to wait until a write is replicated.
    pub wal_wait: Duration,
}

prove_sync!(PrimaryForwarder: context, lifecycle, upstream, circuit_breaker, applied, gate, wal_wait);

impl PrimaryForwarder {
    /// Sends a call, which no other node can repeat.
    pub async fn call(&self, call: &PrimaryCall) -> Result<PrimaryWriteResponse, RequestError> {
        let may_restart = false;
        self.forward(call.encode(), may_restart).await
    }

    /// Returns the response of the primary. Waits during a failover of the primary, unless the primary has been unreachable for longer or
    /// rejects this cluster. If another node or this cluster must run the request by now, the request starts again, if it `may_restart`:
    /// not after a use of its token was consumed.
    pub async fn forward(&self, message: PrimaryWriteRequest, may_restart: bool) -> Result<PrimaryWriteResponse, RequestError> {
        let readonly = |reason: &str| format!("cannot write to readonly storage: {reason}");
        let failed = |text: String, may_have_happened: bool| Err(RequestError::UpstreamUnreachable { text, may_have_happened });
        if let Some(reason) = self.circuit_breaker.open_reason() {
            return failed(readonly(&format!("the primary has been unreachable for a while: {reason}")), false);
        }
        let deadline = Instant::now() + FAILOVER_WAIT_MAX;
        loop {
            let reason = match self.send_once(message.clone()).await {
                Ok(response) => {
                    self.circuit_breaker.record_success();
                    return Ok(response);
                }
                Err(error @ ForwardError::Unknown(_)) => return failed(format!("the write was forwarded to the primary: {error}"), true),
                Err(ForwardError::Refused(reason)) => {
                    return failed(readonly(&format!("the primary rejects this secondary: {reason}")), false);
                }
                Err(ForwardError::NoActive) => {
                    "this secondary has no address of its primary: set it with secondary/update-primary".to_owned()
                }
                Err(ForwardError::Unreachable(reason)) => format!("the primary is unreachable: {reason}"),
            };
            let is_late = self.circuit_breaker.record_failure(&reason) || Instant::now() >= deadline;
            if self.lifecycle.node_state() != NodeState::Active || !self.context.store.role().is_secondary() {
                self.circuit_breaker.record_success();
                return if may_restart { Err(RequestError::NoActive) } else { failed(readonly(&reason), false) };
            }
            if is_late {
                return failed(readonly(&reason), false);
            }
            tokio::time::sleep(FAILOVER_POLL_INTERVAL).await;
        }
    }

    /// Stops waiting for a primary that an automatic failover has replaced: its connection may take longer to time out. After a switchover,
    /// the former primary still responds.
    async fn send_once(&self, message: PrimaryWriteRequest) -> Result<PrimaryWriteResponse, ForwardError> {
        let Some(failovers) = self.gate.failover_count() else { return self.upstream.to_primary(message).await };
        // Boxed to keep the future of all other requests small.
        let replaced = Box::pin(async {
            self.circuit_breaker.primary_changed().await;
            while self.gate.failover_count() <= Some(failovers) {
                tokio::time::sleep(FAILOVER_POLL_INTERVAL).await;
            }
        });
        match select(self.upstream.to_primary(message), replaced).await {
            Either::Left((result, _)) => result,
            Either::Right(_) => Err(ForwardError::Unknown("the primary has failed, and another site has replaced it".to_owned())),
        }
    }

    /// Waits until the shared history of this cluster reaches `position`. Returns false after a timeout, or if the history diverged, as in a
    /// cluster that was promoted.
    pub async fn wait_until_replicated(&self, position: Position) -> bool {
        self.wait_until_applied(position.wal).await && self.has_passed(position)
    }

    /// Waits until the shared writes up to `index` are applied. Returns false after a timeout.
    pub async fn wait_until_applied(&self, index: WalIndex) -> bool {
        let mut applied = self.applied.clone();
        let reached = async {
            while self.context.store.positions().performance.wal < index {
                if applied.changed().await.is_err() {
                    return;
                }
            }
        };
        let _ = tokio::time::timeout(self.wal_wait, reached).await;
        self.context.store.positions().performance.wal >= index
    }

    fn has_passed(&self, position: Position) -> bool {
        let store = &self.context.store;
        let current = store.positions().performance;
        // The positions of a filtered copy are not those of its primary.
        current.is_filtered()
            || current == position
            || matches!(store.position_at(WalLog::Performance, position.wal), Ok(Some(stored)) if stored == position)
    }
}
