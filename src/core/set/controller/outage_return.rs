//! Prevents split brain after an outage of the whole cluster: a primary accepts no shared writes until it knows whether it was replaced.
//!
//! The check runs when a node becomes active that was neither active nor a standby of an active node within [`OUTAGE_MIN`]. After a
//! failover in a healthy cluster there is such a node; after an outage or a restart of all nodes there is none. The primary waits for its
//! secondaries, which reconnect and report their generation, and queries the primaries that it replaced. A promoted secondary sends a
//! notice (`notify`). Only shared writes wait for this.
//!
//! For DR replication, all writes wait, because the DR secondary takes over all of them. Not here: how a write waits (`core::base::context`).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::{Mutex, MutexGuard};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::Controller;
use crate::base::{ActiveNodeService, StartError, keys};
use crate::node::lifecycle::Lifecycle;
use crate::set::record::SecondaryRecord;
use coffer_state_machine::{PrimaryState, ReplicationRole, WalLog};
use coffer_types::limits::SECONDARIES_MAX;

/// A cluster that had an active node within this time had no outage: no operator promotes another cluster that fast.
const OUTAGE_MIN: Duration = Duration::from_secs(30);
/// Interval of checks while shared writes wait, and afterwards.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// `replication`: behavior of a primary after an outage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OutageReturnConfig {
    /// Time limit for the responses of known clusters; zero disables the check.
    pub wait: Duration,
    /// Whether to accept shared writes if none has responded in time.
    pub writes_after_timeout: bool,
}

impl Default for OutageReturnConfig {
    fn default() -> Self {
        Self { wait: Duration::from_secs(10), writes_after_timeout: true }
    }
}

/// Clusters without a response, and whether shared writes wait for them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingClusters {
    names: Vec<String>,
    is_waiting: bool,
    /// Whether the time limit has passed.
    is_over: bool,
}

/// Runs the check on the active node, before any service that writes shared rows.
pub struct OutageReturnService {
    controller: Arc<Controller>,
    lifecycle: Arc<Lifecycle>,
    options: OutageReturnConfig,
    task: Mutex<Option<JoinHandle<()>>>,
}

impl OutageReturnService {
    /// Creates the service. It does nothing until it is started.
    pub(crate) fn new(controller: Arc<Controller>, lifecycle: Arc<Lifecycle>, options: OutageReturnConfig) -> Self {
        Self { controller, lifecycle, options, task: Mutex::default() }
    }

    fn task(&self) -> MutexGuard<'_, Option<JoinHandle<()>>> {
        self.task.lock()
    }
}

#[async_trait]
impl ActiveNodeService for OutageReturnService {
    fn name(&self) -> &'static str {
        "return"
    }

    async fn start(&self) -> Result<(), StartError> {
        let was_away = self.lifecycle.active_seen_ago().is_none_or(|ago| ago >= OUTAGE_MIN);
        if was_away && !self.options.wait.is_zero() {
            *self.task() = self.controller.check_for_promotions(self.options);
        }
        Ok(())
    }

    async fn stop(&self) {
        let task = self.task().take();
        if let Some(task) = task {
            task.abort();
            let _ = task.await;
        }
        self.controller.ctx.pause_writes(self.controller.log, false);
        *self.controller.returning() = None;
    }
}

impl Controller {
    /// Blocks shared writes and starts the check, if there are clusters that could have replaced this one.
    pub(super) fn check_for_promotions(self: &Arc<Self>, options: OutageReturnConfig) -> Option<JoinHandle<()>> {
        let names = self.pending_clusters();
        if names.is_empty() {
            return None;
        }
        tracing::warn!(?names, "returned from an outage, shared writes wait until these clusters report whether one was promoted");
        self.ctx.pause_writes_for(self.log, options.wait);
        self.responses.is_resumed.store(false, Ordering::Relaxed);
        *self.returning() = Some(PendingClusters { names, is_waiting: true, is_over: false });
        Some(tokio::spawn(self.clone().await_responses(options)))
    }

    fn returning(&self) -> MutexGuard<'_, Option<PendingClusters>> {
        self.responses.pending.lock()
    }

    /// Clusters that could know of a promotion and have not responded since this node became active.
    fn pending_clusters(&self) -> Vec<String> {
        if !matches!(self.site.role(), ReplicationRole::Primary { state: PrimaryState::Active, .. }) {
            return Vec::new();
        }
        let Ok(mut txn) = self.ctx.begin() else { return Vec::new() };
        let mut linked = self.linked();
        let mut responded = self.responded_members().clone();
        if self.gate.has_auto_failover() {
            // Only its stream shows whether a secondary has records that this primary has lost.
            let policy = self.gate.policy();
            responded.retain(|id| !policy.log(self.log).in_sync_members.contains(id));
        }
        linked.extend(responded);
        let mut names = txn.children(&keys::secondaries(self.log), None, SECONDARIES_MAX).unwrap_or_default();
        names.retain(|id| {
            !linked.contains(id) && matches!(SecondaryRecord::read(&mut txn, self.log, id), Ok(Some(record)) if record.was_activated())
        });
        names.extend(self.unacknowledged_primaries());
        names
    }

    /// Secondaries that have a stream and follow this primary.
    pub(super) fn linked(&self) -> BTreeSet<String> {
        self.streams.secondaries().into_iter().filter(|secondary| secondary.is_following).map(|secondary| secondary.id).collect()
    }

    /// Unblocks shared writes once all clusters have responded, or the time limit has passed.
    async fn await_responses(self: Arc<Self>, options: OutageReturnConfig) {
        let began = Instant::now();
        let expected = self.pending_clusters().len();
        let mut is_waiting = true;
        loop {
            let names = self.pending_clusters();
            let is_over = began.elapsed() >= options.wait;
            let set_waits =
                self.log == WalLog::Performance && self.gate.policy().config.waits_after_outage && !self.gate.has_auto_failover();
            let is_resumed = self.responses.is_resumed.load(Ordering::Relaxed);
            let may_time_out = (options.writes_after_timeout && !set_waits) || is_resumed || names.len() < expected;
            let has_timed_out = is_over && may_time_out;
            let may_resume = names.is_empty() || has_timed_out;
            if is_waiting && may_resume {
                is_waiting = false;
                if names.is_empty() {
                    tracing::info!("all known clusters have responded after the outage");
                } else {
                    tracing::warn!(?names, "accepting shared writes, although these clusters have not responded after the outage");
                }
                self.ctx.pause_writes(self.log, false);
            }
            let is_done = names.is_empty();
            *self.returning() = (!is_done).then_some(PendingClusters { names, is_waiting, is_over });
            if is_done {
                return;
            }
            sleep(if is_over { IDLE_POLL_INTERVAL } else { POLL_INTERVAL }).await;
        }
    }

    /// Returns the clusters for which shared writes still wait after the time limit.
    pub fn overdue_clusters(&self) -> Vec<String> {
        self.returning().clone().filter(|pending| pending.is_waiting && pending.is_over).map(|pending| pending.names).unwrap_or_default()
    }

    /// Ends the present wait.
    pub fn resume(&self) {
        self.responses.is_resumed.store(true, Ordering::Relaxed);
        self.ctx.pause_writes(self.log, false);
    }

    /// State and reason for the status.
    pub fn outage_status(&self) -> Option<(&'static str, String)> {
        let PendingClusters { names, is_waiting, .. } = self.returning().clone()?;
        let names = names.join(", ");
        Some(if is_waiting {
            let advice = "If none was promoted, write to primary/resume. Remove one that is lost with primary/revoke-secondary";
            (
                "idle",
                format!(
                    "this primary has returned from an outage and may have been replaced. Shared writes wait for a response from {names}. {advice}"
                ),
            )
        } else {
            let advice = "Check that none of them was promoted";
            (
                "running",
                format!("this primary has returned from an outage and accepts shared writes without a response from {names}. {advice}"),
            )
        })
    }
}
