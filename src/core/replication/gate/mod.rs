//! Synchronous replication by quorum commit: a write is *confirmed* once any other member of the in-sync list has committed it, and a
//! promotion consults all members but one. Both groups overlap, so the loss of one site loses no confirmed write.
//!
//! Performance and DR replication have a list each. Until a write is confirmed in both, it does not leave the cluster:
//!
//! | Exit | Waits in |
//! | --- | --- |
//! | the response to the write, and to each read of its rows | [`SyncGate::confirm`] |
//! | an external task | [`DurabilityGate::confirm_task`](crate::base::DurabilityGate::confirm_task) |
//! | log shipping to a secondary that could not confirm it | [`SyncGate::until_shippable`] |
//!
//! The reasons are in docs/adr.

#[cfg(test)]
mod election_model;
mod in_sync;
mod lease;
#[cfg(test)]
mod model;
mod policy;
mod responses;
mod staleness;
mod unconfirmed;
mod withdrawal;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use arc_swap::Guard;
use async_trait::async_trait;
use futures::future::BoxFuture;
use tokio::time::timeout;

pub use in_sync::InSyncTracker;
pub use policy::SyncPolicy;

use crate::base::{Durability, DurabilityGate, Footprint, LogMark, NodeContext, RowValue, VersionedValue};
use coffer_replication::{ReplicationHandle, Shipment};
use coffer_sdk::EngineError;
use coffer_state_machine::WalLog;
use coffer_types::{MountId, Scope, WalIndex};
use lease::Supervision;
use responses::UNCONFIRMED;
use unconfirmed::UnconfirmedRows;

/// Time limit for a confirmation, after which the cluster continues alone.
const LENIENT_TIMEOUT: Duration = Duration::from_secs(2);
/// Time limit at `sync-strict`, after which the request fails. Covers a failover within the secondary.
const STRICT_TIMEOUT: Duration = Duration::from_secs(5);
/// Acknowledgements wake a waiter at once. It polls for changes of roles and settings.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The gate of one node.
pub struct SyncGate {
    pub(in crate::replication) ctx: Arc<NodeContext>,
    pub(in crate::replication) supervision: Supervision,
    policy: RowValue<SyncPolicy>,
    logs: [(ReplicationHandle, Mutex<LogProgress>); 2],
}

/// Progress of one log in one generation.
#[derive(Debug, Default)]
pub struct LogProgress {
    set: String,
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
}

impl SyncGate {
    /// Creates the gate for the streams of performance and DR replication, and connects it to `ctx`.
    pub fn new(ctx: Arc<NodeContext>, streams: [ReplicationHandle; 2]) -> Arc<Self> {
        let policy = RowValue::new(&ctx.caches, "replication settings", SyncPolicy::rows());
        let gate =
            Arc::new(Self { ctx, supervision: Supervision::default(), policy, logs: streams.map(|streams| (streams, Mutex::default())) });
        gate.ctx.set_gate(&(gate.clone() as Arc<dyn DurabilityGate>));
        gate
    }

    /// The settings, and the stored state of both logs.
    pub fn policy(&self) -> Guard<Arc<VersionedValue<SyncPolicy>>> {
        self.policy.get(|| SyncPolicy::read(&mut self.ctx.begin().ok()?).ok())
    }

    /// Returns the progress of `log`, with all acknowledgements so far.
    pub(in crate::replication) fn progress(&self, log: WalLog) -> MutexGuard<'_, LogProgress> {
        let (streams, progress) = &self.logs[log as usize];
        let (mut progress, policy) = (progress.lock().unwrap_or_else(PoisonError::into_inner), self.policy());
        let (policy, stored) = (policy.log(log), policy.log(log).watermark.mark());
        if progress.set != policy.watermark.set || progress.confirmed.generation != stored.generation {
            *progress = LogProgress { set: policy.watermark.set.clone(), confirmed: stored, ..LogProgress::default() };
        }
        (progress.confirmed, progress.is_streaming) = (progress.confirmed.max(stored), false);
        let acks = policy.voters.iter().filter_map(|id| streams.acknowledgement(id));
        for ack in acks.filter(|ack| ack.is_complete && ack.generation == stored.generation && policy.has_begun) {
            progress.confirmed.wal = progress.confirmed.wal.max(ack.wal);
            progress.is_streaming |= ack.is_streaming;
            progress.stalled_at.take_if(|at| ack.is_streaming && ack.wal >= *at);
        }
        progress
    }

    /// Waits until `outcome` returns a value.
    pub(in crate::replication) async fn until<T>(&self, log: WalLog, outcome: impl Fn() -> Option<T> + Send + Sync) -> T {
        let mut acks = self.logs[log as usize].0.watch_acknowledgements();
        loop {
            if let Some(outcome) = outcome() {
                return outcome;
            }
            // Either way, the state is checked again.
            let _ = timeout(POLL_INTERVAL, acks.changed()).await;
        }
    }

    /// Waits until `holds`. Returns false if no secondary is in sync.
    async fn wait(&self, log: WalLog, level: Durability, holds: impl Fn() -> bool + Send + Sync) -> bool {
        let is_done = || self.policy().log(log).is_unprotected() || holds();
        if is_done() {
            return true;
        }
        let is_released = || level == Durability::Sync && self.supervision.is_alone(log);
        let is_settled = || (is_done() || is_released()).then_some(());
        let is_hopeless = if level == Durability::Async { !self.progress(log).is_in_sync() } else { self.progress(log).is_stalled() };
        let limit = if level == Durability::SyncStrict { STRICT_TIMEOUT } else { LENIENT_TIMEOUT };
        if !is_hopeless && timeout(limit, self.until(log, is_settled)).await.is_err() {
            self.progress(log).stalled_at.get_or_insert(self.ctx.store.positions().of(log).wal);
        }
        if level == Durability::Sync && self.is_relied_on(log) {
            // The failover group must remove the candidates first.
            let _ = timeout(STRICT_TIMEOUT, self.until(log, is_settled)).await;
        }
        is_done()
    }

    /// Reports whether a request at `level` fails without a confirmation in `log`.
    fn needs_confirmation(&self, log: WalLog, level: Durability) -> bool {
        level == Durability::SyncStrict || self.is_relied_on(log)
    }

    /// Reports whether this cluster has become the primary again since `mark`, which a failover may have lost. A permission to continue
    /// alone covers only the present generation.
    fn is_superseded(&self, log: WalLog, mark: Option<LogMark>) -> bool {
        let policy = self.policy();
        policy.config.has_in_sync_list() && mark.is_some_and(|mark| mark.generation.0 != policy.log(log).watermark.generation)
    }

    /// Reports whether the set's level lets unconfirmed rows of `log` leave the cluster now.
    fn continues_alone(&self, log: WalLog, progress: &LogProgress) -> bool {
        (progress.is_stalled() || self.supervision.is_alone(log)) && !self.needs_confirmation(log, self.policy().config.durability)
    }

    /// Waits briefly for the lease, which a new primary or active node gets within a few round trips.
    async fn check_lease(&self, scope: Scope) -> Result<(), EngineError> {
        let leased = timeout(LENIENT_TIMEOUT, self.until(WalLog::Performance, || (!self.lacks_lease(scope)).then_some(())));
        leased.await.map_err(|_| EngineError::Unavailable(format!("the write was refused: {}", self.lease_error())))
    }

    /// Waits until `mark` is confirmed. Returns false if no secondary is in sync.
    pub(in crate::replication) async fn wait_for(&self, log: WalLog, level: Durability, mark: LogMark) -> bool {
        self.wait(log, level, || self.progress(log).has(mark)).await
    }

    /// Waits until the secondary `id` may receive `shipment` of `log`.
    pub async fn until_shippable(&self, log: WalLog, id: &str, shipment: Shipment) {
        let may_leave = |log, wal, receiver: Option<&str>| {
            let policy = self.policy();
            let (level, of_log) = (policy.config.durability, policy.log(log));
            if level == Durability::Async || of_log.is_unprotected() || receiver.is_some_and(|id| of_log.voters.contains(id)) {
                return policy.is_loaded;
            }
            let (is_own, progress) = (of_log.own_end(&*self.ctx.store.reader(), log).is_some(), self.progress(log));
            !is_own
                || progress.confirmed.wal >= wal
                || self.continues_alone(log, &progress)
                || !of_log.is_primary && !self.needs_confirmation(log, level)
        };
        // A promoted DR secondary must have everything that clients of performance secondaries have read.
        if log == WalLog::Performance {
            self.until(WalLog::Dr, || may_leave(WalLog::Dr, shipment.dr_wal, None).then_some(())).await;
        }
        self.until(log, || may_leave(log, shipment.wal, Some(id)).then_some(())).await;
    }
}

#[async_trait]
impl DurabilityGate for SyncGate {
    async fn admit(&self, scope: Scope, is_strict: bool) -> Result<(), EngineError> {
        self.check_lease(scope).await?;
        if !is_strict {
            return Ok(());
        }
        // The state machine rejects such a write with the better reason, or holds it during a switchover.
        let is_rejected = || !self.ctx.store.capabilities().may_write(scope);
        if scope == Scope::Shared && !self.policy().has_voters(scope) && !is_rejected() {
            return Err(refusal(Durability::SyncStrict, "unfiltered"));
        }
        for &log in WalLog::of_scope(scope) {
            let is_primary = self.policy().log(log).is_primary;
            if is_primary && !self.wait(log, Durability::SyncStrict, || self.progress(log).is_in_sync() || is_rejected()).await {
                return Err(refusal(Durability::SyncStrict, log.name()));
            }
        }
        Ok(())
    }

    async fn confirm_task(&self, scope: Scope, is_critical: bool) -> Result<(), EngineError> {
        self.check_lease(scope).await?;
        if is_critical {
            self.confirm_ownership(scope).await?;
        }
        let requested = Footprint::current().map(|footprint| footprint.state().level);
        let level = self.policy().config.durability.max(requested.unwrap_or_default());
        for &log in WalLog::of_scope(scope).iter().filter(|_| is_critical || level > Durability::Async) {
            let Some(end) = LogMark::end_of(&*self.ctx.store.reader(), log) else { continue };
            if !self.wait_for(log, level, end).await && (self.needs_confirmation(log, level) || self.is_superseded(log, Some(end))) {
                return Err(refusal(level, log.name()));
            }
        }
        Ok(())
    }

    async fn confirm_ownership(&self, scope: Scope) -> Result<(), EngineError> {
        self.ask_group_for_ownership(scope).await
    }

    fn may_be_replaced(&self, scope: Scope) -> bool {
        self.lacks_lease(scope)
    }

    async fn is_replicated(&self, scope: Scope) -> bool {
        for &log in WalLog::of_scope(scope) {
            let Some(end) = LogMark::end_of(&*self.ctx.store.reader(), log) else { continue };
            let policy = self.policy();
            let is_sole_survivor = policy.log(log).voters == policy.log(log).absent_voters;
            if !self.wait_for(log, Durability::Async, end).await && !is_sole_survivor {
                return false;
            }
        }
        true
    }

    async fn write_confirmed(&self, mount: &MountId, write: BoxFuture<'_, Result<(), EngineError>>) -> Result<(), EngineError> {
        let Some(footprint) = self.footprint(Durability::Async)? else { return write.await };
        footprint.raise(self.policy().config.durability_of(mount.as_str()));
        Footprint::scope(Some(footprint.clone()), write).await?;
        self.confirm(&footprint).await.map(drop).map_err(|error| EngineError::Unavailable(error.to_string()))
    }

    fn is_refusing(&self, scope: Scope) -> bool {
        let policy = self.policy();
        let is_behind = |log: &WalLog| !policy.log(*log).voters.is_empty() && !self.progress(*log).is_in_sync();
        policy.config.is_strict() && WalLog::of_scope(scope).iter().any(is_behind) || self.lacks_lease(scope)
    }
}

fn refusal(level: Durability, kind: &str) -> EngineError {
    metrics::counter!(UNCONFIRMED, "outcome" => "refused").increment(1);
    EngineError::Unavailable(format!(
        "the write was refused: durability is {level}, and no {kind} secondary is in sync. Bring one back, or lower the durability at \
         sys/replication/config"
    ))
}
