//! Chooses the founder: the node at the first `retry_join` address, once all listed nodes report that they are new and agree on it.
//!
//! A majority is not enough: an unreachable node may have the only copy of an existing cluster.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;

use crate::server::join_client;
use coffer_core::node::seal::join::JoinTarget;
use coffer_core::node::seal::{Seal, SelfInitStatus};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Returns once this node must create the cluster. Never returns on other nodes.
pub async fn wait_until_founder(seal: Arc<Seal>, targets: &[JoinTarget]) {
    while let Some(previous) = seal.self_init_status() {
        let nodes = join_all(targets.iter().cloned().map(query)).await;
        let founder = nodes.first().and_then(|first| first.as_ref().ok()).map(|first| first.id.clone()).unwrap_or_default();
        let Err(reason) = check_founder(&previous.id, nodes) else { return };
        if previous.obstacle.as_ref() != Some(&reason) {
            tracing::info!(reason, "self-initialization is waiting");
        }
        seal.set_self_init_status(SelfInitStatus { id: previous.id, founder, obstacle: Some(reason) });
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    std::future::pending().await
}

async fn query(target: JoinTarget) -> Result<SelfInitStatus, String> {
    let name = target.name();
    let response = join_client::seal_status(&target).await;
    let status = response.map_err(|reason| format!("every node of retry_join must respond: {reason}"))?;
    if status["initialized"] == true {
        return Err(format!("{name} has a cluster, which this node joins once it has an active node"));
    }
    serde_json::from_value(status["self_init"].clone()).map_err(|_| format!("{name} has no initialize stanza, or has data of a cluster"))
}

/// Returns the reason why the process `id` must not create the cluster. `nodes` are in the order of `retry_join`.
fn check_founder(id: &str, nodes: Vec<Result<SelfInitStatus, String>>) -> Result<(), String> {
    let nodes = nodes.into_iter().collect::<Result<Vec<_>, _>>()?;
    let ids: BTreeSet<&str> = nodes.iter().map(|node| node.id.as_str()).collect();
    // A single address may be a load balancer, and reveals nothing about other members after the loss of a disk.
    let reason = if ids.len() < nodes.len().max(2) || !ids.contains(id) {
        "retry_join must list every node once, including this one; a single node needs no retry_join"
    } else if nodes.iter().any(|node| node.founder != nodes[0].id) {
        "every node must reach the same node at its first retry_join address"
    } else if nodes[0].id != id {
        "the first node of retry_join creates the cluster"
    } else {
        return Ok(());
    };
    Err(reason.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_node_founds_and_only_if_all_agree() {
        let node = |id: &str, founder: &str| Ok(SelfInitStatus { id: id.to_owned(), founder: founder.to_owned(), obstacle: None });
        assert_eq!(check_founder("a", vec![node("a", "a"), node("b", "a")]), Ok(()));
        for (nodes, expected) in [
            (vec![node("b", "b"), node("a", "b")], "the first node"),
            (vec![node("a", "a"), node("b", "b")], "the same node"),
            (vec![node("a", "a"), node("b", "")], "the same node"),
            (vec![node("a", "a")], "every node once"),
            (vec![node("a", "a"), node("a", "a"), node("b", "a")], "every node once"),
            (vec![node("b", "a"), node("c", "a")], "including this one"),
            (vec![node("a", "a"), node("b", "a"), Err("unreachable".to_owned())], "unreachable"),
        ] {
            assert!(check_founder("a", nodes).unwrap_err().contains(expected), "{expected}");
        }
    }
}
