//! Cached tokens, and a tenant that is overloaded or slow to replicate.

use std::time::{Duration, Instant};

use super::tenant::Fault;
use super::*;
use coffer_sdk::EngineError;

const TOKEN: &str = "/oauth2/v2.0/token";
const PRINCIPAL: &str = "POST /v1.0/servicePrincipals";
const ASSIGNMENT: &str = "PUT /a/providers";

async fn with_role() -> (Harness, Arc<Mutex<Tenant>>) {
    let (mut harness, tenant) = mounted().await;
    harness.repeats_tasks = false;
    harness.call(Update, "roles/app", json!({ "azure_roles": [reader("/a")] })).await.unwrap();
    (harness, tenant)
}

fn requests(tenant: &Mutex<Tenant>, part: &str) -> usize {
    tenant.lock().requests.iter().filter(|request| request.contains(part)).count()
}

#[tokio::test]
async fn a_token_is_cached_until_it_expires_or_is_rejected_or_the_credentials_change() {
    let (mut harness, tenant) = mounted().await;
    harness.call(Update, "roles/app", json!({ "application_object_id": "existing" })).await.unwrap();
    for _ in 0..5 {
        leased(&mut harness, "app").await;
    }
    assert_eq!(requests(&tenant, TOKEN), 1);
    harness.now = harness.now.plus(Ttl(3300));
    leased(&mut harness, "app").await;
    assert_eq!(requests(&tenant, TOKEN), 2);
    tenant.lock().faults.push(Fault { request: "addPassword", status: 401, code: "Revoked", retry_after: None });
    assert!(refused(&mut harness, "creds/app", Value::Null).await.contains("Revoked"));
    leased(&mut harness, "app").await;
    assert_eq!(requests(&tenant, TOKEN), 3);
    harness.call(Update, "config", json!({ "client_secret": "wrong" })).await.unwrap();
    assert!(refused(&mut harness, "creds/app", Value::Null).await.contains("invalid_client"));
}

#[tokio::test]
async fn an_overloaded_tenant_gets_one_more_request_after_the_delay_that_it_names() {
    let (mut harness, tenant) = with_role().await;
    let throttled = Fault { request: "addPassword", status: 429, code: "TooManyRequests", retry_after: Some(2) };
    tenant.lock().faults = vec![Fault { request: ASSIGNMENT, status: 503, code: "Unavailable", retry_after: None }, throttled.clone()];
    let began = Instant::now();
    leased(&mut harness, "app").await;
    assert!(began.elapsed() >= Duration::from_secs(2));
    assert_eq!((requests(&tenant, ASSIGNMENT), requests(&tenant, "addPassword")), (2, 2));

    tenant.lock().faults = vec![Fault { retry_after: Some(600), ..throttled }];
    assert!(matches!(harness.call(Read, "creds/app", Value::Null).await, Err(EngineError::Unavailable(_))));
    assert_eq!(requests(&tenant, "addPassword"), 3);
}

#[tokio::test]
async fn a_delay_of_replication_is_waited_for_and_is_no_error_of_the_client() {
    let (mut harness, tenant) = with_role().await;
    for (request, status, code) in
        [(PRINCIPAL, 400, "BadRequest"), (ASSIGNMENT, 400, "PrincipalNotFound"), ("addPassword", 404, "NotFound")]
    {
        tenant.lock().faults = vec![Fault { request, status, code, retry_after: Some(81) }];
        let error = harness.call(Read, "creds/app", Value::Null).await.unwrap_err();
        assert!(matches!(error, EngineError::Unavailable(_)), "{request}: {error:?}");
    }
    // Longer than the deadline of other retries.
    tenant.lock().faults = vec![Fault { request: PRINCIPAL, status: 400, code: "BadRequest", retry_after: Some(27) }];
    let (client_id, secret, _) = leased(&mut harness, "app").await;
    assert!(tenant.lock().log_in(&client_id, &secret).is_some());
}
