//! Checks ordinary operations after the recovery: every node of every cluster must return the expected responses.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};

use crate::convergence::{client_nodes, create_tokens, wait_for_read_status, wait_for_response};
use crate::disk::CrashLoss;
use crate::kv::LOCAL_VALUE;
use crate::liveness::RECOVERY_TIMEOUT;
use crate::net::{HostId, now};
use crate::operator::{active, active_of, is_unsealed, is_voter, mount, send_request, send_until_ok};
use crate::seal;
use crate::trace;
use crate::world::{HostCommand, Simulation};

/// Path of a local mount, before and after it is moved.
const LOCAL_MOUNT: &str = "homely";
const MOVED_MOUNT: &str = "homely-moved";
/// Name of a policy when it is created, and when it is deleted.
const LOWER_CASE_NAME: &str = "folded";
const MIXED_CASE_NAME: &str = "Folded";
/// Time in which a non-voter could wrongly become a voter.
const PROMOTION_WAIT: Duration = Duration::from_secs(5);

/// A moved local mount stays local and keeps its data.
///
/// # Errors
/// With the first unexpected response.
pub async fn check_local_remount(world: &Simulation) -> Result<(), String> {
    for cluster in 0..world.plan.sizes.len() {
        let (hosts, root) = (world.expected_hosts(cluster), world.root(cluster));
        mount(world, (cluster, &hosts), &format!("sys/mounts/{LOCAL_MOUNT}"), &json!({ "type": "kv", "local": true })).await?;
        send_until_ok(world, &hosts, "POST", &format!("{LOCAL_MOUNT}/mine"), &root, &json!({ "v": LOCAL_VALUE })).await?;
        let host = active_of(world, cluster)?;
        // Ignore errors: the move is checked below.
        let _ = send_request(world, host, "POST", "sys/remount", &root, &json!({ "from": LOCAL_MOUNT, "to": MOVED_MOUNT })).await;
        for host in hosts {
            let is_local = |status: u16, response: &Value| status == 200 && response["data"]["local"] == true;
            wait_for_response(world, host, ("GET", &format!("sys/mounts/{MOVED_MOUNT}"), &root), &Value::Null, is_local).await?;
            let is_expected = |status: u16, response: &Value| status == 200 && response["data"]["v"] == LOCAL_VALUE;
            wait_for_response(world, host, ("GET", &format!("{MOVED_MOUNT}/mine"), &root), &Value::Null, is_expected).await?;
        }
    }
    Ok(())
}

/// Disabling a local mount doesn't affect mounts of other clusters at the same path.
///
/// # Errors
/// With the first unexpected response.
pub async fn check_local_unmount(world: &Simulation) -> Result<(), String> {
    let clusters = 0..world.plan.sizes.len();
    for gone in clusters.clone() {
        send_until_ok(world, &world.expected_hosts(gone), "DELETE", &format!("sys/mounts/{MOVED_MOUNT}"), &world.root(gone), &Value::Null)
            .await?;
        for cluster in clusters.clone() {
            let is_expected = |status: u16, response: &Value| match cluster > gone {
                true => status == 200 && response["data"]["v"] == LOCAL_VALUE,
                false => status == 404 && response["errors"].to_string().contains("no handler"),
            };
            let secret = format!("{MOVED_MOUNT}/mine");
            wait_for_response(world, active_of(world, cluster)?, ("GET", &secret, &world.root(cluster)), &Value::Null, is_expected).await?;
        }
    }
    Ok(())
}

/// A node that joins as a non-voter is never promoted to a voter.
///
/// # Errors
/// If the node becomes a voter, or cannot join.
pub async fn check_non_voter(world: &Arc<Simulation>, cluster: usize) -> Result<(), String> {
    let is_free = |host: &HostId| !world.slot(*host).should_run();
    let Some(host) = world.plan.all_of(cluster).into_iter().find(is_free) else { return Ok(()) };
    let leader = active_of(world, cluster)?;
    world.send_command(HostCommand::Wipe(host));
    // The host must not be marked as wanted, or the operator's script would join it as a voter.
    world.send_command(HostCommand::Invite(host));
    world.wait("the node runs", RECOVERY_TIMEOUT, || world.slot(host).running().is_some()).await?;
    let body = json!({ "leader_api_addr": world.api_addr(leader), "non_voter": true });
    send_until_ok(world, &[host], "PUT", "sys/storage/raft/join", "", &body).await?;
    seal::unseal(world, host).await?;
    tokio::time::sleep(PROMOTION_WAIT).await;
    let has_vote = is_voter(world, cluster, host);
    let body = json!({ "server_id": world.names[host.0] });
    send_until_ok(world, &world.expected_hosts(cluster), "PUT", "sys/storage/raft/remove-peer", &world.root(cluster), &body).await?;
    world.send_command(HostCommand::Down(host, CrashLoss::Process));
    if has_vote { Err(format!("{} joined as a non-voter, but is a voter", trace::name(host))) } else { Ok(()) }
}

/// Names of policies are case-insensitive.
///
/// # Errors
/// With the first unexpected response.
pub async fn check_policy_name_case(world: &Simulation, primary: usize) -> Result<(), String> {
    let (hosts, root) = (world.expected_hosts(primary), world.root(primary));
    let policy = json!({ "policy": r#"path "kv/data/fresh" { capabilities = ["read"] }"# });
    send_until_ok(world, &hosts, "PUT", &format!("sys/policies/acl/{LOWER_CASE_NAME}"), &root, &policy).await?;
    let tokens = create_tokens(world, MIXED_CASE_NAME).await?;
    wait_for_read_status(world, &tokens, 200).await?;
    send_until_ok(world, &hosts, "DELETE", &format!("sys/policies/acl/{MIXED_CASE_NAME}"), &root, &Value::Null).await?;
    wait_for_read_status(world, &tokens, 403).await
}

/// Tuning a mount keeps the options that the request omits.
///
/// # Errors
/// With the first unexpected response.
pub async fn check_partial_tuning(world: &Simulation, primary: usize) -> Result<(), String> {
    let body = json!({ "options": { "note": "last" } });
    send_until_ok(world, &world.expected_hosts(primary), "POST", "sys/mounts/kv/tune", &world.root(primary), &body).await?;
    for (cluster, host) in client_nodes(world) {
        let is_expected = |status: u16, response: &Value| {
            let options = &response["data"]["options"];
            status == 200 && options["note"] == "last" && options["version"] == "2"
        };
        wait_for_response(world, host, ("GET", "sys/mounts/kv/tune", &world.root(cluster)), &Value::Null, is_expected).await?;
    }
    Ok(())
}

/// A rekey can increase and decrease the number of key shares, and replace the root key.
///
/// # Errors
/// If a rekey doesn't succeed in time.
pub async fn check_rekey(world: &Simulation, cluster: usize) -> Result<(), String> {
    for (numbers, replace_root_key) in [((3, 2), true), ((1, 1), false)] {
        let end = now() + RECOVERY_TIMEOUT;
        while !seal::rekey_to(world, cluster, numbers, replace_root_key, None).await {
            if now() > end {
                return Err(format!("rekeying cluster {cluster} to {numbers:?} shares failed"));
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }
    Ok(())
}

/// A sealed node reports the number of key shares of the current seal, not of the one from when it joined.
///
/// # Errors
/// With the reported numbers.
pub async fn check_seal_status(world: &Simulation) -> Result<(), String> {
    for cluster in 0..world.plan.sizes.len() {
        let host = active_of(world, cluster)?;
        let numbers = async || match send_request(world, host, "GET", "sys/seal-status", "", &Value::Null).await {
            Ok((200, response)) => Ok((response["t"].clone(), response["n"].clone())),
            other => Err(format!("{} returns no seal status: {other:?}", trace::name(host))),
        };
        let open = numbers().await?;
        let _ = send_request(world, host, "PUT", "sys/seal", &world.root(cluster), &json!({})).await;
        let sealed = numbers().await?;
        if sealed != open {
            return Err(format!("{} reports {sealed:?} key shares while sealed, but {open:?} are in force", trace::name(host)));
        }
        world
            .wait("the node is unsealed again and the cluster has an active node", RECOVERY_TIMEOUT, || {
                is_unsealed(world, host) && active(world, cluster).is_some()
            })
            .await?;
    }
    Ok(())
}
