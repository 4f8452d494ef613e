//! Refuses to use a feature while a node within its reach runs a release without it.

use std::time::Duration;

use super::NodeContext;
use coffer_raft::NodeFeatures;
use coffer_sdk::EngineError;
use coffer_types::{Feature, Reach};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The treatment of a node that doesn't respond.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SilentNode {
    /// The check fails.
    Refuse,
    /// The node is left out.
    Skip,
}

impl NodeContext {
    /// Checks that all nodes within the reach of `feature` have it.
    ///
    /// # Errors
    /// With a text for the operator that names the node or the secondary.
    pub(crate) async fn require_feature(&self, feature: Feature) -> Result<(), EngineError> {
        self.require_of_own_nodes(feature).await?;
        if feature.reach() == Reach::Cluster || self.sites.get().is_none() {
            return Ok(());
        }
        self.sites()?.require_of_secondaries(feature).await
    }

    /// As [`Self::require_feature`], for this cluster only.
    pub(crate) async fn require_of_own_nodes(&self, feature: Feature) -> Result<(), EngineError> {
        self.check_nodes(feature, SilentNode::Refuse, RESPONSE_TIMEOUT).await
    }

    /// Checks this cluster's nodes for its primary, within `time_limit`.
    pub(crate) async fn require_for_primary(&self, feature: Feature, time_limit: Duration) -> Result<(), EngineError> {
        let silent = if feature.reach() == Reach::KnownNodes { SilentNode::Skip } else { SilentNode::Refuse };
        self.check_nodes(feature, silent, time_limit).await
    }

    async fn check_nodes(&self, feature: Feature, silent: SilentNode, time_limit: Duration) -> Result<(), EngineError> {
        let nodes = self.raft.features_of_others(time_limit).await;
        nodes.iter().try_for_each(|node| check_node(node, feature, silent)).map_err(EngineError::Unavailable)
    }
}

fn check_node(NodeFeatures { node, features }: &NodeFeatures, feature: Feature, silent: SilentNode) -> Result<(), String> {
    match features {
        Some(features) if feature.is_among(features) => Ok(()),
        Some(_) => Err(format!("node {node:?} runs an earlier version without support for this ({feature}): upgrade the node first")),
        None if silent == SilentNode::Skip => Ok(()),
        None => Err(format!("node {node:?} does not respond, and all nodes must take part: start the node, or remove it from the cluster")),
    }
}
