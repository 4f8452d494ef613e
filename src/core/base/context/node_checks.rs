//! Checks that the nodes of all sites take part in a change.

use std::time::Duration;

use super::NodeContext;
use coffer_sdk::EngineError;
use coffer_types::release::Release;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The requirement of a change on the nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeCheck {
    /// Each node responds: a promise of the set depends on all of them.
    Responds,
    /// Each node responds, and runs this release.
    Upgraded,
    /// The primary's nodes respond, and the auto-unseal of each connected site works. A node that is away at another site fetches the key
    /// when it returns.
    RootKey,
}

impl NodeContext {
    /// Runs `check` on the nodes of this cluster and of its secondaries.
    ///
    /// # Errors
    /// With a text for the operator that names the node or the secondary.
    pub(crate) async fn require_all_nodes(&self, check: NodeCheck) -> Result<(), EngineError> {
        self.require_own_nodes(check, RESPONSE_TIMEOUT).await?;
        if self.sites.get().is_none() {
            return Ok(());
        }
        self.sites()?.require_of_secondaries(check).await
    }

    /// Checks that each node of this cluster responds within `time_limit`, with the release that `check` requires.
    pub(crate) async fn require_own_nodes(&self, check: NodeCheck, time_limit: Duration) -> Result<(), EngineError> {
        let floor = Release::floor(check == NodeCheck::Upgraded);
        for (node, release) in self.raft.releases_of_others(time_limit).await {
            let reason = match release.map(|release| release.require(floor)) {
                Some(Ok(())) => continue,
                Some(Err(error)) => error.to_string(),
                None => "does not respond, and all nodes must take part: start the node, or remove it from the cluster".to_owned(),
            };
            return Err(EngineError::Unavailable(format!("node {node:?} {reason}")));
        }
        Ok(())
    }
}
