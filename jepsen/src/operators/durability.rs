//! Synchronous replication: changes of the settings, and the stronger promises of a strict script.

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use tokio::time::sleep;

use super::Sites;
use super::ledger::secret_name;
use crate::core::Rng;

pub const CONFIG: &str = "sys/replication/config";
/// Readers look for the last secrets, which may not be confirmed.
const RECENT_SECRETS: usize = 4;

impl Sites {
    pub async fn set_durability(&self, rng: &mut Rng) -> Option<()> {
        let body =
            json!({ "durability": rng.choose(&["async", "sync", "sync", "sync-strict"]), "max_staleness": rng.choose(&[0, 0, 0, 10]) });
        let site = self.pick_for_client(rng)?;
        self.ledger().has_settings = true;
        self.post(site, CONFIG, body).await.is_ok().then_some(())
    }

    /// The runbook for a set whose secondaries may be lost for good.
    pub async fn reset_settings(&self, primary: usize) {
        if self.ledger().has_settings {
            self.post(primary, CONFIG, json!({ "durability": "async", "max_staleness": 0, "auto_failover": false })).await;
        }
    }

    /// A secret that was read is promised, as if it was acknowledged.
    pub async fn read_secret(&self, site: usize, number: usize) {
        if self.get(site, &format!("kv/{}", secret_name(number))).await.is_ok() {
            self.ledger().secrets[number].is_acknowledged = true;
        }
    }

    /// Reads recent secrets at all sites until the task is aborted.
    pub async fn read_continuously(self: Arc<Self>) {
        let mut rng = Rng::new(self.script.seed).fork("reader");
        loop {
            sleep(Duration::from_millis(rng.between(50, 500))).await;
            let number = self.ledger().secrets.len().saturating_sub(1 + rng.index(RECENT_SECRETS));
            let Some(site) = self.pick(&mut rng, |site| self.is_in_service(site)) else { continue };
            let sites = self.clone();
            tokio::spawn(async move { sites.read_secret(site, number).await });
        }
    }

    /// Promise 9 at `sync-strict`: once all sites are back, one of `candidates` is promoted without force.
    pub async fn promote_any(&self, api: &str, candidates: Vec<usize>) -> Option<usize> {
        for site in candidates {
            self.post(site, &format!("{api}/primary/demote"), json!({})).await;
            self.wait_until_up(site).await;
            if self.post(site, &format!("{api}/secondary/promote"), json!({})).await.is_ok() {
                self.wait_until_up(site).await;
                return Some(site);
            }
        }
        None
    }
}
