//! Expiration worker: revokes expired leases and tokens on the active node. It reads the expiration queue from storage, the earliest entry
//! first, and holds nothing in memory.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::StreamExt as _;
use tokio::sync::Mutex;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::LeaseManager;
use super::sweep::{ExpirationEntry, ExpiringItem};
use crate::access::lockout;
use crate::base::{ActiveNodeService, StartError, keys};
use coffer_barrier::BarrierError;
use coffer_sdk::EngineError;
use coffer_sites::Action;
use coffer_types::{Scope, Timestamp};

/// Number of queue entries that are read at once.
const PAGE: usize = 256;
/// Number of tokens that one transaction sweeps.
const TOKENS_AT_ONCE: usize = 4;
/// Number of concurrent transactions that sweep tokens.
const SWEEPS_AT_ONCE: usize = 4;
/// Number of concurrent lease revocations.
const LEASES_AT_ONCE: usize = 16;
/// Longest pause between runs: the maximum delay of an expiration if no write wakes the worker.
pub(super) const PAUSE_MAX: Duration = Duration::from_secs(1);
/// Shortest pause between runs.
const PAUSE_MIN: Duration = Duration::from_millis(20);

/// Running worker.
type Running = (CancellationToken, JoinHandle<()>);

/// Revokes expired leases and tokens.
pub struct ExpirationWorker {
    leases: Arc<LeaseManager>,
    running: Mutex<Option<Running>>,
}

impl std::fmt::Debug for ExpirationWorker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ExpirationWorker")
    }
}

impl ExpirationWorker {
    /// Creates a worker without starting it.
    pub fn new(leases: Arc<LeaseManager>) -> Self {
        Self { leases, running: Mutex::new(None) }
    }
}

#[async_trait]
impl ActiveNodeService for ExpirationWorker {
    fn name(&self) -> &'static str {
        "leases"
    }

    async fn start(&self) -> Result<(), StartError> {
        // A secondary that is being filled can't store tokens yet. The keys are generated with the first token.
        if self.leases.ctx.store.capabilities().may_write(Scope::Local) {
            self.leases.tokens.ensure_keys().await.map_err(|error| StartError::new(self.name(), error))?;
        }
        let mut running = self.running.lock().await;
        if running.is_none() {
            let stop = CancellationToken::new();
            let task = tokio::spawn(run(self.leases.clone(), stop.clone()));
            *running = Some((stop, task));
        }
        Ok(())
    }

    async fn stop(&self) {
        self.leases.abort_tasks();
        let running = self.running.lock().await.take();
        if let Some((stop, task)) = running {
            stop.cancel();
            // Aborting is safe: a transaction is committed completely or not at all.
            task.abort();
            let _ = task.await;
        }
    }
}

async fn run(leases: Arc<LeaseManager>, stop: CancellationToken) {
    while !stop.is_cancelled() {
        let pause = match leases.run_once().await {
            Ok(pause) => pause,
            Err(error) => {
                tracing::warn!(%error, "failed to process the expiration queue");
                PAUSE_MAX
            }
        };
        let sleep = async {
            // Pause, so that the writes of this run don't wake the worker immediately.
            tokio::time::sleep(pause.min(PAUSE_MIN)).await;
            tokio::select! {
                () = tokio::time::sleep(pause.saturating_sub(PAUSE_MIN)) => {}
                () = leases.head.due_soon() => {}
            }
        };
        tokio::select! {
            () = stop.cancelled() => return,
            () = sleep => {}
        }
    }
}

impl LeaseManager {
    /// Processes all due entries. Returns the time until the next one.
    ///
    /// # Errors
    /// If this node can't read or write now.
    pub(crate) async fn run_once(self: &Arc<Self>) -> Result<Duration, EngineError> {
        if self.ctx.permits(Action::ExpireLeases, Scope::Local).is_err() {
            return Ok(PAUSE_MAX);
        }
        let now = self.ctx.now();
        let pause_until =
            |next: Option<u64>| next.map_or(PAUSE_MAX, |next| Duration::from_millis(next - now.0).clamp(PAUSE_MIN, PAUSE_MAX));
        let earliest_ms = match self.head.earliest_ms(&self.ctx)? {
            Some(earliest_ms) if earliest_ms <= now.0 => earliest_ms,
            later => return Ok(pause_until(later)),
        };
        let (all, is_full) = self.first_entries(earliest_ms, now)?;
        let next = all.iter().find(|due| due.at_ms > now.0).map(|due| due.at_ms);
        let due: Vec<ExpirationEntry> = all.into_iter().filter(|due| due.at_ms <= now.0).collect();
        let (tokens, leases): (Vec<ExpirationEntry>, Vec<ExpirationEntry>) =
            due.into_iter().partition(|due| !matches!(due.what, ExpiringItem::Lease(_) | ExpiringItem::Intent(_)));
        let was_busy = !tokens.is_empty() || !leases.is_empty();
        // Process them concurrently, so that a slow engine doesn't delay other leases, and many tokens don't delay leases.
        let sweeps: Vec<_> = tokens.chunks(TOKENS_AT_ONCE).map(|some| self.sweep_tokens(some, now)).collect();
        let revocations: Vec<_> = leases.iter().map(|due| self.sweep_one_lease(due)).collect();
        // A failure must not stop the others, which may be due for the first time.
        let all_of = |first: Result<(), EngineError>, next| async move { first.and(next) };
        let (tokens, leases) = tokio::join!(
            futures::stream::iter(sweeps).buffer_unordered(SWEEPS_AT_ONCE).fold(Ok(()), all_of),
            futures::stream::iter(revocations).buffer_unordered(LEASES_AT_ONCE).fold(Ok(()), all_of),
        );
        tokens.and(leases)?;
        if was_busy || is_full && next.is_none() {
            return Ok(Duration::ZERO);
        }
        Ok(pause_until(next))
    }

    /// Returns the earliest entries of the queue, and whether there may be more. While the cluster is held, skips due leases.
    fn first_entries(&self, earliest_ms: u64, now: Timestamp) -> Result<(Vec<ExpirationEntry>, bool), EngineError> {
        let (is_held, reader) = (self.ctx.is_held()?, self.ctx.store.reader());
        let mut after = Some(keys::expiration(earliest_ms, "").path);
        loop {
            let paths = reader.list(&keys::expirations(), after.as_deref(), PAGE).map_err(BarrierError::from)?;
            let is_full = paths.len() == PAGE;
            let is_ready = |entry: &ExpirationEntry| !is_held || entry.at_ms > now.0 || !matches!(entry.what, ExpiringItem::Lease(_));
            let entries: Vec<ExpirationEntry> = paths.iter().filter_map(|path| ExpirationEntry::parse(path)).filter(is_ready).collect();
            if !entries.is_empty() || !is_full {
                return Ok((entries, is_full));
            }
            after = paths.last().cloned();
        }
    }

    async fn sweep_one_lease(self: &Arc<Self>, due: &ExpirationEntry) -> Result<(), EngineError> {
        let swept = match &due.what {
            ExpiringItem::Lease(id) => self.sweep_lease(due, id).await,
            ExpiringItem::Intent(id) => self.settle_abandoned_task(due, id).await,
            _ => return Ok(()),
        };
        match swept {
            Err(EngineError::Barrier(BarrierError::Damaged(row))) => {
                tracing::error!(?row, "failed to read a lease");
                self.postpone(due).await.map_err(EngineError::from)
            }
            other => other,
        }
    }

    /// Runs one step for each of these tokens in one transaction. After a conflict, the next run repeats it.
    async fn sweep_tokens(&self, some: &[ExpirationEntry], now: Timestamp) -> Result<(), EngineError> {
        let mut txn = self.begin()?;
        for due in some {
            if txn.is_half_full() {
                break;
            }
            let swept = match &due.what {
                ExpiringItem::Token(key) => self.sweep_token(&mut txn, due, key, now),
                ExpiringItem::Lockout(name) => lockout::sweep(&mut txn, name, &due.row, now),
                ExpiringItem::Activation(token) => {
                    txn.delete(keys::activation(token));
                    txn.delete(due.row.clone());
                    Ok(())
                }
                ExpiringItem::Lease(_) | ExpiringItem::Intent(_) => continue,
            };
            match swept {
                Err(BarrierError::Damaged(row)) => {
                    tracing::error!(?row, "failed to read a token");
                    return self.postpone(due).await.map_err(EngineError::from);
                }
                other => other?,
            }
        }
        self.ctx.commit(txn, now).await.map(|_| ()).map_err(EngineError::from)
    }
}
