//! Actions on keys, seals and snapshots, and on diverged writes.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::Sites;
use super::api::{DR, PERFORMANCE, text};
use super::ledger::Snapshot;
use super::testbed::{Request, Response, Scope, SealConfig};
use crate::core::Rng;

const SNAPSHOT: &str = "sys/storage/raft/snapshot";

impl Sites {
    pub async fn rotate_keyring(&self, rng: &mut Rng) -> Option<()> {
        self.post(self.pick_primary(rng)?, "sys/rotate", json!({})).await.is_ok().then_some(())
    }

    pub async fn rekey(&self, rng: &mut Rng) -> Option<()> {
        let site = self.pick_primary(rng)?;
        let is_away = |peer: &usize| self.dr_role(*peer).is_secondary() && !self.is_up(*peer) && self.dr_role(site).generation == 1;
        let absent = self.dr_peers(site).into_iter().find(is_away).map(|peer| format!("copy-{peer}"));
        for shares in self.testbed.unseal_keys() {
            self.call(site, "DELETE", "sys/rekey/init", Value::Null).await;
            let attempt =
                self.post(site, "sys/rekey/init", json!({ "secret_shares": 1, "secret_threshold": 1, "require_verification": true })).await;
            let created = self.post(site, "sys/rekey/update", json!({ "key": shares[0], "nonce": attempt.body.get("nonce")? })).await;
            if created.is_ok() {
                let share = text(&created.body["keys_base64"][0]);
                self.testbed.add_unseal_keys(vec![share.clone()]);
                let response =
                    self.post(site, "sys/rekey/verify", json!({ "key": share, "nonce": created.body["verification_nonce"] })).await;
                self.record_rekey(share, &response);
                if let Some(id) = absent.filter(|id| response.is_ok() && !response.mentions(id)) {
                    self.violate(
                        "9: a rekey names each site that lacks the new keys",
                        format!("{id} is down: {}", response.body["warnings"]),
                    );
                }
                return response.is_ok().then_some(());
            }
        }
        None
    }

    fn record_rekey(&self, share: String, response: &Response) {
        let key_shares = &mut self.ledger().key_shares;
        if response.is_ok() {
            *key_shares = vec![share];
        } else if response.may_be_done() && !key_shares.is_empty() {
            key_shares.push(share);
        }
    }

    /// Restarts a site with the other kind of seal.
    pub async fn migrate_seal(&self, rng: &mut Rng) -> Option<()> {
        let site = self.pick(rng, |site| self.is_intact(site) && self.script.nodes(site) == 1)?;
        let seal_status = async || self.testbed.send(site, Request::new("GET", "sys/seal-status", "", Value::Null)).await.body;
        let before = seal_status().await;
        let is_shamir = before.get("type").filter(|_| before["migration"] == false)? == "shamir";
        self.stop(site).await;
        self.ledger().seals.insert(site, if is_shamir { SealConfig::Static } else { SealConfig::StaticDisabled });
        self.restart(site).await;
        self.is_up(site).then_some(())
    }

    pub async fn save_snapshot(&self, rng: &mut Rng) -> Option<()> {
        let site = self.pick_primary(rng)?;
        let secrets = self.secrets(site, &[Scope::Shared, Scope::Local]).await;
        let response = self.get(site, SNAPSHOT).await;
        response.is_ok().then(|| self.ledger().snapshots.push(Snapshot { site, bytes: response.download, secrets }))
    }

    pub async fn restore_snapshot(&self, rng: &mut Rng) -> Option<()> {
        let site = self.pick_primary(rng)?;
        let snapshots: Vec<Snapshot> =
            self.ledger().snapshots.iter().filter(|saved| self.lineage(saved.site) == self.lineage(site)).cloned().collect();
        let snapshot = rng.pick(&snapshots)?;
        let mut request = Request::new("POST", SNAPSHOT, &self.token(site).await, Value::Null);
        request.upload = Some(snapshot.bytes.clone());
        // The restore removes the mounts that were enabled since, and brings back those that were disabled.
        self.ledger().may_lack_broker_mount = true;
        let response = self.testbed.send(site, request).await;
        let mut ledger = self.ledger();
        let is_spared: Vec<bool> = (ledger.mounts.iter())
            .map(|mount| {
                mount.local_to.is_some_and(|lineage| lineage != self.lineage(site))
                    && mount.paths.iter().all(|path| path.matches('/').count() == 1)
            })
            .collect();
        // A restore revives no revoked token.
        let tokens = ledger.tokens.clone();
        ledger.discard(|number, secret| snapshot.secrets.contains(&number) || is_spared[secret.mount]);
        ledger.tokens = tokens;
        response.is_ok().then_some(())
    }

    /// Returns the endpoint for the diverged writes of a site.
    pub fn divergence(&self, site: usize) -> String {
        if self.dr_role(site).is_secondary() { format!("{DR}/secondary/divergence") } else { format!("{PERFORMANCE}/divergence") }
    }

    /// Returns the paths of the diverged writes of a site.
    pub async fn diverged_paths(&self, site: usize) -> Vec<String> {
        self.call(site, "LIST", &self.divergence(site), Value::Null).await.keys()
    }

    async fn pick_diverged(&self, rng: &mut Rng) -> Option<usize> {
        let mut sites: Vec<usize> = self.all().filter(|site| self.role(*site).is_member() || !self.is_in_service(*site)).collect();
        rng.shuffle(&mut sites);
        for site in sites {
            if !self.diverged_paths(site).await.is_empty() {
                return Some(site);
            }
        }
        None
    }

    /// Promise 8, in half of the cases.
    async fn check_dry_run_keeps_paths(&self, rng: &mut Rng, site: usize, call: &str) {
        if rng.chance(0.5) {
            let before = self.diverged_paths(site).await;
            self.post(site, &format!("{}/{call}", self.divergence(site)), json!({ "all": true, "dry_run": true })).await;
            let after = self.call(site, "LIST", &self.divergence(site), Value::Null).await;
            if [200, 404].contains(&after.status) && before.iter().any(|path| !after.keys().contains(path)) {
                self.violate("8: a dry run changes nothing", format!("{call} at site {site}: {before:?} became {:?}", after.keys()));
            }
        }
    }

    pub async fn hand_over_all(&self, site: usize, force: bool) -> Response {
        self.post(site, &format!("{}/hand-over", self.divergence(site)), json!({ "all": true, "force": force })).await
    }

    pub async fn hand_over(&self, rng: &mut Rng) -> Option<()> {
        let (site, force) = (self.pick_diverged(rng).await?, rng.chance(0.3) && !self.script.is_unattended());
        self.check_dry_run_keeps_paths(rng, site, "hand-over").await;
        if force {
            self.ledger().deleted_users.clear();
        }
        self.hand_over_all(site, force).await.is_ok().then_some(())
    }

    pub async fn discard(&self, rng: &mut Rng) -> Option<()> {
        let site = self.pick_diverged(rng).await?;
        self.check_dry_run_keeps_paths(rng, site, "discard").await;
        let response = self.post(site, &format!("{}/discard", self.divergence(site)), json!({ "all": true })).await;
        // Secrets that other sites list may be in a mount that only this site listed.
        let kept = match self.primary() {
            Some(primary) => self.secrets(primary, &[Scope::Shared]).await,
            None => BTreeSet::new(),
        };
        self.ledger().discard(|number, secret| kept.contains(&number) || secret.mount == 0 && !secret.holders.contains(&site));
        response.is_ok().then_some(())
    }
}
