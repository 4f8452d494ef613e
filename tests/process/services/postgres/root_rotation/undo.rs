//! An undo and a static role never replace the last password that works.

use serde_json::json;

use super::DATABASE;
use super::on_request::{ROTATE, check_login, start_database};
use crate::support::manual::run_commands;
use crate::support::root_rotation::read;
use crate::support::sync_replication::check;
use crate::support::undo::{CONFIG, mark, read_at};
use coffer_testkit::Postgres;
use coffer_testkit::cluster::Cluster;

const ROLE: &str = "database/static-roles/app-user";
const CREDENTIALS: &str = "database/static-creds/app-user";

fn add_static_role(cluster: &Cluster, server: &Postgres) {
    server.sql_as("manager", "first", "CREATE ROLE app LOGIN; CREATE ROLE other LOGIN").unwrap();
    cluster.active().put_ok(ROLE, &cluster.root, &json!({"db_name": "pg", "username": "app", "rotation_period": "24h"}));
}

#[track_caller]
fn check_static_login(cluster: &Cluster, server: &Postgres) {
    server.sql_as("app", read(cluster.active(), &cluster.root, CREDENTIALS, "password").as_str().unwrap(), "SELECT 1").unwrap();
}

#[test]
fn an_undo_restores_the_settings_with_the_newest_rotated_passwords() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "first", 1);
    let (node, root, server) = (cluster.active(), &cluster.root, start_database(&cluster));
    add_static_role(&cluster, &server);
    node.put_ok(CONFIG, root, &json!({"retention": "72h"}));
    let from = mark();
    let commands = format!(
        "coffer write -f {ROTATE}
         coffer write -f database/rotate-role/app-user
         coffer write {ROLE} rotation_period=1h
         coffer write {DATABASE} allowed_roles=none
         coffer delete {ROLE}
         coffer delete {DATABASE}                                     # → only copy of its rotated credential
         coffer secrets disable database
         coffer undo -from={from}"
    );
    run_commands(folder.path(), &cluster, &commands);
    check_login(node, root);
    check_static_login(&cluster, &server);
    assert_eq!(read(node, root, ROLE, "rotation_period"), 86_400);
    check(read_at(node, root, &from, CREDENTIALS), 400, "only reads and listings");

    let commands = format!(
        "coffer write -f {ROTATE}
         coffer write {DATABASE} password=wrong verify_connection=false
         coffer undo -from={from}                                     # → Not undone completely
         coffer undo -from={from} -include-credentials={DATABASE}"
    );
    run_commands(folder.path(), &cluster, &commands);
    check_login(node, root);
}

#[test]
fn a_static_role_locks_out_neither_its_account_nor_a_connection() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "first", 1);
    let (node, root, server) = (cluster.active(), &cluster.root, start_database(&cluster));
    add_static_role(&cluster, &server);
    node.put_ok(ROLE, root, &json!({"rotation_statements": "ALTER ROLE other PASSWORD '{{password}}'"}));
    let error = node.must("PUT", "database/rotate-role/app-user", root, &json!({})).unwrap_err().to_string();
    assert!(error.contains("check that its statements change this account"), "{error}");
    check_static_login(&cluster, &server);

    let mut connection = read(node, root, DATABASE, "connection_details");
    connection["plugin_name"] = "postgresql-database-plugin".into();
    connection["username"] = "other".into();
    connection["password"] = "unchecked".into();
    connection["verify_connection"] = false.into();
    node.put_ok("database/config/second", root, &connection);
    let role = json!({"db_name": "pg", "username": "other", "rotation_period": "24h"});
    check(node.put("database/static-roles/other", root, &role), 400, "database/config/second logs in as");
}

#[test]
fn a_deleted_configuration_returns_with_its_rotated_password_without_a_history() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "first", 1);
    let _server = start_database(&cluster);
    let commands = format!(
        "coffer write -f {ROTATE}
         coffer delete {DATABASE}                 # → undelete=true
         coffer write {DATABASE} undelete=true"
    );
    run_commands(folder.path(), &cluster, &commands);
    check_login(cluster.active(), &cluster.root);
    check(cluster.active().put(DATABASE, &cluster.root, &json!({"undelete": true})), 400, "replaces no configuration");
}
