//! Snapshots on the command line: saved through a standby during writes, and restored into another and the same cluster.

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use serde_json::{Value, json};

use crate::support::load::StopOnDrop;
use crate::support::snapshots::snapshot;
use coffer_testkit::cluster::performance::{activate, replication_put, start_primary, wait_until_equal};
use coffer_testkit::cluster::{Cluster, Node};
use coffer_testkit::{free_ports, wait_for_count, wait_until};

const TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the written numbers in order.
fn numbers(node: &Node, token: &str) -> Vec<u64> {
    let Some((200, response)) = node.get("kv/?list=true", token) else { return Vec::new() };
    response["data"]["keys"].as_array().unwrap().iter().map(|key| key.as_str().unwrap().parse().unwrap()).collect()
}

/// Saves a snapshot through a standby during sequential writes of numbers. Returns the minimum count of numbers in it.
fn save_under_writes(cluster: &Cluster, file: &str) -> u64 {
    let (active, standby) = (cluster.active(), cluster.standby());
    let (written, is_over) = (AtomicU64::new(0), AtomicBool::new(false));
    std::thread::scope(|scope| {
        let _stop = StopOnDrop(&is_over);
        scope.spawn(|| {
            // Large enough for several members.
            let filler = "x".repeat(20_000);
            while !is_over.load(Ordering::Relaxed) {
                let number = written.load(Ordering::Relaxed);
                active.put_ok(&format!("kv/{number:06}"), &cluster.root, &json!({ "number": number, "filler": filler }));
                written.store(number + 1, Ordering::Relaxed);
            }
        });
        wait_for_count("writes", TIMEOUT, 150, || written.load(Ordering::Relaxed) as usize);
        let least = written.load(Ordering::Relaxed);
        let output = snapshot(standby, &cluster.root, &["save", file], 0);
        assert_eq!(output, "");
        least
    })
}

fn unseal_after_restore(cluster: &Cluster, keys: &[String]) {
    for node in &cluster.nodes {
        wait_until("the node is sealed", TIMEOUT, || node.health() == 503);
    }
    cluster.nodes.iter().for_each(|node| node.unseal(keys));
}

/// The restored cluster has a new certificate authority, and must immediately accept its certificates on the cluster port.
#[test]
fn a_secondary_connects_immediately_after_a_restore_with_other_keys() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("a.snap").display().to_string();
    let old = start_primary(folder.path());
    snapshot(&old.nodes[0], &old.root, &["save", &file], 0);
    let (restored, second) = (Cluster::start(folder.path(), "restored", 1), Cluster::start(folder.path(), "second", 1));
    let node = &restored.nodes[0];
    snapshot(node, &restored.root, &["restore", "-force", &file], 0);
    unseal_after_restore(&restored, &old.keys);
    replication_put(node, &old.root, "primary/enable", &json!({}));
    activate(node, &old.root, &second, "second");
    wait_until_equal(node, &second.nodes[0]);
}

/// With the same unseal keys, no node is sealed.
fn restore_earlier_state(cluster: &Cluster, file: &str, expected: &[u64]) {
    let active = cluster.active();
    active.put_ok("kv/999999", &cluster.root, &json!({ "number": "later" }));
    assert_eq!(active.call("DELETE", "kv/000000", &cluster.root, None).unwrap().0, 204);
    assert!(snapshot(active, &cluster.root, &["restore", file], 0).contains("The replaced state was saved"));
    for node in &cluster.nodes {
        wait_until("the node has the restored data", TIMEOUT, || numbers(node, &cluster.root) == expected);
    }
}

#[test]
fn a_new_cluster_with_the_same_seal_key_restores_without_force_and_unseals_itself() {
    let folder = tempfile::tempdir().unwrap();
    let (key, file) = (folder.path().join("unseal.key"), folder.path().join("backup.snap").display().to_string());
    std::fs::write(&key, [7; 32]).unwrap();
    let seal = format!("seal \"static\" {{\ncurrent_key_id = \"one\"\ncurrent_key = \"file://{}\"\n}}\nstorage \"raft\" {{", key.display());
    let start = |name, size| Cluster::start_with(folder.path(), name, size, |node| node.configure("storage \"raft\" {", &seal));
    let old = start("old", 1);
    old.active().put_ok("sys/policies/acl/saved", &old.root, &json!({"policy": "# Saved."}));
    snapshot(old.active(), &old.root, &["save", &file], 0);
    let new = start("new", 3);
    snapshot(new.active(), &new.root, &["restore", &file], 0);
    wait_until("all nodes serve the restored data", TIMEOUT, || {
        new.nodes.iter().all(|node| node.get("sys/policies/acl/saved", &old.root).is_some_and(|(status, _)| status == 200))
    });
}

mod heavy {
    use super::*;

    #[test]
    fn a_snapshot_during_writes_is_consistent_and_can_be_restored_into_another_cluster() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("a.snap").display().to_string();
        let old = Cluster::start(folder.path(), "old", 3);
        old.active().put_ok("sys/mounts/kv", &old.root, &json!({ "type": "kv" }));
        let min_count = save_under_writes(&old, &file);
        assert!(std::fs::read_dir(folder.path()).unwrap().all(|entry| entry.unwrap().path().extension() != Some("part".as_ref())));
        let log = std::fs::read_to_string(old.standby().log_path()).unwrap();
        assert!(log.contains("a snapshot is being sent"), "the standby has created the snapshot");
        snapshot(old.standby(), "hvs.nobody", &["save", &format!("{file}.none")], 2);
        assert!(!Path::new(&format!("{file}.none")).exists());

        let metadata = snapshot(&old.nodes[0], "", &["inspect", "-format=json", &file], 0);
        let metadata: Value = serde_json::from_str(&metadata).unwrap();
        assert_eq!(metadata["Meta"]["ClusterName"], "old");
        assert!(metadata["TotalCountKV"].as_u64().unwrap() > min_count);

        let mut new = Cluster::start(folder.path(), "new", 2);
        new.active().put_ok("cubbyhole/own", &new.root, &json!({ "a": "b" }));
        let output = snapshot(new.standby(), &new.root, &["restore", &file], 2);
        assert!(output.contains("use the snapshot-force API"), "{output}");
        assert!(new.active().get("cubbyhole/own", &new.root).unwrap().0 == 200, "the rejected restore has changed nothing");
        let output = snapshot(new.standby(), &new.root, &["restore", "-force", &file], 0);
        assert!(output.contains("comes from a cluster with other keys"), "{output}");
        unseal_after_restore(&new, &old.keys);
        (new.keys, new.root) = (old.keys.clone(), old.root.clone());

        let restored = numbers(new.active(), &new.root);
        assert!(
            restored.len() as u64 >= min_count && restored.iter().copied().eq(0..restored.len() as u64),
            "{} of at least {min_count}",
            restored.len()
        );
        assert_eq!(numbers(new.standby(), &new.root), restored);

        // A node that joins later trusts the restored certificate authority, also after a restart.
        let other_ports: Vec<u16> = new.nodes.iter().map(|node| node.port).collect();
        let mut third = Node::new(folder.path(), "new", "third", free_ports(), &other_ports);
        third.start();
        third.unseal(&new.keys);
        wait_until("the new node has all data", TIMEOUT, || numbers(&third, &new.root) == restored);
        new.nodes.push(third);
        new.nodes.iter_mut().for_each(Node::kill);
        new.nodes.iter_mut().for_each(Node::start);
        new.nodes.iter().for_each(|node| node.unseal(&new.keys));
        assert_eq!(numbers(new.active(), &new.root), restored);
        restore_earlier_state(&new, &file, &restored);
    }
}
