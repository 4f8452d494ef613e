//! Rotations that run without a request are in the audit log.

use std::fs;

use serde_json::{Value, json};

use super::DATABASE;
use super::on_request::start_database;
use crate::support::roles::TIMEOUT;
use crate::support::root_rotation::{LAST, read};
use coffer_testkit::cluster::Cluster;
use coffer_testkit::wait_until;

#[test]
fn scheduled_rotations_are_audited_with_their_outcome() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "rotation", 1);
    let (node, root, server) = (cluster.active(), &cluster.root, start_database(&cluster));
    let log = folder.path().join("audit.log");
    node.put_ok("sys/audit/file", root, &json!({"type": "file", "options": {"file_path": log}}));
    let wait_for_record = |kind: &str, path: &str, has_error: bool| {
        let matches = |record: Value| {
            let fields = [&record["auth"]["display_name"], &record["type"], &record["request"]["path"], &record["request"]["mount_type"]];
            fields == ["automatic-rotation", kind, path, "database"] && record["error"].is_string() == has_error
        };
        wait_until(&format!("the {kind} of {path} is audited"), TIMEOUT, || {
            fs::read_to_string(&log).unwrap().lines().flat_map(serde_json::from_str).any(matches)
        });
    };

    let role = "database/static-roles/fixed";
    server.sql_as("manager", "first", "CREATE ROLE app LOGIN").unwrap();
    node.put_ok(role, root, &json!({"db_name": "pg", "username": "app", "rotation_period": 5}));
    node.put_ok(DATABASE, root, &json!({"rotation_period": 5}));
    for path in [role, DATABASE] {
        wait_for_record("request", path, false);
        wait_for_record("response", path, false);
    }
    node.put_ok(DATABASE, root, &json!({"root_rotation_statements": "SELECT 1", "verify_connection": false}));
    wait_for_record("response", DATABASE, true);
}

#[test]
fn a_rotation_waits_for_an_audit_device() {
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(folder.path(), "rotation", 1);
    let (node, root, server) = (cluster.active(), &cluster.root, start_database(&cluster));
    let log = folder.path().join("audit.log");
    node.put_ok("sys/audit/file", root, &json!({"type": "file", "options": {"file_path": log}}));
    node.put_ok(DATABASE, root, &json!({"rotation_period": 10}));
    fs::remove_file(&log).unwrap();
    fs::create_dir(&log).unwrap();
    cluster.nodes[0].kill();
    cluster.nodes[0].start();
    let (node, root) = (&cluster.nodes[0], &cluster.root);
    for key in &cluster.keys {
        node.put_ok("sys/unseal", "", &json!({ "key": key }));
    }
    wait_until("the rotation is refused", TIMEOUT, || {
        fs::read_to_string(node.log_path()).unwrap().contains("has accepted the record of this rotation")
    });
    server.sql_as("manager", "first", "SELECT 1").unwrap();

    fs::remove_dir(&log).unwrap();
    wait_until("the password is rotated", 2 * TIMEOUT, || read(node, root, DATABASE, LAST).is_string());
}
