//! DR replication: the secondary rejects all clients until it is promoted, and then has all data, tokens and leases of its primary.

use std::path::Path;

use serde_json::{Value, json};

use crate::support::dr::{operation_token, run};
use crate::support::roles::{TIMEOUT, put, read};
use coffer_testkit::cluster::dr::{DR, activation_token, add_dr_secondary, status, wait_until_equal};
use coffer_testkit::cluster::{Cluster, Node, performance};
use coffer_testkit::wait_until;

/// Checks that a call fails with this status and error.
#[track_caller]
fn check_error(node: &Node, token: &str, path: &str, body: &Value, (status, words): (u16, &str)) {
    let (code, response) = node.put(path, token, body).expect("a response");
    assert!(code == status && response["errors"].to_string().contains(words), "{path}: expected {status} {words:?}, got {code} {response}");
}

/// Returns the index of a DR secondary's active node.
fn active(cluster: &Cluster) -> usize {
    let mut active = None;
    wait_until("a node leads", TIMEOUT, || {
        let leads = |node: &Node| node.is_running() && node.get("sys/leader", "").is_some_and(|(_, leader)| leader["is_self"] == true);
        active = cluster.nodes.iter().position(leads);
        active.is_some()
    });
    active.unwrap()
}

/// A performance primary of one node, with data that only DR replication copies.
struct PrimaryWithData {
    cluster: Cluster,
    client: String,
    short: String,
}

fn site(folder: &Path) -> PrimaryWithData {
    let cluster = performance::start_primary(folder);
    let (node, root) = (&cluster.nodes[0], cluster.root.as_str());
    node.put_ok("sys/mounts/here", root, &json!({"type": "kv", "local": true}));
    node.put_ok("here/note", root, &json!({"v": "local"}));
    node.put_ok("sys/auth/here", root, &json!({"type": "userpass", "local": true}));
    node.put_ok("auth/here/users/eve", root, &json!({"password": "changeme", "policies": "superuser"}));
    let login = node.put_ok("auth/here/login/eve", "", &json!({"password": "changeme"}));
    let client = login["auth"]["client_token"].as_str().unwrap().to_owned();
    node.put_ok("cubbyhole/mine", &client, &json!({"v": "secret"}));
    let short = node.put_ok("auth/token/create", root, &json!({"ttl": "20s", "policies": "superuser", "no_parent": true}));
    PrimaryWithData { cluster, client, short: short["auth"]["client_token"].as_str().unwrap().to_owned() }
}

#[test]
fn a_dr_secondary_has_all_data_and_rejects_clients() {
    let folder = tempfile::tempdir().unwrap();
    let PrimaryWithData { cluster: first, client, .. } = site(folder.path());
    let mut second = Cluster::start(folder.path(), "second", 3);
    let (a, root) = (&first.nodes[0], first.root.as_str());
    add_dr_secondary(a, root, &second, "copy");
    put(a, root, "new", "new");
    wait_until_equal(a, &second.nodes[active(&second)]);
    for node in &second.nodes {
        for path in ["shared/new", "sys/mounts", "auth/token/lookup-self"] {
            let (code, response) = node.get(path, &client).unwrap();
            assert_eq!((code, &response["errors"][0]), (400, &json!("path disabled in replication DR secondary mode")), "{path}");
        }
        let health = node.get("sys/health", "").unwrap().1;
        assert_eq!((&health["replication_dr_mode"], &health["replication_performance_mode"]), (&json!("secondary"), &json!("disabled")));
    }

    // Another node takes over, and the killed one returns with the unseal keys of the primary.
    let killed = active(&second);
    second.nodes[killed].kill();
    wait_until("another node streams", TIMEOUT, || {
        second.nodes.iter().any(|node| node.is_running() && node.health() == 472 && status(node)["state"] == "stream-wals")
    });
    put(a, root, "later", "later");
    second.restart(killed, &first.keys);
    wait_until("the killed node is a DR secondary again", TIMEOUT, || second.nodes[killed].health() == 472);
    wait_until_equal(a, &second.nodes[killed]);
    let secondary = &status(a)["secondaries"][0];
    assert_eq!((&secondary["node_id"], &secondary["connection_status"]), (&json!("copy"), &json!("connected")), "{secondary}");
    manage_nodes(&mut second, &first.keys);
}

/// Membership commands work on a DR secondary with a DR token.
fn manage_nodes(cluster: &mut Cluster, keys: &[String]) {
    let lost = (active(cluster) + 1) % 3;
    let remaining = (lost + 1) % 3;
    let lost_name = cluster.nodes[lost].name.clone();
    let dr_token = format!("-dr-token={}", operation_token(&cluster.nodes[remaining], keys));
    cluster.nodes[lost].kill();
    let node = &cluster.nodes[remaining];
    let raft = |args: &[&str]| run(node, &[&["operator", "raft"][..], args, &[dr_token.as_str()]].concat());
    assert!(raft(&["list-peers"]).contains(&lost_name));
    assert!(raft(&["autopilot", "state"]).starts_with("Healthy:"));
    raft(&["autopilot", "set-config", "-min-quorum=2"]);
    assert!(raft(&["autopilot", "get-config", "-format=json"]).contains("\"min_quorum\": 2"));
    let file = node.folder().join("copy.snap").display().to_string();
    run(node, &["operator", "raft", "snapshot", "save", &dr_token, &file]);
    run(node, &["operator", "raft", "remove-peer", &dr_token, &lost_name]);
    wait_until("the lost node is removed", TIMEOUT, || !raft(&["list-peers"]).contains(&lost_name));
    let (code, output) = node.coffer(&["operator", "raft", "list-peers", "-dr-token=hvs.wrong"], &[]);
    assert!(code != 0 && output.contains("dr_operation_token is invalid"), "{output}");
    let (code, output) =
        node.coffer(&["operator", "raft", "snapshot", "restore", &file], &[("VAULT_TOKEN", dr_token.trim_start_matches("-dr-token="))]);
    assert!(code != 0 && output.contains("path disabled in replication DR secondary mode"), "{output}");
}

#[test]
fn a_promoted_dr_secondary_replaces_the_lost_cluster() {
    let folder = tempfile::tempdir().unwrap();
    let PrimaryWithData { cluster: mut first, client, short } = site(folder.path());
    let (second, third) = (Cluster::start(folder.path(), "second", 1), Cluster::start(folder.path(), "third", 1));
    let (keys, root) = (first.keys.clone(), first.root.clone());
    let (b, c) = (&second.nodes[0], &third.nodes[0]);
    add_dr_secondary(&first.nodes[0], &root, &second, "copy");
    let tester = performance::activate(&first.nodes[0], &root, &third, "third");
    put(&first.nodes[0], &root, "new", "new");
    wait_until_equal(&first.nodes[0], b);
    performance::wait_until_equal(&first.nodes[0], c);
    let position = performance::status(c)["last_remote_wal"].as_u64().unwrap();

    first.nodes[0].kill();
    let token = operation_token(b, &keys);
    let promote = format!("{DR}/secondary/promote");
    check_error(b, "", &promote, &json!({}), (400, "missing dr_operation_token"));
    check_error(b, "", &promote, &json!({"dr_operation_token": "hvs.wrong"}), (403, "dr_operation_token is invalid"));
    let dry = b.put_ok(&promote, "", &json!({"dr_operation_token": token, "dry_run": true}));
    assert_eq!((&dry["data"]["dry_run"], b.health()), (&json!(true), 472));
    b.put_ok(&promote, "", &json!({ "dr_operation_token": token }));
    wait_until("the promoted cluster serves", TIMEOUT, || b.health() == 200);
    assert_eq!((&status(b)["mode"], &performance::status(b)["mode"]), (&json!("primary"), &json!("primary")));

    // Tokens, cubbyholes, local data and logins still work.
    assert_eq!(read(b, &client, "new").as_deref(), Some("new"));
    assert_eq!(b.get("cubbyhole/mine", &client).unwrap().1["data"]["v"], "secret");
    assert_eq!(b.get("here/note", &client).unwrap().1["data"]["v"], "local");
    assert_eq!(b.put("auth/here/login/eve", "", &json!({"password": "changeme"})).unwrap().0, 200);
    b.put_ok("auth/token/renew-self", &client, &json!({}));
    wait_until("the expired token is revoked", TIMEOUT, || b.get("auth/token/lookup-self", &short).unwrap().0 == 403);

    // The performance secondary follows from the same position.
    put(b, &root, "after", "after");
    wait_until("the performance secondary has the write", TIMEOUT, || read(c, &tester, "after").as_deref() == Some("after"));
    assert!(performance::status(c)["last_remote_wal"].as_u64() > Some(position));
    assert_eq!(b.metric("vault_logshipper_streamWALs_missing_guard").unwrap_or_default(), 0.0, "no Merkle comparison is necessary");
    c.put_ok("shared/forwarded", &tester, &json!({"v": "forwarded"}));
    assert_eq!(read(b, &root, "forwarded").as_deref(), Some("forwarded"));

    // The lost cluster returns, and is fenced.
    first.restart(0, &keys);
    let a = &first.nodes[0];
    wait_until("the old primary learns that it was replaced", TIMEOUT, || status(a)["fenced_by_generation"] == 2);
    wait_until("the old primary rejects writes because of the promotion", TIMEOUT, || {
        let (code, response) = a.put("shared/late", &root, &json!({"v": "late"})).unwrap();
        assert_eq!(code, 503, "{response}");
        response.to_string().contains("took over")
    });
    assert_eq!(a.put("here/late", &root, &json!({"v": "late"})).unwrap().0, 503);
    a.put_ok(&format!("{DR}/primary/demote"), &root, &json!({}));
    wait_until("the cluster is demoted", TIMEOUT, || status(a)["mode"] == "secondary" && a.health() == 472);
    let update = json!({"token": activation_token(b, &root, "first"), "dr_operation_token": root});
    a.put_ok(&format!("{DR}/secondary/update-primary"), "", &update);
    wait_until("the old primary streams", TIMEOUT, || status(a)["state"] == "stream-wals");
    wait_until_equal(a, b);
}
