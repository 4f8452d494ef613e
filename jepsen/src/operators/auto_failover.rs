//! Automatic failover: its settings, and the promises that a site takes over in time and that the set heals without an operator.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::sleep;

use super::api::{DR, PERFORMANCE, text};
use super::durability::CONFIG;
use super::script::SiteKind;
use super::testbed::Request;
use super::{STEP_TIMEOUT, Sites};
use crate::core::Rng;

/// Time limit from `failover_timeout` to the next acknowledged write, on a simulated clock.
const PROMOTION_TIMEOUT: Duration = Duration::from_secs(5);
/// Distant sites that get writes all the time may never have the same records at once. After this time, the clients rest.
const BUSY_HEALING_TIME: Duration = Duration::from_secs(15);
const MAX_STALENESS: Duration = Duration::from_secs(10);

impl Sites {
    fn initial_durability(&self) -> &'static str {
        match (self.script.is_strict, self.script.seed % 2) {
            (false, _) => "async",
            (true, 0) => "sync",
            (true, _) => "sync-strict",
        }
    }

    /// The default for distant sites, and a short one within a region.
    fn failover_timeout(&self) -> Duration {
        Duration::from_secs(if self.script.is_distant() { 5 } else { 2 })
    }

    fn takeover_time(&self) -> Duration {
        self.failover_timeout() + PROMOTION_TIMEOUT
    }

    fn initial_max_staleness(&self) -> Option<Duration> {
        (self.script.is_unattended() && self.script.seed.is_multiple_of(3)).then_some(MAX_STALENESS)
    }

    /// At `sync-strict`, a successor accepts writes only with another secondary of its type.
    fn can_be_ready(&self) -> bool {
        self.script.sites[1] == self.script.sites[2] || self.initial_durability() == "sync"
    }

    /// The status of the failover group, as `site` reports it.
    pub async fn group_status(&self, site: usize) -> Value {
        self.status(site, if self.is_in_service(site) { PERFORMANCE } else { DR }).await["auto_failover"].take()
    }

    /// # Errors
    /// If the primary refuses the settings.
    pub async fn enable_auto_failover(&self) -> Result<(), String> {
        self.ledger().has_settings = true;
        self.mount_register().await?;
        let durability = self.initial_durability();
        let body = json!({
            "durability": durability,
            "auto_failover": true,
            "failover_timeout": self.failover_timeout().as_secs(),
            "failover_cooldown": 0,
            "max_staleness": self.initial_max_staleness().unwrap_or_default().as_secs(),
        });
        self.require(0, CONFIG, body).await.map(drop)
    }

    /// Waits until all sites follow one primary, and could fail over again. Returns that primary.
    ///
    /// # Errors
    /// With the status of all sites.
    pub async fn wait_until_healed(&self) -> Result<usize, String> {
        let began = self.now();
        // A site may have to copy the backlog again, through its thin line.
        let rate = self.script.locations.iter().filter_map(|location| location.bytes_per_second).min();
        let copy_time = Duration::from_secs(rate.map_or(0, |rate| self.ledger().backlog_bytes / rate));
        while self.now() < began + STEP_TIMEOUT + copy_time {
            if self.now() > began + BUSY_HEALING_TIME {
                self.ledger().rest_until = self.now() + Duration::from_secs(3);
            }
            if let Some(primary) = self.primary().filter(|primary| self.is_converged(*primary)) {
                let mut is_ready = true;
                for site in self.all() {
                    let status = self.status(site, if self.is_in_service(site) { PERFORMANCE } else { DR }).await;
                    let group = &status["auto_failover"];
                    let lacks_spare = !self.can_be_ready() && text(&group["reason"]).contains("two secondaries of each type");
                    let is_too_distant = text(&group["reason"]).contains("would first compare its data");
                    is_ready &= group["ready"] != false || lacks_spare || is_too_distant;
                    is_ready &= !text(&status["state_reason"]).contains("returned from an outage");
                    is_ready &= site == primary || status["state"] == "stream-wals";
                }
                if is_ready && self.primary() == Some(primary) {
                    return Ok(primary);
                }
            }
            sleep(Duration::from_millis(130)).await;
        }
        Err(self.statuses().await)
    }

    /// Waits while [`Self::wait_until_healed`] needs the clients to rest.
    pub async fn rest(&self) {
        while self.now() < self.ledger().rest_until {
            sleep(Duration::from_millis(500)).await;
        }
    }

    /// Ends all faults, so that the next one is the only one. Returns the primary.
    pub async fn heal(&self) -> Option<usize> {
        self.end_faults().await.ok()?;
        self.wait_until_healed().await.map_err(|statuses| self.violate("9: the set heals by itself", statuses)).ok()
    }

    pub async fn lose_primary(self: &Arc<Self>, rng: &mut Rng) -> Option<()> {
        let old = self.heal().await?;
        let has_witness = self.script.sites[2] == SiteKind::FilteredSecondary;
        if has_witness && self.initial_durability() == "sync" && rng.chance(0.4) {
            return self.lose_lone_primary(old).await;
        }

        if self.script.sites.len() == 5 && rng.chance(0.6) {
            // Five voters survive two losses.
            self.stop(self.pick(rng, |site| site != old)?).await;
            sleep(self.takeover_time()).await;
        }
        let silent_nodes = if self.script.is_full_size && rng.chance(0.7) { self.power_off_active_nodes(old).await } else { Vec::new() };
        let result = self.fail_primary(old, rng).await;
        silent_nodes.into_iter().for_each(|node| self.testbed.power_on_node(node));
        result
    }

    /// Turns off the active machine of each site but `primary`, and returns them once their sites follow again.
    async fn power_off_active_nodes(&self, primary: usize) -> Vec<usize> {
        let nodes = self.all().filter(|site| *site != primary).filter_map(|site| self.testbed.power_off_active_node(site)).collect();
        sleep(self.takeover_time()).await;
        if let Err(statuses) = self.wait_until_healed().await {
            self.violate("9: a site survives the loss of a machine", statuses);
        }
        nodes
    }

    async fn fail_primary(self: &Arc<Self>, old: usize, rng: &mut Rng) -> Option<()> {
        let has_witness = self.script.sites[2] == SiteKind::FilteredSecondary;
        let has_lost_filter = has_witness && self.is_complete(2);
        if self.group_status(old).await["ready"] == true && !self.can_be_ready() && !has_lost_filter {
            self.violate("7: a set that is ready survives the loss of its primary", "no secondary could confirm writes".to_owned());
        }
        let limit = self.takeover_timeout();
        match rng.below(6) {
            0 => self.stop(old).await,
            1 | 2 => self.set_isolated(old, true),
            3 => self.pause(old, limit),
            4 => self.close_firewall(old, limit),
            _ => self.impair_disks(old, *rng.choose(self.testbed.disk_faults()), limit),
        }
        self.check_takeover(old, "9: a site takes over in time").await
    }

    fn takeover_timeout(&self) -> Duration {
        if self.can_inspect_rows { self.takeover_time() } else { STEP_TIMEOUT / 3 }
    }

    /// Waits until another site than `lost` accepts writes.
    pub async fn check_takeover(&self, lost: usize, promise: &'static str) -> Option<()> {
        let began = self.now();
        while self.now() < began + self.takeover_timeout() {
            let successor = self.all().find(|site| *site != lost && self.accepts_shared_writes(*site));
            if let Some(site) = successor
                && (!self.can_be_ready() || self.write_to(site, 0).await.is_some())
            {
                self.testbed.trace(format_args!("site {site} took over after {:?}", self.now() - began));
                return Some(());
            }
            sleep(Duration::from_millis(100)).await;
        }
        self.violate(promise, format!("from site {lost}: {}", self.statuses().await));
        None
    }

    /// The primary continues without its only candidate, and is lost. No site may take over.
    async fn lose_lone_primary(&self, primary: usize) -> Option<()> {
        let candidate = self.all().find(|site| *site != primary && self.is_complete(*site))?;
        self.set_isolated(candidate, true);
        sleep(self.takeover_time()).await;
        self.write_to(primary, 0).await;
        self.stop(primary).await;
        self.set_isolated(candidate, false);
        sleep(self.takeover_time()).await;
        self.restart(primary).await;
        Some(())
    }

    pub async fn roll_back_site(&self, rng: &mut Rng) -> Option<()> {
        let primary = self.heal().await?;
        let site = if rng.chance(0.7) { primary } else { self.pick(rng, |_| true)? };
        self.testbed.copy_disks(site).ok()?;
        for _ in 0..3 {
            self.write_to(primary, 0).await;
        }
        sleep(Duration::from_millis(rng.between(0, 2000))).await;
        self.stop(site).await;
        // Leases are local. They survive only on the primary's DR secondary, which takes over.
        let lineage = self.lineage(site);
        let has_successor = site == primary && !self.dr_peers(site).is_empty();
        if self.is_in_service(site) && !has_successor {
            self.ledger().credentials.retain(|credential| credential.lineage != lineage);
        }
        let rolled_back = self.testbed.roll_back_disks(site);
        self.restart(site).await;
        // The site has lost confirmed writes, so the loss of another one would be a second failure.
        sleep(self.takeover_time()).await;
        self.heal().await?;
        rolled_back.ok()
    }

    /// Promise 7 for a primary that was replaced, and may not know it. Runs until the task is aborted.
    pub async fn watch_staleness(self: Arc<Self>) {
        let Some(limit) = self.initial_max_staleness() else { return };
        let mut replaced_since = vec![None; self.script.sites.len()];
        loop {
            sleep(Duration::from_millis(500)).await;
            for site in self.all() {
                let is_replaced = || self.accepts_shared_writes(site) && self.primary() != Some(site);
                // The clocks of a paused site stand still.
                if !is_replaced() || !self.is_intact(site) {
                    replaced_since[site] = None;
                    continue;
                }
                let age = self.now() - *replaced_since[site].get_or_insert_with(|| self.now());
                if age <= limit {
                    continue;
                }
                let ready = self.testbed.send(site, Request::new("GET", "sys/ready", "", Value::Null)).await;
                if ready.is_ok() && is_replaced() {
                    self.violate("7: a node that is ready is within max_staleness", format!("site {site} was replaced {age:?} ago"));
                }
            }
        }
    }
}
