//! Quota behavior, through a complete core in memory.

use std::net::IpAddr;
use std::sync::LazyLock;

use futures::future::join_all;
use serde_json::{Value, json};

use crate::access::quota::QuotaManager;
use crate::base::{RequestError, Response, keys};
use crate::testing::{TestCore, eventually};
use crate::{RateLimitDecision, RateLimitResult};
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::{EngineError, EngineKind, Operation};
use coffer_state_machine::lease_count;
use coffer_types::{RowKey, Secret};

static KINDS: LazyLock<Vec<&'static EngineKind>> = LazyLock::new(|| [coffer_engines::ALL, coffer_auth::ALL].concat());

const HERE: &str = "10.0.0.1";

/// Creates a core with a user of `up`, a role of `approle`, and secrets at `kv`.
async fn ready() -> TestCore {
    let test = TestCore::new(&KINDS).await;
    for (path, data) in [
        ("sys/auth/up", json!({ "type": "userpass" })),
        ("auth/up/users/ann", json!({ "password": "right" })),
        ("auth/up/users/eve", json!({ "password": "right", "token_type": "batch" })),
        ("sys/auth/approle", json!({ "type": "approle" })),
        ("auth/approle/role/web", json!({ "role_id": "web-id", "bind_secret_id": false, "token_bound_cidrs": "0.0.0.0/0" })),
        ("auth/approle/role/db", json!({ "role_id": "db-id", "bind_secret_id": false, "token_bound_cidrs": "0.0.0.0/0" })),
        ("sys/mounts/kv", json!({ "type": "kv" })),
    ] {
        test.call(Update, path, data).await.unwrap();
    }
    test
}

async fn refusal(test: &TestCore, path: &str, data: Value) -> String {
    test.call(Update, path, data).await.unwrap_err().to_string()
}

async fn admit(test: &TestCore, path: &str, from: &str) -> RateLimitDecision {
    test.core.admit(path, from.parse::<IpAddr>().ok(), None).await
}

#[tokio::test]
async fn a_rate_limit_is_returned_as_written() {
    let test = ready().await;
    assert!(test.call(List, "sys/quotas/rate-limit/", Value::Null).await.unwrap().is_missing);
    assert!(test.call(Read, "sys/quotas/rate-limit/all", Value::Null).await.unwrap().is_missing);
    test.call(Update, "sys/quotas/rate-limit/all", json!({ "rate": 100 })).await.unwrap();
    let all = json!({
        "type": "rate-limit", "name": "all", "path": "", "role": "", "rate": 100, "interval": 1, "block_interval": 0, "inheritable": true,
        "group_by": "ip",
    });
    assert_eq!(test.data(Read, "sys/quotas/rate-limit/all", Value::Null).await, all);
    let sent = json!({
        "rate": "0.5", "interval": "2m", "block_interval": 60, "path": "/auth/approle", "role": "web", "group_by": "entity_then_none",
        "secondary_rate": 7,
    });
    test.call(Update, "sys/quotas/rate-limit/web", sent).await.unwrap();
    let web = json!({
        "type": "rate-limit", "name": "web", "path": "auth/approle/", "role": "web", "rate": 0.5, "interval": 120, "block_interval": 60,
        "inheritable": false, "group_by": "entity_then_none", "secondary_rate": 7,
    });
    assert_eq!(test.data(Read, "sys/quotas/rate-limit/web", Value::Null).await, web);
    assert_eq!(test.data(List, "sys/quotas/rate-limit/", Value::Null).await["keys"], json!(["all", "web"]));
    let inheritable = json!({ "rate": 1, "path": "auth/approle", "inheritable": true });
    assert!(test.call(Update, "sys/quotas/rate-limit/web", inheritable).await.unwrap().warnings[0].contains("has no effect"));
    test.call(Delete, "sys/quotas/rate-limit/web", Value::Null).await.unwrap();
    assert_eq!(test.data(List, "sys/quotas/rate-limit/", Value::Null).await["keys"], json!(["all"]));
}

#[tokio::test]
async fn an_invalid_quota_is_rejected_with_the_reason() {
    let test = ready().await;
    test.call(Update, "sys/quotas/rate-limit/all", json!({ "rate": 100 })).await.unwrap();
    for (name, sent, part) in [
        ("x", json!({}), "'rate' is invalid"),
        ("x", json!({ "rate": 0 }), "'rate' is invalid"),
        ("x", json!({ "rate": "fast" }), "'rate' is invalid"),
        ("x", json!({ "rate": 1, "block_interval": -1 }), "'block' is invalid"),
        ("x", json!({ "rate": 1, "path": "nowhere" }), "invalid mount path \"nowhere/\""),
        ("x", json!({ "rate": 1 }), "quota rule with similar properties exists under the name \"all\""),
        ("x", json!({ "rate": 1, "path": "auth/approle/login", "role": "web" }), "both a path suffix and a role"),
        ("x", json!({ "rate": 1, "path": "kv", "role": "web" }), "not a valid auth method"),
        ("x", json!({ "rate": 1, "role": "web" }), "not a valid auth method"),
        ("x", json!({ "rate": 1, "path": "auth/up", "role": "web" }), "does not support use with role-based quotas"),
        ("x", json!({ "rate": 1, "path": "kv", "group_by": "host" }), "'group_by' is invalid: it is one of ip, none"),
        ("x", json!({ "rate": 1, "path": "kv", "secondary_rate": 2 }), "'secondary_rate' needs"),
    ] {
        let error = refusal(&test, &format!("sys/quotas/rate-limit/{name}"), sent.clone()).await;
        assert!(error.contains(part), "{sent}: {error}");
    }
    for (sent, part) in [
        (json!({}), "'max_leases' is invalid"),
        (json!({ "max_leases": -3 }), "'max_leases' is invalid"),
        (json!({ "max_leases": 3, "path": "kv/a*" }), "may end in /*"),
    ] {
        let error = refusal(&test, "sys/quotas/lease-count/x", sent.clone()).await;
        assert!(error.contains(part), "{sent}: {error}");
    }
    assert_eq!(test.data(List, "sys/quotas/rate-limit/", Value::Null).await["keys"], json!(["all"]));
}

#[tokio::test]
async fn requests_above_the_rate_are_rejected_until_the_next_interval() {
    let test = ready().await;
    assert!(admit(&test, "kv/a", HERE).await.rejection.is_none());
    test.call(Update, "sys/quotas/rate-limit/all", json!({ "rate": 2, "interval": 60 })).await.unwrap();
    test.call(Update, "sys/quotas/rate-limit/kv", json!({ "rate": 3, "interval": 60, "path": "kv", "group_by": "none" })).await.unwrap();
    for (path, from, expected) in [
        ("sys/mounts", HERE, true),
        ("auth/up/login/ann", HERE, true),
        ("sys/mounts", HERE, false),
        ("sys/mounts", "10.0.0.2", true),
        ("sys/seal-status", HERE, true),
        // Other clients than the first rule counts, and all together.
        ("kv/a", HERE, true),
        ("kv/b", "10.0.0.2", true),
        ("kv/a", "10.0.0.3", true),
        ("kv/a", "10.0.0.4", false),
    ] {
        let admission = admit(&test, path, from).await;
        assert_eq!(admission.rejection.is_none(), expected, "{path} from {from}");
        assert!(admission.state.is_none());
    }
    let refused = admit(&test, "sys/mounts", HERE).await.rejection.unwrap();
    assert!(matches!(refused, RequestError::TooMany(text) if text == "request path \"sys/mounts\": rate limit quota exceeded"));
    test.node.clock.advance(60);
    assert!(admit(&test, "sys/mounts", HERE).await.rejection.is_none());
    // Changing a limit resets the counts.
    admit(&test, "sys/mounts", HERE).await;
    assert!(admit(&test, "sys/mounts", HERE).await.rejection.is_some());
    test.call(Update, "sys/quotas/rate-limit/all", json!({ "rate": 2, "interval": 60 })).await.unwrap();
    assert!(admit(&test, "sys/mounts", HERE).await.rejection.is_none());
    test.call(Delete, "sys/quotas/rate-limit/all", Value::Null).await.unwrap();
    for _ in 0..9 {
        assert!(admit(&test, "sys/mounts", HERE).await.rejection.is_none());
    }
}

#[tokio::test]
async fn a_rate_limit_can_be_for_the_logins_of_one_role() {
    let test = ready().await;
    let rule = json!({ "rate": 1, "interval": 60, "path": "auth/approle", "role": "web" });
    test.call(Update, "sys/quotas/rate-limit/web", rule).await.unwrap();
    let login = async |role_id: &str| {
        let request = test.request(Update, "auth/approle/login", json!({ "role_id": role_id }));
        test.core.admit("auth/approle/login", HERE.parse().ok(), Some(&request)).await.rejection.is_none()
    };
    assert!(login("web-id").await && !login("web-id").await);
    assert!(login("db-id").await && login("db-id").await && login("nobody").await);
}

#[tokio::test]
async fn response_headers_and_exempt_paths_are_configurable() {
    let test = ready().await;
    let config = test.data(Read, "sys/quotas/config", Value::Null).await;
    assert_eq!(
        (&config["enable_rate_limit_response_headers"], config["rate_limit_exempt_paths"].as_array().unwrap().len()),
        (&json!(false), 7)
    );
    test.call(Update, "sys/quotas/rate-limit/all", json!({ "rate": 1, "interval": 60 })).await.unwrap();
    test.call(Update, "sys/quotas/config", json!({ "enable_rate_limit_response_headers": true })).await.unwrap();
    assert_eq!(admit(&test, "kv/a", HERE).await.state, Some(RateLimitResult { limit: 1, remaining: 0, reset_secs: 60, retry_secs: None }));
    assert_eq!(admit(&test, "kv/a", HERE).await.state.unwrap().retry_secs, Some(60));
    test.call(Update, "sys/quotas/config", json!({ "rate_limit_exempt_paths": "kv" })).await.unwrap();
    assert!(admit(&test, "kv/a", HERE).await.rejection.is_none());
    assert!(admit(&test, "sys/seal-status", HERE).await.rejection.is_some());
    let config = test.data(Read, "sys/quotas/config", Value::Null).await;
    assert_eq!((&config["enable_rate_limit_response_headers"], &config["rate_limit_exempt_paths"]), (&json!(true), &json!(["kv"])));
}

#[tokio::test]
async fn rejected_requests_are_audited_only_if_configured() {
    let (test, folder) = (ready().await, tempfile::tempdir().unwrap());
    let log = folder.path().join("audit.log");
    test.call(Update, "sys/audit/file", json!({ "type": "file", "options": { "file_path": log } })).await.unwrap();
    test.call(Update, "sys/quotas/rate-limit/all", json!({ "rate": 1, "interval": 60 })).await.unwrap();
    let refused = async || {
        let request = test.request(Read, "kv/refused", Value::Null);
        while test.core.admit("kv/refused", HERE.parse().ok(), Some(&request)).await.rejection.is_none() {}
        std::fs::read_to_string(&log).unwrap().matches("rate limit quota exceeded").count()
    };
    assert_eq!(refused().await, 0);
    test.call(Update, "sys/quotas/config", json!({ "enable_rate_limit_audit_logging": true })).await.unwrap();
    assert_eq!(refused().await, 2, "a request and its answer");
}

async fn login(test: &TestCore, name: &str) -> Result<Response, RequestError> {
    let path = format!("auth/up/login/{name}");
    test.core.serve(coffer_sdk::Request { token: None, ..test.request(Update, &path, json!({ "password": "right" })) }).await
}

async fn counter(test: &TestCore, name: &str) -> u64 {
    test.data(Read, &format!("sys/quotas/lease-count/{name}"), Value::Null).await["counter"].as_u64().unwrap()
}

fn token(made: Response) -> Secret<String> {
    made.auth.unwrap().client_token
}

#[tokio::test]
async fn a_lease_count_quota_limits_the_number_of_leases() {
    let test = ready().await;
    let first = token(login(&test, "ann").await.unwrap());
    // Batch tokens have no lease, because they aren't stored.
    login(&test, "eve").await.unwrap();
    test.call(Update, "sys/quotas/lease-count/up", json!({ "max_leases": 3, "path": "auth/up" })).await.unwrap();
    assert_eq!(counter(&test, "up").await, 1, "those that were there count");
    let second = token(login(&test, "ann").await.unwrap());
    login(&test, "ann").await.unwrap();
    for name in ["ann", "eve"] {
        let refused = login(&test, name).await.unwrap_err();
        let text = format!("request path \"auth/up/login/{name}\": lease count quota exceeded");
        assert!(matches!(refused, RequestError::Engine(EngineError::TooMany(said)) if said == text));
    }
    assert_eq!(counter(&test, "up").await, 3);
    // Another node continues with the same counts.
    let other = QuotaManager::new(test.node.context.clone());
    assert_eq!(other.leases.of(other.rules().lease_counts.all().next().unwrap()).unwrap(), Some(3));
    for ended in [first, second] {
        test.call_as(&ended, Update, "auth/token/revoke-self", Value::Null).await.unwrap();
    }
    assert_eq!(counter(&test, "up").await, 1);
    login(&test, "eve").await.unwrap();
    // The limit holds for parallel requests too.
    let made = join_all((0..6).map(|_| login(&test, "ann"))).await.iter().filter(|made| made.is_ok()).count();
    assert_eq!((made, counter(&test, "up").await), (2, 3));
}

/// Deletes `rows` of lease counts. A quota lacks them after a restore, a move of its mount, or its arrival at a secondary.
async fn delete_counts(test: &TestCore, rows: &[RowKey]) {
    let deleted = test.node.context.write_each(rows, |txn, row| {
        txn.delete(row.clone());
        Ok(())
    });
    deleted.await.unwrap();
}

#[tokio::test]
async fn a_quota_is_enforced_while_any_row_of_its_count_is_missing() {
    let (root, since, before) = (lease_count(""), lease_count("id/auth/up/"), keys::leases_before("id/auth/up/"));
    for missing in [vec![root.clone(), since.clone(), before.clone()], vec![root], vec![since], vec![before]] {
        let test = ready().await;
        login(&test, "ann").await.unwrap();
        test.call(Update, "sys/quotas/lease-count/up", json!({ "max_leases": 4, "path": "auth/up" })).await.unwrap();
        login(&test, "ann").await.unwrap();
        delete_counts(&test, &missing).await;
        assert_eq!(counter(&test, "up").await, 2, "without {missing:?}");
        let admitted = join_all((0..6).map(|_| login(&test, "ann"))).await.iter().flatten().count();
        assert_eq!((admitted, counter(&test, "up").await), (2, 4), "without {missing:?}");
    }
}

#[tokio::test]
async fn leases_of_an_inner_quota_without_a_count_do_not_exhaust_the_outer_one() {
    let test = ready().await;
    test.call(Update, "sys/quotas/lease-count/up", json!({ "max_leases": 1, "path": "auth/up" })).await.unwrap();
    test.call(Update, "sys/quotas/lease-count/ann", json!({ "max_leases": 5, "path": "auth/up/login/ann" })).await.unwrap();
    login(&test, "ann").await.unwrap();
    delete_counts(&test, &[keys::leases_before("id/auth/up/login/ann/")]).await;
    assert_eq!(counter(&test, "up").await, 0);
    login(&test, "eve").await.unwrap();
}

#[tokio::test]
async fn a_lease_counts_for_the_most_specific_quota_and_root_tokens_are_exempt() {
    let test = ready().await;
    test.call(Update, "sys/quotas/lease-count/all", json!({ "max_leases": 2 })).await.unwrap();
    test.call(Update, "sys/quotas/lease-count/up", json!({ "max_leases": 100, "path": "auth/up/" })).await.unwrap();
    for _ in 0..5 {
        login(&test, "ann").await.unwrap();
    }
    assert_eq!((counter(&test, "all").await, counter(&test, "up").await), (0, 5));
    let maker = test.token(&["maker"]).await;
    test.call(Update, "sys/policies/acl/maker", json!({ "policy": "path \"auth/token/create\" { capabilities = [\"update\"] }" }))
        .await
        .unwrap();
    let make = async || test.call_as(&maker, Update, "auth/token/create", json!({})).await;
    make().await.unwrap();
    assert!(make().await.is_err());
    test.token(&["default"]).await;
    assert_eq!(counter(&test, "all").await, 3, "a root token makes more than there may be");
}

#[tokio::test]
async fn leases_can_be_counted_for_one_role() {
    let test = ready().await;
    let quota = json!({ "max_leases": 1, "path": "auth/approle", "role": "web" });
    test.call(Update, "sys/quotas/lease-count/web", quota).await.unwrap();
    test.call(Update, "sys/quotas/lease-count/mount", json!({ "max_leases": 2, "path": "auth/approle" })).await.unwrap();
    let login = async |role_id: &str| {
        let request = test.request(Update, "auth/approle/login", json!({ "role_id": role_id }));
        let connection = coffer_sdk::ClientConnection { remote: "10.0.0.1:1".parse().ok(), ..Default::default() };
        test.core.serve(coffer_sdk::Request { token: None, connection, ..request }).await
    };
    let first = token(login("web-id").await.unwrap());
    assert!(login("web-id").await.is_err());
    login("db-id").await.unwrap();
    login("db-id").await.unwrap();
    assert!(login("db-id").await.is_err());
    assert_eq!((counter(&test, "web").await, counter(&test, "mount").await), (1, 2));
    let accessor = test.data(Update, "auth/token/lookup", json!({ "token": first.expose() })).await["accessor"].clone();
    test.call(Update, "auth/token/revoke-accessor", json!({ "accessor": accessor })).await.unwrap();
    assert_eq!(counter(&test, "web").await, 0);
    login("web-id").await.unwrap();
}

#[tokio::test]
async fn quotas_follow_a_moved_mount() {
    let test = ready().await;
    test.call(Update, "sys/quotas/rate-limit/kv", json!({ "rate": 1, "path": "kv/data/*" })).await.unwrap();
    test.call(Update, "sys/quotas/lease-count/up", json!({ "max_leases": 1, "path": "auth/up" })).await.unwrap();
    test.call(Update, "sys/remount", json!({ "from": "kv", "to": "team/kv" })).await.unwrap();
    test.call(Update, "sys/remount", json!({ "from": "auth/up", "to": "auth/people" })).await.unwrap();
    assert_eq!(test.data(Read, "sys/quotas/rate-limit/kv", Value::Null).await["path"], "team/kv/data/*");
    assert_eq!(test.data(Read, "sys/quotas/lease-count/up", Value::Null).await["path"], "auth/people/");
    test.call(Delete, "sys/mounts/team/kv", Value::Null).await.unwrap();
    test.call(Delete, "sys/auth/people", Value::Null).await.unwrap();
    for path in ["sys/quotas/rate-limit/", "sys/quotas/lease-count/"] {
        assert!(test.call(Operation::List, path, Value::Null).await.unwrap().is_missing, "{path}");
    }
}

#[tokio::test]
async fn leases_without_a_quota_are_not_counted() {
    let test = ready().await;
    test.call(Update, "sys/quotas/lease-count/up", json!({ "max_leases": 5, "path": "auth/up" })).await.unwrap();
    let rows =
        || test.node.store.reader().list(&coffer_types::KeyPrefix::new(coffer_types::Scope::Local, "sys/lease/count"), None, 100).unwrap();
    let limit = std::time::Duration::from_secs(10);
    // The service may delete the count before the quota commits, and starts it again in its next pass.
    tokio::time::timeout(limit, eventually("the leases are counted", || rows().len() == 3)).await.unwrap();
    test.call(Delete, "sys/quotas/lease-count/up", Value::Null).await.unwrap();
    tokio::time::timeout(limit, eventually("the counts are deleted", || rows().is_empty())).await.unwrap();
}
