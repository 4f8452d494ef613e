//! Failures of complete sites: writes that only one site has are never discarded.

use serde_json::{Value, json};

use crate::support::command::run;
use crate::support::divergence::{DIVERGENCE, diverged};
use crate::support::dr::promote;
use crate::support::roles::{TIMEOUT, put, read};
use coffer_testkit::cluster::performance::{
    API, activate, activation_token, replication_put, start_primary, status, wait_for_role, wait_for_streaming, wait_until_equal,
};
use coffer_testkit::cluster::{Cluster, Set, dr};
use coffer_testkit::wait_until;

#[test]
fn diverged_writes_of_a_replaced_primary_are_reported_exported_and_handed_over() {
    let folder = tempfile::tempdir().unwrap();
    let (mut first, mut second) = (start_primary(folder.path()), Cluster::start(folder.path(), "second", 1));
    let (keys, root) = (first.keys.clone(), first.root.clone());
    let root = root.as_str();
    let a = &first.nodes[0];
    a.put_ok("sys/mounts/v2", root, &json!({"type": "kv", "options": {"version": "2"}}));
    a.put_ok("v2/data/app", root, &json!({"data": {"v": 1}}));
    put(a, root, "both", "before");
    put(a, root, "gone", "before");
    let tester = activate(a, root, &second, "second");
    wait_until_equal(a, &second.nodes[0]);

    // Acknowledged writes that were not replicated.
    second.nodes[0].kill();
    for n in 2..5 {
        a.put_ok("v2/data/app", root, &json!({"data": {"v": n}}));
    }
    put(a, root, "both", "first");
    assert!([200, 204].contains(&a.call("DELETE", "shared/gone", root, None).unwrap().0), "200 once the secondary is late");
    a.put_ok("sys/mounts/late", root, &json!({"type": "kv"}));
    a.put_ok("late/x", root, &json!({"v": "x"}));
    a.put_ok("sys/policies/acl/late", root, &json!({"policy": "path \"late/*\" { capabilities = [\"read\"] }"}));
    first.nodes[0].kill();

    // The other site takes over.
    second.restart(0, &keys);
    let b = &second.nodes[0];
    wait_until("the node serves", TIMEOUT, || b.health() == 200);
    replication_put(b, &tester, "secondary/promote", &json!({}));
    wait_for_role(b, "primary");
    put(b, &tester, "both", "second");

    // The returning site reports its diverged writes without a request.
    first.restart(0, &keys);
    let a = &first.nodes[0];
    wait_until("the site is fenced", TIMEOUT, || status(a)["fenced_by_generation"] == 2);
    wait_until("the site reports its diverged writes", TIMEOUT, || {
        status(a)["writes_only_here"].as_u64().is_some_and(|writes| writes >= 8)
    });
    let check_warning = |response: Value| assert!(response["warnings"].to_string().contains("its successor lacks"), "{response}");
    check_warning(replication_put(a, root, "primary/demote", &json!({})));
    wait_for_role(a, "secondary");
    check_warning(replication_put(a, root, "secondary/update-primary", &json!({ "token": activation_token(b, &tester, "first") })));
    wait_for_streaming(a);
    wait_until_equal(a, b);
    assert_eq!((read(a, root, "both").as_deref(), status(a)["has_divergence"].as_bool()), (Some("second"), Some(true)));
    let diverged_paths = ["late/x", "shared/both", "shared/gone", "sys/mounts/late", "sys/policies/acl/late", "v2/data/app"];
    assert_eq!(diverged(a, root), diverged_paths);
    assert_eq!(a.get(DIVERGENCE, root).unwrap().1["data"]["histories"][0]["writes_lost"], 0);
    let export = a.get(&format!("{DIVERGENCE}/export/shared/both"), root).unwrap().1;
    assert_eq!(export["data"]["rows"][0]["value"]["v"], "first", "{export}");

    let dry_run = |call: &str| a.put_ok(&format!("{DIVERGENCE}/{call}"), root, &json!({"all": true, "dry_run": true}))["data"].take();
    assert_eq!(dry_run("discard")["discarded"], diverged_paths.len());
    assert!(dry_run("hand-over")["reasons"]["shared/both"].to_string().contains("force=true"));
    assert_eq!(diverged(a, root), diverged_paths);
    assert_eq!(b.get("sys/policies/acl/late", &tester).unwrap().0, 404);

    // Paths that have changed since keep the new value. All others are handed over.
    let (code, response) = a.put(&format!("{DIVERGENCE}/hand-over"), root, &json!({"all": true})).unwrap();
    let error = response["errors"].to_string();
    assert!(
        code == 400 && ["5 path(s) were handed over", "shared/both: ", "force=true"].iter().all(|part| error.contains(part)),
        "{error}"
    );
    assert_eq!(diverged(a, root), ["shared/both"]);
    assert_eq!(read(b, &tester, "gone"), None);
    assert_eq!(b.get("late/x", &tester).unwrap().1["data"]["v"], "x");
    assert_eq!(b.get("v2/data/app?version=3", &tester).unwrap().1["data"]["data"]["v"], 3);
    assert_eq!(b.get("v2/data/app", &tester).unwrap().1["data"]["metadata"]["version"], 4);
    assert_eq!(b.get("sys/policies/acl/late", &tester).unwrap().0, 200);
    wait_until_equal(a, b);

    let (code, response) = a.put(&format!("{DIVERGENCE}/discard"), root, &json!({"path": "shared/bth"})).unwrap();
    assert!(code == 404 && response.to_string().contains("no diverged write has the path"), "{code} {response}");
    a.put_ok(&format!("{DIVERGENCE}/hand-over"), root, &json!({"path": "shared/both", "force": true}));
    assert_eq!(read(b, &tester, "both").as_deref(), Some("first"));
    assert!(diverged(a, root).is_empty());
    wait_until("no diverged writes are reported", TIMEOUT, || status(a).get("has_divergence").is_none());
}

/// A planned switch has no diverged writes.
#[test]
fn a_planned_switch_leaves_no_diverged_writes() {
    let folder = tempfile::tempdir().unwrap();
    let [first, second] = Set::new(folder.path()).secondary("second").start();
    let (a, b, root) = (&first.nodes[0], &second.nodes[0], first.root.as_str());
    let tester = second.token.clone();
    wait_until_equal(a, b);
    replication_put(a, root, "primary/demote", &json!({}));
    wait_for_role(a, "secondary");
    replication_put(b, &tester, "secondary/promote", &json!({}));
    wait_for_role(b, "primary");
    put(b, &tester, "new", "new");
    let response = replication_put(a, root, "secondary/update-primary", &json!({ "token": activation_token(b, &tester, "first") }));
    assert!(!response["warnings"].to_string().contains("lacks"), "{response}");
    wait_for_streaming(a);
    wait_until_equal(a, b);
    assert!(diverged(a, root).is_empty());
    assert_eq!(a.get(&format!("{API}/status"), "").unwrap().1["data"].get("has_divergence"), None);
}

#[test]
fn a_secondary_that_a_dr_failover_has_replaced_confirms_no_write() {
    let folder = tempfile::tempdir().unwrap();
    let [first, mut second] = Set::new(folder.path()).secondary("second").start();
    let mut copy = Cluster::start(folder.path(), "copy", 1);
    dr::add_dr_secondary(&second.nodes[0], &second.token, &copy, "copy");
    second.nodes[0].kill();
    promote(&copy.nodes[0], &first.keys);
    wait_for_streaming(&copy.nodes[0]);
    copy.nodes[0].kill();

    second.nodes[0].start();
    second.nodes[0].unseal(&first.keys);
    let primary = &first.nodes[0];
    let is_rejected = || std::fs::read_to_string(primary.log_path()).unwrap().contains("a DR failover has replaced that cluster");
    wait_until("the primary rejects the replaced cluster", TIMEOUT, is_rejected);
    let headers = [("X-Vault-Token", first.root.as_str()), ("X-Coffer-Durability", "sync-strict")];
    let (code, response) = primary.call_with("PUT", "shared/strict", &headers, Some(&json!({"v": "1"}))).unwrap();
    assert!(code >= 500, "{code} {response}");
}

#[test]
fn a_discarded_value_can_be_recovered_from_a_snapshot() {
    let folder = tempfile::tempdir().unwrap();
    let [mut first, mut second] = Set::new(folder.path()).secondary("second").start();
    let (root, keys) = (first.root.clone(), first.keys.clone());
    second.nodes[0].kill();
    put(&first.nodes[0], &root, "only-here", "lost");
    first.nodes[0].kill();
    second.restart(0, &keys);
    let successor = &second.nodes[0];
    wait_until("the node serves", TIMEOUT, || successor.health() == 200);
    replication_put(successor, &second.token, "secondary/promote", &json!({}));
    wait_for_role(successor, "primary");
    first.restart(0, &keys);
    let former = &first.nodes[0];
    wait_until("the site is fenced", TIMEOUT, || status(former)["fenced_by_generation"] == 2);
    replication_put(former, &root, "primary/demote", &json!({}));
    wait_for_role(former, "secondary");
    replication_put(former, &root, "secondary/update-primary", &json!({ "token": activation_token(successor, &second.token, "first") }));
    wait_for_streaming(former);

    let response = former.put_ok(&format!("{DIVERGENCE}/discard"), &root, &json!({"all": true}));
    assert!(diverged(former, &root).is_empty() && read(successor, &second.token, "only-here").is_none());
    let file = response["warnings"][0].as_str().unwrap().split(' ').find(|word| word.ends_with(".snap")).unwrap();
    let loaded = run(&second, &format!("operator raft snapshot load -format=json {file}"), 0);
    let id = serde_json::from_str::<Value>(&loaded).unwrap()["data"]["snapshot_id"].take();
    let recover = ["recover", &format!("-snapshot-id={}", id.as_str().unwrap()), "shared/only-here"];
    wait_until("the snapshot is loaded", TIMEOUT, || successor.coffer(&recover, &[("VAULT_TOKEN", &second.token)]).0 == 0);
    assert_eq!(read(successor, &second.token, "only-here").as_deref(), Some("lost"));
}
