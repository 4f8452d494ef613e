//! Actions on keys and snapshots, and on diverged writes.

use bytes::BytesMut;
use coffer::sdk::ByteStream;
use coffer::types::Scope;
use futures::StreamExt;
use serde_json::{Value, json};

use super::Sites;
use super::api::{DR, PERFORMANCE, Response, text};
use super::ledger::Snapshot;
use crate::operator::active;
use crate::rng::Rng;
use crate::talk::{Reply, Request};
use crate::transport::raw;

const SNAPSHOT: &str = "sys/storage/raft/snapshot";

impl Sites {
    pub async fn rotate_keyring(&self, rng: &mut Rng) -> Option<()> {
        self.post(self.pick_primary(rng)?, "sys/rotate", json!({})).await.is_ok().then_some(())
    }

    pub async fn rekey(&self, rng: &mut Rng) -> Option<()> {
        let site = self.pick_primary(rng)?;
        let is_away = |peer: &usize| self.dr_role(*peer).is_secondary() && !self.is_up(*peer);
        let absent = self.dr_peer(site).filter(is_away).map(|peer| format!("copy-{peer}"));
        let absent = absent.filter(|_| self.dr_role(site).generation().0 == 1);
        for shares in self.world.seals() {
            self.call(site, "DELETE", "sys/rekey/init", Value::Null).await;
            let attempt =
                self.post(site, "sys/rekey/init", json!({ "secret_shares": 1, "secret_threshold": 1, "require_verification": true })).await;
            let created = self.post(site, "sys/rekey/update", json!({ "key": shares[0], "nonce": attempt.body.get("nonce")? })).await;
            if created.is_ok() {
                let share = text(&created.body["keys_base64"][0]);
                self.world.add_unseal_keys(vec![share.clone()]);
                let response =
                    self.post(site, "sys/rekey/verify", json!({ "key": share, "nonce": created.body["verification_nonce"] })).await;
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

    pub async fn save_snapshot(&self, rng: &mut Rng) -> Option<()> {
        let site = self.pick_primary(rng)?;
        let secrets = self.secrets(site, &[Scope::Shared, Scope::Local]);
        let request = Request::Client(raw("GET", SNAPSHOT, Some(&self.token(site).await), &Value::Null));
        let reply = self.world.net.call(self.world.plan.clients_host(), active(&self.world, site)?, request, crate::operator::STEP).await;
        let Ok(Reply::Response(response)) = reply else { return None };
        let (mut chunks, mut bytes) = (response.streamed?.body.take()?, BytesMut::new());
        while let Some(chunk) = chunks.next().await {
            bytes.extend_from_slice(&chunk.ok()?);
        }
        self.ledger().snapshots.push(Snapshot { site, bytes: bytes.freeze(), secrets });
        Some(())
    }

    pub async fn restore_snapshot(&self, rng: &mut Rng) -> Option<()> {
        let site = self.pick_primary(rng)?;
        let snapshots: Vec<Snapshot> =
            self.ledger().snapshots.iter().filter(|saved| self.lineage(saved.site) == self.lineage(site)).cloned().collect();
        let snapshot = snapshots.get(rng.index(snapshots.len().max(1)))?;
        let mut request = raw("POST", SNAPSHOT, Some(&self.token(site).await), &Value::Null);
        request.upload = Some(ByteStream::of(snapshot.bytes.clone()));
        // The restore removes the mounts that were enabled since, and brings back those that were disabled.
        self.ledger().may_lack_broker_mount = true;
        let response = self.send(site, request).await;
        let mut ledger = self.ledger();
        let is_spared: Vec<bool> = (ledger.mounts.iter())
            .map(|mount| {
                mount.local_to.is_some_and(|lineage| lineage != self.lineage(site))
                    && mount.paths.iter().all(|path| path.matches('/').count() == 1)
            })
            .collect();
        ledger.discard(|number, secret| snapshot.secrets.contains(&number) || is_spared[secret.mount]);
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
        let mut sites: Vec<usize> = self.all().filter(|site| self.role(*site).set().is_some() || !self.is_in_service(*site)).collect();
        rng.shuffle(&mut sites);
        for site in sites {
            if !self.diverged_paths(site).await.is_empty() {
                return Some(site);
            }
        }
        None
    }

    pub async fn hand_over_all(&self, site: usize, force: bool) -> Response {
        self.post(site, &format!("{}/hand-over", self.divergence(site)), json!({ "all": true, "force": force })).await
    }

    pub async fn hand_over(&self, rng: &mut Rng) -> Option<()> {
        let (site, force) = (self.pick_diverged(rng).await?, rng.permille(300));
        if force {
            self.ledger().deleted_users.clear();
        }
        self.hand_over_all(site, force).await.is_ok().then_some(())
    }

    pub async fn discard(&self, rng: &mut Rng) -> Option<()> {
        let site = self.pick_diverged(rng).await?;
        let response = self.post(site, &format!("{}/discard", self.divergence(site)), json!({ "all": true })).await;
        // Secrets that other sites list may be in a mount that only this site listed.
        let kept = self.primary().map(|primary| self.secrets(primary, &[Scope::Shared])).unwrap_or_default();
        self.ledger().discard(|number, secret| kept.contains(&number) || secret.mount == 0 && !secret.holders.contains(&site));
        response.is_ok().then_some(())
    }
}
