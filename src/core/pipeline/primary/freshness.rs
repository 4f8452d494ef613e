//! Reads that the primary confirms: a secondary requests the primary's position, as a standby requests the read index, and waits until it
//! has applied it. One message serves all requests that wait. The same message keeps a secondary within `max_staleness`.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use serde_json::{Map, json};
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};

use crate::base::{ActiveNodeService, BackgroundTask, RequestError, StartError, keys};
use crate::pipeline::Pipeline;
use crate::pipeline::durability::is_operational;
use crate::pipeline::portable::REFRESH_INTERVAL;
use crate::replication::{PrimaryWriteRequest, PrimaryWriteResponse};
use coffer_sdk::{EngineError, Request};
use coffer_state_machine::SyncState;
use coffer_types::limits::FAILOVER_WAIT_MAX;
use coffer_types::{Position, Scope, object};

pub(in crate::pipeline) const CONSISTENCY_HEADER: &str = "x-coffer-consistency";
/// Path of the internal message.
pub(super) const READ_INDEX: &str = "sys/internal/replication/read-index";

const STALE: &str = "coffer_replication_stale";
const TICK: Duration = Duration::from_millis(500);
/// Confirmations within `max_staleness`. Each costs a log entry, from which standbys learn of it.
const REFRESHES: u32 = 8;

/// The primary's generation and position, or the reason why they are unknown.
type ReadIndex = Result<(u64, Position), String>;

/// Single flight for the primary's read index.
#[derive(Debug, Default)]
pub struct ReadIndexRounds {
    started: AtomicU64,
    /// The number and result of the last round that has finished.
    last: Mutex<Option<(u64, ReadIndex)>>,
}

impl ReadIndexRounds {
    /// Returns the result of a round that began after this call.
    async fn next(&self, round: impl Future<Output = ReadIndex>) -> ReadIndex {
        let earlier = self.started.load(Ordering::SeqCst);
        let mut last = self.last.lock().await;
        if let Some((_, result)) = last.as_ref().filter(|(number, _)| *number > earlier) {
            return result.clone();
        }
        let number = self.started.fetch_add(1, Ordering::SeqCst) + 1;
        last.insert((number, round.await)).1.clone()
    }
}

impl Pipeline {
    /// Checks that this cluster's shared data is as recent as the settings and the request demand.
    pub(in crate::pipeline) async fn check_freshness(&self, request: &Request) -> Result<(), EngineError> {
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

    pub(in crate::pipeline) async fn catch_up_with_primary(&self) -> Result<(), String> {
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

    async fn request_read_index(&self) -> ReadIndex {
        let response = self.primary.send(PrimaryWriteRequest::of_cluster(String::new(), READ_INDEX, Map::new())).await;
        let response = response.map_err(|_| "it is unreachable")?;
        let generation = response.data.and_then(|data| data.get("generation")?.as_u64());
        Ok((generation.ok_or("it runs an earlier version")?, response.position))
    }

    /// Responds to a secondary. `None` if another node or cluster must respond.
    pub(super) async fn read_index_for_secondary(&self) -> Option<PrimaryWriteResponse> {
        self.gate.confirm_primacy().await.ok()?;
        self.context.raft.read_barrier().await.ok()?;
        let view = self.context.store.reader();
        let is_current = view.role().is_primary() && view.capabilities().shared_writes && !self.context.are_writes_paused(Scope::Shared);
        let data = is_current.then(|| object(json!({ "generation": view.role().generation().0 })))?;
        self.respond_to_secondary(Ok::<_, RequestError>(Some(data)))
    }

    /// Stores that the shared data is current, if the last confirmation is getting old. A primary does so too, for the loss of its
    /// lease or role.
    async fn refresh(&self) -> Result<(), String> {
        let of_limit = self.gate.policy().config.max_staleness().map(|limit| limit / REFRESHES);
        let has_portable_rows = self.context.store.role().set().is_some() && self.uses_portable_rows();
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
    pipeline: Arc<Pipeline>,
    task: BackgroundTask,
}

impl FreshnessService {
    /// Creates the service. It does nothing until it is started.
    pub fn new(pipeline: Arc<Pipeline>) -> Self {
        Self { pipeline, task: BackgroundTask::default() }
    }
}

#[async_trait]
impl ActiveNodeService for FreshnessService {
    fn name(&self) -> &'static str {
        "freshness"
    }

    async fn start(&self) -> Result<(), StartError> {
        let pipeline = self.pipeline.clone();
        self.task.start(async move {
            let mut was_stale = false;
            loop {
                let reason = pipeline.refresh().await.err();
                let is_stale = pipeline.gate.staleness().is_some();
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
