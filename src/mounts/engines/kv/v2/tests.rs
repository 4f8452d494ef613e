//! Version 2 as clients see it.

use serde_json::{Value, json};

use super::super::KIND;
use super::*;
use coffer_sdk::Operation;
use coffer_sdk::harness::Harness;
use coffer_types::Timestamp;

fn mounted() -> Harness {
    Harness::new(&KIND, &[("version", "2")])
}

async fn put(harness: &mut Harness, value: Value) -> Value {
    harness.data(Update, "data/app", json!({ "data": value })).await
}

async fn missing(harness: &mut Harness, operation: Operation, path: &str) -> Option<Value> {
    match harness.call(operation, path, Value::Null).await.unwrap().body {
        Body::Missing(output) => output.map(Value::Object),
        other => panic!("expected nothing, got {other:?}"),
    }
}

#[tokio::test]
async fn versions_count_up_and_stay_readable() {
    let mut kv = mounted();
    assert_eq!(put(&mut kv, json!({"a": "1"})).await["version"], 1);
    assert_eq!(put(&mut kv, json!({"a": "2"})).await["version"], 2);
    let newest = kv.data(Read, "data/app", Value::Null).await;
    assert_eq!(newest["data"], json!({"a": "2"}));
    assert_eq!(newest["metadata"]["version"], 2);
    assert_eq!(newest["metadata"]["custom_metadata"], Value::Null);
    assert_eq!(kv.data(Read, "data/app", json!({"version": "1"})).await["data"], json!({"a": "1"}));
    assert_eq!(missing(&mut kv, Read, "data/none").await, None);
}

#[tokio::test]
async fn check_and_set_errors_have_vaults_texts() {
    let mut kv = mounted();
    let write = |cas: Value| json!({"data": {"a": 1}, "options": {"cas": cas}});
    assert_eq!(kv.data(Update, "data/app", write(json!(0))).await["version"], 1);
    let text = |result: Result<Reply, EngineError>| result.unwrap_err().to_string();
    assert_eq!(text(kv.call(Update, "data/app", write(json!(0))).await), "check-and-set parameter did not match the current version");
    assert_eq!(text(kv.call(Update, "data/app", write(json!(-1))).await), "check-and-set parameter did not match the current version");
    assert_eq!(text(kv.call(Update, "data/app", write(json!("x"))).await), "error parsing check-and-set parameter");
    assert_eq!(text(kv.call(Update, "data/app", json!({"a": 1})).await), "no data provided");
    kv.call(Update, "config", json!({"cas_required": true})).await.unwrap();
    assert_eq!(text(kv.call(Update, "data/app", json!({"data": {}})).await), "check-and-set parameter required for this call");
    assert_eq!(kv.data(Update, "data/app", write(json!("1"))).await["version"], 2);
}

#[tokio::test]
async fn a_deleted_version_returns_its_metadata_and_can_be_undeleted() {
    let mut kv = mounted();
    put(&mut kv, json!({"a": "1"})).await;
    kv.call(Delete, "data/app", Value::Null).await.unwrap();
    let output = missing(&mut kv, Read, "data/app").await.unwrap();
    assert_eq!(output["data"], Value::Null);
    assert_ne!(output["metadata"]["deletion_time"], "");
    kv.call(Update, "undelete/app", json!({"versions": [1]})).await.unwrap();
    assert_eq!(kv.data(Read, "data/app", Value::Null).await["data"], json!({"a": "1"}));
    kv.call(Update, "destroy/app", json!({"versions": "1"})).await.unwrap();
    assert_eq!(missing(&mut kv, Read, "data/app").await.unwrap()["metadata"]["destroyed"], true);
    kv.call(Update, "undelete/app", json!({"versions": [1, 99]})).await.unwrap();
    assert_eq!(missing(&mut kv, Read, "data/app").await.unwrap()["metadata"]["destroyed"], true);
    assert!(kv.call(Update, "delete/app", json!({})).await.is_err());
    kv.call(Update, "delete/none", json!({"versions": [1]})).await.unwrap();
}

#[tokio::test]
async fn a_merge_patch_changes_only_its_fields() {
    let mut kv = mounted();
    put(&mut kv, json!({"a": "1", "b": {"c": 1, "d": 2}, "e": [1]})).await;
    assert_eq!(kv.data(Patch, "data/app", json!({"data": {"a": null, "b": {"d": 3}, "e": [2]}})).await["version"], 2);
    assert_eq!(kv.data(Read, "data/app", Value::Null).await["data"], json!({"b": {"c": 1, "d": 3}, "e": [2]}));
    assert!(matches!(kv.call(Patch, "data/none", json!({"data": {}})).await.unwrap().body, Body::Missing(None)));
}

#[tokio::test]
async fn metadata_can_exist_before_data_and_its_deletion_deletes_all_versions() {
    let mut kv = mounted();
    kv.call(Update, "metadata/app", json!({"custom_metadata": {"owner": "x"}, "max_versions": 2})).await.unwrap();
    for n in 1..=4 {
        put(&mut kv, json!({ "n": n })).await;
    }
    let output = kv.data(Read, "metadata/app", Value::Null).await;
    assert_eq!(output["current_version"], 4);
    assert_eq!(output["custom_metadata"], json!({"owner": "x"}));
    assert_eq!(output["versions"].as_object().unwrap().keys().collect::<Vec<_>>(), ["3", "4"]);
    kv.call(Patch, "metadata/app", json!({"custom_metadata": {"owner": null, "team": "y"}})).await.unwrap();
    assert_eq!(kv.data(Read, "metadata/app", Value::Null).await["custom_metadata"], json!({"team": "y"}));
    assert_eq!(kv.data(List, "metadata", Value::Null).await, json!({"keys": ["app"]}));
    kv.call(Delete, "metadata/app", Value::Null).await.unwrap();
    assert_eq!(missing(&mut kv, Read, "metadata/app").await, None);
    assert_eq!(missing(&mut kv, List, "metadata/").await, None);
    assert_eq!(put(&mut kv, json!({"a": "1"})).await["version"], 1);
}

#[tokio::test]
async fn versions_are_deleted_after_their_configured_age() {
    let mut kv = mounted();
    kv.call(Update, "config", json!({"delete_version_after": "1h"})).await.unwrap();
    assert_eq!(kv.data(Read, "config", Value::Null).await["delete_version_after"], "1h0m0s");
    put(&mut kv, json!({"a": "1"})).await;
    kv.now = Timestamp(kv.now.0 + 3_599_000);
    kv.data(Read, "data/app", Value::Null).await;
    kv.now = Timestamp(kv.now.0 + 1_000);
    assert!(missing(&mut kv, Read, "data/app").await.is_some());
}

#[tokio::test]
async fn subkeys_show_no_values() {
    let mut kv = mounted();
    put(&mut kv, json!({"a": "1", "b": {"c": {"d": 2}}})).await;
    assert_eq!(kv.data(Read, "subkeys/app", Value::Null).await["subkeys"], json!({"a": null, "b": {"c": {"d": null}}}));
    assert_eq!(kv.data(Read, "subkeys/app", json!({"depth": 1})).await["subkeys"], json!({"a": null, "b": null}));
}

#[tokio::test]
async fn a_path_without_its_section_is_explained() {
    let mut kv = mounted();
    let reply = kv.call(Read, "app", Value::Null).await.unwrap();
    assert!(matches!(reply.body, Body::Missing(None)));
    assert!(reply.warnings[0].contains("vault kv get"));
    let reply = kv.call(Read, "data", Value::Null).await.unwrap();
    assert!(reply.warnings[0].starts_with("Non-listing operations"));
    assert_eq!(kv.call(Update, "data/", json!({"data": {}})).await.unwrap_err().to_string(), "missing path");
}

#[tokio::test]
async fn null_and_empty_values_count_as_omitted() {
    let mut kv = mounted();
    kv.call(Update, "metadata/none", json!({})).await.unwrap();
    assert_eq!(missing(&mut kv, Read, "metadata/none").await, None, "no key comes of it");
    assert_eq!(kv.data(Update, "data/app", json!({ "data": null })).await["version"], 1);
    let custom = json!({ "custom_metadata": { "a": "b" }, "delete_version_after": "1h" });
    kv.call(Update, "metadata/app", custom).await.unwrap();
    kv.call(Patch, "metadata/app", json!({ "delete_version_after": null })).await.unwrap();
    let output = kv.data(Read, "metadata/app", Value::Null).await;
    assert_eq!((&output["delete_version_after"], &output["custom_metadata"]), (&json!("1h0m0s"), &json!({ "a": "b" })));
    kv.call(Update, "undelete/app", json!({ "versions": [1] })).await.unwrap();
    assert_ne!(kv.data(Read, "metadata/app", Value::Null).await["versions"]["1"]["deletion_time"], "", "it lives as long as a new one");
    kv.call(Update, "metadata/app", json!({ "custom_metadata": null })).await.unwrap();
    assert_eq!(kv.data(Read, "metadata/app", Value::Null).await["custom_metadata"], Value::Null);
    assert!(kv.call(Update, "metadata/app", json!({ "delete_version_after": "-1s" })).await.is_err());
}

#[tokio::test]
async fn metadata_names_the_clients_that_have_changed_the_versions() {
    let mut kv = mounted();
    kv.caller.display_name = "token".to_owned();
    put(&mut kv, json!({})).await;
    (kv.caller.display_name, kv.caller.entity_id) = ("ann".to_owned(), "e1".to_owned());
    put(&mut kv, json!({})).await;
    kv.call(Update, "delete/app", json!({ "versions": [1] })).await.unwrap();
    let ann = |operation: &str| json!({ "actor": "ann", "operation": operation, "entity_id": "e1", "client_id": "e1" });
    let metadata = kv.data(Read, "metadata/app", Value::Null).await;
    let (first, second) = (&metadata["versions"]["1"], &metadata["versions"]["2"]);
    assert_eq!([&first["created_by"], &second["created_by"]], [&json!({ "actor": "token", "operation": "create" }), &ann("update")]);
    assert_eq!([&first["deleted_by"], &second["deleted_by"], &metadata["last_updated_by"]], [&ann("delete"), &Value::Null, &ann("delete")]);
    kv.call(Update, "undelete/app", json!({ "versions": [1] })).await.unwrap();
    let metadata = kv.data(Read, "metadata/app", Value::Null).await;
    assert_eq!([&metadata["versions"]["1"]["deleted_by"], &metadata["last_updated_by"]], [&Value::Null, &ann("undelete")]);
}

#[tokio::test]
async fn exclude_deleted_omits_secrets_whose_newest_version_is_gone() {
    let mut kv = mounted();
    for name in ["deleted", "destroyed", "folder/a", "rewritten"] {
        kv.data(Update, &format!("data/team/{name}"), json!({ "data": {} })).await;
    }
    for name in ["deleted", "rewritten"] {
        kv.call(Delete, &format!("data/team/{name}"), Value::Null).await.unwrap();
    }
    kv.call(Update, "destroy/team/destroyed", json!({ "versions": [1] })).await.unwrap();
    kv.data(Update, "data/team/rewritten", json!({ "data": {} })).await;
    for (excludes, keys) in [(true, json!(["folder/", "rewritten"])), (false, json!(["deleted", "destroyed", "folder/", "rewritten"]))] {
        assert_eq!(kv.data(Operation::List, "metadata/team", json!({ "exclude_deleted": excludes })).await["keys"], keys);
    }
    kv.call(Operation::List, "metadata/team", json!({ "exclude_deleted": true, "limit": 1 })).await.unwrap_err();
}
