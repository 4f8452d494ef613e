//! Scripts damage mounts at random sites, and operators undo that at others: promise 12.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};

use super::Sites;
use super::api::text;
use super::testbed::Request;
use crate::core::Rng;

const PROMISE: &str = "12: an undo takes back an accident, and keeps the work of others";

impl Sites {
    pub async fn cause_and_undo_accidents(self: Arc<Self>) {
        let mut rng = Rng::new(self.script.seed).fork("accidents");
        for number in 1..u64::MAX {
            tokio::time::sleep(Duration::from_secs(rng.between(1, 6))).await;
            let Some(site) = self.pick_for_client(&mut rng) else { continue };
            let accident = rng.pick(&self.ledger().accidents).cloned();
            match accident.filter(|_| rng.chance(0.4)) {
                // A fault may interrupt either at any page.
                Some((_, accessor)) if number.is_multiple_of(3) => self.start_undo_job(site, &accessor).await,
                Some((_, accessor)) => drop(self.undo_accident(site, &accessor).await),
                None => drop(self.cause_accident(site, number).await),
            }
        }
    }

    /// Fills a new mount, and lets a script damage it. Every second script also disables it.
    pub async fn cause_accident(&self, site: usize, number: u64) -> Option<()> {
        let mount = format!("accident{number}");
        let write =
            async |name: &str, value: &str| self.post(site, &format!("{mount}/{name}"), json!({ "v": value })).await.is_ok().then_some(());
        self.post(site, &format!("sys/mounts/{mount}"), json!({ "type": "kv" })).await.is_ok().then_some(())?;
        write("damaged", "good").await?;
        write("repaired", "good").await?;
        let auth = self.post(site, "auth/token/create", json!({})).await.body["auth"].take();
        let token = auth["client_token"].as_str()?;
        let delete = async |path: String| self.testbed.send(site, Request::new("DELETE", &path, token, Value::Null)).await;
        delete(format!("{mount}/damaged")).await;
        delete(format!("{mount}/repaired")).await.is_ok().then_some(())?;
        write("repaired", "other").await?;
        self.ledger().accidents.push((mount.clone(), text(&auth["accessor"])));
        if number.is_multiple_of(2) {
            delete(format!("sys/mounts/{mount}")).await;
        }
        Some(())
    }

    async fn select_accident(&self, site: usize, accessor: &str) -> Value {
        let from = self.get(site, "sys/config/history").await.body["data"]["start_time"].take();
        json!({ "from": from, "accessor": accessor })
    }

    async fn start_undo_job(&self, site: usize, accessor: &str) {
        let mut body = self.select_accident(site, accessor).await;
        body["job"] = true.into();
        self.post(site, "sys/history/undo", body).await;
    }

    async fn undo_accident(&self, site: usize, accessor: &str) -> Result<(), Value> {
        let mut body = self.select_accident(site, accessor).await;
        loop {
            let response = self.post(site, "sys/history/undo", body.clone()).await;
            match response.body["data"]["next"].as_str() {
                Some(next) => body["after"] = next.into(),
                None if response.is_ok() => return Ok(()),
                None => return Err(response.body),
            }
        }
    }

    pub async fn audit_accidents(&self, primary: usize) {
        if !self.script.is_strict || self.ledger().has_promoted_filtered {
            return;
        }
        let accidents = self.ledger().accidents.clone();
        for (mount, accessor) in accidents {
            let result = self.undo_accident(primary, &accessor).await;
            for (name, expected) in [("damaged", "good"), ("repaired", "other")] {
                let body = self.get(primary, &format!("{mount}/{name}")).await.body;
                if body["data"]["v"] != expected {
                    self.violate(PROMISE, format!("{mount}/{name} is {body} after {result:?}"));
                }
            }
        }
    }
}
