//! Tests that need the failpoints and the admin socket of a build with the feature `sim`, or its paused time. `make failpoints` runs them.

#![allow(clippy::unwrap_used, reason = "tests")]

#[path = "../tidy/fault_injection.rs"]
mod fault_injection;
mod promotion;
mod site_transport;
mod switchover;

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::{Value, json};

use coffer::chaos::{FailpointOutcome, hook, unhook};
use coffer::storage::{RocksOptions, RocksStore};
use coffer_testkit::cluster::database::{new_user, set_up};
use coffer_testkit::cluster::{Cluster, Node, Set, performance};
use coffer_testkit::{Postgres, wait_until};

const TIMEOUT: Duration = Duration::from_secs(60);
const CLOCK_OFFSET: &str = "COFFER_CLOCK_OFFSET_MS";

#[test]
fn a_panic_in_raft_ends_the_process() {
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(folder.path(), "panic", 1);
    assert_eq!(cluster.nodes[0].chaos("failpoint apply-batch.before panic"), "ok");
    // The process may exit before responding.
    let _ = cluster.nodes[0].put("sys/policies/acl/p", &cluster.root, &json!({ "policy": "path \"a\" { capabilities = [\"read\"] }" }));
    wait_until("the process has exited", Duration::from_secs(20), || cluster.nodes[0].has_exited());
}

#[test]
fn a_response_without_an_audit_record_is_not_sent() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "audit", 1);
    let (node, root) = (&cluster.nodes[0], cluster.root.as_str());
    node.put_ok("sys/policies/acl/p", root, &json!({ "policy": "path \"a\" { capabilities = [\"read\"] }" }));
    let file = folder.path().join("audit.log");
    node.put_ok("sys/audit/file", root, &json!({ "type": "file", "options": { "file_path": file } }));
    assert_eq!(node.get("sys/policies/acl/p", root).unwrap().0, 200);
    // The request is recorded, and the response fails to be.
    assert_eq!(node.chaos("failpoint audit-write.before error:2"), "ok");
    let (status, response) = node.get("sys/policies/acl/p", root).unwrap();
    assert_eq!((status, &response["data"]), (500, &Value::Null));
    assert_eq!(node.get("sys/policies/acl/p", root).unwrap().0, 200);
}

#[test]
fn the_admin_socket_returns_the_state_and_sets_the_clock() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "socket", 1);
    let node = &cluster.nodes[0];
    let dump = || serde_json::from_str::<Value>(&node.chaos("dump")).unwrap();
    let before = dump();
    assert_eq!((&before["role"], &before["raft"]["leads"]), (&json!("disabled"), &json!(true)));
    node.put_ok("sys/policies/acl/p", &cluster.root, &json!({ "policy": "path \"a\" { capabilities = [\"read\"] }" }));
    let after = dump();
    assert_ne!(before["roots"]["shared"], after["roots"]["shared"]);
    assert!(after["performance"].as_u64() > before["performance"].as_u64(), "{before} {after}");
    assert!(!after.to_string().contains(&cluster.root));

    let now = || node.get("sys/health", "").unwrap().1["server_time_utc"].as_u64().unwrap();
    let time_before = now();
    assert_eq!(node.chaos("clock offset 3600000"), "ok");
    assert!((3590..3700).contains(&(now() - time_before)));
    assert!(node.chaos("failpoint nowhere kill").starts_with("error: "));
}

#[test]
fn a_token_that_only_looks_expired_is_revoked() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "jump", 1);
    let (node, root) = (cluster.active(), &cluster.root);
    let [spared, revoked] =
        [(); 2].map(|()| node.put_ok("auth/token/create", root, &json!({ "ttl": "1h" }))["auth"]["client_token"].take());
    assert_eq!(node.chaos("clock offset 7200000"), "ok");
    node.put_ok("auth/token/revoke", root, &json!({ "token": revoked }));
    assert_eq!(node.chaos("clock offset 0"), "ok");
    assert_eq!([spared, revoked].map(|token| node.get("auth/token/lookup-self", token.as_str().unwrap()).unwrap().0), [200, 403]);
}

#[test]
fn a_node_that_starts_with_a_wrong_clock_revokes_nothing_and_steps_down() {
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(folder.path(), "clock", 3);
    let (root, keys) = (cluster.root.clone(), cluster.keys.clone());
    let created = cluster.active().put_ok("auth/token/create", &root, &json!({ "ttl": "1h" }));
    let token = created["auth"]["client_token"].as_str().unwrap();
    let wrong = (cluster.active_index() + 1) % 3;
    cluster.nodes[wrong].kill();
    cluster.nodes[wrong].env.push((CLOCK_OFFSET, "7200000".to_owned()));
    cluster.restart(wrong, &keys);

    let node = &cluster.nodes[wrong];
    wait_until("the probe names the clock", TIMEOUT, || node.get("sys/ready", "").unwrap().1["reason"].to_string().contains("clock"));
    let is_two_hours = |skew_ms: &Value| skew_ms.as_i64().is_some_and(|skew_ms| skew_ms.abs_diff(-7_200_000) < 10_000);
    wait_until("the standby and the active node report the skew", TIMEOUT, || {
        let nodes = cluster.active().get("sys/ha-status", &root).unwrap().1["data"]["nodes"].take();
        is_two_hours(&node.get("sys/health", "").unwrap().1["clock_skew_ms"])
            && nodes.as_array().is_some_and(|nodes| nodes.iter().any(|node| is_two_hours(&node["clock_skew_ms"])))
    });
    wait_until("the node has led, and has stepped down", TIMEOUT * 3, || {
        let has_stepped_down = std::fs::read_to_string(node.log_path()).unwrap().contains("stepping down");
        if let Ok(active) = cluster.find_active()
            && active != wrong
            && !has_stepped_down
        {
            let _ = cluster.nodes[active].put("sys/step-down", &root, &json!({}));
        }
        has_stepped_down
    });
    for node in &cluster.nodes {
        wait_until("the token is valid", TIMEOUT, || node.get("auth/token/lookup-self", token).unwrap().0 == 200);
    }
}

fn hit_by(node: &Node) -> BTreeSet<String> {
    let dump: Value = serde_json::from_str(&node.chaos("dump")).unwrap();
    dump["failpoints"].as_object().unwrap().keys().cloned().collect()
}

/// A failpoint that is never hit would make `jepsen grid` wait for a kill that never happens.
#[test]
fn ordinary_work_hits_every_failpoint() {
    let folder = tempfile::tempdir().unwrap();
    let [primary, secondary] = Set::new(folder.path()).secondary("second").start();
    let (node, root) = (primary.active(), primary.root.as_str());
    node.put_ok("sys/audit/file", root, &json!({ "type": "file", "options": { "file_path": node.log_path().with_extension("audit") } }));
    node.put_ok("sys/rotate", root, &json!({}));
    let limited = node.put_ok("auth/token/create", root, &json!({ "num_uses": 5 }));
    let limited = limited["auth"]["client_token"].as_str().unwrap();
    assert_eq!(node.get("auth/token/lookup-self", limited).unwrap().0, 200);
    node.put_ok("auth/token/revoke", root, &json!({ "token": limited }));
    let (_, verification) = begin_rekey(&primary, "sys/rekey", true);
    node.put_ok("sys/rekey/verify", root, &verification);
    let mut passed: BTreeSet<String> = [&primary, &secondary].iter().flat_map(|cluster| hit_by(cluster.active())).collect();

    let tune = |node: &mut Node| node.configure("storage \"raft\" {", "storage \"raft\" {\n  trailing_logs = 5\n  snapshot_threshold = 20");
    let small = Cluster::start_with(folder.path(), "small", 1, tune);
    wait_until("the node has created a snapshot and purged its log", Duration::from_secs(60), || {
        small.active().put_ok("auth/token/create", &small.root, &json!({}));
        hit_by(small.active()).contains("purge.after")
    });
    passed.extend(hit_by(small.active()));

    let missing: Vec<&str> = coffer::chaos::POINTS.iter().map(|point| point.name).filter(|name| !passed.contains(*name)).collect();
    assert_eq!(missing, [""; 0]);
}

/// Returns the new share, and the request that verifies it.
fn begin_rekey(cluster: &Cluster, family: &str, replace_root_key: bool) -> (Vec<String>, Value) {
    let (node, root) = (cluster.active(), &cluster.root);
    let request = json!({ "secret_shares": 1, "secret_threshold": 1, "require_verification": true, "replace_root_key": replace_root_key });
    let nonce = node.put_ok(&format!("{family}/init"), root, &request)["nonce"].clone();
    let provide = |key: &String| node.put_ok(&format!("{family}/update"), root, &json!({ "key": key, "nonce": nonce }));
    let issued = cluster.keys.iter().map(provide).find(|response| response["complete"] == true).unwrap();
    let new_keys: Vec<String> = serde_json::from_value(issued["keys_base64"].clone()).unwrap();
    let verification = json!({ "key": new_keys[0], "nonce": issued["verification_nonce"] });
    (new_keys, verification)
}

#[test]
fn a_crash_while_the_root_key_is_replaced_leaves_an_auto_unseal_that_works() {
    for (point, is_at_primary) in [("root-key-prepare.after", true), ("seal-config-write.after", true), ("root-key-prepare.after", false)] {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("unseal.key");
        std::fs::write(&file, [7; 32]).unwrap();
        let seal = format!("seal \"static\" {{\n  current_key_id = \"one\"\n  current_key = \"file://{}\"\n}}\nstorage ", file.display());
        let start = |name| Cluster::start_with(folder.path(), name, 1, |node| node.configure("storage ", &seal));
        let (mut primary, mut secondary) = (start("primary"), start("secondary"));
        let root = primary.root.clone();
        performance::enable_primary(&primary, &json!({}));
        let tester = performance::activate(primary.active(), &root, &secondary, "secondary");
        let (_, verification) = begin_rekey(&primary, "sys/rekey-recovery-key", true);

        let crashing = if is_at_primary { &primary } else { &secondary };
        assert_eq!(crashing.nodes[0].chaos(&format!("failpoint {point} kill")), "ok");
        let _ = primary.nodes[0].put("sys/rekey-recovery-key/verify", &root, &verification);
        let crashing = if is_at_primary { &mut primary } else { &mut secondary };
        wait_until("the node has crashed", TIMEOUT, || crashing.nodes[0].has_exited());
        crashing.restart(0, &[]);

        primary.active().put_ok("sys/policies/acl/after", &root, &json!({ "policy": "# Written after the crash." }));
        let has_policy = || secondary.nodes[0].get("sys/policies/acl/after", &tester).is_some_and(|(status, _)| status == 200);
        wait_until(&format!("the secondary follows after {point}"), TIMEOUT, has_policy);
    }
}

/// The old shares are valid until the commit, and the new ones after it.
#[test]
fn a_rekey_that_breaks_off_leaves_shares_that_unseal() {
    for (point, replaces_root_key, is_committed) in [
        ("seal-config-write.before", false, false),
        ("seal-config-write.after", false, true),
        ("root-key-prepare.after", true, false),
        ("seal-config-write.after", true, true),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let cluster = Cluster::start(folder.path(), "rekey", 1);
        let node = &cluster.nodes[0];
        let (new_keys, verification) = begin_rekey(&cluster, "sys/rekey", replaces_root_key);

        assert_eq!(node.chaos(&format!("failpoint {point} error")), "ok");
        let (status, response) = node.put("sys/rekey/verify", &cluster.root, &verification).unwrap();
        assert_eq!(status, 500, "{point}: {response}");
        wait_until("the log names the failpoint's error", TIMEOUT, || {
            std::fs::read_to_string(node.log_path()).unwrap().contains("told to fail")
        });

        node.put_ok("sys/seal", &cluster.root, &json!({}));
        wait_until("the node is sealed", TIMEOUT, || node.health() == 503);
        node.unseal(if is_committed { &new_keys } else { &cluster.keys });
    }
}

#[test]
fn a_crash_while_replacing_the_pointer_leaves_a_valid_state() {
    for point in ["pointer-rename.before", "pointer-rename.after"] {
        let folder = tempfile::tempdir().unwrap();
        let open = || RocksStore::open(RocksOptions::new(folder.path())).map(drop);
        open().unwrap();
        hook(move |name| if name == point { FailpointOutcome::Fail } else { FailpointOutcome::Pass });
        let broken_off = open();
        unhook();
        assert!(broken_off.is_err(), "{point}");
        open().unwrap();
    }
}

mod services {
    mod postgres {
        use super::super::*;

        #[test]
        fn a_secondary_with_a_slow_clock_issues_users_and_notices_the_loss_of_its_primary() {
            let server = Postgres::start();
            server.create_manager();
            let folder = tempfile::tempdir().unwrap();
            let [mut primary, secondary] = Set::new(folder.path()).secondary("second").start();
            let (node, root) = (secondary.active(), primary.root.clone());
            set_up(primary.active(), &root, &server);
            assert_eq!(node.chaos("clock offset -120000"), "ok");
            wait_until("the set has portable leases", TIMEOUT, || {
                primary.active().put("sys/replication/config", &root, &json!({"portable": true})).unwrap().0 == 200
            });
            wait_until("the primary reports the skew", TIMEOUT, || {
                primary.active().metric("coffer_replication_clock_skew_seconds").is_some_and(|seconds| seconds > 100.0)
            });
            let (_, topology) = primary.active().coffer(&["replication", "topology"], &[("VAULT_TOKEN", &root)]);
            assert!(topology.contains("Clock of second: 1") && topology.contains("s behind"), "{topology}");
            for _ in 0..20 {
                new_user(node, &secondary.token);
            }

            primary.nodes[0].kill();
            wait_until("the probe fails", TIMEOUT, || node.get("sys/ready/portable", "").unwrap().0 == 503);
        }

        /// Wherever a node crashes during a request, no user without a lease and no lease without a user remains.
        #[test]
        fn a_crash_leaves_no_user_without_a_lease() {
            let server = Postgres::start();
            server.create_manager();
            let folder = tempfile::tempdir().unwrap();
            let mut cluster = Cluster::start(folder.path(), "database", 1);
            let (root, keys) = (cluster.root.clone(), cluster.keys.clone());
            set_up(cluster.active(), &root, &server);
            new_user(cluster.active(), &root);
            // Crash after the log entry; and after creating the user, before the result is written or applied.
            for point in ["lease-persist.after kill", "log-sync.before kill:2", "apply-batch.before kill:2"] {
                assert_eq!(cluster.nodes[0].chaos(&format!("failpoint {point}")), "ok");
                wait_until("the node crashes", TIMEOUT, || {
                    let _ = cluster.nodes[0].get("database/creds/app", &root);
                    cluster.nodes[0].has_exited()
                });
                cluster.nodes[0].kill();
                cluster.nodes[0].env.push((CLOCK_OFFSET, "70000".to_owned()));
                cluster.restart(0, &keys);
                let node = cluster.active();
                let leases = || node.call("LIST", "sys/leases/lookup/database/creds/app", &root, None).unwrap().1["data"]["keys"].clone();
                wait_until("users without a lease are dropped", TIMEOUT, || {
                    let leased_users: BTreeSet<String> = leases()
                        .as_array()
                        .into_iter()
                        .flatten()
                        .map(|id| json!({"lease_id": format!("database/creds/app/{}", id.as_str().unwrap())}))
                        .filter(|id| node.put("sys/leases/lookup", &root, id).unwrap().0 == 200)
                        .map(|id| id.to_string())
                        .collect();
                    leased_users.len() == server.user_count()
                });
            }
            let node = cluster.active();
            assert!(server.user_count() > 0, "the first user remains");
            node.put_ok("sys/leases/revoke-prefix/database", &root, &json!({}));
            assert_eq!(server.user_count(), 0);
        }
    }
}
