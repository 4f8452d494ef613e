//! Measures a set of real sites on a network with delay, loss and limited rates: failovers, transfers, and idle traffic.

use std::path::Path;
use std::sync::Arc;
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::core::Rng;
use crate::nemesis::network::Network;
use crate::world::cluster::{Cluster, LONG};
use crate::world::replicate::{self, until};
use crate::world::rule::Rule;
use crate::world::{Options, World};

const MOUNT: &str = "distance";
const SECRET_BYTES: usize = 10_000;
const TAKEOVER_LIMIT: Duration = Duration::from_secs(40);
const IDLE_TIME: Duration = Duration::from_secs(30);
const PROBE_INTERVAL: Duration = Duration::from_millis(50);

/// A primary with its secondaries, each on a line with the same rule.
pub struct DistantSet {
    pub(crate) world: Arc<World>,
    pub(crate) network: Network,
    line: Rule,
}

/// A transfer of secrets to a secondary.
#[derive(Clone, Copy, Debug)]
pub struct Transfer {
    /// Bytes of the secrets' values.
    pub payload_bytes: u64,
    /// Bytes of all IP packets from the primary.
    pub line_bytes: u64,
    /// Time until the secondary had them all.
    pub time: Duration,
}

impl DistantSet {
    /// Creates the sites, and starts none. The process must have left the machine's network before.
    ///
    /// # Errors
    /// If this machine lacks a feature.
    pub fn new(folder: &Path, options: &Options, line: Rule) -> Result<Self, String> {
        let world = Arc::new(World::new(folder, options, &Rng::new(0))?);
        let set = Self { network: Network::new(world.clone()), world, line };
        set.network.install(set.lines().flat_map(|(from, to)| set.world.line(from, to, &set.line)).collect());
        Ok(set)
    }

    fn lines(&self) -> impl Iterator<Item = (usize, usize)> {
        let sites = 0..self.world.clusters.len();
        sites.clone().flat_map(move |from| sites.clone().map(move |to| (from, to))).filter(|(from, to)| from != to)
    }

    fn primary(&self) -> &Cluster {
        self.world.first()
    }

    fn secondaries(&self) -> &[Cluster] {
        &self.world.clusters[1..]
    }

    fn line_bytes(&self, from: usize, to: usize) -> u64 {
        let (from, to) = (self.world.site_links(from), self.world.site_links(to));
        let counts = self.world.switch.counts();
        counts.iter().filter(|(pair, _)| from.contains(&pair.0) && to.contains(&pair.1)).map(|(_, count)| count.delivered_bytes).sum()
    }

    /// Starts the set with the three settings of the README.
    pub(crate) fn start_strict(&self) -> Result<(), String> {
        self.world.bring_up()?;
        self.primary().must(&format!("sys/mounts/{MOUNT}"), &json!({ "type": "kv" }))?;
        let settings = json!({ "durability": "sync-strict", "auto_failover": true, "portable": true });
        let response = self.primary().must("sys/replication/config", &settings)?;
        response["warnings"].as_array().into_iter().flatten().for_each(|warning| println!("  warning: {warning}"));
        self.wait_until_ready()
    }

    pub(crate) fn wait_until_ready(&self) -> Result<(), String> {
        let mut statuses = Vec::new();
        let waited = until("all sites are ready", LONG, || {
            statuses = Vec::from_iter(self.world.clusters.iter().map(Cluster::replication));
            let streaming = statuses.iter().filter(|status| status["state"] == "stream-wals").count();
            streaming == self.secondaries().len() && statuses.iter().all(|status| status["auto_failover"]["ready"] == true)
        });
        waited.map_err(|error| format!("{error}: {}", Value::from(statuses)))
    }

    /// Writes `count` secrets that don't compress. Returns their size.
    fn write_secrets(&self, count: usize) -> Result<u64, String> {
        let value = "x".repeat(SECRET_BYTES);
        let primary = self.primary().await_active()?;
        for number in 0..count {
            primary.must(&format!("{MOUNT}/{number}"), &self.primary().token(), json!({ "value": value }))?;
        }
        Ok((count * SECRET_BYTES) as u64)
    }

    /// Turns off the primary's machines, and returns the time until a secondary acknowledges a write. With `has_silent_nodes`, the active
    /// machine of each secondary is turned off before.
    ///
    /// # Errors
    /// If no site takes over, or the last acknowledged write is lost.
    pub fn fail_over(&self, has_silent_nodes: bool) -> Result<Duration, String> {
        self.start_strict()?;
        for site in self.secondaries().iter().filter(|_| has_silent_nodes) {
            let node = site.await_active()?;
            self.network.install(self.world.silence(node));
            node.kill();
            site.await_active()?;
            self.wait_until_ready()?;
        }
        sleep(Duration::from_secs(5));
        self.wait_until_ready()?;
        self.primary().must(&format!("{MOUNT}/last"), &json!({ "value": "acknowledged" }))?;

        self.network.install(self.primary().nodes.iter().flat_map(|node| self.world.silence(node)).collect());
        let lost_at = Instant::now();
        self.primary().nodes.iter().for_each(|node| node.kill());
        let (site, resumed_at) = self.first_write(lost_at + TAKEOVER_LIMIT)?;
        let last = site.await_active()?.get(&format!("{MOUNT}/last"), &site.token());
        if last.is_none_or(|reply| reply.body["data"]["value"] != "acknowledged") {
            return Err("the last acknowledged write is lost".to_owned());
        }
        Ok(resumed_at - lost_at)
    }

    /// Each secondary has one client that retries its write.
    fn first_write(&self, deadline: Instant) -> Result<(&Cluster, Instant), String> {
        let write = |site: &Cluster| {
            let node = site.active()?;
            while Instant::now() < deadline {
                if node.must(&format!("{MOUNT}/{}", site.name), &site.token(), json!({ "value": "next" })).is_ok() {
                    return Some(Instant::now());
                }
                sleep(PROBE_INTERVAL);
            }
            None
        };
        let times = scope(|scope| {
            let clients = Vec::from_iter(self.secondaries().iter().map(|site| (site, scope.spawn(move || write(site)))));
            Vec::from_iter(clients.into_iter().filter_map(|(site, client)| Some((site, client.join().ok()??))))
        });
        times.into_iter().min_by_key(|(_, at)| *at).ok_or_else(|| format!("no site has taken over after {TAKEOVER_LIMIT:?}"))
    }

    /// Returns the bytes per second of all IP packets between the sites of an idle set.
    ///
    /// # Errors
    /// If the set does not start.
    pub fn idle_traffic(&self) -> Result<u64, String> {
        self.start_strict()?;
        sleep(Duration::from_secs(5));
        let total = || self.lines().map(|(from, to)| self.line_bytes(from, to)).sum::<u64>();
        let before = total();
        sleep(IDLE_TIME);
        Ok((total() - before) / IDLE_TIME.as_secs())
    }

    /// Activates a secondary of a primary with `secrets`.
    ///
    /// # Errors
    /// If the copy does not finish.
    pub fn copy(&self, secrets: usize) -> Result<Transfer, String> {
        self.world.clusters.iter().try_for_each(Cluster::bring_up)?;
        replicate::enable(self.primary())?;
        self.primary().must(&format!("sys/mounts/{MOUNT}"), &json!({ "type": "kv" }))?;
        let payload_bytes = self.write_secrets(secrets)?;
        let token = replicate::activation(self.primary(), "secondary")?;
        self.secondaries()[0].must("sys/replication/performance/secondary/enable", &json!({ "token": token }))?;
        self.measure_transfer(payload_bytes)
    }

    /// Restarts a secondary that has missed `secrets`.
    ///
    /// # Errors
    /// If it does not catch up.
    pub fn catch_up(&self, secrets: usize) -> Result<Transfer, String> {
        self.world.bring_up()?;
        self.primary().must(&format!("sys/mounts/{MOUNT}"), &json!({ "type": "kv" }))?;
        let secondary = &self.secondaries()[0];
        secondary.nodes.iter().for_each(|node| node.kill());
        let payload_bytes = self.write_secrets(secrets)?;
        secondary.heal(LONG)?;
        self.measure_transfer(payload_bytes)
    }

    fn measure_transfer(&self, payload_bytes: u64) -> Result<Transfer, String> {
        let (began, before) = (Instant::now(), self.line_bytes(0, 1));
        let end = self.primary().replication()["last_performance_wal"].as_u64().ok_or("the primary reports no position")?;
        let has_all = |status: Value| status["state"] == "stream-wals" && status["last_remote_wal"].as_u64() >= Some(end);
        let limit = LONG + Duration::from_secs(payload_bytes.checked_div(self.line.rate).unwrap_or(0) * 3);
        until("the secondary has all secrets", limit, || has_all(self.secondaries()[0].replication()))?;
        Ok(Transfer { payload_bytes, line_bytes: self.line_bytes(0, 1) - before, time: began.elapsed() })
    }

    /// Writes `secrets` faster than the lines carry them, with automatic failover on. Returns the time until all sites have them.
    ///
    /// # Errors
    /// If that causes a failover.
    pub fn saturate(&self, secrets: usize) -> Result<Duration, String> {
        self.world.bring_up()?;
        self.primary().must(&format!("sys/mounts/{MOUNT}"), &json!({ "type": "kv" }))?;
        self.primary().must("sys/replication/config", &json!({ "auto_failover": true }))?;
        self.wait_until_ready()?;
        let transfer = self.measure_transfer(self.write_secrets(secrets)?)?;
        match self.world.clusters.iter().map(Cluster::replication).find(|status| status["auto_failover"]["failovers"] != 0) {
            Some(status) => Err(format!("a saturated line has caused a failover: {status}")),
            None => Ok(transfer.time),
        }
    }
}
