//! Replication roles: changes lose no writes, and errors name the correct operation.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use serde_json::{Value, json};

use crate::support::load::StopOnDrop;
use crate::support::roles::{TIMEOUT, put, read};
use coffer_testkit::cluster::performance::{
    API, activate, activation_token, login, replication_put, start_primary, status, wait_for_login, wait_for_role, wait_for_streaming,
    wait_until_equal,
};
use coffer_testkit::cluster::{Cluster, Node, Set};
use coffer_testkit::wait_until;

/// Checks that a replication call fails with status 400 and an error that contains `expected`.
#[track_caller]
fn check_error(node: &Node, token: &str, what: &str, body: &Value, expected: &str) {
    let (code, response) = node.put(&format!("{API}/{what}"), token, body).expect("a response");
    assert!(code == 400 && response["errors"].to_string().contains(expected), "{what}: {code} {response} does not contain {expected:?}");
}

/// Writes secrets to `node` during `operation`. Returns the names of the acknowledged ones.
fn write_during(node: &Node, token: &str, operation: impl FnOnce()) -> Vec<String> {
    let (is_over, count) = (AtomicBool::new(false), AtomicUsize::new(0));
    std::thread::scope(|scope| {
        let _over = StopOnDrop(&is_over);
        let writer = scope.spawn(|| {
            let mut written = Vec::new();
            for n in 0.. {
                if is_over.load(Ordering::Relaxed) {
                    break;
                }
                let name = format!("n{n}");
                if node.put(&format!("shared/{name}"), token, &json!({ "v": name })).is_some_and(|(code, _)| code < 300) {
                    written.push(name);
                    count.fetch_add(1, Ordering::Relaxed);
                }
            }
            written
        });
        wait_until("writes are acknowledged", TIMEOUT, || count.load(Ordering::Relaxed) > 10);
        operation();
        is_over.store(true, Ordering::Relaxed);
        writer.join().unwrap()
    })
}

#[test]
fn two_clusters_swap_roles_without_a_wipe() {
    let folder = tempfile::tempdir().unwrap();
    let [first, second] = Set::new(folder.path()).secondary("second").start();
    let (a, b, root) = (&first.nodes[0], &second.nodes[0], first.root.as_str());
    let tester = second.token.clone();
    for (what, words) in [
        ("primary/enable", "use secondary/promote"),
        ("primary/demote", "use secondary/update-primary"),
        ("primary/disable", "use secondary/disable"),
        ("primary/secondary-token", "call its primary"),
        ("secondary/enable", "use secondary/update-primary"),
        ("secondary/update-primary", "missing token or update_primary_addrs"),
    ] {
        check_error(b, &tester, what, &json!({}), words);
    }
    for (what, words) in [
        ("primary/enable", "a performance primary already"),
        ("primary/secondary-token", "missing id"),
        ("secondary/enable", "primary/demote"),
        ("secondary/disable", "use primary/disable"),
        ("secondary/promote", "a performance primary already"),
        ("secondary/update-primary", "use primary/demote"),
    ] {
        check_error(a, root, what, &json!({}), words);
    }
    check_error(a, root, "primary/secondary-token", &json!({"id": "second"}), "known already");
    wait_until_equal(a, b);
    let wal = status(a)["last_performance_wal"].as_u64().unwrap();

    replication_put(a, root, "primary/demote", &json!({}));
    wait_for_role(a, "secondary");
    let (code, response) = a.put("shared/x", root, &json!({"v": "x"})).unwrap();
    assert!(code == 503 && response.to_string().contains("has no address of its primary"), "{code} {response}");
    let state = || b.metric("vault_replication_state").unwrap_or(f64::NAN);
    wait_until("its state is a metric", TIMEOUT, || state() == 1.0);
    replication_put(b, &tester, "secondary/promote", &json!({}));
    wait_for_role(b, "primary");
    wait_until("a primary has no such state", TIMEOUT, || state().is_nan());
    put(b, &tester, "new", "new");
    // The promotion adds a WAL record.
    assert_eq!((status(b)["generation"].as_u64(), status(b)["last_performance_wal"].as_u64()), (Some(2), Some(wal + 2)));
    let token = activation_token(b, &tester, "first");
    replication_put(a, root, "secondary/update-primary", &json!({ "token": token }));
    wait_for_streaming(a);
    wait_until_equal(a, b);
    // Local data of the old primary remains, for example its root token.
    assert_eq!((read(a, root, "new").as_deref(), read(a, root, "old").as_deref()), (Some("new"), Some("old")));
    // Only the cluster that used the token can use it again.
    let (code, response) = b.put("sys/wrapping/unwrap", &token, &json!({})).unwrap();
    assert!(code == 400 && response.to_string().contains("not valid or does not exist"), "{code} {response}");

    // Disconnected, connected to a wrong address, and connected again.
    replication_put(a, root, "secondary/update-primary", &json!({"token": ""}));
    wait_until("the secondary is disconnected", TIMEOUT, || status(a)["connection_state"] == "idle");
    let (code, response) = a.put("shared/x", root, &json!({"v": "x"})).unwrap();
    assert!(code == 503 && response.to_string().contains("cannot write to readonly storage"), "{code} {response}");
    check_error(a, root, "secondary/update-primary", &json!({"update_primary_addrs": ["nonsense"]}), "no host:port");
    replication_put(a, root, "secondary/update-primary", &json!({"update_primary_addrs": ["127.0.0.1:1"]}));
    wait_until("the link reports an error", TIMEOUT, || status(a)["last_error"].to_string().contains("127.0.0.1:1"));
    replication_put(a, root, "secondary/update-primary", &json!({"update_primary_addrs": format!("127.0.0.1:{}", b.port + 1)}));
    wait_for_streaming(a);
    put(a, root, "through", "through");
    assert_eq!((read(a, root, "through"), read(b, &tester, "through")), (Some("through".into()), Some("through".into())));
}

/// The operator specifies the URL of the node that is active at that time.
#[test]
fn a_secondary_finds_the_next_active_node_after_a_failover_of_the_primary() {
    let folder = tempfile::tempdir().unwrap();
    let (first, second) = (Cluster::start(folder.path(), "first", 3), Cluster::start(folder.path(), "second", 1));
    let (before, root, b) = (first.active_index(), first.root.as_str(), &second.nodes[0]);
    let named = format!("https://127.0.0.1:{}/", first.nodes[before].port + 1);
    first.nodes[before].put_ok("sys/mounts/shared", root, &json!({"type": "kv"}));
    replication_put(&first.nodes[before], root, "primary/enable", &json!({ "primary_cluster_addr": named }));
    wait_for_role(&first.nodes[before], "primary");
    replication_put(b, &second.root, "secondary/enable", &json!({ "token": activation_token(&first.nodes[before], root, "second") }));
    wait_for_streaming(b);
    first.nodes[before].put_ok("sys/step-down", root, &json!({}));
    wait_until("another node is active", TIMEOUT, || first.active_index() != before);
    put(first.active(), root, "after", "after");
    wait_until_equal(first.active(), b);
    wait_for_streaming(b);
}

/// The primary's site fails, its secondary is promoted, and the site returns.
#[test]
fn a_returning_primary_is_fenced_and_becomes_a_secondary() {
    let folder = tempfile::tempdir().unwrap();
    let [mut first, mut second] = Set::new(folder.path()).secondary("second").start();
    let (keys, root) = (first.keys.clone(), first.root.clone());
    let tester = second.token.clone();
    second.nodes[0].kill();
    put(&first.nodes[0], &root, "stale", "not replicated");
    first.nodes[0].kill();
    second.restart(0, &keys);
    let b = &second.nodes[0];
    wait_until("it serves", TIMEOUT, || b.health() == 200);
    let response = replication_put(b, &tester, "secondary/promote", &json!({}));
    assert!(response["warnings"].to_string().contains("Could not notify the old primary"), "{response}");
    wait_for_role(b, "primary");
    put(b, &tester, "fresh", "fresh");
    wait_until("the new primary reports that it cannot reach the old one", TIMEOUT, || {
        status(b)["replaced_primaries"][0]["last_error"].is_string()
    });

    first.restart(0, &keys);
    let (a, root) = (&first.nodes[0], root.as_str());
    // The old primary accepts no shared write first: its first one waits for the fencing.
    wait_until("the old primary rejects writes", TIMEOUT, || {
        let (code, response) = a.put("shared/late", root, &json!({"v": "late"})).unwrap_or_default();
        assert!(code == 0 || code >= 400, "{code} {response}");
        response.to_string().contains("generation 2")
    });
    assert_eq!(status(a)["fenced_by_generation"], 2);
    let (code, response) = a.put("shared/x", root, &json!({"v": "x"})).unwrap();
    assert!(code == 503 && response.to_string().contains("generation 2"), "{code} {response}");
    assert_eq!(status(a)["successor_api_addr"], format!("http://127.0.0.1:{}", b.port));
    assert_eq!(read(a, root, "old").as_deref(), Some("old"));
    check_error(a, root, "primary/secondary-token", &json!({"id": "fourth"}), "generation 2 took over");
    wait_until("the new primary reports the old one as fenced", TIMEOUT, || status(b)["replaced_primaries"][0]["knows"] == true);

    replication_put(a, root, "primary/demote", &json!({}));
    wait_for_role(a, "secondary");
    replication_put(a, root, "secondary/update-primary", &json!({ "token": activation_token(b, &tester, "first") }));
    wait_for_streaming(a);
    wait_until_equal(a, b);
    assert_eq!((read(a, root, "stale"), read(a, root, "fresh").as_deref()), (None, Some("fresh")));
    wait_until("the new primary no longer reports the old one", TIMEOUT, || status(b)["replaced_primaries"].is_null());
}

/// No operator demotes the primary first. All acknowledged writes are replicated, and the old primary accepts no more.
#[test]
fn promoting_a_connected_secondary_under_load_loses_no_write_and_leaves_one_primary() {
    let folder = tempfile::tempdir().unwrap();
    let [first, second] = Set::new(folder.path()).secondary("second").start();
    let (a, b, root) = (&first.nodes[0], &second.nodes[0], first.root.as_str());
    let tester = second.token.clone();
    let written = write_during(a, root, || {
        // On a busy machine, the secondary may not catch up with the writer in time.
        wait_until("the secondary is promoted", TIMEOUT, || {
            b.put(&format!("{API}/secondary/promote"), &tester, &json!({})).is_some_and(|(code, _)| code < 300)
        });
        wait_for_role(b, "primary");
        std::thread::sleep(Duration::from_millis(200));
    });
    let lost: Vec<&String> = written.iter().filter(|name| read(b, &tester, name).as_deref() != Some(name.as_str())).collect();
    assert!(lost.is_empty(), "lost: {lost:?}");
    assert_eq!(status(a)["fenced_by_generation"], 2);
}

#[test]
fn a_revoked_secondary_can_reconnect_and_a_disabled_one_starts_with_a_wipe() {
    let folder = tempfile::tempdir().unwrap();
    let (first, second) = (start_primary(folder.path()), Cluster::start(folder.path(), "second", 1));
    let (a, b, root) = (&first.nodes[0], &second.nodes[0], first.root.as_str());
    // Invalid tokens don't wipe the cluster.
    b.put_ok("sys/mounts/mine", &second.root, &json!({"type": "kv"}));
    let short = replication_put(a, root, "primary/secondary-token", &json!({"id": "short", "ttl": "1s"}));
    std::thread::sleep(Duration::from_millis(1500));
    let spent = short["wrap_info"]["token"].clone();
    let nowhere = json!({"token": "hvs.x", "primary_api_addr": "http://127.0.0.1:1"});
    check_error(b, &second.root, "secondary/enable", &json!({ "token": spent }), "not valid or does not exist");
    check_error(b, &second.root, "secondary/enable", &json!({"token": "garbage"}), "supply primary_api_addr");
    check_error(b, &second.root, "secondary/enable", &json!({"token": "eyJ.x.y"}), "invalid activation token");
    check_error(b, &second.root, "secondary/enable", &nowhere, "http://127.0.0.1:1: ");
    assert_eq!(b.get("sys/mounts/mine", &second.root).unwrap().0, 200);

    let tester = activate(a, root, &second, "second");
    replication_put(a, root, "primary/revoke-secondary", &json!({"id": "second"}));
    wait_until("the secondary is disconnected", TIMEOUT, || status(b)["last_error"].to_string().contains("was revoked"));
    // A new secondary with the same id doesn't make the old certificate valid.
    let token = activation_token(a, root, "second");
    put(a, root, "after", "after");
    let (code, response) = b.put("shared/x", &tester, &json!({"v": "x"})).unwrap();
    assert!(code == 503 && response.to_string().contains("was revoked"), "{code} {response}");
    assert_eq!((read(b, &tester, "after"), read(b, &tester, "old").as_deref()), (None, Some("old")));
    replication_put(b, &tester, "secondary/update-primary", &json!({ "token": token }));
    wait_for_streaming(b);
    wait_until_equal(a, b);
    assert_eq!(read(b, &tester, "after").as_deref(), Some("after"));

    replication_put(b, &tester, "secondary/disable", &json!({}));
    wait_for_role(b, "disabled");
    put(b, &tester, "own", "own");
    let token = activation_token(a, root, "new-id");
    check_error(b, &tester, "secondary/update-primary", &json!({ "token": token }), "use secondary/enable");
    replication_put(b, &tester, "secondary/enable", &json!({ "token": token }));
    wait_for_streaming(b);
    let tester = wait_for_login(b);
    wait_until_equal(a, b);
    assert_eq!(read(b, &tester, "own"), None);
    replication_put(a, root, "primary/disable", &json!({}));
    wait_for_role(a, "disabled");
    put(a, root, "alone", "alone");
}

#[test]
fn a_conflicting_local_mount_is_reported_until_it_is_disabled() {
    let folder = tempfile::tempdir().unwrap();
    let [first, second] = Set::new(folder.path()).secondary("second").start();
    let (a, b, root) = (&first.nodes[0], &second.nodes[0], first.root.as_str());
    let tester = second.token.clone();
    let (code, response) = b.put("sys/mounts/shared", &tester, &json!({"type": "kv", "local": true})).unwrap();
    assert!(code == 400 && response.to_string().contains("path is already in use at shared/"), "{code} {response}");
    b.put_ok("sys/mounts/both", &tester, &json!({"type": "kv", "local": true}));
    b.put_ok("both/x", &tester, &json!({"v": "local"}));
    a.put_ok("sys/mounts/both", root, &json!({"type": "kv"}));
    a.put_ok("both/x", root, &json!({"v": "shared"}));
    wait_until("the conflict is reported", TIMEOUT, || status(b)["mount_clashes"] == json!(["both/"]));
    assert!(status(b)["state_reason"].as_str().unwrap().contains("a local (non-replicated) mount already exists"));
    assert_eq!(b.get("both/x", &tester).unwrap().1["data"]["v"], "local");
    b.call("DELETE", "sys/mounts/both", &tester, None).unwrap();
    wait_until("the shared mount is served", TIMEOUT, || {
        b.get("both/x", &tester).is_some_and(|(_, response)| response["data"]["v"] == "shared")
    });
    assert!(status(b).get("mount_clashes").is_none());
    // Nested paths conflict too.
    b.put_ok("sys/mounts/team/here", &tester, &json!({"type": "kv", "local": true}));
    a.put_ok("sys/mounts/team", root, &json!({"type": "kv"}));
    wait_until("the conflict of nested paths is reported", TIMEOUT, || status(b)["mount_clashes"] == json!(["team/here/"]));
    a.call("DELETE", "sys/mounts/team", root, None).unwrap();
    wait_until("no conflict is reported", TIMEOUT, || status(b).get("mount_clashes").is_none());
    wait_until_equal(a, b);
}

#[test]
fn the_secondary_uses_the_unseal_keys_of_the_primary() {
    let folder = tempfile::tempdir().unwrap();
    let [first, mut second] = Set::new(folder.path()).secondary("second").start();
    let (a, root) = (&first.nodes[0], first.root.as_str());
    let tester = second.token.clone();
    let b = &second.nodes[0];
    assert_eq!(b.put("sys/rotate", &tester, &json!({})).unwrap().0, 400);
    assert_eq!(b.put("sys/rekey/init", &tester, &json!({"secret_shares": 1, "secret_threshold": 1})).unwrap().0, 400);
    a.put_ok("sys/rotate", root, &json!({}));
    put(a, root, "rotated", "rotated");
    wait_until("the secondary reads what the new key encrypts", TIMEOUT, || read(b, &tester, "rotated").is_some());
    let begun = a.put_ok("sys/rekey/init", root, &json!({"secret_shares": 1, "secret_threshold": 1}));
    let mut done = Value::Null;
    for key in &first.keys {
        done = a.put_ok("sys/rekey/update", root, &json!({ "key": key, "nonce": begun["nonce"] }));
    }
    let keys = vec![done["keys_base64"][0].as_str().expect("a new share").to_owned()];
    wait_until_equal(a, b);
    second.nodes[0].kill();
    second.restart(0, &keys);
    wait_for_streaming(&second.nodes[0]);

    // Seal each cluster in turn. The other continues within its role.
    let b = &second.nodes[0];
    a.put_ok("sys/seal", root, &json!({}));
    wait_until("the link is down", TIMEOUT, || status(b)["connection_state"] == "transient_failure");
    assert_eq!((read(b, &tester, "old").as_deref(), login(b).is_some()), (Some("old"), true));
    std::thread::sleep(Duration::from_millis(300));
    assert!(status(b)["lag_seconds"].as_f64().unwrap() > 0.2, "{}", status(b));
    a.unseal(&keys);
    wait_for_streaming(b);
    b.put_ok("sys/seal", &tester, &json!({}));
    wait_until("the primary reports the disconnected secondary", TIMEOUT, || {
        status(a)["secondaries"][0]["connection_status"] == "disconnected"
    });
    put(a, root, "missed", "missed");
    assert_eq!(status(a)["secondaries"][0]["lag_records"], 1, "{}", status(a));
    b.unseal(&keys);
    wait_for_streaming(b);
    wait_until_equal(a, b);
}

#[test]
fn a_secondary_reads_its_forwarded_writes_immediately() {
    let folder = tempfile::tempdir().unwrap();
    let [first, second] = Set::new(folder.path()).secondary("second").start();
    let (a, b) = (&first.nodes[0], &second.nodes[0]);
    let tester = second.token.clone();
    std::thread::scope(|scope| {
        for thread in 0..8 {
            let (b, tester) = (&b, tester.as_str());
            scope.spawn(move || {
                for n in 0..25 {
                    let name = format!("{thread}-{n}");
                    put(b, tester, &name, &name);
                    assert_eq!(read(b, tester, &name), Some(name));
                }
            });
        }
    });
    wait_until_equal(a, b);
}

/// After each crash during the initial sync, the sync starts again. The secondary serves only complete data.
#[test]
fn a_crash_during_the_initial_sync_never_exposes_partial_data() {
    let folder = tempfile::tempdir().unwrap();
    let first = start_primary(folder.path());
    let (a, root) = (&first.nodes[0], first.root.as_str());
    for n in 0..300 {
        put(a, root, &format!("k{n}"), &"x".repeat(4000));
    }
    let mut second = Cluster::start(folder.path(), "second", 1);
    let token = activation_token(a, root, "second");
    replication_put(&second.nodes[0], &second.root, "secondary/enable", &json!({ "token": token }));
    for pause in [0, 30, 80] {
        std::thread::sleep(Duration::from_millis(pause));
        second.nodes[0].kill();
        second.nodes[0].start();
        for key in &first.keys {
            second.nodes[0].put("sys/unseal", "", &json!({ "key": key }));
        }
    }
    let b = &second.nodes[0];
    let tester = wait_for_login(b);
    let (_, response) = b.call("LIST", "shared/", &tester, None).unwrap();
    assert_eq!(response["data"]["keys"].as_array().map(Vec::len), Some(301), "{response}");
    wait_until_equal(a, b);
}

/// A demotion replicates all acknowledged writes first, so the secondary that is promoted next has them.
#[test]
fn swapping_roles_under_load_loses_no_acknowledged_write() {
    let folder = tempfile::tempdir().unwrap();
    let [first, second] = Set::new(folder.path()).secondary("second").start();
    let (a, b, root) = (&first.nodes[0], &second.nodes[0], first.root.as_str());
    let tester = second.token.clone();
    let written = write_during(a, root, || drop(replication_put(a, root, "primary/demote", &json!({}))));
    replication_put(b, &tester, "secondary/promote", &json!({}));
    wait_for_role(b, "primary");
    let lost: Vec<&String> = written.iter().filter(|name| read(b, &tester, name).as_deref() != Some(name.as_str())).collect();
    assert!(lost.is_empty(), "lost: {lost:?}");
}

/// During a planned switch, writes to both sites wait for the new primary, so clients need no retry.
#[test]
fn writes_wait_until_a_planned_switch_of_sites_is_complete() {
    let folder = tempfile::tempdir().unwrap();
    let [first, second] = Set::new(folder.path()).secondary("second").start();
    let (a, b, root) = (&first.nodes[0], &second.nodes[0], first.root.as_str());
    let tester = second.token.clone();
    replication_put(a, root, "primary/demote", &json!({}));
    wait_for_role(a, "secondary");
    std::thread::scope(|scope| {
        let write = |node: &'static str, to: &Node, token: &str| to.put(&format!("shared/{node}"), token, &json!({ "v": node })).unwrap();
        let ours = tester.as_str();
        let waiting = [scope.spawn(move || write("old", a, root)), scope.spawn(move || write("new", b, ours))];
        std::thread::sleep(Duration::from_millis(500));
        replication_put(b, &tester, "secondary/promote", &json!({}));
        wait_for_role(b, "primary");
        replication_put(a, root, "secondary/update-primary", &json!({ "token": activation_token(b, &tester, "first") }));
        for response in waiting.map(|waiting| waiting.join().unwrap()) {
            assert!(response.0 < 300, "{response:?}");
        }
    });
    assert_eq!((read(b, &tester, "old").as_deref(), read(b, &tester, "new").as_deref()), (Some("old"), Some("new")));
}

/// Checks the fields that tools parse, with their types. Milliseconds and epochs are texts.
#[track_caller]
fn has_fields(status_data: &Value, text_fields: &[&str], number_fields: &[&str], array_fields: &[&str]) {
    let missing = |names: &[&str], is: fn(&Value) -> bool| -> Vec<String> {
        names.iter().filter(|name| !is(&status_data[**name])).map(|name| (*name).to_owned()).collect()
    };
    let invalid =
        [missing(text_fields, Value::is_string), missing(number_fields, Value::is_number), missing(array_fields, Value::is_array)].concat();
    assert!(invalid.is_empty(), "{invalid:?} in {status_data:#}");
}

/// Covers all states from the first connection to a promotion without one.
#[test]
fn both_sides_report_their_state_and_a_promotion_reports_possible_losses() {
    const BOTH: &[&str] =
        &["mode", "state", "cluster_id", "merkle_root", "primary_cluster_addr", "last_corruption_check_epoch", "last_reindex_epoch"];
    const PEER: &[&str] = &[
        "api_address",
        "cluster_address",
        "connection_status",
        "last_heartbeat",
        "last_heartbeat_duration_ms",
        "clock_skew_ms",
        "replication_primary_canary_age_ms",
    ];
    let folder = tempfile::tempdir().unwrap();
    let [mut first, second] = Set::new(folder.path()).secondary("second").start();
    let tester = second.token.clone();
    let b = &second.nodes[0];
    wait_until_equal(&first.nodes[0], b);
    wait_until("the secondary is up to date", TIMEOUT, || status(b)["lag_seconds"] == 0.0);
    wait_until("the primary reports that too", TIMEOUT, || status(&first.nodes[0])["secondaries"][0]["lag_seconds"] == 0.0);
    let (primary_status, secondary_status) = (status(&first.nodes[0]), status(b));
    has_fields(
        &primary_status,
        BOTH,
        &["last_performance_wal", "last_wal", "ssct_generation_counter"],
        &["known_secondaries", "secondaries"],
    );
    has_fields(&primary_status["secondaries"][0], &[PEER, &["node_id"]].concat(), &["lag_records", "lag_seconds"], &[]);
    let texts = [BOTH, &["connection_state", "secondary_id", "last_start"]].concat();
    has_fields(&secondary_status, &texts, &["last_remote_wal", "ssct_generation_counter"], &["known_primary_cluster_addrs", "primaries"]);
    has_fields(&secondary_status["primaries"][0], PEER, &["lag_records", "lag_seconds"], &[]);
    assert_eq!((&primary_status["corrupted_merkle_tree"], &secondary_status["corrupted_merkle_tree"]), (&json!(false), &json!(false)));

    first.nodes[0].kill();
    wait_until("the secondary reports the lost connection", TIMEOUT, || status(b)["connection_state"] == "transient_failure");
    let alone = status(b);
    assert_eq!((&alone["state"], &alone["primaries"][0]["connection_status"]), (&json!("idle"), &json!("disconnected")));
    assert!(alone["state_reason"].is_string() && alone["lag_seconds"].is_number(), "{alone}");
    assert_eq!(
        (&alone["merkle_root"], &alone["last_remote_wal"]),
        (&secondary_status["merkle_root"], &secondary_status["last_remote_wal"])
    );
    let response = replication_put(b, &tester, "secondary/promote", &json!({}));
    assert!(response["warnings"].to_string().contains("The primary was unreachable. This cluster was last in sync"), "{response}");
    wait_for_role(b, "primary");
    let promotion = status(b)["promotion"].clone();
    assert_eq!((&promotion["connected"], &promotion["wal"]), (&json!(false), &secondary_status["last_remote_wal"]));
    assert!(promotion["lag_seconds"].is_number(), "{promotion}");
}
