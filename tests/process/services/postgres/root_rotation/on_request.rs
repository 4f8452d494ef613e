//! `rotate-root` never drops the last password that works.

use serde_json::json;

use super::DATABASE;
use crate::support::roles::TIMEOUT;
use crate::support::root_rotation::{read, wait_for_rotation};
use crate::support::switchover::wait_until_healthy;
use crate::support::sync_replication::check;
use coffer_testkit::cluster::database::{new_user, set_up};
use coffer_testkit::cluster::{Cluster, Node, Set};
use coffer_testkit::{Postgres, wait_until};

pub const ROTATE: &str = "database/rotate-root/pg";

pub fn start_database(cluster: &Cluster) -> Postgres {
    let server = Postgres::start();
    server.create_manager();
    set_up(cluster.active(), &cluster.token, &server);
    server
}

/// Checks that the stored password works for a new connection.
#[track_caller]
pub fn check_login(node: &Node, token: &str) {
    node.put_ok("database/reset/pg", token, &json!({}));
    new_user(node, token);
}

fn rotation_error(cluster: &Cluster) -> String {
    cluster.active().must("PUT", ROTATE, &cluster.root, &json!({})).unwrap_err().to_string()
}

#[test]
fn a_rotation_without_a_secondary_needs_force() {
    let folder = tempfile::tempdir().unwrap();
    let [first, mut second] = Set::new(folder.path()).secondary("second").start();
    let server = start_database(&second);
    wait_until_healthy(first.active(), &first.root, "performance", 2);
    second.nodes[0].kill();
    let error = rotation_error(&first);
    assert!(error.contains("503") && error.contains("no secondary is in sync"), "{error}");
    server.sql_as("manager", "first", "SELECT 1").unwrap();
    first.active().put_ok(ROTATE, &first.root, &json!({"force": true}));
    server.sql_as("manager", "first", "SELECT 1").unwrap_err();
    check_login(first.active(), &first.root);
}

#[test]
fn wrong_statements_a_shared_account_and_a_repeated_configuration_lock_nothing_out() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "rotation", 1);
    let (node, root, server) = (cluster.active(), &cluster.root, start_database(&cluster));
    let url = format!("postgresql://{{{{username}}}}:{{{{password}}}}@127.0.0.1:{}/template1", server.port);
    let twin = json!({"plugin_name": "postgresql-database-plugin", "connection_url": url, "username": "manager", "password": "first"});
    node.put_ok("database/config/twin", root, &twin);
    assert!(rotation_error(&cluster).contains("the same account"));
    assert_eq!(node.put(DATABASE, root, &json!({"rotation_period": 60})).unwrap().0, 400);
    node.must("DELETE", "database/config/twin", root, &json!({})).unwrap();

    server.sql_as("manager", "first", "CREATE ROLE other").unwrap();
    node.put_ok(DATABASE, root, &json!({"root_rotation_statements": "ALTER ROLE other PASSWORD '{{password}}'"}));
    assert!(rotation_error(&cluster).contains("Both passwords are kept"));
    let last_error = || crate::support::root_rotation::read(node, root, DATABASE, "last_rotation_error");
    assert!(last_error().to_string().contains("Both passwords are kept"), "{}", last_error());
    check_login(node, root);

    node.put_ok(DATABASE, root, &json!({"root_rotation_statements": "ALTER ROLE \"{{username}}\" PASSWORD '{{password}} '"}));
    assert!(rotation_error(&cluster).contains("alone in its quotes"));
    check_login(node, root);

    node.put_ok(DATABASE, root, &json!({"root_rotation_statements": []}));
    node.put_ok(ROTATE, root, &json!({}));
    assert!(last_error().is_null(), "{}", last_error());
    let response = node.put_ok(DATABASE, root, &json!({"password": "first", "rotation_period": "24h", "verify_connection": false}));
    assert!(response["warnings"].to_string().contains("the rotated one is kept"), "{response}");
    check_login(node, root);
}

#[test]
fn an_account_that_another_namespace_uses_is_not_rotated() {
    let folder = tempfile::tempdir().unwrap();
    let [first, second] = Set::new(folder.path()).secondary("second").start();
    let (node, root, server) = (first.active(), &first.root, start_database(&second));
    let url = format!("postgresql://{{{{username}}}}:{{{{password}}}}@127.0.0.1:{}/template1", server.port);
    let twin = json!({"plugin_name": "postgresql-database-plugin", "connection_url": url, "username": "manager", "password": "first"});
    node.put_ok("sys/namespaces/team", root, &json!({}));
    node.put_ok("team/sys/mounts/db", root, &json!({"type": "database"}));
    node.put_ok(DATABASE, root, &json!({"rotation_period": 10}));
    node.put_ok("team/db/config/pg", root, &twin);

    let refusal = "team/db/config/pg uses the same account";
    wait_until("the rotation has failed", TIMEOUT, || read(node, root, DATABASE, "last_rotation_error").to_string().contains(refusal));
    check(second.active().put(ROTATE, &second.token, &json!({})), 400, refusal);
    check(node.put("team/db/rotate-root/pg", root, &json!({})), 400, "database/config/pg uses the same account");
    server.sql_as("manager", "first", "SELECT 1").unwrap();

    node.put_ok("team/db/config/pg", root, &json!({"password": "guessed", "verify_connection": false}));
    wait_for_rotation(node, root, DATABASE);
}

#[test]
fn a_tenant_neither_tests_a_password_nor_stops_the_schedule_of_another() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(folder.path(), "rotation", 1);
    let (node, root, server) = (cluster.active(), &cluster.root, Postgres::start());
    server.create_manager();
    let url = format!("postgresql://{{{{username}}}}:{{{{password}}}}@127.0.0.1:{}/postgres", server.port);
    let config = json!({"plugin_name": "postgresql-database-plugin", "connection_url": url, "username": "manager", "password": "first"});
    let [owner, guesser] = ["owner", "guesser"].map(|name| {
        let policy = r#"path "db/*" { capabilities = ["create", "read", "update"] }"#;
        node.put_ok(&format!("sys/namespaces/{name}"), root, &json!({}));
        node.put_ok(&format!("{name}/sys/mounts/db"), root, &json!({"type": "database"}));
        node.put_ok(&format!("{name}/db/config/pg"), root, &config);
        node.put_ok(&format!("{name}/sys/policies/acl/db"), root, &json!({"policy": policy}));
        let created = node.put_ok(&format!("{name}/auth/token/create"), root, &json!({"policies": ["db"]}));
        created["auth"]["client_token"].as_str().unwrap().to_owned()
    });

    let refusal = "a mount of another namespace";
    let schedule = json!({"rotation_period": 5, "verify_connection": false});
    for guess in ["first", "wrong"] {
        node.put_ok("guesser/db/config/pg", &guesser, &json!({"password": guess, "verify_connection": false}));
        check(node.put("guesser/db/rotate-root/pg", &guesser, &json!({})), 400, refusal);
        check(node.put("guesser/db/config/pg", &guesser, &schedule), 400, refusal);
    }

    check(node.put("owner/db/rotate-root/pg", &owner, &json!({})), 400, refusal);
    node.put_ok("owner/db/rotate-root/pg", root, &json!({}));
    node.put_ok("owner/db/config/pg", &owner, &schedule);
    wait_for_rotation(node, &owner, "owner/db/config/pg");
}
