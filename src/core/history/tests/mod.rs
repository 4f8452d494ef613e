//! History and undo, on a core in memory with the real engines.

mod access;
mod containers;
mod jobs;
mod objects;
mod properties;
mod retention;
mod settings;
mod undo_job;

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::LazyLock;

use serde_json::{Value, json};

use super::SCOPES;
use crate::base::{NodeState, Response, history_keys, keys};
use crate::jobs::Job;
use crate::testing::{TestCore, eventually};
use coffer_sdk::Operation::{self, Delete, Read, Update};
use coffer_sdk::{EngineKind, Request};
use coffer_types::point_in_time::AT_HEADER;
use coffer_types::{KeyPrefix, RowKey, Scope, Secret};

static KINDS: LazyLock<Vec<&EngineKind>> = LazyLock::new(|| [coffer_engines::ALL, coffer_auth::ALL].concat());

/// The action and the notes of each object, by path.
type Results = BTreeMap<String, String>;

struct Fixture {
    test: TestCore,
    script: Secret<String>,
    accessor: String,
}

impl Deref for Fixture {
    type Target = TestCore;

    fn deref(&self) -> &TestCore {
        &self.test
    }
}

fn data_of(response: Response) -> Value {
    response.data.filter(|_| !response.is_missing).map_or(Value::Null, Value::Object)
}

impl Fixture {
    async fn new() -> Self {
        let test = TestCore::new(&KINDS).await;
        let auth = test.call(Update, "auth/token/create", json!({"display_name": "script"})).await.unwrap().auth.unwrap();
        let fixture = Self { test, script: auth.client_token, accessor: auth.fields["accessor"].as_str().unwrap().to_owned() };
        for (path, kind) in [("v1", "kv"), ("v2", "kv-v2"), ("transit", "transit"), ("pki", "pki")] {
            fixture.put(&format!("sys/mounts/{path}"), json!({ "type": kind })).await;
        }
        for kind in ["userpass", "approle"] {
            fixture.put(&format!("sys/auth/{kind}"), json!({ "type": kind })).await;
        }
        fixture.put("sys/config/history", json!({"retention": "72h"})).await;
        eventually("the history has begun", || SCOPES.iter().all(|scope| fixture.count_rows(*scope, history_keys::OWN) > 0)).await;
        fixture
    }

    /// Runs the cleanup of every tombstone and orphan, as a new active node does.
    async fn settle(&self) {
        let mut txn = self.node.context.begin().unwrap();
        txn.put_json(RowKey::local("orphan/row"), &true);
        self.node.context.commit(txn, self.node.context.now()).await.unwrap();
        self.core.lifecycle().restart_services();
        eventually("the search has run", || self.count_rows(Scope::Local, "orphan/") == 0).await;
        eventually("the jobs have ended", || !self.has_active_job() && self.core.node_state() == NodeState::Active).await;
    }

    fn has_active_job(&self) -> bool {
        let mut txn = self.node.context.begin().unwrap();
        let ids = crate::jobs::stored_ids(&mut txn, usize::MAX).unwrap();
        ids.iter().any(|id| txn.get_json::<Job>(&keys::job(id)).unwrap().unwrap().state.is_active())
    }

    /// Returns a time after all earlier changes, and before all later ones.
    fn mark(&self) -> String {
        self.node.clock.advance(1);
        let time = self.node.context.now().rfc3339();
        self.node.clock.advance(1);
        time
    }

    async fn put(&self, path: &str, data: Value) -> Value {
        self.data(Update, path, data).await
    }

    async fn get(&self, path: &str) -> Value {
        data_of(self.call(Read, path, json!({})).await.unwrap())
    }

    async fn script_put(&self, path: &str, data: Value) -> Value {
        data_of(self.call_as(&self.script, Update, path, data).await.unwrap())
    }

    async fn script_delete(&self, path: &str) {
        self.call_as(&self.script, Delete, path, json!({})).await.unwrap();
    }

    async fn call_at(&self, token: &Secret<String>, time: &str, operation: Operation, path: &str) -> Result<Value, String> {
        let headers = [(AT_HEADER.to_owned(), vec![time.to_owned()])].into_iter().collect();
        let request = Request { token: Some(token.clone()), headers, ..self.request(operation, path, json!({})) };
        self.core.serve(request).await.map(data_of).map_err(|error| error.to_string())
    }

    async fn get_at(&self, time: &str, path: &str) -> Result<Value, String> {
        self.call_at(&self.root, time, Read, path).await
    }

    async fn undo_as(&self, token: &Secret<String>, path: &str, mut body: Value) -> Results {
        let mut results = Results::new();
        body["to"] = self.mark().into();
        loop {
            let page = data_of(self.call_as(token, Update, path, body.clone()).await.unwrap());
            for object in page["objects"].as_array().unwrap() {
                let result = results.entry(object["path"].as_str().unwrap().to_owned()).or_default();
                let rest = if object["complete"] == true { "" } else { " incomplete" };
                *result += &format!("{} {}{rest}", object["action"].as_str().unwrap(), object["notes"]);
            }
            let Some(next) = page["next"].as_str() else { return results };
            body["after"] = next.into();
        }
    }

    /// Undoes the script's changes.
    async fn undo(&self, from: &str, mut options: Value) -> Results {
        options["from"] = from.into();
        options["accessor"] = self.accessor.clone().into();
        self.undo_as(&self.root, "sys/history/undo", options).await
    }

    fn count_rows(&self, scope: Scope, prefix: &str) -> usize {
        self.node.context.store.reader().list(&KeyPrefix::new(scope, prefix), None, usize::MAX).unwrap().len()
    }
}

#[track_caller]
fn assert_has(text: &str, expected: &str) {
    assert!(text.contains(expected), "{expected:?} is not in {text:?}");
}
