//! A primary's permissions from the group: to accept writes, and at `sync`, to acknowledge them without a type of secondary.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arc_swap::ArcSwapOption;
use tokio::sync::Notify;

use crate::base::Durability;
use crate::base::ProvenSync;
use crate::replication::sync::SyncGate;
use coffer_failover::{Group, Rank};
use coffer_state_machine::WalLog;
use coffer_types::Scope;

pub(in crate::replication) const NO_LEASE: &str = "this primary has no lease from a majority of the failover group, so another site may have \
    replaced it. Use another site. If the others are lost for good, set auto_failover=false at sys/replication/config";

/// The state of automatic failover on the active node.
#[derive(Default)]
pub(in crate::replication) struct Supervision {
    pub(super) group: ProvenSync<ArcSwapOption<Group>>,
    /// By log: whether this node has committed that no secondary of it is a candidate.
    is_alone: [AtomicBool; 2],
    /// Wakes the service after a role change.
    pub wake: Notify,
}

impl Supervision {
    /// Reports whether the group has allowed this primary to continue without the secondaries of `log`.
    pub fn is_alone(&self, log: WalLog) -> bool {
        self.is_alone[log as usize].load(Ordering::SeqCst)
    }

    pub(super) fn set_alone(&self, log: WalLog, is_alone: bool) {
        self.is_alone[log as usize].store(is_alone, Ordering::SeqCst);
    }

    pub(super) fn revoke_permissions(&self) {
        WalLog::ALL.into_iter().for_each(|log| self.set_alone(log, false));
    }

    pub(super) async fn stop(&self) {
        self.revoke_permissions();
        if let Some(group) = self.group.swap(None) {
            group.shutdown().await;
        }
    }
}

impl SyncGate {
    pub(super) fn group(&self) -> Option<Arc<Group>> {
        self.supervision.group.load_full()
    }

    /// The number of automatic failovers; `None` unless this node runs a voter.
    pub fn failover_count(&self) -> Option<u64> {
        self.group().map(|group| group.state().failovers)
    }

    pub(super) fn rank(&self) -> Rank {
        Rank { performance: self.ctx.store.role().generation().0, dr: self.ctx.store.dr_role().generation().0 }
    }

    /// A cluster that an operator has promoted needs no quorum until it has registered.
    fn is_supervised(&self) -> bool {
        let policy = self.policy();
        policy.config.failover.group.is_some() && !policy.is_promoted_manually
    }

    /// Reports whether this primary must refuse writes of `scope`, because a failover may have replaced it.
    pub(in crate::replication) fn lacks_lease(&self, scope: Scope) -> bool {
        self.is_supervised()
            && self.ctx.store.capabilities().shared_writes
            && (scope == Scope::Shared || self.policy().has_voters(scope))
            && !self.group().is_some_and(|group| group.has_lease(self.rank()))
    }

    pub(in crate::replication) fn is_active_without_lease(&self) -> bool {
        self.group().is_some() && self.lacks_lease(Scope::Shared)
    }

    /// Reports whether a failover may rely on the secondaries of `log`, so that `sync` must not continue without them.
    pub(in crate::replication) fn is_relied_on(&self, log: WalLog) -> bool {
        let store = &self.ctx.store;
        let is_copy_of_secondary = || log == WalLog::Dr && store.role().is_secondary() && store.dr_role().is_active_primary();
        self.is_supervised()
            && self.policy().config.durability > Durability::Async
            && !self.supervision.is_alone(log)
            && !is_copy_of_secondary()
    }

    /// Establishes without a clock that no automatic failover has replaced this primary.
    ///
    /// # Errors
    /// With a text for the client.
    pub async fn confirm_primacy(&self) -> Result<(), String> {
        if !self.is_supervised() {
            return Ok(());
        }
        let group = self.group().ok_or(NO_LEASE)?;
        if group.read().await?.is_led_by(group.id(), self.rank()) { Ok(()) } else { Err(NO_LEASE.to_owned()) }
    }
}
