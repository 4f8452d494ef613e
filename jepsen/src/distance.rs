//! Measures a set of real sites on a network with delay, loss and limited rates: failovers, transfers, lag, and idle traffic.

use std::path::Path;
use std::sync::Arc;
use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::core::Rng;
use crate::nemesis::network::Network;
use crate::world::cluster::{Cluster, LONG};
use crate::world::protection::{self, MOUNT};
use crate::world::replicate::{self, until};
use crate::world::rule::Rule;
use crate::world::switch::Pair;
use crate::world::{Options, World};

const SECRET_BYTES: usize = 10_000;
const TAKEOVER_LIMIT: Duration = Duration::from_secs(40);
/// Together 2.5 MB/s, like 2,500 small secrets.
const WRITE_INTERVAL: Duration = Duration::from_millis(4);
const READ_INTERVAL: Duration = Duration::from_millis(2);
const IDLE_TIME: Duration = Duration::from_secs(30);

/// A primary with its secondaries, each on a line with the same rule.
pub struct DistantSet {
    world: Arc<World>,
    network: Network,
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
        Ok(Self { network: Network::with_line(world.clone(), &line), world, line })
    }

    fn primary(&self) -> &Cluster {
        self.world.first()
    }

    fn secondaries(&self) -> &[Cluster] {
        &self.world.clusters[1..]
    }

    fn delivered_bytes(&self, lines: &[(Pair, Rule)]) -> u64 {
        let counts = self.world.switch.counts();
        lines.iter().filter_map(|(pair, _)| counts.get(pair)).map(|count| count.delivered_bytes).sum()
    }

    /// Starts the set with the three settings of the README.
    fn start_strict(&self) -> Result<(), String> {
        self.world.bring_up()?;
        protection::mount(&self.world)?;
        protection::enable(&self.world)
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
            protection::wait_until_ready(&self.world)?;
        }
        sleep(Duration::from_secs(5));
        protection::wait_until_ready(&self.world)?;
        self.primary().must(&format!("{MOUNT}/last"), &json!({ "value": "acknowledged" }))?;

        self.network.install(self.primary().nodes.iter().flat_map(|node| self.world.silence(node)).collect());
        let lost_at = Instant::now();
        self.primary().nodes.iter().for_each(|node| node.kill());
        let site = protection::await_write(&self.world, self.primary(), TAKEOVER_LIMIT);
        let site = site.ok_or_else(|| format!("no site has taken over after {TAKEOVER_LIMIT:?}"))?;
        let pause = lost_at.elapsed();
        let last = site.await_active()?.get(&format!("{MOUNT}/last"), &site.token());
        if last.is_none_or(|reply| reply.body["data"]["value"] != "acknowledged") {
            return Err("the last acknowledged write is lost".to_owned());
        }
        Ok(pause)
    }

    /// Returns the bytes per second of all IP packets between the sites of an idle set.
    ///
    /// # Errors
    /// If the set does not start.
    pub fn idle_traffic(&self) -> Result<u64, String> {
        self.start_strict()?;
        sleep(Duration::from_secs(5));
        let lines = self.world.lines(&self.line, |_, _| true);
        let total = || self.delivered_bytes(&lines);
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
        protection::mount(&self.world)?;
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
        protection::mount(&self.world)?;
        let secondary = &self.secondaries()[0];
        secondary.nodes.iter().for_each(|node| node.kill());
        let payload_bytes = self.write_secrets(secrets)?;
        secondary.heal(LONG)?;
        self.measure_transfer(payload_bytes)
    }

    /// Overwrites one secret `writes` times at a fixed rate. Returns the times from each response until the secondary shows that write or a
    /// later one, sorted.
    ///
    /// # Errors
    /// If a write fails, or the secondary does not catch up.
    pub fn lag(&self, writes: usize) -> Result<Vec<Duration>, String> {
        self.world.bring_up()?;
        protection::mount(&self.world)?;
        let (path, value) = (format!("{MOUNT}/lag"), "x".repeat(SECRET_BYTES));
        let (primary, secondary) = (self.primary().await_active()?, self.secondaries()[0].await_active()?);
        let write_all = || -> Result<Vec<Instant>, String> {
            let mut due = Instant::now();
            let write = |number| {
                due += WRITE_INTERVAL;
                sleep(due.saturating_duration_since(Instant::now()));
                primary.must(&path, &self.primary().token(), json!({ "number": number, "value": value })).map(|_| Instant::now())
            };
            (1..=writes).map(write).collect()
        };
        let (mut shown, mut progress) = (Vec::new(), Instant::now());
        let written = std::thread::scope(|scope| {
            let writer = scope.spawn(write_all);
            while shown.len() < writes && progress.elapsed() < LONG {
                let number = secondary.get(&path, &self.secondaries()[0].token()).and_then(|reply| reply.body["data"]["number"].as_u64());
                if let Some(number) = number.and_then(|number| usize::try_from(number).ok()).filter(|number| *number > shown.len()) {
                    progress = Instant::now();
                    shown.resize(number, progress);
                }
                sleep(READ_INTERVAL);
            }
            writer.join().map_err(|_| "the writer has panicked")?
        })?;
        if shown.len() < writes {
            return Err(format!("the secondary shows only {} of {writes} writes", shown.len()));
        }
        let mut lags = Vec::from_iter(written.iter().zip(shown).map(|(written, shown)| shown.saturating_duration_since(*written)));
        lags.sort_unstable();
        Ok(lags)
    }

    fn measure_transfer(&self, payload_bytes: u64) -> Result<Transfer, String> {
        let line = self.world.line(0, 1, &self.line);
        let (began, before) = (Instant::now(), self.delivered_bytes(&line));
        let end = self.primary().replication()["last_performance_wal"].as_u64().ok_or("the primary reports no position")?;
        let has_all = |status: Value| status["state"] == "stream-wals" && status["last_remote_wal"].as_u64() >= Some(end);
        let limit = LONG + Duration::from_secs(payload_bytes.checked_div(self.line.rate).unwrap_or(0) * 3);
        until("the secondary has all secrets", limit, || has_all(self.secondaries()[0].replication()))?;
        Ok(Transfer { payload_bytes, line_bytes: self.delivered_bytes(&line) - before, time: began.elapsed() })
    }

    /// Writes `secrets` faster than the lines carry them, with automatic failover on. Returns the time until all sites have them.
    ///
    /// # Errors
    /// If that causes a failover.
    pub fn saturate(&self, secrets: usize) -> Result<Duration, String> {
        self.world.bring_up()?;
        protection::mount(&self.world)?;
        self.primary().must("sys/replication/config", &json!({ "auto_failover": true }))?;
        protection::wait_until_ready(&self.world)?;
        let transfer = self.measure_transfer(self.write_secrets(secrets)?)?;
        match self.world.clusters.iter().map(Cluster::replication).find(|status| status["auto_failover"]["failovers"] != 0) {
            Some(status) => Err(format!("a saturated line has caused a failover: {status}")),
            None => Ok(transfer.time),
        }
    }
}
