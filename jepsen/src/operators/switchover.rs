//! Switchovers, half of them with a fault while they run.

use std::time::Duration;

use futures::future::join;
use serde_json::{Value, json};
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

    pub async fn lose_target(&self, rng: &mut Rng) -> Option<()> {
        let old = self.heal().await?;
        let is_copy = |site| self.lineage(site) == self.lineage(old);
        let is_complete_secondary = |site| self.is_in_service(site) && self.is_complete(site);
        let new = self.pick(rng, |site| site != old && (is_copy(site) || is_complete_secondary(site)))?;
        let switch = Switch { api: if is_copy(new) { DR } else { PERFORMANCE }, old, new };
        let body = json!({ "to": self.status(new, switch.api).await["secondary_id"] });
        let delay = Duration::from_millis(rng.choose(&FAULT_DELAYS_MS) * rng.between(1, 6));
        let takeover = async {
            self.inject(switch, Fault::Stop(new), delay).await;
            self.check_takeover(new, "9: a site takes over from the target of a switchover").await
        };
        join(self.post(old, &format!("{}/switchover", switch.api), body), takeover).await.1
    }

    /// The site that holds the target's name now: a promoted DR secondary inherits it.
    fn holder_of_name(&self, switch: Switch) -> usize {
        match self.dr_primary_of(switch.new) {
            Some(peer) if switch.api == PERFORMANCE && self.dr_role(peer).generation > self.dr_role(switch.new).generation => peer,
            _ => switch.new,
        }
    }

    /// Reports whether the failover group has elected a site since it had completed `failovers`.
    async fn has_elected_since(&self, switch: Switch, failovers: &Value) -> bool {
        for site in [switch.old, switch.new] {
            let group = self.group_status(site).await;
            if !group["elected"].is_null() || group["failovers"].as_u64() > failovers.as_u64() {
                return true;
            }
        }
        false
    }

    fn role_in(&self, switch: Switch, site: usize) -> Role {
        if switch.api == DR { self.dr_role(site) } else { self.role(site) }
    }

    async fn run_switchover(&self, rng: &mut Rng, switch: Switch) -> Option<()> {
        let Switch { api, old, new } = switch;
        let to = text(&self.status(new, api).await["secondary_id"]);
        let failovers = self.group_status(old).await["failovers"].take();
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
        let holder_role = self.role_in(switch, self.holder_of_name(switch));
        let are_up = self.is_up(old) && self.is_up(new);
        // The roles are not the switchover's result if an election has overlapped it.
        if are_up && !self.has_elected_since(switch, &failovers).await {
            let has_moved = response.is_ok() && response.body["data"]["from"] != to;
            let names_wrong_primary =
                if has_moved { !holder_role.is_primary() } else { response.mentions("is still the primary") && new_role.is_primary() };
            // With another generation, the target has succeeded a second primary behind a partition.
            if old_role.is_active_primary() && new_role.is_active_primary() && new_role.generation == generation + 1 {
                self.violate("6: a switchover never leaves two primaries", example());
            } else if names_wrong_primary {
                self.violate("7: a switchover names the primary", example());
            }
        }
        if let Some(fault) = fault.filter(|_| rng.chance(0.7)) {
            self.undo(fault).await;
            self.check_outcome(switch).await;
        }
        let has_taken_over = self.role_in(switch, new).is_primary() && self.role_in(switch, new).generation == generation + 1;
        let inherited = self.stored_secrets(new, &[Scope::Shared]).filter(|_| has_taken_over && self.is_up(new));
        let is_lost = |number: &usize| {
            let ledger = self.ledger();
            !ledger.is_mount_deleted(&ledger.secrets[*number])
        };
        if secrets.zip(inherited).is_some_and(|(secrets, inherited)| secrets.difference(&inherited).any(is_lost))
            && !self.has_elected_since(switch, &failovers).await
        {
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
