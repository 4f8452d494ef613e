//! Reads on standbys: responses reflect every acknowledged write, also under load and during a failover, and each request is audited once.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use nix::sys::signal::Signal;
use serde_json::{Value, json};

use coffer_testkit::cluster::{Cluster, Node};
use coffer_testkit::wait_until;

const SERVED: &str = "coffer_standby_reads_total";

fn standbys(cluster: &Cluster) -> Vec<&Node> {
    let active = cluster.active_index();
    cluster.nodes.iter().enumerate().filter(|(n, _)| *n != active).map(|(_, node)| node).collect()
}

/// Waits until each standby serves a read itself.
fn wait_until_served(cluster: &Cluster, path: &str) {
    for node in standbys(cluster) {
        wait_until("the standby serves reads", Duration::from_secs(60), || {
            node.get(path, &cluster.root);
            node.metric(SERVED).is_some_and(|served| served > 0.0)
        });
    }
}

/// Returns the number of request and response records for a path in the audit file of a node.
fn records(node: &Node, path: &str) -> (usize, usize) {
    let text = std::fs::read_to_string(node.folder().join("audit.log")).unwrap_or_default();
    let mut counts = BTreeMap::new();
    for line in text.lines() {
        let record: Value = serde_json::from_str(line).unwrap();
        if record["request"]["path"] == path {
            *counts.entry(record["type"].as_str().unwrap().to_owned()).or_insert(0) += 1;
        }
    }
    (counts.get("request").copied().unwrap_or(0), counts.get("response").copied().unwrap_or(0))
}

#[test]
fn a_standby_serves_reads_and_forwards_everything_else() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "reads", 3);
    let (active, root) = (cluster.active(), cluster.root.as_str());
    active.put_ok("sys/mounts/kv", root, &json!({"type": "kv"}));
    active.put_ok("sys/mounts/transit", root, &json!({"type": "transit"}));
    active.put_ok("transit/keys/k", root, &json!({}));
    active.put_ok("sys/audit/file", root, &json!({"type": "file", "options": {"file_path": "audit.log"}}));
    active.put_ok("kv/first", root, &json!({"v": 0}));
    wait_until_served(&cluster, "kv/first");

    let served = |node: &Node| node.metric(SERVED).unwrap_or_default();
    let before: Vec<f64> = standbys(&cluster).into_iter().map(served).collect();
    for n in 0..50 {
        active.put_ok("kv/a", root, &json!({"v": n}));
        for node in standbys(&cluster) {
            assert_eq!(node.get("kv/a", root).unwrap().1["data"]["v"], n, "{}", node.name);
        }
    }
    for (node, before) in standbys(&cluster).into_iter().zip(before) {
        assert!(served(node) - before >= 45.0, "{} served {} of 50 reads", node.name, served(node) - before);
        let (own, forwarded) = (records(node, "kv/a"), records(active, "kv/a"));
        assert!(own.0 >= 45 && own.0 == own.1 && forwarded.0 == forwarded.1, "{own:?} {forwarded:?}");
    }
    let all: usize = cluster.nodes.iter().map(|node| records(node, "kv/a").0).sum();
    assert_eq!(all, 150, "each request is recorded once");

    let standby = standbys(&cluster)[0];
    let before = served(standby);
    let encrypted = standby.put_ok("transit/encrypt/k", root, &json!({"plaintext": "aGk="}));
    let decrypted = standby.put_ok("transit/decrypt/k", root, &json!({"ciphertext": encrypted["data"]["ciphertext"]}));
    assert_eq!(decrypted["data"]["plaintext"], "aGk=");
    assert!(served(standby) - before >= 1.0, "the standby encrypts");
    let before = served(standby);
    let headers = [("X-Vault-Token", root), ("X-Vault-Forward", "active-node")];
    assert_eq!(standby.call_with("GET", "kv/a", &headers, None).unwrap().0, 200);
    assert_eq!(served(standby), before, "the client wants the active node");
    standby.put_ok("kv/b", root, &json!({"v": 1}));
    assert_eq!(standby.get("kv/b", root).unwrap().1["data"]["v"], 1);
}

#[test]
fn revoked_rights_are_refused_on_all_nodes_at_once() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "rights", 3);
    let (active, root) = (cluster.active(), cluster.root.as_str());
    active.put_ok("sys/mounts/kv", root, &json!({"type": "kv"}));
    active.put_ok("kv/a", root, &json!({"v": 1}));
    wait_until_served(&cluster, "kv/a");
    let allow = json!({"policy": "path \"kv/*\" { capabilities = [\"read\"] }"});
    let token = |body: Value| active.put_ok("auth/token/create", root, &body)["auth"]["client_token"].as_str().unwrap().to_owned();
    let status = |node: &Node, token: &str| node.get("kv/a", token).unwrap().0;
    for _ in 0..10 {
        active.put_ok("sys/policies/acl/reader", root, &allow);
        let reader = token(json!({"policies": ["reader"]}));
        // The active node counts a client's first request.
        for _ in 0..3 {
            cluster.nodes.iter().for_each(|node| assert_eq!(status(node, &reader), 200, "{}", node.name));
        }
        assert_eq!(active.call("DELETE", "sys/policies/acl/reader", root, None).unwrap().0, 204);
        cluster.nodes.iter().for_each(|node| assert_eq!(status(node, &reader), 403, "{} without the policy", node.name));
        active.put_ok("sys/policies/acl/reader", root, &allow);
        cluster.nodes.iter().for_each(|node| assert_eq!(status(node, &reader), 200, "{} with the policy again", node.name));
        active.put_ok("auth/token/revoke", root, &json!({"token": reader}));
        cluster.nodes.iter().for_each(|node| assert_eq!(status(node, &reader), 403, "{} after the revocation", node.name));
    }
    active.put_ok("sys/policies/acl/reader", root, &allow);
    let limited = token(json!({"policies": ["reader"], "num_uses": 4}));
    let allowed = (0..9).filter(|n| status(&cluster.nodes[n % 3], &limited) == 200).count();
    assert_eq!(allowed, 4, "all nodes together count the uses");
}

mod heavy {
    use super::*;

    #[test]
    fn reads_of_all_nodes_are_linearizable_while_the_active_node_is_killed() {
        let folder = tempfile::tempdir().unwrap();
        let mut cluster = Cluster::start(folder.path(), "failover", 3);
        let old = cluster.active_index();
        cluster.nodes[old].put_ok("sys/mounts/kv", &cluster.root, &json!({"type": "kv"}));
        cluster.nodes[old].put_ok("kv/a", &cluster.root, &json!({"v": 0}));
        wait_until_served(&cluster, "kv/a");
        let (acknowledged, is_over) = (AtomicU64::new(0), AtomicBool::new(false));
        let survivors: Vec<&Node> = cluster.nodes.iter().enumerate().filter(|(n, _)| *n != old).map(|(_, node)| node).collect();
        let reads = std::thread::scope(|scope| {
            let readers: Vec<_> = (0..6)
                .map(|n| {
                    let (node, root, acknowledged, is_over) = (survivors[n % 2], cluster.root.as_str(), &acknowledged, &is_over);
                    scope.spawn(move || {
                        let mut reads = 0;
                        while !is_over.load(Ordering::SeqCst) {
                            let expected = acknowledged.load(Ordering::SeqCst);
                            if let Some((200, response)) = node.get("kv/a", root) {
                                let value = response["data"]["v"].as_u64().unwrap();
                                assert!(value >= expected, "{} returned {value} after {expected} was acknowledged", node.name);
                                reads += 1;
                            }
                        }
                        reads
                    })
                })
                .collect();
            let write_until = |last: u64| {
                for n in acknowledged.load(Ordering::SeqCst) + 1..=last {
                    wait_until("a write is acknowledged", Duration::from_secs(60), || {
                        survivors[0].put("kv/a", &cluster.root, &json!({"v": n})).is_some_and(|(status, _)| status == 204)
                    });
                    acknowledged.store(n, Ordering::SeqCst);
                }
            };
            write_until(300);
            cluster.nodes[old].signal(Signal::SIGKILL);
            write_until(600);
            is_over.store(true, Ordering::SeqCst);
            readers.into_iter().map(|reader| reader.join().unwrap()).sum::<u64>()
        });
        assert!(reads > 100, "{reads} reads");
        let served: f64 = survivors.iter().filter_map(|node| node.metric(SERVED)).sum();
        assert!(served > 50.0, "standbys served {served} reads");
        cluster.nodes[old].kill();
    }
}
