//! Service accounts have one borrower at a time, and a password of their own for each.

use serde_json::{Value, json};

use super::{ALICE, mounted, refused};
use coffer_sdk::Operation::{Delete, Read, Update};
use coffer_sdk::harness::Harness;
use coffer_sdk::{Body, EngineError, LeaseSpec, Reply};
use coffer_types::Ttl;

const BOB: &str = "cn=bob,ou=people,dc=x";

fn lent(reply: Reply) -> (String, String, LeaseSpec) {
    let Body::Leased(data, lease) = reply.body else { panic!("a loan has a lease") };
    (data["service_account_name"].as_str().unwrap().to_owned(), data["password"].as_str().unwrap().to_owned(), lease)
}

async fn check_out(harness: &mut Harness) -> (String, String, LeaseSpec) {
    lent(harness.call(Update, "library/ops/check-out", json!({})).await.unwrap())
}

async fn with_set(harness: &mut Harness, names: &str) {
    harness.call(Update, "library/ops", json!({ "service_account_names": names, "ttl": "1h" })).await.unwrap();
}

#[tokio::test]
async fn an_account_has_one_borrower_under_concurrent_requests() {
    let (mut harness, directory) = mounted().await;
    with_set(&mut harness, "alice,bob").await;
    let (first, reply) = harness.run(Update, "library/ops/check-out", json!({ "ttl": 60 })).await.unwrap();
    let (second, _) = harness.run(Update, "library/ops/check-out", json!({})).await.unwrap();
    assert!(harness.commit(first) && !harness.commit(second), "both would have got the same one");
    let (name, password, lease) = lent(reply);
    assert!(name == "alice" && directory.lets_in(ALICE, &password) && lease.ttl == Ttl(60) && lease.renewable);
    assert_eq!(check_out(&mut harness).await.0, "bob");
    assert!(refused(&mut harness, "library/ops/check-out", json!({})).await.contains("No service accounts available"));
    let status = harness.data(Read, "library/ops/status", Value::Null).await;
    assert_eq!(status["alice"], json!({ "available": false, "borrower_client_token": "token" }));
    let error = harness.call(Delete, "library/ops", Value::Null).await.map(drop).unwrap_err().to_string();
    assert!(error.contains("\"alice\" can't be deleted because it is currently checked out"), "{error}");
}

#[tokio::test]
async fn a_password_is_valid_until_the_account_is_checked_in() {
    let (mut harness, directory) = mounted().await;
    with_set(&mut harness, "alice").await;
    let (_, password, lease) = check_out(&mut harness).await;
    harness.renew(&lease, harness.now).await.unwrap();

    harness.caller.token_key = Some("other".to_owned());
    let named = json!({ "service_account_names": "alice" });
    assert!(refused(&mut harness, "library/ops/check-in", named.clone()).await.contains("wasn't checked out by the caller"));
    assert_eq!(harness.data(Update, "library/ops/check-in", json!({})).await, json!({ "check_ins": [] }));
    assert!(directory.lets_in(ALICE, &password));
    assert_eq!(harness.data(Update, "library/manage/ops/check-in", named).await, json!({ "check_ins": ["alice"] }));
    assert!(!directory.lets_in(ALICE, &password));

    // The lease of the loan before ends, or ends again: that is nothing to the next borrower.
    let (_, next, next_lease) = check_out(&mut harness).await;
    assert!(harness.renew(&lease, harness.now).await.unwrap_err().to_string().contains("alice is already checked in"));
    harness.revoke(&lease).await.unwrap();
    assert!(directory.lets_in(ALICE, &next));
    for _ in 0..2 {
        harness.revoke(&next_lease).await.unwrap();
        assert!(!directory.lets_in(ALICE, &next));
    }
    assert_eq!(harness.data(Read, "library/ops/status", Value::Null).await, json!({ "alice": { "available": true } }));
}

#[tokio::test]
async fn an_account_stays_checked_out_while_the_directory_is_unreachable() {
    let (mut harness, directory) = mounted().await;
    with_set(&mut harness, "alice").await;
    let (_, password, lease) = check_out(&mut harness).await;
    harness.connector.close("ldap.example", 389);
    assert!(matches!(harness.revoke(&lease).await, Err(EngineError::Unavailable(_))));
    assert!(matches!(harness.call(Update, "library/ops/check-in", json!({})).await, Err(EngineError::Unavailable(_))));
    assert!(refused(&mut harness, "library/ops/check-out", json!({})).await.contains("No service accounts available"));
    let served = directory.clone();
    harness.connector.listen("ldap.example", 389, move |stream| served.clone().serve(stream));
    assert_eq!(harness.data(Update, "library/ops/check-in", json!({})).await, json!({ "check_ins": ["alice"] }));
    assert!(!directory.lets_in(ALICE, &password));
}

#[tokio::test]
async fn accounts_can_be_added_to_a_set_and_removed() {
    let (mut harness, directory) = mounted().await;
    with_set(&mut harness, "alice").await;
    let rows = harness.rows();
    with_set(&mut harness, "bob").await;
    assert!(!directory.lets_in(BOB, "known") && harness.rows() == rows);
    let expected = json!({ "service_account_names": ["bob"], "ttl": 3600, "max_ttl": 86_400, "disable_check_in_enforcement": false });
    assert_eq!(harness.data(Read, "library/ops", Value::Null).await, expected);
    assert_eq!(check_out(&mut harness).await.0, "bob");
    assert!(refused(&mut harness, "library/ops", json!({ "service_account_names": "alice" })).await.contains("currently checked out"));
    harness.call(Update, "library/ops/check-in", json!({})).await.unwrap();
    harness.call(Delete, "library/ops", Value::Null).await.unwrap();
    assert_eq!(harness.rows(), 1, "the configuration");
}

#[tokio::test]
async fn a_secondary_forwards_check_outs_to_the_primary() {
    let (mut harness, _) = mounted().await;
    with_set(&mut harness, "alice").await;
    harness.caller.token_key = None;
    assert!(refused(&mut harness, "library/ops/check-out", json!({})).await.contains("checked out at the primary cluster only"));
}

#[tokio::test]
async fn a_set_cannot_include_the_account_of_the_mount() {
    let (mut harness, _directory) = mounted().await;
    harness.call(Update, "config", json!({ "binddn": ALICE, "bindpass": "known" })).await.unwrap();
    assert!(refused(&mut harness, "library/ops", json!({ "service_account_names": "bob,alice" })).await.contains("itself logs in with"));
}
