//! Synchronous replication: `durability` for the set, a mount and a request, and the writes that wait at `async` too.

use nix::sys::signal::Signal;
use serde_json::{Value, json};

use crate::support::load::{Load, check_all};
use crate::support::roles::{TIMEOUT, put, read};
use crate::support::switchover::wait_until_healthy;
use crate::support::sync_replication::{CONFIG, check, put_eventually, set_durability};
use coffer_testkit::cluster::dr::DR;
use coffer_testkit::cluster::performance::{API, activate, start_primary, status, wait_for_role};
use coffer_testkit::cluster::{Cluster, Node, Set};
use coffer_testkit::wait_until;

#[test]
fn an_unconfirmed_write_does_not_leave_the_primary() {
    let folder = tempfile::tempdir().unwrap();
    let mut first = start_primary(folder.path());
    let (second, edge) = (Cluster::start(folder.path(), "second", 1), Cluster::start(folder.path(), "edge", 1));
    let (a, b, c, root, keys) = (&first.nodes[0], &second.nodes[0], &edge.nodes[0], first.root.clone(), first.keys.clone());
    a.put_ok(&format!("{API}/primary/paths-filter/edge"), &root, &json!({"mode": "allow", "paths": "shared/,auth/userpass/"}));
    let at_c = activate(a, &root, &edge, "edge");
    check(a.put(CONFIG, &root, &json!({"durability": "sync-strict"})), 400, "a filtered site lacks data");
    check(a.put(CONFIG, &root, &json!({"failover_priority": "edge"})), 400, "has a paths filter");
    check(a.put(CONFIG, &root, &json!({"durability": "strict"})), 400, "must be async, sync or sync-strict");
    check(a.put(CONFIG, &root, &json!({"durabilty": "sync"})), 400, "durabilty");
    activate(a, &root, &second, "second");
    set_durability(a, &root, "sync-strict");
    put(a, &root, "changed", "confirmed");

    b.signal(Signal::SIGSTOP);
    check(a.put("shared/changed", &root, &json!({"v": "unconfirmed"})), 500, "the outcome of the request is not known");
    check(a.put("shared/refused", &root, &json!({"v": "x"})), 503, "no performance secondary is in sync");
    assert!(status(a)["state_reason"].as_str().unwrap().contains("Bring back second"));
    wait_until("the metric reports it", TIMEOUT, || a.metric("coffer_replication_in_sync") == Some(0.0));
    for restarts in [false, true] {
        if restarts {
            first.nodes[0].kill();
            first.restart(0, &keys);
        }
        let a = first.active();
        check(a.get("shared/changed", &root), 503, "depends on a write that no performance secondary has confirmed");
        check(a.get("shared?list=true", &root), 503, "depends on a write");
        check(a.get("shared/old", &root), 200, "old");
        assert_eq!(read(c, &at_c, "changed").as_deref(), Some("confirmed"));
    }

    b.signal(Signal::SIGCONT);
    wait_until("the write is confirmed and shipped", TIMEOUT, || read(c, &at_c, "changed").as_deref() == Some("unconfirmed"));
    check(first.nodes[0].get("shared/refused", &root), 404, "");
}

#[test]
fn tokens_and_revocations_survive_the_loss_of_their_site() {
    let folder = tempfile::tempdir().unwrap();
    let [mut main, edge, copy] = Set::new(folder.path()).secondary("edge").dr_secondary("copy").start();
    let (a, b, c, root) = (&main.nodes[0], &copy.nodes[0], &edge.nodes[0], main.root.clone());
    let at_c = edge.token.clone();
    let main_id = wait_until_healthy(a, &root, "dr", 2);
    set_durability(a, &root, "sync-strict");
    let create = || a.put_ok("auth/token/create", &root, &json!({}))["auth"]["client_token"].as_str().unwrap().to_owned();
    let (valid, revoked) = (create(), create());
    a.put_ok("auth/token/revoke", &root, &json!({ "token": revoked }));

    b.signal(Signal::SIGSTOP);
    check(a.put("shared/old", &root, &json!({"v": "unconfirmed"})), 500, "no DR secondary has confirmed");
    assert_eq!(read(c, &at_c, "old").as_deref(), Some("old"));
    check(a.put("auth/token/create", &root, &json!({})), 503, "no DR secondary is in sync");
    check(a.put("auth/userpass/login/tester", "", &json!({"password": "a guess that counts"})), 400, "invalid username or password");
    main.nodes[0].kill();
    b.signal(Signal::SIGCONT);

    put_eventually(b, "", &format!("{DR}/secondary/promote"), &json!({ "dr_operation_token": root }));
    wait_for_role(b, "primary");
    check(b.get("auth/token/lookup-self", &valid), 200, "accessor");
    b.put_ok(&format!("{DR}/primary/revoke-secondary"), &root, &json!({"id": main_id, "force": true}));
    check(b.get("auth/token/lookup-self", &revoked), 403, "permission denied");
    put_eventually(c, &at_c, "shared/after", &json!({"v": "the promotion"}));
}

#[test]
fn keys_revocations_mounts_and_requests_get_more_than_async() {
    let folder = tempfile::tempdir().unwrap();
    let [first, mut second] = Set::new(folder.path()).secondary("second").start();
    let (a, root) = (&first.nodes[0], first.root.as_str());
    let at_b = second.token.clone();
    a.put_ok("sys/namespaces/team", root, &json!({}));
    a.put_ok("team/sys/mounts/kv", root, &json!({"type": "kv"}));
    a.put_ok("sys/mounts/transit", root, &json!({"type": "transit"}));
    check(a.put(CONFIG, root, &json!({"mount_durability": "kv/=sync"})), 400, "no shared mount is at");
    put_eventually(a, root, CONFIG, &json!({"mount_durability": "team/kv=sync-strict"}));
    check(a.get(CONFIG, root), 200, r#"{"team/kv/":"sync-strict"}"#);
    let value = json!({"v": "x"});
    let write = |node: &Node, token, level| {
        node.call_with("PUT", "shared/x", &[("X-Vault-Token", token), ("X-Coffer-Durability", level)], Some(&value))
    };
    check(write(&second.nodes[0], &at_b, "sync-strict"), 204, "");
    check(write(a, root, "yes"), 400, "invalid X-Coffer-Durability header");

    second.nodes[0].kill();
    let warning = "No performance secondary has confirmed this write";
    check(a.put("shared/x", root, &value), 204, "");
    check(a.put("transit/keys/app", root, &json!({})), 200, warning);
    check(a.put("sys/rotate", root, &json!({})), 200, warning);
    check(a.call("DELETE", "auth/userpass/users/tester", root, None), 200, warning);
    check(write(a, root, "sync"), 200, warning);
    check(write(a, root, "sync-strict"), 503, "the write was refused");
    check(a.put("team/kv/x", root, &value), 503, "the write was refused");
    check(a.put(CONFIG, root, &json!({"durability": "sync"})), 503, "no performance secondary is in sync");
    check(a.put(CONFIG, root, &json!({"mount_durability": null})), 200, "has not received these settings");
    check(a.put("team/kv/x", root, &value), 204, "");
}

#[test]
fn sync_survives_a_restore_and_continues_alone() {
    let folder = tempfile::tempdir().unwrap();
    let [first, mut second] = Set::new(folder.path()).secondary("second").start();
    let (a, root, file) = (&first.nodes[0], first.root.as_str(), folder.path().join("backup.snap"));
    let at_b = second.token.clone();
    let snapshot = |verb| {
        let (code, output) = a.coffer(&["operator", "raft", "snapshot", verb, file.to_str().unwrap()], &[("VAULT_TOKEN", root)]);
        assert_eq!(code, 0, "{output}");
    };
    snapshot("save");
    set_durability(a, root, "sync");
    snapshot("restore");
    let is_confirmed = || a.put("shared/x", root, &json!({"v": "x"})).is_some_and(|(code, _)| code == 204);
    wait_until("a write is confirmed", TIMEOUT, is_confirmed);
    check(second.nodes[0].get("shared/x", &at_b), 200, "x");
    check(second.nodes[0].get(CONFIG, &at_b), 200, r#""durability":"sync""#);

    second.nodes[0].kill();
    check(a.put("shared/x", root, &json!({"v": "alone"})), 200, "No performance secondary has confirmed this write");
    assert_eq!(read(a, root, "x").as_deref(), Some("alone"));
    second.restart(0, &first.keys);
    wait_until("writes are confirmed again", TIMEOUT, is_confirmed);
}

#[test]
fn removing_a_secondary_that_durability_relies_on_needs_force() {
    let folder = tempfile::tempdir().unwrap();
    let [first, _second, mut third] = Set::new(folder.path()).secondary("second").secondary("third").start();
    let primary = &first.nodes[0];
    let call = |path: &str, body: Value| primary.put(&format!("{API}/primary/{path}"), &first.root, &body);
    wait_until_healthy(primary, &first.root, "performance", 3);
    set_durability(primary, &first.root, "sync-strict");

    third.nodes[0].kill();
    for dry_run in [true, false] {
        check(call("revoke-secondary", json!({"id": "third", "dry_run": dry_run})), 503, "may have been promoted");
        check(call("paths-filter/third", json!({"paths": "shared/", "dry_run": dry_run})), 503, "may have been promoted");
    }
    check(call("revoke-secondary", json!({"id": "third", "force": "perhaps"})), 400, "force");
    check(call("revoke-secondary", json!({"id": "third", "force": true})), 200, "may have been promoted");

    for dry_run in [true, false] {
        check(call("revoke-secondary", json!({"id": "second", "dry_run": dry_run})), 400, "the only secondary");
        check(call("paths-filter/second", json!({"paths": "shared/", "dry_run": dry_run})), 400, "the only secondary");
    }
    put_eventually(primary, &first.root, "shared/confirmed", &json!({"v": "1"}));
    check(call("paths-filter/second", json!({"paths": "shared/", "force": true})), 200, "the only secondary");
    check(primary.put("shared/refused", &first.root, &json!({"v": "1"})), 503, "no unfiltered secondary");
}

/// The primary must not be silent for two seconds.
mod alone {
    use super::*;

    #[test]
    fn a_leadership_transfer_at_a_secondary_fails_no_write_that_it_has_forwarded() {
        let folder = tempfile::tempdir().unwrap();
        let first = start_primary(folder.path());
        // Each copy is late, as at a distant site whose next active node has not connected yet.
        let setting = "replication {\n  best_effort_wal_wait_duration = \"0s\"\n}\nstorage ";
        let second = Cluster::start_with(folder.path(), "second", 3, |node| node.configure("storage ", setting));
        let primary = first.active();
        let token = activate(primary, &first.root, &second, "second");
        set_durability(primary, &first.root, "sync-strict");
        let loads = ["a", "b", "c", "d"].map(|name| Load::start(name, &second, &token));
        for _ in 0..2 {
            loads[0].wait_for_writes();
            let former = second.active_index();
            // The responses to the running writes arrive after the transfer.
            primary.signal(Signal::SIGSTOP);
            std::thread::sleep(std::time::Duration::from_millis(100));
            second.nodes[former].put_ok("sys/step-down", &token, &json!({}));
            wait_until("the node has stepped down", TIMEOUT, || second.nodes[former].get("sys/leader", "").unwrap().1["is_self"] == false);
            primary.signal(Signal::SIGCONT);
        }
        for outcome in loads.map(Load::stop) {
            assert_eq!(outcome.errors, [""; 0]);
            check_all(primary, &first.root, &outcome.written);
        }
    }
}
