//! Tests of mounts that Vault has written.

use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair};

use super::acme_client::{Client, MOUNT};
use super::*;
use crate::vault_rows_tests::move_in;
use coffer_sdk::{EngineError, base64};

#[tokio::test]
async fn a_moved_acme_account_orders_and_revokes_without_a_new_binding() {
    let moved = move_in("pki-acme");
    assert_eq!((moved.report.carried["ACME accounts"], moved.report.carried["unused ACME bindings"]), (1, 1));
    let (mut harness, facts) = (moved.harness, moved.facts);
    write(&mut harness, "config/cluster", json!({ "path": MOUNT })).await;
    let mut client = Client::new(&mut harness, "acme").await;
    client.key = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &base64::decode(&text(&facts, "key")).unwrap()).unwrap();
    let account = client.ask(&mut harness, "new-account", json!({ "onlyReturnExisting": true })).await.is(200);
    assert_eq!(account["contact"], json!(["mailto:a@example.com"]));

    client.kid = Some(text(&facts, "account"));
    client.ask(&mut harness, "new-order", json!({ "identifiers": [{ "type": "dns", "value": "a.example.com" }] })).await.is(201);
    client.ask(&mut harness, "revoke-cert", json!({ "certificate": facts["certificate"] })).await.is(200);
    assert_eq!(harness.data(List, "eab", Value::Null).await["keys"], json!([facts["unused"]["id"]]));
}

#[tokio::test]
async fn an_issuer_whose_key_is_lost_refuses_to_sign_until_it_is_replaced() {
    let mut harness = move_in("pki-p224").harness;
    let request = json!({ "common_name": "a.example.com", "ttl": "1h" });
    let error = harness.call(Operation::Update, "issue/r", request.clone()).await.unwrap_err();
    assert!(matches!(&error, EngineError::Invalid(text) if text.contains("unable to use this issuer for signing")), "{error}");
    assert!(!raw(&mut harness, "ca/pem").await.is_empty());
    for path in ["issuer/small", "crl", "crl/rotate", "config/keys"] {
        assert!(!matches!(harness.call(Read, path, Value::Null).await, Err(EngineError::Internal(_))), "{path}");
    }
    write(&mut harness, "root/generate/internal", json!({ "common_name": "Root", "key_type": "ec", "issuer_name": "next" })).await;
    write(&mut harness, "issuer/next/issue/r", request).await;
}
