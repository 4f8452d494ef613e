//! Scheduled rotations in PostgreSQL, with `kill -9` just before and just after the password changes.

mod audit;
mod on_request;
mod restore;
mod undo;

use serde_json::{Value, json};

use crate::support::dr::promote;
use crate::support::roles::TIMEOUT;
use crate::support::root_rotation::{
    LAST, LossyProxy, Lost, check_failovers, check_initial_password_is_not_restored, read, wait_for_rotation,
};
use coffer_testkit::cluster::database::{new_user, set_up};
use coffer_testkit::cluster::performance::{
    activate, activation_token, replication_put, start_primary, status, wait_for_role, wait_for_streaming,
};
use coffer_testkit::cluster::{Cluster, Node, Set, dr};
use coffer_testkit::{Postgres, wait_until};

const DATABASE: &str = "database/config/pg";

fn wait_until_postponed(node: &Node, token: &str) {
    wait_until("the rotation is postponed", TIMEOUT, || {
        read(node, token, DATABASE, "last_rotation_error").to_string().contains("no secondary")
    });
}

fn connect(node: &Node, root: &str, server: &Postgres) -> LossyProxy {
    server.create_manager();
    set_up(node, root, server);
    // The message `ReadyForQuery` outside a transaction.
    let proxy = LossyProxy::to(server.port, ["ALTER ", "Z\0\0\0\x05I"]);
    let url = format!("postgresql://{{{{username}}}}:{{{{password}}}}@127.0.0.1:{}/postgres?sslmode=disable", proxy.port);
    node.put_ok(DATABASE, root, &json!({ "connection_url": url }));
    proxy
}

#[test]
fn the_next_active_node_completes_a_rotation_in_postgresql() {
    let (server, folder) = (Postgres::start(), tempfile::tempdir().unwrap());
    let mut cluster = Cluster::start(folder.path(), "rotation", 3);
    let proxy = connect(cluster.active(), &cluster.root, &server);
    check_failovers(&mut cluster, &proxy, DATABASE);
    check_initial_password_is_not_restored(&cluster, DATABASE, &json!({ "password": "first", "verify_connection": false }));
    server.sql_as("manager", "first", "SELECT 1").unwrap_err();
    new_user(cluster.active(), &cluster.root);
}

#[test]
fn a_rotation_waits_for_a_secondary_which_completes_it_after_its_promotion() {
    let (server, folder) = (Postgres::start(), tempfile::tempdir().unwrap());
    let [mut first, mut second] = Set::new(folder.path()).secondary("second").start();
    let (primary, root) = (&first.nodes[0], first.root.as_str());
    let (proxy, tester) = (connect(primary, root, &server), second.token.clone());
    second.nodes[0].kill();
    primary.put_ok(DATABASE, root, &json!({ "rotation_period": 5 }));
    wait_until_postponed(primary, root);
    server.sql_as("manager", "first", "SELECT 1").unwrap();

    proxy.lose(Lost::Response, || second.restart(0, &first.keys));
    first.nodes[0].kill();
    server.sql_as("manager", "first", "SELECT 1").unwrap_err();
    let secondary = second.active();
    new_user(secondary, &tester);
    assert_eq!(read(secondary, &tester, DATABASE, LAST), Value::Null);
    replication_put(secondary, &tester, "secondary/promote", &json!({}));
    wait_for_role(secondary, "primary");
    wait_for_rotation(secondary, &tester, DATABASE);

    first.restart(0, &first.keys.clone());
    wait_until("the former primary is fenced", TIMEOUT, || {
        status(&first.nodes[0])["fenced_by_generation"] == 2 || status(&first.nodes[0])["mode"] == "secondary"
    });
    first.nodes[0].put("sys/replication/performance/primary/demote", &first.root, &json!({})).unwrap();
    wait_for_streaming(&first.nodes[0]);
    (0..2).for_each(|_| wait_for_rotation(secondary, &tester, DATABASE));
    first.nodes[0].kill();
    wait_until_postponed(secondary, &tester);
    new_user(secondary, &tester);
}

#[test]
fn a_filtered_secondary_uses_rotated_passwords_and_a_strict_primary_reports_its_delay() {
    let (server, folder) = (Postgres::start(), tempfile::tempdir().unwrap());
    let (first, [edge, mut full]) = (start_primary(folder.path()), ["edge", "full"].map(|name| Cluster::start(folder.path(), name, 1)));
    let (primary, root) = (first.active(), first.root.as_str());
    let _proxy = connect(primary, root, &server);
    replication_put(primary, root, "primary/paths-filter/edge", &json!({ "mode": "deny", "paths": "shared/" }));
    let tester = activate(primary, root, &edge, "edge");
    activate(primary, root, &full, "full");
    edge.active().put_ok(DATABASE, &tester, &json!({ "rotation_period": 5 }));
    wait_for_rotation(edge.active(), &tester, DATABASE);
    new_user(edge.active(), &tester);
    assert_eq!(edge.active().metric("coffer_root_rotations_total"), None);

    primary.put_ok("sys/replication/config", root, &json!({ "durability": "sync-strict" }));
    full.nodes[0].kill();
    wait_until("the rotation is overdue", TIMEOUT, || primary.metric("coffer_root_rotation_delay_seconds") > Some(5.0));
    full.restart(0, &first.keys);
    (0..2).for_each(|_| wait_for_rotation(primary, root, DATABASE));
}

#[test]
fn a_promoted_dr_secondary_completes_a_rotation_and_keeps_its_password_in_a_restore() {
    let (server, folder) = (Postgres::start(), tempfile::tempdir().unwrap());
    let [mut first, second] = ["first", "second"].map(|name| Cluster::start(folder.path(), name, 1));
    let (root, node, backup) = (&first.root.clone(), &second.nodes[0], folder.path().join("backup").display().to_string());
    let proxy = connect(first.active(), root, &server);
    dr::add_dr_secondary(first.active(), root, &second, "copy");
    proxy.lose(Lost::Response, || drop(first.active().put_ok(DATABASE, root, &json!({ "rotation_period": 5 }))));
    first.nodes[0].kill();
    promote(node, &first.keys);
    wait_for_rotation(node, root, DATABASE);

    let snapshot = |command| {
        let (code, output) = node.coffer(&["operator", "raft", "snapshot", command, &backup], &[("VAULT_TOKEN", root)]);
        assert_eq!(code, 0, "{output}");
    };
    snapshot("save");
    (0..2).for_each(|_| wait_for_rotation(node, root, DATABASE));
    snapshot("restore");
    (0..2).for_each(|_| wait_for_rotation(node, root, DATABASE));
}

#[test]
fn a_forced_hand_over_keeps_the_password_that_the_successor_has_rotated() {
    let server = Postgres::start();
    server.create_manager();
    let folder = tempfile::tempdir().unwrap();
    let [mut first, mut second] = Set::new(folder.path()).secondary("second").start();
    let (keys, root) = (first.keys.clone(), first.root.clone());
    set_up(&second.nodes[0], &second.token, &server);
    second.nodes[0].kill();
    first.nodes[0].put_ok(DATABASE, &root, &json!({"allowed_roles": "app"}));
    first.nodes[0].kill();

    second.restart(0, &keys);
    let successor = second.active();
    replication_put(successor, &second.token, "secondary/promote", &json!({}));
    wait_for_role(successor, "primary");
    successor.put_ok("database/rotate-root/pg", &second.token, &json!({}));

    first.restart(0, &keys);
    let former = &first.nodes[0];
    wait_until("the site is fenced", TIMEOUT, || status(former)["fenced_by_generation"] == 2);
    replication_put(former, &root, "primary/demote", &json!({}));
    wait_for_role(former, "secondary");
    replication_put(former, &root, "secondary/update-primary", &json!({ "token": activation_token(successor, &second.token, "first") }));
    wait_for_streaming(former);
    let refused = former.put("sys/replication/performance/divergence/hand-over", &root, &json!({"all": true, "force": true})).unwrap();
    assert!(refused.0 == 400 && [DATABASE, "root credential"].iter().all(|part| refused.1.to_string().contains(part)), "{refused:?}");
    new_user(successor, &second.token);
}
