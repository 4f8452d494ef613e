//! A node that lags behind the end of the log receives a snapshot, while writes continue.

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use serde_json::json;

use crate::support::load::StopOnDrop;
use coffer_testkit::cluster::{Cluster, Node};
use coffer_testkit::{wait_for_count, wait_until};

const TIMEOUT: Duration = Duration::from_secs(90);

/// Writes `secret/data/kN` through the nodes at `ports` until a write is acknowledged.
fn write(ports: &[u16], root: &str, n: usize) {
    let agent: ureq::Agent =
        ureq::Agent::config_builder().http_status_as_error(false).timeout_global(Some(Duration::from_secs(10))).build().into();
    let body = json!({ "data": { "n": n, "filling": "x".repeat(4000) } }).to_string();
    for attempt in 0..600 {
        let url = format!("http://127.0.0.1:{}/v1/secret/data/k{n}", ports[attempt % ports.len()]);
        if agent.put(url).header("X-Vault-Token", root).send(body.as_bytes()).is_ok_and(|response| response.status() == 200) {
            return;
        }
        std::thread::sleep(Duration::from_millis(25));
    }
    panic!("write {n} was never acknowledged");
}

fn applied(node: &Node) -> u64 {
    node.get("sys/leader", "").and_then(|(_, response)| response["raft_applied_index"].as_u64()).unwrap_or(0)
}

/// Reports whether a snapshot is being received in `data`.
fn is_receiving(data: &Path) -> bool {
    std::fs::read_dir(data.join("raft/staging")).is_ok_and(|mut entries| entries.next().is_some())
}

/// Reports whether a snapshot was installed, sealed or not.
fn has_installed(node: &Node) -> bool {
    std::fs::read_to_string(node.log_path()).is_ok_and(|log| log.contains("installed a snapshot of the leader"))
}

#[test]
fn a_lagging_node_installs_a_snapshot_despite_kills_of_both_ends() {
    let folder = tempfile::tempdir().unwrap();
    let tune =
        |node: &mut Node| node.configure("storage \"raft\" {", "storage \"raft\" {\n  trailing_logs = 20\n  snapshot_threshold = 40");
    let mut cluster = Cluster::start_with(folder.path(), "behind", 3, tune);
    let (root, keys) = (cluster.root.clone(), cluster.keys.clone());
    cluster.active().put_ok("sys/mounts/secret", &root, &json!({"type": "kv", "options": {"version": "2"}}));
    let active = cluster.active_index();
    let (lagging, other) = ((active + 1) % 3, (active + 2) % 3);
    let data = folder.path().join(&cluster.nodes[lagging].name);
    cluster.nodes[lagging].kill();

    let (next, is_over) = (AtomicUsize::new(0), AtomicBool::new(false));
    let ports = [cluster.nodes[active].port, cluster.nodes[other].port];
    std::thread::scope(|scope| {
        let over = StopOnDrop(&is_over);
        for writer in 0..4 {
            let (next, is_over, root) = (&next, &is_over, &root);
            let mut ports = ports;
            ports.rotate_left(writer % 2);
            scope.spawn(move || {
                while !is_over.load(Ordering::Relaxed) {
                    write(&ports, root, next.fetch_add(1, Ordering::Relaxed));
                }
            });
        }
        // More entries than the log retains for a stopped node.
        wait_for_count("writes", TIMEOUT, 1500, || next.load(Ordering::Relaxed));
        // Kill the receiver during the transfer, and then the sender. Each resumes.
        cluster.nodes[lagging].start();
        wait_until("the snapshot is being transferred", TIMEOUT, || is_receiving(&data));
        cluster.nodes[lagging].kill();
        cluster.nodes[lagging].start();
        // The snapshot may be installed already.
        wait_until("the snapshot is being transferred again", TIMEOUT, || is_receiving(&data) || has_installed(&cluster.nodes[lagging]));
        cluster.nodes[active].kill();
        cluster.restart(active, &keys);
        cluster.nodes[lagging].unseal(&keys);
        let target = applied(&cluster.nodes[active]);
        wait_until("the node has caught up", TIMEOUT, || applied(&cluster.nodes[lagging]) >= target);
        drop(over);
    });

    // The node becomes active, and has all writes.
    wait_until("all nodes have applied all entries", TIMEOUT, || {
        let reached: Vec<u64> = cluster.nodes.iter().map(applied).collect();
        reached.iter().all(|index| *index == reached[0])
    });
    cluster.nodes[other].kill();
    wait_until("the lagging node is active", TIMEOUT, || {
        if cluster.nodes[active].health() == 200 {
            cluster.nodes[active].put("sys/step-down", &root, &json!({}));
        }
        cluster.nodes[lagging].health() == 200
    });
    let node = &cluster.nodes[lagging];
    for n in 0..next.load(Ordering::Relaxed) {
        let (status, response) = node.get(&format!("secret/data/k{n}"), &root).expect("a response");
        assert_eq!((status, &response["data"]["data"]["n"]), (200, &json!(n)), "{response}");
    }
    assert!(has_installed(node), "the test must require a snapshot");
}
