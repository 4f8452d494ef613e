//! An external system: the management API of a message broker, for which a `rabbitmq` mount creates users.

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use tokio::time::sleep;

use super::Sites;
use super::api::text;
use super::ledger::Credential;
use super::testbed::Response;
use crate::core::{BrokerRequest, Rng};

pub const MOUNT: &str = "broker/";
pub const CREDENTIALS: &str = "broker/creds/app";
/// Leases last for 20 seconds.
const RENEWAL_DELAY: Duration = Duration::from_secs(17);

impl Sites {
    /// Starts the broker, and configures its mount at the primary.
    pub async fn start_broker(self: &Arc<Self>) -> Result<(), String> {
        let sites = self.clone();
        let url = self.testbed.serve_broker(Arc::new(move |request| sites.serve_broker(request)))?;
        if self.script.is_strict {
            self.mount_root_credential(&url).await?;
        }
        self.require(0, "sys/mounts/broker", json!({ "type": "rabbitmq" })).await?;
        let connection = json!({ "connection_uri": url, "username": "coffer", "password": "password" });
        self.require(0, "broker/config/connection", connection).await?;
        self.require(0, "broker/config/lease", json!({ "ttl": "20s", "max_ttl": "24h" })).await?;
        self.require(0, "broker/roles/app", json!({ "tags": "management" })).await.map(drop)
    }

    fn serve_broker(&self, request: &BrokerRequest<'_>) -> u16 {
        if request.path.starts_with("/_security/") {
            return self.serve_root_user(request);
        }
        match (request.method, request.path.strip_prefix("/api/users/"), request.site) {
            ("PUT", Some(user), _) => self.ledger().broker_users.extend([user.to_owned()]),
            ("DELETE", Some(user), Some(site)) => {
                self.check_external_revocation(site, user);
                self.check_portable_revocation(site, user);
                self.ledger().broker_users.remove(user);
            }
            _ => {}
        }
        200
    }

    pub fn silence_broker(&self, rng: &mut Rng) -> Option<()> {
        let duration = Duration::from_secs(rng.between(5, 40));
        let testbed = self.testbed.clone();
        testbed.set_broker_silent(true);
        tokio::spawn(async move {
            sleep(duration).await;
            testbed.set_broker_silent(false);
        });
        Some(())
    }

    pub async fn issue_credential(&self, rng: &mut Rng) -> Option<()> {
        self.issue_at(self.pick_for_client(rng)?).await.map(drop)
    }

    async fn issue_at(&self, site: usize) -> Option<Credential> {
        let response = Some(self.get(site, CREDENTIALS).await).filter(Response::is_ok)?;
        let (lease_id, username) = (text(&response.body["lease_id"]), text(&response.body["data"]["username"]));
        let credential = Credential { lease_id, username, lineage: self.lineage(site), renewal: None, is_revoked: false };
        self.ledger().credentials.push(credential.clone());
        Some(credential)
    }

    /// Requests credentials, and renews each shortly before it expires, as an agent does. Runs until the task is aborted.
    pub async fn use_credentials_continuously(self: Arc<Self>) {
        let mut rng = Rng::new(self.script.seed).fork("credentials");
        loop {
            sleep(Duration::from_millis(rng.between(2000, 8000))).await;
            self.rest().await;
            let Some(site) = self.pick_for_client(&mut rng) else { continue };
            let sites = self.clone();
            tokio::spawn(async move {
                let credential = sites.issue_at(site).await?;
                sleep(RENEWAL_DELAY).await;
                sites.renew(&credential).await
            });
        }
    }

    /// Picks one of the latest credentials.
    fn pick_credential(&self, rng: &mut Rng) -> Option<Credential> {
        let latest: Vec<Credential> = self.ledger().credentials.iter().rev().take(2).cloned().collect();
        latest.get(rng.index(2)).or(latest.first()).cloned()
    }

    /// Returns the site that has replaced all others of the credential's lineage.
    fn owner_of(&self, credential: &Credential) -> Option<usize> {
        let sites = self.all().filter(|site| self.lineage(*site) == credential.lineage && self.is_in_service(*site));
        sites.max_by_key(|site| self.dr_role(*site).generation)
    }

    fn update_credential(&self, lease_id: &str, update: impl FnOnce(&mut Credential)) -> Option<()> {
        self.ledger().credentials.iter_mut().find(|credential| credential.lease_id == lease_id).map(update)
    }

    pub async fn renew_credential(&self, rng: &mut Rng) -> Option<()> {
        self.renew(&self.pick_credential(rng)?).await
    }

    async fn renew(&self, credential: &Credential) -> Option<()> {
        let site = self.owner_of(credential)?;
        let body = json!({ "lease_id": credential.lease_id, "increment": "1h" });
        self.post(site, "sys/leases/renew", body).await.is_ok().then_some(())?;
        self.update_credential(&credential.lease_id, |credential| credential.renewal = Some((site, self.now())))
    }

    pub async fn revoke_credential(&self, rng: &mut Rng) -> Option<()> {
        let credential = self.pick_credential(rng)?;
        let site = self.owner_of(&credential)?;
        self.update_credential(&credential.lease_id, |credential| credential.is_revoked = true)?;
        // A prefix is revoked by a job.
        if rng.chance(0.5) {
            return self.post(site, &format!("sys/leases/revoke-prefix/{}", credential.lease_id), json!({})).await.is_ok().then_some(());
        }
        self.post(site, "sys/leases/revoke", json!({ "lease_id": credential.lease_id })).await.is_ok().then_some(())
    }
}
