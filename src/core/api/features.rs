//! Refuses changes that a node or a secondary with an earlier version would ignore.

use std::sync::Arc;

use crate::base::NodeContext;
use crate::replication::Replication;
use coffer_sdk::EngineError;

/// The nodes and secondaries that apply this cluster's writes.
#[derive(Clone)]
pub struct FeatureGate {
    /// The nodes of this cluster.
    pub context: Arc<NodeContext>,
    /// Performance and DR replication.
    pub replication: Vec<Arc<Replication>>,
}

impl FeatureGate {
    pub(crate) async fn require(&self, feature: &str) -> Result<(), EngineError> {
        self.context.raft.require_feature(feature).await.map_err(EngineError::Unavailable)?;
        self.replication.iter().try_for_each(|replication| replication.require_feature_of_secondaries(feature))
    }
}
