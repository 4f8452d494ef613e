//! Limits of the history.

use serde_json::json;

use super::{Fixture, assert_has};
use crate::base::history_keys::OWN;
use crate::history::SCOPES;
use crate::testing::eventually;
use coffer_sdk::Operation::{Delete, Update};
use coffer_types::limits::BATCH_OPS_MAX;
use coffer_types::{Scope, Ttl};

const LIMIT: u64 = 1 << 20;

async fn until_within_limit(test: &Fixture) {
    let stored_bytes = || {
        let rows = test.node.context.store.reader().rows(Scope::Shared, Some(OWN), usize::MAX).unwrap();
        rows.iter().filter(|(path, _)| path.starts_with(OWN)).map(|(path, row)| (path.len() + row.value.len()) as u64).sum::<u64>()
    };
    eventually("the history is within its limit", || test.core.pipeline.stages.history.used_bytes() <= LIMIT && stored_bytes() <= LIMIT)
        .await;
}

#[tokio::test]
async fn a_script_in_a_loop_does_not_flush_the_history() {
    let test = Fixture::new().await;
    test.put("sys/config/history", json!({ "max_bytes": LIMIT })).await;
    test.put("v2/data/a", json!({"data": {"v": "good"}})).await;
    let from = test.mark();
    let mut during = Vec::new();
    for _ in 0..3 {
        for _ in 0..150 {
            test.script_put("v2/data/a", json!({"data": {"v": "x".repeat(8000)}})).await;
        }
        during.push(test.mark());
        until_within_limit(&test).await;
    }
    test.script_delete("v2/metadata/a").await;
    assert_eq!(test.get("sys/config/history").await["shortened"], json!({}));
    assert_has(&test.get_at(&during[0], "v2/data/a").await.unwrap_err(), "evicted");
    test.undo(&from, json!({})).await;
    assert_eq!(test.get("v2/data/a").await["data"]["v"], "good");
}

#[tokio::test]
async fn a_loop_with_a_token_for_each_write_does_not_flush_the_history() {
    let test = Fixture::new().await;
    test.put("sys/config/history", json!({ "max_bytes": LIMIT })).await;
    test.put("v2/data/a", json!({"data": {"v": "good"}})).await;
    let from = test.mark();
    test.script_delete("v2/metadata/a").await;
    for _ in 0..150 {
        let token = test.token(&["root"]).await;
        test.call_as(&token, Update, "v2/data/b", json!({"data": {"v": "x".repeat(10_000)}})).await.unwrap();
    }
    until_within_limit(&test).await;
    test.undo(&from, json!({})).await;
    assert_eq!(test.get("v2/data/a").await["data"]["v"], "good");
}

#[tokio::test]
async fn a_loop_of_new_names_does_not_flush_the_history() {
    let test = Fixture::new().await;
    test.put("sys/config/history", json!({ "max_bytes": LIMIT })).await;
    for n in 0..20 {
        test.put(&format!("v2/data/old{n}"), json!({"data": {"v": "good"}})).await;
    }
    let from = test.mark();
    test.script_put("v2/data/old0", json!({"data": {"v": "bad"}})).await;
    for n in 1..20 {
        test.script_delete(&format!("v2/metadata/old{n}")).await;
    }
    let name = |n: usize| format!("v2/data/{n}-{}", "x".repeat(400));
    for round in 0..2 {
        for n in round * 500..(round + 1) * 500 {
            test.script_put(&name(n), json!({"data": {"v": "new"}})).await;
        }
        until_within_limit(&test).await;
    }
    let after = test.mark();
    assert_has(&test.get_at(&from, &name(999)).await.unwrap_err(), "begins at");
    assert_eq!(test.get_at(&after, &name(999)).await.unwrap()["data"]["v"], "new");
    let preview = test.put("sys/history/undo", json!({"from": from, "dry_run": true})).await;
    assert_has(&preview["gaps"].to_string(), "v2/ lacks names that a loop has created");

    let results = test.undo(&from, json!({})).await;
    assert_has(&results[&name(0)], "deleted");
    for n in 0..20 {
        assert_eq!(test.get(&format!("v2/data/old{n}")).await["data"]["v"], "good");
    }
}

#[tokio::test]
async fn the_namespace_with_the_most_history_loses_it_first() {
    let test = Fixture::new().await;
    test.put("sys/config/history", json!({ "max_bytes": LIMIT })).await;
    test.put("sys/namespaces/other", json!({})).await;
    test.put("v1/a", json!({"v": "x".repeat(100_000)})).await;
    let from = test.mark();
    test.script_delete("v1/a").await;
    for n in 0..20 {
        test.put(&format!("other/sys/mounts/kv{n}"), json!({"type": "kv"})).await;
        test.put(&format!("other/kv{n}/a"), json!({"v": "x".repeat(80_000)})).await;
        test.call(Delete, &format!("other/kv{n}/a"), json!({})).await.unwrap();
    }
    until_within_limit(&test).await;
    assert_has(&test.undo(&from, json!({})).await["v1/a"], "restored");
}

#[tokio::test]
async fn the_byte_limit_shortens_only_the_largest_mount() {
    let test = Fixture::new().await;
    test.put("sys/config/history", json!({ "max_bytes": LIMIT })).await;
    test.put("v2/data/a", json!({"data": {"v": "good"}})).await;
    for n in 0..200 {
        test.put(&format!("v1/{n}"), json!({"v": "x".repeat(10_000)})).await;
    }
    let from = test.mark();
    test.script_delete("v2/metadata/a").await;
    test.script_delete("sys/mounts/pki").await;
    for n in 0..200 {
        test.script_delete(&format!("v1/{n}")).await;
        test.mark();
    }
    until_within_limit(&test).await;
    let config = test.get("sys/config/history").await;
    assert!((LIMIT / 2..=LIMIT).contains(&config["used_bytes"].as_u64().unwrap()), "{config}");
    assert_eq!(Vec::from_iter(config["shortened"].as_object().unwrap().keys()), ["v1/"]);
    assert_has(&test.get_at(&from, "v1/0").await.unwrap_err(), "begins at");
    let results = test.undo(&from, json!({})).await;
    assert_has(&results["v1/199"], "byte limit");
    assert_has(&results["v2/data/a"], "restored");
    assert_has(&results["sys/mounts/pki"], "restored");
}

#[tokio::test]
async fn the_history_of_the_clusters_settings_fits_into_one_entry() {
    let test = Fixture::new().await;
    let change = async |n: usize| test.call(Update, "sys/storage/raft/autopilot/configuration", json!({ "max_trailing_logs": n })).await;
    for n in 1..BATCH_OPS_MAX / 2 {
        if let Err(error) = change(n).await {
            assert_has(&error.to_string(), "too fast");
        }
    }
    assert!(test.count_rows(Scope::Node, OWN) < BATCH_OPS_MAX / 2);
    eventually("the history is trimmed", || test.count_rows(Scope::Node, OWN) < 400).await;
    eventually("it is counted", || test.core.pipeline.stages.history.used_bytes() < LIMIT / 4).await;
    change(1).await.unwrap();
}

#[tokio::test]
async fn turning_the_history_off_deletes_it_and_leaves_a_gap() {
    let test = Fixture::new().await;
    test.put("v1/a", json!({"v": "first"})).await;
    let time = test.mark();
    test.put("sys/config/history", json!({"retention": 0})).await;
    test.put("v1/a", json!({"v": "second"})).await;
    assert_has(&test.get_at(&time, "v1/a").await.unwrap_err(), "keeps no history");
    eventually("the history is deleted", || SCOPES.iter().all(|scope| test.count_rows(*scope, OWN) == 0)).await;
    test.put("sys/config/history", json!({"retention": "72h"})).await;
    assert_has(&test.get_at(&time, "v1/a").await.unwrap_err(), "outside the history");
}

#[tokio::test]
async fn concurrent_writers_of_one_secret_are_all_recorded() {
    let test = Fixture::new().await;
    test.put("v2/data/a", json!({"data": {"v": "good"}})).await;
    let from = test.mark();
    futures::future::join_all((0..40).map(|n| test.script_put("v2/data/a", json!({"data": { "v": n }})))).await;
    assert_eq!(test.get("sys/history").await["changes"].as_array().unwrap().len(), 41);
    assert_eq!(test.get_at(&from, "v2/data/a").await.unwrap()["data"]["v"], "good");
}

#[tokio::test]
async fn only_the_deletion_of_an_object_with_a_history_is_reported_as_retained() {
    let test = Fixture::new().await;
    for path in ["v1/a", "v1/b", "v2/data/a", "cubbyhole/a"] {
        test.put(path, json!({"data": {"v": 1}})).await;
    }
    let delete = async |path: &str| test.call(Delete, path, json!({})).await.unwrap().retained_until;
    for path in ["v2/data/a", "cubbyhole/a"] {
        assert_eq!(delete(path).await, None, "{path}");
    }
    for path in ["v1/a", "v1/missing", "v2/metadata/a", "sys/mounts/pki"] {
        assert_eq!(delete(path).await, Some(test.node.context.now().plus(Ttl(72 * 3600))), "{path}");
    }
    test.put("sys/config/history", json!({"retention": 0})).await;
    assert_eq!(delete("v1/b").await, None);
}
