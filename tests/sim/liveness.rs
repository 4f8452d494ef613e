//! Checks that the clusters recover within a bounded time after all faults were repaired: all nodes run, each cluster has one active node,
//! all replicas are equal, and a new write is visible everywhere.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use coffer::core::NodeState;
use coffer::raft::Consensus;
use coffer::storage::StateStore;
use coffer::types::Scope;
use parking_lot::Mutex;
use serde_json::json;

use crate::after_heal;
use crate::basic_operations;
use crate::clients::Clients;
use crate::convergence;
use crate::disaster_recovery;
use crate::diverging_histories;
use crate::invariants::recount;
use crate::isolation;
use crate::local_data;
use crate::nemesis::{accepts_shared_writes, writable_cluster};
use crate::net::{HostId, now};
use crate::node_replacement;
use crate::operator::{active, is_unsealed, send_request};
use crate::returns;
use crate::revoked_secondaries;
use crate::secrets_sync::{self, Shop};
use crate::settings;
use crate::trace;
use crate::world::Simulation;

/// Time limit of each recovery step.
pub const RECOVERY_TIMEOUT: Duration = Duration::from_secs(120);
/// Time limit for deleting expired and revoked data.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(60);

/// Waits until the clusters have recovered, and then runs all final checks.
///
/// # Errors
/// With the first check that fails.
pub async fn check(world: &Arc<Simulation>, clients: &Arc<Clients>, shop: Option<&Mutex<Shop>>) -> Result<(), String> {
    let clusters: Vec<usize> = (0..world.plan.sizes.len()).collect();
    let is_healthy = |cluster: usize| {
        let hosts = world.expected_hosts(cluster);
        let actives = hosts.iter().filter(|host| world.slot(**host).running().is_some_and(|it| it.core.node_state() == NodeState::Active));
        actives.count() == 1 && hosts.iter().all(|host| is_unsealed(world, *host))
    };
    // Wait for removals, because a node that leaves is not checked.
    let is_changing = || world.is_changing.iter().any(|is_changing| is_changing.load(Ordering::Relaxed));
    world.wait("no membership change is running", RECOVERY_TIMEOUT, || !is_changing()).await?;
    world
        .wait("every node is unsealed and one of each cluster is active", RECOVERY_TIMEOUT, || {
            clusters.iter().all(|cluster| is_healthy(*cluster))
        })
        .await
        .map_err(|reason| format!("{reason}: {}", describe_nodes(world)))?;
    world
        .wait("no role change is running", RECOVERY_TIMEOUT, || !world.is_changing_roles.load(Ordering::Relaxed))
        .await
        .map_err(|reason| format!("{reason}: {}", describe_nodes(world)))?;
    world
        .wait("one cluster takes shared writes", RECOVERY_TIMEOUT, || {
            clusters.iter().filter(|cluster| accepts_shared_writes(world, **cluster)).count() == 1
        })
        .await?;
    let primary = writable_cluster(world).unwrap_or_default();

    let end = now() + RECOVERY_TIMEOUT;
    let value = format!("fresh {}", world.plan.seed);
    loop {
        let written = match active(world, primary) {
            Some(host) => {
                send_request(world, host, "POST", "kv/data/fresh", &world.root(primary), &json!({ "data": { "v": value } })).await
            }
            None => Err(crate::net::CallError::NotSent("no node is active")),
        };
        match written {
            Ok((200..300, _)) => break,
            other if now() > end => return Err(format!("a write failed after the recovery: {other:?}")),
            _ => tokio::time::sleep(Duration::from_millis(200)).await,
        }
    }
    trace::line(format_args!("the clusters accept writes"));
    convergence::check_write_is_replicated(world, &value).await?;
    if let Some(shop) = shop {
        world.wait("the clients have stopped", RECOVERY_TIMEOUT, || clients.have_stopped()).await?;
        secrets_sync::check(world, shop, primary).await?;
    }
    convergence::check_policies_and_mounts(world, primary).await?;
    convergence::check_key_rotation(world, primary).await?;
    for cluster in &clusters {
        local_data::create_local_user(world, *cluster).await?;
    }
    local_data::check_local_data(world).await?;
    convergence::wait_for_streaming(world, primary).await?;
    // A new active node must rely on stored data, not on caches.
    for cluster in &clusters {
        local_data::change_active_node(world, *cluster).await.map_err(|reason| format!("{reason}: {}", describe_nodes(world)))?;
    }
    convergence::check_write_is_replicated(world, &value).await?;
    local_data::check_local_data(world).await?;
    after_heal::check_local_remount(world).await?;
    after_heal::check_local_unmount(world).await?;
    after_heal::check_policy_name_case(world, primary).await?;
    after_heal::check_partial_tuning(world, primary).await?;
    basic_operations::run_all(world, primary).await?;
    after_heal::check_non_voter(world, primary).await?;
    let hosts: Vec<HostId> = clusters.iter().flat_map(|cluster| world.expected_hosts(*cluster)).collect();
    let are_equal = || {
        let shared: Vec<_> = hosts.iter().map(|host| world.slot(*host).store().sums(Scope::Shared)).collect();
        let local = |cluster: usize| {
            world.expected_hosts(cluster).into_iter().map(|host| world.slot(host).store().sums(Scope::Local)).collect::<Vec<_>>()
        };
        let uses =
            |cluster: usize| world.expected_hosts(cluster).into_iter().map(|host| world.slot(host).store().key_uses()).collect::<Vec<_>>();
        shared.windows(2).all(|pair| pair[0] == pair[1])
            && clusters.iter().all(|cluster| uses(*cluster).windows(2).all(|pair| pair[0] == pair[1]))
            && clusters.iter().all(|cluster| local(*cluster).windows(2).all(|pair| pair[0] == pair[1]))
    };
    world
        .wait("all replicas are equal", RECOVERY_TIMEOUT, are_equal)
        .await
        .map_err(|reason| format!("{reason}: {}", describe_nodes(world)))?;
    for host in &hosts {
        recount(&world.slot(*host).store()).map_err(|reason| format!("{}: {reason}", trace::name(*host)))?;
    }
    // The final reads must begin after the last write has completed.
    world.wait("the clients have stopped", RECOVERY_TIMEOUT, || clients.have_stopped()).await?;
    isolation::run(world, primary).await.map_err(|reason| format!("{reason}: {}", describe_nodes(world)))?;
    world
        .wait("all replicas are equal again", RECOVERY_TIMEOUT, are_equal)
        .await
        .map_err(|reason| format!("{reason}: {}", describe_nodes(world)))?;
    for cluster in &clusters {
        wait_until_empty("expired tokens", async || clients.expired_tokens(*cluster).await).await?;
        wait_until_empty("cubbyholes of revoked tokens", async || clients.orphaned_cubbyholes(*cluster).await).await?;
        wait_until_empty("rows of removed mounts", async || clients.rows_without_mount(*cluster).await).await?;
        wait_until_empty("logins of removed mounts", async || clients.logins_of_disabled_mounts(*cluster).await).await?;
        wait_until_empty("wrongly revoked logins", async || clients.wrongly_revoked_logins().await).await?;
        wait_until_empty("destroyed versions", async || clients.destroyed_versions(*cluster).await).await?;
        for host in world.expected_hosts(*cluster) {
            clients.read_sets(*cluster, host, &world.names[host.0]).await?;
        }
    }
    let primary = writable_cluster(world).ok_or("no cluster takes shared writes")?;
    settings::check_all(world, primary).await?;
    after_heal::check_rekey(world, primary).await?;
    node_replacement::replace_lost_node(world, primary).await?;
    // These checks come last because they seal nodes, which makes them repeat unfinished work.
    after_heal::check_seal_status(world).await?;
    basic_operations::check_undelete(world, primary).await?;
    basic_operations::check_max_ttl(world).await?;
    if let Some(secondary) = world.plan.dr_secondary() {
        return disaster_recovery::check_takeover(world, secondary).await.map_err(|reason| format!("{reason}: {}", describe_nodes(world)));
    }
    let primary =
        diverging_histories::check_divergence(world, primary).await.map_err(|reason| format!("{reason}: {}", describe_nodes(world)))?;
    returns::check_returning_leader(world, primary).await?;
    revoked_secondaries::check_revocation(world, primary).await
}

/// Waits until `list` returns nothing.
async fn wait_until_empty(what: &str, list: impl AsyncFn() -> Result<Vec<String>, String>) -> Result<(), String> {
    let end = now() + CLEANUP_TIMEOUT;
    loop {
        match list().await {
            Ok(left) if left.is_empty() => return Ok(()),
            left if now() > end => return Err(format!("there are still {what}: {left:?}")),
            _ => tokio::time::sleep(Duration::from_secs(1)).await,
        }
    }
}

/// Describes the state of every host, for failure messages.
fn describe_nodes(world: &Simulation) -> String {
    let describe = |slot: &crate::world::Slot| {
        let name = trace::name(slot.id);
        let position = slot.store().positions();
        match slot.running() {
            Some(running) => {
                let (status, log) = (running.raft.status().borrow().clone(), running.raft.indexes());
                let voters: Vec<&str> = status.peers.iter().filter(|peer| peer.is_voter).map(|peer| peer.member.name.as_str()).collect();
                let node_state = match running.core.node_state() {
                    NodeState::Standby { active } => format!("standby of {:?}", active.map(|peer| peer.member.name)),
                    other => format!("{other:?}"),
                };
                let (term, wal) = (status.term, position.performance.wal);
                format!("{name} {node_state} at {wal}, term {term}, applied {} of {}, voters {}", log.applied, log.last, voters.join(" "))
            }
            None => format!("{name} is down"),
        }
    };
    world.slots.iter().filter(|slot| slot.should_run()).map(describe).collect::<Vec<_>>().join("; ")
}
