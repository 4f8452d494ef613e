//! Sets up and observes disaster recovery replication.

use serde_json::{Value, json};

use super::{Client, Cluster, TIMEOUT};
use crate::wait_until;

pub const DR: &str = "sys/replication/dr";

/// Returns the node's status, or `null` without a response.
pub fn status(node: &Client) -> Value {
    node.data(&format!("{DR}/status"))
}

/// Enables DR replication, unless it is enabled.
pub fn enable_primary(primary: &Client, root: &str) {
    if status(primary)["mode"] == "disabled" {
        primary.put_ok(&format!("{DR}/primary/enable"), root, &json!({}));
        wait_until("the cluster is a DR primary", TIMEOUT, || primary.health() == 200 && status(primary)["mode"] == "primary");
    }
}

#[track_caller]
pub fn activation_token(primary: &Client, token: &str, id: &str) -> String {
    let response = primary.put_ok(&format!("{DR}/primary/secondary-token"), token, &json!({ "id": id }));
    response["wrap_info"]["token"].as_str().expect("an activation token").to_owned()
}

/// Makes `cluster` a DR secondary of `primary`.
pub fn add_dr_secondary(primary: &Client, root: &str, cluster: &Cluster, id: &str) {
    enable_primary(primary, root);
    let token = activation_token(primary, root, id);
    // Another node may take over while the call runs. Repeated with the same token, it has the same effect.
    wait_until("the cluster is a DR secondary", TIMEOUT, || {
        let enable = || cluster.active().put(&format!("{DR}/secondary/enable"), &cluster.root, &json!({ "token": token }));
        cluster.nodes.iter().any(|node| node.health() == 472) || enable().is_some_and(|(code, _)| code == 200)
    });
    wait_until("the DR secondary streams", 2 * TIMEOUT, || {
        cluster.nodes.iter().all(|node| node.health() == 472 && status(node)["state"] == "stream-wals")
    });
}

/// Waits until both clusters have equal data and the same DR WAL position.
#[track_caller]
pub fn wait_until_equal(first: &Client, second: &Client) {
    wait_until("both clusters are equal", TIMEOUT, || super::are_equal(&status(first), &status(second), "last_dr_wal"));
}
