//! Assembles the components of a node. A server runs them with real disks and sockets, the simulator with its own.
//!
//! Not here: configuration, listeners, settings of a server (`node`).

use std::sync::{Arc, LazyLock};

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::replication::Observers;
use crate::{audit, auth, core, engines, raft, shipping};
use coffer_cluster::{PrimaryApi, PrimaryLink, SiteClient, SiteDialer, SiteTransport};
use coffer_core::node::identity::NodeIdentity;
use coffer_core::node::seal::join::JoinClient;
use coffer_core::snapshots::auto::ObjectStorage;
use coffer_core::{Core, CoreObserver, NodeContext, NodeService, Upstream};
use coffer_crypto::Entropy;
use coffer_http::{self as http, Api};
use coffer_raft::transport::Transport;
use coffer_raft::{Consensus, RaftStatus, StartError};
use coffer_sdk::EngineKind;
use coffer_sdk::external::Connector;
use coffer_shipping::{Feed, RetentionPolicy};
use coffer_state_machine::WalLog;
use coffer_storage::StateStore;
use coffer_types::Clock;

/// Platform of a node: disks, network, clock, configuration.
pub struct NodeDeps {
    /// Store of the state.
    pub store: Arc<dyn StateStore>,
    /// Configuration of Raft, with the folder of the log.
    pub raft: raft::RaftConfig,
    /// Transport for Raft messages.
    pub transport: Arc<dyn Transport>,
    /// Opens connections to other sites.
    pub site_dialer: Arc<dyn SiteDialer>,
    /// Creates the client that forwards requests, from the status of the Raft group and the link to the primary.
    pub upstream: Box<dyn FnOnce(watch::Receiver<RaftStatus>, PrimaryLink) -> Arc<dyn Upstream> + Send>,
    /// Wall time.
    pub clock: Arc<dyn Clock>,
    /// Random number generator.
    pub entropy: Arc<dyn Entropy>,
    /// Connector to external systems.
    pub connector: Arc<dyn Connector>,
    /// Description of this node for others.
    pub me: raft::Member,
    /// Certificate and key of this node.
    pub identity: Arc<NodeIdentity>,
    /// Client for a leader that this node joins.
    pub join_client: Arc<dyn JoinClient>,
    /// Client for the API of a primary that activates this cluster.
    pub primary_api: Arc<dyn PrimaryApi>,
    /// Storages for automated snapshots.
    pub objects: Arc<dyn ObjectStorage>,
    /// Limits for retained WAL records.
    pub keep: RetentionPolicy,
    /// Settings of the core.
    pub options: core::CoreOptions,
    /// Settings of the API.
    pub api: http::Options,
}

/// A node with running Raft, but without services and background tasks.
pub struct Assembly {
    /// The node's part in the Raft group.
    pub raft: Arc<raft::Raft>,
    /// The core.
    pub core: Arc<Core>,
    /// The API.
    pub api: Api,
    /// Streams of performance replication.
    pub streams: shipping::ReplicationHandle,
    /// The streams of disaster recovery replication.
    pub dr_streams: shipping::ReplicationHandle,
    /// Services for other nodes.
    pub node: Arc<NodeService>,
}

impl Assembly {
    /// Starts Raft and builds the core. Starts no background tasks.
    ///
    /// # Errors
    /// If Raft does not start.
    pub async fn start(deps: NodeDeps) -> Result<Self, StartError> {
        let NodeDeps {
            store,
            raft: raft_options,
            transport,
            site_dialer,
            upstream,
            clock,
            entropy,
            connector,
            me,
            identity,
            join_client,
            primary_api,
            objects,
            keep,
            options,
            api,
        } = deps;
        let observer = CoreObserver::new();
        let feeds = [WalLog::Performance, WalLog::Dr].map(|log| Feed::new(store.clone(), log));
        let observers = Arc::new(Observers { core: observer.clone(), feeds: feeds.clone() });
        let raft_options = raft::RaftConfig { member: Some(me.clone()), clock: clock.clone(), ..raft_options };
        let raft = Arc::new(raft::start(raft_options, store.clone(), transport, observers).await?);
        let sites = SiteTransport::new(site_dialer);
        let (contact, dr_contact) = (watch::Sender::new(None), watch::Sender::new(None));
        let link = PrimaryLink::new(sites.clone(), WalLog::Performance, contact.subscribe());
        let dr_link = PrimaryLink::new(sites.clone(), WalLog::Dr, dr_contact.subscribe());
        let streams_of = |log, link: PrimaryLink, feed: &Arc<Feed>| {
            let deps = shipping::StreamDeps {
                log,
                store: store.clone(),
                raft: raft.clone(),
                link: Arc::new(link),
                clock: clock.clone(),
                me: me.clone(),
                role_key: core::base::keys::replication_role(log),
                keep,
            };
            shipping::ReplicationHandle::new(deps, feed.clone())
        };
        let streams = streams_of(WalLog::Performance, link.clone(), &feeds[0]);
        let dr_streams = streams_of(WalLog::Dr, dr_link, &feeds[1]);
        let mut context = NodeContext::new(store, raft.clone(), clock, entropy, connector);
        context.host_access = options.host_access.clone();
        context.api_version = options.api_version;
        context.redacts_cluster_name = options.redacts_cluster_name;
        let context = Arc::new(context);
        let core = Core::new(core::CoreDeps {
            context,
            kinds: kinds(),
            audit_kinds: audit::ALL,
            upstream: upstream(raft.status(), link),
            error_status: http::refusal,
            node_routes: http::node_routes(),
            options,
            me,
            identity: identity.clone(),
            join_client,
            streams: streams.clone(),
            dr: (dr_streams.clone(), dr_contact),
            member_client: Arc::new(SiteClient { transport: sites.clone(), api: primary_api }),
            voter_client: Arc::new(sites),
            objects,
            primary_contact: contact,
        });
        observer.attach(&core);
        let api = Api::new(core.clone(), api);
        let node = Arc::new(NodeService::new(&core, identity));
        Ok(Self { raft, core, api, streams, dr_streams, node })
    }

    /// Returns the background tasks of a node with their names, in the order of starting them. They run until `stop`.
    pub fn tasks(&self, stop: &CancellationToken) -> [(&'static str, BoxFuture<'static, ()>); 2] {
        let (streams, dr_streams, until) = (self.streams.clone(), self.dr_streams.clone(), stop.clone());
        let upkeep = async move { tokio::join!(streams.upkeep(until.clone()), dr_streams.upkeep(until)) };
        [("replication upkeep", upkeep.map(|_| ()).boxed()), ("lifecycle", self.core.clone().run(stop.clone()).boxed())]
    }
}

/// Registers all engines.
pub(super) fn kinds() -> &'static [&'static EngineKind] {
    static KINDS: LazyLock<Vec<&'static EngineKind>> = LazyLock::new(|| engines::ALL.iter().chain(auth::ALL).copied().collect());
    &KINDS
}
