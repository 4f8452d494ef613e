//! Coffer's own credentials: rotation, and identities without a key.

use std::sync::mpsc;

use super::*;
use coffer_sdk::base64;
use coffer_sdk::external::web;
use coffer_sdk::mount_identity::testing::{METADATA, provide};

#[tokio::test]
async fn the_key_is_replaced_a_minute_after_its_successor_was_created() {
    let (mut harness, _) = cloud(json!({ "credentials": credentials(), "rotation_period": "1h" })).await;
    let (sender, requests) = mpsc::channel();
    web::serve(&harness.connector, "iam.example", 80, move |request| {
        sender.send(format!("{} {}", request.method, request.path.rsplit_once(".com/").unwrap().1)).unwrap();
        (200, json!({ "privateKeyData": base64::encode(credentials().replace("\"p\"", "\"q\"").as_bytes()) }))
    });
    harness.repeats_tasks = false;
    for (seconds, expected_request, key_id) in [(3600, "POST keys", "p"), (60, "DELETE keys/p", "q")] {
        assert_eq!(harness.rotate_roots_after(seconds).await + harness.run_due_external_tasks().await.unwrap(), 1);
        assert_eq!(requests.try_iter().last().unwrap(), expected_request);
        assert_eq!(harness.data(Read, "config", Value::Null).await["private_key_id"], key_id);
    }
    harness.check_rotated_credential_is_kept("config", json!({ "credentials": credentials(), "rotation_period": "2h" })).await;
}

#[tokio::test]
async fn accounts_are_read_without_a_key() {
    let (mut harness, signers) = cloud(json!({ "iam_alias": "unique_id" })).await;
    provide(&mut harness, &KIND, "at");
    harness.call(Update, "role/app", json!({ "type": "iam", "bound_service_accounts": EMAIL })).await.unwrap();
    let token = signers.account.sign(&own(&harness, &json!({})));
    assert_eq!(log_in(&mut harness, &token).await.unwrap().alias, "111");
    harness.connector.close(METADATA, 80);
    harness
        .call(Update, "config", json!({ "identity_token_audience": "https://pool", "service_account_email": "coffer@ops" }))
        .await
        .unwrap();
    assert_eq!(log_in(&mut harness, &token).await.unwrap().alias, "111");
}
