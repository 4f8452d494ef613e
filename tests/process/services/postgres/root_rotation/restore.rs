//! A restore locks neither its own cluster nor the source of the snapshot out of a database.

use std::path::Path;

use serde_json::json;

use super::DATABASE;
use super::on_request::{ROTATE, check_login, start_database};
use crate::support::manual::shows;
use crate::support::portable::{lookup, token_in};
use crate::support::roles::TIMEOUT;
use crate::support::root_rotation::{LAST, read};
use coffer_testkit::cluster::database::new_user;
use coffer_testkit::cluster::{Cluster, Set};
use coffer_testkit::wait_until;

#[track_caller]
fn snapshot(cluster: &Cluster, args: &[&str], file: &Path, expected_code: i32) -> String {
    let args = [&["operator", "raft", "snapshot"], args, &[file.to_str().unwrap()]].concat();
    let (code, output) = cluster.active().coffer(&args, &[("VAULT_TOKEN", &cluster.root)]);
    assert_eq!(code, expected_code, "{output}");
    output
}

#[test]
fn a_restore_keeps_newer_passwords_or_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let [empty, backup] = ["empty", "backup"].map(|name| folder.path().join(name));
    let [first, second] = Set::new(folder.path()).secondary("second").start();
    snapshot(&first, &["save"], &empty, 0);
    let (node, root, server) = (first.active(), &first.root, start_database(&second));
    server.sql_as("manager", "first", "CREATE ROLE app LOGIN").unwrap();
    node.put_ok("database/static-roles/fixed", root, &json!({"db_name": "pg", "username": "app", "rotation_period": "24h"}));
    snapshot(&first, &["save"], &backup, 0);
    node.put_ok("sys/rotate", root, &json!({}));
    for path in [ROTATE, "database/rotate-role/fixed"] {
        node.put_ok(path, root, &json!({"force": true}));
    }
    node.must("DELETE", "database/roles/app", root, &json!({})).unwrap();

    assert!(snapshot(&first, &["restore"], &empty, 2).contains("only copy of the rotated credentials of database/config/pg"));
    assert!(snapshot(&first, &["restore"], &backup, 0).contains(DATABASE));
    for cluster in [&first, &second] {
        let (node, token) = (cluster.active(), &cluster.token);
        wait_until("the role is restored", TIMEOUT, || matches!(node.get("database/creds/app", token), Some((200, _))));
        server.sql_as("app", read(node, token, "database/static-creds/fixed", "password").as_str().unwrap(), "SELECT 1").unwrap();
    }
    check_login(node, root);
}

#[test]
fn a_restore_keeps_the_newer_password_of_a_mount_that_the_history_retains() {
    let folder = tempfile::tempdir().unwrap();
    let backup = folder.path().join("backup");
    let cluster = Cluster::start(folder.path(), "first", 1);
    let (node, root, _server) = (cluster.active(), &cluster.root, start_database(&cluster));
    node.put_ok("sys/config/history", root, &json!({"retention": "72h"}));
    snapshot(&cluster, &["save"], &backup, 0);
    node.put_ok(ROTATE, root, &json!({}));
    node.must("DELETE", "sys/mounts/database", root, &json!({})).unwrap();
    assert!(snapshot(&cluster, &["restore"], &backup, 0).contains(DATABASE));
    wait_until("the mount is restored", TIMEOUT, || matches!(node.get("database/creds/app", root), Some((200, _))));
}

#[test]
fn copies_rotate_nothing_and_a_held_one_revokes_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let backup = folder.path().join("backup");
    let [mut source, rehearsal, recovery] = ["source", "rehearsal", "recovery"].map(|name| Cluster::start(folder.path(), name, 1));
    let (root, server) = (&source.root.clone(), start_database(&source));
    let revocation = json!({"lease_id": new_user(source.active(), root)[0], "sync": true});
    source.active().put_ok(DATABASE, root, &json!({"rotation_period": 15}));
    snapshot(&source, &["save"], &backup, 0);
    source.nodes[0].kill();
    for (copy, args) in [(&rehearsal, &["restore", "-force", "-hold"][..]), (&recovery, &["restore", "-force"])] {
        assert!(snapshot(copy, args, &backup, 0).contains("sys/hold"));
        let node = &copy.nodes[0];
        wait_until("the node is sealed", TIMEOUT, || node.health() == 503);
        node.unseal(&source.keys);
        wait_until("the rotation is overdue", TIMEOUT, || node.metric("coffer_root_rotation_delay_seconds") > Some(3.0));
        wait_until("the hold is reported", TIMEOUT, || node.metric("coffer_rotations_held") == Some(1.0));
        server.sql_as("manager", "first", "SELECT 1").unwrap();
    }
    for (path, body) in [(ROTATE, &json!({})), ("sys/leases/revoke", &revocation)] {
        assert!(rehearsal.active().must("PUT", path, root, body).unwrap_err().to_string().contains("held after a restore"));
    }
    assert_eq!(server.user_count(), 1);
    let node = recovery.active();
    node.put_ok("sys/leases/revoke", root, &revocation);
    assert_eq!(server.user_count(), 0);
    node.must("DELETE", "sys/hold", root, &json!({})).unwrap();
    wait_until("the password is rotated", TIMEOUT, || read(node, root, DATABASE, LAST).is_string());
    check_login(node, root);
}

#[test]
fn a_restore_forgets_no_database_user_and_can_be_undone() {
    let folder = tempfile::tempdir().unwrap();
    let [empty, backup] = ["empty", "backup"].map(|name| folder.path().join(name));
    let cluster = Cluster::start(folder.path(), "first", 1);
    snapshot(&cluster, &["save"], &empty, 0);
    let (root, server) = (&cluster.root, start_database(&cluster));
    let [revoked, ..] = new_user(cluster.active(), root);
    snapshot(&cluster, &["save"], &backup, 0);
    cluster.active().put_ok("sys/leases/revoke", root, &json!({"lease_id": revoked}));
    let newer_token = token_in(&cluster.active().put_ok("auth/token/create", root, &json!({})));
    let [newer, ..] = new_user(cluster.active(), &newer_token);
    let lease_status = |id: &str| cluster.active().put("sys/leases/lookup", root, &json!({"lease_id": id})).unwrap().0;

    let output = snapshot(&cluster, &["restore"], &backup, 0);
    assert!(shows(&output, "1 newer token(s) are revoked … 1 newer lease(s) stay"), "{output}");
    let accessors =
        || cluster.active().call("LIST", "auth/token/accessors", root, None).unwrap().1["data"]["keys"].as_array().map(Vec::len);
    wait_until("the newer token has ended", TIMEOUT, || accessors() == Some(1));
    assert_eq!(([lease_status(&revoked), lease_status(&newer)], server.user_count()), ([400, 200], 1));

    let replaced = output.split_whitespace().rfind(|word| word.contains("before-restore-")).unwrap();
    snapshot(&cluster, &["restore", "-exact"], Path::new(replaced), 0);
    assert_eq!(lookup(cluster.active(), &newer_token).0, 200);

    assert!(!snapshot(&cluster, &["restore", "-skip-snapshot"], &empty, 0).contains("before-restore-"));
    wait_until("the user of the removed mount is deleted", TIMEOUT, || server.user_count() == 0);
}

#[test]
fn a_copy_holds_the_expiry_of_the_snapshots_leases_by_default() {
    let folder = tempfile::tempdir().unwrap();
    let backup = folder.path().join("backup");
    let [mut source, copy] = ["source", "copy"].map(|name| Cluster::start(folder.path(), name, 1));
    let (root, server) = (&source.root.clone(), start_database(&source));
    let [lease_id, ..] = new_user(source.active(), root);
    source.active().put_ok("sys/leases/renew", root, &json!({"lease_id": lease_id, "increment": 4}));
    snapshot(&source, &["save"], &backup, 0);
    source.nodes[0].kill();
    assert!(snapshot(&copy, &["restore", "-force"], &backup, 0).contains("sys/hold"));
    wait_until("the node is sealed", TIMEOUT, || copy.nodes[0].health() == 503);
    copy.nodes[0].unseal(&source.keys);

    let node = copy.active();
    let [own, ..] = new_user(node, root);
    node.put_ok("sys/leases/renew", root, &json!({"lease_id": own, "increment": 5}));
    wait_until("the copy's own lease expires", TIMEOUT, || {
        node.put("sys/leases/lookup", root, &json!({"lease_id": own})).unwrap().0 == 400
    });
    assert_eq!(server.user_count(), 1);
    let (_, health) = node.coffer(&["health", "-format=json"], &[("VAULT_TOKEN", root)]);
    assert!(health.contains("critical") && health.contains("sys/hold"), "{health}");
    node.must("DELETE", "sys/hold", root, &json!({})).unwrap();
    wait_until("the held lease expires", TIMEOUT, || server.user_count() == 0);
}
