//! Diverging histories: after an accident, a cluster has acknowledged writes that its primary lacks. The seed chooses the accident.
//!
//! The cluster must count these writes in its status, list them in its report, and hand them over to the primary.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use coffer::state_machine::{PrimaryState, ReplicationRole};
use coffer::storage::StateStore;
use serde_json::{Value, json};

use crate::convergence::{wait_for_response, wait_for_streaming};
use crate::disk::CrashLoss;
use crate::liveness::RECOVERY_TIMEOUT;
use crate::nemesis::cut;
use crate::net::{HostId, now};
use crate::operator::{active, active_of, is_complete, join, role, send_request, send_until_ok};
use crate::rng::Rng;
use crate::roles::{API, all_follow, force_promote, last_wal, set_role};
use crate::trace;
use crate::world::{HostCommand, Simulation};

/// Writes that the primary lacks after the accident.
#[derive(Debug)]
struct Diverged {
    /// The cluster that has them.
    cluster: usize,
    /// Paths of secrets among them.
    secrets: Vec<String>,
    /// Number of all of them.
    writes: u64,
}

/// Causes an accident, checks the reports, and hands the diverged writes over. Returns the primary, which may be another cluster.
///
/// # Errors
/// If a write is neither reported nor handed over, or a number is incorrect.
pub async fn check_divergence(world: &Arc<Simulation>, primary: usize) -> Result<usize, String> {
    let secondaries = world.plan.clusters_but(&[primary]);
    let Some(secondary) = secondaries.first().copied() else { return Ok(primary) };
    discard_all(world).await?;
    wait_for_streaming(world, primary).await?;
    (0..world.plan.sizes.len()).for_each(|cluster| world.suspend_checks(cluster));
    let mut rng = Rng::new(world.plan.seed, "diverging histories");
    let (primary, diverged) = match rng.below(3) {
        0 => (primary, rewind_disks(world, primary, secondary, &mut rng).await?),
        1 => (primary, recover_lagging_node(world, primary, secondary, &mut rng).await?),
        _ => (secondary, replace_primary(world, primary, secondary, &mut rng).await?),
    };
    trace::line(format_args!("cluster {primary} lacks {diverged:?}"));
    wait_for_streaming(world, primary).await?;
    check_report(world, primary, &diverged).await?;
    let hand_over = format!("{API}/divergence/hand-over");
    let hosts = world.expected_hosts(diverged.cluster);
    send_until_ok(world, &hosts, "POST", &hand_over, &world.root(diverged.cluster), &json!({ "all": true })).await?;
    discard_all(world).await?;
    (0..world.plan.sizes.len()).for_each(|cluster| world.resume_checks(cluster));
    Ok(primary)
}

/// All disks of the primary are rolled back to an older snapshot.
async fn rewind_disks(world: &Arc<Simulation>, primary: usize, secondary: usize, rng: &mut Rng) -> Result<Diverged, String> {
    world.count_fault("rewind");
    let hosts = world.expected_hosts(primary);
    let (before, snapshots) = (last_wal(world, primary), hosts.iter().map(|host| world.slot(*host).snapshot()).collect::<Vec<_>>());
    let secrets = write_secrets(world, primary, rng).await?;
    let writes = await_replication(world, primary, secondary).await? - before.0;
    stop(world, &hosts).await?;
    hosts.iter().zip(&snapshots).for_each(|(host, snapshot)| world.slot(*host).restore(snapshot));
    world.rolled_back(primary);
    hosts.iter().for_each(|host| world.send_command(HostCommand::Start(*host)));
    world.wait("the primary is complete again", RECOVERY_TIMEOUT, || is_complete(world, primary)).await?;
    Ok(Diverged { cluster: secondary, secrets, writes })
}

/// The primary loses all nodes but one standby that lagged behind, and is recovered from that one.
async fn recover_lagging_node(world: &Arc<Simulation>, primary: usize, secondary: usize, rng: &mut Rng) -> Result<Diverged, String> {
    world.count_fault("recover");
    let hosts = world.expected_hosts(primary);
    let is_active = |host: &&HostId| active(world, primary) == Some(**host);
    let survivor = *hosts.iter().find(|host| !is_active(host)).ok_or("the primary has no standby")?;
    let others: Vec<HostId> = hosts.into_iter().filter(|host| *host != survivor).collect();
    let position = |host: HostId| world.slot(host).store().positions().performance.wal;
    world
        .wait("the standby has applied everything", RECOVERY_TIMEOUT, || others.iter().all(|other| position(*other) == position(survivor)))
        .await?;
    // The log of the standby ends here, even if its state loses the last changes in the crash.
    let before = position(survivor);
    stop(world, &[survivor]).await?;
    let secrets = write_secrets(world, primary, rng).await?;
    let writes = await_replication(world, primary, secondary).await? - before.0;
    stop(world, &others).await?;
    others.iter().for_each(|other| world.send_command(HostCommand::Wipe(*other)));
    world.wait("the other disks are lost", RECOVERY_TIMEOUT, || others.iter().all(|other| position(*other).0 == 0)).await?;
    world.rolled_back(primary);
    world.slot(survivor).recovers.store(true, Ordering::Relaxed);
    world.send_command(HostCommand::Start(survivor));
    world.wait("the recovered node is active", RECOVERY_TIMEOUT, || active(world, primary) == Some(survivor)).await?;
    for host in others {
        world.send_command(HostCommand::Start(host));
        world.wait("the new node runs", RECOVERY_TIMEOUT, || world.slot(host).running().is_some()).await?;
        join(world, host, survivor).await?;
    }
    world.wait("the primary is complete again", RECOVERY_TIMEOUT, || is_complete(world, primary)).await?;
    Ok(Diverged { cluster: secondary, secrets, writes })
}

/// The isolated secondary is promoted while the old primary has more writes. The old primary must report their number before it follows the
/// new one.
async fn replace_primary(world: &Arc<Simulation>, old: usize, new: usize, rng: &mut Rng) -> Result<Diverged, String> {
    world.count_fault("replace");
    let (ours, theirs) = (world.plan.all_of(old), world.plan.clusters_but(&[old]).into_iter().flat_map(|other| world.plan.all_of(other)));
    let pairs: Vec<(HostId, HostId)> = theirs.flat_map(|b| ours.iter().flat_map(move |a| [(*a, b), (b, *a)])).collect();
    cut(world, &pairs, true);
    let secrets = write_secrets(world, old, rng).await?;
    force_promote(world, new).await;
    let body = json!({ "data": { "v": "new" } });
    send_until_ok(world, &world.expected_hosts(new), "POST", "kv/data/successor", &world.root(new), &body).await?;
    cut(world, &pairs, false);
    let is_fenced = || matches!(role(world, old), Some(ReplicationRole::Primary { state: PrimaryState::Fenced(_), .. }));
    world.wait("the old primary is fenced", RECOVERY_TIMEOUT, is_fenced).await?;
    let (_, status) = send_request(world, active_of(world, new)?, "GET", &format!("{API}/status"), "", &Value::Null)
        .await
        .map_err(|error| format!("the new primary has no status: {error:?}"))?;
    let common = status["data"]["promotion"]["wal"].as_u64().ok_or("the new primary reports no promotion")?;
    let writes = last_wal(world, old).0.saturating_sub(common);
    let announces = |status: u16, response: &Value| status == 200 && response["data"]["writes_only_here"] == writes;
    wait_for_response(world, active_of(world, old)?, ("GET", &format!("{API}/status"), ""), &Value::Null, announces).await?;
    set_role(world, old, ReplicationRole::is_secondary, "primary/demote", json!({})).await;
    wait_for_response(world, active_of(world, old)?, ("GET", &format!("{API}/status"), ""), &Value::Null, announces).await?;
    all_follow(world, &world.plan.clusters_but(&[new]), new).await;
    Ok(Diverged { cluster: old, secrets, writes })
}

/// Checks that both clusters report the number of diverged writes, and that the cluster with these writes lists each secret.
async fn check_report(world: &Simulation, primary: usize, diverged: &Diverged) -> Result<(), String> {
    let Diverged { cluster, secrets, writes } = diverged;
    let (host, root) = (active_of(world, *cluster)?, world.root(*cluster));
    let summary = send_until_ok(world, &[host], "GET", &format!("{API}/divergence"), &root, &Value::Null).await?;
    let history = &summary["data"]["histories"][0];
    // If the records at the point of divergence have expired, the number is a minimum, and a snapshot has everything.
    let is_minimum = history["writes_is_minimum"] == true;
    let number = |name: &str| history[name].as_u64().unwrap_or(0);
    if (number("writes") != *writes && !is_minimum) || number("writes_lost") > 0 {
        return Err(format!("cluster {cluster} has {writes} diverged writes, but reports {summary}"));
    }
    let reported = number("writes");
    let is_counted = |status: u16, response: &Value| status == 200 && response["data"]["diverged_writes"] == reported;
    wait_for_response(world, host, ("GET", &format!("{API}/status"), ""), &Value::Null, is_counted).await?;
    let is_counted = |status: u16, response: &Value| {
        let secondaries = response["data"]["secondaries"].as_array();
        status == 200 && secondaries.into_iter().flatten().any(|secondary| secondary["diverged_writes"] == reported)
    };
    wait_for_response(world, active_of(world, primary)?, ("GET", &format!("{API}/status"), ""), &Value::Null, is_counted).await?;
    if number("writes_in_snapshot") > 0 || is_minimum {
        let has_snapshot = history["snapshot"].is_string();
        return if has_snapshot { Ok(()) } else { Err(format!("cluster {cluster} reports no snapshot of expired writes: {summary}")) };
    }
    let listed = send_until_ok(world, &[host], "LIST", &format!("{API}/divergence"), &root, &Value::Null).await?;
    let listed: BTreeSet<&str> = listed["data"]["keys"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
    match secrets.iter().find(|secret| !listed.contains(secret.as_str())) {
        Some(secret) => Err(format!("the report of cluster {cluster} lacks {secret}: {listed:?}")),
        None => Ok(()),
    }
}

/// Writes a random number of secrets on the primary. Returns their paths.
async fn write_secrets(world: &Simulation, primary: usize, rng: &mut Rng) -> Result<Vec<String>, String> {
    let mut secrets = Vec::new();
    for n in 0..rng.between(1, 40) {
        let path = format!("kv/data/diverged-{n}");
        send_until_ok(world, &world.expected_hosts(primary), "POST", &path, &world.root(primary), &json!({ "data": { "v": n } })).await?;
        secrets.push(path);
    }
    Ok(secrets)
}

/// Waits until the secondary has all records of the primary. Returns the number of the last one.
async fn await_replication(world: &Simulation, primary: usize, secondary: usize) -> Result<u64, String> {
    world.wait("the secondary has all records", RECOVERY_TIMEOUT, || last_wal(world, primary) == last_wal(world, secondary)).await?;
    Ok(last_wal(world, secondary).0)
}

async fn stop(world: &Simulation, hosts: &[HostId]) -> Result<(), String> {
    hosts.iter().for_each(|host| world.send_command(HostCommand::Down(*host, CrashLoss::Process)));
    world.wait("the nodes are down", RECOVERY_TIMEOUT, || hosts.iter().all(|host| world.slot(*host).running().is_none())).await
}

/// Discards the diverged writes of all clusters, until no cluster reports any.
async fn discard_all(world: &Simulation) -> Result<(), String> {
    let end = now() + RECOVERY_TIMEOUT;
    for cluster in 0..world.plan.sizes.len() {
        loop {
            let (hosts, root) = (world.expected_hosts(cluster), world.root(cluster));
            send_until_ok(world, &hosts, "POST", &format!("{API}/divergence/discard"), &root, &json!({ "all": true })).await?;
            let summary = send_until_ok(world, &hosts, "GET", &format!("{API}/divergence"), &root, &Value::Null).await?;
            if summary["data"]["is_empty"] == true {
                break;
            }
            if now() > end {
                return Err(format!("cluster {cluster} still reports diverged writes: {summary}"));
            }
        }
    }
    Ok(())
}
