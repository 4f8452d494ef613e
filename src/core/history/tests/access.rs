//! Permissions, and invalid requests.

use serde_json::json;

use super::{Fixture, assert_has, data_of};
use coffer_sdk::Operation::{Delete, Read, Update};
use coffer_types::Secret;

async fn token_with(test: &Fixture, policy: &str) -> Secret<String> {
    test.put("sys/policies/acl/caller", json!({ "policy": policy })).await;
    test.token(&["caller"]).await
}

#[tokio::test]
async fn a_read_of_the_past_needs_a_grant_and_todays_permission() {
    let test = Fixture::new().await;
    test.put("v1/a", json!({"v": "former"})).await;
    let time = test.mark();
    let read = r#"path "v1/*" { capabilities = ["read"] }"#;
    let grant = r#"path "sys/history/at/v1/*" { capabilities = ["read"] }"#;
    for policy in [read, grant] {
        assert_has(&test.call_at(&token_with(&test, policy).await, &time, Read, "v1/a").await.unwrap_err(), "permission denied");
    }
    let token = token_with(&test, &format!("{read}\n{grant}")).await;
    assert_eq!(test.call_at(&token, &time, Read, "v1/a").await.unwrap()["v"], "former");
    test.script_delete("sys/mounts/v1").await;
    test.put("sys/mounts/v1", json!({"type": "kv"})).await;
    assert_has(&test.call_at(&token, &time, Read, "v1/a").await.unwrap_err(), "requires sudo");
}

#[tokio::test]
async fn an_undo_does_only_what_its_caller_could_do() {
    let test = Fixture::new().await;
    let policy = r#"
        path "sys/history*" { capabilities = ["read", "update"] }
        path "v1/own" { capabilities = ["create", "read", "update"] }
        path "v1/readable" { capabilities = ["read"] }
        path "v1/limited" { capabilities = ["create", "read", "update"]  allowed_parameters = { "v" = ["x"] } }
        path "v1/controlled" {
            capabilities = ["create", "read", "update"]
            control_group = { factor "f" { controlled_capabilities = ["create"] identity { group_names = ["g"] approvals = 1 } } }
        }"#;
    let token = token_with(&test, policy).await;
    let paths = ["v1/controlled", "v1/limited", "v1/own", "v1/readable", "v1/hidden"];
    for path in paths {
        test.put(path, json!({"v": "v"})).await;
    }
    let from = test.mark();
    for path in paths {
        test.script_delete(path).await;
    }
    let listing = data_of(test.call_as(&token, Read, "sys/history", json!({ "from": from })).await.unwrap());
    assert_eq!(Vec::from_iter(listing["changes"].as_array().unwrap().iter().map(|change| &change["path"])), paths[..4]);
    let results = test.undo_as(&token, "sys/history/undo", json!({ "from": from })).await;
    assert_eq!(Vec::from_iter(results.keys()), paths[..4]);
    for path in paths {
        assert_eq!(test.get(path).await.is_object(), path == "v1/own", "{path}");
    }
    assert!(test.call_as(&token, Update, "sys/history/purge", json!({"path": "v1"})).await.is_err());
}

/// Each request needs an approval if a control group applies to it.
#[tokio::test]
async fn one_request_undoes_the_changes_of_secrets() {
    let test = Fixture::new().await;
    test.put("v1/a", json!({"v": "good"})).await;
    let from = test.mark();
    test.script_delete("v1/a").await;
    assert_eq!(test.put("sys/history/undo", json!({ "from": from })).await["next"], json!(null));
    assert_eq!(test.get("v1/a").await["v"], "good");
}

#[tokio::test]
async fn a_namespace_sees_neither_its_siblings_nor_its_predecessor() {
    let test = Fixture::new().await;
    let from = test.mark();
    for name in ["a", "ab"] {
        test.put(&format!("sys/namespaces/{name}"), json!({})).await;
        test.put(&format!("{name}/sys/policies/acl/other"), json!({"policy": "# p"})).await;
    }
    test.script_delete("sys/namespaces/a").await;
    test.put("sys/namespaces/a", json!({})).await;
    test.put("a/sys/policies/acl/own", json!({"policy": "# p"})).await;
    assert_eq!(test.get("a/sys/history").await["changes"].as_array().unwrap().len(), 1);
    let results = test.undo_as(&test.root, "a/sys/history/undo", json!({ "from": from })).await;
    assert_eq!(Vec::from_iter(results.keys()), ["sys/policies/acl/own"]);
    assert!(test.call(Update, "a/sys/config/history", json!({"retention": 0})).await.is_err());
}

#[tokio::test]
async fn the_past_serves_no_credentials_and_no_present_state() {
    let test = Fixture::new().await;
    test.put("sys/mounts/totp", json!({"type": "totp"})).await;
    test.put("totp/keys/k", json!({"generate": true, "issuer": "i", "account_name": "a", "qr_size": 0})).await;
    test.put("transit/keys/k", json!({"exportable": true, "allow_plaintext_backup": true})).await;
    let time = test.mark();
    let credentials = ["totp/code/k", "transit/export/encryption-key/k", "transit/backup/k"];
    for path in credentials.into_iter().chain(["sys/mounts", "auth/token/lookup-self", "sys/history"]) {
        test.get(path).await;
        assert!(test.get_at(&time, path).await.is_err(), "{path}");
    }
    assert_has(&test.call_at(&test.root, &time, Delete, "v1/a").await.unwrap_err(), "only reads");
}

#[tokio::test]
async fn invalid_selections_are_refused() {
    let test = Fixture::new().await;
    let from = test.mark();
    for (body, expected) in [
        (json!({}), "missing from"),
        (json!({"from": "noon"}), "such as 14:06"),
        (json!({"from": "-100h"}), "which covers"),
        (json!({"from": from, "to": "-1h"}), "after to"),
        (json!({"from": from, "accessor": ""}), "accessor is empty"),
        (json!({"from": from, "accessor": null}), "accessor is empty"),
        (json!({"from": from, "acessor": "a"}), "acessor"),
        (json!({"from": from, "after": "1"}), "previous page"),
    ] {
        assert_has(&test.call(Update, "sys/history/undo", body).await.unwrap_err().to_string(), expected);
    }
    assert_has(&test.get_at("2999-01-01T00:00:00Z", "v1/a").await.unwrap_err(), "which covers");
}
