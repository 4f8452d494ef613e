//! A node returns to the last release only while that release has all features in use.

use serde_json::json;

use crate::support::TIMEOUT;
use crate::support::sync_replication::put_eventually;
use crate::support::upgrade::program_of;
use coffer_testkit::cluster::Cluster;
use coffer_testkit::wait_until;

const SCHEDULE: &str = "sys/storage/raft/snapshot-auto/set-config/daily";

#[test]
fn the_last_release_does_not_start_while_the_set_has_a_schedule() {
    let released = coffer_testkit::require("released-failover", program_of("COFFER_RELEASED_FAILOVER", "73e40c8"));
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(folder.path(), "guard", 1);
    let (keys, root) = (cluster.keys.clone(), cluster.root.clone());
    put_eventually(cluster.active(), &root, "sys/config/history", &json!({"retention": "1h"}));
    let backups = folder.path().join("backups");
    let daily = json!({"interval": "24h", "storage_type": "local", "path_prefix": backups, "local_max_space": 100_000_000});
    put_eventually(cluster.active(), &root, SCHEDULE, &daily);
    wait_for_guard(&cluster, r#"["history", "snapshots of the set"]"#);

    let node = &mut cluster.nodes[0];
    node.terminate();
    let current = std::mem::replace(&mut node.program, released.clone());
    node.spawn();
    assert!(node.wait_for_failure().contains("the raft log has format 4"));

    node.program = current;
    cluster.restart(0, &keys);
    cluster.active().must("DELETE", SCHEDULE, &root, &json!({})).unwrap();
    wait_for_guard(&cluster, r#"["history"]"#);
    cluster.nodes[0].terminate();
    cluster.nodes[0].program = released;
    cluster.restart(0, &keys);
    assert_eq!(cluster.active().get("sys/config/history", &root).unwrap().1["data"]["retention"], 3600);
}

fn wait_for_guard(cluster: &Cluster, features: &str) {
    wait_until("the node has updated its guard", TIMEOUT, || {
        let log = std::fs::read_to_string(cluster.nodes[0].log_path()).unwrap();
        log.lines().rfind(|line| line.contains("features that prevent a downgrade")).is_some_and(|line| line.contains(features))
    });
}
