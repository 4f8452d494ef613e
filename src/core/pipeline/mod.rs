//! Request pipeline, without middleware: each stage returns the value that the next stage needs.
//!
//! `attempt` prepares a request: prove `leadership` → route → authenticate → authorize → audit record. `stages` runs it:
//!
//! | Stage | File | Task |
//! | --- | --- | --- |
//! | lockout | `login/lockout.rs` | rejects logins of locked users |
//! | handle | `handle.rs` | runs the handler of the endpoint |
//! | login | `login/mod.rs` | creates the token of a login |
//! | lease | `lease.rs` | builds the response, with its lease |
//! | wrap | `wrap.rs` | replaces the response by a wrapping token |
//! | commit | `commit.rs` | commits all writes as one log entry |
//! | external task | `external_task.rs` | runs the handler's task in an external system |
//!
//! One request is one transaction: every stage reads and writes in it. Optimistic concurrency: on a conflict the request runs again, up to
//! a limit. A write with an unknown outcome is reported as such and never retried.
//!
//! The active node runs all requests, and standbys those that write nothing (`standby`). External plugins run outside the transaction
//! (`plugin`). A request that needs approval is stored instead of run (`control_group`).
//!
//! Not here: rules for tokens, policies, leases and wrapping (`access`), the router (`mounts`).

mod admission;
mod attempt;
mod audit_trail;
mod client_index;
mod commit;
mod control_group;
mod durability;
mod events;
mod external_task;
mod features;
mod handle;
mod help;
mod identify;
mod leadership;
mod lease;
mod login;
mod mount_metrics;
mod namespace;
mod past;
mod permit;
mod plugin;
mod portable;
mod primary;
mod quota;
mod recover;
mod repetition;
mod reports;
mod request_class;
mod rotation_audit;
mod route;
mod stages;
mod standby;
#[cfg(test)]
mod tests;
mod wrap;

use std::fmt;
use std::sync::Arc;
use std::time::Instant;

use metrics::Histogram;

pub use admission::{AdmissionController, OVERLOADED};
pub use namespace::CHROOT_HEADER;
pub use portable::SharedKeyService;
pub use primary::{FreshnessService, PrimaryForwarder, ReadIndexRounds};
pub use quota::RateLimitDecision;
pub use reports::ClusterReportService;
pub use request_class::Arrival;

use super::access::identity::IdentityStore;
use super::access::lease::LeaseManager;
use super::access::lockout::LockoutTracker;
use super::access::mfa::Mfa;
use super::access::policy::PolicyStore;
use super::access::quota::QuotaManager;
use super::access::token::TokenStore;
use super::access::wrapping::ResponseWrapper;
use super::api::{CoreEndpoints, EventsApi, FeatureGate, InFlightApi, StandbyReads};
use super::audit::AuditTable;
use super::base::{NodeContext, RequestError, Response, RowValue, prove_sync};
use super::history::History;
use super::mounts::{MountConfig, MountTable, RuntimeSettings};
use super::node::lifecycle::Lifecycle;
use super::replication::dr::operation_token::OperationTokens;
use super::replication::{Replication, SyncGate};
use super::snapshots::LoadedSnapshots;
use coffer_sdk::{Access, Request};
use coffer_types::Timestamp;
use control_group::ApprovalSource;

/// Request pipeline with the services that its stages use.
pub struct Pipeline {
    /// Store, log, clock and keys of the node.
    pub context: Arc<NodeContext>,
    /// State of the node.
    pub lifecycle: Arc<Lifecycle>,
    /// Router.
    pub mounts: Arc<MountTable>,
    /// Endpoints of the core.
    pub endpoints: Arc<CoreEndpoints>,
    /// Checks the versions of nodes and secondaries.
    pub features: FeatureGate,
    /// Audit devices.
    pub audit: Arc<AuditTable>,
    /// Settings that are changed through the API.
    pub settings: Arc<RuntimeSettings>,
    /// Tokens.
    pub tokens: Arc<TokenStore>,
    /// Authorizes requests on a DR secondary.
    pub dr_tokens: Arc<OperationTokens>,
    /// Policies.
    pub policies: Arc<PolicyStore>,
    /// Entities and groups.
    pub identities: Arc<IdentityStore>,
    /// Second factors.
    pub mfa: Arc<Mfa>,
    /// Leases and external tasks.
    pub leases: Arc<LeaseManager>,
    /// User lockout.
    pub lockouts: Arc<LockoutTracker>,
    /// Rate limits and lease count quotas.
    pub quotas: Arc<QuotaManager>,
    /// Response wrapping.
    pub wrapping: Arc<ResponseWrapper>,
    /// Former values, and who changed them.
    pub history: Arc<History>,
    /// Snapshots that are loaded for reading.
    pub loaded_snapshots: Arc<LoadedSnapshots>,
    /// Slots and queues of requests.
    pub admission: AdmissionController,
    /// Requests in progress.
    pub in_flight: InFlightApi,
    /// Events for subscribed clients.
    pub events: EventsApi,
    /// Whether this node serves reads while it is a standby.
    pub standby_reads: StandbyReads,
    /// Duration of requests from clients of this cluster, in milliseconds, failed ones included.
    pub durations: Histogram,
    /// The promotions in this cluster's shared history.
    pub promotions: RowValue<Vec<crate::replication::promotions::PromotionRecord>>,
    /// Id of this cluster.
    pub cluster_id: RowValue<String>,
    /// Sends shared writes of a secondary to its primary.
    pub primary: PrimaryForwarder,
    /// Requests the position of the primary.
    pub read_index_rounds: ReadIndexRounds,
    /// Performance replication.
    pub replication: Arc<Replication>,
    /// Holds responses until secondaries have confirmed their data.
    pub gate: Arc<SyncGate>,
    /// HTTP status and texts of an error, which secondaries pass on to their clients.
    pub error_status: fn(&RequestError) -> (u16, Vec<String>),
}

prove_sync!(
    Pipeline: context, lifecycle, mounts, endpoints, features, audit, settings, tokens, dr_tokens, policies, identities, mfa, leases,
    lockouts, quotas, wrapping, history, loaded_snapshots, admission, in_flight, events, standby_reads, durations, promotions, cluster_id,
    primary, read_index_rounds, replication, gate, error_status
);

impl fmt::Debug for Pipeline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Pipeline")
    }
}

/// Origin of a request.
#[derive(Clone, Copy, Debug)]
enum RequestOrigin<'a> {
    /// A client of this cluster, with a token.
    Client,
    /// A client of this node, which is a standby. The request may write nothing.
    ClientOfStandby,
    /// A client of a secondary. The secondary authenticates the client, this cluster authorizes the request.
    Secondary {
        /// Id of the secondary.
        id: &'a str,
        /// The client, as authenticated by the secondary.
        caller: &'a coffer_sdk::Caller,
    },
}

/// Request context, passed to every step.
#[derive(Clone, Copy)]
struct RequestContext<'a> {
    request: &'a Request,
    origin: RequestOrigin<'a>,
    /// Time of the request. Retries have the same time.
    now: Timestamp,
    approvals: ApprovalSource<'a>,
}

impl<'a> RequestContext<'a> {
    fn of_client(request: &'a Request, now: Timestamp) -> Self {
        Self { request, origin: RequestOrigin::Client, now, approvals: ApprovalSource::Deferral }
    }
}

impl Pipeline {
    /// Serves one request on the active node.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn serve(&self, mut request: Request) -> Result<Response, RequestError> {
        let began = Instant::now();
        past::check_read_time(&mut request)?;
        self.move_to_own_namespace(&mut request);
        self.wait_for_client_writes(&request).await?;
        self.replace_nulls(&mut request);
        let now = self.context.now();
        let mut served = match request.snapshot.as_ref() {
            // Boxed: the future would make every request larger.
            Some(from) if request.operation.is_write() => Box::pin(self.recover(&request, from, now)).await,
            _ => self.serve_audited(RequestContext::of_client(&request, now)).await,
        };
        if let Ok(response) = &mut served {
            self.add_client_index(&request, response);
        }
        self.durations.record(coffer_telemetry::millis(began.elapsed()));
        served
    }

    /// Reports whether the mount of `request` accepts writes to paths that end in a slash.
    ///
    /// # Errors
    /// If the request can't be routed.
    pub fn trims_final_slash(&self, request: &Request) -> Result<bool, RequestError> {
        Ok(self.route(request)?.mounted.is_some_and(|mounted| mounted.row.config.has_flag(MountConfig::TRIM_SLASHES)))
    }

    /// Reports whether the endpoint of `request` needs no token. That of a plugin may turn out to need none.
    pub fn needs_no_token(&self, request: &Request) -> bool {
        self.route(request).is_ok_and(|routed| routed.access() == Access::Unauthenticated || routed.plugin().is_some())
    }
}
