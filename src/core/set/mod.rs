//! Replication between sites: input and output for the rules of `coffer_rules`.
//!
//! An instance of [`Replication`] serves one type, performance or disaster recovery (DR), given by the log that it ships. Each folder
//! imports only those below it:
//!
//! | Folder | Type | Job |
//! | --- | --- | --- |
//! | `api`, `inbound` | `Replication` | calls of operators, and of other sites |
//! | `auto_failover` | `Supervisor` | this cluster's voter in the failover group |
//! | `controller` | `Controller` | role changes |
//! | `activation` | `Activation` | joining a set |
//! | `divergence` | `Reconciler`, `Divergence` | writes that the primary lacks |
//! | `filter` | `Filters` | paths filters |
//! | `dr` | `OperationTokens` | access to a DR secondary |
//! | `gate` | `SyncGate`, `InSyncTracker` | holds responses, external tasks and shipments |
//! | `peers` | `Peers` | the directory, and calls to other sites |
//! | `site` | `LocalSite` | this cluster's role, identity and addresses |
//! | `protocol` | | messages |
//! | `record` | | stored rows |
//!
//! Not here: the streams (`coffer_shipping`), the endpoints (`core::api::replication`).

mod activation;
mod api;
mod assembly;
mod auto_failover;
mod controller;
mod divergence;
pub(crate) mod dr;
mod dry_run;
mod filter;
mod gate;
mod inbound;
mod peers;
#[cfg(any(test, fuzzing))]
pub mod properties;
mod protocol;
mod record;
mod service;
mod site;
#[cfg(test)]
mod tests;

use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock, Weak};

use tokio::sync::Notify;

pub use activation::claim;
pub use api::warn_of_missing;
pub(crate) use api::{HealthSource, clock_skew_ms};
pub use assembly::ReplicationDeps;
pub use auto_failover::AutoFailoverService;
pub use coffer_shipping::AuditTrialResult;
pub use controller::{OutageReturnConfig, OutageReturnService};
pub use divergence::{Divergence, DivergenceApi, TimelineService};
pub(crate) use divergence::{TAKE_OVER, check_hand_over};
pub use dry_run::DRY_RUN;
pub(crate) use filter::SecondaryFilter;
pub use gate::{SyncGate, Urgency};
pub use peers::PrimaryCircuitBreaker;
pub use protocol::{
    BootstrapPackage, Call, CallError, Delivery, Distance, FORWARDED_HEADER, FileReport, ForwardError, HistoryResponse, MemberClient,
    Offer, PeerNodeService, PortCheckError, PrimaryContact, PrimaryWriteRequest, PrimaryWriteResponse, PromotionAck, PromotionNotice,
    RawRequest, RawResponse, RequestServer, SecondaryService, SiteState, Upstream, UpstreamNodes,
};
pub(crate) use protocol::{DrillRequest, HealthScope};
pub use record::{SuccessorCluster, promotions};
pub use service::ReplicationService;

use crate::access::lease::LeaseManager;
use crate::base::{NodeContext, keys};
use crate::mounts::MountTable;
use crate::snapshots::Snapshots;
use activation::Activation;
use api::MerkleRootCache;
use auto_failover::Supervisor;
use coffer_failover::VoterService;
use coffer_shipping::ReplicationHandle;
use coffer_state_machine::{AppliedEntry, WalLog};
use coffer_types::Secret;
use controller::Controller;
use divergence::Reconciler;
use filter::Filters;
use gate::InSyncTracker;
use peers::Peers;
use site::LocalSite;

/// One type of replication on one node: serves the calls of operators (`api`) and of other sites (`inbound`).
pub struct Replication {
    log: WalLog,
    ctx: Arc<NodeContext>,
    pub(crate) streams: ReplicationHandle,
    pub(crate) site: Arc<LocalSite>,
    peers: Arc<Peers>,
    pub(crate) gate: Arc<SyncGate>,
    in_sync: Arc<InSyncTracker>,
    divergence: Arc<Divergence>,
    reconciler: Arc<Reconciler>,
    pub(crate) activation: Activation,
    pub(crate) filters: Filters,
    pub(crate) controller: Arc<Controller>,
    pub(crate) supervisor: Arc<Supervisor>,
    snapshots: Arc<Snapshots>,
    mounts: Arc<MountTable>,
    leases: Arc<LeaseManager>,
    upstream: Arc<dyn Upstream>,
    /// Wakes the task that publishes the directory.
    directory_changed: Notify,
    /// Time of the last verification of the Merkle trees, in seconds; zero for never.
    checked_at: AtomicU64,
    merkle_root: MerkleRootCache,
    is_corrupted: AtomicBool,
    drill_lock: tokio::sync::Mutex<()>,
    health_source: OnceLock<Weak<dyn HealthSource>>,
}

impl fmt::Debug for Replication {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Replication")
    }
}

impl Replication {
    /// Of performance replication: the controller of DR replication.
    fn dr(&self) -> Option<&Arc<Controller>> {
        (!self.site.is_dr()).then_some(&self.supervisor.dr)
    }

    /// This cluster's voter in the failover group, for the cluster port.
    pub fn voter(&self) -> Arc<dyn VoterService> {
        self.supervisor.clone()
    }

    /// Sets the root token in dev mode, so that one token works on both clusters.
    pub fn set_dev_root_token(&self, token: Secret<String>) {
        let _ = self.activation.dev_root_token.set(token);
    }

    /// Observes applied entries and closes the streams of secondaries that were revoked or have another paths filter. Does not block.
    pub fn on_applied(&self, applied: &AppliedEntry) {
        if applied.role.is_some() || applied.dr_role.is_some() {
            self.controller.role_changed.notify_one();
            self.gate.supervision.wake.notify_one();
        }
        let secondaries = keys::secondaries(self.log);
        let filters = keys::paths_filters();
        let promotions = keys::promotions();
        for row in &applied.rows {
            if secondaries.contains(&row.key) || filters.contains(&row.key) || promotions.contains(&row.key) {
                self.directory_changed.notify_one();
            }
            if row.value.is_none() && secondaries.contains(&row.key) {
                self.streams.cut(&row.key.path[secondaries.path.len()..]);
            } else if !self.site.is_dr() && filters.contains(&row.key) {
                self.streams.cut(&row.key.path[filters.path.len()..]);
            }
        }
    }

    /// Closes the stream from the primary after this cluster was demoted or replaced in DR replication.
    pub fn on_replaced(&self) {
        self.streams.reconnect();
    }
}
