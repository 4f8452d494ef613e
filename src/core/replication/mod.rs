//! Operators' side of replication: roles, tokens, adoption, status.
//!
//! An instance of [`Replication`] serves one type, performance or disaster recovery (DR), given by the log that it ships. Only DR has a
//! promotion that takes over the role of another cluster, and operation tokens: see [`dr`].
//!
//! A role change is one entry: it writes the role together with the row that describes it, and that row is also its precondition. The
//! streams are passed in as [`ReplicationLinks`], the calls to a primary as [`PrimaryClient`].
//!
//! Not here: the streams (`replication`), what a role allows (`state_machine`), the endpoints (`core::api::replication`).

mod acknowledged;
pub mod activation;
mod audit;
mod check;
mod circuit_breaker;
pub mod divergence;
pub mod dr;
mod dry_run;
pub mod failover;
pub mod filter;
mod log_type;
mod primary;
#[cfg(any(test, fuzzing))]
pub mod properties;
mod record;
mod secondary;
mod service;
mod status;
#[cfg(test)]
mod tests;
mod upstream;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use serde_json::{Map, Value};
use tokio::sync::{Notify, watch};

pub use circuit_breaker::PrimaryCircuitBreaker;
pub use failover::outage_return::{OutageReturnConfig, OutageReturnService};
pub use service::ReplicationService;
pub use upstream::{
    AuditTrialResponse, BootstrapPackage, FORWARDED_HEADER, ForwardError, PeerNodeService, PrimaryContact, PrimaryWriteRequest,
    PrimaryWriteResponse, RawRequest, RawResponse, RequestServer, SecondaryService, Upstream,
};

use crate::base::{NodeContext, WriteError, keys};
use crate::mounts::MountTable;
use crate::node::seal::InitRows;
use crate::node::seal::join::JoinTarget;
use crate::snapshots::Snapshots;
use coffer_barrier::Txn;
use coffer_chaos::failpoint;
use coffer_crypto::cert::PeerCredentials;
use coffer_pool::run_blocking;
use coffer_sdk::{EngineError, Reply};
use coffer_state_machine::{AppliedEntry, ApplyOutcome, Batch, Precondition, ReplicationRole, WalLog, WalPositions};
use coffer_types::{Generation, Secret, WalIndex};
use divergence::Divergence;
use failover::fence::{FenceError, PromotionAck, PromotionNotice};
use failover::history::HistoryResponse;
use record::RoleRecord;

/// Synchronization state of a secondary.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SyncStatus {
    /// Whether the secondary compares with its primary, or fetches what differs.
    pub is_comparing: bool,
    /// Whether it has a link to its primary.
    pub is_connected: bool,
    /// Number of records that are known to be missing.
    pub records_behind: u64,
    /// Age of the data in milliseconds; `None` if the copy was never complete.
    pub behind_ms: Option<u64>,
    /// The latest generation that the primary has reported. It may not be stored yet. Zero if there is none.
    pub generation: Generation,
}

impl SyncStatus {
    /// Reports whether a promotion now may lose acknowledged writes.
    fn may_miss(&self) -> bool {
        self.is_comparing || !self.is_connected || self.records_behind > 0
    }
}

/// The streams of this node. `server` implements this with `replication`.
#[async_trait]
pub trait ReplicationLinks: Send + Sync + 'static {
    /// Starts the streams when this node becomes active.
    fn start(&self);
    /// Stops the streams when this node is no longer active, and waits until they have stopped.
    async fn stop(&self);
    /// Reopens the link after the primary or its addresses have changed.
    fn look_again(&self);
    /// Closes the stream of a revoked secondary.
    fn cut(&self, secondary_id: &str);
    /// State of the links for the status.
    fn describe(&self) -> Map<String, Value>;
    /// Of a secondary: its synchronization state.
    fn wholeness(&self) -> SyncStatus;
    /// Of a secondary: time since the link to its primary was lost; `None` while there is one, or none is wanted.
    fn lost_for(&self) -> Option<Duration> {
        None
    }
    /// Of a secondary: number of links to a primary since this node became active.
    fn times_linked(&self) -> u64 {
        0
    }
    /// Of a primary: whether all connected secondaries have all records.
    fn is_drained(&self) -> bool {
        true
    }
    /// Of a primary: the last record that a secondary has acknowledged; `None` if it has not connected since this node became active.
    fn acknowledged(&self, secondary_id: &str) -> Option<WalIndex> {
        let _ = secondary_id;
        None
    }
    /// Of a primary: whether a secondary has reported since this node became active that it supports `feature`.
    fn has_feature(&self, secondary_id: &str, feature: &str) -> bool {
        let (_, _) = (secondary_id, feature);
        false
    }
    /// Of a primary: has its secondaries test an audit device. Returns the results of connected ones, by name.
    async fn try_audit(&self, kind: &str, options: &BTreeMap<String, String>) -> BTreeMap<String, AuditTrialResponse> {
        let (_, _) = (kind, options);
        BTreeMap::new()
    }
}

/// An error of a check of a cluster port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PortCheckError {
    /// No process listens there.
    Unreachable(String),
    /// The server is not a node, or a proxy terminates TLS.
    NoNode(String),
}

/// Calls of a secondary to its primary.
#[async_trait]
pub trait PrimaryClient: Send + Sync + 'static {
    /// Unwraps `token` at the primary's API and returns the envelope. Idempotent with the same claim.
    ///
    /// # Errors
    /// With a text for the operator.
    async fn unwrap(&self, target: &JoinTarget, token: &Secret<String>, claim: &Secret<String>) -> Result<Value, String>;
    /// Requests what a new secondary needs from the primary's active node, over mutual TLS.
    ///
    /// # Errors
    /// With a text for the operator.
    async fn bootstrap(&self, addrs: &[String], identity: &PeerCredentials) -> Result<BootstrapPackage, String>;
    /// Reads `path` of the primary's API, which needs no authentication. `token` is only looked up. Changes nothing.
    ///
    /// # Errors
    /// With a text for the operator.
    async fn look(&self, target: &JoinTarget, path: &str, token: Option<&Secret<String>>) -> Result<Value, String>;
    /// Checks whether a node listens on the cluster port `addr`, as far as that is possible without a certificate.
    ///
    /// # Errors
    /// See [`PortCheckError`].
    async fn probe(&self, addr: &str) -> Result<(), PortCheckError>;
    /// Notifies the cluster at `addrs` that a generation has begun. `identity` names this cluster as its secondary.
    ///
    /// # Errors
    /// See [`FenceError`].
    async fn fence(&self, addrs: &[String], identity: &PeerCredentials, said: &PromotionNotice) -> Result<PromotionAck, FenceError>;
    /// Requests positions of the shared history of the cluster at `addrs`, whose secondary `identity` names: those of the records `wals`.
    ///
    /// # Errors
    /// See [`FenceError`]; [`FenceError::Older`] if its version does not return them.
    async fn history(&self, addrs: &[String], identity: &PeerCredentials, wals: &[WalIndex]) -> Result<HistoryResponse, FenceError> {
        let (_, _, _) = (addrs, identity, wals);
        Err(FenceError::Older)
    }
    /// Notifies a version that does not support [`Self::fence`]: a greeting with the later `generation` fences the primary. Its effect is
    /// unknown.
    ///
    /// # Errors
    /// With a text for the log.
    async fn greet(&self, addrs: &[String], identity: &PeerCredentials, generation: Generation) -> Result<(), String>;
}

/// Dependencies of replication.
pub struct ReplicationDeps {
    /// The log that is shipped: of performance or DR replication.
    pub log: WalLog,
    /// Store, log, clock, entropy and keys of this node.
    pub context: Arc<NodeContext>,
    /// The streams.
    pub links: Arc<dyn ReplicationLinks>,
    /// The streams of DR replication.
    pub dr_links: Arc<dyn ReplicationLinks>,
    /// Calls to a primary.
    pub primary_client: Arc<dyn PrimaryClient>,
    /// Publishes the primary's addresses and the credentials for it.
    pub contact: watch::Sender<Option<PrimaryContact>>,
    /// The local rows of a new cluster.
    pub first_rows: Arc<dyn InitRows>,
    /// Sets aside writes that the primary lacks.
    pub divergence: Arc<Divergence>,
    /// URL in activation tokens; may be empty.
    pub api_addr: String,
    /// Saves the cluster before its rows are replaced.
    pub snapshots: Arc<Snapshots>,
    /// Finds the mounts that a paths filter selects.
    pub mounts: Arc<MountTable>,
}

/// One type of replication on one node.
pub struct Replication {
    log: WalLog,
    ctx: Arc<NodeContext>,
    links: Arc<dyn ReplicationLinks>,
    dr_links: Arc<dyn ReplicationLinks>,
    primary_client: Arc<dyn PrimaryClient>,
    contact: watch::Sender<Option<PrimaryContact>>,
    first_rows: Arc<dyn InitRows>,
    divergence: Arc<Divergence>,
    api_addr: String,
    snapshots: Arc<Snapshots>,
    mounts: Arc<MountTable>,
    dev_root_token: OnceLock<Secret<String>>,
    /// Wakes the task that notifies replaced primaries.
    changed: Notify,
    told: failover::notify::NotifiedPrimaries,
    returning: Mutex<Option<failover::outage_return::PendingClusters>>,
    /// Time of the last verification of the Merkle trees, in seconds; zero for never.
    checked_at: AtomicU64,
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
        let ReplicationDeps { log, context, links, dr_links, primary_client, contact, first_rows, divergence, api_addr, snapshots, mounts } =
            parts;
        Arc::new(Self {
            log,
            ctx: context,
            links,
            dr_links,
            primary_client,
            contact,
            first_rows,
            divergence,
            api_addr,
            snapshots,
            mounts,
            dev_root_token: OnceLock::new(),
            changed: Notify::new(),
            told: failover::notify::NotifiedPrimaries::default(),
            returning: Mutex::default(),
            checked_at: AtomicU64::new(0),
            is_corrupted: AtomicBool::new(false),
        })
    }

    /// Observes applied entries and closes the streams of secondaries that were revoked or have another paths filter. Does not block.
    pub fn on_applied(&self, applied: &AppliedEntry) {
        let (secondaries, filters) = (keys::secondaries(self.log), keys::paths_filters());
        for row in &applied.rows {
            if row.value.is_none() && secondaries.contains(&row.key) {
                self.links.cut(&row.key.path[secondaries.path.len()..]);
            } else if !self.is_dr() && filters.contains(&row.key) {
                self.links.cut(&row.key.path[filters.path.len()..]);
            }
        }
    }

    /// Reopens the streams.
    pub fn recover(&self) -> Reply {
        self.links.look_again();
        Reply::empty().warn("Replication is being started anew.")
    }

    /// Verifies the Merkle trees. They are stored with their rows, so there is no index to rebuild.
    ///
    /// # Errors
    /// As [`Self::merkle_check`].
    pub async fn reindex(&self) -> Result<Reply, EngineError> {
        self.check().await?;
        Ok(Reply::empty().warn("Page sums are stored with the rows they cover, so there is no index to rebuild. They were checked."))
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

    /// Changes the role and the row that describes it, in one entry. Returns the positions at that point.
    async fn change_role(&self, role: ReplicationRole, record: &RoleRecord, forget_secondaries: bool) -> Result<WalPositions, EngineError> {
        let forget = |txn: &mut Txn| if forget_secondaries { primary::forget_secondaries(txn, self.log) } else { Ok(()) };
        self.change_roles(role, None, record, forget).await
    }

    /// As [`Self::change_role`]. Also changes the role in performance replication to `performance`, if there is one, and writes further rows.
    async fn change_roles(
        &self,
        role: ReplicationRole,
        performance: Option<ReplicationRole>,
        record: &RoleRecord,
        write: impl FnOnce(&mut Txn) -> Result<(), EngineError> + Send,
    ) -> Result<WalPositions, EngineError> {
        let mut txn = self.ctx.begin().map_err(|error| EngineError::Unavailable(error.to_string()))?;
        if txn.reader().role_in(self.log) != self.role() {
            return Err(changed_meanwhile());
        }
        // Reading the row makes it a precondition. Writing it makes concurrent role changes conflict.
        RoleRecord::read(&mut txn, self.log)?;
        txn.put(keys::replication_role(self.log), record.row());
        write(&mut txn)?;
        let batch: Batch = txn.into_batch(self.ctx.now());
        debug_assert!(batch.preconditions.iter().any(|Precondition::Unchanged { key, .. }| *key == keys::replication_role(self.log)));
        failpoint!("generation-write.before", changed_meanwhile());
        match self.ctx.raft.propose(&self.role_command(role.clone(), performance, batch)).await {
            Ok(ApplyOutcome::Committed(positions)) => {
                failpoint!("generation-write.after", changed_meanwhile());
                tracing::warn!(?role, log = ?self.log, "replication role changed");
                self.refresh();
                Ok(positions)
            }
            Ok(ApplyOutcome::Conflict(_)) => Err(changed_meanwhile()),
            Ok(ApplyOutcome::Refused(refusal)) => Err(cannot(&refusal.to_string())),
            Err(error) => Err(EngineError::Unavailable(error.to_string())),
        }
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
        self.links.look_again();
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

fn changed_meanwhile() -> EngineError {
    EngineError::Unavailable("the role in replication changed meanwhile, try again".to_owned())
}

/// Formats an address as a URL.
fn url_of(addr: &str) -> String {
    if addr.is_empty() || addr.contains("://") { addr.to_owned() } else { format!("https://{addr}") }
}
