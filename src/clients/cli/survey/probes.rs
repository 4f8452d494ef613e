//! Derives the facts of a set from the responses that need no token.
//!
//! They don't show which nodes vote, so each probed node counts as a voter.

use std::collections::BTreeMap;

use coffer_health::{Node, NodeState, Set, Settings, Site, SiteState};
use serde_json::Value;

use super::{NodeClient, NodeStatus};
use crate::fields::{items, number, text, texts};

/// Autopilot's default for the entries that a healthy node may lack.
const TRAILING_ENTRIES_MAX: u64 = 1000;

/// Groups `nodes` by cluster. A node that is down or sealed doesn't name its cluster, so `fallback_site` does.
pub fn set_of(nodes: &[NodeClient], statuses: &[Result<NodeStatus, String>], fallback_site: impl Fn(&str) -> String) -> Set {
    let mut clusters: BTreeMap<&str, Vec<(&NodeClient, &NodeStatus)>> = BTreeMap::new();
    let mut others = Vec::new();
    for (node, status) in nodes.iter().zip(statuses) {
        match status {
            Ok(status) if !status.is_sealed() => clusters.entry(text(&status.seal, "cluster_id")).or_default().push((node, status)),
            _ => others.push(node_of(node, status.as_ref())),
        }
    }
    let mut sites: Vec<Site> = clusters.values().map(|cluster| site_of(cluster, &fallback_site)).collect();
    for node in others {
        let id = fallback_site(&node.api_address);
        match sites.iter_mut().find(|site| site.id == id) {
            Some(site) => site.nodes.push(node),
            None => sites.push(Site { id, state: SiteState::Unreachable, nodes: vec![node], ..Site::default() }),
        }
    }
    sites.sort_by(|a, b| a.id.cmp(&b.id));
    Set { sites, ..Set::default() }
}

/// Describes a node whose active node is unknown.
pub fn node_of(node: &NodeClient, status: Result<&NodeStatus, &String>) -> Node {
    let state = match status {
        Err(_) => NodeState::Unreachable,
        Ok(status) if status.is_sealed() => NodeState::Sealed,
        Ok(status) if status.is_active() => NodeState::Active,
        Ok(_) => NodeState::Standby,
    };
    let name = node.url().split_once("://").map_or(node.url(), |(_, name)| name).to_owned();
    Node { name, api_address: node.url().to_owned(), state, is_voter: true, error: status.err().cloned(), ..Node::default() }
}

fn site_of(cluster: &[(&NodeClient, &NodeStatus)], fallback_site: impl Fn(&str) -> String) -> Site {
    let active = cluster.iter().find(|(_, status)| status.is_active());
    let committed = active.map(|(_, status)| number(&status.leader, "raft_committed_index"));
    let describe = |(node, status): &(&NodeClient, &NodeStatus)| {
        let has_leader = !text(&status.leader, "leader_address").is_empty();
        let is_close = |committed| number(&status.leader, "raft_applied_index").saturating_add(TRAILING_ENTRIES_MAX) >= committed;
        Node { is_caught_up: has_leader && committed.is_some_and(is_close), ..node_of(node, Ok(status)) }
    };
    let nodes: Vec<Node> = cluster.iter().map(describe).collect();
    let replication = active.and_then(|(node, status)| Some((node.get("sys/replication/status").ok()?, status)));
    match replication {
        Some((response, status)) => Site { nodes, ..replication_of(&response["data"], text(&status.seal, "cluster_name")) },
        None => {
            let id = nodes.first().map(|node| fallback_site(&node.api_address)).unwrap_or_default();
            Site { id, state: SiteState::Unreachable, nodes, ..Site::default() }
        }
    }
}

fn replication_of(status: &Value, cluster_name: &str) -> Site {
    let (performance, dr) = (&status["performance"], &status["dr"]);
    let is_copy = dr["mode"] == "secondary";
    let own = if is_copy || performance["mode"] == "disabled" { dr } else { performance };
    let state = match (text(own, "mode"), text(own, "state")) {
        ("disabled", _) => SiteState::Standalone,
        ("primary", "running") => SiteState::Primary,
        ("primary", _) => SiteState::Fenced,
        ("secondary", "stream-wals") if own["connection_state"] == "ready" => SiteState::Streaming,
        _ => SiteState::Disconnected,
    };
    let durability = [performance, dr].into_iter().find_map(|status| status["durability"].as_str()).unwrap_or("async");
    let settings = Settings { durability: durability.to_owned(), auto_failover: own["auto_failover"].is_object(), ..Settings::default() };
    Site {
        id: own["site_id"].as_str().or(own["secondary_id"].as_str()).unwrap_or(cluster_name).to_owned(),
        copy_of: is_copy.then(String::new),
        state,
        generation: number(own, "generation"),
        is_filtered: own.get("paths_filter").is_some(),
        in_sync: [performance, dr].into_iter().flat_map(|status| texts(status, "in_sync_secondaries")).map(str::to_owned).collect(),
        failover_obstacle: own["auto_failover"]["reason"].as_str().map(str::to_owned),
        failover_voters: items(&own["auto_failover"], "voters")
            .iter()
            .map(|it| (text(it, "id").to_owned(), it["reachable"] == true))
            .collect(),
        settings: Some(settings),
        ..Site::default()
    }
}
