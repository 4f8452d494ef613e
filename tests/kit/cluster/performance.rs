//! Sets up and observes performance replication.

use std::path::Path;

use serde_json::{Value, json};

use super::{Client, Cluster, TIMEOUT};
use crate::{wait_for, wait_until};

pub const API: &str = "sys/replication/performance";

/// Returns the node's status, or `null` without a response.
pub fn status(node: &Client) -> Value {
    node.data(&format!("{API}/status"))
}

#[track_caller]
pub fn replication_put(node: &Client, token: &str, what: &str, body: &Value) -> Value {
    node.put_ok(&format!("{API}/{what}"), token, body)
}

/// Starts a primary with one node, the user `tester`, and a KV mount `shared` with one secret.
pub fn start_primary(folder: &Path) -> Cluster {
    let cluster = Cluster::start(folder, "first", 1);
    let node = &cluster.nodes[0];
    node.put_ok("sys/mounts/shared", &cluster.root, &json!({"type": "kv"}));
    node.put_ok("shared/old", &cluster.root, &json!({"v": "old"}));
    enable_primary(&cluster, &json!({}));
    cluster
}

/// Creates the user `tester`, and enables replication with these options.
pub fn enable_primary(cluster: &Cluster, options: &Value) {
    let node = cluster.active();
    add_tester(node, &cluster.root);
    replication_put(node, &cluster.root, "primary/enable", options);
    wait_until("the cluster is a primary", TIMEOUT, || status(cluster.active())["mode"] == "primary");
}

/// Creates the user `tester` with all permissions.
pub fn add_tester(node: &Client, root: &str) {
    let policy = r#"path "*" { capabilities = ["create","read","update","patch","delete","list","sudo"] }"#;
    node.put_ok("sys/policies/acl/superuser", root, &json!({ "policy": policy }));
    node.put_ok("sys/auth/userpass", root, &json!({"type": "userpass"}));
    node.put_ok("auth/userpass/users/tester", root, &json!({"password": "changeme", "policies": "superuser"}));
}

#[track_caller]
pub fn activation_token(primary: &Client, token: &str, id: &str) -> String {
    let response = replication_put(primary, token, "primary/secondary-token", &json!({ "id": id }));
    response["wrap_info"]["token"].as_str().expect("an activation token").to_owned()
}

/// Makes `cluster` a secondary, and returns a token of `tester` there.
#[track_caller]
pub fn activate(primary: &Client, token: &str, cluster: &Cluster, id: &str) -> String {
    enable_secondary(cluster, &activation_token(primary, token, id))
}

/// Makes `cluster` a secondary with this activation token, and returns a token of `tester` there.
#[track_caller]
pub fn enable_secondary(cluster: &Cluster, activation_token: &str) -> String {
    replication_put(cluster.active(), &cluster.root, "secondary/enable", &json!({ "token": activation_token }));
    wait_until("the secondary streams", TIMEOUT, || status(cluster.active())["state"] == "stream-wals");
    wait_until("all nodes of the secondary serve without manual unsealing", TIMEOUT, || {
        cluster.nodes.iter().all(|node| matches!(node.health(), 200 | 429))
    });
    wait_for_login(cluster.active())
}

/// Returns a new token of `tester`.
pub fn login(node: &Client) -> Option<String> {
    let (code, response) = node.put("auth/userpass/login/tester", "", &json!({"password": "changeme"}))?;
    (code == 200).then(|| response["auth"]["client_token"].as_str().unwrap().to_owned())
}

#[track_caller]
pub fn wait_for_login(node: &Client) -> String {
    wait_for("the primary's user logs in", TIMEOUT, || login(node)).unwrap()
}

#[track_caller]
pub fn wait_for_role(node: &Client, mode: &str) {
    wait_until(mode, TIMEOUT, || node.health() == 200 && status(node)["mode"] == mode);
}

#[track_caller]
pub fn wait_for_streaming(node: &Client) {
    wait_until("the secondary streams", TIMEOUT, || node.health() == 200 && status(node)["state"] == "stream-wals");
}

/// Waits until both clusters have equal data and the same WAL position.
#[track_caller]
pub fn wait_until_equal(first: &Client, second: &Client) {
    wait_until("both clusters are equal", TIMEOUT, || super::are_equal(&status(first), &status(second), "last_performance_wal"));
}
