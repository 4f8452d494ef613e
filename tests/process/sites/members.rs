//! Cluster membership: joining by the command line, removal, the state of a removed node, and joining again.

use std::net::TcpListener;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use serde_json::json;

use coffer_testkit::cluster::{Cluster, Node};
use coffer_testkit::{free_ports, wait_for_count, wait_until};

const TIMEOUT: Duration = Duration::from_secs(60);

fn peers(cluster: &Cluster) -> Vec<String> {
    let response = cluster.active().get("sys/storage/raft/configuration", &cluster.root).expect("a response").1;
    let servers = response["data"]["config"]["servers"].as_array().cloned().unwrap_or_default();
    servers.iter().filter_map(|server| server["node_id"].as_str().map(str::to_owned)).collect()
}

#[track_caller]
fn check(node: &Node, args: &[&str], code: i32, expected: &str) {
    let (exit_code, output) = node.coffer(args, &[]);
    assert!(exit_code == code && output.contains(expected), "{args:?}: {exit_code} {output}");
}

#[test]
fn a_node_joins_is_removed_and_joins_again_without_its_data() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "members", 2);
    let url = |node: &Node| format!("http://127.0.0.1:{}", node.port);
    let active = cluster.active_index();
    let (active, standby) = (&cluster.nodes[active], &cluster.nodes[1 - active]);
    let root = cluster.root.as_str();
    let mut third = Node::new(folder.path(), "members", "third", free_ports(), &[]);
    third.start();

    // If a leader rejects the request, the error contains the address and the response.
    check(&third, &["operator", "raft", "join", &url(&third)], 2, "returned status 503: Vault is sealed");
    check(&third, &["operator", "raft", "join", "http://127.0.0.1:1"], 2, "http://127.0.0.1:1: Connection refused");
    check(&third, &["operator", "raft", "join", &format!("https://127.0.0.1:{}", active.port)], 2, "responds with plain HTTP");
    // A join through any node succeeds, and joining again changes nothing.
    check(&third, &["operator", "raft", "join", &url(standby)], 0, "true");
    third.unseal(&cluster.keys);
    check(&third, &["operator", "raft", "join", &url(active)], 0, "true");
    assert_eq!(peers(&cluster), ["members-0", "members-1", "third"]);

    // An unknown node id is an error.
    let (code, response) = active.put("sys/storage/raft/remove-peer", root, &json!({"server_id": "thrid"})).unwrap();
    let error = response["errors"][0].as_str().unwrap_or_default();
    assert_eq!((code, error), (400, "\"thrid\" is not a node of this cluster, whose nodes are: members-0, members-1, third"));
    // A removed node reports that, also after a restart, and keeps its data.
    let removed = json!({"server_id": "third"});
    active.put_ok("sys/storage/raft/remove-peer", root, &removed);
    wait_until("the node reports that it was removed", TIMEOUT, || third.health() == 530);
    third.kill();
    third.start();
    assert_eq!(third.health(), 530);
    check(&third, &["status"], 2, "Removed From Cluster    true");
    let key = cluster.keys[0].as_str();
    check(&third, &["operator", "unseal", key], 2, "this node was removed from its cluster: erase its data before it joins again");
    check(&third, &["operator", "raft", "join", &url(active)], 2, "erase its data");
    third.kill();
    assert!(folder.path().join("third/state").is_dir());

    // Without its data, the node can join as a new node.
    std::fs::remove_dir_all(folder.path().join("third")).unwrap();
    third.start();
    check(&third, &["operator", "raft", "join", &url(active)], 0, "true");
    third.unseal(&cluster.keys);
    wait_until("the node is a member again", TIMEOUT, || peers(&cluster).len() == 3);

    // A node of another cluster cannot join.
    let foreign = Cluster::start(folder.path(), "foreign", 1);
    check(&foreign.nodes[0], &["operator", "raft", "join", &url(active)], 2, "this node belongs to another cluster already");

    // The active node can be removed too: another node takes over.
    let (removed, remaining) = (active.name.clone(), standby);
    check_removal_of_the_active(&cluster, &removed, remaining);
}

fn check_removal_of_the_active(cluster: &Cluster, removed_name: &str, remaining: &Node) {
    remaining.put_ok("sys/storage/raft/remove-peer", &cluster.root, &json!({"server_id": removed_name}));
    let removed = cluster.nodes.iter().find(|node| node.name == removed_name).unwrap();
    wait_until("the node reports that it was removed", TIMEOUT, || removed.health() == 530);
    wait_until(
        "another node is active",
        TIMEOUT,
        || matches!(remaining.get("sys/leader", ""), Some((200, response)) if response["leader_address"] != "" && response["leader_address"] != format!("http://127.0.0.1:{}", removed.port)),
    );
    remaining.put_ok("cubbyhole/after", &cluster.root, &json!({"a": "b"}));
}

/// During a rolling restart, clients of the stopping node get their responses through the new active node, without a long delay.
#[test]
fn a_stopping_node_forwards_late_requests() {
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(folder.path(), "rolling", 3);
    let (ending, root) = (cluster.active_index(), cluster.root.clone());
    let node = &cluster.nodes[ending];
    node.put_ok("sys/mounts/shared", &root, &json!({"type": "kv"}));
    let response_count = AtomicUsize::new(0);
    let write = |writer: usize| {
        let mut responses = Vec::new();
        // Until the node no longer responds.
        for n in 0.. {
            let began = Instant::now();
            let Some((code, response)) = node.put(&format!("shared/{writer}-{n}"), &root, &json!({"v": "v"})) else { break };
            responses.push((code, began.elapsed(), response));
            response_count.fetch_add(1, Ordering::Relaxed);
        }
        responses
    };
    let responses: Vec<_> = std::thread::scope(|scope| {
        let writers: Vec<_> = (0..4).map(|writer| scope.spawn(move || write(writer))).collect();
        wait_for_count("responses", TIMEOUT, 40, || response_count.load(Ordering::Relaxed));
        node.signal(nix::sys::signal::Signal::SIGTERM);
        writers.into_iter().flat_map(|writer| writer.join().unwrap()).collect()
    });
    cluster.nodes[ending].check_exit();
    let refused: Vec<_> = responses.iter().filter(|(code, ..)| *code >= 300).collect();
    assert!(refused.is_empty(), "{refused:?}");
    let longest = responses.iter().map(|(_, took, _)| *took).max().unwrap();
    assert!(longest < Duration::from_secs(5), "{longest:?}");
}

#[test]
fn autopilot_removes_a_dead_node() {
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(folder.path(), "dead", 4);
    let settings =
        json!({"cleanup_dead_servers": true, "min_quorum": 3, "last_contact_threshold": "2s", "dead_server_last_contact_threshold": "1m"});
    cluster.active().put_ok("sys/storage/raft/autopilot/configuration", &cluster.root, &settings);
    let dead = (cluster.active_index() + 1) % 4;
    cluster.nodes[dead].kill();
    wait_until("the dead node is removed", 5 * TIMEOUT, || peers(&cluster).len() == 3);
    assert!(!peers(&cluster).contains(&format!("dead-{dead}")));
}

/// A leader that reconnects in a loop uses a whole core while a node is down.
#[test]
fn a_leader_pauses_between_connections_to_a_dead_node() {
    const CONNECTIONS: usize = 200;
    const PER_SECOND_MAX: f64 = 100.0;
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(folder.path(), "redial", 3);
    let dead = (cluster.active_index() + 1) % 3;
    cluster.nodes[dead].kill();
    cluster.active().put_ok("cubbyhole/unreplicated", &cluster.root, &json!({"a": "b"}));

    let listener = TcpListener::bind(("127.0.0.1", cluster.nodes[dead].port + 1)).unwrap();
    let began = Instant::now();
    listener.incoming().take(CONNECTIONS).for_each(drop);
    // A slow machine only lowers the rate.
    let per_second = CONNECTIONS as f64 / began.elapsed().as_secs_f64();
    assert!(per_second < PER_SECOND_MAX, "{per_second} connections per second");
}
