//! Replication roles: sets up, switches and forces them as an operator would, repeating each step until it succeeds.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use coffer::state_machine::{PrimaryState, ReplicationRole, SyncState};
use coffer::storage::StateStore;
use coffer::types::WalIndex;
use serde_json::{Value, json};

use crate::clients::{Clients, LOCAL, REGISTER};
use crate::net::now;
use crate::operator::{STEP, active, create_local_mounts, is_unsealed, role, send_request, send_until_ok};
use crate::rng::Rng;
use crate::seal::create_root_token;
use crate::sites::{check_writes_are_kept, write_marker};
use crate::world::Simulation;

pub const API: &str = "sys/replication/performance";
/// Delay between two attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(300);

/// Makes `secondary` follow `primary`, and generates a root token for it. Both are independent clusters before.
///
/// # Errors
/// With the step that failed.
pub async fn replicate(world: &Arc<Simulation>, primary: usize, secondary: usize) -> Result<(), String> {
    let (ours, theirs) = (world.plan.first_members(primary), world.plan.first_members(secondary));
    world.wait("a node is active", STEP, || role(world, primary).is_some()).await?;
    if !role(world, primary).is_some_and(|role| role.is_primary()) {
        send_until_ok(world, &ours, "PUT", &format!("{API}/primary/enable"), &world.root(primary), &json!({})).await?;
    }
    world.wait("the cluster is a primary", STEP, || role(world, primary).is_some_and(|role| role.is_primary())).await?;
    let body = json!({ "id": format!("{secondary}-first") });
    let token = send_until_ok(world, &ours, "PUT", &format!("{API}/primary/secondary-token"), &world.root(primary), &body).await?;
    let body = json!({ "token": token["wrap_info"]["token"] });
    let old_token = batch_token(world, secondary).await;
    send_until_ok(world, &theirs, "PUT", &format!("{API}/secondary/enable"), &world.root(secondary), &body).await?;
    world
        .wait("the secondary is bootstrapped", STEP, || {
            matches!(role(world, secondary), Some(ReplicationRole::Secondary { sync: SyncState::Repairing | SyncState::Streaming, .. }))
        })
        .await?;
    check_token_is_invalid(world, secondary, old_token).await;
    // An activation token can be used once.
    if let Some(other) = (secondary + 1 < world.plan.sizes.len()).then_some(secondary + 1)
        && let Ok((200..300, _)) =
            send_request(world, world.plan.first_members(other)[0], "PUT", &format!("{API}/secondary/enable"), &world.root(other), &body)
                .await
    {
        world.fail(format!("cluster {other} was activated with the token of cluster {secondary}"));
    }
    create_root_token(world, secondary).await
}

/// Creates a batch token without a parent. Batch tokens are not stored.
async fn batch_token(world: &Simulation, cluster: usize) -> Option<String> {
    let body = json!({ "type": "batch", "no_parent": true, "policies": ["default"], "ttl": "1h" });
    let response = send_request(world, active(world, cluster)?, "POST", "auth/token/create", &world.root(cluster), &body).await;
    response.ok()?.1["auth"]["client_token"].as_str().map(str::to_owned)
}

/// Checks that a token from before a bootstrap is invalid.
async fn check_token_is_invalid(world: &Simulation, cluster: usize, token: Option<String>) {
    let (Some(token), Some(host)) = (token, active(world, cluster)) else { return };
    if let Ok((200, response)) = send_request(world, host, "GET", "auth/token/lookup-self", &token, &Value::Null).await {
        world.fail(format!("cluster {cluster} accepts a batch token from before its bootstrap: {response}"));
    }
}

/// Requests a role change on the active node of a cluster. Returns the response if it succeeded.
pub async fn request_role_change(world: &Simulation, cluster: usize, path: &str, body: Value) -> Option<Value> {
    let host = active(world, cluster)?;
    match send_request(world, host, "PUT", &format!("{API}/{path}"), &world.root(cluster), &body).await {
        Ok((200..300, response)) => Some(response),
        _ => None,
    }
}

/// Requests a role change until `is_done` accepts the cluster's role.
pub async fn set_role(world: &Simulation, cluster: usize, is_done: fn(&ReplicationRole) -> bool, path: &str, body: Value) {
    while !role(world, cluster).is_some_and(|role| is_done(&role)) {
        request_role_change(world, cluster, path, body.clone()).await;
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Lets `secondary` follow `primary`. Returns false if a request failed.
async fn follow(world: &Simulation, secondary: usize, primary: usize) -> bool {
    // Secondary names can't be reused.
    let id = format!("{secondary}-at-{}", now().as_millis());
    let Some(token) = request_role_change(world, primary, "primary/secondary-token", json!({ "id": id })).await else { return false };
    request_role_change(world, secondary, "secondary/update-primary", json!({ "token": token["wrap_info"]["token"] })).await.is_some()
}

/// Repeats `follow` until it succeeds.
async fn follow_with_retry(world: &Simulation, secondary: usize, primary: usize) {
    while !follow(world, secondary, primary).await {
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Lets all `secondaries` follow `primary`.
pub async fn all_follow(world: &Simulation, secondaries: &[usize], primary: usize) {
    for secondary in secondaries {
        follow_with_retry(world, *secondary, primary).await;
    }
}

/// Switches the roles of two clusters without data loss: demotes the primary, waits until the secondary has all records, and promotes it.
/// Repeats each step until it succeeds.
pub async fn swap(world: &Arc<Simulation>, from: usize, to: usize) {
    loop {
        tokio::time::sleep(RETRY_INTERVAL).await;
        match (role(world, from), role(world, to)) {
            (Some(ReplicationRole::Primary { .. }), Some(ReplicationRole::Secondary { .. })) => {
                drop(request_role_change(world, from, "primary/demote", json!({})).await)
            }
            (Some(ReplicationRole::Secondary { .. }), Some(ReplicationRole::Secondary { .. })) => {
                // Promote only when both clusters report the same position. Otherwise records would be lost.
                let positions: Vec<_> = [from, to].into_iter().flat_map(|cluster| open_positions(world, cluster)).collect();
                if positions.windows(2).all(|pair| pair[0] == pair[1]) {
                    request_role_change(world, to, "secondary/promote", json!({})).await;
                }
            }
            (Some(ReplicationRole::Secondary { .. }), Some(ReplicationRole::Primary { .. })) if follow(world, from, to).await => {
                world.count_fault("swap");
                return all_follow(world, &world.plan.clusters_but(&[from, to]), to).await;
            }
            _ => {}
        }
    }
}

/// Returns the position of the last record on an unsealed node of the cluster.
pub fn last_wal(world: &Simulation, cluster: usize) -> WalIndex {
    open_positions(world, cluster).into_iter().map(|position| position.wal).max().unwrap_or_default()
}

/// Returns the positions of the cluster's unsealed nodes in the shared history.
fn open_positions(world: &Simulation, cluster: usize) -> Vec<coffer::types::Position> {
    let open = world.plan.all_of(cluster).into_iter().filter(|host| is_unsealed(world, *host));
    open.map(|host| world.slot(host).store().positions().performance).collect()
}

/// Promotes a secondary by force, even if it lacks records or another primary exists.
pub async fn force_promote(world: &Simulation, new: usize) {
    set_role(world, new, ReplicationRole::is_primary, "secondary/promote", json!({ "force": true })).await;
    world.count_fault("force");
}

/// Lets the new primary follow the old one for a moment, until the old one has learned that it was replaced.
pub async fn fence_old_primary(world: &Simulation, old: usize, new: usize) {
    set_role(world, new, ReplicationRole::is_secondary, "primary/demote", json!({})).await;
    while !matches!(role(world, old), Some(ReplicationRole::Primary { state: PrimaryState::Fenced(_), .. })) {
        follow(world, new, old).await;
        tokio::time::sleep(RETRY_INTERVAL * 10).await;
    }
    world.count_fault("fenced");
}

/// Promotes a secondary by force while the old primary still accepts shared writes. Then the operator demotes the old primary, or it learns
/// from the new one that it was replaced. In the end it follows the new primary.
pub async fn force_failover(world: &Arc<Simulation>, clients: &Clients, old: usize, new: usize, rng: &mut Rng) {
    // Writes that the old primary acknowledges from here on may be lost, and the new one assigns its own version numbers.
    clients.histories.close(REGISTER);
    let others = world.plan.clusters_but(&[new]);
    others.iter().for_each(|other| world.suspend_checks(*other));
    let mut marks = Vec::from_iter(write_marker(world, old).await);
    force_promote(world, new).await;
    marks.extend(write_marker(world, old).await);
    tokio::time::sleep(Duration::from_millis(rng.between(0, 5000))).await;
    if rng.permille(500) {
        // The operator demotes the old primary, and the new one writes more records than the old one has.
        set_role(world, old, ReplicationRole::is_secondary, "primary/demote", json!({})).await;
        let is_past = || last_wal(world, new) > last_wal(world, old);
        // Times out if no client is writing.
        let _ = world.wait("the new primary is past the old one", STEP / 3, is_past).await;
        all_follow(world, &others, new).await;
        return check_writes_are_kept(world, old, new, &marks).await;
    }
    fence_old_primary(world, old, new).await;
    set_role(world, new, ReplicationRole::is_primary, "secondary/promote", json!({ "force": true })).await;
    set_role(world, old, ReplicationRole::is_secondary, "primary/demote", json!({})).await;
    all_follow(world, &others, new).await;
    check_writes_are_kept(world, old, new, &marks).await;
}

/// Cuts the links between two clusters for a while.
async fn cut_between(world: Arc<Simulation>, one: usize, other: usize, time: Duration) {
    let cut = |is_cut: bool| {
        for (a, b) in world.plan.all_of(one).into_iter().flat_map(|a| world.plan.all_of(other).into_iter().map(move |b| (a, b))) {
            world.net.cut(a, b, is_cut);
            world.net.cut(b, a, is_cut);
        }
    };
    // Don't cut links after everything was repaired.
    if !world.is_healed.load(Ordering::Relaxed) {
        cut(true);
        tokio::time::sleep(time).await;
        cut(false);
    }
}

/// Disables a secondary and bootstraps it again. Until it has all data, it must not serve clients.
pub async fn refill(world: &Arc<Simulation>, clients: &Arc<Clients>, primary: usize, secondary: usize, rng: &mut Rng) {
    // Its local data, its tokens and the writes it accepts as an independent cluster are lost.
    clients.histories.close(LOCAL[secondary]);
    world.suspend_checks(secondary);
    set_role(world, secondary, |role| *role == ReplicationRole::Alone, "secondary/disable", json!({})).await;
    world.count_fault("refill");
    let old_token = batch_token(world, secondary).await;
    let versions = clients.versions(primary).await;
    while !matches!(role(world, secondary), Some(ReplicationRole::Secondary { .. })) {
        let id = format!("{secondary}-at-{}", now().as_millis());
        if let Some(token) = request_role_change(world, primary, "primary/secondary-token", json!({ "id": id })).await {
            request_role_change(world, secondary, "secondary/enable", json!({ "token": token["wrap_info"]["token"] })).await;
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
    // From its first response on, the secondary must return the data that was shared before.
    world.resume_checks(secondary);
    clients.record_versions(secondary, versions);
    check_token_is_invalid(world, secondary, old_token).await;
    if rng.permille(500) {
        // The secondary has no data yet. It must not respond as if secrets were missing.
        tokio::spawn(cut_between(world.clone(), primary, secondary, Duration::from_millis(rng.between(1000, 4000))));
    }
    clients.spawn_task({
        let clients = clients.clone();
        async move { clients.read_as_user(secondary).await }
    });
    while create_root_token(world, secondary).await.is_err() {}
    while create_local_mounts(world, secondary).await.is_err() {}
}
