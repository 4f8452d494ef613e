//! Cancels unfinished operations of operators, `generate-root` and `rekey`, when the node is no longer active, because the received shares
//! must not stay in its memory.

use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;

use super::{Progress, Seal};
use crate::base::{ActiveNodeService, StartError};

/// Clears the operations.
pub struct ShareOperationsReset(pub Arc<Seal>);

impl fmt::Debug for ShareOperationsReset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ShareOperationsReset")
    }
}

impl Progress {
    /// Cancels operations that only the active node runs.
    pub(super) fn forget_attempts(&mut self) {
        self.generate_root = None;
        self.rekey = None;
    }
}

#[async_trait]
impl ActiveNodeService for ShareOperationsReset {
    fn name(&self) -> &'static str {
        "attempts"
    }

    fn runs_on_dr_secondary(&self) -> bool {
        true
    }

    async fn start(&self) -> Result<(), StartError> {
        Ok(())
    }

    async fn stop(&self) {
        self.0.progress().forget_attempts();
    }
}

#[cfg(test)]
mod tests {
    use super::super::{GenerateRootRequest, RekeyRequest};
    use crate::base::NodeState;
    use crate::testing::TestCore;

    #[tokio::test]
    async fn what_was_begun_ends_with_the_time_as_active_node() {
        let test = TestCore::new(&[]).await;
        let seal = test.core.seal();
        seal.generate_root_start(&GenerateRootRequest::default()).unwrap();
        seal.rekey_start(&RekeyRequest { secret_shares: 1, secret_threshold: 1, ..RekeyRequest::default() }).await.unwrap();
        assert!(seal.generate_root_status().unwrap().started && seal.rekey_status().unwrap().started);
        let mut node_state = test.core.lifecycle().follow_node_state();
        test.node.raft.lead(false);
        node_state.wait_for(|node_state| *node_state != NodeState::Active).await.unwrap();
        test.node.raft.lead(true);
        node_state.wait_for(|node_state| *node_state == NodeState::Active).await.unwrap();
        assert!(!seal.generate_root_status().unwrap().started && !seal.rekey_status().unwrap().started);
    }
}
