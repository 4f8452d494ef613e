//! Assembly of the core: creates the services of a node, the endpoints of the core, and the request pipeline.

mod active_services;
mod endpoints;
mod pipeline;
mod usage;

use std::sync::Arc;

use arc_swap::ArcSwap;
use tokio::sync::watch;

use super::access::identity::IdentityStore;
use super::access::lease::LeaseManager;
use super::access::lockout::LockoutTracker;
use super::access::mfa::Mfa;
use super::access::policy::PolicyStore;
use super::access::quota::QuotaManager;
use super::access::token::TokenStore;
use super::access::wrapping::ResponseWrapper;
use super::api::{CoreOptions, EventsApi, InFlightApi, UnauthenticatedAccessSwitch};
use super::audit::{AuditTable, AuditTrials};
use super::base::{ErrorStatus, NodeContext};
use super::health::{HealthDeps, HealthReporter};
use super::history::History;
use super::jobs::JobStore;
use super::mounts::{MountTable, RuntimeSettings, SystemTtls};
use super::node::autopilot::Autopilot;
use super::node::identity::NodeIdentity;
use super::node::lifecycle::Lifecycle;
use super::node::seal::join::{JoinClient, JoinHandler};
use super::node::seal::{InitRows, Seal, SealParts};
use super::set::dr::operation_token::OperationTokens;
use super::set::{
    Divergence, MemberClient, PrimaryCircuitBreaker, PrimaryContact, Replication, ReplicationDeps, SyncGate, Upstream, UpstreamNodes,
};
use super::snapshots::auto::{AutoSnapshots, ObjectStorage};
use super::snapshots::{LoadedSnapshots, Snapshots};
use super::sync::SecretsSync;
use super::{Core, FirstRowsOfCore};
use coffer_audit::{AuditDeviceKind, LastResort};
use coffer_failover::VoterClient;
use coffer_raft::Member;
use coffer_sdk::{EngineKind, Route};
use coffer_shipping::ReplicationHandle;

/// Dependencies of the core.
pub struct CoreDeps {
    /// Store, log, clock, entropy.
    pub context: Arc<NodeContext>,
    /// Kinds of engines.
    pub kinds: &'static [&'static EngineKind],
    /// Kinds of audit devices.
    pub audit_kinds: &'static [&'static AuditDeviceKind],
    /// Connections to other nodes.
    pub upstream: Arc<dyn Upstream>,
    /// Membership record of this node.
    pub me: Member,
    /// Certificate of this node.
    pub identity: Arc<NodeIdentity>,
    /// Calls the leader that this node joins.
    pub join_client: Arc<dyn JoinClient>,
    /// Streams of performance replication.
    pub streams: ReplicationHandle,
    /// Streams of disaster recovery replication, and the address of the DR primary.
    pub dr: (ReplicationHandle, watch::Sender<Option<PrimaryContact>>),
    /// Calls the primary that this cluster follows.
    pub member_client: Arc<dyn MemberClient>,
    /// Calls the voters of the failover group.
    pub voter_client: Arc<dyn VoterClient>,
    /// Storage for automated snapshots.
    pub objects: Arc<dyn ObjectStorage>,
    /// Addresses of the primary, for the connections to it.
    pub primary_contact: watch::Sender<Option<PrimaryContact>>,
    /// HTTP status and texts of an error, which secondaries pass on to their clients.
    pub error_status: ErrorStatus,
    /// Routes of the node-local endpoints below `sys/`, for the API description.
    pub node_routes: Vec<&'static Route>,
    /// Options.
    pub options: CoreOptions,
}

/// Services of a node.
struct Services {
    context: Arc<NodeContext>,
    options: CoreOptions,
    upstream: Arc<dyn Upstream>,
    circuit_breaker: Arc<PrimaryCircuitBreaker>,
    mounts: Arc<MountTable>,
    audit: Arc<AuditTable>,
    audit_trials: AuditTrials,
    tokens: Arc<TokenStore>,
    dr_tokens: Arc<OperationTokens>,
    policies: Arc<PolicyStore>,
    identities: Arc<IdentityStore>,
    mfa: Arc<Mfa>,
    leases: Arc<LeaseManager>,
    jobs: Arc<JobStore>,
    history: Arc<History>,
    secrets_sync: Arc<SecretsSync>,
    lockouts: Arc<LockoutTracker>,
    quotas: Arc<QuotaManager>,
    wrapping: Arc<ResponseWrapper>,
    seal: Arc<Seal>,
    lifecycle: Arc<Lifecycle>,
    joins: Arc<JoinHandler>,
    autopilot: Arc<Autopilot>,
    divergence: Arc<Divergence>,
    gate: Arc<SyncGate>,
    replication: Arc<Replication>,
    dr_replication: Arc<Replication>,
    snapshots: Arc<Snapshots>,
    auto_snapshots: Arc<AutoSnapshots>,
    loaded_snapshots: Arc<LoadedSnapshots>,
    settings: Arc<RuntimeSettings>,
    unauthenticated_access: UnauthenticatedAccessSwitch,
    in_flight: InFlightApi,
    events: EventsApi,
}

impl Core {
    /// Creates the core of a sealed node. Nothing runs until [`Self::run`].
    pub fn new(deps: CoreDeps) -> Arc<Self> {
        let (audit_kinds, error_status, node_routes) = (deps.audit_kinds, deps.error_status, deps.node_routes.clone());
        let applied = watch::Sender::new(deps.context.store.positions().performance.wal);
        let services = Services::new(deps);
        let health_reporter = services.health_reporter();
        let endpoints = services.endpoints(audit_kinds, node_routes, health_reporter.clone());
        let pipeline = services.pipeline(endpoints.clone(), applied.subscribe(), error_status);
        let active_services = services.active_services(&pipeline);
        Arc::new(Self {
            context: services.context,
            #[cfg(test)]
            secrets_sync: services.secrets_sync,
            options: services.options,
            upstream: services.upstream,
            mounts: services.mounts,
            audit: services.audit,
            audit_trials: services.audit_trials,
            tokens: services.tokens,
            lockouts: services.lockouts,
            seal: services.seal,
            lifecycle: services.lifecycle,
            joins: services.joins,
            replication: services.replication,
            dr_replication: services.dr_replication,
            snapshots: services.snapshots,
            health_reporter,
            settings: services.settings,
            unauthenticated_access: services.unauthenticated_access,
            endpoints,
            pipeline,
            active_services,
            applied,
            node_health: watch::Sender::new(crate::node::health::HealthKind::Sealed.into()),
        })
    }
}

impl Services {
    fn health_reporter(&self) -> Arc<HealthReporter> {
        HealthReporter::new(HealthDeps {
            ctx: self.context.clone(),
            upstream: self.upstream.clone(),
            seal: self.seal.clone(),
            audit: self.audit.clone(),
            mounts: self.mounts.clone(),
            leases: self.leases.clone(),
            autopilot: self.autopilot.clone(),
            auto_snapshots: self.auto_snapshots.clone(),
            secrets_sync: self.secrets_sync.clone(),
            replication: self.replication.clone(),
            dr_replication: self.dr_replication.clone(),
        })
    }

    fn new(deps: CoreDeps) -> Self {
        let CoreDeps { context, upstream, streams, dr: (dr_streams, dr_contact), member_client, options, .. } = deps;
        let system_ttls = SystemTtls { default: options.default_lease_ttl, max: options.max_lease_ttl };
        let mounts = MountTable::new(context.clone(), deps.kinds, system_ttls, options.dev_kv, options.plugins.clone());
        let mounts = Arc::new(mounts.with_api_addr(options.api_addr.clone()));
        let tokens = Arc::new(TokenStore::new(context.clone(), mounts.clone()));
        let lockouts = Arc::new(LockoutTracker::default());
        lockouts.configure(options.lockout.clone());
        let last_resort = LastResort::new(options.last_resort.clone());
        let audit = Arc::new(AuditTable::new(context.clone(), deps.audit_kinds, last_resort));
        let first_rows: Arc<dyn InitRows> = Arc::new(FirstRowsOfCore { mounts: mounts.clone(), tokens: tokens.clone() });
        let snapshots =
            Snapshots::new(context.clone(), mounts.clone(), tokens.clone(), options.kept_snapshots.clone(), options.seals.clone());
        let contact = deps.primary_contact.subscribe();
        let circuit_breaker = PrimaryCircuitBreaker::new(context.clone(), upstream.clone(), streams.clone(), contact);
        let leases = Arc::new(LeaseManager::new(context.clone(), tokens.clone(), mounts.clone()));
        let divergence =
            Arc::new(Divergence::new(context.clone(), mounts.clone(), tokens.clone(), upstream.clone(), member_client.clone()));
        let gate = SyncGate::new(context.clone(), [streams.clone(), dr_streams.clone()]);
        let seal = Seal::new(SealParts {
            context: context.clone(),
            me: deps.me.clone(),
            identity: deps.identity,
            cluster_name: options.cluster_name.clone(),
            first_rows: first_rows.clone(),
            join_client: deps.join_client,
            root_key_client: Arc::new(UpstreamNodes(upstream.clone())),
            seals: options.seals.clone(),
        });
        let replication_deps = ReplicationDeps {
            context: context.clone(),
            streams: [streams, dr_streams],
            member_client: member_client.clone(),
            voter_client: deps.voter_client.clone(),
            is_unaudited: {
                let audit = audit.clone();
                Arc::new(move || audit.health().is_total)
            },
            contacts: [deps.primary_contact, dr_contact],
            seal: seal.clone(),
            first_rows,
            divergence: divergence.clone(),
            api_addr: options.api_addr.clone(),
            site_addr: options.site_addr.clone(),
            own_cluster_addr: deps.me.cluster_addr.clone(),
            snapshots: snapshots.clone(),
            mounts: mounts.clone(),
            leases: leases.clone(),
            upstream: upstream.clone(),
            gate: gate.clone(),
        };
        let [replication, dr_replication] = replication_deps.assemble();
        let audit_trials =
            AuditTrials { context: context.clone(), table: audit.clone(), upstream: upstream.clone(), replication: replication.clone() };
        let policies = Arc::new(PolicyStore::new(context.clone()));
        let identities = Arc::new(IdentityStore::new(context.clone()));
        let events = EventsApi::new(context.clone(), tokens.clone(), policies.clone(), identities.clone());
        Self {
            dr_tokens: Arc::new(OperationTokens {
                context: context.clone(),
                seal: seal.clone(),
                tokens: tokens.clone(),
                policies: policies.clone(),
                identities: identities.clone(),
            }),
            policies,
            identities,
            mfa: Arc::new(Mfa::new(context.clone())),
            leases,
            jobs: Arc::new(JobStore::new(context.clone(), options.max_request_duration)),
            history: History::new(context.clone(), mounts.clone()),
            secrets_sync: SecretsSync::new(context.clone(), mounts.clone()),
            quotas: Arc::new(QuotaManager::new(context.clone())),
            wrapping: Arc::new(ResponseWrapper::new(context.clone(), tokens.clone(), options.api_addr.clone())),
            lifecycle: Lifecycle::new(context.clone(), seal.clone()),
            joins: JoinHandler::new(context.clone(), seal.clone()),
            autopilot: Autopilot::new(context.clone()),
            auto_snapshots: AutoSnapshots::new(context.clone(), snapshots.clone(), deps.objects),
            loaded_snapshots: LoadedSnapshots::new(context.clone(), options.loaded_snapshots.clone()),
            settings: Arc::new(RuntimeSettings::new(context.clone())),
            unauthenticated_access: Arc::new(ArcSwap::from_pointee(options.unauthenticated_access)),
            in_flight: InFlightApi::default(),
            events,
            context,
            options,
            upstream,
            circuit_breaker,
            mounts,
            audit,
            audit_trials,
            tokens,
            lockouts,
            seal,
            divergence,
            gate,
            replication,
            dr_replication,
            snapshots,
        }
    }
}
