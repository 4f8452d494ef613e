//! Sets with portable tokens and leases, and their logins.

use std::path::Path;

use serde_json::{Value, json};

use super::roles::TIMEOUT;
use super::switchover::wait_until_healthy;
use super::sync_replication::{CONFIG, put_eventually};
use coffer_testkit::cluster::database::set_up;
use coffer_testkit::cluster::performance::{login, replication_put, wait_for_role};
use coffer_testkit::cluster::{Client, Cluster, Set};
use coffer_testkit::{Postgres, wait_for, wait_until};

pub fn text(value: &Value) -> String {
    value.as_str().unwrap_or_else(|| panic!("{value} is no text")).to_owned()
}

pub fn token_in(response: &Value) -> String {
    text(&response["auth"]["client_token"])
}

pub fn enable(sites: &[Cluster]) {
    wait_until_healthy(sites[0].active(), &sites[0].root, "performance", sites.len());
    put_eventually(sites[0].active(), &sites[0].root, CONFIG, &json!({"portable": true}));
}

pub fn start_pair(folder: &Path) -> [Cluster; 2] {
    let sites = Set::new(folder).secondary("second").start();
    enable(&sites);
    sites
}

pub fn promote(site: &Cluster) {
    replication_put(&site.nodes[0], &site.token, "secondary/promote", &json!({"force": true}));
    wait_for_role(&site.nodes[0], "primary");
}

pub fn lookup(node: &Client, token: &str) -> (u16, Value) {
    node.get("auth/token/lookup-self", token).expect("a response")
}

/// Returns a portable token of `tester`.
pub fn log_in(node: &Client) -> String {
    wait_for("a portable token", TIMEOUT, || login(node).filter(|token| lookup(node, token).1["data"]["portable"] == true)).unwrap()
}

/// Sends a login, always with the same idempotency key.
pub fn log_in_with_key(node: &Client, path: &str, login: &Value) -> Option<(u16, Value)> {
    node.call_with("PUT", path, &[("X-Coffer-Idempotency-Key", "5f0c2a7e91d34b68a1c9e0f7")], Some(login))
}

/// Revokes a portable token at `primary`, and waits for its sweep.
pub fn revoke_and_sweep(primary: &Cluster, token: &str) {
    let node = primary.active();
    let short_lived = token_in(&node.put_ok("auth/token/create-orphan", &primary.root, &json!({"policies": "default", "ttl": "2s"})));
    let listed = text(&lookup(node, &short_lived).1["data"]["accessor"]);
    node.put_ok("auth/token/revoke", &primary.root, &json!({ "token": token }));
    // The same queue has both tokens, and the revoked one is due first.
    let accessors = || node.call("LIST", "auth/token/accessors", &primary.root, None).unwrap().1.to_string();
    wait_until("the sweep has passed the token", TIMEOUT, || !accessors().contains(&listed));
}

#[track_caller]
pub fn wait_until_invalid(node: &Client, token: &str) {
    wait_until("the token is invalid", TIMEOUT, || lookup(node, token).0 == 403);
}

/// Creates an AppRole with single-use secret IDs.
pub fn add_app_role(site: &Cluster) {
    put_eventually(site.active(), &site.token, "sys/auth/approle", &json!({"type": "approle"}));
    let role = json!({"role_id": "app", "secret_id_num_uses": 1, "token_policies": "superuser", "token_ttl": "1h"});
    put_eventually(site.active(), &site.token, "auth/approle/role/app", &role);
}

/// Returns the body of a login.
pub fn new_secret_id(site: &Cluster) -> Value {
    let response = put_eventually(site.active(), &site.token, "auth/approle/role/app/secret-id", &json!({}));
    json!({"role_id": "app", "secret_id": response["data"]["secret_id"]})
}

/// Saves a snapshot to `file`, or restores it. Returns the command's output.
pub fn snapshot(site: &Cluster, command: &str, file: &Path) -> String {
    let args = ["operator", "raft", "snapshot", command, file.to_str().unwrap()];
    let (code, output) = site.active().coffer(&args, &[("VAULT_TOKEN", &site.root)]);
    assert_eq!(code, 0, "{output}");
    output
}

pub fn start_database(site: &Cluster) -> Postgres {
    let server = Postgres::start();
    server.create_manager();
    set_up(site.active(), &site.token, &server);
    server
}
