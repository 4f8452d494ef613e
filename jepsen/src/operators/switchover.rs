//! Switchovers, half of them with a fault while they run.

use std::time::Duration;

use futures::future::join;
use serde_json::json;
use tokio::time::sleep;

use super::Sites;
use super::api::{DR, PERFORMANCE, text};
use super::oracle::NOTICE_TIMEOUT;
use super::testbed::{Role, Scope};
use crate::core::Rng;

/// From the start of the pause to the fault. A simulated switchover takes about 20 ms.
const FAULT_DELAYS_MS: [u64; 8] = [0, 1, 3, 6, 10, 14, 20, 30];

#[derive(Clone, Copy, Debug)]
enum Fault {
    Stop(usize),
    Isolate(usize),
}

/// The sites of a switchover.
#[derive(Clone, Copy, Debug)]
struct Switch {
    api: &'static str,
    old: usize,
    new: usize,
}

impl Sites {
    pub async fn switchover(&self, rng: &mut Rng) -> Option<()> {
        let old = self.pick_primary(rng)?;
        let may_be_filtered = rng.chance(0.2);
        let fits = |site| self.role(site).is_secondary() && self.is_in_service(site) && (may_be_filtered || self.is_complete(site));
        let new = self.pick(rng, fits)?;
        self.run_switchover(rng, Switch { api: PERFORMANCE, old, new }).await
    }

    pub async fn dr_switchover(&self, rng: &mut Rng) -> Option<()> {
        let new = self.pick(rng, |site| self.dr_role(site).is_secondary())?;
        self.run_switchover(rng, Switch { api: DR, old: self.dr_primary_of(new)?, new }).await
    }

    fn role_in(&self, switch: Switch, site: usize) -> Role {
        if switch.api == DR { self.dr_role(site) } else { self.role(site) }
    }

    async fn run_switchover(&self, rng: &mut Rng, switch: Switch) -> Option<()> {
        let Switch { api, old, new } = switch;
        let to = text(&self.status(new, api).await["secondary_id"]);
        let path = format!("{api}/switchover");
        let caller = *rng.choose(&[old, new]);
        let victim = *rng.choose(&[old, new]);
        let fault = *rng.choose(&[Fault::Stop(victim), Fault::Isolate(victim)]);
        let fault = (rng.chance(0.5) && self.is_intact(victim) && self.ledger().cut_links.is_empty()).then_some(fault);
        let (generation, secrets) = (self.role_in(switch, old).generation, self.stored_secrets(old, &[Scope::Shared]));

        let (delay, body) = (Duration::from_millis(*rng.choose(&FAULT_DELAYS_MS)), json!({ "to": to }));
        let response = match fault {
            Some(fault) => join(self.post(caller, &path, body), self.inject(switch, fault, delay)).await.0,
            None => self.after_dry_run(caller, &path, body).await,
        };
        let (old_role, new_role) = (self.role_in(switch, old), self.role_in(switch, new));
        let example = || format!("{switch:?} with {fault:?}: {old_role:?}, {new_role:?}, {response:?}");
        // An election may have replaced `old` without its knowledge.
        if self.is_up(old) && self.is_up(new) && !self.script.has_auto_failover {
            let has_moved = response.is_ok() && response.body["data"]["from"] != to;
            // After a DR promotion behind a partition, two sites have the target's name.
            let has_namesake = api == PERFORMANCE && self.dr_peers(new).into_iter().any(|peer| self.accepts_shared_writes(peer));
            // With another generation, the target has succeeded a second primary behind a partition.
            if old_role.is_active_primary() && new_role.is_active_primary() && new_role.generation == generation + 1 {
                self.violate("6: a switchover never leaves two primaries", example());
            } else if has_moved && !new_role.is_primary() && !has_namesake
                || response.mentions("is still the primary") && new_role.is_primary()
            {
                self.violate("7: a switchover names the primary", example());
            }
        }
        if let Some(fault) = fault.filter(|_| rng.chance(0.7)) {
            self.undo(fault).await;
            self.check_outcome(switch).await;
        }
        let has_taken_over = self.role_in(switch, new).is_primary() && self.role_in(switch, new).generation == generation + 1;
        let inherited =
            self.stored_secrets(new, &[Scope::Shared]).filter(|_| has_taken_over && self.is_up(new) && !self.script.has_auto_failover);
        if secrets.zip(inherited).is_some_and(|(secrets, inherited)| !secrets.is_subset(&inherited)) {
            self.violate("1: a switchover loses no write", example());
        }
        has_taken_over.then_some(())
    }

    /// Starts `fault` shortly after the primary has begun to hold writes.
    async fn inject(&self, switch: Switch, fault: Fault, delay: Duration) {
        let deadline = self.now() + Duration::from_secs(1);
        while self.role_in(switch, switch.old).is_active_primary() && self.now() < deadline {
            sleep(Duration::from_millis(1)).await;
        }
        sleep(delay).await;
        match fault {
            Fault::Stop(site) => self.stop(site).await,
            Fault::Isolate(site) => self.set_isolated(site, true),
        }
    }

    async fn undo(&self, fault: Fault) {
        match fault {
            Fault::Stop(site) => self.restart(site).await,
            Fault::Isolate(site) => self.set_isolated(site, false),
        }
    }

    /// Promise 9: once both sites reach each other, the switchover is completed or cancelled without an operator.
    async fn check_outcome(&self, switch: Switch) {
        let role = || self.role_in(switch, switch.old);
        let is_pending = || role().is_primary() && !role().is_active_primary() && role().latest() == role().generation;
        let has_ended = self.wait("the switchover has ended", 2 * NOTICE_TIMEOUT, || !is_pending()).await.is_ok();
        if !has_ended && [switch.old, switch.new].into_iter().all(|site| self.is_intact(site) && self.is_up(site)) {
            let status = self.status(switch.old, switch.api).await;
            self.violate("9: an interrupted switchover ends by itself", format!("{switch:?}: {status}"));
        }
    }
}
