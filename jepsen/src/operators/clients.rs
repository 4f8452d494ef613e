//! Actions of clients: secrets, the transit key, users and tokens.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::Sites;
use super::api::{PERFORMANCE, text};
use super::ledger::{Secret, secret_name};
use super::testbed::{Request, Response};
use crate::core::Rng;

/// Users that exist from the start.
pub const USERS: [&str; 2] = ["alice", "bob"];
pub const PASSWORD: &str = "correct horse";

impl Sites {
    /// Writes a new secret to a mount of the ledger.
    pub async fn write_to(&self, site: usize, mount: usize) -> Option<()> {
        let (number, path) = {
            let mut ledger = self.ledger();
            let (path, paths) = (ledger.mounts[mount].path.clone(), &ledger.mounts[mount].paths);
            let first_path = paths.iter().position(|other| *other == path).unwrap_or_default();
            let holders = self.all().filter(|_| !self.can_inspect_rows).collect();
            ledger.secrets.push(Secret { mount, first_path, holders, ..Secret::default() });
            (ledger.secrets.len() - 1, path)
        };
        let response = self.post(site, &format!("{path}{}", secret_name(number)), json!({ "value": number })).await;
        let secret = &mut self.ledger().secrets[number];
        (secret.is_acknowledged, secret.index) = (response.is_ok(), response.index);
        secret.is_acknowledged.then_some(())
    }

    /// Writes secrets at all sites until the task is aborted, without waiting for responses.
    pub async fn write_continuously(self: Arc<Self>) {
        let mut rng = Rng::new(self.script.seed).fork("writer");
        loop {
            tokio::time::sleep(Duration::from_millis(rng.between(200, 1500))).await;
            self.rest().await;
            if let Some(site) = self.pick_for_client(&mut rng) {
                let sites = self.clone();
                tokio::spawn(async move { sites.write_to(site, 0).await });
            }
        }
    }

    pub async fn write_secret(&self, rng: &mut Rng) -> Option<()> {
        let number = rng.index(self.ledger().mounts.len());
        let mount = self.ledger().mounts[number].clone();
        self.write_to(self.pick_for_mount(rng, &mount)?, number).await
    }

    /// Picks one of the last `count` secrets that are promised and for which `fits` holds.
    fn pick_secret(&self, rng: &mut Rng, count: usize, fits: impl Fn(&Secret) -> bool) -> Option<(usize, Secret)> {
        let ledger = self.ledger();
        let secrets = ledger.secrets.iter().cloned().enumerate().rev().filter(|(_, secret)| ledger.is_promised(secret) && fits(secret));
        let secrets: Vec<_> = secrets.take(count).collect();
        rng.pick(&secrets).cloned()
    }

    pub async fn delete_secret(&self, rng: &mut Rng) -> Option<()> {
        let (number, secret) = self.pick_secret(rng, 3, |secret| secret.mount != 0)?;
        let mount = self.ledger().mounts[secret.mount].clone();
        let site = self.pick_for_mount(rng, &mount)?;
        self.ledger().secrets[number].is_released = true;
        let response = self.call(site, "DELETE", &format!("{}{}", mount.path, secret_name(number)), Value::Null).await;
        response.is_ok().then(|| self.ledger().secrets[number].last_path = Some(mount.paths.len() - 1))
    }

    pub async fn read_own_write(&self, rng: &mut Rng) -> Option<()> {
        let (number, secret) = self.pick_secret(rng, 20, |secret| secret.mount == 0)?;
        let site = self.pick_for_client(rng)?;
        let mut request = Request::new("GET", &format!("kv/{}", secret_name(number)), &self.token(site).await, Value::Null);
        request.headers.push(("x-vault-index".to_owned(), secret.index?));
        let response = self.testbed.send(site, request).await;
        self.check_own_write(site, number, &response);
        Some(())
    }

    pub async fn rotate_transit_key(&self, rng: &mut Rng) -> Option<()> {
        let site = self.pick_for_client(rng)?;
        self.post(site, "transit/keys/app/rotate", json!({})).await.is_ok().then_some(())?;
        let plaintext = STANDARD.encode(self.ledger().new_name("plaintext"));
        let response = self.post(site, "transit/encrypt/app", json!({ "plaintext": plaintext })).await;
        response.is_ok().then(|| self.ledger().ciphertexts.push((text(&response.body["data"]["ciphertext"]), plaintext)))
    }

    pub async fn login(&self, site: usize, user: &str) -> Response {
        self.testbed.send(site, Request::new("POST", &format!("auth/up/login/{user}"), "", json!({ "password": PASSWORD }))).await
    }

    pub async fn log_in(&self, rng: &mut Rng) -> Option<()> {
        let (site, user) = (self.pick_for_client(rng)?, *rng.choose(&USERS));
        self.login(site, user).await.is_ok().then_some(())
    }

    pub async fn update_user(&self, rng: &mut Rng) -> Option<()> {
        let (site, policy) = (self.pick_for_client(rng)?, self.ledger().new_name("policy"));
        let path = format!("auth/up/users/{}/policies", rng.choose(&USERS));
        self.post(site, &path, json!({ "token_policies": [policy] })).await.is_ok().then_some(())
    }

    pub async fn delete_user(&self, rng: &mut Rng) -> Option<()> {
        let (site, user) = (self.pick_for_client(rng)?, *rng.choose(&USERS));
        let response = self.call(site, "DELETE", &format!("auth/up/users/{user}"), Value::Null).await;
        response.is_ok().then(|| self.ledger().deleted_users.extend([user.to_owned()]))
    }

    pub async fn lookup_self(&self, site: usize, token: &str) -> Response {
        self.testbed.send(site, Request::new("GET", "auth/token/lookup-self", token, Value::Null)).await
    }

    pub async fn revoke_token(&self, rng: &mut Rng) -> Option<()> {
        let Some(site) = self.pick(rng, |site| !self.dr_peers(site).is_empty() && self.is_in_service(site)) else {
            return self.revoke_at_other_site(rng).await;
        };
        let token = self.ledger().tokens.iter().find(|token| token.lineage == self.lineage(site) && !token.is_revoked)?.id.clone();
        let response = if rng.chance(0.5) {
            self.lookup_self(site, &token).await
        } else {
            self.post(site, "auth/token/revoke", json!({ "token": token })).await
        };
        let mut ledger = self.ledger();
        ledger.tokens.iter_mut().filter(|other| other.id == token).for_each(|token| token.is_revoked = true);
        // The outcome is unknown, so nothing is promised.
        ledger.tokens.retain(|other| other.id != token || response.is_ok());
        response.is_ok().then_some(())
    }

    /// Promise 4: a local token that another site has revoked works only at a site that the response names.
    async fn revoke_at_other_site(&self, rng: &mut Rng) -> Option<()> {
        let is_member = |site| self.dr_peers(site).is_empty() && self.role(site).is_member() && self.are_members(site, site);
        let home = self.pick(rng, is_member)?;
        let site = self.pick(rng, |site| site != home && is_member(site))?;
        let created = self.post(home, "auth/token/create", json!({ "policies": ["default"], "ttl": "1h" })).await;
        let token = created.body["auth"]["client_token"].as_str()?;

        // A primary names only the sites that it has, and a split brain has two lists.
        let roles = || Vec::from_iter(self.all().map(|site| (self.role(site).mode, self.role(site).generation)));
        let (before, primary) = (roles(), self.primary()?);
        let id = self.secondary_id(home).await;
        let is_known = home == primary || self.status(primary, PERFORMANCE).await["known_secondaries"].as_array()?.contains(&json!(id));
        let response = self.post(site, "auth/token/revoke", json!({ "token": token })).await;
        let is_named = response.unconfirmed_sites.as_ref().is_some_and(|sites| sites.split(',').any(|named| named == id))
            || response.mentions("No primary has reported")
            || response.mentions("finish-upgrade");
        let is_one_set = [home, site].iter().all(|site| self.role(*site).generation == self.role(primary).generation)
            && self.all().all(|other| other == primary || !self.accepts_shared_writes(other));
        if response.is_ok() && is_known && is_one_set && !is_named && self.lookup_self(home, token).await.is_ok() && roles() == before {
            self.violate("4: a revocation names each site that still accepts the token", format!("site {site} omits {id}"));
        }
        response.is_ok().then_some(())
    }
}
