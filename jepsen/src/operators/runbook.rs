//! Promise 9: after the faults have ended, the runbooks of docs/operations.md lead to a healthy set.

use std::time::Duration;

use coffer::state_machine::ReplicationRole;
use coffer::storage::StateStore;
use serde_json::json;
use tokio::time::sleep;

use super::Sites;
use super::api::{DR, PERFORMANCE};
use super::oracle::NOTICE_TIMEOUT;
use crate::net::now;
use crate::operator::STEP;

/// Time for a secondary to find its primary and catch up, before the operator steps in.
const FOLLOW_TIMEOUT: Duration = Duration::from_secs(12);
const ROUNDS_MAX: usize = 6;

impl Sites {
    /// Ends all faults, and brings all sites into one set. Returns its primary.
    ///
    /// # Errors
    /// If the set is not healthy in the end.
    pub async fn recover(&self) -> Result<usize, String> {
        self.reconnect();
        for site in self.all().filter(|site| self.is_lost(*site)) {
            self.restart(site).await;
        }
        let is_intact = |site: usize| self.is_up(site) && self.ledger().reachable_since[site].is_some();
        self.world.wait("all sites are up", STEP, || self.all().all(is_intact)).await?;
        let has_one_primary = || self.all().filter(|site| self.accepts_shared_writes(*site)).count() <= 1;
        // Promise 6 reports primaries that should have found each other.
        let _ = self.world.wait("one primary is left", NOTICE_TIMEOUT + Duration::from_secs(2), has_one_primary).await;
        for _ in 0..ROUNDS_MAX {
            self.check_readiness().await;
            for site in self.all().filter(|site| self.lineage(*site) != *site) {
                self.repair_dr_pair([self.lineage(site), site]).await;
            }
            let Some(primary) = self.elect_primary().await else { continue };
            self.repair_secondaries(primary).await;
            if self.world.wait("the set is healthy", FOLLOW_TIMEOUT, || self.is_converged(primary)).await.is_ok() {
                return Ok(primary);
            }
        }
        let mut statuses = Vec::new();
        for site in self.all() {
            statuses.push(format!("site {site}: {} {}", self.status(site, PERFORMANCE).await, self.status(site, DR).await));
        }
        Err(statuses.join("\n    "))
    }

    /// Reports whether a site is at the position of its primary.
    fn has_caught_up(&self, site: usize, primary: usize) -> bool {
        let positions = self.store(site).positions();
        if self.dr_role(site).is_secondary() {
            return self.dr_peer(site).is_some_and(|peer| self.is_in_service(peer) && self.store(peer).positions().dr == positions.dr);
        }
        let (role, expected) = (self.role(site), self.store(primary).positions().performance);
        let is_equal =
            positions.performance == expected || positions.performance.is_filtered() && positions.performance.wal == expected.wal;
        role.mode() == "secondary" && role.generation() == self.role(primary).generation() && is_equal && self.is_in_service(site)
    }

    pub fn is_converged(&self, primary: usize) -> bool {
        let is_healthy = |site| if site == primary { self.accepts_shared_writes(site) } else { self.has_caught_up(site, primary) };
        self.all().all(|site| self.is_up(site) && is_healthy(site))
    }

    async fn repair_dr_pair(&self, pair: [usize; 2]) {
        let rank = |site: usize| (self.is_in_service(site), self.dr_role(site).latest(), self.store(site).positions().dr.wal);
        let [primary, copy] = if rank(pair[0]) >= rank(pair[1]) { pair } else { [pair[1], pair[0]] };
        if !self.is_in_service(primary) {
            self.post(primary, &format!("{DR}/primary/demote"), json!({})).await;
            self.wait_until_up(primary).await;
            self.post(primary, &format!("{DR}/secondary/promote"), json!({ "force": true })).await;
            self.wait_until_up(primary).await;
        }
        if self.status(copy, DR).await["state"] != "stream-wals" || !self.dr_role(copy).is_secondary() {
            self.follow_dr(copy, primary).await;
        }
    }

    /// Returns the primary. If there is none, promotes the complete site with the most data.
    async fn elect_primary(&self) -> Option<usize> {
        if self.primary().is_none() {
            let candidates =
                self.all().filter(|site| self.is_in_service(*site) && matches!(self.role(*site).mode(), "primary" | "secondary"));
            let rank =
                |site: &usize| (self.is_complete(*site), self.role(*site).generation(), self.store(*site).positions().performance.wal);
            let site = candidates.max_by_key(rank)?;
            self.ledger().has_promoted_filtered |= self.is_filtered(site);
            self.post(site, &format!("{PERFORMANCE}/primary/demote"), json!({})).await;
            self.wait_until_up(site).await;
            self.post(site, &format!("{PERFORMANCE}/secondary/promote"), json!({ "force": true })).await;
            self.wait_until_up(site).await;
        }
        self.primary()
    }

    async fn repair_secondaries(&self, primary: usize) {
        let deadline = now() + FOLLOW_TIMEOUT;
        for site in self.all().filter(|site| *site != primary && self.is_in_service(*site)) {
            if self.role(site) == ReplicationRole::Alone {
                self.join(site, primary).await;
                continue;
            }
            let has_primary = self.status(site, PERFORMANCE).await["secondary_id"].as_str().is_some_and(|id| !id.is_empty());
            let is_following = async || self.has_caught_up(site, primary) && self.status(site, PERFORMANCE).await["state"] == "stream-wals";
            let mut follows = is_following().await;
            while has_primary && !follows && now() < deadline {
                sleep(Duration::from_millis(300)).await;
                follows = is_following().await;
            }
            if !follows {
                if has_primary && self.are_members(site, primary) && !self.ledger().has_promoted_filtered {
                    let status = self.status(site, PERFORMANCE).await;
                    self.violate(
                        "9: secondaries follow a promoted cluster by themselves",
                        format!("site {site}, primary {primary}: {status}"),
                    );
                }
                self.follow(site, primary, &self.secondary_id(site).await).await;
            }
        }
    }
}
