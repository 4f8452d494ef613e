//! Sends messages to the primary, and waits until its writes are replicated.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{Either, select, try_join};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::call::{GetMissingSites, PrimaryCall, Replied};
use super::sites::CURRENT_AGE_MAX;
use crate::base::{Footprint, MissingSites, NodeContext, NodeState, RequestError, WaitCause, WaitTimer, prove_sync};
use crate::node::lifecycle::Lifecycle;
use crate::set::{
    Call as _, CallError, Delivery, ForwardError, Offer, PrimaryCircuitBreaker, PrimaryWriteRequest, PrimaryWriteResponse, SyncGate,
    Upstream, Urgency,
};
use coffer_rules::{Delegation, GroupState};
use coffer_sdk::Caller;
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
    /// Sends a call of this cluster.
    pub async fn call<C: PrimaryCall>(&self, call: &C) -> Result<Replied<C::Reply>, CallError> {
        C::decode_reply(self.exchange(call.encode(), C::DELIVERY).await?)
    }

    /// Sends a call that the primary runs only if the token of `caller` is valid there. Its request may start again, as in [`Self::forward`].
    pub async fn call_for<C: PrimaryCall>(&self, caller: &Caller, call: &C) -> Result<Replied<C::Reply>, RequestError> {
        let may_restart = true;
        let response = self.exchange(call.encode().for_caller(caller), C::DELIVERY).await;
        response.and_then(C::decode_reply).map_err(|error| self.request_error(error, may_restart))
    }

    /// Sends a commit. If it changes a lease, this site also proves that no failover has replaced the primary.
    pub(super) async fn commit<C: PrimaryCall>(&self, call: &C, needs_confirmation: bool) -> Result<Replied<C::Reply>, CallError> {
        if !needs_confirmation {
            return self.call(call).await;
        }
        let _wait = WaitTimer::start(WaitCause::OtherSites);
        let (response, group) = self.send_reading_group(self.with_offer(call.encode()), C::DELIVERY, Urgency::Request).await?;
        C::decode_reply(self.confirm(response, group.as_ref()).await?)
    }

    /// Returns the response of the primary to a client's write. If another node or this cluster must run the request by now, the request
    /// starts again, if it `may_restart`: not after a use of its token was consumed.
    pub async fn forward(&self, message: PrimaryWriteRequest, may_restart: bool) -> Result<PrimaryWriteResponse, RequestError> {
        self.exchange(message, Delivery::AtMostOnce).await.map_err(|error| self.request_error(error, may_restart))
    }

    fn request_error(&self, error: CallError, may_restart: bool) -> RequestError {
        match error {
            CallError::NotSent(_) if may_restart && !self.is_active_secondary() => RequestError::NoActive,
            CallError::NotSent(text) => RequestError::UpstreamUnreachable { text, may_have_happened: false },
            CallError::Unknown(text) => RequestError::UpstreamUnreachable { text, may_have_happened: true },
            CallError::Rejected(error) => error.into(),
        }
    }

    fn is_active_secondary(&self) -> bool {
        self.lifecycle.node_state() == NodeState::Active && self.context.store.role().is_secondary()
    }

    /// Returns the response of the primary, once it may reach a client.
    async fn exchange(&self, message: PrimaryWriteRequest, delivery: Delivery) -> Result<PrimaryWriteResponse, CallError> {
        let _wait = WaitTimer::start(WaitCause::OtherSites);
        let response = self.send(self.with_offer(message), delivery).await?;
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
        delivery: Delivery,
        urgency: Urgency,
    ) -> Result<(PrimaryWriteResponse, Option<GroupState>), CallError> {
        let proves_primacy = self.gate.can_read_group();
        message.offer.proves_primacy = proves_primacy;
        let group = async { Ok(if proves_primacy { self.gate.read_group(urgency).await.ok() } else { None }) };
        try_join(self.send(message, delivery), group).await
    }

    /// Confirms a delegated write by this site's own copy. If that is late or fenced, the present primary confirms the write instead.
    async fn confirm(&self, mut response: PrimaryWriteResponse, group: Option<&GroupState>) -> Result<PrimaryWriteResponse, CallError> {
        let Some(delegation) = response.delegation.take() else { return Ok(response) };
        let is_confirmed = self.confirm_by_copy(&delegation, group, self.wal_wait).await;
        metrics::counter!(DELEGATED, "confirmed_by" => if is_confirmed { "secondary" } else { "primary" }).increment(1);
        if is_confirmed {
            return Ok(response);
        }
        if let Some(warnings) = Box::pin(self.confirm_by_primary(&delegation)).await {
            response.warnings.extend(warnings);
            return Ok(response);
        }
        // After a leadership transfer, this node can't call the primary, but it gets the record from the next active node.
        let has_transferred = self.lifecycle.node_state() != NodeState::Active;
        if has_transferred && Box::pin(self.confirm_by_copy(&delegation, group, FAILOVER_WAIT_MAX)).await {
            return Ok(response);
        }
        Err(CallError::Unknown(UNCONFIRMED.to_owned()))
    }

    async fn confirm_by_copy(&self, delegation: &Delegation, group: Option<&GroupState>, limit: Duration) -> bool {
        let position = delegation.position();
        let has_record = self.wait_at_most(limit, position.wal).await && self.gate.has_record(position);
        has_record && delegation.is_confirmed_by(&self.context.store.role(), group)
    }

    /// Returns the warnings of the confirmation; `None` without one.
    async fn confirm_by_primary(&self, delegation: &Delegation) -> Option<Vec<String>> {
        if self.context.store.role().is_secondary()
            && let Ok(response) = self.send(delegation.encode(), Delegation::DELIVERY).await
        {
            return Delegation::decode_reply(response).ok().map(|replied| replied.warnings);
        }
        // This cluster may have become the primary.
        self.gate.confirm_delegated(delegation).await.ok().map(Vec::from_iter)
    }

    /// Returns the secondaries that lack the record `wal`; `None` if the primary doesn't respond.
    pub async fn missing_sites(&self, wal: Option<WalIndex>) -> Option<MissingSites> {
        let call = GetMissingSites { wal: wal.map(|wal| wal.0) };
        let response = timeout(CURRENT_AGE_MAX, self.deliver(call.encode(), GetMissingSites::DELIVERY)).await.ok()?.ok()?;
        Some(GetMissingSites::decode_reply(response).ok()?.reply)
    }

    /// During a removal, also queries the sites that are late. That takes no further round trip.
    async fn send(&self, message: PrimaryWriteRequest, delivery: Delivery) -> Result<PrimaryWriteResponse, CallError> {
        let Some(footprint) = Footprint::current().filter(|footprint| footprint.state().is_removal) else {
            return self.deliver(message, delivery).await;
        };
        let query = async { Ok(self.missing_sites(None).await) };
        // Boxed to keep the future of all other requests small.
        let (response, missing_sites) = Box::pin(try_join(self.deliver(message, delivery), query)).await?;
        footprint.state().missing_sites = missing_sites;
        Ok(response)
    }

    /// Waits during a failover of the primary, unless the primary has been unreachable for longer or rejects this cluster.
    async fn deliver(&self, message: PrimaryWriteRequest, delivery: Delivery) -> Result<PrimaryWriteResponse, CallError> {
        let not_sent = |reason: &str| Err(CallError::NotSent(format!("cannot write to readonly storage: {reason}")));
        if let Some(reason) = self.circuit_breaker.open_reason() {
            return not_sent(&format!("the primary has been unreachable for a while: {reason}"));
        }
        let deadline = Instant::now() + FAILOVER_WAIT_MAX;
        loop {
            let reason = match self.send_once(message.clone()).await {
                Ok(response) => {
                    self.circuit_breaker.record_success();
                    return Ok(response);
                }
                Err(error @ ForwardError::Unknown(_)) if delivery == Delivery::AtMostOnce => {
                    return Err(CallError::Unknown(format!("the write was forwarded to the primary: {error}")));
                }
                Err(ForwardError::Refused(reason)) => return not_sent(&format!("the primary rejects this secondary: {reason}")),
                Err(ForwardError::NoActive) => {
                    "this secondary has no address of its primary: set it with secondary/update-primary".to_owned()
                }
                Err(ForwardError::Unreachable(reason) | ForwardError::Unknown(reason)) => format!("the primary is unreachable: {reason}"),
            };
            let is_late = self.circuit_breaker.record_failure(&reason) || Instant::now() >= deadline;
            if !self.is_active_secondary() {
                self.circuit_breaker.record_success();
                return not_sent(&reason);
            }
            if is_late {
                return not_sent(&reason);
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
        self.wait_at_most(self.wal_wait, index).await
    }

    async fn wait_at_most(&self, limit: Duration, index: WalIndex) -> bool {
        let _wait = WaitTimer::start(WaitCause::OtherSites);
        let mut applied = self.applied.clone();
        let reached = async {
            while self.context.store.positions().performance.wal < index {
                if applied.changed().await.is_err() {
                    return;
                }
            }
        };
        let _ = timeout(limit, reached).await;
        self.context.store.positions().performance.wal >= index
    }
}
