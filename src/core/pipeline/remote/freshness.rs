//! Reads that the primary confirms: a secondary requests the primary's position, as a standby requests the read index, and waits until it
//! has applied it. One message serves all requests that wait. The same message keeps a secondary within `max_staleness`.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};

use super::call::{PrimaryCall, ReadIndex, parse_response};
use super::forwarder::PrimaryForwarder;
use super::sites::Sites;
use crate::access::token::TokenStore;
use crate::base::{ActiveNodeService, BackgroundTask, NodeContext, RequestError, StartError, keys, prove_sync};
use crate::node::lifecycle::Lifecycle;
use crate::pipeline::prepare::path_rules::is_operational;
use crate::replication::SyncGate;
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
type RoundResult = Result<(u64, Position), String>;

/// Single flight for the primary's read index.
#[derive(Debug, Default)]
pub struct ReadIndexRounds {
    started: AtomicU64,
    /// The number and result of the last round that has finished.
    last: Mutex<Option<(u64, RoundResult)>>,
}

impl ReadIndexRounds {
    /// Returns the result of a round that began after this call.
    async fn next(&self, round: impl Future<Output = RoundResult>) -> RoundResult {
        let earlier = self.started.load(Ordering::SeqCst);
        let mut last = self.last.lock().await;
        if let Some((_, result)) = last.as_ref().filter(|(number, _)| *number > earlier) {
            return result.clone();
        }
        let number = self.started.fetch_add(1, Ordering::SeqCst) + 1;
        last.insert((number, round.await)).1.clone()
    }
}

/// Establishes that this site has all acknowledged writes.
pub struct Freshness {
    pub context: Arc<NodeContext>,
    pub lifecycle: Arc<Lifecycle>,
    pub tokens: Arc<TokenStore>,
    pub gate: Arc<SyncGate>,
    pub primary: Arc<PrimaryForwarder>,
    pub sites: Arc<Sites>,
    pub read_index_rounds: ReadIndexRounds,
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
        let role = self.context.store.role();
        if !role.is_secondary() {
            if !role.may_write(Scope::Shared) {
                return Err("this primary is demoted or replaced".to_owned());
            }
            if self.context.are_writes_paused(Scope::Shared) {
                return Err("it has returned from an outage, and waits for its secondaries".to_owned());
            }
            return self.gate.confirm_primacy().await;
        }
        let round = timeout(FAILOVER_WAIT_MAX, self.read_index_rounds.next(self.request_read_index()));
        let (generation, position) = round.await.map_err(|_| "it does not respond")??;
        let is_applied = self.primary.wait_until_replicated(position).await;
        let role = self.context.store.role();
        let is_current = is_applied && role.sync() == Some(SyncState::Streaming) && role.generation().0 == generation;
        if is_current { Ok(()) } else { Err("this cluster is still catching up".to_owned()) }
    }

    async fn request_read_index(&self) -> RoundResult {
        let response = self.primary.call(&PrimaryCall::ReadIndex).await.map_err(|_| "it is unreachable")?;
        let ReadIndex { generation } = parse_response(&response).ok_or("it runs an earlier version")?;
        Ok((generation, response.position))
    }

    /// On the primary: confirms that its position covers all acknowledged writes.
    pub async fn read_index_for_secondary(&self) -> Result<ReadIndex, RequestError> {
        self.gate.confirm_primacy().await.map_err(|_| RequestError::NoActive)?;
        self.context.raft.read_barrier().await.map_err(|_| RequestError::NoActive)?;
        let view = self.context.store.reader();
        let is_current = view.role().is_primary() && view.capabilities().shared_writes && !self.context.are_writes_paused(Scope::Shared);
        if is_current { Ok(ReadIndex { generation: view.role().generation().0 }) } else { Err(RequestError::NoActive) }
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
        self.catch_up_with_primary().await?;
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

/// Keeps the cluster within `max_staleness` while its primary responds.
pub struct FreshnessService {
    freshness: Arc<Freshness>,
    task: BackgroundTask,
}

impl FreshnessService {
    /// Creates the service. It does nothing until it is started.
    pub fn new(freshness: Arc<Freshness>) -> Self {
        Self { freshness, task: BackgroundTask::default() }
    }
}

#[async_trait]
impl ActiveNodeService for FreshnessService {
    fn name(&self) -> &'static str {
        "freshness"
    }

    async fn start(&self) -> Result<(), StartError> {
        let freshness = self.freshness.clone();
        self.task.start(async move {
            let mut was_stale = false;
            loop {
                let reason = freshness.refresh().await.err();
                let is_stale = freshness.gate.staleness().is_some();
                metrics::gauge!(STALE).set(f64::from(is_stale));
                match (std::mem::replace(&mut was_stale, is_stale), is_stale) {
                    (false, true) => tracing::warn!(reason, "shared data is older than max_staleness, refusing requests"),
                    (true, false) => tracing::info!("shared data is current again"),
                    _ => {}
                }
                sleep(TICK).await;
            }
        });
        Ok(())
    }

    async fn stop(&self) {
        self.task.stop().await;
        metrics::gauge!(STALE).set(f64::NAN);
    }
}
