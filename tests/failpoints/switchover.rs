//! Switchovers whose target fails after the primary has committed the handoff.

use std::thread;

use serde_json::json;

use super::TIMEOUT;
use coffer_testkit::cluster::performance::status;
use coffer_testkit::cluster::{Cluster, Set};
use coffer_testkit::wait_until;

fn switch_to_second(first: &Cluster) -> (i32, String) {
    first.nodes[0].coffer(&["replication", "switchover", "-to=second"], &[("VAULT_TOKEN", &first.root)])
}

#[test]
fn the_command_waits_for_a_target_that_takes_over_late() {
    let folder = tempfile::tempdir().unwrap();
    let [first, second] = Set::new(folder.path()).secondary("second").start();
    assert_eq!(second.nodes[0].chaos("failpoint generation-write.before error"), "ok");
    thread::scope(|scope| {
        scope.spawn(|| {
            let has_timed_out = || std::fs::read_to_string(first.nodes[0].log_path()).unwrap().matches("has not taken over").count() >= 12;
            wait_until("the server's wait for the outcome has ended", TIMEOUT, has_timed_out);
            assert_eq!(second.nodes[0].chaos("failpoint generation-write.before off"), "ok");
        });
        // On a busy machine, the primary may find the target too slow.
        let mut result = (0, String::new());
        wait_until("the primary has committed the handoff", TIMEOUT, || {
            result = switch_to_second(&first);
            !result.1.contains("is still the primary")
        });
        let (code, output) = result;
        assert!(code == 0 && output.contains("Waiting for the outcome") && output.contains("Success! second"), "{code}: {output}");
    });
    assert_eq!(status(&second.nodes[0])["mode"], "primary");
}

#[test]
fn the_former_primary_is_elected_if_the_only_candidate_dies_in_a_switchover() {
    let folder = tempfile::tempdir().unwrap();
    let [first, mut second, _edge] = Set::new(folder.path()).secondary("second").filtered("edge", "payroll/").start();
    let primary = &first.nodes[0];
    let succeeds = |path, body| matches!(primary.put(path, &first.root, &body), Some((200 | 204, _)));
    wait_until("automatic failover is on", TIMEOUT, || {
        succeeds("sys/replication/config", json!({"auto_failover": true, "durability": "sync"}))
    });
    wait_until("the set could fail over", TIMEOUT, || status(primary)["auto_failover"]["ready"] == true);

    assert_eq!(second.nodes[0].chaos("failpoint generation-write.after kill"), "ok");
    wait_until("the target has died", TIMEOUT, || {
        let (code, output) = switch_to_second(&first);
        assert_eq!(code, 2, "{output}");
        second.nodes[0].has_exited()
    });
    wait_until("the former primary accepts writes", TIMEOUT, || succeeds("shared/after", json!({"v": "the loss"})));
    second.restart(0, &first.keys);
    wait_until("the target follows it", TIMEOUT, || matches!(second.nodes[0].get("shared/after", &second.token), Some((200, _))));
}
