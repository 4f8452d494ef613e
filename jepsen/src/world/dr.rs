//! Disaster recovery (DR) replication, set up and operated as the documentation describes it.

use std::time::Duration;

use serde_json::{Value, json};

use super::cluster::{Cluster, LONG};
use super::replicate::until;

const API: &str = "sys/replication/dr";
const OPERATOR: &str = "path \"sys/replication/dr/secondary/*\" { capabilities = [\"update\"] }";

/// Returns the DR status of the active node.
pub fn status(cluster: &Cluster) -> Value {
    let reply = cluster.leader().and_then(|node| node.get(&format!("{API}/status"), ""));
    reply.map(|reply| reply.body["data"].clone()).unwrap_or_default()
}

/// Makes `secondary` a DR secondary of `primary`, and waits until it streams.
///
/// # Errors
/// If a request is rejected, or the secondary does not stream in time.
pub fn copy(primary: &Cluster, secondary: &Cluster) -> Result<(), String> {
    primary.must("sys/policies/acl/dr-promote", &json!({ "policy": OPERATOR }))?;
    let batch = json!({"type": "batch", "no_parent": true, "ttl": "24h", "policies": ["dr-promote"], "no_default_policy": true});
    let token = primary.must("auth/token/create", &batch)?["auth"]["client_token"].as_str().unwrap_or_default().to_owned();
    primary.change(|secrets| secrets.dr_operation_token = token);
    primary.must(&format!("{API}/primary/enable"), &json!({}))?;
    until("the primary is a DR primary", LONG, || status(primary)["mode"] == "primary" && primary.active().is_some())?;
    let token = activation(primary, &secondary.name)?;
    call(secondary, "secondary/enable", &json!({ "token": token }), || status(secondary)["mode"] == "secondary")?;
    secondary.change(|secrets| *secrets = primary.secrets());
    until_streaming(secondary)?;
    secondary.heal(LONG)
}

/// Promotes a DR secondary, and waits until it serves clients. One that lacks records which its primary has announced requires `force`.
///
/// # Errors
/// If it rejects the promotion, or does not serve clients in time.
pub fn promote(secondary: &Cluster, force: bool) -> Result<(), String> {
    let body = json!({"dr_operation_token": secondary.secrets().dr_operation_token, "force": force});
    call(secondary, "secondary/promote", &body, || status(secondary)["mode"] == "primary")?;
    until("the promoted cluster serves clients", LONG, || secondary.active().is_some())
}

/// Demotes `old`, and makes it a DR secondary of `new`, which has taken over or will be promoted in between.
///
/// # Errors
/// If a request is rejected, or `old` does not stream in time.
pub fn follow(old: &Cluster, new: &Cluster) -> Result<(), String> {
    call(old, "primary/demote", &json!({}), || status(old)["mode"] == "secondary")?;
    if status(new)["mode"] == "secondary" {
        promote(new, false)?;
    }
    let generation = status(new)["generation"].as_u64().unwrap_or_default();
    let token = activation(new, &format!("{}-{generation}", old.name))?;
    let body = json!({"token": token, "dr_operation_token": new.secrets().dr_operation_token});
    call(old, "secondary/update-primary", &body, || false)?;
    until_streaming(old)
}

/// Waits until both clusters have the same rows at the same position.
///
/// # Errors
/// After `limit`, with both states. A permanent difference is a finding.
pub fn converge(primary: &Cluster, secondary: &Cluster, limit: Duration) -> Result<(), String> {
    let mut standing = [Value::Null, Value::Null];
    until("both have the same rows", limit, || {
        standing = [primary, secondary].map(|cluster| {
            let status = status(cluster);
            json!([status["merkle_root"], status["last_dr_wal"]])
        });
        standing[0][0].is_string() && standing[0] == standing[1]
    })
    .map_err(|late| format!("{late}: {} and {}; {}", standing[0], standing[1], status(secondary)))
}

fn until_streaming(secondary: &Cluster) -> Result<(), String> {
    until("the DR secondary streams", LONG, || status(secondary)["state"] == "stream-wals")
        .map_err(|late| format!("{}: {late}: {}", secondary.name, status(secondary)))
}

fn activation(primary: &Cluster, id: &str) -> Result<String, String> {
    let answer = primary.must(&format!("{API}/primary/secondary-token"), &json!({ "id": id }))?;
    answer["wrap_info"]["token"].as_str().map(str::to_owned).ok_or_else(|| format!("no activation token in {answer}"))
}

/// Calls an operation on the active node until it succeeds or `is_done`, because a response may be lost in a failover.
fn call(cluster: &Cluster, operation: &str, body: &Value, is_done: impl Fn() -> bool) -> Result<(), String> {
    let mut last = String::new();
    let limit = Duration::from_secs(20);
    let result = until(&format!("{} accepts dr/{operation}", cluster.name), limit, || {
        let Some(node) = cluster.leader() else { return false };
        match node.must(&format!("{API}/{operation}"), &cluster.token(), body.clone()) {
            Ok(_) => true,
            Err(why) => {
                last = why;
                is_done()
            }
        }
    });
    result.map_err(|late| format!("{late}: {last}"))
}
