//! A restore locks neither its own cluster nor the source of the snapshot out of a database.

use std::path::Path;

use serde_json::json;

use super::DATABASE;
use super::on_request::{ROTATE, check_login, start_database};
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
