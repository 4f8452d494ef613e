//! Expiration worker: revokes expired leases and tokens on the active node. Only the keys of overdue entries are in memory.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until};

use super::backlog::{Backlog, Batch, Lane};
use super::lookup::{LeaseRecord, find};
use super::queue_reader::PAUSE_MAX;
use super::sweep::{ExpirationEntry, ExpiringItem, SweepCursor};
use super::{LeaseManager, metrics};
use crate::access::lockout;
use crate::base::portable::is_portable;
use crate::base::{ActiveNodeService, BackgroundTask, DerivedState as _, StartError, keys};
use coffer_barrier::{BarrierError, Txn};
use coffer_rules::Action;
use coffer_sdk::EngineError;
use coffer_state_machine::SyncState;
use coffer_types::{RowKey, Scope, Timestamp};

/// Shortest pause between reads of the queue that have reached its end.
const PAUSE_MIN: Duration = Duration::from_millis(20);

/// Revokes expired leases and tokens.
#[derive(Debug)]
pub struct ExpirationWorker {
    leases: Arc<LeaseManager>,
    task: BackgroundTask,
}

impl ExpirationWorker {
    /// Creates a worker without starting it.
    pub fn new(leases: Arc<LeaseManager>) -> Self {
        Self { leases, task: BackgroundTask::default() }
    }

    /// Processes entries until none is due.
    #[cfg(test)]
    pub(crate) async fn drain(&self) {
        let dispatcher = Dispatcher::new(self.leases.clone());
        let mut backlog = Backlog::default();
        for _ in 0..10_000 {
            let pause = dispatcher.fill(&mut backlog).unwrap();
            let batches = dispatcher.start_batches(&mut backlog);
            if batches.is_empty() && !pause.is_zero() {
                return;
            }
            for batch in batches {
                dispatcher.process(&batch).await.unwrap();
                dispatcher.finish(&mut backlog, batch);
            }
        }
        panic!("entries stay due");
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
        let leases = self.leases.clone();
        self.task.start(async move {
            tokio::join!(Dispatcher::new(leases.clone()).run(), leases.watch_portable_tokens(), leases.watch_expiry_hold());
        });
        Ok(())
    }

    async fn stop(&self) {
        self.leases.abort_tasks();
        self.task.stop().await;
        self.leases.rewind_queues();
        self.leases.token_watch.invalidate_all();
        metrics::backlog(0);
    }
}

impl LeaseManager {
    fn rewind_queues(&self) {
        self.queues.iter().for_each(|queue| queue.invalidate_all());
    }
}

/// Moves due entries to the backlog, and from there to workers.
struct Dispatcher {
    leases: Arc<LeaseManager>,
    /// Of tokens whose sweep takes several steps, by their queue entries.
    cursors: Mutex<HashMap<RowKey, SweepCursor>>,
    /// Whether portable entries were left to the primary. They are read again after a promotion.
    has_skipped: AtomicBool,
}

impl Dispatcher {
    fn new(leases: Arc<LeaseManager>) -> Self {
        leases.rewind_queues();
        Self { leases, cursors: Mutex::default(), has_skipped: AtomicBool::new(false) }
    }

    async fn run(self) {
        let mut backlog = Backlog::default();
        let mut workers = FuturesUnordered::new();
        loop {
            let pause = self.fill(&mut backlog).unwrap_or_else(|error| {
                tracing::warn!(%error, "failed to read the expiration queue");
                self.leases.rewind_queues();
                PAUSE_MAX
            });
            metrics::backlog(backlog.len());
            let mut next_read = std::pin::pin!(self.until_next_read(pause));
            loop {
                workers.extend(self.start_batches(&mut backlog).into_iter().map(|batch| self.work(batch)));
                tokio::select! {
                    () = &mut next_read => break,
                    Some(batch) = workers.next() => self.finish(&mut backlog, batch),
                }
            }
        }
    }

    async fn until_next_read(&self, pause: Duration) {
        if pause.is_zero() {
            return tokio::task::yield_now().await;
        }
        let deadline = Instant::now() + pause;
        sleep(PAUSE_MIN).await;
        tokio::select! {
            () = sleep_until(deadline) => {}
            () = self.leases.queues[0].due_soon() => {}
            () = self.leases.queues[1].due_soon() => {}
        }
    }

    /// Adds due entries to `backlog`. Returns the time until the next one.
    fn fill(&self, backlog: &mut Backlog) -> Result<Duration, EngineError> {
        if self.leases.ctx.store.capabilities().shared_writes && self.has_skipped.swap(false, Ordering::Relaxed) {
            self.leases.rewind_queues();
        }
        // Entries of a wrong future would hold up the due ones in their lanes.
        if self.leases.ctx.is_clock_in_doubt() {
            return Ok(PAUSE_MAX);
        }
        let mut pause = PAUSE_MAX;
        for queue in &self.leases.queues {
            let due = queue.read_due(&self.leases.ctx)?;
            let mut txn = self.leases.begin()?;
            for entry in due.rows.iter().filter_map(|row| ExpirationEntry::parse(&row.path)) {
                let lane = lane_of(&mut txn, &entry.what);
                if self.is_responsible(&lane, &entry.row) {
                    backlog.push(lane, entry.row);
                }
            }
            pause = pause.min(due.pause);
        }
        Ok(pause)
    }

    fn start_batches(&self, backlog: &mut Backlog) -> Vec<Batch> {
        let ctx = &self.leases.ctx;
        if ctx.permits(Action::ExpireLeases, Scope::Local).is_err() {
            return Vec::new();
        }
        let is_held = ctx.is_held().unwrap_or(true);
        backlog.start_batches(|lane| {
            let revokes_secrets = matches!(lane, Lane::Leases(_) | Lane::PortableLeases { .. });
            is_held && revokes_secrets || lane.is_portable() && !self.may_change_portable_rows()
        })
    }

    fn may_change_portable_rows(&self) -> bool {
        let ctx = &self.leases.ctx;
        let is_in_service = match ctx.store.role().sync() {
            Some(sync) => sync == SyncState::Streaming,
            None => ctx.permits(Action::AcceptWrite, Scope::Shared).is_ok(),
        };
        is_in_service && self.leases.check_membership().is_ok()
    }

    /// A secondary processes only those portable entries that are its own leases.
    fn is_responsible(&self, lane: &Lane, row: &RowKey) -> bool {
        let LeaseManager { ctx, mounts, .. } = &*self.leases;
        let is_responsible = match lane {
            _ if row.scope == Scope::Local || ctx.store.capabilities().shared_writes => true,
            Lane::PortableLeases { mount_id, owner } => {
                !mounts.is_gone(mount_id) && ctx.sites().is_ok_and(|sites| sites.own_id() == *owner)
            }
            _ => false,
        };
        self.has_skipped.fetch_or(!is_responsible, Ordering::Relaxed);
        is_responsible
    }

    /// An entry is left after a conflict or an error, and until the last step of a sweep.
    fn finish(&self, backlog: &mut Backlog, batch: Batch) {
        let lane = batch.lane.clone();
        backlog.finish(batch, |row| {
            let is_left = !matches!(self.leases.ctx.store.get(row), Ok(None)) && self.is_responsible(&lane, row);
            if !is_left {
                self.cursors.lock().remove(row);
            }
            is_left
        });
    }

    async fn work(&self, batch: Batch) -> Batch {
        if let Err(error) = self.process(&batch).await {
            tracing::warn!(%error, "failed to process the expiration queue");
            sleep(PAUSE_MAX).await;
        }
        batch
    }

    async fn process(&self, batch: &Batch) -> Result<(), EngineError> {
        let entries: Vec<ExpirationEntry> = batch.rows.iter().filter_map(|row| ExpirationEntry::parse(&row.path)).collect();
        let Some(entry) = entries.first().filter(|entry| self.is_responsible(&batch.lane, &entry.row)) else { return Ok(()) };
        // After a jump of the clock, a token would look renewed, and lose its entry.
        let now = self.leases.ctx.now();
        if entries.iter().any(|entry| entry.at_ms > now.0) || self.leases.ctx.is_clock_in_doubt() {
            sleep(PAUSE_MAX).await;
            return Ok(());
        }
        let swept = match (&batch.lane, &entry.what) {
            (Lane::PortableLeases { owner, .. }, _) if self.leases.awaits_owner(owner, entry.at_ms)? => {
                if self.leases.begin()?.exists(&entry.row)? {
                    sleep(PAUSE_MAX).await;
                }
                Ok(())
            }
            (_, ExpiringItem::RemainingLeases(key)) => self.leases.sweep_remaining_leases(entry, key).await,
            (Lane::Leases(mount_id) | Lane::PortableLeases { mount_id, .. }, ExpiringItem::Lease(id)) => {
                let _worker = self.leases.workers.acquire(mount_id, id).await;
                self.leases.sweep_lease(entry, id).await
            }
            (_, ExpiringItem::Intent(id)) => self.leases.settle_abandoned_task(entry, id).await,
            _ => return self.sweep_tokens(&entries, now).await,
        };
        match swept {
            Err(EngineError::Barrier(BarrierError::Damaged(row))) => {
                tracing::error!(?row, "failed to read a lease");
                Ok(self.leases.postpone(entry).await?)
            }
            other => other,
        }
    }

    /// Runs one step for each of these tokens in one transaction.
    async fn sweep_tokens(&self, entries: &[ExpirationEntry], now: Timestamp) -> Result<(), EngineError> {
        let mut txn = self.leases.begin()?;
        for due in entries {
            if txn.is_half_full() {
                break;
            }
            let swept = match &due.what {
                ExpiringItem::Token(key) => {
                    self.leases.sweep_token(&mut txn, due, key, self.cursors.lock().entry(due.row.clone()).or_default(), now)
                }
                ExpiringItem::Lockout(name) => lockout::sweep(&mut txn, name, &due.row, now),
                ExpiringItem::Activation(token) => {
                    txn.delete(keys::activation(token));
                    txn.delete(due.row.clone());
                    Ok(())
                }
                ExpiringItem::Login(id) => {
                    txn.delete(keys::login_salt(id));
                    txn.delete(due.row.clone());
                    Ok(())
                }
                ExpiringItem::Lease(_) | ExpiringItem::RemainingLeases(_) | ExpiringItem::Intent(_) => continue,
            };
            match swept {
                Err(BarrierError::Damaged(row)) => {
                    tracing::error!(?row, "failed to read a token");
                    return Ok(self.leases.postpone(due).await?);
                }
                other => other?,
            }
        }
        self.leases.settle(txn, now).await
    }
}

/// Entries whose row is missing or damaged share a lane without a mount.
fn lane_of(txn: &mut Txn, item: &ExpiringItem) -> Lane {
    match item {
        ExpiringItem::Lease(id) => match find(txn, id) {
            Ok(Some(LeaseRecord::Secret(lease))) if is_portable(id) => {
                Lane::PortableLeases { mount_id: lease.mount_id, owner: lease.owner }
            }
            Ok(Some(LeaseRecord::Secret(lease))) => Lane::Leases(lease.mount_id),
            _ => Lane::Leases(String::new()),
        },
        ExpiringItem::Token(key) if is_portable(key) => Lane::PortableTokens,
        ExpiringItem::Login(_) => Lane::PortableTokens,
        ExpiringItem::Intent(id) if is_portable(id) => Lane::PortableCleanup,
        ExpiringItem::RemainingLeases(key) if is_portable(key) => Lane::Tasks(String::new()),
        ExpiringItem::RemainingLeases(_) => Lane::PortableCleanup,
        ExpiringItem::Intent(id) => Lane::Tasks(LeaseManager::mount_of_task(txn, id).unwrap_or_default()),
        ExpiringItem::Token(_) | ExpiringItem::Lockout(_) | ExpiringItem::Activation(_) => Lane::Tokens,
    }
}
