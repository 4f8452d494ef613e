//! Actions that change roles in performance and DR replication.

use std::time::Duration;

use serde_json::{Value, json};

use super::Sites;
use super::api::{DR, PERFORMANCE, text};
use super::ledger::Filter;
use super::script::SiteKind;
use super::testbed::{Mode, Response, Scope};
use crate::core::Rng;

/// Time for a site to catch up in a planned switch.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);

impl Sites {
    /// Returns the name under which primaries know the site.
    pub async fn secondary_id(&self, site: usize) -> String {
        let id = text(&self.status(site, PERFORMANCE).await["secondary_id"]);
        if id.is_empty() { format!("site-{}", self.lineage(site)) } else { id }
    }

    /// Returns an activation token of `primary`. Revokes the id first if it is in use.
    pub async fn activation_token(&self, primary: usize, api: &str, id: &str) -> Option<Value> {
        let request = async || self.post(primary, &format!("{api}/primary/secondary-token"), json!({ "id": id })).await;
        let mut response = request().await;
        if response.status == 400 {
            let force = !self.script.is_strict || self.ledger().is_recovering;
            self.post(primary, &format!("{api}/primary/revoke-secondary"), json!({ "id": id, "force": force })).await;
            response = request().await;
        }
        response.is_ok().then(|| response.body["wrap_info"]["token"].take())
    }

    /// Calls an endpoint that changes a role, in half of the cases after a dry run.
    async fn change_role(&self, rng: &mut Rng, site: usize, path: &str, body: Value) -> Option<()> {
        let response = if rng.chance(0.5) { self.after_dry_run(site, path, body).await } else { self.post(site, path, body).await };
        response.is_ok().then_some(())
    }

    /// Records that a site leaves the set, or loses its disks: secrets that no other site has are gone.
    pub async fn release_secrets_of(&self, site: usize) {
        let mut elsewhere = Vec::new();
        for other in self.all().filter(|other| *other != site && (self.dr_role(*other).is_member() || self.role(*other).is_member())) {
            elsewhere.push(self.secrets(other, &[Scope::Shared, Scope::Local, Scope::Node]).await);
        }
        self.ledger().discard(|number, secret| !secret.holders.contains(&site) || elsewhere.iter().any(|held| held.contains(&number)));
    }

    pub async fn leave(&self, rng: &mut Rng) -> Option<()> {
        // Otherwise the last member could leave.
        self.primary()?;
        let site = self.pick(rng, |site| self.role(site).is_secondary() && self.dr_peers(site).is_empty())?;
        self.ledger().strangers.insert(site);
        let result = self.change_role(rng, site, &format!("{PERFORMANCE}/secondary/disable"), json!({})).await;
        self.release_secrets_of(site).await;
        result
    }

    pub async fn activate(&self, rng: &mut Rng) -> Option<()> {
        let site = self.pick(rng, |site| self.role(site).mode == Mode::Disabled && self.dr_peers(site).is_empty())?;
        self.join(site, self.pick_primary(rng)?).await
    }

    /// Makes `site` a secondary of `primary`, which deletes its data.
    pub async fn join(&self, site: usize, primary: usize) -> Option<()> {
        let token = self.activation_token(primary, PERFORMANCE, &format!("site-{site}")).await?;
        let has_joined_before = self.ledger().filters.contains_key(&site) || self.script.sites[site] != SiteKind::Unaffiliated;
        if has_joined_before {
            self.release_secrets_of(site).await;
        }
        {
            let mut ledger = self.ledger();
            ledger.filters.entry(site).or_default().insert(0, Filter::NONE);
            ledger.mounts.iter_mut().for_each(|mount| mount.is_disabled |= mount.local_to == Some(site));
            ledger.credentials.retain(|credential| credential.lineage != site);
        }
        self.post(site, &format!("{PERFORMANCE}/secondary/enable"), json!({ "token": token })).await.is_ok().then_some(())
    }

    pub async fn revoke(&self, rng: &mut Rng) -> Option<()> {
        let (primary, site) = (self.pick_primary(rng)?, self.pick(rng, |site| self.role(site).is_secondary())?);
        self.ledger().strangers.insert(self.lineage(site));
        let body = json!({ "id": self.secondary_id(site).await, "force": rng.chance(0.7) });
        self.change_role(rng, primary, &format!("{PERFORMANCE}/primary/revoke-secondary"), body).await
    }

    pub async fn demote(&self, rng: &mut Rng) -> Option<()> {
        let site = self.pick(rng, |site| self.role(site).is_primary() && self.is_in_service(site))?;
        self.change_role(rng, site, &format!("{PERFORMANCE}/primary/demote"), json!({})).await
    }

    pub async fn promote(&self, rng: &mut Rng, force: bool) -> Option<()> {
        let may_be_filtered = rng.chance(0.1);
        let fits = |site| self.role(site).is_secondary() && self.is_in_service(site) && (may_be_filtered || self.is_complete(site));
        let site = self.pick(rng, fits)?;
        self.ledger().has_promoted_filtered |= force && !self.is_complete(site);
        self.change_role(rng, site, &format!("{PERFORMANCE}/secondary/promote"), json!({ "force": force })).await
    }

    /// Reports whether the site has all shared data, and no filter is on its way there.
    pub fn is_complete(&self, site: usize) -> bool {
        let lineage = self.lineage(site);
        !self.is_filtered(site)
            && self.ledger().filters.get(&lineage).and_then(|filters| filters.last()).is_none_or(|last| *last == Filter::NONE)
    }

    pub async fn update_primary(&self, rng: &mut Rng) -> Option<()> {
        let primary = self.pick_primary(rng)?;
        let site = self.pick(rng, |site| site != primary && self.role(site).is_member() && self.is_in_service(site))?;
        let id = if rng.chance(0.25) { self.ledger().new_name("renamed-") } else { self.secondary_id(site).await };
        self.follow(site, primary, &id).await.is_ok().then_some(())
    }

    /// Points `site` at `primary` with a new activation token. Demotes the site first if it is a primary.
    pub async fn follow(&self, site: usize, primary: usize, id: &str) -> Response {
        self.ledger().strangers.insert(self.lineage(site));
        if self.role(site).is_primary() {
            self.post(site, &format!("{PERFORMANCE}/primary/demote"), json!({})).await;
            self.wait_until_up(site).await;
        }
        let Some(token) = self.activation_token(primary, PERFORMANCE, id).await else { return Response::default() };
        self.post(site, &format!("{PERFORMANCE}/secondary/update-primary"), json!({ "token": token })).await
    }

    pub async fn switch_sites(&self, rng: &mut Rng) -> Option<()> {
        let old = self.pick_primary(rng)?;
        let new = self.pick(rng, |site| self.role(site).is_secondary() && self.is_in_service(site) && self.is_complete(site))?;
        self.change_role(rng, old, &format!("{PERFORMANCE}/primary/demote"), json!({})).await?;
        let wal = |site| self.position(site).wal;
        self.wait("the secondary has caught up", CATCH_UP_TIMEOUT, || wal(new) == wal(old)).await.ok()?;
        self.change_role(rng, new, &format!("{PERFORMANCE}/secondary/promote"), json!({})).await?;
        self.wait_until_up(new).await;
        self.follow(old, new, &self.secondary_id(old).await).await;
        Some(())
    }

    pub async fn fail_over(&self, rng: &mut Rng) -> Option<()> {
        let old = self.pick_primary(rng)?;
        let new = self.pick(rng, |site| self.role(site).mode == Mode::Secondary && self.is_in_service(site) && self.is_complete(site))?;
        // At `sync-strict`, no write may be lost either if the operator is wrong about which site is cut off.
        let isolated = if self.script.is_strict && rng.chance(0.4) { new } else { old };
        self.set_isolated(isolated, true);
        let number = self.ledger().secrets.len();
        self.write_to(old, 0).await;
        if self.script.is_strict {
            self.read_secret(old, number).await;
        }
        let promoted =
            self.change_role(rng, new, &format!("{PERFORMANCE}/secondary/promote"), json!({ "force": !self.script.is_strict })).await;
        self.set_isolated(isolated, false);
        promoted?;
        self.wait_until_up(new).await;
        self.follow(old, new, &self.secondary_id(old).await).await;
        // A fault may keep the sites apart.
        let _ = self.wait("the old primary follows", CATCH_UP_TIMEOUT, || self.position(old) == self.position(new)).await;
        Some(())
    }

    pub async fn promote_dr(&self, rng: &mut Rng) -> Option<()> {
        let site = self.pick(rng, |site| self.dr_role(site).is_secondary())?;
        let body = json!({ "force": rng.chance(0.5) && !self.script.is_strict });
        self.change_role(rng, site, &format!("{DR}/secondary/promote"), body).await
    }

    pub async fn switch_to_dr(&self, rng: &mut Rng) -> Option<()> {
        let new = self.pick(rng, |site| self.dr_role(site).is_secondary())?;
        let old = self.dr_primary_of(new)?;
        self.change_role(rng, old, &format!("{DR}/primary/demote"), json!({})).await?;
        let wal = |site| self.dr_position(site).wal;
        self.wait("the DR secondary has caught up", CATCH_UP_TIMEOUT, || wal(new) == wal(old)).await.ok()?;
        self.change_role(rng, new, &format!("{DR}/secondary/promote"), json!({})).await
    }

    pub async fn rejoin_dr(&self, rng: &mut Rng) -> Option<()> {
        let site = self.pick(rng, |site| !self.is_in_service(site) && self.dr_primary_of(site).is_some())?;
        self.follow_dr(site, self.dr_primary_of(site)?).await.is_ok().then_some(())
    }

    /// Makes `site` the DR secondary of `primary`, with a new activation token.
    pub async fn follow_dr(&self, site: usize, primary: usize) -> Response {
        self.ledger().dr_strangers.insert(site);
        if self.dr_role(site).is_primary() {
            self.post(site, &format!("{DR}/primary/demote"), json!({})).await;
            self.wait_until_up(site).await;
        }
        let Some(token) = self.activation_token(primary, DR, &format!("copy-{site}")).await else { return Response::default() };
        self.post(site, &format!("{DR}/secondary/update-primary"), json!({ "token": token })).await
    }

    /// Waits until the services of a site have restarted after a role change.
    pub async fn wait_until_up(&self, site: usize) {
        tokio::time::sleep(Duration::from_millis(50)).await;
        // A fault may keep the site down.
        let _ = self.wait("the site is up", CATCH_UP_TIMEOUT, || self.is_up(site)).await;
    }
}
