//! A full data disk: writes fail with the reason, reads succeed, another node takes over, and all recovers once there is free space.
//! Requires root to mount file systems.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use serde_json::json;

use crate::support::small_disk::SmallDisk;
use coffer_testkit::cluster::{Cluster, Node};
use coffer_testkit::wait_until;

const TIMEOUT: Duration = Duration::from_secs(180);

/// Clients that write continuously.
struct Writers<'a> {
    node: &'a Node,
    token: &'a str,
    next: AtomicUsize,
    is_over: AtomicBool,
    acknowledged: Mutex<Vec<usize>>,
}

/// A value that is too large for the reserved space.
fn value(n: usize) -> String {
    format!("{n}-").repeat(10_000)
}

impl<'a> Writers<'a> {
    fn new(node: &'a Node, token: &'a str) -> Self {
        let (next, is_over) = (AtomicUsize::new(0), AtomicBool::new(false));
        Self { node, token, next, is_over, acknowledged: Mutex::default() }
    }

    fn write(&self) {
        while !self.is_over.load(Ordering::Relaxed) {
            let n = self.next.fetch_add(1, Ordering::Relaxed);
            match self.node.put(&format!("secret/n{n}"), self.token, &json!({ "v": value(n) })) {
                Some((200..300, _)) => self.acknowledged.lock().unwrap().push(n),
                _ => std::thread::sleep(Duration::from_millis(50)),
            }
        }
    }

    fn count(&self) -> usize {
        self.acknowledged.lock().unwrap().len()
    }

    #[track_caller]
    fn check_all(&self, node: &Node) {
        for n in &*self.acknowledged.lock().unwrap() {
            let (status, response) = node.get(&format!("secret/n{n}"), self.token).expect("a response");
            assert!(status == 200 && response["data"]["v"] == value(*n), "n{n}: {status}");
        }
    }
}

#[test]
fn the_log_of_one_overwritten_secret_does_not_fill_a_small_disk() {
    let folder = tempfile::tempdir().unwrap();
    let _disk = SmallDisk::mount(&folder.path().join("small-0"), 200);
    let cluster = Cluster::start(folder.path(), "small", 1);
    let (node, secret) = (&cluster.nodes[0], json!({ "v": "x".repeat(200 * 1024) }));
    node.put_ok("sys/mounts/secret", &cluster.root, &json!({"type": "kv"}));
    for _ in 0..1500 {
        wait_until("the write is accepted", TIMEOUT, || matches!(node.put("secret/one", &cluster.root, &secret), Some((204, _))));
    }
    assert!(std::fs::read_to_string(node.log_path()).unwrap().contains("data disk is smaller than the minimum"));
}

#[test]
fn a_token_is_revoked_and_a_secret_deleted_while_other_writes_are_refused() {
    let folder = tempfile::tempdir().unwrap();
    let disk = SmallDisk::mount(&folder.path().join("low-0"), 512);
    let cluster = Cluster::start(folder.path(), "low", 1);
    let (node, root) = (&cluster.nodes[0], &cluster.root);
    node.put_ok("sys/mounts/secret", root, &json!({"type": "kv"}));
    node.put_ok("secret/old", root, &json!({"v": "x"}));
    let token = node.put_ok("auth/token/create", root, &json!({"policies": ["default"], "ttl": "1h"}))["auth"]["client_token"].clone();

    disk.fill(100);
    wait_until("writes are refused", TIMEOUT, || matches!(node.put("secret/new", root, &json!({"v": "x"})), Some((503, _))));
    node.put_ok("auth/token/revoke", root, &json!({ "token": token }));
    assert!(matches!(node.get("auth/token/lookup-self", token.as_str().unwrap()), Some((403, _))));
    assert!(matches!(node.call("DELETE", "secret/old", root, None), Some((204, _))));
    assert_eq!(node.metric("coffer_disk_full"), Some(1.0));
}

#[test]
fn writes_fail_and_reads_succeed_on_a_full_disk_until_it_has_space() {
    let folder = tempfile::tempdir().unwrap();
    let disk = SmallDisk::mount(&folder.path().join("full-0"), 512);
    let mut cluster = Cluster::start(folder.path(), "full", 1);
    cluster.nodes[0].put_ok("sys/mounts/secret", &cluster.root, &json!({"type": "kv"}));
    let before = cluster.nodes[0].pid();
    {
        let node = &cluster.nodes[0];
        let writers = Writers::new(node, &cluster.root);
        std::thread::scope(|scope| {
            let stop = run_on_drop(|| writers.is_over.store(true, Ordering::Relaxed));
            for _ in 0..4 {
                scope.spawn(|| writers.write());
            }
            // Once Coffer reaches its own limit with space left, and once another program takes the last byte during writes.
            for leave_mib in [130, 0] {
                // More than a segment of the log, so that the node tries to flush its state, in order to delete one.
                let some = writers.count() + 300;
                wait_until("writes are acknowledged", TIMEOUT, || writers.count() > some);
                disk.fill(leave_mib);
                wait_until("writes are refused", TIMEOUT, || {
                    let (status, response) = node.put("secret/probe", &cluster.root, &json!({ "v": "x" })).expect("a response");
                    status == 503 && response["errors"][0].as_str().is_some_and(|text| text.contains("disk of the active node is full"))
                });
                assert_eq!(node.metric("coffer_disk_full"), Some(1.0));
                writers.check_all(node);
                disk.free();
            }
            let some = writers.count() + 20;
            wait_until("writes are acknowledged again", TIMEOUT, || writers.count() > some);
            assert_eq!(node.metric("coffer_disk_full"), Some(0.0));
            drop(stop);
        });
        writers.check_all(node);
        let acknowledged = writers.acknowledged.into_inner().unwrap();
        assert_eq!(node.pid(), before);
        let (keys, root) = (cluster.keys.clone(), cluster.root.clone());
        cluster.nodes[0].kill();
        cluster.restart(0, &keys);
        let after = Writers { acknowledged: Mutex::new(acknowledged), ..Writers::new(&cluster.nodes[0], &root) };
        after.check_all(&cluster.nodes[0]);
    }
}

/// Runs `last` on drop, so that threads also end if the test fails.
fn run_on_drop<F: Fn()>(last: F) -> impl Drop {
    struct Guard<F: Fn()>(F);
    impl<F: Fn()> Drop for Guard<F> {
        fn drop(&mut self) {
            (self.0)();
        }
    }
    Guard(last)
}

#[test]
fn a_leader_without_disk_space_transfers_leadership() {
    let folder = tempfile::tempdir().unwrap();
    let disk = SmallDisk::mount(&folder.path().join("over-0"), 512);
    let cluster = Cluster::start(folder.path(), "over", 3);
    let root = &cluster.root;
    cluster.active().put_ok("sys/mounts/secret", root, &json!({"type": "kv"}));
    if cluster.active_index() != 0 {
        cluster.active().put_ok("sys/step-down", root, &json!({}));
        wait_until("the node with the small disk leads", TIMEOUT, || {
            let active = cluster.active_index();
            active == 0 || cluster.nodes[active].put("sys/step-down", root, &json!({})).is_none()
        });
    }
    cluster.nodes[0].put_ok("secret/a", root, &json!({"v": "before"}));
    disk.fill(0);
    wait_until("another node leads", TIMEOUT, || cluster.active_index() != 0);
    // The full node forwards requests.
    wait_until("writes are accepted", TIMEOUT, || {
        cluster.nodes[0].put("secret/b", root, &json!({"v": "on"})).is_some_and(|(status, _)| status < 300)
    });
    for (name, expected) in [("a", "before"), ("b", "on")] {
        let (_, response) = cluster.nodes[0].get(&format!("secret/{name}"), root).unwrap();
        assert_eq!(response["data"]["v"], expected);
    }
    disk.free();
    wait_until("the node has space again", TIMEOUT, || cluster.nodes[0].metric("coffer_disk_full") == Some(0.0));
}
