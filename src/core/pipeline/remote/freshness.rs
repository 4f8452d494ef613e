//! Reads that the primary confirms: a secondary requests the primary's position, as a standby requests the read index, and waits until it
//! has applied it. One message serves all requests that wait. The same message keeps a secondary within `max_staleness`.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::call::{GetReadIndex, PrimaryCall as _, ReadIndex, Replied};
use super::forwarder::PrimaryForwarder;
use super::sites::Sites;
use crate::access::token::TokenStore;
use crate::base::{LoopService, NodeContext, RequestError, Rounds, keys, prove_sync};
use crate::node::lifecycle::Lifecycle;
use crate::pipeline::prepare::path_rules::is_operational;
use crate::set::{Call as _, Offer, SyncGate, Urgency};
use coffer_sdk::{EngineError, Request};
use coffer_state_machine::SyncState;
use coffer_types::limits::FAILOVER_WAIT_MAX;
use coffer_types::{Position, Scope};

pub const CONSISTENCY_HEADER: &str = "x-coffer-consistency";

const STALE: &str = "coffer_replication_stale";
/// Interval at which a site with portable tokens confirms that it is current.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);
const TICK: Duration = Duration::from_millis(500);
/// Confirmations within `max_staleness`. Each costs a log entry, from which standbys learn of it.
const REFRESHES: u32 = 8;

/// The primary's generation and position, or the reason why they are unknown.
pub type RoundResult = Result<(u64, Position), String>;

/// Establishes that this site has all acknowledged writes.
pub struct Freshness {
    pub context: Arc<NodeContext>,
    pub lifecycle: Arc<Lifecycle>,
    pub tokens: Arc<TokenStore>,
    pub gate: Arc<SyncGate>,
    pub primary: Arc<PrimaryForwarder>,
    pub sites: Arc<Sites>,
    pub read_index_rounds: Rounds<RoundResult>,
}

prove_sync!(Freshness: context, lifecycle, tokens, gate, primary, sites, read_index_rounds);

impl Freshness {
    /// Checks that this cluster's shared data is as recent as the settings and the request demand.
    pub async fn check(&self, request: &Request) -> Result<(), EngineError> {
        match request.headers.get(CONSISTENCY_HEADER) {
            Some(values) if values.iter().all(|value| value == "primary") => {
                Box::pin(self.catch_up_with_primary()).await.map_err(|reason| {
                    EngineError::Unavailable(format!("the primary has not confirmed that this cluster is current: {reason}"))
                })
            }
            Some(_) => Err(EngineError::invalid("invalid X-Coffer-Consistency header: its only value is primary")),
            None => match self.gate.staleness() {
                Some(reason) if !is_operational(request.path.as_str()) => Err(EngineError::Unavailable(reason)),
                _ => Ok(()),
            },
        }
    }

    pub async fn catch_up_with_primary(&self) -> Result<(), String> {
        self.catch_up(Urgency::Request).await
    }

    async fn catch_up(&self, urgency: Urgency) -> Result<(), String> {
        let role = self.context.store.role();
        if !role.is_secondary() {
            if !role.may_write(Scope::Shared) {
                return Err("this primary is demoted or replaced".to_owned());
            }
            if self.context.are_writes_paused(Scope::Shared) {
                return Err("it has returned from an outage, and waits for its secondaries".to_owned());
            }
            return self.gate.confirm_primacy(urgency).await;
        }
        let round = Box::pin(self.request_read_index(urgency));
        let round = async { if urgency == Urgency::Request { self.read_index_rounds.join(round).await } else { round.await } };
        let (generation, position) = timeout(FAILOVER_WAIT_MAX, round).await.map_err(|_| "it does not respond")??;
        let is_applied = self.primary.wait_until_replicated(position).await;
        let role = self.context.store.role();
        let is_current = is_applied && role.sync() == Some(SyncState::Streaming) && role.generation().0 == generation;
        if is_current { Ok(()) } else { Err("this cluster is still catching up".to_owned()) }
    }

    async fn request_read_index(&self, urgency: Urgency) -> RoundResult {
        let unreachable = |_| "it is unreachable";
        let call = GetReadIndex { is_background: urgency == Urgency::Background };
        let (response, group) =
            self.primary.send_reading_group(call.encode(), GetReadIndex::DELIVERY, urgency).await.map_err(unreachable)?;
        let Replied { reply: index, position, .. } = GetReadIndex::decode_reply(response).map_err(unreachable)?;
        if index.primacy.is_none_or(|primacy| primacy.holds_in(group.as_ref())) {
            return Ok((index.generation, position));
        }
        // The group may have changed between the two reads. The primary reads it this time.
        let repeated = self.primary.call(&call).await.map_err(unreachable)?;
        Ok((repeated.reply.generation, repeated.position))
    }

    /// On the primary: confirms that its position covers all acknowledged writes, or leaves the read of the group to the secondary.
    pub async fn read_index_for_secondary(&self, call: &GetReadIndex, offer: Offer) -> Result<ReadIndex, RequestError> {
        if !offer.proves_primacy {
            let urgency = if call.is_background { Urgency::Background } else { Urgency::Request };
            self.gate.confirm_primacy(urgency).await.map_err(|_| RequestError::NoActive)?;
        }
        self.context.raft.read_barrier().await.map_err(|_| RequestError::NoActive)?;
        let primacy = self.gate.primacy().map_err(|_| RequestError::NoActive)?.filter(|_| offer.proves_primacy);
        let view = self.context.store.reader();
        let is_current = view.role().is_primary() && view.capabilities().shared_writes && !self.context.are_writes_paused(Scope::Shared);
        let index =
            ReadIndex { generation: view.role().generation().0, primacy, commits_entities: coffer_types::release::COMMITS_ENTITIES };
        if is_current { Ok(index) } else { Err(RequestError::NoActive) }
    }

    /// Stores that the shared data is current, if the last confirmation is getting old. A primary does so too, for the loss of its
    /// lease or role.
    async fn refresh(&self) -> Result<(), String> {
        let of_limit = self.gate.policy().config.max_staleness().map(|limit| limit / REFRESHES);
        let has_portable_rows = self.context.store.role().set().is_some() && self.sites.uses_portable_rows();
        let interval = of_limit.into_iter().chain(has_portable_rows.then_some(REFRESH_INTERVAL)).min();
        let fresh_at = self.gate.policy().fresh_at;
        let now = self.context.now();
        if interval.is_none_or(|interval| Duration::from_millis(now.0.abs_diff(fresh_at.0)) < interval) {
            return Ok(());
        }
        self.catch_up(if interval < Some(REFRESH_INTERVAL) { Urgency::Request } else { Urgency::Background }).await?;
        let stored = self.context.write(|txn| {
            // A DR switchover waits for the end of the DR log.
            if txn.reader().capabilities().local_writes {
                txn.put_json(keys::fresh_at(), &now.0);
            }
            Ok(())
        });
        stored.await.map_err(|error| error.to_string())
    }
}

/// Returns the service that keeps the cluster within `max_staleness` while its primary responds.
pub(crate) fn freshness_checks(freshness: Arc<Freshness>) -> LoopService {
    LoopService::new("freshness", move || run(freshness.clone())).on_stop(|| metrics::gauge!(STALE).set(f64::NAN))
}

async fn run(freshness: Arc<Freshness>) {
    let mut was_stale = false;
    loop {
        let reason = freshness.refresh().await.err();
        let is_stale = freshness.gate.staleness().is_some();
        metrics::gauge!(STALE).set(f64::from(is_stale));
        match (was_stale, is_stale) {
            (false, true) => tracing::warn!(reason, "shared data is older than max_staleness, refusing requests"),
            (true, false) => tracing::info!("shared data is current again"),
            _ => {}
        }
        was_stale = is_stale;
        sleep(TICK).await;
    }
}
