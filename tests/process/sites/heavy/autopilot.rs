//! Redundancy zones, automated upgrades, and the drain before a stop, while a client writes.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;

use nix::sys::signal::Signal;
use serde_json::{Value, json};

use crate::support::TIMEOUT;
use crate::support::load::{Load, check_all};
use coffer_testkit::cluster::{Cluster, Node};
use coffer_testkit::{free_ports, wait_for, wait_until};

const AUTOPILOT: &str = "sys/storage/raft/autopilot";

fn place(node: &Node, zone: &str, version: &str) {
    let keys = format!("autopilot_redundancy_zone = {zone:?}\nautopilot_upgrade_version = {version:?}\nnode_id =");
    node.configure("node_id =", &keys);
}

fn start(folder: &Path, version: &str) -> Cluster {
    let mut zones = ["a", "b", "c"].into_iter();
    let cluster = Cluster::start_with(folder, "old", 3, |node| place(node, zones.next().unwrap(), version));
    cluster.active().put_ok("sys/mounts/shared", &cluster.root, &json!({"type": "kv"}));
    cluster
}

fn join(cluster: &mut Cluster, folder: &Path, zone: &str, version: &str) {
    let mut node = Node::new(folder, "old", &format!("new-{zone}"), free_ports(), &[cluster.active().port]);
    place(&node, zone, version);
    node.start();
    node.unseal(&cluster.keys);
    cluster.nodes.push(node);
}

#[track_caller]
fn wait_for_state(cluster: &Cluster, is_expected: impl Fn(&Value) -> bool) -> Value {
    let mut state = Value::Null;
    let result = wait_for("the state", TIMEOUT, || {
        state = cluster.active().get(&format!("{AUTOPILOT}/state"), &cluster.root)?.1["data"].take();
        is_expected(&state).then_some(())
    });
    assert!(result.is_ok(), "{state:#}");
    state
}

#[test]
fn new_nodes_take_the_votes_and_the_leadership_once_they_are_as_many_as_the_old_ones() {
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = start(folder.path(), "1.9.0");
    let load = Load::start("upgrade", &cluster, &cluster.root);
    for zone in ["a", "b"] {
        join(&mut cluster, folder.path(), zone, "1.10.0");
    }
    let state = wait_for_state(&cluster, |state| state["healthy"] == true && state["non_voters"] == json!(["new-a", "new-b"]));
    assert_eq!(
        (&state["upgrade_info"]["status"], &state["upgrade_info"]["target_version"]),
        (&json!("await-new-voters"), &json!("1.10.0"))
    );

    join(&mut cluster, folder.path(), "c", "1.10.0");
    let state = wait_for_state(&cluster, |state| {
        state["upgrade_info"]["status"] == "await-server-removal" && state["voters"] == json!(["new-a", "new-b", "new-c"])
    });
    assert_eq!(state["upgrade_info"]["other_version_non_voters"], json!(["old-0", "old-1", "old-2"]));
    let (_, shown) = cluster.active().coffer(&["operator", "raft", "autopilot", "state"], &[("VAULT_TOKEN", &cluster.root)]);
    assert!(shown.contains("Status: await-server-removal") && shown.contains("Redundancy Zone:   c"), "{shown}");
    load.wait_for_writes();
    let outcome = load.stop();
    assert_eq!(outcome.errors, [""; 0]);

    cluster.nodes[..3].iter_mut().for_each(Node::kill);
    check_all(cluster.active(), &cluster.root, &outcome.written);
    for name in ["old-0", "old-1", "old-2"] {
        cluster.active().put_ok("sys/storage/raft/remove-peer", &cluster.root, &json!({ "server_id": name }));
    }
    wait_for_state(&cluster, |state| state["upgrade_info"]["status"] == "idle");
}

#[test]
fn a_spare_replaces_the_voter_of_its_zone_and_a_node_can_change_its_zone() {
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = start(folder.path(), "");
    cluster.active().put_ok(&format!("{AUTOPILOT}/configuration"), &cluster.root, &json!({"last_contact_threshold": "3s"}));
    join(&mut cluster, folder.path(), "c", "");
    let state = wait_for_state(&cluster, |state| state["optimistic_failure_tolerance"] == 2);
    assert_eq!(state["redundancy_zones"]["c"], json!({"servers": ["new-c", "old-2"], "voters": ["old-2"], "failure_tolerance": 1}));
    assert_eq!(state["servers"]["new-c"]["node_type"], "zone-standby");

    cluster.nodes[2].kill();
    wait_for_state(&cluster, |state| state["voters"] == json!(["new-c", "old-0", "old-1"]) && state["failure_tolerance"] == 1);
    cluster.nodes[2].configure("zone = \"c\"", "zone = \"d\"");
    let keys = cluster.keys.clone();
    cluster.restart(2, &keys);
    wait_for_state(&cluster, |state| state["redundancy_zones"]["d"]["voters"] == json!(["old-2"]));
}

#[test]
fn after_sigterm_a_node_fails_its_probes_and_hands_over_and_keeps_serving() {
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start_with(folder.path(), "first", 3, |node| node.env.push(("COFFER_DRAIN_TIME", "15s".into())));
    let (root, at) = (cluster.root.clone(), cluster.active_index());
    let node = &cluster.nodes[at];
    node.put_ok("sys/mounts/shared", &root, &json!({"type": "kv"}));
    node.signal(Signal::SIGTERM);
    wait_until("the probe fails", TIMEOUT, || node.get("sys/ready", "").unwrap().1["reason"] == "this node is about to stop");
    node.put_ok("shared/late", &root, &json!({"v": 1}));
    assert_ne!(cluster.active_index(), at);
    node.put_ok("shared/later", &root, &json!({"v": 2}));

    let (mut connection, mut response) = (TcpStream::connect(&node.address).unwrap(), String::new());
    connection.write_all(b"GET /v1/sys/health?standbyok=true HTTP/1.1\r\nHost: a\r\n\r\n").unwrap();
    connection.read_to_string(&mut response).unwrap();
    assert!(response.starts_with("HTTP/1.1 474") && response.contains("connection: close"), "{response}");
    cluster.nodes[at].check_exit();
}

#[test]
fn a_restarted_node_passes_the_rollout_probe_once_the_cluster_can_spare_the_next() {
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(folder.path(), "first", 5);
    let reason = |node: &Node| node.get("sys/ready?rollout=true", "").map(|(_, body)| body["reason"].as_str().unwrap_or("").to_owned());
    let await_reason = |node: &Node, expected: &str| wait_until(expected, TIMEOUT, || reason(node).as_deref() == Some(expected));
    cluster.nodes.iter().for_each(|node| await_reason(node, ""));
    assert_eq!(cluster.active().get("sys/ready?rollout=maybe", "").unwrap().0, 400);

    let (active, keys) = (cluster.active_index(), cluster.keys.clone());
    let [restarted, other, first_lost, second_lost] = [1, 2, 3, 4].map(|offset| (active + offset) % 5);
    cluster.nodes[restarted].kill();
    cluster.nodes[first_lost].kill();
    cluster.restart(restarted, &keys);
    await_reason(&cluster.nodes[restarted], "");

    // This process has had no probe before the second loss.
    cluster.nodes[restarted].kill();
    cluster.restart(restarted, &keys);
    cluster.nodes[second_lost].kill();
    await_reason(&cluster.nodes[restarted], "the cluster can't spare a node: too few voters run and are unsealed");
    await_reason(&cluster.nodes[other], "");
    cluster.restart(first_lost, &keys);
    await_reason(&cluster.nodes[restarted], "");
}
