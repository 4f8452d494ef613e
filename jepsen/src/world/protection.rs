//! A protected set: `sync-strict`, automatic failover and portable tokens. Its primary changes during a run.

use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::World;
use super::cluster::{Cluster, LONG};
use super::replicate::{self, until};

/// A shared mount for the writes of the harness.
pub const MOUNT: &str = "harness";
const ATTEMPT_INTERVAL: Duration = Duration::from_millis(250);

/// Mounts [`MOUNT`].
///
/// # Errors
/// If the request is rejected.
pub fn mount(world: &World) -> Result<(), String> {
    world.first().must(&format!("sys/mounts/{MOUNT}"), &json!({ "type": "kv" })).map(drop)
}

/// Protects a set that has its first roles, and replaces the token of each site with a portable one.
///
/// # Errors
/// If the settings are refused, or the set doesn't become ready.
pub fn enable(world: &World) -> Result<(), String> {
    let settings = json!({ "durability": "sync-strict", "auto_failover": true, "portable": true });
    world.first().must("sys/replication/config", &settings)?;
    wait_until_ready(world)?;
    world.clusters.iter().try_for_each(replicate::log_in)
}

/// Waits until all secondaries stream, and all sites report `ready`.
///
/// # Errors
/// With the status of each site.
pub fn wait_until_ready(world: &World) -> Result<(), String> {
    let mut statuses = Vec::new();
    let waited = until("all sites are ready", LONG, || {
        statuses = Vec::from_iter(world.clusters.iter().map(Cluster::replication));
        let streaming = statuses.iter().filter(|status| status["state"] == "stream-wals").count();
        streaming + 1 == statuses.len() && statuses.iter().all(|status| status["auto_failover"]["ready"] == true)
    });
    waited.map_err(|error| format!("{error}: {}", Value::from(statuses)))
}

/// Returns the running primary of the latest generation.
pub fn primary(world: &World) -> Option<&Cluster> {
    let generation = |site: &Cluster| {
        let status = site.replication();
        status["generation"].as_u64().filter(|_| status["mode"] == "primary" && status["fenced_by_generation"].is_null())
    };
    world
        .serving()
        .iter()
        .filter_map(|site| Some((generation(site)?, site)))
        .max_by_key(|(generation, _)| *generation)
        .map(|(_, site)| site)
}

/// Waits for a primary.
///
/// # Errors
/// If there is none in time.
pub fn await_primary(world: &World) -> Result<&Cluster, String> {
    let mut site = None;
    until("a site is the primary", LONG, || {
        site = primary(world);
        site.is_some()
    })?;
    site.ok_or_else(|| "no site is the primary".to_owned())
}

/// Writes at all sites but `lost` until one acknowledges. Attempts overlap, so that one that hangs delays no other. Returns that site.
pub fn await_write<'w>(world: &'w Arc<World>, lost: &Cluster, limit: Duration) -> Option<&'w Cluster> {
    let deadline = Instant::now() + limit;
    let (acknowledged_tx, acknowledged) = mpsc::channel();
    while Instant::now() < deadline {
        for number in (0..world.clusters.len()).filter(|number| world.clusters[*number].name != lost.name) {
            let (world, acknowledged_tx) = (world.clone(), acknowledged_tx.clone());
            thread::spawn(move || {
                let site = &world.clusters[number];
                let path = format!("{MOUNT}/{}", deadline.saturating_duration_since(Instant::now()).as_micros());
                site.active()?.must(&path, &site.token(), json!({ "site": site.name })).ok()?;
                acknowledged_tx.send(number).ok()
            });
        }
        if let Ok(number) = acknowledged.recv_timeout(ATTEMPT_INTERVAL) {
            return Some(&world.clusters[number]);
        }
    }
    None
}
