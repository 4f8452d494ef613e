//! Readiness of this node for the next step of a rolling update.

use std::sync::atomic::{AtomicBool, Ordering};

use coffer_state_machine::SyncState;
use futures::future::join_all;
use tokio::sync::Mutex;
use tokio::time::timeout;

use super::HealthReporter;
use super::nodes::RESPONSE_TIME;

/// State of [`HealthReporter::check_rollout`].
#[derive(Default)]
pub(super) struct RolloutGate {
    /// Stays set, so that the loss of one node doesn't take all others out of their load balancer.
    has_passed: AtomicBool,
    /// Held during a check, because clients without a token can request one.
    check_lock: Mutex<()>,
}

impl HealthReporter {
    /// Checks that this node has the data of its site, and that its cluster could spare a voter at some time since the node's start.
    ///
    /// The active node passes without a spare voter, so that a cluster with a quorum always has a ready node.
    ///
    /// # Errors
    /// With a text for the operator.
    pub async fn check_rollout(&self, is_active: bool) -> Result<(), &'static str> {
        let (store, gate) = (&self.deps.ctx.store, &self.rollout);
        if [store.role(), store.dr_role()].iter().any(|role| role.sync() == Some(SyncState::Initial)) {
            return Err("the cluster is in its initial sync");
        }
        if self.deps.seal.lacks_shares().unwrap_or(true) {
            return Err("the cluster is not set up: it has no recovery keys");
        }
        if !is_active && !gate.has_passed.load(Ordering::Relaxed) {
            let _guard = gate.check_lock.try_lock().map_err(|_| "another probe is checking the other nodes")?;
            self.check_spare_voter().await?;
        }
        gate.has_passed.store(true, Ordering::Relaxed);
        Ok(())
    }

    async fn check_spare_voter(&self) -> Result<(), &'static str> {
        let raft = &self.deps.ctx.raft;
        let is_current = matches!(timeout(RESPONSE_TIME, raft.read_index()).await, Ok(Ok(())));
        let status = raft.status().borrow().clone();
        if !is_current || status.is_joining || status.is_halfway {
            return Err("this node is catching up with the active node");
        }
        let voters = Vec::from_iter(status.peers.into_iter().filter(|peer| peer.is_voter));
        let quorum = voters.len() / 2 + 1;
        let nodes = join_all(voters.into_iter().map(|peer| self.node(peer, true))).await;
        let unsealed = nodes.iter().filter(|node| node.process.as_ref().is_some_and(|process| !process.is_sealed)).count();
        if unsealed > quorum { Ok(()) } else { Err("the cluster can't spare a node: too few voters run and are unsealed") }
    }
}
