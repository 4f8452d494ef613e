//! Portable tokens, leases and certificates, and clients that move between sites.

mod certificates;
mod clients;
mod engines;
mod leases;
mod rejections;
mod tokens;

use std::path::Path;

use serde_json::{Value, json};

use crate::roles::TIMEOUT;
use crate::switchover::wait_until_healthy;
use crate::sync_replication::{CONFIG, put_eventually};
use coffer_testkit::cluster::performance::{login, replication_put, wait_for_role};
use coffer_testkit::cluster::{Client, Cluster, Set};
use coffer_testkit::{wait_for, wait_until};

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_else(|| panic!("{value} is no text")).to_owned()
}

fn token_in(response: &Value) -> String {
    text(&response["auth"]["client_token"])
}

fn enable(sites: &[Cluster]) {
    wait_until_healthy(sites[0].active(), &sites[0].root, "performance", sites.len());
    put_eventually(sites[0].active(), &sites[0].root, CONFIG, &json!({"portable": true}));
}

fn start_pair(folder: &Path) -> [Cluster; 2] {
    let sites = Set::new(folder).secondary("second").start();
    enable(&sites);
    sites
}

fn promote(site: &Cluster) {
    replication_put(&site.nodes[0], &site.token, "secondary/promote", &json!({"force": true}));
    wait_for_role(&site.nodes[0], "primary");
}

fn lookup(node: &Client, token: &str) -> (u16, Value) {
    node.get("auth/token/lookup-self", token).expect("a response")
}

/// Returns a portable token of `tester`.
fn log_in(node: &Client) -> String {
    wait_for("a portable token", TIMEOUT, || login(node).filter(|token| lookup(node, token).1["data"]["portable"] == true)).unwrap()
}

#[track_caller]
fn wait_until_invalid(node: &Client, token: &str) {
    wait_until("the token is invalid", TIMEOUT, || lookup(node, token).0 == 403);
}

/// Creates an AppRole with single-use secret IDs.
fn add_app_role(site: &Cluster) {
    put_eventually(site.active(), &site.token, "sys/auth/approle", &json!({"type": "approle"}));
    let role = json!({"role_id": "app", "secret_id_num_uses": 1, "token_policies": "superuser", "token_ttl": "1h"});
    put_eventually(site.active(), &site.token, "auth/approle/role/app", &role);
}

/// Returns the body of a login.
fn new_secret_id(site: &Cluster) -> Value {
    let response = put_eventually(site.active(), &site.token, "auth/approle/role/app/secret-id", &json!({}));
    json!({"role_id": "app", "secret_id": response["data"]["secret_id"]})
}

/// Saves a snapshot to `file`, or restores it.
fn snapshot(site: &Cluster, command: &str, file: &Path) {
    let args = ["operator", "raft", "snapshot", command, file.to_str().unwrap()];
    let (code, output) = site.active().coffer(&args, &[("VAULT_TOKEN", &site.root)]);
    assert_eq!(code, 0, "{output}");
}
