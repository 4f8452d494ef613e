//! Disabled mounts and deleted namespaces.

use serde_json::{Value, json};

use super::{Fixture, assert_has};
use crate::base::history_keys::OWN;
use crate::testing::eventually;
use coffer_sdk::Operation::{Delete, Read, Update};
use coffer_types::{Scope, Secret};

async fn is_valid(test: &Fixture, token: &Secret<String>) -> bool {
    test.call_as(token, Read, "auth/token/lookup-self", json!({})).await.is_ok()
}

#[tokio::test]
async fn an_auth_method_returns_with_aliases_and_quotas_but_without_tokens() {
    let test = Fixture::new().await;
    let log_in =
        async |role| test.call(Update, "auth/approle/login", json!({ "role_id": role, "secret_id": role })).await.unwrap().auth.unwrap();
    let mut logins = Vec::new();
    for kind in ["service", "batch"] {
        test.put(&format!("auth/approle/role/{kind}"), json!({"role_id": kind, "token_type": kind})).await;
        test.put(&format!("auth/approle/role/{kind}/custom-secret-id"), json!({"secret_id": kind})).await;
        logins.push((kind, log_in(kind).await));
    }
    test.put("sys/quotas/rate-limit/q", json!({"path": "auth/approle", "rate": 1000})).await;
    let before = [test.get("sys/auth/approle").await, test.get("sys/quotas/rate-limit/q").await];
    let from = test.mark();
    test.script_put("sys/auth/approle/tune", json!({"description": "damaged"})).await;
    test.script_delete("sys/auth/approle").await;
    test.settle().await;
    test.undo(&from, json!({})).await;
    assert_eq!([test.get("sys/auth/approle").await, test.get("sys/quotas/rate-limit/q").await], before);
    for (kind, former) in logins {
        let new = log_in(kind).await;
        test.settle().await;
        assert_eq!(new.fields["entity_id"], former.fields["entity_id"]);
        assert!(is_valid(&test, &new.client_token).await && !is_valid(&test, &former.client_token).await, "{kind}");
    }
}

#[tokio::test]
async fn a_replaced_mount_returns_only_at_another_path() {
    let test = Fixture::new().await;
    test.put("v1/a", json!({"v": "good"})).await;
    let from = test.mark();
    test.script_delete("v1/a").await;
    test.script_delete("sys/mounts/v1").await;
    test.script_put("sys/mounts/v1", json!({"type": "kv"})).await;
    test.put("v1/a", json!({"v": "new"})).await;
    assert_eq!(test.get_at(&from, "v1/a").await.unwrap()["v"], "good");
    let results = test.undo(&from, json!({"force": true})).await;
    assert_has(&results["sys/mounts/v1"], "v1=v1-restored");
    assert_has(&results["v1/a"], "its mount is disabled");
    for invalid in ["v1=sys/a", "v1=auth/a", "v1=a*", "v1=", "v1=a/../b", "v1=a//b"] {
        assert!(test.call(Update, "sys/history/undo", json!({"from": from, "mount_paths": invalid})).await.is_err(), "{invalid}");
    }
    test.undo(&from, json!({"mount_paths": "v1=old"})).await;
    assert_eq!([&test.get("old/a").await["v"], &test.get("v1/a").await["v"]], ["good", "new"]);
    assert!(matches_a_mount(&test, &from, "v1=old").await);
    assert!(!matches_a_mount(&test, &from, "v1=pki").await);
}

#[tokio::test]
async fn the_replacement_of_a_mount_keeps_the_secrets_that_applications_read() {
    let test = Fixture::new().await;
    let from = test.mark();
    test.script_delete("sys/mounts/v1").await;
    test.script_put("sys/mounts/v1", json!({"type": "kv"})).await;
    test.script_put("v1/a", json!({"v": "works"})).await;
    assert_has(&test.undo(&from, json!({})).await["v1/a"], "has replaced another one");
    assert_eq!(test.get("v1/a").await["v"], "works");
}

#[tokio::test]
async fn what_the_changes_have_created_and_removed_stays_removed() {
    let test = Fixture::new().await;
    let from = test.mark();
    test.put("sys/auth/other", json!({"type": "userpass"})).await;
    test.script_put("sys/auth/tmp", json!({"type": "userpass"})).await;
    test.script_put("auth/tmp/users/u", json!({"password": "p"})).await;
    test.script_put("sys/namespaces/tmp", json!({})).await;
    test.script_put("tmp/sys/policies/acl/p", json!({"policy": "# p"})).await;
    for path in ["sys/auth/tmp", "sys/auth/other", "sys/namespaces/tmp"] {
        test.script_delete(path).await;
    }
    test.settle().await;
    assert_eq!(Vec::from_iter(test.undo(&from, json!({})).await.into_keys()), ["sys/auth/other"]);
    assert!(test.get("sys/auth").await["tmp/"].is_null() && test.get("sys/namespaces/tmp").await.is_null());
}

#[tokio::test]
async fn a_tenant_sees_nothing_of_the_children_of_an_earlier_namespace_at_its_path() {
    let test = Fixture::new().await;
    let use_child = async |name: &str| {
        test.put(&format!("a/sys/namespaces/{name}"), json!({})).await;
        test.put(&format!("a/{name}/sys/policies/acl/{name}-policy"), json!({"policy": "# p"})).await;
        test.script_delete(&format!("a/sys/namespaces/{name}")).await;
    };
    test.put("sys/namespaces/a", json!({})).await;
    use_child("former").await;
    test.script_delete("sys/namespaces/a").await;
    test.settle().await;
    test.put("sys/namespaces/a", json!({})).await;
    use_child("own").await;
    let changes = test.get("a/sys/history").await["changes"].to_string();
    assert!(changes.contains("own-policy") && !changes.contains("former"), "{changes}");
}

/// Reports whether any page of a dry run matches `mount_paths`.
async fn matches_a_mount(test: &Fixture, from: &str, mount_paths: &str) -> bool {
    let mut body = json!({"from": from, "accessor": test.accessor, "mount_paths": mount_paths, "dry_run": true});
    loop {
        let page = test.put("sys/history/undo", body.clone()).await;
        if page["matched_mounts"] != json!([]) {
            return true;
        }
        let Some(next) = page["next"].as_str() else { return false };
        body["after"] = next.into();
        body["to"] = page["to"].clone();
    }
}

#[tokio::test]
async fn a_local_mount_is_undone_by_its_own_cluster() {
    let test = Fixture::new().await;
    test.put("sys/mounts/local", json!({"type": "kv", "local": true})).await;
    test.put("local/a", json!({"v": "good"})).await;
    let from = test.mark();
    let position = test.node.context.store.positions().performance;
    test.script_delete("local/a").await;
    test.script_delete("sys/mounts/local").await;
    test.settle().await;
    test.undo_as(&test.root, "sys/history/local/undo", json!({ "from": from })).await;
    assert_eq!(test.get("local/a").await["v"], "good");
    assert_eq!(test.node.context.store.positions().performance, position);
}

#[tokio::test]
async fn deleted_namespaces_return_without_their_tokens() {
    let test = Fixture::new().await;
    test.put("sys/namespaces/a", json!({})).await;
    test.put("a/sys/namespaces/b", json!({})).await;
    test.put("a/b/sys/mounts/kv", json!({"type": "kv"})).await;
    test.put("a/b/kv/x", json!({"v": "good"})).await;
    test.put("a/b/sys/policies/acl/p", json!({"policy": "# p"})).await;
    let new_token = async |kind| {
        let body = json!({"type": kind, "policies": "default", "no_parent": true});
        test.call(Update, "a/b/auth/token/create", body).await.unwrap().auth.unwrap().client_token
    };
    let tokens = [new_token("service").await, new_token("batch").await];
    let from = test.mark();
    for path in ["a/b/kv/x", "a/sys/namespaces/b", "sys/namespaces/a"] {
        test.script_delete(path).await;
    }
    test.settle().await;
    assert_has(&test.undo(&from, json!({"dry_run": true})).await["a/sys/namespaces/b"], "dependent");
    test.undo(&from, json!({})).await;
    let new = new_token("service").await;
    test.node.clock.advance(73 * 3600);
    eventually("the history has expired", || test.count_rows(Scope::Shared, OWN) == 1).await;
    test.settle().await;
    assert_eq!(test.get("a/b/kv/x").await["v"], "good");
    assert_eq!(test.get("a/b/sys/policies/acl/p").await["policy"], "# p");
    assert!(is_valid(&test, &new).await && !is_valid(&test, &tokens[0]).await && !is_valid(&test, &tokens[1]).await);
}

#[tokio::test]
async fn retained_data_is_deleted_after_a_purge_and_at_the_end_of_the_window() {
    let test = Fixture::new().await;
    test.put("sys/namespaces/a", json!({})).await;
    let mut ids = Vec::new();
    for (namespace, name) in [("", "purged"), ("", "expired"), ("a/", "kv")] {
        let path = format!("{namespace}sys/mounts/{name}");
        test.put(&path, json!({"type": "kv"})).await;
        test.put(&format!("{namespace}{name}/x"), json!({"v": "v"})).await;
        ids.push(test.get(&path).await["uuid"].as_str().unwrap().to_owned());
    }
    let rows = || Vec::from_iter(ids.iter().map(|id| test.count_rows(Scope::Shared, id)));
    let from = test.mark();
    for path in ["sys/mounts/purged", "sys/mounts/expired", "sys/namespaces/a"] {
        test.call_as(&test.script, Delete, path, Value::Null).await.unwrap();
    }
    test.settle().await;
    assert_eq!(rows(), [1, 1, 1]);

    assert_eq!(test.put("sys/history/purge", json!({"path": "expired/x"})).await["retained"], json!(["expired/"]));
    test.put("sys/history/purge", json!({"path": "purged"})).await;
    eventually("the purged mount is deleted", || rows() == [0, 1, 1]).await;
    assert_has(&test.undo(&from, json!({"path": "purged"})).await["sys/mounts/purged"], "failed");

    test.node.clock.advance(73 * 3600);
    let remains = || ["sys/doomed/", "sys/namespace", OWN].map(|prefix| test.count_rows(Scope::Shared, prefix));
    eventually("only the window remains", || remains() == [0, 0, 1]).await;
    assert_eq!(rows(), [0, 0, 0]);
}
