//! Features that meet namespaces: chrooted listeners, quotas, moves of mounts, and the token store's settings.

use serde_json::{Value, json};

use super::refused;
use crate::CHROOT_HEADER;
use crate::testing::TestCore;
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::Request;
use coffer_types::{Secret, Ttl};

/// Returns a core with the namespaces `a` and `b`.
async fn core() -> TestCore {
    let test = TestCore::new(coffer_engines::ALL).await;
    for name in ["a", "b"] {
        test.call(Update, &format!("sys/namespaces/{name}"), json!({})).await.unwrap();
    }
    test
}

async fn token(test: &TestCore, namespace: &str) -> Secret<String> {
    let created = test.call(Update, &format!("{namespace}auth/token/create"), json!({ "policies": ["default"] })).await.unwrap();
    created.auth.unwrap().client_token
}

#[tokio::test]
async fn a_request_does_not_leave_the_namespace_of_its_listener() {
    let test = core().await;
    let chrooted = async |token: &Secret<String>, path: &str| {
        let headers = [(CHROOT_HEADER.to_owned(), vec!["a".to_owned()])].into();
        test.core.serve(Request { token: Some(token.clone()), headers, ..test.request(Update, &format!("a/{path}"), json!({})) }).await
    };
    for (namespace, is_served) in [("a/", true), ("b/", false), ("", false)] {
        let wrap = test.request(Update, &format!("{namespace}sys/wrapping/wrap"), json!({ "secret": "1" }));
        let wrapping = test.core.serve(Request { wrap_ttl: Some(Ttl(60)), ..wrap }).await.unwrap().wrap_info.unwrap().token;
        assert_eq!(chrooted(&wrapping, "sys/wrapping/unwrap").await.is_ok(), is_served, "{namespace}");
    }
    for (namespace, is_served) in [("a/", true), ("b/", false), ("", true)] {
        assert_eq!(chrooted(&token(&test, namespace).await, "auth/token/renew-self").await.is_ok(), is_served, "{namespace}");
    }
}

#[tokio::test]
async fn a_rate_limit_counts_requests_that_move_into_its_namespace_and_is_deleted_with_it() {
    let test = core().await;
    let request = Request { token: Some(token(&test, "a/").await), ..test.request(Read, "auth/token/lookup-self", Value::Null) };
    test.call(Update, "sys/quotas/rate-limit/a", json!({ "path": "a/", "rate": 1, "interval": "1h" })).await.unwrap();
    let admit = async || test.core.admit("auth/token/lookup-self", "127.0.0.1".parse().ok(), Some(&request)).await.rejection.is_none();
    assert_eq!([admit().await, admit().await], [true, false]);

    test.call(Update, "sys/quotas/rate-limit/b", json!({ "path": "b/", "rate": 1 })).await.unwrap();
    test.call(Delete, "sys/namespaces/a", Value::Null).await.unwrap();
    assert_eq!(test.data(List, "sys/quotas/rate-limit/", Value::Null).await["keys"], json!(["b"]));
}

#[tokio::test]
async fn a_mount_cannot_move_to_the_path_of_a_namespace() {
    let test = core().await;
    test.call(Update, "sys/mounts/kv", json!({ "type": "kv" })).await.unwrap();
    refused(test.call(Update, "sys/remount", json!({ "from": "kv", "to": "a" })).await, "existing namespace at a/");
}

#[tokio::test]
async fn the_mount_lookup_does_not_reveal_which_namespaces_exist() {
    let test = core().await;
    for token in [None, Some(token(&test, "b/").await)] {
        for namespace in ["a/", "missing/"] {
            let request = test.request(Read, &format!("{namespace}sys/internal/ui/mounts/kv"), Value::Null);
            let error = test.core.serve(Request { token: token.clone(), namespace: namespace.to_owned(), ..request }).await.unwrap_err();
            assert_eq!(error.to_string(), "permission denied", "{namespace}");
        }
    }
}

#[tokio::test]
async fn the_token_store_of_a_namespace_is_tuned_alone() {
    let test = core().await;
    test.call(Update, "a/sys/auth/token/tune", json!({ "max_lease_ttl": "1h" })).await.unwrap();
    test.call(Update, "a/sys/mounts/auth/token/tune", json!({ "description": "tuned" })).await.unwrap();
    let tuning = test.data(Read, "a/sys/auth/token/tune", Value::Null).await;
    assert_eq!((&tuning["max_lease_ttl"], &tuning["description"]), (&json!(3600), &json!("tuned")));
    for (namespace, is_limited) in [("a/", true), ("b/", false), ("", false)] {
        let token = token(&test, namespace).await;
        let renewed = test.call_as(&token, Update, "auth/token/renew-self", json!({ "increment": "2h" })).await.unwrap().auth.unwrap();
        assert_eq!(renewed.fields["lease_duration"] == 3600, is_limited, "{namespace}");
    }
}

#[tokio::test]
async fn a_reload_opens_only_the_engines_of_its_namespace_again() {
    let test = core().await;
    for namespace in ["a/", "b/"] {
        test.call(Update, &format!("{namespace}sys/mounts/transit"), json!({ "type": "transit" })).await.unwrap();
    }
    for data in [json!({ "mounts": "transit/" }), json!({ "plugin": "transit", "scope": "global" })] {
        let before = test.core.mounts().router().unwrap();
        assert!(test.data(Update, "a/sys/plugins/reload/backend", data).await["reload_id"].is_string());
        let after = test.core.mounts().router().unwrap();
        let is_reopened = |mounted: &&_| !before.all().any(|old| std::sync::Arc::ptr_eq(old, mounted));
        assert_eq!(after.all().filter(is_reopened).map(|mounted| mounted.mount.path.as_str()).collect::<Vec<_>>(), ["a/transit/"]);
    }
    refused(test.call(Update, "sys/plugins/reload/backend", json!({ "mounts": "nope" })).await, "cannot fetch mount entry");
}
