//! Connects the parts of both types of replication.

use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock};

use tokio::sync::{Notify, watch};

use super::Replication;
use super::activation::Activation;
use super::api::MerkleRootCache;
use super::auto_failover::Supervisor;
use super::controller::{Controller, PeerResponses};
use super::divergence::{Divergence, Reconciler};
use super::filter::Filters;
use super::gate::{InSyncTracker, SyncGate};
use super::peers::Peers;
use super::protocol::{MemberClient, PrimaryContact, Upstream};
use super::site::{Directory, LocalSite};
use crate::access::lease::LeaseManager;
use crate::base::NodeContext;
use crate::mounts::MountTable;
use crate::node::seal::{InitRows, Seal};
use crate::snapshots::Snapshots;
use coffer_failover::VoterClient;
use coffer_shipping::ReplicationHandle;
use coffer_state_machine::WalLog;

/// Dependencies of replication.
pub struct ReplicationDeps {
    /// Store, log, clock, entropy and keys of this node.
    pub context: Arc<NodeContext>,
    /// The streams of performance and of DR replication.
    pub streams: [ReplicationHandle; 2],
    /// Calls to a primary.
    pub member_client: Arc<dyn MemberClient>,
    /// Calls to the voters of the failover group.
    pub voter_client: Arc<dyn VoterClient>,
    /// For both types: publishes the primary's addresses and the credentials for it.
    pub contacts: [watch::Sender<Option<PrimaryContact>>; 2],
    /// Takes the root key of a primary.
    pub seal: Arc<Seal>,
    /// The local rows of a new cluster.
    pub first_rows: Arc<dyn InitRows>,
    /// Sets aside writes that the primary lacks.
    pub divergence: Arc<Divergence>,
    /// URL in activation tokens; may be empty.
    pub api_addr: String,
    /// The address at which other sites reach any node of this cluster.
    pub site_addr: Option<String>,
    /// `host:port` of this node for other nodes, as configured.
    pub own_cluster_addr: String,
    /// Saves the cluster before its rows are replaced.
    pub snapshots: Arc<Snapshots>,
    /// Finds the mounts that a paths filter selects.
    pub mounts: Arc<MountTable>,
    /// Applies the revocations of other sites.
    pub leases: Arc<LeaseManager>,
    /// Calls the other nodes of this cluster.
    pub upstream: Arc<dyn Upstream>,
    /// Tracks which writes secondaries have confirmed.
    pub gate: Arc<SyncGate>,
    /// Reports whether all audit devices fail.
    pub is_unaudited: Arc<dyn Fn() -> bool + Send + Sync>,
}

impl ReplicationDeps {
    /// Creates performance and DR replication. Nothing runs before their services are started.
    pub fn assemble(&self) -> [Arc<Replication>; 2] {
        let performance = self.controller(WalLog::Performance, None);
        let dr = self.controller(WalLog::Dr, Some(performance.clone()));
        let supervisor = Arc::new(Supervisor {
            ctx: self.context.clone(),
            gate: self.gate.clone(),
            voter_client: self.voter_client.clone(),
            is_unaudited: self.is_unaudited.clone(),
            performance,
            dr,
        });
        supervisor.controllers().map(|controller| self.replication(controller, &supervisor))
    }

    fn controller(&self, log: WalLog, performance: Option<Arc<Controller>>) -> Arc<Controller> {
        let site = Arc::new(LocalSite {
            log,
            ctx: self.context.clone(),
            api_addr: self.api_addr.clone(),
            site_addr: self.site_addr.as_deref().map(coffer_types::url_of),
            own_cluster_addr: self.own_cluster_addr.clone(),
            streams: self.streams[log as usize].clone(),
            dr_streams: self.streams[WalLog::Dr as usize].clone(),
            contact: self.contacts[log as usize].clone(),
            directory: Directory::cache(&self.context.caches, log),
        });
        let peers = Arc::new(Peers {
            log,
            ctx: self.context.clone(),
            streams: site.streams.clone(),
            site: site.clone(),
            member_client: self.member_client.clone(),
        });
        let in_sync = Arc::new(InSyncTracker {
            log,
            ctx: self.context.clone(),
            streams: site.streams.clone(),
            site: site.clone(),
            gate: self.gate.clone(),
        });
        let reconciler = Arc::new(Reconciler {
            log,
            ctx: self.context.clone(),
            site: site.clone(),
            divergence: self.divergence.clone(),
            snapshots: self.snapshots.clone(),
            member_client: self.member_client.clone(),
        });
        Arc::new(Controller {
            log,
            ctx: self.context.clone(),
            streams: site.streams.clone(),
            gate: self.gate.clone(),
            site,
            peers,
            in_sync,
            reconciler,
            performance,
            role_changed: Notify::new(),
            responses: PeerResponses::default(),
        })
    }

    fn replication(&self, controller: &Arc<Controller>, supervisor: &Arc<Supervisor>) -> Arc<Replication> {
        let site = &controller.site;
        let log = site.log;
        let activation = Activation {
            log,
            ctx: self.context.clone(),
            site: site.clone(),
            divergence: self.divergence.clone(),
            snapshots: self.snapshots.clone(),
            member_client: self.member_client.clone(),
            seal: self.seal.clone(),
            first_rows: self.first_rows.clone(),
            dev_root_token: OnceLock::new(),
        };
        let filters = Filters { ctx: self.context.clone(), site: site.clone(), mounts: self.mounts.clone() };
        Arc::new(Replication {
            log,
            ctx: self.context.clone(),
            streams: site.streams.clone(),
            site: site.clone(),
            gate: self.gate.clone(),
            divergence: self.divergence.clone(),
            snapshots: self.snapshots.clone(),
            mounts: self.mounts.clone(),
            leases: self.leases.clone(),
            upstream: self.upstream.clone(),
            peers: controller.peers.clone(),
            in_sync: controller.in_sync.clone(),
            reconciler: controller.reconciler.clone(),
            controller: controller.clone(),
            supervisor: supervisor.clone(),
            activation,
            filters,
            directory_changed: Notify::new(),
            checked_at: AtomicU64::new(0),
            merkle_root: MerkleRootCache::default(),
            is_corrupted: AtomicBool::new(false),
            drill_lock: tokio::sync::Mutex::default(),
            health_source: OnceLock::new(),
        })
    }
}
