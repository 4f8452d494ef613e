//! Limits for the allocations of a request, from `Core::serve` down to the store on disk.
//!
//! Needs a separate binary because of its allocator. `COFFER_ALLOC_SITES=1` prints the call sites of allocations.

#![allow(clippy::unwrap_used, reason = "tests")]

mod counting;

use std::sync::Arc;

use serde_json::{Value, json};

use coffer::core::testing::{NoPrimary, TestCore, TestNode};
use coffer::engines;
use coffer::sdk::{self, Operation};
use coffer::storage::{RocksOptions, RocksStore};
use coffer::types::Secret;
use counting::{AllocationCount, allocated, trace};

/// Number of measurements per request. The minimum is used, because background tasks run on the same thread.
const MEASUREMENTS: usize = 20;

struct Bench {
    test: TestCore,
    /// Token whose policy permits reading and writing secrets.
    token: Secret<String>,
}

impl Bench {
    /// Returns a bench with a token whose entity is in ten groups, each with its own policy.
    async fn for_member_of_groups(self) -> Self {
        let update = |path: &'static str, data: Value| self.test.call(Operation::Update, path, data);
        update("auth/token/roles/r", json!({ "allowed_entity_aliases": "anna" })).await.unwrap();
        let auth = update("auth/token/create/r", json!({ "entity_alias": "anna", "policies": "app" })).await.unwrap().auth.unwrap();
        let entity = auth.fields["entity_id"].as_str().unwrap();
        for n in 0..10 {
            let rules = format!("path \"secret/data/team{n}/*\" {{ capabilities = [\"read\"] }}");
            self.test.call(Operation::Update, &format!("sys/policies/acl/team{n}"), json!({ "policy": rules })).await.unwrap();
            let group = json!({ "name": format!("team{n}"), "policies": format!("team{n}"), "member_entity_ids": entity });
            update("identity/group", group).await.unwrap();
        }
        Self { token: auth.client_token, ..self }
    }

    async fn measure(&self, operation: Operation, path: &str, data: &Value) -> AllocationCount {
        let request = sdk::Request { token: Some(self.token.clone()), ..self.test.request(operation, path, data.clone()) };
        let before = allocated();
        let served = self.test.core.serve(request).await;
        let after = allocated();
        served.unwrap();
        AllocationCount { allocations: after.allocations - before.allocations, bytes: after.bytes - before.bytes }
    }

    /// Measures a request and prints the result. Returns a description if the limit is exceeded.
    async fn check(
        &self,
        name: &str,
        operation: Operation,
        path: impl Fn(usize) -> String,
        data: Value,
        limit: AllocationCount,
    ) -> Option<String> {
        let mut least = self.measure(operation, &path(0), &data).await;
        for n in 1..MEASUREMENTS {
            least = least.min(self.measure(operation, &path(n), &data).await);
        }
        println!("{name}: {} allocations, {} bytes (gates: {}, {})", least.allocations, least.bytes, limit.allocations, limit.bytes);
        if std::env::var_os("COFFER_ALLOC_SITES").is_some() {
            trace(true);
            self.measure(operation, &path(MEASUREMENTS), &data).await;
            trace(false);
        }
        let is_above = least.allocations > limit.allocations || least.bytes > limit.bytes;
        is_above.then(|| format!("{name}: {least:?}, more than {limit:?}"))
    }
}

#[tokio::test]
async fn allocations_of_frequent_requests_are_within_limits() {
    let folder = tempfile::tempdir().unwrap();
    let store = RocksStore::open(RocksOptions::new(folder.path().join("state"))).unwrap();
    let node = TestNode::over(Arc::new(store), 7);
    let test = TestCore::on(node, engines::ALL, Arc::new(NoPrimary)).await;
    test.call(Operation::Update, "sys/mounts/secret", json!({"type": "kv", "options": {"version": "2"}})).await.unwrap();
    let rules = "path \"secret/*\" { capabilities = [\"create\", \"read\", \"update\"] }";
    test.call(Operation::Update, "sys/policies/acl/app", json!({ "policy": rules })).await.unwrap();
    let token = test.token(&["app"]).await;
    let value = json!({"data": {"v": "x".repeat(256)}});
    for n in 0..=MEASUREMENTS {
        test.call(Operation::Update, &format!("secret/data/app/read{n}"), value.clone()).await.unwrap();
    }
    let bench = Bench { test, token };
    let limit = |allocations, bytes| AllocationCount { allocations, bytes };
    let exceeded = [
        bench.check("kv read", Operation::Read, |n| format!("secret/data/app/read{n}"), Value::Null, limit(47, 4_700)).await,
        bench.check("kv write", Operation::Update, |n| format!("secret/data/app/write{n}"), value, limit(116, 20_600)).await,
        bench.check("token lookup", Operation::Read, |_| "auth/token/lookup-self".to_owned(), Value::Null, limit(65, 8_700)).await,
    ];
    let bench = bench.for_member_of_groups().await;
    let of_member =
        bench.check("kv read, ten groups", Operation::Read, |n| format!("secret/data/app/read{n}"), Value::Null, limit(48, 4_800)).await;
    let device = json!({"type": "file", "options": {"file_path": "discard"}});
    bench.test.call(Operation::Update, "sys/audit/file", device).await.unwrap();
    let audited =
        bench.check("audited kv read", Operation::Read, |n| format!("secret/data/app/read{n}"), Value::Null, limit(85, 14_000)).await;
    let exceeded: Vec<String> = exceeded.into_iter().flatten().chain(of_member).chain(audited).collect();
    assert!(exceeded.is_empty(), "\n{}", exceeded.join("\n"));
}
