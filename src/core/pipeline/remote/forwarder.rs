//! Sends messages to the primary, and waits until its writes are replicated.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{Either, select, try_join};
use tokio::sync::watch;
use tokio::time::Instant;

use super::call::PrimaryCall;
use crate::base::{NodeContext, NodeState, RequestError, WaitCause, WaitTimer, prove_sync};
use crate::node::lifecycle::Lifecycle;
use crate::set::{ForwardError, Offer, PrimaryCircuitBreaker, PrimaryWriteRequest, PrimaryWriteResponse, SyncGate, Upstream, Urgency};
use coffer_rules::{Delegation, GroupState};
use coffer_types::limits::{FAILOVER_POLL_INTERVAL, FAILOVER_WAIT_MAX};
use coffer_types::{Position, WalIndex};

const DELEGATED: &str = "coffer_replication_delegated_confirmations_total";
const UNCONFIRMED: &str = "the outcome of the request is not known: the primary has committed the write, but no secondary has confirmed it. It \
                           takes effect once one does, and a failover may lose it. See sys/replication/status";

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
        let _wait = WaitTimer::start(WaitCause::OtherSites);
        let may_restart = false;
        let message = self.with_offer(call.encode());
        let is_lease_change = matches!(call, PrimaryCall::Commit(writes) if writes.needs_confirmation);
        let (response, group) = if is_lease_change {
            self.send_reading_group(message, Urgency::Request).await?
        } else {
            (self.send(message, may_restart).await?, None)
        };
        self.confirm(response, group.as_ref()).await
    }

    /// Returns the response of the primary, once it may reach the client. If another node or this cluster must run the request by now, the
    /// request starts again, if it `may_restart`: not after a use of its token was consumed.
    pub async fn forward(&self, message: PrimaryWriteRequest, may_restart: bool) -> Result<PrimaryWriteResponse, RequestError> {
        let _wait = WaitTimer::start(WaitCause::OtherSites);
        let response = self.send(self.with_offer(message), may_restart).await?;
        self.confirm(response, None).await
    }

    /// Offers to confirm the write, unless this site has a paths filter: its positions are not those of its primary.
    fn with_offer(&self, message: PrimaryWriteRequest) -> PrimaryWriteRequest {
        let confirms = !self.context.store.positions().performance.is_filtered();
        PrimaryWriteRequest { offer: Offer { confirms, proves_primacy: false }, ..message }
    }

    /// Reads the failover group while `message` travels, if this site votes. The primary then needn't.
    pub(super) async fn send_reading_group(
        &self,
        mut message: PrimaryWriteRequest,
        urgency: Urgency,
    ) -> Result<(PrimaryWriteResponse, Option<GroupState>), RequestError> {
        let may_restart = false;
        let proves_primacy = self.gate.can_read_group();
        message.offer.proves_primacy = proves_primacy;
        let group = async { Ok(if proves_primacy { self.gate.read_group(urgency).await.ok() } else { None }) };
        try_join(self.send(message, may_restart), group).await
    }

    /// Confirms a delegated write by this site's own copy. If that is late or fenced, the present primary confirms the write instead.
    async fn confirm(&self, mut response: PrimaryWriteResponse, group: Option<&GroupState>) -> Result<PrimaryWriteResponse, RequestError> {
        let Some(delegation) = response.delegation.take() else { return Ok(response) };
        let position = delegation.position();
        let has_record = self.wait_until_applied(position.wal).await && self.gate.has_record(position);
        let is_confirmed = has_record && delegation.is_confirmed_by(&self.context.store.role(), group);
        metrics::counter!(DELEGATED, "confirmed_by" => if is_confirmed { "secondary" } else { "primary" }).increment(1);
        if !is_confirmed {
            let warnings = Box::pin(self.confirm_by_primary(delegation)).await;
            let unknown = || RequestError::UpstreamUnreachable { text: UNCONFIRMED.to_owned(), may_have_happened: true };
            response.warnings.extend(warnings.ok_or_else(unknown)?);
        }
        Ok(response)
    }

    /// Returns the warnings of the confirmation; `None` without one.
    async fn confirm_by_primary(&self, delegation: Delegation) -> Option<Vec<String>> {
        let may_restart = false;
        if self.context.store.role().is_secondary()
            && let Ok(response) = self.send(PrimaryCall::Confirm(delegation.clone()).encode(), may_restart).await
        {
            return (response.status < 300).then_some(response.warnings);
        }
        // This cluster may have become the primary.
        self.gate.confirm_delegated(&delegation).await.ok().map(Vec::from_iter)
    }

    /// Waits during a failover of the primary, unless the primary has been unreachable for longer or rejects this cluster.
    async fn send(&self, message: PrimaryWriteRequest, may_restart: bool) -> Result<PrimaryWriteResponse, RequestError> {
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
        let _wait = WaitTimer::start(WaitCause::OtherSites);
        // The positions of a filtered copy are not those of its primary.
        let is_filtered = || self.context.store.positions().performance.is_filtered();
        self.wait_until_applied(position.wal).await && (is_filtered() || self.gate.has_record(position))
    }

    /// Waits until the shared writes up to `index` are applied. Returns false after a timeout.
    pub async fn wait_until_applied(&self, index: WalIndex) -> bool {
        let _wait = WaitTimer::start(WaitCause::OtherSites);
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
}
