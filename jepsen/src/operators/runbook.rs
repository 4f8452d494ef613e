//! Promise 9: after the faults have ended, the runbooks of docs/runbooks lead to a healthy set.

use std::sync::atomic::Ordering;
use std::time::Duration;

use serde_json::json;
use tokio::time::sleep;

use super::api::{DR, PERFORMANCE};
use super::oracle::NOTICE_TIMEOUT;
use super::testbed::Mode;
use super::{STEP_TIMEOUT, Sites};

/// Time for a secondary to find its primary and catch up, before the operator steps in.
const FOLLOW_TIMEOUT: Duration = Duration::from_secs(12);
/// Time for a secondary that must follow without an operator. A call that was lost during a fault may have to time out first.
const FOLLOW_TIMEOUT_MAX: Duration = Duration::from_secs(25);
const ROUNDS_MAX: usize = 6;

impl Sites {
    /// Ends all faults, and brings all sites into one set. Returns its primary.
    ///
    /// # Errors
    /// If the set is not healthy in the end.
    pub async fn recover(&self) -> Result<usize, String> {
        self.testbed.set_broker_silent(false);
        self.end_faults().await?;
        self.ledger().is_recovering = true;
        if self.script.is_unattended() {
            // An election may be under way since before the faults ended.
            self.wait_until_healed().await?;
            sleep(Duration::from_secs(3)).await;
            return self.wait_until_healed().await;
        }
        let is_replaced = |site: usize| self.is_in_service(site) && self.dr_primary_of(site).is_some();
        let has_one_primary = || self.all().filter(|site| self.accepts_shared_writes(*site)).count() <= 1 && !self.all().any(is_replaced);
        // Promise 6 reports primaries that should have found each other.
        let _ = self.wait("one primary is left", NOTICE_TIMEOUT + Duration::from_secs(2), has_one_primary).await;
        for _ in 0..ROUNDS_MAX {
            self.check_readiness().await;
            for site in self.all().filter(|site| self.lineage(*site) == *site && !self.dr_peers(*site).is_empty()) {
                self.repair_dr_set(site).await;
            }
            let Some(primary) = self.elect_primary().await else { continue };
            self.reset_settings(primary).await;
            self.repair_secondaries(primary).await;
            if self.wait("the set is healthy", FOLLOW_TIMEOUT, || self.is_converged(primary)).await.is_ok() {
                return Ok(primary);
            }
        }
        Err(self.statuses().await)
    }

    /// # Errors
    /// If a site doesn't return.
    pub async fn end_faults(&self) -> Result<(), String> {
        self.reconnect();
        let lost = self.ledger().lost.clone();
        for site in lost {
            self.restart(site).await;
        }
        self.wait("all sites are up", STEP_TIMEOUT, || self.all().all(|site| self.is_up(site) && self.is_intact(site))).await
    }

    pub async fn statuses(&self) -> String {
        let mut statuses = Vec::new();
        for site in self.all() {
            statuses.push(format!("site {site}: {} {}", self.status(site, PERFORMANCE).await, self.status(site, DR).await));
        }
        statuses.join("\n    ")
    }

    /// Reports whether a site is at the position of its primary.
    pub fn has_caught_up(&self, site: usize, primary: usize) -> bool {
        if self.dr_role(site).is_secondary() {
            return self.dr_primary_of(site).is_some_and(|peer| self.dr_position(peer) == self.dr_position(site));
        }
        let (role, position, expected) = (self.role(site), self.position(site), self.position(primary));
        let is_equal = position == expected || self.is_filtered(site) && position.wal == expected.wal;
        role.mode == Mode::Secondary && role.generation == self.role(primary).generation && is_equal && self.is_in_service(site)
    }

    pub fn is_converged(&self, primary: usize) -> bool {
        let is_healthy = |site| if site == primary { self.accepts_shared_writes(site) } else { self.has_caught_up(site, primary) };
        self.all().all(|site| self.is_up(site) && is_healthy(site))
    }

    /// Makes the most advanced site of a DR set its primary, and all others follow it.
    async fn repair_dr_set(&self, lineage: usize) {
        let sites = [vec![lineage], self.dr_peers(lineage)].concat();
        let rank = |site: &usize| (self.is_in_service(*site), self.dr_role(*site).latest(), self.dr_position(*site).wal);
        let mut primary = sites.iter().copied().max_by_key(rank).unwrap_or(lineage);
        if !self.is_in_service(primary) && self.script.is_strict {
            let Some(promoted) = self.promote_any(DR, sites.clone()).await else { return };
            primary = promoted;
        } else if !self.is_in_service(primary) {
            self.post(primary, &format!("{DR}/primary/demote"), json!({})).await;
            self.wait_until_up(primary).await;
            self.post(primary, &format!("{DR}/secondary/promote"), json!({ "force": true })).await;
            self.wait_until_up(primary).await;
        }
        for copy in sites.into_iter().filter(|site| *site != primary) {
            let has_primary = self.status(copy, DR).await["secondary_id"].as_str().is_some_and(|id| !id.is_empty());
            let is_following = || self.dr_role(copy).is_secondary() && self.dr_position(copy) == self.dr_position(primary);
            let timeout = if self.are_dr_members(copy, primary) { FOLLOW_TIMEOUT_MAX } else { FOLLOW_TIMEOUT };
            if self.wait("the DR secondary follows", if has_primary { timeout } else { Duration::ZERO }, is_following).await.is_err() {
                let is_replaced = |successor: usize| self.dr_role(successor).is_active_primary() && !self.is_in_service(primary);
                if self.dr_peers(primary).into_iter().any(is_replaced) {
                    // An election was in progress when the faults ended. All sites must follow its winner.
                    return Box::pin(self.repair_dr_set(lineage)).await;
                }
                if has_primary && self.are_dr_members(copy, primary) {
                    let example = format!("site {copy}, primary {primary}: {}", self.status(copy, DR).await);
                    self.violate("9: DR secondaries follow a promoted cluster by themselves", example);
                }
                self.follow_dr(copy, primary).await;
            }
        }
    }

    /// Returns the primary. If there is none, promotes the complete site with the most data.
    async fn elect_primary(&self) -> Option<usize> {
        if self.primary().is_none() {
            let candidates =
                self.all().filter(|site| self.is_in_service(*site) && matches!(self.role(*site).mode, Mode::Primary | Mode::Secondary));
            if self.script.is_strict {
                return self.promote_any(PERFORMANCE, candidates.collect()).await;
            }
            let rank = |site: &usize| (self.is_complete(*site), self.role(*site).generation, self.position(*site).wal);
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
        let began = self.now();
        let mut sites = Vec::from_iter(self.all().filter(|site| *site != primary));
        // At `sync-strict`, a filtered site receives only what a complete one has confirmed.
        sites.sort_by_key(|site| self.script.is_strict && self.is_filtered(*site));
        for site in sites.into_iter().filter(|site| self.is_in_service(*site)) {
            let must_follow = self.are_members(site, primary) && !self.ledger().has_promoted_filtered;
            // The repair of another site is a write, which this one must receive too.
            let deadline = (began + if must_follow { FOLLOW_TIMEOUT_MAX } else { FOLLOW_TIMEOUT }).max(self.now() + FOLLOW_TIMEOUT / 4);
            if self.role(site).mode == Mode::Disabled {
                self.join(site, primary).await;
                continue;
            }
            let has_primary = self.status(site, PERFORMANCE).await["secondary_id"].as_str().is_some_and(|id| !id.is_empty());
            let is_following = async || self.has_caught_up(site, primary) && self.status(site, PERFORMANCE).await["state"] == "stream-wals";
            let mut follows = is_following().await;
            while has_primary && !follows && self.now() < deadline {
                sleep(Duration::from_millis(300)).await;
                follows = is_following().await;
            }
            if !follows && self.role(site).mode == Mode::Bootstrapping && self.ledger().strangers.contains(&site) {
                // It has no data and no tokens, and its primary is gone or has revoked it.
                self.stop(site).await;
                self.is_erased[site].store(true, Ordering::Relaxed);
            } else if !follows {
                if has_primary && must_follow && self.accepts_shared_writes(primary) {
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
