//! Core of a node: authorizes requests, serves them, and runs the services of the active node. The layers above use [`Core`].
//!
//! `assembly` connects the services, and `pipeline` runs requests through its stages. Endpoints of the core (`sys/`, `auth/token/`,
//! `identity/`) access all rows in the transaction, engines only those of their mount.
//!
//! Not here: HTTP statuses (`http`), gRPC (`cluster`), the kinds of engines (passed in by `server`).

pub mod access;
pub mod api;
mod assembly;
pub mod audit;
pub mod base;
pub mod health;
mod history;
pub mod jobs;
mod maintenance;
pub mod migrate;
pub mod mounts;
pub mod node;
mod node_service;
mod observer;
mod pipeline;
pub mod set;
pub mod snapshots;
mod sync;
#[allow(clippy::unwrap_used, reason = "tests")]
pub mod testing;

pub use access::quota::clients::RateLimitResult;
pub use api::{CoreOptions, StandbyReads, UnauthenticatedAccess, log_stream, takes_snapshot};
pub use assembly::CoreDeps;
pub use base::{AuthInfo, CommitError, NodeContext, NodeState, RequestError, Response, WaitTimes, WrapInfo, WriteError};
pub use coffer_plugin::PluginFile;
pub use coffer_raft::Peer as ActiveNode;
pub use coffer_shipping::AuditTrialResult;
pub use mounts::Cors;
pub use node_service::NodeService;
pub use observer::CoreObserver;
pub use pipeline::{Arrival, CHROOT_HEADER, OVERLOADED, RateLimitDecision};
pub use set::FileReport;
pub use set::{
    BootstrapPackage, FORWARDED_HEADER, ForwardError, Offer, PeerNodeService, PrimaryContact, PrimaryWriteRequest, PrimaryWriteResponse,
    RawRequest, RawResponse, RequestServer, SecondaryService, Upstream,
};

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use async_trait::async_trait;
use futures::FutureExt as _;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use access::lockout::{LockoutConfigs, LockoutTracker};
use access::token::{TokenSpec, TokenStore};
use api::{CoreEndpoints, UnauthenticatedAccessSwitch};
use audit::{AuditTable, AuditTrials};
use base::{ActiveNodeService, SealedError};
use coffer_barrier::Txn;
use coffer_pool::Slot;
use coffer_sdk::{EngineError, Request, Route};
use coffer_types::release::Release;
use coffer_types::{Secret, Timestamp, WalIndex};
use mounts::{MountTable, RuntimeSettings};
use node::health::{Health, HealthKind, LeaderStatus, NodeHealth};
use node::lifecycle::Lifecycle;
use node::seal::join::JoinHandler;
use node::seal::{InitRows, Seal};
use pipeline::Pipeline;
use set::{CallError, HistoryResponse, PromotionAck, PromotionNotice, Replication, SiteState};
use snapshots::Snapshots;

const HEALTH_INTERVAL: std::time::Duration = std::time::Duration::from_millis(250);

/// Services of one node, for the layers above.
pub struct Core {
    context: Arc<NodeContext>,
    #[cfg(test)]
    secrets_sync: Arc<sync::SecretsSync>,
    options: CoreOptions,
    upstream: Arc<dyn Upstream>,
    mounts: Arc<MountTable>,
    audit: Arc<AuditTable>,
    audit_trials: AuditTrials,
    tokens: Arc<TokenStore>,
    lockouts: Arc<LockoutTracker>,
    seal: Arc<Seal>,
    lifecycle: Arc<Lifecycle>,
    joins: Arc<JoinHandler>,
    replication: Arc<Replication>,
    dr_replication: Arc<Replication>,
    snapshots: Arc<Snapshots>,
    health_reporter: Arc<health::HealthReporter>,
    settings: Arc<RuntimeSettings>,
    unauthenticated_access: UnauthenticatedAccessSwitch,
    endpoints: Arc<CoreEndpoints>,
    pipeline: Arc<Pipeline>,
    /// Services that run on the active node only, in the order in which they start.
    active_services: Vec<Arc<dyn ActiveNodeService>>,
    /// WAL index up to which shared writes are applied on this node.
    applied: watch::Sender<WalIndex>,
    /// The last result of [`Self::health_kind`].
    node_health: watch::Sender<NodeHealth>,
}

impl fmt::Debug for Core {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Core({:?})", self.node_state())
    }
}

impl Core {
    /// Runs the node until `shutdown`, then transfers leadership: unseals it if auto-unseal is configured, and starts and stops the services
    /// of the active node.
    pub async fn run(self: Arc<Self>, shutdown: CancellationToken) {
        let unsealing = self.seal.clone().keep_unsealed(shutdown.clone());
        tokio::select! {
            () = self.lifecycle.clone().run(self.active_services.clone(), shutdown) => {}
            // Stops immediately at a shutdown, while the lifecycle still transfers leadership.
            () = unsealing.then(|()| std::future::pending()) => {}
        }
    }

    /// Waits for the slot in which a request may run. `token` is called only if the request must queue.
    ///
    /// # Errors
    /// If this node is overloaded.
    pub async fn acquire_slot(
        &self,
        arrival: &Arrival<'_>,
        token: impl FnOnce() -> Option<Secret<String>>,
    ) -> Result<Slot<'_>, RequestError> {
        let admission = &self.pipeline.admission;
        admission.acquire_slot(arrival, || admission.caller_of_token(&token()?)).await
    }
    /// Records the size of a successful response, for the admission of equal requests.
    pub fn record_response_size(&self, arrival: &Arrival<'_>, bytes: usize) {
        self.pipeline.admission.controller.sizes.record_response(arrival, bytes);
    }
    /// Serves one request on the active node.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub fn serve(&self, request: Request) -> impl Future<Output = Result<Response, RequestError>> + Send {
        self.pipeline.serve(request)
    }
    /// Reports whether this node serves reads while it is a standby.
    pub fn has_standby_reads(&self) -> bool {
        self.pipeline.has_standby_reads()
    }
    /// Serves a request on a standby. Returns `None` if the active node must run it; nothing has happened then.
    pub fn serve_on_standby<'a>(&'a self, request: &'a Request) -> impl Future<Output = Option<Result<Response, RequestError>>> + Send {
        self.pipeline.serve_on_standby(request)
    }
    /// Reports whether the endpoint of `request` needs no token.
    pub fn needs_no_token(&self, request: &Request) -> bool {
        self.pipeline.needs_no_token(request)
    }
    /// Reports whether the mount of `request` accepts writes to paths that end in a slash.
    ///
    /// # Errors
    /// If the request can't be routed.
    pub fn trims_final_slash(&self, request: &Request) -> Result<bool, RequestError> {
        self.pipeline.trims_final_slash(request)
    }
    /// Counts a request from `remote` to `path` for its rate limit. `request` is the parsed request; `None` if it is malformed.
    pub fn admit<'a>(
        &'a self,
        path: &'a str,
        remote: Option<IpAddr>,
        request: Option<&'a Request>,
    ) -> impl Future<Output = RateLimitDecision> + Send {
        self.pipeline.admission.admit(path, remote, request)
    }
    /// Returns the routes of the endpoints at `identity/`.
    pub fn identity_routes(&self) -> Vec<&'static Route> {
        self.endpoints.identity_routes()
    }

    /// Returns the state of this node.
    pub fn node_state(&self) -> NodeState {
        match self.lifecycle.node_state() {
            // `sys/init` may respond before the lifecycle has seen it.
            NodeState::Uninitialized if self.seal().is_initialized() => NodeState::Sealed,
            node_state => node_state,
        }
    }
    /// Returns the response of `sys/health`.
    pub fn health(&self) -> Health {
        let (node_state, audit) = (self.node_state(), self.audit.health());
        Health::of(&self.context, &node_state, self.publish_kind(&node_state, audit.is_total), &audit)
    }
    /// Returns the part of the health that decides the status of probes, and publishes it to [`Self::follow_health`].
    pub fn health_kind(&self) -> HealthKind {
        self.publish_kind(&self.node_state(), self.audit.health().is_total)
    }
    fn publish_kind(&self, node_state: &NodeState, is_unaudited: bool) -> HealthKind {
        let is_draining = self.lifecycle.is_draining();
        let kind = match HealthKind::of(node_state, self.is_closed(), is_unaudited) {
            kind if kind.is_serving() && is_draining => HealthKind::Draining,
            kind => kind,
        };
        let leads_dr_secondary = *node_state == NodeState::Active && self.context.store.dr_role().is_secondary() && !is_draining;
        let now = NodeHealth { kind, leads_dr_secondary };
        self.node_health.send_if_modified(|published| std::mem::replace(published, now) != now);
        kind
    }
    /// Returns a receiver of the health that probes report. It is current while [`Self::publish_health`] runs.
    pub fn follow_health(&self) -> watch::Receiver<NodeHealth> {
        self.health_kind();
        self.node_health.subscribe()
    }
    /// Evaluates the health until `stop`. It needs an interval, because data becomes stale without any event.
    pub async fn publish_health(self: Arc<Self>, stop: CancellationToken) {
        let mut node_state = self.lifecycle.follow_node_state();
        while stop.run_until_cancelled(tokio::time::timeout(HEALTH_INTERVAL, node_state.changed())).await.is_some() {
            self.health_kind();
        }
    }
    /// Reports whether this is the active node of a cluster that accepts shared writes itself.
    pub fn is_primary(&self) -> bool {
        self.node_state() == NodeState::Active
            && self.context.permits(coffer_rules::Action::AcceptWrite, coffer_types::Scope::Shared).is_ok()
    }
    /// Reports whether this site could issue and renew portable tokens a moment ago. True in a set without them.
    pub fn can_commit_portable(&self) -> bool {
        self.pipeline.sites.can_commit_portable()
    }
    /// Reports whether a majority of the cluster's nodes has another time than this one.
    pub fn is_clock_outvoted(&self) -> bool {
        self.context.is_clock_outvoted()
    }
    /// The performance replication set of this cluster.
    pub fn replication_set(&self) -> Option<String> {
        self.context.store.role().set().map(ToString::to_string)
    }
    /// The time from the loss of the primary after which no automatic failover is expected.
    pub fn failover_time(&self) -> std::time::Duration {
        self.pipeline.gate.failover_time()
    }
    /// Reports whether `error` has rejected a portable token that no current site accepts.
    pub fn is_final_rejection(&self, token: &Secret<String>, error: &RequestError) -> bool {
        self.pipeline.freshness.is_final_rejection(token, error)
    }
    fn is_closed(&self) -> bool {
        !self.context.store.capabilities().is_ready || self.pipeline.gate.staleness().is_some()
    }
    /// Returns the response of `sys/leader`.
    ///
    /// # Errors
    /// While sealed.
    pub fn leader(&self) -> Result<LeaderStatus, SealedError> {
        LeaderStatus::of(&self.context, &self.node_state(), self.lifecycle.active_since())
    }

    /// Sets which operations with unseal shares need no token, after the configuration was reloaded.
    pub fn set_unauthenticated_access(&self, access: UnauthenticatedAccess) {
        if **self.unauthenticated_access.load() != access {
            tracing::info!(generate_root = access.generate_root, rekey = access.rekey, "unauthenticated access has changed");
        }
        self.unauthenticated_access.store(Arc::new(access));
    }
    /// Sets the lockout settings, after the configuration was reloaded.
    pub fn set_lockout_configs(&self, by_kind: LockoutConfigs) {
        self.lockouts.configure(by_kind);
    }
    /// Reopens the files of audit devices after a log rotation. Returns the errors.
    pub async fn reopen_audit(&self) -> Vec<String> {
        self.audit.reopen().await
    }
    /// Returns the service that has nodes try an audit device.
    pub fn audit_trials(&self) -> &AuditTrials {
        &self.audit_trials
    }

    /// Returns the seal of this node.
    pub fn seal(&self) -> &Arc<Seal> {
        &self.seal
    }
    /// Returns the settings that are changed through the API.
    pub fn settings(&self) -> &RuntimeSettings {
        &self.settings
    }
    /// Returns the service that starts and stops the services of the active node.
    pub fn lifecycle(&self) -> &Arc<Lifecycle> {
        &self.lifecycle
    }
    /// Returns the service that adds nodes to the cluster.
    pub fn joins(&self) -> &Arc<JoinHandler> {
        &self.joins
    }
    /// Returns performance replication.
    pub fn replication(&self) -> &Arc<Replication> {
        &self.replication
    }
    /// Returns disaster recovery replication.
    pub fn dr_replication(&self) -> &Arc<Replication> {
        &self.dr_replication
    }
    /// Returns the snapshots for backups.
    pub fn snapshots(&self) -> &Arc<Snapshots> {
        &self.snapshots
    }
    /// Returns the service that reports the health of this node and of the set.
    pub fn health_reporter(&self) -> &Arc<health::HealthReporter> {
        &self.health_reporter
    }
    /// Returns the mount table.
    pub fn mounts(&self) -> &Arc<MountTable> {
        &self.mounts
    }
    /// Returns store, log, clock, entropy and keys.
    pub fn context(&self) -> &Arc<NodeContext> {
        &self.context
    }
    /// Reports whether a request with `token` may consume a use of it. True for unknown tokens: a standby may lack a new one.
    pub fn may_count_uses(&self, token: &Secret<String>) -> bool {
        let now = self.context.now();
        let found = self.context.begin().ok().and_then(|mut txn| self.tokens.find(&mut txn, token, now).ok());
        found.is_none_or(|found| found.entry.num_uses > 0)
    }
    /// Reports whether `token` is valid, from any address.
    pub fn is_token_valid(&self, token: &Secret<String>) -> bool {
        let now = self.context.now();
        self.context.begin().is_ok_and(|mut txn| self.tokens.find(&mut txn, token, now).is_ok())
    }
    /// Returns the connections to other nodes.
    pub fn upstream(&self) -> &Arc<dyn Upstream> {
        &self.upstream
    }
    /// Returns the options of the core.
    pub fn options(&self) -> &CoreOptions {
        &self.options
    }
}

#[async_trait]
impl SecondaryService for Core {
    fn admits(&self, secondary_id: &str, certificate: &str) -> Result<(), &'static str> {
        self.replication.admits(secondary_id, certificate)
    }
    async fn note_use(&self, secondary_id: &str) -> Result<(), String> {
        self.replication.note_use(secondary_id).await
    }
    async fn serve_call(&self, secondary_id: &str, call: PrimaryWriteRequest) -> Option<PrimaryWriteResponse> {
        self.pipeline.serve_secondary(secondary_id, call).await
    }
    async fn bootstrap(&self, secondary_id: &str, release: Release) -> Result<BootstrapPackage, String> {
        self.replication.bootstrap(secondary_id, release).await
    }
    fn is_in_service(&self) -> bool {
        self.replication.is_in_service()
    }
    fn is_secondary(&self) -> bool {
        self.replication.is_secondary()
    }
    fn outer_addrs(&self) -> Option<Vec<String>> {
        self.replication.outer_addrs()
    }

    fn configured_cluster_addrs(&self) -> Option<Vec<String>> {
        self.replication.configured_cluster_addrs()
    }
    async fn fence(&self, secondary_id: &str, certificate: &str, notice: PromotionNotice) -> Result<PromotionAck, CallError> {
        self.replication.fence(secondary_id, certificate, notice).await
    }
    fn knows_certificate(&self, id: &str, certificate: &str) -> bool {
        self.replication.knows_certificate(id, certificate)
    }
    async fn discover(&self, id: &str, certificate: &str, state: SiteState) -> Result<SiteState, CallError> {
        self.replication.discover(id, certificate, state).await
    }
    fn history(&self, wals: &[WalIndex]) -> Result<HistoryResponse, String> {
        self.replication.history(wals)
    }
}

/// Rows of a new cluster, besides its keys.
struct FirstRowsOfCore {
    mounts: Arc<MountTable>,
    tokens: Arc<TokenStore>,
}

impl InitRows for FirstRowsOfCore {
    fn mounts(&self, txn: &mut Txn, _: Timestamp) -> Result<(), EngineError> {
        self.mounts.put_defaults(txn)
    }
    fn root_token(&self, txn: &mut Txn, now: Timestamp, id: Option<&Secret<String>>) -> Result<Secret<String>, EngineError> {
        Ok(self.tokens.create(txn, TokenSpec::root(id.cloned()), now)?.token)
    }
}
