//! Coffer's own credentials: scheduled rotation, and identities without a key.

use super::*;
use coffer_sdk::external::oauth::GOOGLE_SCOPE;
use coffer_sdk::mount_identity::testing::{METADATA, provide};

#[tokio::test]
async fn the_key_rotates_on_a_schedule() {
    let mut harness = Harness::new(&KIND, &[]);
    let cloud = Cloud::serve(&harness.connector);
    let config = json!({ "credentials": cloud.lock().create_key(ROOT).1, "rotation_period": "1h" });
    harness.repeats_tasks = false;
    harness.call(Update, "config", config.clone()).await.unwrap();
    assert_eq!((harness.rotate_roots_after(3600).await, harness.rotate_roots_after(60).await), (1, 0));
    assert_eq!((harness.run_due_external_tasks().await.unwrap(), keys_of(&cloud, ROOT)), (1, vec!["key2".to_owned()]));
    harness.check_rotated_credential_is_kept("config", config).await;
    assert!(refused(&mut harness, "config", json!({ "credentials": "" })).await.contains("needs a stored key"));
}

#[tokio::test]
async fn a_mount_without_a_key_uses_its_federation_or_else_the_servers_identity() {
    let mut harness = Harness::new(&KIND, &[]);
    let (_cloud, account) = (Cloud::serve(&harness.connector), json!({ "service_account_email": EXISTING, "token_scopes": "a" }));
    provide(&mut harness, &KIND, format!("{ROOT} for {GOOGLE_SCOPE}").leak());
    harness.call(Update, "impersonated-account/a", account.clone()).await.unwrap();
    harness.call(Update, "config", json!({ "identity_token_audience": "other", "service_account_email": "coffer@ops" })).await.unwrap();
    assert!(refused(&mut harness, "impersonated-account/b", account.clone()).await.contains("invalid_target"));
    harness.connector.close(METADATA, 80);
    harness.call(Update, "config", json!({ "identity_token_audience": "https://pool" })).await.unwrap();
    harness.call(Update, "impersonated-account/b", account).await.unwrap();
}
