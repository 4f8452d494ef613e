//! The operator: sets up clusters through the API. Seals are in `seal`, replication roles in `roles`.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use coffer::core::{NodeState, RawRequest};
use coffer::raft::Consensus;
use coffer::state_machine::ReplicationRole;
use coffer::storage::StateStore;
use coffer::types::KeyPrefix;
use serde_json::{Value, json};

use coffer::raft::UpgradePhase;

use crate::invariants::LOCAL_CANARY;
use crate::limits::TTL_AND_MAX;
use crate::net::{CallError, HostId, now};
use crate::seal;
use crate::talk::{Reply, Request};
use crate::trace;
use crate::transport::raw;
use crate::world::Simulation;

/// Time limit of each setup step.
pub const STEP: Duration = Duration::from_secs(60);
/// A hand-over has refused the paths that the primary has changed too.
const LEAVES_PATHS: &str = "the hand-over is incomplete";
/// The password of all users.
pub const PASSWORD: &str = "correct-horse-battery";
/// A user with read access, and its policy.
pub const READER: &str = "reader";
/// A policy that allows access to everything below `kv/data/open`.
pub const ALLOW_POLICY: &str = "open";
/// A policy that denies what `ALLOW_POLICY` allows.
pub const DENY_POLICY: &str = "shut";
/// Auth mount with a short token TTL.
pub const SHORT_TTL_MOUNT: &str = "brief";
/// Error for a path that has a mount.
const IN_USE: &str = "already in use";
/// Error for a node that is no longer a member: the response to an earlier removal may have been lost.
pub const IS_NO_PEER: &str = "is not a node of this cluster";
/// Time limit of an API call.
const CALL: Duration = Duration::from_secs(20);

/// Sends a request to a host. Returns the status and the JSON body.
///
/// # Errors
/// If there was no response.
pub async fn send_request(
    world: &Simulation,
    host: HostId,
    method: &str,
    path: &str,
    token: &str,
    body: &Value,
) -> Result<(u16, Value), CallError> {
    send(world, host, raw(method, path, Some(token), body)).await
}

/// Sends a prepared request as the operator.
///
/// # Errors
/// If there was no response.
pub async fn send(world: &Simulation, host: HostId, request: RawRequest) -> Result<(u16, Value), CallError> {
    match world.net.call(world.plan.clients_host(), host, Request::Client(request), CALL).await? {
        Reply::Response(response) => Ok((response.status, serde_json::from_slice(&response.body).unwrap_or_default())),
        _ => Err(CallError::Unknown("unexpected reply")),
    }
}

/// Repeats a request on the given hosts in turn, until it succeeds or `STEP` has passed.
///
/// # Errors
/// With the last response.
pub async fn send_until_ok(
    world: &Simulation,
    hosts: &[HostId],
    method: &str,
    path: &str,
    token: &str,
    body: &Value,
) -> Result<Value, String> {
    let end = now() + STEP;
    let mut last = String::new();
    let mut at = 0;
    while now() < end {
        match send_request(world, hosts[at % hosts.len()], method, path, token, body).await {
            Ok((status, response)) if status < 300 || [IS_NO_PEER, LEAVES_PATHS].iter().any(|text| response.to_string().contains(text)) => {
                return Ok(response);
            }
            Ok((status, response)) => last = format!("{status} {response}"),
            Err(error) => last = format!("{error:?}"),
        }
        // A retry would return the same error.
        if last.contains(IN_USE) {
            break;
        }
        at += 1;
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    Err(format!("{method} {path}: {last}"))
}

/// Reports whether the node on `host` runs and is unsealed.
pub fn is_unsealed(world: &Simulation, host: HostId) -> bool {
    let node_state = world.slot(host).running().map(|running| running.core.node_state());
    matches!(node_state, Some(NodeState::Active | NodeState::Standby { .. }))
}

/// Returns the active node of a cluster. A suspended node doesn't count, whatever its state was.
pub fn active(world: &Simulation, cluster: usize) -> Option<HostId> {
    let is_active = |host: &HostId| {
        let slot = world.slot(*host);
        !slot.is_held.load(Ordering::Relaxed) && slot.running().is_some_and(|running| running.core.node_state() == NodeState::Active)
    };
    world.plan.all_of(cluster).into_iter().find(is_active)
}

/// Returns the active node, which must exist.
///
/// # Errors
/// If no node is active.
pub fn active_of(world: &Simulation, cluster: usize) -> Result<HostId, String> {
    active(world, cluster).ok_or_else(|| format!("no node is active in cluster {cluster}"))
}

/// Returns the role of a cluster, according to its active node.
pub fn role(world: &Simulation, cluster: usize) -> Option<ReplicationRole> {
    active(world, cluster).map(|host| world.slot(host).store().role())
}

/// Creates cluster number `cluster`: initializes the first member, and joins the others.
///
/// # Errors
/// If a request fails, or not all members become voters.
pub async fn create_cluster(world: &Arc<Simulation>, cluster: usize) -> Result<(), String> {
    let members = world.plan.first_members(cluster);
    let first = members[0];
    let response = send_until_ok(world, &[first], "PUT", "sys/init", "", &json!({ "secret_shares": 1, "secret_threshold": 1 })).await?;
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    world.set_initial_shares(cluster, vec![text(&response["keys_base64"][0])]);
    world.set_root_token(cluster, text(&response["root_token"]));
    seal::unseal(world, first).await?;
    for member in &members[1..] {
        join(world, *member, first).await?;
    }
    world.wait("all members vote", STEP, || is_complete(world, cluster)).await
}

/// Reports whether all hosts that should run are running and unsealed, and vote unless they have a placement.
pub fn is_complete(world: &Simulation, cluster: usize) -> bool {
    let hosts = world.expected_hosts(cluster);
    let Some(running) = active(world, cluster).and_then(|host| world.slot(host).running()) else { return false };
    let status = running.raft.status().borrow().clone();
    let is_member = |host: &HostId| status.peers.iter().any(|peer| peer.member.name == world.names[host.0]);
    let voters = hosts.iter().filter(|host| is_voter(world, cluster, **host)).count();
    let has_its_voters = match &status.voting {
        None => voters == hosts.len(),
        Some(voting) => {
            matches!(voting.phase, UpgradePhase::Idle | UpgradePhase::AwaitServerRemoval)
                && voters >= hosts.len().min(world.plan.sizes[cluster])
        }
    };
    has_its_voters && hosts.iter().all(|host| is_unsealed(world, *host) && is_member(host))
}

/// Reports whether `host` is a voter, according to the cluster's active node.
pub fn is_voter(world: &Simulation, cluster: usize, host: HostId) -> bool {
    let Some(running) = active(world, cluster).and_then(|host| world.slot(host).running()) else { return false };
    let status = running.raft.status();
    let status = status.borrow();
    status.peers.iter().any(|peer| peer.is_voter && peer.member.name == world.names[host.0])
}

/// Joins `host` to the cluster of `through`, and unseals it.
///
/// # Errors
/// If the request or the unsealing fails.
pub async fn join(world: &Arc<Simulation>, host: HostId, through: HostId) -> Result<(), String> {
    let leader = world.api_addr(through);
    send_until_ok(world, &[host], "PUT", "sys/storage/raft/join", "", &json!({ "leader_api_addr": leader })).await?;
    seal::unseal(world, host).await
}

/// Creates the mounts and the policy for clients: a shared and a local KV mount.
///
/// # Errors
/// If a request fails.
pub async fn create_mounts(world: &Simulation, cluster: usize) -> Result<(), String> {
    let (hosts, root) = (world.plan.first_members(cluster), &world.root(cluster));
    send_until_ok(world, &hosts, "PUT", "sys/mounts/kv", root, &json!({ "type": "kv", "options": { "version": "2" } })).await?;
    send_until_ok(world, &hosts, "PUT", "sys/auth/up", root, &json!({ "type": "userpass" })).await?;
    send_until_ok(world, &hosts, "PUT", "auth/up/users/somebody", root, &json!({ "password": PASSWORD })).await?;
    let policy = json!({ "policy": "path \"kv/data/*\" { capabilities = [\"read\"] }" });
    send_until_ok(world, &hosts, "PUT", &format!("sys/policies/acl/{READER}"), root, &policy).await?;
    let user = json!({ "password": PASSWORD, "token_policies": READER });
    send_until_ok(world, &hosts, "PUT", &format!("auth/up/users/{READER}"), root, &user).await?;
    let ttls = json!({ "default_lease_ttl": format!("{}s", TTL_AND_MAX.0), "max_lease_ttl": format!("{}s", TTL_AND_MAX.1) });
    send_until_ok(world, &hosts, "PUT", &format!("sys/auth/{SHORT_TTL_MOUNT}"), root, &json!({ "type": "userpass", "config": ttls }))
        .await?;
    send_until_ok(world, &hosts, "PUT", &format!("auth/{SHORT_TTL_MOUNT}/users/{READER}"), root, &json!({ "password": PASSWORD })).await?;
    let open = r#"path "kv/data/open/*" { capabilities = ["create", "update", "read", "list", "delete"] }
                  path "kv/data/open/shut/*" { capabilities = ["deny"] }
                  path "kv/data/one/+" { capabilities = ["create", "update", "read", "list", "delete"] }
                  path "kv/data/alone" { capabilities = ["create", "update", "read", "list", "delete"] }
                  path "auth/token/create" { capabilities = ["update"] }"#;
    let shut = r#"path "kv/data/open/*" { capabilities = ["deny"] }"#;
    for (name, policy) in [(ALLOW_POLICY, open), (DENY_POLICY, shut)] {
        send_until_ok(world, &hosts, "PUT", &format!("sys/policies/acl/{name}"), root, &json!({ "policy": policy })).await?;
    }
    if world.plan.audits {
        let options = json!({ "file_path": world.audit_file.to_string_lossy() });
        send_until_ok(world, &hosts, "PUT", "sys/audit/file", root, &json!({ "type": "file", "options": options })).await?;
    }
    create_local_mounts(world, cluster).await
}

/// Creates the local mounts: secrets and users.
///
/// # Errors
/// If a request fails.
pub async fn create_local_mounts(world: &Simulation, cluster: usize) -> Result<(), String> {
    let hosts = world.expected_hosts(cluster);
    for (folder, kind) in [("mounts", "kv"), ("auth", "userpass")] {
        let path = format!("sys/{folder}/{LOCAL_CANARY}");
        mount(world, (cluster, &hosts), &path, &json!({ "type": kind, "local": true })).await?;
    }
    Ok(())
}

/// Creates a mount at an unused path. If the path is in use, an earlier request succeeded although its response was lost.
///
/// # Errors
/// If the request fails for another reason.
pub async fn mount(world: &Simulation, (cluster, hosts): (usize, &[HostId]), path: &str, body: &Value) -> Result<(), String> {
    match send_until_ok(world, hosts, "PUT", path, &world.root(cluster), body).await {
        Err(reason) if reason.contains(IN_USE) => Ok(()),
        done => done.map(drop),
    }
}

/// Lists the paths of the rows below a prefix on a cluster's active node.
///
/// # Errors
/// If no node is active.
pub fn stored(world: &Simulation, cluster: usize, below: &KeyPrefix) -> Result<Vec<Arc<str>>, String> {
    let host = active(world, cluster).ok_or("no node is active")?;
    world.slot(host).store().reader().list(below, None, usize::MAX).map_err(|error| error.to_string())
}

/// Adds the result of a step to the trace.
pub fn log_result(what: &str, done: &Result<(), String>) {
    match done {
        Ok(()) => trace::line(format_args!("operator: {what}")),
        Err(reason) => trace::line(format_args!("operator: {what} failed: {reason}")),
    }
}
