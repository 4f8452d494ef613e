//! Lifecycle of a node in memory.

use std::sync::Arc;

use async_trait::async_trait;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::*;
use crate::base::{ActiveNodeService, StartError};
use crate::node::seal::testing::Node;
use coffer_raft::{Member, Peer};
use coffer_types::NodeId;

struct Part(&'static str, Arc<Mutex<Vec<String>>>);

#[async_trait]
impl ActiveNodeService for Part {
    fn name(&self) -> &'static str {
        self.0
    }
    async fn start(&self) -> Result<(), StartError> {
        self.1.lock().push(format!("start {}", self.0));
        Ok(())
    }
    async fn stop(&self) {
        self.1.lock().push(format!("stop {}", self.0));
    }
}

#[tokio::test]
async fn parts_start_in_order_on_the_active_node_and_stop_in_reverse() {
    let node = Node::new(&Arc::default(), "a");
    let lifecycle = Lifecycle::new(node.ctx.clone(), node.seal.clone());
    let log = Arc::new(Mutex::new(Vec::new()));
    let parts: Vec<Arc<dyn ActiveNodeService>> = vec![Arc::new(Part("a", log.clone())), Arc::new(Part("b", log.clone()))];
    let shutdown = CancellationToken::new();
    let task = tokio::spawn(lifecycle.clone().run(parts, shutdown.clone()));
    let mut node_state = lifecycle.follow_node_state();

    let keys = node.init(1, 1).await.keys;
    node_state.wait_for(|node_state| *node_state == NodeState::Sealed).await.unwrap();
    node.unseal_all(&keys).await;
    node_state.wait_for(|node_state| *node_state == NodeState::Active).await.unwrap();
    assert!(lifecycle.active_since().is_some());
    node.raft.lead(false);
    node_state.wait_for(|node_state| matches!(node_state, NodeState::Standby { .. })).await.unwrap();
    assert!(lifecycle.active_since().is_none());
    node.raft.lead(true);
    node_state.wait_for(|node_state| *node_state == NodeState::Active).await.unwrap();
    node.seal.seal();
    node_state.wait_for(|node_state| *node_state == NodeState::Sealed).await.unwrap();
    node.unseal_all(&keys).await;
    node_state.wait_for(|node_state| *node_state == NodeState::Active).await.unwrap();
    shutdown.cancel();
    task.await.unwrap();
    let run = ["start a", "start b", "stop b", "stop a"];
    assert_eq!(*log.lock(), run.repeat(3));
}

#[tokio::test]
async fn a_leader_that_another_should_follow_steps_down() {
    let node = Node::new(&Arc::default(), "a");
    let lifecycle = Lifecycle::new(node.ctx.clone(), node.seal.clone());
    let task = tokio::spawn(lifecycle.clone().run(Vec::new(), CancellationToken::new()));
    let mut node_state = lifecycle.follow_node_state();
    let keys = node.init(1, 1).await.keys;
    node.unseal_all(&keys).await;
    node_state.wait_for(|node_state| *node_state == NodeState::Active).await.unwrap();
    // No other node could lead: this one stays active.
    node.raft.name_transfer_target(Some(NodeId(2)));
    for _ in 0..20 {
        tokio::task::yield_now().await;
    }
    assert_eq!(*node_state.borrow_and_update(), NodeState::Active);
    node.raft.seat(Peer { id: NodeId(2), member: Member::default(), is_voter: true });
    node_state.wait_for(|node_state| matches!(node_state, NodeState::Standby { .. })).await.unwrap();
    task.abort();
}

/// Forwards requests that still arrive.
#[tokio::test]
async fn a_node_that_has_stopped_knows_who_took_over() {
    let node = Node::new(&Arc::default(), "a");
    let lifecycle = Lifecycle::new(node.ctx.clone(), node.seal.clone());
    let shutdown = CancellationToken::new();
    let task = tokio::spawn(lifecycle.clone().run(Vec::new(), shutdown.clone()));
    let mut node_state = lifecycle.follow_node_state();
    let keys = node.init(1, 1).await.keys;
    node.unseal_all(&keys).await;
    node_state.wait_for(|node_state| *node_state == NodeState::Active).await.unwrap();
    shutdown.cancel();
    task.await.unwrap();
    assert_eq!(lifecycle.node_state(), NodeState::Standby { active: None });
    let other = Peer { id: NodeId(2), member: Member::default(), is_voter: true };
    node.raft.seat(other.clone());
    node.raft.follow(other.id);
    assert_eq!(lifecycle.node_state(), NodeState::Standby { active: Some(other) });
}

#[tokio::test]
async fn an_initialized_node_says_so_from_its_first_moment() {
    let node = Node::new(&Arc::default(), "a");
    let node_state = || Lifecycle::new(node.ctx.clone(), node.seal.clone()).node_state();
    assert_eq!(node_state(), NodeState::Uninitialized);
    node.init(1, 1).await;
    assert_eq!(node_state(), NodeState::Sealed);
}
