//! A primary and its secondary, with several nodes each.

use serde_json::json;

use coffer_testkit::cluster::performance::{activation_token, enable_primary, enable_secondary};
use coffer_testkit::cluster::{Cluster, Node};

pub struct Pair {
    _folder: tempfile::TempDir,
    pub primary: Cluster,
    pub secondary: Cluster,
    pub tester: String,
}

/// Starts two replicating clusters, and logs in a user of the primary at the secondary.
pub fn start_pair(size: usize) -> Pair {
    start_pair_with(size, |_| {})
}

/// Starts two replicating clusters after `prepare` has modified their nodes.
pub fn start_pair_with(size: usize, mut prepare: impl FnMut(&mut Node)) -> Pair {
    let folder = tempfile::tempdir().unwrap();
    let primary = Cluster::start_with(folder.path(), "primary", size, &mut prepare);
    let secondary = Cluster::start_with(folder.path(), "secondary", size, &mut prepare);
    let root = primary.root.as_str();
    let node = primary.active();
    node.put_ok("sys/mounts/secret", root, &json!({"type": "kv", "options": {"version": "2"}}));
    node.put_ok("sys/mounts/here", root, &json!({"type": "kv", "local": true}));
    node.put_ok("here/note", root, &json!({"v": "primary"}));
    for n in 0..50 {
        node.put_ok(&format!("secret/data/old{n}"), root, &json!({"data": {"v": n}}));
    }
    // Earlier data of the secondary, which activation deletes.
    let old_root = secondary.root.as_str();
    let remote = secondary.active();
    remote.put_ok("sys/mounts/former", old_root, &json!({"type": "kv", "local": true}));
    remote.put_ok("former/note", old_root, &json!({"v": "gone"}));

    enable_primary(&primary, &json!({}));
    let token = activation_token(primary.active(), root, "s1");
    let tester = enable_secondary(&secondary, &token);
    // The activation token is valid once.
    let (again, _) = secondary.active().put("sys/replication/performance/secondary/enable", old_root, &json!({ "token": token })).unwrap();
    assert!(again >= 400, "{again}");
    Pair { _folder: folder, primary, secondary, tester }
}
