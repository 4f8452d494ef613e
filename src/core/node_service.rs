//! Node service for other nodes of the cluster: issues certificates, tries audit devices, stores this node's renewed certificate.
//!
//! Not here: when to renew (`cluster`), the certificate of a node that joins (`join`).

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use tokio::sync::watch;

use crate::Core;
use crate::audit::AuditTrials;
use crate::base::{NodeContext, NodeState, keys};
use crate::health::HealthReporter;
use crate::mounts::MountTable;
use crate::mounts::managed_keys::KeyTest;
use crate::node::authority::follow_authority;
use crate::node::identity::NodeIdentity;
use crate::node::seal::Seal;
use crate::set::{AuditTrialResult, PeerNodeService};
use coffer_crypto::cert::{ClusterCa, PeerCredentials, PeerId};
use coffer_plugin::PluginFile;
use coffer_pool::run_blocking;
use coffer_types::explain_json_error;

/// [`PeerNodeService`] of a running node.
pub struct NodeService {
    ctx: Arc<NodeContext>,
    identity: Arc<NodeIdentity>,
    node_state: watch::Receiver<NodeState>,
    trials: AuditTrials,
    mounts: Arc<MountTable>,
    health: Arc<HealthReporter>,
    seal: Arc<Seal>,
}

impl fmt::Debug for NodeService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("NodeService")
    }
}

impl NodeService {
    /// Creates the service of the node with `core`.
    pub fn new(core: &Core, identity: Arc<NodeIdentity>) -> Self {
        Self {
            ctx: core.context().clone(),
            identity,
            node_state: core.lifecycle().follow_node_state(),
            trials: core.audit_trials().clone(),
            mounts: core.mounts().clone(),
            health: core.health_reporter().clone(),
            seal: core.seal().clone(),
        }
    }
}

impl NodeService {
    fn authority(&self) -> Result<ClusterCa, String> {
        let mut txn = self.ctx.begin().map_err(|error| error.to_string())?;
        let row = txn.get(&keys::cluster_ca()).map_err(|error| error.to_string())?.ok_or("this cluster has no authority")?;
        serde_json::from_slice(row.expose()).map_err(|error| explain_json_error(&error))
    }
}

#[async_trait]
impl PeerNodeService for NodeService {
    fn is_active(&self) -> bool {
        *self.node_state.borrow() == NodeState::Active
    }

    async fn issue(&self, name: &str) -> Result<PeerCredentials, String> {
        let authority = self.authority()?;
        let peer = PeerId::Node(name.to_owned());
        authority.issue(&peer, self.ctx.now(), self.identity.life()).map_err(|error| error.to_string())
    }

    fn report(&self) -> Vec<u8> {
        serde_json::to_vec(&self.health.process()).unwrap_or_default()
    }

    fn receive_next_root_key(&self, encoded: &[u8]) -> Result<(), String> {
        self.seal.receive_next_root(encoded).map_err(|error| error.to_string())
    }

    async fn learn(&self) {
        if self.authority().is_err() {
            return;
        }
        match follow_authority(&self.ctx, &self.identity).await {
            Ok(false) => {}
            Ok(true) => tracing::info!("this node trusts the cluster's new certificate authority"),
            Err(error) => tracing::warn!(error, "failed to store the cluster's new certificate authority"),
        }
    }

    async fn try_audit(&self, kind: String, options: BTreeMap<String, String>) -> AuditTrialResult {
        self.trials.here(kind, options).await
    }

    async fn check_plugins(&self, files: Vec<PluginFile>) -> Vec<String> {
        self.mounts.plugins().host.check_files(files).await
    }

    async fn test_managed_key(&self, test: KeyTest) -> Result<String, String> {
        self.mounts.managed_keys.test_for_active(&test).await.map_err(|error| error.to_string())
    }

    async fn keep(&self, identity: PeerCredentials) -> Result<(), String> {
        let keeper = self.identity.clone();
        let kept = run_blocking(move || keeper.store(identity)).await;
        kept.map_err(|_| "storing the identity failed".to_owned())?.map_err(|error| error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TestCore, TestNode};
    use coffer_types::Secret;

    #[tokio::test]
    async fn an_unsealed_node_issues_certificates_and_a_sealed_one_does_not() {
        let node = TestNode::new();
        let now = node.context.now();
        let authority = ClusterCa::create("c", now).unwrap();
        let stored = serde_json::to_vec(&authority).unwrap();
        let write = node.context.write(|txn| {
            txn.put(keys::cluster_ca(), Secret::new(stored.clone()));
            Ok(())
        });
        write.await.unwrap();
        let (node_state, identity) = (watch::Sender::new(NodeState::Sealed), Arc::new(NodeIdentity::in_memory()));
        let test = TestCore::new(&[]).await;
        let service =
            NodeService { ctx: node.context.clone(), node_state: node_state.subscribe(), ..NodeService::new(&test.core, identity.clone()) };
        assert!(!service.is_active());
        node_state.send_replace(NodeState::Active);
        assert!(service.is_active());
        let issued = service.issue("b").await.unwrap();
        assert_eq!(issued.describe().unwrap().peer, PeerId::Node("b".to_owned()));
        service.keep(issued.clone()).await.unwrap();
        assert_eq!(*identity.current().unwrap(), issued);
        service.learn().await;
        assert_eq!(*identity.current().unwrap(), issued, "nothing is new");
        node.context.drop_keys();
        assert!(service.issue("b").await.is_err());
    }
}
