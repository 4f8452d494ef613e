//! Automatic failover: its settings, and the promises that a site takes over in time and that the set heals without an operator.

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use tokio::time::sleep;

use super::api::{DR, PERFORMANCE};
use super::durability::CONFIG;
use super::{STEP_TIMEOUT, Sites};
use crate::core::Rng;

const TIMEOUT_SECS: u64 = 2;
/// Time limit from the loss of the primary to the next acknowledged write, on a simulated clock.
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(TIMEOUT_SECS + 5);

impl Sites {
    fn initial_durability(&self) -> &'static str {
        match (self.script.is_strict, self.script.seed % 2) {
            (false, _) => "async",
            (true, 0) => "sync",
            (true, _) => "sync-strict",
        }
    }

    /// # Errors
    /// If the primary refuses the settings.
    pub async fn enable_auto_failover(&self) -> Result<(), String> {
        self.ledger().has_settings = true;
        self.mount_register().await?;
        let durability = self.initial_durability();
        let body = json!({ "durability": durability, "auto_failover": true, "failover_timeout": TIMEOUT_SECS, "failover_cooldown": 0 });
        self.require(0, CONFIG, body).await.map(drop)
    }

    /// Waits until all sites follow one primary, and could fail over again. Returns that primary.
    ///
    /// # Errors
    /// With the status of all sites.
    pub async fn wait_until_healed(&self) -> Result<usize, String> {
        let deadline = self.now() + STEP_TIMEOUT;
        while self.now() < deadline {
            if let Some(primary) = self.primary().filter(|primary| self.is_converged(*primary)) {
                let mut is_ready = true;
                for site in self.all() {
                    let status = self.status(site, if self.is_in_service(site) { PERFORMANCE } else { DR }).await;
                    is_ready &= status["auto_failover"]["ready"] != false && (site == primary || status["state"] == "stream-wals");
                }
                if is_ready && self.primary() == Some(primary) {
                    return Ok(primary);
                }
            }
            sleep(Duration::from_millis(130)).await;
        }
        Err(self.statuses().await)
    }

    pub async fn lose_primary(self: &Arc<Self>, rng: &mut Rng) -> Option<()> {
        self.end_faults().await.ok()?;
        let old = self.wait_until_healed().await.map_err(|statuses| self.violate("9: the set heals by itself", statuses)).ok()?;
        let limit = if self.can_inspect_rows { TAKEOVER_TIMEOUT } else { STEP_TIMEOUT / 3 };
        match rng.below(3) {
            0 => self.stop(old).await,
            1 => self.set_isolated(old, true),
            _ => self.pause(old, limit),
        }
        // At `sync-strict`, the successor needs another secondary of its type.
        let has_spare = self.script.sites[1] == self.script.sites[2] || self.initial_durability() == "sync";
        let began = self.now();
        while self.now() < began + limit {
            let successor = self.all().find(|site| *site != old && self.accepts_shared_writes(*site));
            if let Some(site) = successor
                && (!has_spare || self.write_to(site, 0).await.is_some())
            {
                self.testbed.trace(format_args!("site {site} took over after {:?}", self.now() - began));
                return Some(());
            }
            sleep(Duration::from_millis(100)).await;
        }
        self.violate("9: a site takes over in time", format!("from site {old}: {}", self.statuses().await));
        None
    }
}
