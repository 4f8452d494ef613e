//! Leases of PostgreSQL users that outlive their site.

use std::path::Path;

use nix::sys::signal::Signal;
use serde_json::json;

use crate::support::portable;
use crate::support::portable::{enable, log_in, lookup, promote, snapshot, start_database, start_pair, text, token_in, wait_until_invalid};
use crate::support::roles::TIMEOUT;
use crate::support::sync_replication::{CONFIG, check, put_eventually};
use coffer_testkit::cluster::database::new_user;
use coffer_testkit::cluster::performance::{replication_put, wait_for_streaming, wait_until_equal};
use coffer_testkit::cluster::{Client, Cluster, Node, Set};
use coffer_testkit::nomad::Nomad;
use coffer_testkit::{Postgres, wait_until};

fn start(folder: &Path) -> ([Cluster; 2], Postgres) {
    let sites = start_pair(folder);
    let server = start_database(&sites[1]);
    (sites, server)
}

fn renew(node: &Node, token: &str, lease_id: &str, increment: &str) {
    put_eventually(node, token, "sys/leases/renew", &json!({"lease_id": lease_id, "increment": increment}));
}

#[track_caller]
fn wait_for_users(server: &Postgres, count: usize) {
    wait_until(&format!("the database has {count} users"), TIMEOUT, || server.user_count() == count);
}

#[test]
fn the_leases_of_a_lost_secondary_and_of_a_lost_primary_are_renewed_and_expire() {
    let folder = tempfile::tempdir().unwrap();
    let sites: [Cluster; 3] = Set::new(folder.path()).secondary("second").secondary("third").start();
    portable::enable(&sites);
    let server = start_database(&sites[1]);
    let [mut first, mut second, third] = sites;
    let token = log_in(second.active());
    let [kept, user, password] = new_user(second.active(), &token);
    check(third.active().put("sys/leases/lookup", &token, &json!({ "lease_id": kept })), 200, r#""owner":"second""#);
    renew(second.active(), &token, &new_user(second.active(), &token)[0], "3s");
    second.nodes[0].kill();
    wait_for_users(&server, 1);

    check(third.active().put("auth/token/revoke-self", &log_in(third.active()), &json!({})), 200, "until they catch up: second");

    renew(first.active(), &token, &kept, "1h");
    renew(first.active(), &token, &new_user(first.active(), &first.root)[0], "3s");
    first.nodes[0].kill();
    promote(&third);
    wait_for_users(&server, 1);
    renew(third.active(), &token, &kept, "2h");
    server.sql_as(&user, &password, "SELECT 1").unwrap();
    third.active().put_ok("sys/leases/revoke", &token, &json!({ "lease_id": kept }));
    assert_eq!(server.user_count(), 0);
}

#[test]
fn a_primary_that_may_have_been_replaced_deletes_no_user() {
    let folder = tempfile::tempdir().unwrap();
    let ([first, mut second], server) = start(folder.path());
    let (a, root) = (first.active(), &first.root);
    let [lease_id, ..] = new_user(a, root);
    second.nodes[0].kill();
    check(a.put("sys/leases/revoke", root, &json!({ "lease_id": lease_id })), 503, "no other site has confirmed");
    assert_eq!(server.user_count(), 1);
    check(a.get("database/creds/app", root), 200, "local to this site");

    second.restart(0, &first.keys);
    wait_for_users(&server, 1);
}

#[test]
fn a_revoked_token_ends_its_leases_of_both_scopes_at_every_site() {
    let folder = tempfile::tempdir().unwrap();
    let ([first, second], server) = start(folder.path());
    let (a, b) = (first.active(), second.active());
    let portable = log_in(a);
    let child = token_in(&b.put_ok("auth/token/create", &portable, &json!({})));
    let local = token_in(&b.put_ok("auth/token/create", &second.token, &json!({})));
    let repeated = b.call_with("GET", "database/creds/app", &[("X-Vault-Token", &child), ("X-Coffer-Repeated", "true")], None);
    check(repeated, 500, "not repeated");
    new_user(b, &local);
    new_user(b, &child);
    put_eventually(b, &second.token, CONFIG, &json!({"mount_portable": {"database/": false}}));
    new_user(a, &child);
    new_user(b, &child);

    a.put_ok("auth/token/revoke-self", &portable, &json!({}));
    wait_for_users(&server, 1);
    b.put_ok("auth/token/revoke-self", &local, &json!({}));
    wait_for_users(&server, 0);
}

#[test]
fn revoking_an_entity_a_prefix_or_a_mount_reaches_the_leases_of_other_sites() {
    let folder = tempfile::tempdir().unwrap();
    let ([first, second], server) = start(folder.path());
    let (a, b, root) = (first.active(), second.active(), &first.root);
    let token = log_in(b);
    new_user(a, root);
    b.put_ok("sys/leases/revoke-prefix/database/creds", &token, &json!({}));
    assert_eq!(server.user_count(), 0);

    new_user(b, &token);
    a.put_ok(&format!("sys/leases/revoke-entity/{}", text(&lookup(b, &token).1["data"]["entity_id"])), root, &json!({}));
    wait_for_users(&server, 0);

    new_user(b, &log_in(b));
    a.must("DELETE", "sys/mounts/database", root, &json!({})).unwrap();
    assert_eq!(server.user_count(), 0);
}

#[test]
fn a_restore_revives_no_token_and_forgets_no_lease() {
    let folder = tempfile::tempdir().unwrap();
    let ([first, second], server) = start(folder.path());
    let (a, b) = (first.active(), second.active());
    let revoked = log_in(b);
    let file = folder.path().join("before.snap");
    snapshot(&first, "save", &file);
    a.put_ok("sys/rotate", &first.root, &json!({}));
    b.put_ok("auth/token/revoke-self", &revoked, &json!({}));
    let token = log_in(b);
    b.put_ok("shared/later", &token, &json!({"v": "later"}));
    let [lease_id, ..] = new_user(b, &token);

    snapshot(&first, "restore", &file);
    wait_until_equal(first.active(), b);
    wait_for_streaming(b);
    for node in [a, b] {
        assert_eq!((lookup(node, &revoked).0, node.get("shared/later", &token).unwrap().0), (403, 404));
    }
    renew(b, &token, &lease_id, "1s");
    wait_for_users(&server, 0);
}

#[test]
fn a_site_that_leaves_the_set_keeps_no_token_and_revokes_no_lease() {
    let folder = tempfile::tempdir().unwrap();
    let ([first, second], server) = start(folder.path());
    let b = second.active();
    let token = log_in(b);
    new_user(b, &token);
    let response = replication_put(b, &second.token, "secondary/disable", &json!({}));
    assert!(response["warnings"].to_string().contains("revokes none"), "{response}");
    wait_until_invalid(b, &token);
    wait_until("the copies are deleted", TIMEOUT, || b.call("LIST", "sys/leases/lookup/database", &second.token, None).unwrap().0 == 404);
    assert_eq!((server.user_count(), lookup(first.active(), &token).0), (1, 200));
}

#[test]
fn a_backup_in_another_cluster_deletes_no_user_by_itself() {
    let folder = tempfile::tempdir().unwrap();
    let ([first, second], server) = start(folder.path());
    let token = log_in(second.active());
    let [lease_id, ..] = new_user(second.active(), &token);
    let file = folder.path().join("backup.snap");
    snapshot(&first, "save", &file);

    let copy = Cluster::start(folder.path(), "copy", 1);
    let node = &copy.nodes[0];
    let args = ["operator", "raft", "snapshot", "restore", "-force", file.to_str().unwrap()];
    assert_eq!(node.coffer(&args, &[("VAULT_TOKEN", &copy.root)]).0, 0);
    wait_until("the copy is sealed", TIMEOUT, || node.health() == 503);
    node.unseal(&first.keys);
    // The lease is due at once there.
    put_eventually(node, &token, "auth/token/revoke-self", &json!({}));
    let is_listed = || node.get("sys/leases?type=irrevocable", &first.root).unwrap().1.to_string().contains("backup of a replication set");
    wait_until("the copy lists the lease", TIMEOUT, is_listed);
    assert_eq!(server.user_count(), 1);
    node.put_ok("sys/leases/revoke", &first.root, &json!({ "lease_id": lease_id }));
    assert_eq!(server.user_count(), 0);
}

#[test]
fn a_site_that_hangs_within_a_renewal_does_not_block_the_next_one() {
    let folder = tempfile::tempdir().unwrap();
    let sites: [Cluster; 3] = Set::new(folder.path()).secondary("second").secondary("third").start();
    enable(&sites);
    let database = start_database(&sites[1]);
    let (primary, secondary) = (sites[0].active(), sites[1].active());
    let statements = [r#"ALTER ROLE "{{name}}" VALID UNTIL '{{expiration}}'"#, "SELECT pg_sleep(2)"];
    let token = log_in(secondary);
    secondary.put_ok("database/roles/app", &token, &json!({ "renew_statements": statements }));
    let renewal = json!({ "lease_id": new_user(secondary, &token)[0] });
    let is_in_transaction = || database.sql("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'").unwrap() == "1";
    let response = std::thread::scope(|scope| {
        scope.spawn(|| (0..5).any(|_| secondary.put("sys/leases/renew", &token, &renewal).is_none_or(|(status, _)| status != 200)));
        wait_until("the secondary has locked the user", TIMEOUT, is_in_transaction);
        secondary.signal(Signal::SIGSTOP);
        let response = primary.must("PUT", "sys/leases/renew", &token, &renewal);
        secondary.signal(Signal::SIGCONT);
        response
    });
    response.unwrap();
}

mod nomad {
    use super::*;

    /// Only a row of the engine finds a token that was renamed.
    #[test]
    fn the_rows_of_an_engine_outlive_their_site_with_their_lease() {
        const MANAGEMENT: &str = "5b1e2f0a-0000-4000-8000-000000000001";
        let server = Nomad::start();
        let client = Client::new(&format!("127.0.0.1:{}", server.port));
        let nomad =
            |method, path: &str, body| client.call_with(method, path, &[("X-Nomad-Token", MANAGEMENT)], Some(&body)).map(|(code, _)| code);
        wait_until("Nomad has a token", TIMEOUT, || nomad("POST", "acl/bootstrap", json!({ "BootstrapSecret": MANAGEMENT })) == Some(200));
        let folder = tempfile::tempdir().unwrap();
        let [mut first, second] = start_pair(folder.path());
        let (a, root) = (first.active(), &first.root);
        a.put_ok("sys/mounts/nomad", root, &json!({"type": "nomad"}));
        a.put_ok("nomad/config/access", root, &json!({"address": format!("http://{}", client.address), "token": MANAGEMENT}));
        a.put_ok("nomad/role/app", root, &json!({"type": "management"}));
        let lease = a.must("GET", "nomad/creds/app", root, &json!({})).unwrap();
        let accessor = text(&lease["data"]["accessor_id"]);
        let path = format!("acl/token/{accessor}");
        assert_eq!(nomad("POST", &path, json!({"AccessorID": accessor, "Name": "renamed", "Type": "management"})), Some(200));

        first.nodes[0].kill();
        promote(&second);
        put_eventually(second.active(), &second.token, "sys/leases/revoke", &json!({"lease_id": lease["lease_id"]}));
        assert_eq!(nomad("GET", &path, json!({})), Some(404));
    }
}
