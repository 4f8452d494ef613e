//! Synchronous replication by quorum commit: a write is *confirmed* once any other member of the in-sync list has committed it, and a
//! promotion consults all members but one. Both groups overlap, so the loss of one site loses no confirmed write.
//!
//! Performance and DR replication have a list each. Until a write is confirmed in both, it does not leave the cluster:
//!
//! | Exit | Waits in |
//! | --- | --- |
//! | the response to the write, and to each read of its rows | [`SyncGate::confirm`] |
//! | that response, at the secondary that has forwarded the write | [`SyncGate::delegate_confirmation`] |
//! | an external task | [`DurabilityGate::confirm_task`] |
//! | log shipping to a secondary that could not confirm it | [`SyncGate::until_shippable`] |
//!
//! The reasons are in docs/contributing/adr.

mod confirmed_view;
mod delegation;
mod in_sync;
mod policy;
mod primary_lease;
mod responses;
mod staleness;
mod unconfirmed;
mod withdrawal;
mod writes;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use arc_swap::Guard;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::timeout;

pub use in_sync::InSyncTracker;
pub use policy::SyncPolicy;
pub use primary_lease::Urgency;
pub use withdrawal::Withdrawal;

use crate::base::{DurabilityGate, LogMark, NodeContext, RowValue, VersionedValue};
use coffer_rules::{Confirmation, Durability, LogState};
use coffer_shipping::{ReplicationHandle, Shipment};
use coffer_state_machine::WalLog;
use coffer_types::WalIndex;
use confirmed_view::RecentViews;
use primary_lease::Supervision;
use unconfirmed::UnconfirmedRows;

/// Time limit for a confirmation, after which the confirmation is waived.
const LENIENT_TIMEOUT: Duration = Duration::from_secs(2);
/// Time limit at `sync-strict`, after which the request fails. Covers a failover within the secondary.
const STRICT_TIMEOUT: Duration = Duration::from_secs(5);
/// Acknowledgements wake a waiter at once. It polls for changes of roles and settings.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The gate of one node.
pub struct SyncGate {
    pub(in crate::set) ctx: Arc<NodeContext>,
    pub(in crate::set) supervision: Supervision,
    policy: RowValue<SyncPolicy>,
    logs: [(ReplicationHandle, Mutex<LogProgress>); 2],
    recent_views: Mutex<RecentViews>,
    /// When this node last applied a shared row, by its own clock. At first, when it started.
    record_received_ms: AtomicU64,
}

/// Progress of one log in one generation.
#[derive(Debug, Default)]
pub struct LogProgress {
    set: String,
    /// The last generation in which this cluster was the DR primary. Between two of them, its log may have been replaced by a shorter one
    /// of the same performance generation.
    dr_generation: u64,
    pub confirmed: LogMark,
    /// Circuit breaker: after a timeout, nothing waits until a secondary that streams has this record.
    stalled_at: Option<WalIndex>,
    is_streaming: bool,
    unconfirmed: UnconfirmedRows,
}

impl LogProgress {
    pub fn has(&self, mark: LogMark) -> bool {
        self.confirmed.generation == mark.generation && self.confirmed.wal >= mark.wal
    }

    pub fn is_stalled(&self) -> bool {
        self.stalled_at.is_some()
    }

    pub fn is_in_sync(&self) -> bool {
        self.is_streaming && !self.is_stalled()
    }

    /// The time to wait for a confirmation at `level`; `None` if none is expected.
    fn time_limit(&self, level: Durability) -> Option<Duration> {
        match level {
            _ if self.is_stalled() => None,
            Durability::Async if !self.is_streaming => None,
            Durability::Async | Durability::Sync => Some(LENIENT_TIMEOUT),
            Durability::SyncStrict => Some(STRICT_TIMEOUT),
        }
    }
}

impl SyncGate {
    /// Creates the gate for the streams of performance and DR replication, and connects it to `ctx`.
    pub fn new(ctx: Arc<NodeContext>, streams: [ReplicationHandle; 2]) -> Arc<Self> {
        let policy = RowValue::new(&ctx.caches, "replication settings", SyncPolicy::rows());
        let logs = streams.map(|streams| (streams, Mutex::default()));
        let record_received_ms = AtomicU64::new(ctx.now().0);
        let recent_views = Mutex::default();
        let gate = Arc::new(Self { ctx, supervision: Supervision::default(), policy, logs, recent_views, record_received_ms });
        gate.ctx.set_gate(&(gate.clone() as Arc<dyn DurabilityGate>));
        gate
    }

    /// The settings, and the stored state of both logs.
    pub fn policy(&self) -> Guard<Arc<VersionedValue<SyncPolicy>>> {
        self.policy.get(|| SyncPolicy::read(&mut self.ctx.begin().ok()?).ok())
    }

    /// Returns the progress of `log`, with all acknowledgements so far.
    pub(in crate::set) fn progress(&self, log: WalLog) -> MutexGuard<'_, LogProgress> {
        let (streams, progress) = &self.logs[log as usize];
        let mut progress = progress.lock();
        let policy = self.policy();
        let dr_generation = policy.log(WalLog::Dr).watermark.generation;
        let policy = policy.log(log);
        let stored = policy.watermark.mark();
        let is_same_generation = progress.set == policy.watermark.set && progress.confirmed.generation == stored.generation;
        if !is_same_generation || progress.dr_generation != dr_generation {
            *progress = LogProgress { set: policy.watermark.set.clone(), dr_generation, confirmed: stored, ..LogProgress::default() };
        }
        progress.confirmed = progress.confirmed.max(stored);
        progress.is_streaming = false;
        if !policy.has_begun {
            return progress;
        }
        let acks = policy.in_sync_members.iter().filter_map(|id| streams.acknowledgement(id));
        for ack in acks.filter(|ack| ack.is_complete && ack.generation == stored.generation) {
            progress.confirmed.wal = progress.confirmed.wal.max(ack.wal);
            if ack.is_streaming {
                progress.is_streaming = true;
                progress.stalled_at.take_if(|stalled_at| ack.wal >= *stalled_at);
            }
        }
        if log == WalLog::Performance {
            self.recent_views.lock().release_before(progress.confirmed);
        }
        progress
    }

    /// Returns the records of `log` that may leave this cluster at `level`.
    fn confirmation(&self, log: WalLog, level: Durability) -> Confirmation {
        let is_unprotected = self.policy().log(log).is_unprotected();
        let reliance = self.reliance(log);
        let progress = self.progress(log);
        LogState { is_unprotected, confirmed: progress.confirmed.wal, is_stalled: progress.is_stalled(), reliance }.confirmation(level)
    }

    /// Waits until `outcome` returns a value.
    pub(in crate::set) async fn until<T>(&self, log: WalLog, outcome: impl Fn() -> Option<T> + Send + Sync) -> T {
        let mut acks = self.logs[log as usize].0.watch_acknowledgements();
        loop {
            if let Some(outcome) = outcome() {
                return outcome;
            }
            // Either way, the state is checked again.
            let _ = timeout(POLL_INTERVAL, acks.changed()).await;
        }
    }

    /// Waits until `is_confirmed`. Returns false if no secondary is in sync.
    async fn wait(&self, log: WalLog, level: Durability, is_confirmed: impl Fn() -> bool + Send + Sync) -> bool {
        let is_done = || self.policy().log(log).is_unprotected() || is_confirmed();
        if is_done() {
            return true;
        }
        let is_waived = || level == Durability::Sync && self.confirmation(log, level) == Confirmation::Waived;
        let settled = || self.until(log, || (is_done() || is_waived()).then_some(()));
        let time_limit = self.progress(log).time_limit(level);
        if let Some(limit) = time_limit
            && timeout(limit, settled()).await.is_err()
        {
            self.progress(log).stalled_at.get_or_insert(self.ctx.store.positions().of(log).wal);
        }
        if level == Durability::Sync && self.confirmation(log, level).is_required() {
            // The failover group waives the confirmation once it has removed the candidates. The caller handles a timeout.
            let _ = timeout(STRICT_TIMEOUT, settled()).await;
        }
        is_done()
    }

    /// Reports whether a request at `level` fails if `mark` is not confirmed.
    fn must_confirm(&self, log: WalLog, level: Durability, mark: Option<LogMark>) -> bool {
        self.confirmation(log, level).is_required() || self.is_superseded(log, mark)
    }

    /// Reports whether this cluster has become the primary again since `mark`, which a failover may have lost. A waiver
    /// covers only the present generation.
    fn is_superseded(&self, log: WalLog, mark: Option<LogMark>) -> bool {
        let policy = self.policy();
        policy.config.has_in_sync_list() && mark.is_some_and(|mark| mark.generation.0 != policy.log(log).watermark.generation)
    }

    /// Waits until `mark` is confirmed. Returns false if no secondary is in sync.
    pub(in crate::set) async fn wait_for(&self, log: WalLog, level: Durability, mark: LogMark) -> bool {
        self.wait(log, level, || self.progress(log).has(mark)).await
    }

    /// Waits until the secondary `id` may receive `shipment` of `log`.
    pub async fn until_shippable(&self, log: WalLog, id: &str, shipment: Shipment) {
        // A promoted DR secondary must have everything that clients of performance secondaries have read.
        if log == WalLog::Performance {
            self.until(WalLog::Dr, || self.may_ship(WalLog::Dr, shipment.dr_wal).then_some(())).await;
        }
        // A member of the in-sync list confirms a record by committing it.
        let confirms = || self.policy().log(log).in_sync_members.contains(id);
        self.until(log, || (confirms() || self.may_ship(log, shipment.wal)).then_some(())).await;
    }

    /// Reports whether the record `wal` may be shipped to a secondary that doesn't confirm it.
    fn may_ship(&self, log: WalLog, wal: WalIndex) -> bool {
        let policy = self.policy();
        if !policy.is_loaded {
            return false;
        }
        let level = policy.config.durability;
        if level == Durability::Async || policy.log(log).own_end(&*self.ctx.store.reader(), log).is_none() {
            return true;
        }
        match self.confirmation(log, level) {
            // A demoted primary gets no more confirmations, and no timeout would end the wait.
            Confirmation::Awaited(_) if !policy.log(log).is_primary => true,
            confirmation => confirmation.releases(wal),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::keys;
    use crate::set::record::HighWatermark;
    use crate::testing::TestCore;

    #[tokio::test]
    async fn a_stall_does_not_outlive_a_dr_failover() {
        let test = TestCore::new(&[]).await;
        let gate = &test.core.replication().gate;
        let store_dr_watermark = async |generation, wal| {
            let watermark = HighWatermark { generation, wal, ..HighWatermark::default() };
            let stored = test.node.context.write(|txn| {
                txn.put_json(keys::high_watermark(WalLog::Dr), &watermark);
                Ok(())
            });
            stored.await.unwrap();
        };
        store_dr_watermark(1, 5).await;
        gate.progress(WalLog::Performance).stalled_at = Some(WalIndex(7));

        store_dr_watermark(1, 6).await;
        assert!(gate.progress(WalLog::Performance).is_stalled());

        // Another cluster was the DR primary in generation 2, and may lack record 7.
        store_dr_watermark(3, 6).await;
        assert!(!gate.progress(WalLog::Performance).is_stalled());
    }
}
