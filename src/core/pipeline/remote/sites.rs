//! The replication set, as portable tokens, leases and certificates see it.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;

use super::commit_sender::CommitSender;
use super::forwarder::PrimaryForwarder;
use crate::base::{NodeCheck, NodeContext, RemoteCommit, SiteSet, WriteError, keys, portable, prove_sync};
use crate::mounts::MountTable;
use crate::node::lifecycle::Lifecycle;
use crate::set::{Replication, SyncGate};
use coffer_barrier::{PORTABLE_ROWS, SharedPart};
use coffer_sdk::EngineError;
use coffer_state_machine::WalLog;
use coffer_storage::ReadView;
use coffer_types::{KeyPrefix, NamespaceId, Scope};

/// Age of its data at which a site asks clients to prefer another one.
pub(super) const CURRENT_AGE_MAX: Duration = Duration::from_secs(4);

/// This site's view of its set.
pub struct Sites {
    pub context: Arc<NodeContext>,
    pub lifecycle: Arc<Lifecycle>,
    pub mounts: Arc<MountTable>,
    pub replication: Arc<Replication>,
    pub gate: Arc<SyncGate>,
    pub primary: Arc<PrimaryForwarder>,
    pub commits: Arc<CommitSender>,
}

prove_sync!(Sites: context, lifecycle, mounts, replication, gate, primary, commits);

impl Sites {
    /// Of a secondary: whether it may send the entity of a first login with the token.
    pub fn can_commit_entity(&self) -> bool {
        !self.context.store.positions().performance.is_filtered()
    }

    /// Reports whether this site could commit portable rows a moment ago. True if the set has none.
    pub fn can_commit_portable(&self) -> bool {
        !self.gate.policy().config.portable.is_in_use() || self.gate.data_age() <= CURRENT_AGE_MAX && !self.context.has_wrong_clock()
    }

    /// Reports whether the set issues portable credentials, or still has some.
    pub(super) fn uses_portable_rows(&self) -> bool {
        let has_rows = |folder| self.context.store.reader().list(&folder, None, 1).is_ok_and(|paths| !paths.is_empty());
        let folders = || [keys::leases(Scope::Shared, ""), KeyPrefix::new(Scope::Shared, PORTABLE_ROWS)];
        self.gate.policy().config.portable.is_in_use() || folders().into_iter().any(has_rows)
    }

    pub(super) fn receives_tokens_of(&self, home_mount: &str, namespace: &NamespaceId) -> bool {
        let store = &self.context.store;
        if !store.role().is_secondary() || !store.positions().performance.is_filtered() {
            return true;
        }
        if home_mount == portable::NO_MOUNT {
            return self.mounts.namespaces().is_ok_and(|namespaces| namespaces.by_id(namespace).is_some());
        }
        self.mounts.router().is_ok_and(|router| router.by_id(home_mount).is_some())
    }
}

#[async_trait]
impl SiteSet for Sites {
    fn issues_portable(&self, mount_id: &str) -> bool {
        self.gate.policy().config.portable.applies_to(mount_id) && !self.has_left() && !self.has_exposed_tokens()
    }

    fn is_cut_off(&self) -> bool {
        self.gate.data_age() > self.gate.failover_time()
    }

    fn staleness(&self) -> Option<String> {
        self.gate.portable_staleness()
    }

    fn has_other_sites(&self) -> bool {
        let role = self.context.store.role();
        role.set().is_some()
            && (!role.may_write(Scope::Shared) || self.context.has_rows(&keys::secondaries(WalLog::Performance)).unwrap_or(true))
    }

    fn has_left(&self) -> bool {
        self.gate.policy().has_left_set
    }

    fn has_exposed_tokens(&self) -> bool {
        self.gate.policy().has_exposed_tokens
    }

    fn clock_skew(&self) -> Duration {
        if self.context.store.role().is_secondary() { self.replication.streams.clock_skew() } else { Duration::ZERO }
    }

    fn own_id(&self) -> String {
        let site = &self.replication.site;
        site.begin().and_then(|mut txn| site.own_id(&mut txn)).unwrap_or_default()
    }

    fn has_unfenced_primary(&self) -> bool {
        self.replication.unfenced_primaries() > 0
    }

    fn is_streaming(&self, id: &str) -> bool {
        self.replication.streams.is_streaming(id)
    }

    async fn require_of_secondaries(&self, check: NodeCheck) -> Result<(), EngineError> {
        self.replication.require_of_secondaries(check).await
    }

    async fn check_certificates(&self) -> Result<(), EngineError> {
        self.replication.check_certificates().await
    }

    async fn confirm(&self) -> Result<(), EngineError> {
        self.gate.confirm_lease_change().await
    }

    async fn commit_on_primary(&self, part: SharedPart, view: &dyn ReadView, needs_confirmation: bool) -> Result<RemoteCommit, WriteError> {
        self.send_commit(part, view, needs_confirmation).await
    }
}
