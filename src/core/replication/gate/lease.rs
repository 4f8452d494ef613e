//! A primary's permissions from the group: to accept writes, and at `sync`, to acknowledge them without a type of secondary.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use super::SyncGate;
use super::withdrawal::{SiteHealth, Withdrawal};
use crate::base::{Durability, ProvenSync};
use crate::replication::record::Site;
use coffer_failover::{Group, Rank};
use coffer_sdk::EngineError;
use coffer_state_machine::WalLog;
use coffer_types::Scope;

const NO_LEASE: &str = "this primary has no lease from a majority of the failover group, so another site may have \
    replaced it. Use another site. If the others are lost for good, set auto_failover=false at sys/replication/config";
/// Time for which a check of ownership is retried, because the group may be electing its leader.
const RETRY_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The state of automatic failover on the active node.
#[derive(Default)]
pub struct Supervision {
    pub group: ProvenSync<ArcSwapOption<Group>>,
    pub health: SiteHealth,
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

    pub fn set_alone(&self, log: WalLog, is_alone: bool) {
        self.is_alone[log as usize].store(is_alone, Ordering::SeqCst);
    }

    pub fn revoke_permissions(&self) {
        WalLog::ALL.into_iter().for_each(|log| self.set_alone(log, false));
    }

    pub async fn stop(&self) {
        self.revoke_permissions();
        if let Some(group) = self.group.swap(None) {
            group.shutdown().await;
        }
    }
}

impl SyncGate {
    pub(in crate::replication) fn group(&self) -> Option<Arc<Group>> {
        self.supervision.group.load_full()
    }

    /// The number of automatic failovers; `None` unless this node runs a voter.
    pub fn failover_count(&self) -> Option<u64> {
        self.group().map(|group| group.state().failovers)
    }

    pub(in crate::replication) fn rank(&self) -> Rank {
        Rank { performance: self.ctx.store.role().generation().0, dr: self.ctx.store.dr_role().generation().0 }
    }

    /// A cluster that an operator has promoted needs no quorum until it has registered.
    fn is_supervised(&self) -> bool {
        let policy = self.policy();
        policy.config.failover.group.is_some() && !policy.is_promoted_manually
    }

    /// Reports whether this cluster is a primary that the group may replace.
    pub(super) fn needs_lease(&self) -> bool {
        self.is_supervised() && self.ctx.store.capabilities().shared_writes
    }

    /// Reports whether a failover would give the rows of `scope` to another site. Only a DR secondary inherits local ones.
    fn may_lose_ownership(&self, scope: Scope) -> bool {
        self.needs_lease() && (scope == Scope::Shared || self.policy().has_voters(scope))
    }

    /// Reports whether this primary must refuse writes of `scope`, because a failover may have replaced it.
    pub(in crate::replication) fn lacks_lease(&self, scope: Scope) -> bool {
        if !self.may_lose_ownership(scope) {
            return false;
        }
        let has_lease = self.group().is_some_and(|group| group.has_lease(self.rank()));
        !has_lease || self.withdrawal().is_some()
    }

    /// The reason why this primary has no lease, for the client.
    pub(super) fn lease_error(&self) -> &'static str {
        self.withdrawal().map_or(NO_LEASE, Withdrawal::reason)
    }

    /// Returns the reason if this is the active node of a primary without a lease. A standby doesn't know.
    pub fn lease_warning(&self) -> Option<&'static str> {
        if !self.lacks_lease(Scope::Shared) {
            return None;
        }
        let is_active = self.group().is_some() || self.withdrawal().is_some();
        is_active.then(|| self.lease_error())
    }

    /// Establishes without a clock that no automatic failover has given the rows of `scope` to another site.
    pub(super) async fn ask_group_for_ownership(&self, scope: Scope) -> Result<(), EngineError> {
        let deadline = Instant::now() + RETRY_TIMEOUT;
        while self.may_lose_ownership(scope) {
            match self.confirm_primacy().await {
                Ok(()) => break,
                Err(_) if Instant::now() < deadline => sleep(RETRY_DELAY).await,
                Err(_) => return Err(EngineError::Unavailable(self.lease_error().to_owned())),
            }
        }
        Ok(())
    }

    /// Reports whether a failover may rely on the secondaries of `log`, so that `sync` must not continue without them.
    pub(super) fn is_relied_on(&self, log: WalLog) -> bool {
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
        let group = self.group().ok_or(self.lease_error())?;
        let is_primary = group.read().await?.is_led_by(group.id(), self.rank());
        if is_primary && self.withdrawal().is_none() { Ok(()) } else { Err(self.lease_error().to_owned()) }
    }

    pub(in crate::replication) fn has_auto_failover(&self) -> bool {
        self.policy().config.failover.group.is_some()
    }

    /// Reports whether the failover group has elected or registered `site` as the primary.
    pub(in crate::replication) fn is_elected(&self, site: &Site) -> bool {
        let state = self.group().map(|group| group.state());
        state.is_some_and(|state| state.election.map_or(state.primary, |election| election.successor) == site.cluster_id)
    }
}
