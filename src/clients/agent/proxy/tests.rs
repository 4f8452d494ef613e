//! Tests of which responses are cached.

use std::time::{Duration, Instant};

use bytes::Bytes;
use http::{HeaderMap, Method};
use serde_json::{Value, json};

use super::cache::{self, Cache, EvictionSelector};
use super::{NAMESPACE_HEADER, NamespacePrefix, ProxyRequest, agent_api};
use coffer_cli::ProxiedResponse;
use coffer_types::Secret;

fn proxy_request(method: &str, path: &str, token: &str, body: &str) -> ProxyRequest {
    let mut headers = HeaderMap::new();
    headers.insert("x-vault-token", token.parse().unwrap());
    headers.insert("host", "a".parse().unwrap());
    ProxyRequest::new(Method::from_bytes(method.as_bytes()).unwrap(), format!("/v1/{path}"), &headers, Bytes::from(body.to_owned()))
}

fn said(body: &Value) -> ProxiedResponse {
    ProxiedResponse { status: 200, headers: Vec::new(), body: body.to_string().into_bytes() }
}

fn lease(id: &str) -> Value {
    json!({"lease_id": id, "lease_duration": 3600, "renewable": true, "data": {}, "auth": null, "wrap_info": null})
}

fn login(token: &str, is_orphan: bool) -> Value {
    json!({"lease_id": "", "auth": {"client_token": token, "accessor": format!("a-{token}"), "orphan": is_orphan, "lease_duration": 60, "renewable": true}})
}

/// Returns whether the cache has a response to the same request afterwards.
fn keeps(cache: &Cache, proxy_request: &ProxyRequest, response: &Value) -> bool {
    let own = Secret::new("own".to_owned());
    cache.keep(cache::key(proxy_request), proxy_request, &said(response), Some(&own));
    cache.find(&cache::key(proxy_request)).is_some()
}

#[test]
fn only_responses_with_a_lease_or_token_are_cached() {
    for (request, response, expected) in [
        (proxy_request("GET", "database/creds/app", "own", ""), lease("database/creds/app/1"), true),
        (proxy_request("GET", "database/creds/app", "stranger", ""), lease("database/creds/app/1"), false),
        (proxy_request("GET", "secret/data/app", "own", ""), json!({"lease_id": "", "data": {"data": {}}}), false),
        (proxy_request("POST", "auth/approle/login", "", "{}"), login("t", true), true),
        (proxy_request("POST", "auth/approle/login", "", "{}"), json!({"auth": {"client_token": "t", "orphan": true}}), false),
        (proxy_request("POST", "auth/token/create", "own", "{}"), login("t", false), true),
        (proxy_request("POST", "auth/token/create", "stranger", "{}"), login("t", false), false),
        (proxy_request("POST", "auth/token/renew-self", "own", "{}"), login("own", true), false),
        (proxy_request("POST", "sys/wrapping/unwrap", "own", "{}"), lease("x"), false),
        (proxy_request("POST", "org/app/sys/wrapping/unwrap", "own", "{}"), lease("x"), false),
        (proxy_request("POST", "org/auth/token/renew-self", "own", "{}"), login("own", true), false),
        (proxy_request("POST", "org/auth/approle/login", "", "{}"), login("t", true), true),
        (proxy_request("GET", "database/creds/app", "own", ""), json!({"lease_id": "", "wrap_info": {"token": "w"}, "auth": null}), false),
    ] {
        assert_eq!(keeps(&Cache::default(), &request, &response), expected, "{request:?}");
    }
}

#[tokio::test]
async fn equal_requests_wait_for_the_first() {
    let cache = std::sync::Arc::new(Cache::default());
    let request = proxy_request("GET", "db/creds/a", "own", "");
    let key = cache::key(&request);
    let first = cache.join_single_flight(key).await;
    assert!(first.is_some() && cache.join_single_flight([0; 32]).await.is_some(), "others go ahead");
    let other = cache.clone();
    let waiting = tokio::spawn(async move { (other.join_single_flight(key).await.is_none(), other.find(&key).is_some()) });
    tokio::task::yield_now().await;
    assert!(!waiting.is_finished() && keeps(&cache, &request, &lease("db/creds/a/1")));
    drop(first);
    assert_eq!(waiting.await.unwrap(), (true, true));
    assert!(cache.join_single_flight(key).await.is_some());
}

#[test]
fn requests_with_different_tokens_are_cached_separately() {
    let cache = Cache::default();
    assert!(keeps(&cache, &proxy_request("GET", "db/creds/a", "own", ""), &lease("db/creds/a/1")));
    assert!(cache.find(&cache::key(&proxy_request("GET", "db/creds/a", "other", ""))).is_none());
    assert!(cache.find(&cache::key(&proxy_request("GET", "db/creds/a", "own", "x"))).is_none());
}

/// A token of the agent's, a child of it, and what the child got.
fn family() -> Cache {
    let cache = Cache::default();
    assert!(keeps(&cache, &proxy_request("GET", "db/creds/own", "own", ""), &lease("db/creds/own/1")));
    assert!(keeps(&cache, &proxy_request("POST", "auth/token/create", "own", "{}"), &login("child", false)));
    assert!(keeps(&cache, &proxy_request("GET", "db/creds/child", "child", ""), &lease("db/creds/child/1")));
    cache
}

#[test]
fn a_revocation_evicts_all_dependent_responses() {
    for (request, forgotten) in [
        (proxy_request("POST", "auth/token/revoke", "own", r#"{"token": "child"}"#), 2),
        (proxy_request("POST", "auth/token/revoke-accessor", "own", r#"{"accessor": "a-child"}"#), 2),
        (proxy_request("POST", "auth/token/revoke-self", "own", ""), 3),
        (proxy_request("POST", "org/auth/token/revoke-self", "own", ""), 3),
        (proxy_request("PUT", "sys/leases/revoke", "own", r#"{"lease_id": "db/creds/own/1"}"#), 1),
        (proxy_request("PUT", "sys/leases/revoke-prefix/db/creds", "own", ""), 2),
        (proxy_request("GET", "auth/token/lookup-self", "own", ""), 0),
    ] {
        let cache = family();
        cache.evict_ended_by(&request, 403);
        assert_eq!(cache.forget(&EvictionSelector::Path("none".into(), String::new())), 0);
        cache.evict_ended_by(&request, 204);
        assert_eq!(cache.forget(&EvictionSelector::All), 3 - forgotten, "{request:?}");
    }
}

#[test]
fn clearing_the_cache_requires_a_valid_selection() {
    for (body, expected) in [
        (r#"{"type": "all"}"#, Ok(3)),
        (r#"{"type": "token", "value": "child"}"#, Ok(2)),
        (r#"{"type": "lease", "value": "db/"}"#, Ok(2)),
        (r#"{"type": "request_path", "value": "/v1/db/creds/own"}"#, Ok(1)),
        (r#"{"type": "request_path", "value": "/v1/db", "namespace": "a"}"#, Ok(0)),
        (r#"{"type": "token"}"#, Err("no value given".to_owned())),
        (r#"{"type": "frob", "value": "x"}"#, Err("invalid type \"frob\": all, token, token_accessor, lease or request_path".to_owned())),
    ] {
        assert_eq!(agent_api::choice(body.as_bytes()).map(|choice| family().forget(&choice)), expected, "{body}");
    }
}

#[test]
fn renewed_leases_stay_cached_and_others_are_evicted() {
    let cache = family();
    assert!(cache.due(Instant::now()).is_empty());
    let first = cache.due(Instant::now() + Duration::from_secs(50));
    assert_eq!(first.iter().map(|renewal| renewal.call.path.as_str()).collect::<Vec<_>>(), ["auth/token/renew-self"]);
    let all = cache.due(Instant::now() + Duration::from_secs(3000));
    assert_eq!(all.len(), 3);
    cache.renewed(&first[0].key, Some((60, true)));
    assert_eq!(cache.due(Instant::now() + Duration::from_secs(30)).len(), 0);
    cache.renewed(&first[0].key, Some((5, true)));
    assert!(cache.due(Instant::now() + Duration::from_secs(10)).is_empty(), "its longest time was near: it is forgotten");
    cache.renewed(&all[0].key, None);
    assert!(cache.forget(&EvictionSelector::All) <= 2);
}

#[test]
fn the_configured_namespace_precedes_that_of_the_client() {
    let cases: [(Option<&str>, &[&str], &[&str]); 5] = [
        (Some("org"), &[], &["org"]),
        (Some("org"), &["/app/"], &["org/app"]),
        (Some("org"), &["app", "other"], &["org/app"]),
        (None, &["app/"], &["app/"]),
        (None, &[], &[]),
    ];
    for (prefix, sent, expected) in cases {
        let mut request = proxy_request("GET", "kv/a", "own", "");
        request.headers.extend(sent.iter().map(|namespace| (NAMESPACE_HEADER.to_owned(), (*namespace).to_owned())));
        let headers = NamespacePrefix(prefix.map(str::to_owned)).headers(&request);
        assert_eq!(headers.into_iter().map(|(_, value)| value).collect::<Vec<_>>(), expected);
    }
}

#[test]
fn a_lease_is_renewed_in_the_namespace_of_its_request() {
    let (cache, mut request) = (Cache::default(), proxy_request("GET", "db/creds/a", "own", ""));
    request.headers.push((NAMESPACE_HEADER.to_owned(), "app/".to_owned()));
    assert!(keeps(&cache, &request, &lease("db/creds/a/1")));
    assert_eq!(cache.due(Instant::now() + Duration::from_secs(3000))[0].namespace, "app");
}
