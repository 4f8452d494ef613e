//! Writes with `If-Match` and `If-None-Match`.

use futures::future::join_all;

use super::removals::with_all_engines;
use super::*;
use crate::base::Response;
use coffer_sdk::Operation::{Delete, Read, Update};
use coffer_sdk::conformance::example_path;
use coffer_types::condition::{ETAG, IF_MATCH, IF_NONE_MATCH, WANTS_ETAG};

async fn call(test: &TestCore, header: (&str, &str), operation: Operation, path: &str, data: Value) -> Result<Response, RequestError> {
    let mut request = test.request(operation, path, data);
    request.headers.insert(header.0.to_owned(), vec![header.1.to_owned()]);
    test.core.serve(request).await
}

async fn etag(test: &TestCore, path: &str) -> String {
    let response = call(test, (WANTS_ETAG, "true"), Read, path, Value::Null).await.unwrap();
    response.headers.into_iter().find(|(name, _)| *name == ETAG).unwrap_or_else(|| panic!("{path} has no tag")).1
}

#[tokio::test]
async fn a_write_runs_only_in_the_state_that_it_expects() {
    let test = with_all_engines().await;
    test.call(Update, "sys/mounts/kv2", json!({ "type": "kv-v2" })).await.unwrap();
    for (path, data) in [
        ("kv/a", json!({ "a": "1" })),
        ("kv2/data/a", json!({ "data": { "a": "1" } })),
        ("kv2/metadata/b", json!({ "max_versions": 3 })),
        ("auth/userpass/users/ann", json!({ "password": "p" })),
        ("auth/approle/role/r", json!({ "token_ttl": 5 })),
        ("auth/token/roles/r", json!({ "orphan": true })),
        ("pki/roles/r", json!({ "ttl": 5 })),
        ("pki/config/urls", json!({ "ocsp_servers": ["http://a.example"] })),
        ("totp/keys/k", json!({ "generate": true, "issuer": "i", "account_name": "a" })),
        ("sys/policies/acl/p", json!({ "policy": "path \"a\" { capabilities = [\"deny\"] }" })),
        ("sys/quotas/lease-count/q", json!({ "max_leases": 500 })),
        ("identity/entity/name/e", json!({ "policies": ["p"] })),
        ("identity/group/name/g", json!({ "policies": ["p"] })),
    ] {
        let write = async |header| call(&test, header, Update, path, data.clone()).await.map(drop);
        refused(write((IF_MATCH, "*")).await, "doesn't exist");
        write((IF_NONE_MATCH, "*")).await.expect(path);
        refused(write((IF_NONE_MATCH, "*")).await, "already exists");

        let tag = etag(&test, path).await;
        assert_eq!(etag(&test, path).await, tag, "{path}");
        call(&test, (IF_MATCH, &tag), Update, path, data.clone()).await.expect(path);
        refused(call(&test, (IF_MATCH, &tag), Update, path, data.clone()).await, "was changed");
    }
    let tag = etag(&test, "kv/a").await;
    refused(call(&test, (IF_MATCH, "a.b"), Delete, "kv/a", Value::Null).await, "was changed");
    call(&test, (IF_MATCH, &tag), Delete, "kv/a", Value::Null).await.unwrap();
    refused(call(&test, (IF_MATCH, &tag), Update, "kv/a", json!({ "a": "2" })).await, "doesn't exist");
}

#[tokio::test]
async fn a_tag_does_not_depend_on_caches() {
    let test = with_all_engines().await;
    test.call(Update, "transit/keys/k", json!({})).await.unwrap();
    let tag = etag(&test, "transit/keys/k").await;
    test.call(Update, "transit/encrypt/k", json!({ "plaintext": "YQ==" })).await.unwrap();
    assert_eq!(etag(&test, "transit/keys/k").await, tag);
}

#[tokio::test]
async fn one_of_several_concurrent_writes_succeeds() {
    let test = with_all_engines().await;
    let successes = async |header: (&str, &str)| {
        let writes = (0..8).map(|number| call(&test, header, Update, "kv/a", json!({ "a": number })));
        join_all(writes).await.iter().filter(|result| result.is_ok()).count()
    };
    assert_eq!(successes((IF_NONE_MATCH, "*")).await, 1);
    let tag = etag(&test, "kv/a").await;
    assert_eq!(successes((IF_MATCH, &tag)).await, 1);
}

#[tokio::test]
async fn no_endpoint_ignores_a_condition() {
    let test = with_all_engines().await;
    let mut checked = 0;
    for mounted in test.core.mounts().router().unwrap().all() {
        for route in test.core.endpoints.routes(&mounted.opened) {
            let path = format!("{}{}", mounted.mount.path, example_path(route.pattern));
            for operation in route.operations.iter().filter(|operation| operation.is_write()) {
                let error = call(&test, (IF_MATCH, "a.b"), *operation, &path, json!({})).await.expect_err(&path);
                checked += usize::from(matches!(error, RequestError::Engine(EngineError::FailedCondition(_))));
            }
        }
    }
    assert!(checked > 150, "{checked}");
    refused(call(&test, (IF_MATCH, "*"), Update, "transit/encrypt/k", json!({ "plaintext": "YQ==" })).await, "can't check");
    refused(call(&test, (IF_MATCH, "*"), Read, "kv/a", Value::Null).await, "can't check");
    refused(call(&test, (IF_NONE_MATCH, "\"a\""), Update, "kv/a", json!({ "a": "1" })).await, "one condition");
}
