//! Applications with portable tokens and leases, which send each request to a random site: promises 4, 5 and 11.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::api::text;
use super::broker::CREDENTIALS;
use super::durability::CONFIG;
use super::script::SiteKind;
use super::testbed::{Request, Response};
use super::{STEP_TIMEOUT, Sites};
use crate::core::Rng;

const TOKEN_TTL: Duration = Duration::from_secs(40);
const LEASE_TTL: Duration = Duration::from_secs(20);
const MAX_STALENESS: Duration = Duration::from_secs(15);
/// Allowance for TTLs that are rounded to seconds.
const ROUNDING: Duration = Duration::from_secs(1);
/// Longer than all retries of a revocation that the silent broker has failed.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(300);

struct Application {
    login: Request,
    token: String,
    accessor: String,
    token_expiry: Duration,
    lease: Option<Lease>,
}

/// A way to take a token away.
#[derive(Clone, Copy, Debug)]
enum Removal {
    ByItself,
    ByToken,
    ByAccessor,
    AsOrphan,
}

struct Lease {
    id: String,
    username: String,
    expiry: Duration,
}

impl Sites {
    pub async fn enable_portable(&self) -> Result<(), String> {
        self.require(0, "sys/auth/approle", json!({ "type": "approle" })).await?;
        let policy = format!("path {CREDENTIALS:?} {{ capabilities = [\"read\"] }}");
        self.require(0, "sys/policies/acl/app", json!({ "policy": policy })).await?;
        let role = json!({ "role_id": "app", "secret_id_num_uses": 1, "token_policies": "app", "token_ttl": TOKEN_TTL.as_secs() });
        self.require(0, "auth/approle/role/app", role).await?;
        self.require(0, CONFIG, json!({ "portable": true, "portable_max_staleness": MAX_STALENESS.as_secs() })).await.map(drop)
    }

    /// Starts applications until the task is aborted.
    pub async fn run_applications(self: Arc<Self>) {
        let mut rng = Rng::new(self.script.seed).fork("applications");
        let mut applications = JoinSet::new();
        loop {
            let (sites, mut own_rng) = (self.clone(), Rng::new(rng.next_u64()));
            applications.spawn(async move { sites.run_application(&mut own_rng).await });
            sleep(Duration::from_millis(rng.between(2000, 6000))).await;
        }
    }

    fn pick_for_application(&self, rng: &mut Rng) -> Option<usize> {
        self.pick(rng, |site| self.is_in_service(site) && self.role(site).is_member())
    }

    /// Logs in, works for a while, and then revokes its token or abandons it.
    async fn run_application(&self, rng: &mut Rng) -> Option<()> {
        if self.script.has_time_faults {
            self.destroy_secret_id([self.pick_for_application(rng)?, self.pick_for_application(rng)?]).await;
        }
        let mut app = self.start_application([self.pick_for_application(rng)?, self.pick_for_application(rng)?]).await?;
        for _ in 0..rng.between(2, 12) {
            self.use_lease(self.pick_for_application(rng)?, &mut app).await;
            self.renew_token(self.pick_for_application(rng)?, &mut app).await;
            sleep(Duration::from_millis(rng.between(0, 15_000))).await;
        }
        if rng.chance(0.5) {
            return None;
        }
        let site = self.pick_for_application(rng)?;
        let removal = *rng.choose(&[Removal::ByItself, Removal::ByToken, Removal::ByAccessor, Removal::AsOrphan]);
        self.revoke_application(site, app, removal).await
    }

    /// Revokes the token at `site`, and checks that all sites reject it in time.
    async fn revoke_application(&self, site: usize, mut app: Application, removal: Removal) -> Option<()> {
        app.token_expiry = Duration::ZERO;
        self.record_promise(&app);
        let response = match removal {
            Removal::ByItself => self.send_as(site, &app, "PUT", "auth/token/revoke-self", json!({})).await,
            Removal::ByToken => self.post(site, "auth/token/revoke", json!({ "token": app.token })).await,
            Removal::ByAccessor => self.post(site, "auth/token/revoke-accessor", json!({ "accessor": app.accessor })).await,
            Removal::AsOrphan => self.post(site, "auth/token/revoke-orphan", json!({ "token": app.token })).await,
        };
        response.is_ok().then_some(())?;
        if self.script.has_time_faults {
            self.send_late_duplicates(&app).await;
        }
        sleep(MAX_STALENESS + ROUNDING).await;
        // Without a failover group, a primary that is cut off can't know that it was replaced.
        for site in self.all().filter(|site| self.script.has_auto_failover || self.role(*site).is_secondary()) {
            if self.lookup_self(site, &app.token).await.is_ok() {
                self.violate_if_strict("4: a revoked portable token is invalid after portable_max_staleness", format!("site {site}"));
            }
        }
        Some(())
    }

    /// Sends the login and a renewal of a revoked token to each site again.
    async fn send_late_duplicates(&self, app: &Application) {
        for site in self.all() {
            // A site that lacks the revocation returns the same token.
            let login = self.testbed.send(site, app.login.clone()).await;
            if login.is_ok() && login.body["auth"]["client_token"] != app.token {
                self.violate("4: a single-use secret ID logs in once", format!("a duplicate at site {site}"));
            }
            if self.send_as(site, app, "PUT", "auth/token/renew-self", json!({})).await.is_ok() {
                self.violate("4: the primary commits no request of a revoked token", format!("a renewal at site {site}"));
            }
        }
    }

    /// Creates a secret ID at one site, and destroys it at another, which may lack it.
    async fn destroy_secret_id(&self, [creator, destroyer]: [usize; 2]) -> Option<()> {
        let response = self.post(creator, "auth/approle/role/app/secret-id", json!({})).await;
        let secret_id = response.body["data"].get("secret_id")?;
        self.post(destroyer, "auth/approle/role/app/secret-id/destroy", json!({ "secret_id": secret_id })).await.is_ok().then_some(())?;
        let login = Request::new("POST", "auth/approle/login", "", json!({ "role_id": "app", "secret_id": secret_id }));
        if self.testbed.send(creator, login).await.is_ok() {
            self.violate("4: a destroyed secret ID logs in nowhere", format!("destroyed at site {destroyer}, used at site {creator}"));
        }
        Some(())
    }

    /// Sends one single-use secret ID to two sites at once.
    async fn start_application(&self, sites: [usize; 2]) -> Option<Application> {
        let response = self.post(sites[0], "auth/approle/role/app/secret-id", json!({})).await;
        let body = json!({ "role_id": "app", "secret_id": response.body["data"].get("secret_id")? });
        let token_expiry = self.now() + TOKEN_TTL - ROUNDING;
        let logins = [0, 1].map(|client| {
            let key = || ("x-coffer-idempotency-key".to_owned(), format!("{client}-{}", text(&body["secret_id"])));
            let headers = Vec::from_iter(self.script.has_time_faults.then(key));
            Request { headers, ..Request::new("POST", "auth/approle/login", "", body.clone()) }
        });
        let responses = futures::future::join_all([0, 1].map(|client| self.testbed.send(sites[client], logins[client].clone()))).await;
        if responses.iter().all(Response::is_ok) {
            self.violate_if_strict("4: a single-use secret ID logs in once", format!("sites {sites:?}"));
        }
        let (login, response) = logins.into_iter().zip(responses).find(|(_, response)| response.is_portable())?;
        let [token, accessor] = ["client_token", "accessor"].map(|field| text(&response.body["auth"][field]));
        Some(Application { login, token, accessor, token_expiry, lease: None })
    }

    async fn send_as(&self, site: usize, app: &Application, method: &str, path: &str, body: Value) -> Response {
        let response = self.testbed.send(site, Request::new(method, path, &app.token, body)).await;
        if response.status == 403 && self.now() < app.token_expiry {
            self.violate_if_strict("11: no site rejects a valid portable token", format!("site {site}: {path}: {}", response.body));
        }
        response
    }

    async fn renew_token(&self, site: usize, app: &mut Application) {
        let expiry = self.now() + TOKEN_TTL - ROUNDING;
        if self.send_as(site, app, "PUT", "auth/token/renew-self", json!({})).await.is_ok() {
            app.token_expiry = expiry;
            self.record_promise(app);
        }
    }

    /// Requests a lease, or renews it.
    async fn use_lease(&self, site: usize, app: &mut Application) {
        let expiry = self.now() + LEASE_TTL - ROUNDING;
        if let Some(mut lease) = app.lease.take().filter(|lease| self.now() < lease.expiry) {
            let response = self.send_as(site, app, "PUT", "sys/leases/renew", json!({ "lease_id": lease.id })).await;
            let exists = self.ledger().broker_users.contains(&lease.username);
            if response.is_ok() {
                lease.expiry = expiry;
            }
            let is_promised = self.now() < lease.expiry.min(app.token_expiry) && !self.ledger().may_lack_broker_mount;
            if is_promised && (response.mentions("lease not found") || response.mentions("lease expired") || !exists) {
                self.violate_if_strict("5: no site denies a valid portable lease", format!("site {site}: {}", response.body));
            }
            app.lease = Some(lease);
        } else {
            let response = self.send_as(site, app, "GET", CREDENTIALS, Value::Null).await;
            let (id, username) = (text(&response.body["lease_id"]), text(&response.body["data"]["username"]));
            app.lease = response.is_portable().then_some(Lease { id, username, expiry });
        }
        self.record_promise(app);
    }

    fn record_promise(&self, app: &Application) {
        if let Some(lease) = &app.lease {
            self.ledger().portable_users.insert(lease.username.clone(), lease.expiry.min(app.token_expiry));
        }
    }

    /// In other scripts, operators discard acknowledged writes.
    fn violate_if_strict(&self, promise: &'static str, example: String) {
        if self.script.is_strict {
            self.violate(promise, example);
        }
    }

    /// `site` deletes a user of the broker.
    pub fn check_portable_revocation(&self, site: usize, username: &str) {
        let expiry = self.ledger().portable_users.get(username).copied().unwrap_or_default();
        if self.now() < expiry && !self.ledger().may_lack_broker_mount {
            self.violate_if_strict("5: no user is deleted while its portable lease is valid", format!("site {site}: {username}"));
        }
    }

    /// In a healthy set, the users of all applications are deleted, also that of a site that is now cut off and then lost.
    pub async fn audit_applications(&self, primary: usize) {
        if !self.script.is_portable || !self.script.is_strict || self.ledger().may_lack_broker_mount {
            return;
        }
        let has_spare = self.script.sites[1..3] == [SiteKind::Secondary; 2];
        if let Some(site) = self.all().find(|site| has_spare && *site != primary && self.is_in_service(*site))
            && let Some(mut abandoned) = self.start_application([site; 2]).await
            && let Some(revoked) = self.start_application([site; 2]).await
        {
            self.use_lease(site, &mut abandoned).await;
            self.set_isolated(site, true);
            self.revoke_application(primary, revoked, Removal::ByItself).await;
            self.stop(site).await;
        }
        let left = || {
            let ledger = self.ledger();
            ledger.portable_users.keys().find(|user| ledger.broker_users.contains(*user)).cloned()
        };
        if self.wait("all leases are revoked", STEP_TIMEOUT + CLEANUP_TIMEOUT, || left().is_none()).await.is_err() {
            self.violate("5: the user of an expired portable lease is deleted", left().unwrap_or_default());
        }
    }
}
