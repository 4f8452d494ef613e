//! Partial faults. If any site reports `ready` during them, the primary may be lost at that moment: promise 7.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::Sites;
use crate::check::failover::{PAUSE_MAX, REPORT_AGE};
use crate::core::{PartialFault, Rng};

const ATTEMPT_INTERVAL: Duration = Duration::from_millis(250);
const CLAIM_WAIT: Duration = Duration::from_secs(12);
const CLAIM_INTERVAL: Duration = Duration::from_millis(250);
const CLOCK_JUMP_SECONDS: i64 = 7200;
const BACKLOG_SECRETS: u64 = 24;
const BACKLOG_SECRET_BYTES: usize = 32 << 10;
const STALLS_MS: [u64; 4] = [150, 400, 1500, 6000];

fn draw_clock_jump(rng: &mut Rng) -> PartialFault {
    PartialFault::ClockJump(*rng.choose(&[CLOCK_JUMP_SECONDS, -CLOCK_JUMP_SECONDS]))
}

impl Sites {
    pub async fn lose_ready_primary(self: &Arc<Self>, rng: &mut Rng) -> Option<()> {
        let primary = self.heal().await?;
        let faults = if self.script.seed % 100 == 99 {
            // The primary is replaced, and returns as a candidate that has had its fault for long.
            vec![(primary, PartialFault::LargePackets)]
        } else {
            Vec::from_iter((0..rng.between(1, 2)).filter_map(|_| self.draw_partial_fault(rng)))
        };
        for (site, fault) in &faults {
            self.testbed.trace(format_args!("site {site} has {fault:?}"));
            self.set_intact(*site, false);
            self.testbed.set_partial_fault(*site, *fault, true);
        }
        let mut backlog = JoinSet::new();
        for number in 0..rng.below(BACKLOG_SECRETS) {
            let (sites, body) = (self.clone(), json!({ "data": { "value": "x".repeat(BACKLOG_SECRET_BYTES) } }));
            self.ledger().backlog_bytes += BACKLOG_SECRET_BYTES as u64;
            backlog.spawn(async move { sites.post(primary, &format!("register/data/backlog-{number}"), body).await });
        }
        sleep(REPORT_AGE).await;
        // Reports are most likely outdated at these two points: now, and when the set becomes ready again.
        let delay = Duration::from_millis(rng.below(20_000).saturating_sub(10_000));
        if self.find_claim().await.is_some() {
            sleep(delay).await;
        } else {
            let began = self.now();
            while self.now() < began + CLAIM_WAIT && self.find_claim().await.is_none() {
                sleep(CLAIM_INTERVAL).await;
            }
        }
        let result = self.check_claim(&faults).await;
        for (site, fault) in faults {
            self.testbed.set_partial_fault(site, fault, false);
            self.set_intact(site, self.is_up(site));
        }
        result
    }

    /// The applications notice if a token or a lease ends early, or outlives its TTL.
    pub async fn jump_clock(&self, rng: &mut Rng) -> Option<()> {
        self.heal().await?;
        let site = self.pick(rng, |_| true)?;
        let fault = draw_clock_jump(rng);
        self.testbed.trace(format_args!("site {site} has {fault:?}"));
        self.set_intact(site, false);
        self.testbed.set_partial_fault(site, fault, true);
        sleep(Duration::from_millis(rng.between(2000, 30_000))).await;
        self.testbed.set_partial_fault(site, fault, false);
        self.set_intact(site, true);
        Some(())
    }

    fn draw_partial_fault(&self, rng: &mut Rng) -> Option<(usize, PartialFault)> {
        let site = self.pick(rng, |_| true)?;
        let mut faults = vec![
            PartialFault::SlowDisk(Duration::from_millis(rng.between(50, 1200))),
            PartialFault::ThinLine(*rng.choose(&[32_000, 62_500, 250_000])),
            PartialFault::OneWay(self.pick(rng, |other| other != site)?),
            PartialFault::LargePackets,
        ];
        if self.script.has_time_faults {
            let stall = Duration::from_millis(*rng.choose(&STALLS_MS));
            faults.extend([PartialFault::FullDisk, PartialFault::Stall(stall), draw_clock_jump(rng)]);
        }
        Some((site, *rng.choose(&faults)))
    }

    /// Returns the first site that reports `ready`, with its report.
    async fn find_claim(&self) -> Option<(usize, Value)> {
        for site in self.all() {
            let claim = self.group_status(site).await;
            if claim["ready"] == true {
                return Some((site, claim));
            }
        }
        None
    }

    /// Returns `None` if no site reports `ready`.
    async fn check_claim(self: &Arc<Self>, faults: &[(usize, PartialFault)]) -> Option<()> {
        let (site, claim) = self.find_claim().await?;
        let lost = self.primary()?;
        self.stop(lost).await;
        if timeout(PAUSE_MAX, self.write_until_accepted(lost)).await.is_err() {
            let example = format!("site {site} reported {claim} with {faults:?}, and site {lost} was lost: {}", self.statuses().await);
            self.violate("7: a set that is ready survives the loss of its primary", example);
        }
        Some(())
    }

    /// Attempts overlap, so that one that hangs delays no other.
    async fn write_until_accepted(self: &Arc<Self>, lost: usize) {
        let mut attempts = JoinSet::new();
        for number in 0_u64.. {
            for site in self.all().filter(|site| *site != lost && self.accepts_shared_writes(*site)) {
                let (sites, path) = (self.clone(), format!("register/data/attempt-{number}"));
                attempts.spawn(async move { sites.post(site, &path, json!({ "data": {} })).await.is_ok() });
            }
            sleep(ATTEMPT_INTERVAL).await;
            if std::iter::from_fn(|| attempts.try_join_next()).any(|attempt| attempt.unwrap_or(false)) {
                return;
            }
        }
    }
}
