//! Client counts through a complete core in memory.

use std::sync::atomic::Ordering;

use serde_json::{Value, json};

use super::ActivityLog;
use super::report::ActiveClient;
use crate::base::keys;
use crate::mounts::all_paths;
use crate::testing::TestCore;
use coffer_sdk::Operation::{Read, Update};

const DAY: u64 = 86400;

/// Requests of the entity `name`, of two tokens with equal policies, and of the root token.
async fn be_active(test: &TestCore, name: &str) {
    let login = test.call(Update, &format!("auth/userpass/login/{name}"), json!({ "password": "right" })).await.unwrap();
    let tokens = [login.auth.unwrap().client_token, test.token(&["default"]).await, test.token(&["default"]).await];
    for token in &tokens {
        test.call_as(token, Read, "auth/token/lookup-self", Value::Null).await.unwrap();
    }
}

async fn with_users() -> TestCore {
    let test = TestCore::new(coffer_auth::ALL).await;
    test.call(Update, "sys/auth/userpass", json!({ "type": "userpass" })).await.unwrap();
    for name in ["ann", "bob"] {
        test.call(Update, &format!("auth/userpass/users/{name}"), json!({ "password": "right" })).await.unwrap();
    }
    test
}

async fn report(test: &TestCore, query: Value) -> Value {
    test.data(Read, "sys/internal/counters/activity", query).await
}

fn clients(counts: &Value) -> [u64; 3] {
    ["distinct_entities", "non_entity_tokens", "clients"].map(|name| counts[name].as_u64().unwrap())
}

#[tokio::test]
async fn entities_and_sets_of_policies_are_clients() {
    let test = with_users().await;
    assert_eq!(report(&test, Value::Null).await, Value::Null, "the root token is not a client");
    be_active(&test, "ann").await;
    let report = report(&test, Value::Null).await;
    assert_eq!(clients(&report["total"]), [1, 1, 2]);
    let mounts = report["by_namespace"][0]["mounts"].as_array().unwrap();
    let paths: Vec<_> = mounts.iter().map(|mount| (mount["mount_path"].as_str().unwrap(), clients(&mount["counts"]))).collect();
    assert!(paths.contains(&("auth/userpass/", [1, 0, 1])) && paths.contains(&("auth/token/", [0, 1, 1])), "{paths:?}");
    assert_eq!((report["start_time"].as_str(), report["end_time"].as_str()), (Some("2025-02-01T00:00:00Z"), Some("2026-01-31T23:59:59Z")));
    assert_eq!(clients(&test.data(Read, "sys/internal/counters/activity/monthly", Value::Null).await), [1, 1, 2]);
}

#[tokio::test]
async fn a_login_is_activity() {
    let test = with_users().await;
    test.call(Update, "auth/userpass/login/ann", json!({ "password": "right" })).await.unwrap();
    assert_eq!(clients(&report(&test, Value::Null).await["total"]), [1, 0, 1]);
}

#[tokio::test]
async fn requests_of_known_clients_write_nothing() {
    let test = with_users().await;
    be_active(&test, "ann").await;
    let token = test.token(&["default"]).await;
    let proposed = || test.node.raft.proposed.load(Ordering::Relaxed);
    let before = proposed();
    for _ in 0..10 {
        test.call_as(&token, Read, "auth/token/lookup-self", Value::Null).await.unwrap();
    }
    assert_eq!(proposed(), before);
    test.core.tokens.activity().save().await.unwrap();
    assert_eq!(proposed(), before + 1, "one entry for all new clients");
    // The next active node starts with an empty memory.
    let next = ActivityLog::new(test.node.context.clone());
    let entry = test.core.tokens.find(&mut test.node.context.begin().unwrap(), &token, test.node.context.now()).unwrap().entry;
    next.record(&entry, test.node.context.now());
    next.save().await.unwrap();
    assert_eq!(proposed(), before + 1);
    assert_eq!(clients(&report(&test, Value::Null).await["total"]), [1, 1, 2]);
}

#[tokio::test]
async fn months_are_counted_apart_until_their_retention_expires() {
    let test = with_users().await;
    be_active(&test, "ann").await;
    test.node.clock.advance(31 * DAY);
    be_active(&test, "ann").await;
    be_active(&test, "bob").await;
    test.core.tokens.activity().save().await.unwrap();
    let both = report(&test, Value::Null).await;
    assert_eq!(clients(&both["total"]), [2, 1, 3]);
    let months: Vec<_> = both["months"].as_array().unwrap().iter().map(|month| clients(&month["counts"])).collect();
    assert_eq!(months, [[1, 1, 2], [2, 1, 3]]);
    assert_eq!(clients(&both["months"][1]["new_clients"]["counts"]), [1, 0, 1], "only bob is new");
    let january = json!({ "start_time": "2026-01-05T00:00:00Z", "end_time": "1769000000" });
    assert_eq!(clients(&report(&test, january.clone()).await["total"]), [1, 1, 2]);

    test.call(Update, "sys/internal/counters/config", json!({ "retention_months": 0 })).await.unwrap();
    test.core.tokens.activity().save().await.unwrap();
    test.call(Update, "sys/internal/counters/config", json!({ "retention_months": 24 })).await.unwrap();
    assert_eq!(report(&test, january).await, Value::Null);
    assert_eq!(clients(&report(&test, Value::Null).await["total"]), [2, 1, 3]);
}

#[tokio::test]
async fn disabling_deletes_the_counts_of_the_current_month() {
    let test = with_users().await;
    be_active(&test, "ann").await;
    test.core.tokens.activity().save().await.unwrap();
    test.call(Update, "sys/internal/counters/config", json!({ "enabled": "disable" })).await.unwrap();
    be_active(&test, "bob").await;
    test.core.tokens.activity().save().await.unwrap();
    assert_eq!(report(&test, Value::Null).await, Value::Null);
    test.call(Update, "sys/internal/counters/config", json!({ "enabled": "default" })).await.unwrap();
    assert_eq!(test.data(Read, "sys/internal/counters/config", Value::Null).await["enabled"], "default-enabled");
    be_active(&test, "bob").await;
    assert_eq!(clients(&report(&test, Value::Null).await["total"]), [1, 1, 2]);
}

#[tokio::test]
async fn invalid_periods_and_settings_are_rejected() {
    let test = with_users().await;
    for query in [json!({ "start_time": "yesterday" }), json!({ "start_time": "2026-01-01T00:00:00Z", "end_time": "2025-06-01T00:00:00Z" })]
    {
        test.call(Read, "sys/internal/counters/activity", query).await.unwrap_err();
    }
    for settings in [json!({ "enabled": "maybe" }), json!({ "retention_months": -1 }), json!({ "default_report_months": 0 })] {
        test.call(Update, "sys/internal/counters/config", settings).await.unwrap_err();
    }
}

#[tokio::test]
async fn each_namespace_has_a_row_and_sees_only_itself_and_those_below() {
    let test = with_users().await;
    for path in ["sys/namespaces/a", "a/sys/namespaces/sub", "sys/namespaces/b"] {
        test.call(Update, path, json!({})).await.unwrap();
    }
    for namespace in ["", "a/", "a/sub/", "b/"] {
        let created = test.call(Update, &format!("{namespace}auth/token/create"), json!({ "policies": ["default"] })).await.unwrap();
        test.call_as(&created.auth.unwrap().client_token, Read, "auth/token/lookup-self", Value::Null).await.unwrap();
    }
    for (namespace, expected) in [("", &["", "a/", "a/sub/", "b/"][..]), ("a/", &["a/", "a/sub/"])] {
        let report = test.data(Read, &format!("{namespace}sys/internal/counters/activity/monthly"), Value::Null).await;
        let rows = report["by_namespace"].as_array().unwrap();
        assert_eq!(rows.iter().map(|row| row["namespace_path"].as_str().unwrap()).collect::<Vec<_>>(), expected);
        assert!(rows.iter().all(|row| row["counts"]["clients"] == 1) && report["clients"] == expected.len(), "{report}");
    }
    assert_eq!(report(&test, json!({ "limit_namespaces": 3 })).await["by_namespace"].as_array().unwrap().len(), 3);

    let export = test.call(Read, "b/sys/internal/counters/activity/export", json!({ "format": "csv" })).await.unwrap().raw.unwrap().bytes;
    let lines: Vec<&str> = std::str::from_utf8(&export).unwrap().lines().collect();
    assert!(lines.len() == 2 && lines[0].starts_with("client_id,") && lines[1].contains(",b/,,auth/token/,token,2026-01-01"), "{lines:?}");
}

#[tokio::test]
async fn a_row_without_a_suffix_belongs_to_the_namespace_of_its_mount() {
    let test = TestCore::new(coffer_auth::ALL).await;
    test.call(Update, "sys/namespaces/a", json!({})).await.unwrap();
    test.call(Update, "a/sys/auth/userpass", json!({ "type": "userpass" })).await.unwrap();
    for path in ["a/auth/userpass/users/ann", "a/auth/userpass/login/ann"] {
        test.call(Update, path, json!({ "password": "right" })).await.unwrap();
    }
    test.core.tokens.activity().save().await.unwrap();
    let remove_suffix = test.node.context.write(|txn| {
        let row = all_paths(txn, &keys::active_clients())?.remove(0);
        let (client, value) = (ActiveClient::parse(&row.path).unwrap(), txn.get(&row)?.unwrap());
        txn.put(keys::active_client(client.month, client.mount.split_once('.').unwrap().0, client.id), value);
        txn.delete(row);
        Ok(())
    });
    remove_suffix.await.unwrap();

    let report = test.data(Read, "a/sys/internal/counters/activity/monthly", Value::Null).await;
    assert_eq!((clients(&report), &report["by_namespace"][0]["namespace_path"]), ([1, 0, 1], &json!("a/")), "{report}");
}
