//! An external system: the management API of a message broker, for which a `rabbitmq` mount creates users.

use std::sync::Arc;

use coffer::sdk::external::web::{self, RecordedRequest};
use serde_json::{Value, json};

use super::Sites;
use super::api::text;
use super::ledger::Credential;
use crate::net::now;
use crate::rng::Rng;
use crate::trace;

pub const MOUNT: &str = "broker/";

impl Sites {
    /// Starts the broker, and configures its mount at the primary.
    pub async fn start_broker(self: &Arc<Self>) -> Result<(), String> {
        let sites = self.clone();
        web::serve(&self.world.connector, "broker", 15672, move |request| sites.serve_broker(request));
        self.require(0, "sys/mounts/broker", json!({ "type": "rabbitmq" })).await?;
        let connection = json!({ "connection_uri": "http://broker:15672", "username": "coffer", "password": "password" });
        self.require(0, "broker/config/connection", connection).await?;
        self.require(0, "broker/config/lease", json!({ "ttl": "20s", "max_ttl": "24h" })).await?;
        self.require(0, "broker/roles/app", json!({ "tags": "management" })).await.map(drop)
    }

    fn serve_broker(&self, request: &RecordedRequest) -> (u16, Value) {
        match (request.method.as_str(), request.path.strip_prefix("/api/users/"), trace::host()) {
            ("PUT", Some(user), _) => self.ledger().broker_users.extend([user.to_owned()]),
            ("DELETE", Some(user), Some(host)) => {
                self.check_external_revocation(self.world.slot(host).cluster, user);
                self.ledger().broker_users.remove(user);
            }
            _ => {}
        }
        (200, json!({}))
    }

    pub async fn issue_credential(&self, rng: &mut Rng) -> Option<()> {
        let site = self.pick_for_client(rng)?;
        let response = self.get(site, "broker/creds/app").await;
        let (lease_id, username) = (text(&response.body["lease_id"]), text(&response.body["data"]["username"]));
        let credential = Credential { lease_id, username, lineage: self.lineage(site), renewal: None, is_revoked: false };
        response.is_ok().then(|| self.ledger().credentials.push(credential))
    }

    /// Picks one of the latest credentials, and the site that has replaced all others of its lineage.
    fn pick_credential(&self, rng: &mut Rng) -> Option<(usize, Credential)> {
        let latest: Vec<Credential> = self.ledger().credentials.iter().rev().take(2).cloned().collect();
        let credential = latest.get(rng.index(2)).or(latest.first())?.clone();
        let sites = self.all().filter(|site| self.lineage(*site) == credential.lineage && self.is_in_service(*site));
        Some((sites.max_by_key(|site| self.dr_role(*site).generation())?, credential))
    }

    fn update_credential(&self, lease_id: &str, update: impl FnOnce(&mut Credential)) -> Option<()> {
        self.ledger().credentials.iter_mut().find(|credential| credential.lease_id == lease_id).map(update)
    }

    pub async fn renew_credential(&self, rng: &mut Rng) -> Option<()> {
        let (site, Credential { lease_id, .. }) = self.pick_credential(rng)?;
        self.post(site, "sys/leases/renew", json!({ "lease_id": lease_id, "increment": "1h" })).await.is_ok().then_some(())?;
        self.update_credential(&lease_id, |credential| credential.renewal = Some((site, now())))
    }

    pub async fn revoke_credential(&self, rng: &mut Rng) -> Option<()> {
        let (site, Credential { lease_id, .. }) = self.pick_credential(rng)?;
        self.update_credential(&lease_id, |credential| credential.is_revoked = true)?;
        self.post(site, "sys/leases/revoke", json!({ "lease_id": lease_id })).await.is_ok().then_some(())
    }
}
