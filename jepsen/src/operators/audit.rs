//! Promises that are checked in the end, when the set is healthy: before and after all diverged writes are handed over.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::{Value, json};

use super::Sites;
use super::api::{DR, PERFORMANCE, text};
use super::broker::CREDENTIALS;
use super::ledger::{secret_in, secret_name};
use super::testbed::Scope;

/// Diverged writes and safety snapshots that the sites report.
#[derive(Default)]
struct Reports {
    /// Paths of diverged writes.
    paths: BTreeSet<String>,
    /// Sites that have saved a snapshot of writes that they don't list.
    with_snapshot: BTreeSet<usize>,
    /// DR secondaries that have saved a snapshot. The copy of a performance secondary doesn't list its shared writes.
    with_dr_snapshot: BTreeSet<usize>,
    /// Whether the records of such writes had expired, so that no site can list them.
    has_expired: bool,
}

impl Sites {
    pub async fn audit(&self, primary: usize) {
        self.check_forwarding(primary).await;
        if self.ledger().has_promoted_filtered {
            return;
        }
        let reports = self.reports().await;
        if self.script.is_strict {
            // No report excuses a loss.
            self.check_secrets(primary, &Reports::default(), false).await;
            self.check_ciphertexts(primary).await;
            self.check_key_shares(primary).await;
            self.check_root_credential(primary).await;
            self.check_revocations(primary, &Reports::default()).await;
        }
        self.check_secrets(primary, &reports, true).await;
        self.check_leases(&reports).await;
        // The writes of one site may be in a mount that another one hands over.
        for site in self.all().chain(self.all()) {
            if !self.diverged_paths(site).await.is_empty() {
                self.hand_over_all(site, false).await;
            }
        }
        // Secrets that don't arrive are reported below.
        let _ = self.wait("the set is healthy", Duration::from_secs(10), || self.is_converged(primary)).await;
        let reports = Reports { paths: self.reports().await.paths, ..reports };
        self.check_secrets(primary, &reports, false).await;
        if !reports.has_expired {
            self.check_ciphertexts(primary).await;
            self.check_revocations(primary, &reports).await;
        }
        self.check_aliases(primary).await;
    }

    async fn reports(&self) -> Reports {
        let mut reports = Reports::default();
        for site in self.all() {
            reports.paths.extend(self.diverged_paths(site).await);
            let summary = self.get(site, &self.divergence(site)).await;
            let has_expired =
                summary.body["data"]["histories"].as_array().into_iter().flatten().any(|history| history["snapshot"].is_string());
            reports.has_expired |= has_expired;
            if has_expired {
                reports.with_snapshot.insert(site);
            } else if self.status(site, DR).await["diverged_writes_snapshot"].is_string() {
                reports.with_dr_snapshot.insert(site);
            }
        }
        reports
    }

    /// Returns the site that serves the clients of a lineage.
    fn serving(&self, lineage: usize) -> usize {
        self.all().find(|site| self.lineage(*site) == lineage && self.is_in_service(*site)).unwrap_or(lineage)
    }

    /// Promise 7: a secondary that streams can forward a write.
    async fn check_forwarding(&self, primary: usize) {
        for site in self.all().filter(|site| *site != primary && self.is_in_service(*site)) {
            if let Err(error) = self.require(site, "kv/forwarded", json!({ "site": site })).await {
                self.violate("7: a secondary that streams can forward a write", error);
            }
        }
    }

    /// Promise 1. Before the hand-over, a secret `may_be_listed`.
    async fn check_secrets(&self, primary: usize, reports: &Reports, may_be_listed: bool) {
        let listed: BTreeMap<usize, &String> = reports.paths.iter().filter_map(|path| Some((secret_in(path)?, path))).collect();
        let mounts = self.ledger().mounts.clone();
        for (number, mount) in mounts.iter().enumerate() {
            let site = mount.local_to.map_or(primary, |lineage| self.serving(lineage));
            let served = self.served_secrets(site, &mount.paths).await;
            let (clashes, stored) =
                (self.status(site, PERFORMANCE).await["mount_clashes"].to_string(), self.stored_secrets(site, &[Scope::Local]));
            let is_clash_reported = mount.paths.iter().any(|path| clashes.contains(path));
            let in_namespace = mount.paths.iter().any(|path| path.matches('/').count() > 1);
            // Both sides of a DR split brain may enable a local mount at one path. The hand-over then waits for an operator.
            let is_occupied = mounts.iter().filter(|other| other.path == mount.path && other.local_to == mount.local_to).count() > 1;
            let secrets = self.ledger().secrets.clone();
            for (at, secret) in secrets.iter().enumerate().filter(|(at, secret)| secret.mount == number && !served.contains(at)) {
                let is_stored = stored.as_ref().map(|stored| stored.contains(&at));
                let is_hidden = is_stored.unwrap_or(mount.local_to.is_some()) && (is_clash_reported || in_namespace);
                let is_saved_by = |sites| !secret.holders.is_disjoint(sites);
                let is_saved = is_saved_by(&reports.with_snapshot) || (mount.local_to.is_none() && is_saved_by(&reports.with_dr_snapshot));
                if !self.ledger().is_promised(secret) || is_hidden || is_saved {
                    continue;
                }
                let example = format!("{} of {:?}, which the sites {:?} have stored", secret_name(at), mount.paths, secret.holders);
                match (listed.get(&at), mount.local_to) {
                    (Some(_), _) if may_be_listed || reports.has_expired || is_occupied => {}
                    (Some(path), _) => self.violate("1: a listed write can be handed over", format!("{example}, listed as {path}")),
                    _ if self.script.is_strict => self.violate("1: a strict set loses nothing that was acknowledged or read", example),
                    (None, _) if is_stored == Some(true) => self.violate("7: a local mount is served or reported", example),
                    (None, Some(_)) => self.violate("1: no local secret is destroyed by another site", example),
                    (None, None) => self.violate("1: an acknowledged write is on the primary, or listed", example),
                }
            }
        }
    }

    /// Promise 2.
    async fn check_ciphertexts(&self, primary: usize) {
        let ciphertexts = self.ledger().ciphertexts.clone();
        for (ciphertext, plaintext) in ciphertexts {
            let response = self.post(primary, "transit/decrypt/app", json!({ "ciphertext": ciphertext })).await;
            if response.body["data"]["plaintext"] != plaintext {
                self.violate("2: each ciphertext can be decrypted", format!("{ciphertext}: {}", response.body));
            }
        }
    }

    /// Promise 2. The other sites have the primary's rows.
    async fn check_key_shares(&self, primary: usize) {
        let key_shares = self.ledger().key_shares.clone();
        // The migration of a seal has shares of its own.
        if key_shares.is_empty() || !self.ledger().seals.is_empty() {
            return;
        }
        let _one_attempt = self.generating[primary].lock().await;
        for share in key_shares {
            if self.generate_token(primary, "sys/generate-root", &[share]).await.is_some() {
                return;
            }
        }
        self.violate("2: the last acknowledged unseal keys are valid", format!("site {primary} rejects them"));
    }

    /// Promise 4.
    async fn check_revocations(&self, primary: usize, reports: &Reports) {
        let (users, tokens) = {
            let ledger = self.ledger();
            (ledger.deleted_users.clone(), ledger.tokens.clone())
        };
        for user in users {
            let export = format!("auth/up/users/{user}");
            let mut is_deletion_listed = false;
            for site in self.all().filter(|_| reports.paths.contains(&export)) {
                let list = self.call(site, "LIST", &self.divergence(site), Value::Null).await;
                is_deletion_listed |= list.body["data"]["key_info"][&export]["deleted"] == true;
            }
            if self.login(primary, &user).await.is_ok() && !is_deletion_listed {
                self.violate("4: a deleted user stays deleted, or is reported", user);
            }
        }
        for token in tokens.into_iter().filter(|token| token.is_revoked) {
            let site = self.serving(token.lineage);
            if self.lookup_self(site, &token.id).await.is_ok() {
                self.violate("4: a revoked or spent token stays invalid, or is reported", format!("at site {site}"));
            }
        }
    }

    /// Promise 5: each user of the broker has a lease, which may be irrevocable, or is listed.
    async fn check_leases(&self, reports: &Reports) {
        let mut leases = Vec::from_iter(reports.paths.clone());
        for site in self.all().filter(|site| self.is_in_service(*site)) {
            let live = self.call(site, "LIST", &format!("sys/leases/lookup/{CREDENTIALS}/"), Value::Null).await.keys();
            leases.extend(live.iter().map(|name| format!("{CREDENTIALS}/{name}")));
            let irrevocable = self.get(site, "sys/leases?type=irrevocable").await.body;
            leases.extend(irrevocable["data"]["leases"].as_array().into_iter().flatten().map(|lease| text(&lease["lease_id"])));
        }
        let (credentials, users) = {
            let ledger = self.ledger();
            (ledger.credentials.clone(), ledger.broker_users.clone())
        };
        for credential in credentials.iter().filter(|credential| users.contains(&credential.username) && !reports.has_expired) {
            if !leases.iter().any(|path| path.ends_with(&credential.lease_id)) {
                self.violate("5: each external credential has a lease, or is listed", credential.lease_id.clone());
            }
        }
    }

    /// Promise 4: a user has one entity, so that disabling it locks the user out.
    async fn check_aliases(&self, primary: usize) {
        let list = self.call(primary, "LIST", "identity/entity-alias/id", Value::Null).await;
        let names: Vec<String> =
            list.body["data"]["key_info"].as_object().into_iter().flatten().map(|(_, alias)| text(&alias["name"])).collect();
        if names.iter().collect::<BTreeSet<_>>().len() < names.len() {
            self.violate("4: a user has one entity", format!("aliases {names:?}"));
        }
    }
}
