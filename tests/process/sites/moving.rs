//! Nodes restart with other addresses: one after the other, or all at once.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::{Value, json};

use crate::support::switchover::wait_until_healthy;
use coffer_testkit::cluster::{Cluster, Node, Set};
use coffer_testkit::{free_ports, wait_until};

const TIMEOUT: Duration = Duration::from_secs(60);

fn addresses(node: &Node, root: &str) -> BTreeSet<String> {
    let response = node.get("sys/storage/raft/configuration", root).map_or(Value::Null, |(_, response)| response);
    let servers = response["data"]["config"]["servers"].as_array().cloned().unwrap_or_default();
    servers.iter().filter_map(|server| server["address"].as_str().map(str::to_owned)).collect()
}

#[test]
fn nodes_change_their_addresses_one_by_one() {
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(folder.path(), "moving", 3);
    let (root, keys) = (cluster.root.clone(), cluster.keys.clone());
    cluster.active().put_ok("sys/mounts/kept", &root, &json!({"type": "kv"}));
    for n in 0..3 {
        let port = free_ports();
        cluster.nodes[n].terminate();
        cluster.nodes[n] = Node::new(folder.path(), "moving", &format!("moving-{n}"), port, &[]);
        cluster.restart(n, &keys);
        let moved = format!("127.0.0.1:{}", port + 1);
        wait_until("the other nodes have the new address", TIMEOUT, || addresses(cluster.active(), &root).contains(&moved));
        // The moved node replicates: it has writes of other nodes.
        let active = cluster.active_index();
        cluster.nodes[active].put_ok(&format!("kept/{n}"), &root, &json!({"n": n}));
        wait_until("the node has the write", TIMEOUT, || {
            cluster.nodes[n].get(&format!("kept/{n}"), &root).is_some_and(|(code, _)| code == 200)
        });
    }
    let expected: BTreeSet<String> = cluster.nodes.iter().map(|node| format!("127.0.0.1:{}", node.port + 1)).collect();
    assert_eq!(addresses(cluster.active(), &root), expected);
    // Every node is needed: two form a quorum, whichever node is down.
    for n in 0..3 {
        cluster.nodes[n].kill();
        wait_until("the other nodes continue", TIMEOUT, || {
            let others = cluster.nodes.iter().filter(|node| node.is_running());
            others
                .into_iter()
                .any(|node| node.health() == 200 && node.put("kept/on", &root, &json!({"n": n})).is_some_and(|(code, _)| code == 204))
        });
        cluster.restart(n, &keys);
    }
}

#[test]
fn nodes_that_move_at_once_find_each_other_through_retry_join() {
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(folder.path(), "moving", 3);
    let (root, keys) = (cluster.root.clone(), cluster.keys.clone());
    let ports = [free_ports(), free_ports(), free_ports()];
    cluster.nodes.iter_mut().for_each(Node::kill);
    for (n, port) in ports.into_iter().enumerate() {
        let others: Vec<u16> = ports.into_iter().filter(|other| *other != port).collect();
        cluster.nodes[n] = Node::new(folder.path(), "moving", &format!("moving-{n}"), port, &others);
        cluster.nodes[n].start();
    }
    std::thread::scope(|scope| {
        for node in &cluster.nodes {
            scope.spawn(|| node.unseal(&keys));
        }
    });
    let expected: BTreeSet<String> = ports.iter().map(|port| format!("127.0.0.1:{}", port + 1)).collect();
    wait_until("every node is reached at its new address", TIMEOUT, || cluster.nodes.iter().all(|node| addresses(node, &root) == expected));
}

#[test]
fn a_secondary_that_has_moved_reports_its_new_address() {
    let folder = tempfile::tempdir().unwrap();
    let [first, mut second] = Set::new(folder.path()).secondary("second").start();
    // The report races with the change of Raft's membership.
    for _ in 0..3 {
        second.nodes[0].kill();
        second.nodes[0] = Node::new(folder.path(), "second", "second-0", free_ports(), &[]);
        second.restart(0, &first.keys);
        wait_until_healthy(first.active(), &first.root, "performance", 2);
    }
}
