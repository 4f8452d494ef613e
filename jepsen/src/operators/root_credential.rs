//! Promise 10: a root password that clients of all sites keep rotating stays known. The broker serves Elasticsearch's API for it.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::Sites;
use super::api::text;
use crate::core::{BrokerRequest, Rng};

const ROTATE: &str = "search/rotate-root/main";
const FIRST_PASSWORD: &str = "first";

impl Sites {
    pub async fn mount_root_credential(&self, url: &str) -> Result<(), String> {
        FIRST_PASSWORD.clone_into(&mut self.ledger().root_password);
        self.require(0, "sys/mounts/search", json!({ "type": "database" })).await?;
        let connection =
            json!({ "plugin_name": "elasticsearch-database-plugin", "url": url, "username": "root", "password": FIRST_PASSWORD });
        self.require(0, "search/config/main", connection).await.map(drop)
    }

    pub fn serve_root_user(&self, request: &BrokerRequest<'_>) -> u16 {
        let password = &mut self.ledger().root_password;
        if request.authorization != format!("Basic {}", STANDARD.encode(format!("root:{password}"))) {
            return 401;
        }
        if request.path.ends_with("/_password") {
            let Ok(body) = serde_json::from_str::<Value>(request.body) else { return 400 };
            *password = text(&body["password"]);
            self.testbed.trace(format_args!("site {:?} changes the root password", request.site));
        }
        200
    }

    /// Runs until the task is aborted.
    pub async fn rotate_root_continuously(self: Arc<Self>) {
        let mut rng = Rng::new(self.script.seed).fork("root credential");
        loop {
            sleep(Duration::from_millis(rng.between(500, 6000))).await;
            self.rest().await;
            if let Some(site) = self.pick_for_client(&mut rng) {
                self.post(site, ROTATE, json!({})).await;
            }
        }
    }

    /// A rotation needs the current password.
    pub async fn check_root_credential(&self, primary: usize) {
        if let Err(error) = self.require(primary, ROTATE, json!({})).await {
            self.violate("10: a living site has a working root credential", error);
        }
    }
}
