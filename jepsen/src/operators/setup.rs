//! Creates the sites of a script, with the data that its actions work on.

use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use serde_json::json;

use super::api::{DR, PERFORMANCE, text};
use super::clients::{PASSWORD, USERS};
use super::durability::CONFIG;
use super::ledger::{Filter, Token};
use super::mounts::FIXED_MOUNTS;
use super::script::SiteKind;
use super::testbed::Mode;
use super::{STEP_TIMEOUT, Sites};
use crate::core::Rng;

/// The mount that filtered secondaries don't get at first.
const DENIED: &str = "payroll/";

impl Sites {
    /// # Errors
    /// With the step that failed.
    pub async fn set_up(self: &Arc<Self>) -> Result<(), String> {
        let root_tokens = self.testbed.initialize().await?;
        self.ledger().root_tokens = root_tokens;
        self.create_data().await?;
        self.require(0, &format!("{PERFORMANCE}/primary/enable"), json!({})).await?;
        self.wait_until_up(0).await;
        let (members, unaffiliated): (Vec<usize>, Vec<usize>) =
            self.all().skip(1).partition(|site| self.script.sites[*site] != SiteKind::Unaffiliated);
        self.ledger().strangers.extend(unaffiliated);
        let (copies, secondaries): (Vec<usize>, Vec<usize>) = members.iter().partition(|site| self.lineage(**site) != **site);
        try_join_all(secondaries.into_iter().map(|site| self.add_secondary(site))).await?;
        for site in copies {
            self.add_dr_secondary(site).await?;
        }
        self.wait("the set is healthy", STEP_TIMEOUT, || members.iter().all(|site| self.is_up(*site) && self.has_caught_up(*site, 0)))
            .await?;
        if self.script.has_auto_failover {
            self.enable_auto_failover().await?;
        } else if self.script.is_strict {
            self.require(0, CONFIG, json!({ "durability": "sync-strict" })).await?;
        }
        if self.script.is_portable {
            self.enable_portable().await?;
        }
        if self.script.has_time_faults {
            self.enable_proxied_applications().await?;
        }
        if self.script.has_history {
            self.require(0, "sys/config/history", json!({ "retention": "72h" })).await?;
            self.cause_accident(0, 0).await.ok_or("the first accident has failed")?;
        }
        self.save_snapshot(&mut Rng::new(0).fork("snapshot")).await.ok_or("the first snapshot was not saved")?;
        tokio::time::sleep(Duration::from_secs(2)).await;
        Ok(())
    }

    async fn create_data(self: &Arc<Self>) -> Result<(), String> {
        self.require(0, "sys/mounts/transit", json!({ "type": "transit" })).await?;
        self.require(0, "transit/keys/app", json!({})).await?;
        self.require(0, "sys/auth/up", json!({ "type": "userpass" })).await?;
        for user in USERS {
            self.require(0, &format!("auth/up/users/{user}"), json!({ "password": PASSWORD })).await?;
        }
        self.require(0, "sys/namespaces/team0", json!({})).await?;
        self.ledger().namespaces.push("team0/".to_owned());
        for path in [FIXED_MOUNTS[0], DENIED, "team0/kv/"] {
            let mount = self.enable_at(0, path, false).await.ok_or("a mount was not enabled")?;
            self.write_to(0, mount).await.ok_or("a secret was not written")?;
        }
        self.start_broker().await
    }

    async fn add_secondary(&self, site: usize) -> Result<(), String> {
        let id = format!("site-{site}");
        if self.script.sites[site] == SiteKind::FilteredSecondary {
            self.require(0, &format!("{PERFORMANCE}/primary/paths-filter/{id}"), json!({ "mode": "deny", "paths": [DENIED] })).await?;
            self.ledger().filters.insert(site, vec![Filter { is_deny: true, paths: vec![DENIED.to_owned()] }]);
        }
        let token = self.activation_token(0, PERFORMANCE, &id).await.ok_or("no activation token")?;
        self.require(site, &format!("{PERFORMANCE}/secondary/enable"), json!({ "token": token })).await?;
        self.wait("the secondary has its data", STEP_TIMEOUT, || self.role(site).mode == Mode::Secondary && self.is_up(site)).await?;
        let response = self.testbed.offer_initial_key(site).await;
        if let Some(response) = response.filter(|response| response.status == 400 && !response.mentions("primary")) {
            self.violate("9: a secondary names the unseal keys that it needs", response.body.to_string());
        }
        Ok(())
    }

    async fn add_dr_secondary(&self, site: usize) -> Result<(), String> {
        let primary = self.lineage(site);
        for _ in 0..4 {
            let body = json!({ "policies": ["default"], "no_parent": true, "num_uses": 1, "ttl": "1h" });
            let id = text(&self.require(primary, "auth/token/create", body).await?["auth"]["client_token"]);
            self.ledger().tokens.push(Token { id, lineage: primary, is_revoked: false });
        }
        if !self.dr_role(primary).is_member() {
            self.require(primary, &format!("{DR}/primary/enable"), json!({})).await?;
            self.wait_until_up(primary).await;
        }
        let token = self.activation_token(primary, DR, &format!("copy-{site}")).await.ok_or("no DR activation token")?;
        self.require(site, &format!("{DR}/secondary/enable"), json!({ "token": token })).await.map(drop)
    }
}
