//! Linearizability across failovers: clients at all sites write one versioned secret, and read it with the primary's confirmation.

use std::sync::{Arc, PoisonError};
use std::time::Duration;

use serde_json::json;

use super::Sites;
use super::testbed::Request;
use crate::check::register;
use crate::core::{Kind, Op, Rng, Value};

const SECRET: &str = "register/data/key";

impl Sites {
    /// # Errors
    /// If the primary refuses the mount.
    pub async fn mount_register(&self) -> Result<(), String> {
        self.require(0, "sys/mounts/register", json!({ "type": "kv-v2" })).await.map(drop)
    }

    /// Runs until the task is aborted. Each call is a process of its own, so one that hangs delays no other.
    pub async fn use_register_continuously(self: Arc<Self>) {
        let mut rng = Rng::new(self.script.seed).fork("register");
        for process in 0..u64::MAX {
            tokio::time::sleep(Duration::from_millis(rng.between(50, 500))).await;
            self.rest().await;
            let Some(site) = self.pick_for_client(&mut rng) else { continue };
            let (sites, is_write) = (self.clone(), rng.chance(0.5));
            tokio::spawn(async move {
                if is_write { sites.write_register(site, process).await } else { sites.read_register(site, process).await }
            });
        }
    }

    async fn write_register(&self, site: usize, process: u64) {
        let invocation = self.record(Op::invoke(process, "write", Value::pair(0, Value::pair(Value::Nil, process))).of(site.to_string()));
        let response = self.post(site, SECRET, json!({ "data": { "value": process } })).await;
        let version = response.body["data"]["version"].as_u64();
        let is_refused = !response.may_be_done() || response.mentions("the write was refused");
        let kind = version.map_or(if is_refused { Kind::Fail } else { Kind::Info }, |_| Kind::Ok);
        self.record(invocation.complete(kind, Value::pair(0, Value::pair(version, process))));
    }

    async fn read_register(&self, site: usize, process: u64) {
        let mut request = Request::new("GET", SECRET, &self.token(site).await, serde_json::Value::Null);
        request.headers.push(("x-coffer-consistency".to_owned(), "primary".to_owned()));
        let invocation = self.record(Op::invoke(process, "read", Value::pair(0, Value::Nil)).of(site.to_string()));
        let response = self.testbed.send(site, request).await;
        let data = &response.body["data"];
        let read = data["metadata"]["version"].as_u64().map(|version| Value::pair(version, data["data"]["value"].as_u64()));
        self.record(invocation.complete(if matches!(response.status, 200 | 404) { Kind::Ok } else { Kind::Fail }, Value::pair(0, read)));
    }

    fn record(&self, op: Op) -> Op {
        let op = op.at(self.now().as_nanos().try_into().unwrap_or(u64::MAX));
        self.history.lock().unwrap_or_else(PoisonError::into_inner).push(op.clone());
        op
    }

    pub fn check_register(&self) {
        let verdict = register::check(&self.history.lock().unwrap_or_else(PoisonError::into_inner));
        match verdict {
            Ok(verdict) if verdict.is_valid() => self.testbed.trace(format_args!("{verdict}")),
            Ok(verdict) => self.violate("1: shared data is linearizable", verdict.to_string()),
            Err(error) => self.violate("1: shared data is linearizable", error.to_string()),
        }
    }
}
