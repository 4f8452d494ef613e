//! An external system: the management API of a message broker, for which a `rabbitmq` mount creates users.

use std::sync::Arc;

use serde_json::json;

use super::Sites;
use super::api::text;
use super::ledger::Credential;
use crate::core::Rng;

pub const MOUNT: &str = "broker/";
pub const CREDENTIALS: &str = "broker/creds/app";

impl Sites {
    /// Starts the broker, and configures its mount at the primary.
    pub async fn start_broker(self: &Arc<Self>) -> Result<(), String> {
        let sites = self.clone();
        let url = self.testbed.serve_broker(Arc::new(move |caller, method, path| sites.serve_broker(caller, method, path)))?;
        self.require(0, "sys/mounts/broker", json!({ "type": "rabbitmq" })).await?;
        let connection = json!({ "connection_uri": url, "username": "coffer", "password": "password" });
        self.require(0, "broker/config/connection", connection).await?;
        self.require(0, "broker/config/lease", json!({ "ttl": "20s", "max_ttl": "24h" })).await?;
        self.require(0, "broker/roles/app", json!({ "tags": "management" })).await.map(drop)
    }

    fn serve_broker(&self, caller: Option<usize>, method: &str, path: &str) {
        match (method, path.strip_prefix("/api/users/"), caller) {
            ("PUT", Some(user), _) => self.ledger().broker_users.extend([user.to_owned()]),
            ("DELETE", Some(user), Some(site)) => {
                self.check_external_revocation(site, user);
                self.ledger().broker_users.remove(user);
            }
            _ => {}
        }
    }

    pub async fn issue_credential(&self, rng: &mut Rng) -> Option<()> {
        let site = self.pick_for_client(rng)?;
        let response = self.get(site, CREDENTIALS).await;
        let (lease_id, username) = (text(&response.body["lease_id"]), text(&response.body["data"]["username"]));
        let credential = Credential { lease_id, username, lineage: self.lineage(site), renewal: None, is_revoked: false };
        response.is_ok().then(|| self.ledger().credentials.push(credential))
    }

    /// Picks one of the latest credentials, and the site that has replaced all others of its lineage.
    fn pick_credential(&self, rng: &mut Rng) -> Option<(usize, Credential)> {
        let latest: Vec<Credential> = self.ledger().credentials.iter().rev().take(2).cloned().collect();
        let credential = latest.get(rng.index(2)).or(latest.first())?.clone();
        let sites = self.all().filter(|site| self.lineage(*site) == credential.lineage && self.is_in_service(*site));
        Some((sites.max_by_key(|site| self.dr_role(*site).generation)?, credential))
    }

    fn update_credential(&self, lease_id: &str, update: impl FnOnce(&mut Credential)) -> Option<()> {
        self.ledger().credentials.iter_mut().find(|credential| credential.lease_id == lease_id).map(update)
    }

    pub async fn renew_credential(&self, rng: &mut Rng) -> Option<()> {
        let (site, Credential { lease_id, .. }) = self.pick_credential(rng)?;
        self.post(site, "sys/leases/renew", json!({ "lease_id": lease_id, "increment": "1h" })).await.is_ok().then_some(())?;
        self.update_credential(&lease_id, |credential| credential.renewal = Some((site, self.now())))
    }

    pub async fn revoke_credential(&self, rng: &mut Rng) -> Option<()> {
        let (site, Credential { lease_id, .. }) = self.pick_credential(rng)?;
        self.update_credential(&lease_id, |credential| credential.is_revoked = true)?;
        self.post(site, "sys/leases/revoke", json!({ "lease_id": lease_id })).await.is_ok().then_some(())
    }
}
