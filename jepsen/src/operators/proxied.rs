//! Applications behind a proxy that prefers their site, which never repeat a request themselves: promises 11 and 13.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::sleep;

use super::Sites;
use super::api::text;
use super::script::SiteKind;
use super::testbed::Request;
use crate::check::failover::PAUSE_MAX;
use crate::core::Rng;

const ROUNDS_PER_LOGIN: u64 = 20;

impl Sites {
    pub async fn enable_proxied_applications(&self) -> Result<(), String> {
        let policy = r#"path "register/data/proxied-*" { capabilities = ["create", "update", "read"] }"#;
        self.require(0, "sys/policies/acl/proxied", json!({ "policy": policy })).await?;
        // Longer than a run, and shorter than the jump of a clock.
        self.require(0, "auth/approle/role/proxied", json!({ "role_id": "proxied", "token_policies": "proxied", "token_ttl": "1h" }))
            .await?;
        self.require(0, "auth/approle/role/proxied/custom-secret-id", json!({ "secret_id": "proxied" })).await.map(drop)
    }

    /// Returns the sites that have all shared data.
    pub fn complete_sites(&self) -> Vec<usize> {
        self.all().filter(|site| matches!(self.script.sites[*site], SiteKind::Primary | SiteKind::Secondary)).collect()
    }

    /// Runs the application of site `home` until the task is aborted.
    pub async fn run_proxied_application(self: Arc<Self>, home: usize) {
        let mut sites = self.complete_sites();
        sites.sort_by_key(|site| *site != home);
        let mut rng = Rng::new(self.script.seed).fork(&format!("proxied {home}"));
        let mut token = None;
        for number in 0..u64::MAX {
            if token.is_none() || number % ROUNDS_PER_LOGIN == 0 {
                token = self.log_in_through_proxy(&sites).await.or(token);
            }
            if let Some(token) = &token {
                self.write_and_read_through_proxy(&sites, token, &format!("register/data/proxied-{home}-{number}")).await;
            }
            sleep(Duration::from_millis(rng.between(200, 2000))).await;
            self.rest().await;
        }
    }

    /// Returns a portable token.
    async fn log_in_through_proxy(&self, sites: &[usize]) -> Option<String> {
        let login = Request::new("POST", "auth/approle/login", "", json!({ "role_id": "proxied", "secret_id": "proxied" }));
        let response = self.testbed.send_through_proxy(sites, login).await?;
        response.is_portable().then(|| text(&response.body["auth"]["client_token"]))
    }

    async fn write_and_read_through_proxy(&self, sites: &[usize], token: &str, path: &str) -> Option<()> {
        let write = self.testbed.send_through_proxy(sites, Request::new("POST", path, token, json!({ "data": {} }))).await?;
        let written_at = self.now();
        let read = self.testbed.send_through_proxy(sites, Request::new("GET", path, token, Value::Null)).await?;
        let example = || format!("proxy of sites {sites:?}: {path}: {write:?}, then {read:?}");
        if write.status == 403 || read.status == 403 {
            self.violate("11: no site rejects a valid portable token", example());
        }
        if read.is_ok() && read.body["data"]["metadata"]["version"] != 1 {
            self.violate("13: a write through the proxy takes effect at most once", example());
        }
        if read.is_ok() && !write.may_be_done() {
            self.violate("13: a write that the proxy has refused takes no effect", example());
        }
        // A proxy that has waited for longer takes what the reachable sites have.
        if write.is_ok() && read.status == 404 && self.now() < written_at + PAUSE_MAX {
            self.violate("13: a read through the proxy sees the proxy's writes", example());
        }
        Some(())
    }
}
