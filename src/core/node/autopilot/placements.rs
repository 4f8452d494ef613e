//! The fields of `autopilot/state` for redundancy zones and automated upgrades, as Vault Enterprise has them.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::{Server, failure_tolerance};
use coffer_raft::Voting;

/// Adds the fields to `state`.
pub(super) fn describe(state: &mut Value, servers: &[Server], voting: &Voting) {
    let mut zones: BTreeMap<&str, Vec<&Server>> = BTreeMap::new();
    let mut upgrade = json!({ "status": voting.phase, "target_version": voting.target_version });
    for server in servers {
        let (name, placement) = (&server.peer.member.name, &server.peer.member.placement);
        let is_replica = voting.read_replicas.contains(&server.peer.id);
        let version = if placement.version == voting.target_version { "target" } else { "other" };
        let role = match (server.peer.is_voter, is_replica) {
            (true, _) => "voters",
            (false, false) => "non_voters",
            (false, true) => "read_replicas",
        };
        let list = format!("{version}_version_{role}");
        push(&mut upgrade[&list], name);
        let node_type = if is_replica {
            "read-replica"
        } else if placement.zone.is_empty() {
            "voter"
        } else {
            push(&mut upgrade["redundancy_zones"][&placement.zone][&list], name);
            let earlier = zones.entry(&placement.zone).or_default();
            let is_extra = earlier.iter().any(|other| other.peer.is_voter);
            earlier.push(server);
            match (server.peer.is_voter, is_extra) {
                (true, false) => "zone-voter",
                (true, true) => "zone-extra-voter",
                (false, _) => "zone-standby",
            }
        };
        for (field, text) in [("node_type", node_type), ("redundancy_zone", &placement.zone), ("upgrade_version", &placement.version)] {
            if !text.is_empty() {
                state["servers"][name][field] = text.into();
            }
        }
    }
    state["upgrade_info"] = upgrade;
    for (zone, members) in &zones {
        let name = |server: &&Server| server.peer.member.name.clone();
        state["redundancy_zones"][zone] = json!({
            "servers": Vec::from_iter(members.iter().map(name)),
            "voters": Vec::from_iter(members.iter().filter(|server| server.peer.is_voter).map(name)),
            "failure_tolerance": members.iter().filter(|server| server.is_healthy).count().saturating_sub(1),
        });
    }
    let spares = zones.values().flatten().filter(|server| server.is_healthy && !server.peer.is_voter).count();
    state["optimistic_failure_tolerance"] = (failure_tolerance(servers) + spares).into();
}

fn push(list: &mut Value, name: &str) {
    match list {
        Value::Array(names) => names.push(name.into()),
        _ => *list = json!([name]),
    }
}
