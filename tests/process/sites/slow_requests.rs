//! A slow request is logged with the cause of its wait.

use std::time::Duration;

use nix::sys::signal::Signal;
use serde_json::json;

use crate::support::sync_replication::put_eventually;
use coffer_testkit::cluster::Set;

#[test]
fn a_write_that_waits_for_a_paused_secondary_is_logged() {
    let folder = tempfile::tempdir().unwrap();
    let [first, second] = Set::new(folder.path()).secondary("second").start();
    let (primary, root) = (first.active(), &first.root);
    put_eventually(primary, root, "sys/replication/config", &json!({"durability": "sync-strict"}));
    put_eventually(primary, root, "sys/mounts/slow", &json!({"type": "kv"}));
    second.nodes[0].signal(Signal::SIGSTOP);
    std::thread::scope(|scope| {
        scope.spawn(|| primary.put("slow/name-of-the-secret", root, &json!({"v": "1"})));
        std::thread::sleep(Duration::from_secs(3));
        second.nodes[0].signal(Signal::SIGCONT);
    });
    let log = std::fs::read_to_string(primary.log_path()).unwrap();
    let line = log.lines().find(|line| line.contains("slow request") && line.contains("slow/")).unwrap_or_else(|| panic!("{log}"));
    assert!(line.contains("request_id=") && !line.contains("other_sites_ms=0 ") && !line.contains("name-of-the-secret"), "{line}");
}
