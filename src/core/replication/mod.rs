//! Operators' side of replication: roles, tokens, adoption, status.
//!
//! An instance of [`Replication`] serves one type, performance or disaster recovery (DR), given by the log that it ships. Only DR has a
//! promotion that takes over the role of another cluster, and operation tokens: see [`dr`].
//!
//! A role change is one entry: it writes the role together with the row that describes it, and that row is also its precondition. Start
//! at `failover::promote`, which leads through `role_change` to the stored role.
//!
//! Not here: the streams (`replication`), what a role allows (`state_machine`), the endpoints (`core::api::replication`).

mod acknowledged;
pub mod activation;
mod addresses;
mod admission;
mod audit;
mod auto_failover;
mod check;
mod circuit_breaker;
mod client;
mod control_plane;
pub mod divergence;
pub mod dr;
mod dry_run;
pub mod failover;
pub mod filter;
mod lag_probe;
mod log_type;
pub mod membership;
mod merkle_root;
pub mod plugin_files;
mod primary;
#[cfg(any(test, fuzzing))]
pub mod properties;
mod record;
mod removed_mounts;
mod role_change;
mod secondary;
mod service;
mod status;
pub mod switchover;
pub mod sync;
#[cfg(test)]
mod tests;
mod upstream;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, Weak};

use serde_json::{Map, Value};
use tokio::sync::{Notify, watch};

pub use auto_failover::{AutoFailoverService, FailoverSettings};
pub use circuit_breaker::PrimaryCircuitBreaker;
pub use client::{PortCheckError, PrimaryClient};
pub use coffer_replication::AuditTrialResult;
pub use dry_run::DRY_RUN;
pub use failover::outage_return::{OutageReturnConfig, OutageReturnService};
pub use service::ReplicationService;
pub use upstream::{
    BootstrapPackage, FORWARDED_HEADER, ForwardError, PeerNodeService, PrimaryContact, PrimaryWriteRequest, PrimaryWriteResponse,
    RawRequest, RawResponse, RequestServer, SecondaryService, Upstream,
};

use crate::access::lease::LeaseManager;
use crate::base::{NodeContext, WriteError, keys};
use crate::mounts::MountTable;
use crate::node::seal::InitRows;
use crate::snapshots::Snapshots;
use coffer_barrier::Txn;
use coffer_failover::VoterClient;
use coffer_pool::run_blocking;
use coffer_replication::ReplicationHandle;
use coffer_sdk::{EngineError, Reply};
use coffer_state_machine::{AppliedEntry, WalLog};
use coffer_types::Secret;
use divergence::Divergence;
use merkle_root::MerkleRootCache;
use record::RoleRecord;
use sync::SyncGate;

/// Dependencies of replication.
pub struct ReplicationDeps {
    /// The log that is shipped: of performance or DR replication.
    pub log: WalLog,
    /// Store, log, clock, entropy and keys of this node.
    pub context: Arc<NodeContext>,
    /// The streams.
    pub streams: ReplicationHandle,
    /// The streams of DR replication.
    pub dr_streams: ReplicationHandle,
    /// Of DR replication: performance replication, in which a promoted cluster takes over a role.
    pub performance: Option<Arc<Replication>>,
    /// Calls to a primary.
    pub primary_client: Arc<dyn PrimaryClient>,
    /// Calls to the voters of the failover group.
    pub voter_client: Arc<dyn VoterClient>,
    /// Publishes the primary's addresses and the credentials for it.
    pub contact: watch::Sender<Option<PrimaryContact>>,
    /// The local rows of a new cluster.
    pub first_rows: Arc<dyn InitRows>,
    /// Sets aside writes that the primary lacks.
    pub divergence: Arc<Divergence>,
    /// URL in activation tokens; may be empty.
    pub api_addr: String,
    /// `host:port` of this node for other nodes, as configured.
    pub own_cluster_addr: String,
    /// Saves the cluster before its rows are replaced.
    pub snapshots: Arc<Snapshots>,
    /// Finds the mounts that a paths filter selects.
    pub mounts: Arc<MountTable>,
    /// Revokes the leases of mounts that the primary removes.
    pub leases: Arc<LeaseManager>,
    /// Calls the other nodes of this cluster.
    pub upstream: Arc<dyn Upstream>,
    /// Tracks which writes secondaries have confirmed.
    pub gate: Arc<SyncGate>,
}

/// One type of replication on one node.
pub struct Replication {
    log: WalLog,
    ctx: Arc<NodeContext>,
    streams: ReplicationHandle,
    dr_streams: ReplicationHandle,
    performance: Option<Arc<Self>>,
    primary_client: Arc<dyn PrimaryClient>,
    voter_client: Arc<dyn VoterClient>,
    contact: watch::Sender<Option<PrimaryContact>>,
    first_rows: Arc<dyn InitRows>,
    divergence: Arc<Divergence>,
    api_addr: String,
    own_cluster_addr: String,
    snapshots: Arc<Snapshots>,
    mounts: Arc<MountTable>,
    leases: Arc<LeaseManager>,
    upstream: Arc<dyn Upstream>,
    gate: Arc<SyncGate>,
    /// Of performance replication: DR replication.
    dr: OnceLock<Weak<Self>>,
    dev_root_token: OnceLock<Secret<String>>,
    /// Wakes the task that notifies replaced primaries.
    changed: Notify,
    /// Wakes the task that publishes the directory.
    directory_changed: Notify,
    /// Wakes the task that continues switchovers.
    role_changed: Notify,
    responded: Mutex<BTreeSet<String>>,
    notified: failover::notify::NotifiedPrimaries,
    returning: Mutex<Option<failover::outage_return::PendingClusters>>,
    /// Time of the last verification of the Merkle trees, in seconds; zero for never.
    checked_at: AtomicU64,
    merkle_root: MerkleRootCache,
    is_corrupted: AtomicBool,
}

impl fmt::Debug for Replication {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Replication")
    }
}

impl Replication {
    /// Creates the service. Nothing runs before it is started.
    pub fn new(parts: ReplicationDeps) -> Arc<Self> {
        let ReplicationDeps {
            log,
            context,
            streams,
            dr_streams,
            performance,
            primary_client,
            voter_client,
            contact,
            first_rows,
            divergence,
            api_addr,
            own_cluster_addr,
            snapshots,
            mounts,
            leases,
            upstream,
            gate,
        } = parts;
        let replication = Arc::new(Self {
            log,
            ctx: context,
            streams,
            dr_streams,
            performance,
            primary_client,
            voter_client,
            contact,
            first_rows,
            divergence,
            api_addr,
            own_cluster_addr,
            snapshots,
            mounts,
            leases,
            upstream,
            gate,
            dr: OnceLock::new(),
            dev_root_token: OnceLock::new(),
            changed: Notify::new(),
            directory_changed: Notify::new(),
            role_changed: Notify::new(),
            responded: Mutex::default(),
            notified: failover::notify::NotifiedPrimaries::default(),
            returning: Mutex::default(),
            checked_at: AtomicU64::new(0),
            merkle_root: MerkleRootCache::default(),
            is_corrupted: AtomicBool::new(false),
        });
        if let Some(performance) = &replication.performance {
            performance.dr.get_or_init(|| Arc::downgrade(&replication));
        }
        replication
    }

    fn dr(&self) -> Option<Arc<Self>> {
        self.dr.get()?.upgrade()
    }

    /// Observes applied entries and closes the streams of secondaries that were revoked or have another paths filter. Does not block.
    pub fn on_applied(&self, applied: &AppliedEntry) {
        if applied.role.is_some() || applied.dr_role.is_some() {
            self.role_changed.notify_one();
            self.gate.supervision.wake.notify_one();
        }
        let (secondaries, filters) = (keys::secondaries(self.log), keys::paths_filters());
        for row in &applied.rows {
            if secondaries.contains(&row.key) || filters.contains(&row.key) {
                self.directory_changed.notify_one();
            }
            if row.value.is_none() && secondaries.contains(&row.key) {
                self.streams.cut(&row.key.path[secondaries.path.len()..]);
            } else if !self.is_dr() && filters.contains(&row.key) {
                self.streams.cut(&row.key.path[filters.path.len()..]);
            }
        }
    }

    /// Closes the stream from the primary after this cluster was demoted or replaced in DR replication.
    pub fn on_replaced(&self) {
        self.streams.reconnect();
    }

    /// Reopens the streams.
    pub fn recover(&self) -> Reply {
        self.streams.reconnect();
        Reply::empty().warn("Replication is restarting.")
    }

    /// Verifies the Merkle trees. They are stored with their rows, so there is no index to rebuild.
    ///
    /// # Errors
    /// As [`Self::merkle_check`].
    pub async fn reindex(&self) -> Result<Reply, EngineError> {
        self.check().await?;
        Ok(Reply::empty().warn("Verified the Merkle trees. They are stored with their rows, so there is no index to rebuild."))
    }

    /// Verifies the Merkle trees and returns the report.
    ///
    /// # Errors
    /// If the store cannot be read.
    pub async fn merkle_check(&self) -> Result<Reply, EngineError> {
        Ok(Reply::data(self.check().await?))
    }

    /// Compares the Merkle trees with their rows.
    async fn check(&self) -> Result<Map<String, Value>, EngineError> {
        let (reader, now) = (self.ctx.store.reader(), self.ctx.now());
        let checked = run_blocking(move || check::report(reader.as_ref(), now)).await;
        let checked = checked.map_err(|error| EngineError::Internal(error.to_string()))?;
        let (report, is_corrupted) = checked.map_err(coffer_barrier::BarrierError::from)?;
        self.checked_at.store(now.secs(), Ordering::Relaxed);
        self.is_corrupted.store(is_corrupted, Ordering::Relaxed);
        if is_corrupted {
            tracing::error!("page sums do not match the rows they cover");
        }
        Ok(report)
    }

    /// Starts a transaction on the current read view.
    fn begin(&self) -> Result<Txn, EngineError> {
        self.ctx.begin().map_err(|sealed| EngineError::Unavailable(sealed.to_string()))
    }

    fn role_record(&self) -> Result<RoleRecord, EngineError> {
        Ok(RoleRecord::read(&mut self.begin()?, self.log)?)
    }

    /// Changes the row that describes the role, and other rows with it. The role stays the same.
    async fn change_record(
        &self,
        mut change: impl FnMut(&mut Txn, &mut RoleRecord) -> Result<(), EngineError> + Send,
    ) -> Result<(), EngineError> {
        let written = self
            .ctx
            .write(|txn| {
                let mut record = RoleRecord::read(txn, self.log)?;
                change(txn, &mut record)?;
                txn.put(keys::replication_role(self.log), record.row());
                Ok(())
            })
            .await;
        self.refresh();
        written.map_err(|error| match error {
            WriteError::Engine(error) => error,
            other => EngineError::Unavailable(other.to_string()),
        })
    }

    fn reconnect(&self) {
        self.refresh();
        self.streams.reconnect();
    }

    /// Publishes the stored address of the primary. Must run on the active node.
    fn refresh(&self) {
        self.changed.notify_one();
        let record = self.ctx.begin().ok().and_then(|mut txn| RoleRecord::read(&mut txn, self.log).ok());
        let is_secondary = self.role().is_secondary();
        let primary = record.and_then(|record| record.primary).filter(|_| is_secondary);
        let contact = primary.map(|primary| PrimaryContact { cluster_addrs: primary.cluster_addrs, identity: primary.identity });
        self.contact.send_if_modified(|known| {
            let is_new = *known != contact;
            *known = contact;
            is_new
        });
    }
}

/// An error for a call that is invalid, or does not apply to the current role.
fn cannot(text: &str) -> EngineError {
    EngineError::Invalid(text.to_owned())
}
