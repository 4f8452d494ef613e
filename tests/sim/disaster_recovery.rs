//! DR replication: in some seeds, the first cluster has a DR secondary. It must reject all clients, and takes over in the end. Then it has
//! the local secrets, the tokens and the role of the replaced cluster, which becomes its DR secondary.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use coffer::state_machine::{PrimaryState, ReplicationRole, SyncState};
use coffer::storage::StateStore;
use coffer::types::Scope;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::convergence::wait_for_response;
use crate::disk::CrashLoss;
use crate::invariants::LOCAL_CANARY;
use crate::liveness::RECOVERY_TIMEOUT;
use crate::nemesis::{cut, writable_cluster};
use crate::net::{HostId, now};
use crate::operator::{active, role, send_request, send_until_ok};
use crate::rng::Rng;
use crate::trace;
use crate::world::{HostCommand, Simulation};

const API: &str = "sys/replication/dr";
/// The cluster that has the DR secondary.
const ORIGINAL: usize = 0;
const RETRY: Duration = Duration::from_millis(300);
/// Number of secrets that are written while the primary fails.
const WRITES: u64 = 100;

/// Returns the DR role of a cluster, according to its active node.
fn dr_role(world: &Simulation, cluster: usize) -> Option<ReplicationRole> {
    active(world, cluster).map(|host| world.slot(host).store().dr_role())
}

/// Repeats a request on the active node of a cluster until `is_done` accepts the cluster's DR role.
async fn set_role(
    world: &Simulation,
    cluster: usize,
    is_done: fn(&ReplicationRole) -> bool,
    path: &str,
    body: Value,
) -> Result<(), String> {
    let (end, mut last) = (now() + RECOVERY_TIMEOUT, String::new());
    while !dr_role(world, cluster).is_some_and(|role| is_done(&role)) {
        if now() > end {
            return Err(format!("dr/{path} has no effect in cluster {cluster}: {last}"));
        }
        if let Some(host) = active(world, cluster) {
            last = format!("{:?}", send_request(world, host, "PUT", &format!("{API}/{path}"), &world.root(cluster), &body).await);
        }
        sleep(RETRY).await;
    }
    Ok(())
}

async fn activation(world: &Simulation, primary: usize) -> Result<Value, String> {
    let body = json!({ "id": format!("copy-at-{}", now().as_millis()) });
    let path = format!("{API}/primary/secondary-token");
    Ok(send_until_ok(world, &world.expected_hosts(primary), "PUT", &path, &world.root(primary), &body).await?["wrap_info"]["token"].clone())
}

/// Makes `secondary` the DR secondary of the first cluster.
///
/// # Errors
/// With the step that failed.
pub async fn replicate(world: &Arc<Simulation>, secondary: usize) -> Result<(), String> {
    set_role(world, ORIGINAL, ReplicationRole::is_primary, "primary/enable", json!({})).await?;
    let token = activation(world, ORIGINAL).await?;
    set_role(world, secondary, ReplicationRole::is_secondary, "secondary/enable", json!({ "token": token })).await?;
    world.set_root_token(secondary, world.root(ORIGINAL));
    wait_until_equal(world, secondary).await
}

/// Injects faults into the DR secondary until everything is repaired, and sends it client requests, which it must reject.
pub async fn inject_faults(world: Arc<Simulation>, secondary: usize) {
    let mut rng = Rng::new(world.plan.seed, "disaster recovery");
    let (ours, theirs) = (world.plan.all_of(ORIGINAL), world.plan.all_of(secondary));
    let links: Vec<(HostId, HostId)> = ours.iter().flat_map(|a| theirs.iter().flat_map(|b| [(*a, *b), (*b, *a)])).collect();
    while !world.is_healed.load(Ordering::Relaxed) {
        sleep(Duration::from_millis(rng.between(100, 1500))).await;
        let host = *rng.pick(&theirs);
        if let Err(reason) = check_rejects_clients(&world, host).await {
            return world.fail(reason);
        }
        match rng.below(12) {
            0 => world.restart_host(host, CrashLoss::Process, Duration::from_millis(rng.between(200, 4000))).await,
            1 => world.restart_host(host, CrashLoss::Power, Duration::from_millis(rng.between(200, 4000))).await,
            2 => {
                cut(&world, &links, true);
                sleep(Duration::from_millis(rng.between(200, 8000))).await;
                cut(&world, &links, false);
            }
            _ => {}
        }
    }
}

/// Checks that a DR secondary rejects reads, writes and logins.
async fn check_rejects_clients(world: &Simulation, host: HostId) -> Result<(), String> {
    let root = world.root(ORIGINAL);
    for (method, path) in [("GET", "kv/data/fresh"), ("POST", "kv/data/late"), ("GET", "auth/token/lookup-self"), ("GET", "sys/mounts")] {
        let body = if method == "POST" { json!({ "data": { "v": "late" } }) } else { Value::Null };
        if let Ok((200..300, response)) = send_request(world, host, method, path, &root, &body).await {
            return Err(format!("{}, a node of a DR secondary, serves {method} {path}: {response}", trace::name(host)));
        }
    }
    Ok(())
}

/// Waits until both clusters have the same shared and local rows at the same position, on all nodes.
async fn wait_until_equal(world: &Simulation, secondary: usize) -> Result<(), String> {
    let state = |host: HostId| {
        let store = world.slot(host).store();
        let filling = matches!(store.dr_role(), ReplicationRole::Secondary { sync: SyncState::Initial, .. });
        (filling, store.positions().dr, store.sums(Scope::Shared), store.sums(Scope::Local))
    };
    let states = || [ORIGINAL, secondary].into_iter().flat_map(|cluster| world.expected_hosts(cluster)).map(state).collect::<Vec<_>>();
    let is_equal = || states().windows(2).all(|pair| !pair[0].0 && pair[0] == pair[1]);
    let positions = || states().iter().map(|(filling, position, ..)| format!("{filling} {position:?}")).collect::<Vec<_>>().join(", ");
    world
        .wait("the DR secondary is equal to its primary", RECOVERY_TIMEOUT, is_equal)
        .await
        .map_err(|reason| format!("{reason}: {}", positions()))
}

/// The DR secondary takes over: after the loss of its primary, or as planned.
///
/// # Errors
/// With missing data, or the step that failed.
pub async fn check_takeover(world: &Arc<Simulation>, secondary: usize) -> Result<(), String> {
    let mut rng = Rng::new(world.plan.seed, "takeover");
    wait_until_equal(world, secondary).await?;
    for host in world.expected_hosts(secondary) {
        check_rejects_clients(world, host).await?;
    }
    let (hosts, root) = (world.expected_hosts(ORIGINAL), world.root(ORIGINAL));
    world.set_root_token(secondary, root.clone());
    let was_primary = role(world, ORIGINAL).is_some_and(|role| role.is_primary());
    let token = send_until_ok(world, &hosts, "POST", "auth/token/create", &root, &json!({ "ttl": "1h" })).await?;
    let token = token["auth"]["client_token"].as_str().unwrap_or_default().to_owned();
    send_until_ok(world, &hosts, "POST", "cubbyhole/mine", &token, &json!({ "v": "mine" })).await?;
    wait_until_equal(world, secondary).await?;

    let is_lost = rng.permille(700);
    let acknowledged = if is_lost {
        let loss = if rng.permille(500) { CrashLoss::Power } else { CrashLoss::Process };
        let loss_at = Duration::from_millis(rng.between(0, 1500));
        let (acknowledged, ()) = tokio::join!(write_until_lost(world), async {
            sleep(loss_at).await;
            hosts.iter().for_each(|host| world.send_command(HostCommand::Down(*host, loss)));
        });
        acknowledged
    } else {
        let acknowledged = write_until_lost(world).await;
        set_role(world, ORIGINAL, ReplicationRole::is_secondary, "primary/demote", json!({})).await?;
        wait_until_equal(world, secondary).await?;
        acknowledged
    };
    trace::line(format_args!("the DR secondary takes over after {} acknowledged writes", acknowledged.len()));
    set_role(world, secondary, ReplicationRole::is_primary, "secondary/promote", json!({ "dr_operation_token": root })).await?;
    world.count_fault(if is_lost { "disaster" } else { "planned takeover" });
    for host in world.expected_hosts(secondary) {
        let has_value = |status: u16, response: &Value| status == 200 && response["data"]["v"] == "mine";
        wait_for_response(world, host, ("GET", "cubbyhole/mine", &token), &Value::Null, has_value).await?;
    }
    if role(world, secondary).is_some_and(|role| role.is_primary()) != was_primary {
        return Err(format!("the promoted cluster has another role in performance replication: {:?}", role(world, secondary)));
    }
    check_prefix(world, secondary, &acknowledged, is_lost).await?;
    check_performance_secondaries(world, secondary).await?;
    rejoin_old_primary(world, secondary).await
}

/// Writes local secrets one after the other. Returns the numbers of those that were acknowledged.
async fn write_until_lost(world: &Simulation) -> Vec<u64> {
    let mut acknowledged = Vec::new();
    for mark in 0..WRITES {
        let Some(host) = active(world, ORIGINAL) else { break };
        let path = format!("{LOCAL_CANARY}/mark{mark}");
        if let Ok((200..300, _)) = send_request(world, host, "POST", &path, &world.root(ORIGINAL), &json!({ "v": mark })).await {
            acknowledged.push(mark);
        }
    }
    acknowledged
}

/// Checks that the promoted cluster has a prefix of the acknowledged writes, or all of them unless `may_lose_writes`.
async fn check_prefix(world: &Simulation, secondary: usize, acknowledged: &[u64], may_lose_writes: bool) -> Result<(), String> {
    let keys = send_until_ok(world, &world.expected_hosts(secondary), "LIST", LOCAL_CANARY, &world.root(secondary), &Value::Null).await?;
    let names: Vec<&str> = keys["data"]["keys"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
    let has = |mark: &u64| names.contains(&format!("mark{mark}").as_str());
    let prefix_len = acknowledged.iter().take_while(|mark| has(mark)).count();
    if acknowledged[prefix_len..].iter().any(has) || (!may_lose_writes && prefix_len < acknowledged.len()) {
        return Err(format!("the promoted cluster has only {names:?} of the acknowledged writes {acknowledged:?}"));
    }
    trace::line(format_args!("the promoted cluster has {prefix_len} of {} acknowledged writes", acknowledged.len()));
    Ok(())
}

/// Checks that shared writes still reach all clusters: they must find the promoted cluster without an operator's help.
async fn check_performance_secondaries(world: &Simulation, secondary: usize) -> Result<(), String> {
    let others = world.plan.clusters_but(&[ORIGINAL]);
    let follows = role(world, secondary).is_some_and(|role| role.is_secondary());
    let primary = if follows { writable_cluster(world).ok_or("no cluster takes shared writes")? } else { secondary };
    let body = json!({ "data": { "v": "after the disaster" } });
    send_until_ok(world, &world.expected_hosts(primary), "POST", "kv/data/after", &world.root(primary), &body).await?;
    let is_expected = |status: u16, response: &Value| status == 200 && response["data"]["data"]["v"] == "after the disaster";
    for cluster in others.into_iter().chain([secondary]) {
        for host in world.expected_hosts(cluster) {
            wait_for_response(world, host, ("GET", "kv/data/after", &world.root(cluster)), &Value::Null, is_expected).await?;
        }
    }
    Ok(())
}

/// The replaced cluster returns, rejects writes, and becomes the DR secondary.
async fn rejoin_old_primary(world: &Simulation, secondary: usize) -> Result<(), String> {
    let hosts = world.expected_hosts(ORIGINAL);
    hosts.iter().for_each(|host| world.send_command(HostCommand::Start(*host)));
    let is_replaced = || {
        matches!(
            dr_role(world, ORIGINAL),
            Some(ReplicationRole::Secondary { .. } | ReplicationRole::Primary { state: PrimaryState::Fenced(_), .. })
        )
    };
    world.wait("the replaced cluster has learned of the promotion", RECOVERY_TIMEOUT, is_replaced).await?;
    for host in &hosts {
        let path = format!("{LOCAL_CANARY}/late");
        if let Ok((200..300, _)) = send_request(world, *host, "POST", &path, &world.root(ORIGINAL), &json!({ "v": "late" })).await {
            return Err("a cluster accepted a write after its DR secondary had replaced it".to_owned());
        }
    }
    set_role(world, ORIGINAL, ReplicationRole::is_secondary, "primary/demote", json!({})).await?;
    let body = json!({ "token": activation(world, secondary).await?, "dr_operation_token": world.root(secondary) });
    send_until_ok(world, &hosts, "PUT", &format!("{API}/secondary/update-primary"), "", &body).await?;
    wait_until_equal(world, secondary).await
}
