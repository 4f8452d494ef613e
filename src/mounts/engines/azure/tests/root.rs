//! Coffer's own credentials: scheduled rotation, and identities without a secret.

use super::*;
use coffer_sdk::external::web;
use coffer_sdk::mount_identity::testing::{METADATA, provide};

#[tokio::test]
async fn the_password_rotates_before_it_expires() {
    let (mut harness, tenant) = mounted().await;
    assert!(refused(&mut harness, "config", json!({ "rotation_schedule": "0 0 1 1 *" })).await.contains("root_password_ttl"));
    let reply = harness.call(Update, "config", json!({ "rotation_period": 10 })).await.unwrap();
    assert!(reply.warnings[0].contains("at most every 180 seconds"));
    assert_eq!((harness.rotate_roots_after(10).await, harness.rotate_roots_after(179).await), (1, 0));
    assert_eq!(harness.run_due_external_tasks().await.unwrap(), 1);
    assert!(tenant.lock().log_in("coffer-client", "first").is_none());
    harness.check_rotated_credential_is_kept("config", json!({ "client_secret": "first", "rotation_period": 10 })).await;
    assert_eq!(harness.rotate_roots_after(1).await, 1);
}

#[tokio::test]
async fn a_mount_without_a_secret_uses_its_federation_or_else_the_servers_identity() {
    const TOKEN: &str = "for-https://management.azure.com/.default";
    let ((mut harness, _tenant), role) = (mounted().await, json!({ "azure_roles": [reader("/subscriptions/sub")] }));
    provide(&mut harness, &KIND, TOKEN);
    let federation = json!({ "identity_token_audience": "api://AzureADTokenExchange", "identity_token_ttl": 600 });
    assert!(refused(&mut harness, "config", federation.clone()).await.contains("only one of"));
    harness.call(Update, "config", json!({ "client_secret": "" })).await.unwrap();
    harness.call(Update, "roles/a", role.clone()).await.unwrap();
    assert!(refused(&mut harness, "rotate-root", json!({})).await.contains("no client_secret"));
    harness.connector.close(METADATA, 80);
    assert!(matches!(harness.run(Read, "creds/a", Value::Null).await, Err(coffer_sdk::EngineError::Invalid(_))));
    web::serve(&harness.connector, "login.microsoftonline.com", 443, |request| {
        (if request.body.contains("&client_assertion=jwt-600&") { 200 } else { 401 }, json!({ "access_token": TOKEN }))
    });
    harness.call(Update, "config", federation).await.unwrap();
    harness.call(Update, "roles/b", role).await.unwrap();
}
