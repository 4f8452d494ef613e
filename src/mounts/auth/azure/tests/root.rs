//! Coffer's own credentials: rotation, and the identity of the server.

use std::sync::Arc;

use parking_lot::Mutex;

use super::*;
use coffer_sdk::external::web;
use coffer_sdk::mount_identity::testing::provide;

#[tokio::test]
async fn the_old_secret_is_removed_only_by_a_working_new_one() {
    let mut harness = tenant(&Signer::new("RS256", "k")).await;
    harness.call(Update, "config", json!({ "client_secret": "s", "rotation_period": "1h" })).await.unwrap();
    // Each secret is its own id, and its own access token.
    let secrets = Arc::new(Mutex::new(vec!["s".to_owned()]));
    let serve_logins = |harness: &Harness| {
        web::serve(&harness.connector, "login.example", 443, |request| {
            (200, json!({ "access_token": request.body.split('&').find_map(|pair| pair.strip_prefix("client_secret=")) }))
        });
    };
    let application = secrets.clone();
    web::serve(&harness.connector, "graph.microsoft.com", 443, move |request| {
        let mut secrets = application.lock();
        let next = format!("{}s", secrets.last().unwrap());
        match request.path.strip_prefix("/v1.0/applications(appId='app')").unwrap() {
            _ if !secrets.contains(&request.authorization.replace("Bearer ", "")) => return (401, Value::Null),
            "/addPassword" => secrets.push(next.clone()),
            "/removePassword" => secrets.retain(|id| !request.body.contains(&format!("{id:?}"))),
            _ => {}
        }
        (200, json!({ "secretText": next, "passwordCredentials": Vec::from_iter(secrets.iter().map(|id| json!({ "keyId": id }))) }))
    });
    serve_logins(&harness);
    assert_eq!((harness.rotate_roots_after(3600).await, harness.run_due_external_tasks().await.unwrap()), (1, 0));
    assert!(harness.call(Update, "rotate-root", Value::Null).await.unwrap_err().to_string().contains("not complete"));
    harness.connector.close("login.example", 443);
    harness.now = harness.now.plus(Ttl(60));
    harness.run_due_external_tasks().await.unwrap_err();
    assert_eq!(*secrets.lock(), ["s", "ss", "sss"]);
    serve_logins(&harness);
    harness.now = harness.now.plus(Ttl(600));
    assert_eq!(harness.run_due_external_tasks().await.unwrap(), 1);
    assert_eq!(*secrets.lock(), ["sss"]);
    harness.check_rotated_credential_is_kept("config", json!({ "client_secret": "s", "rotation_period": 0 })).await;
    harness.check_rotated_credential_is_kept("config", json!({ "client_secret": "s", "rotation_period": "1h" })).await;
    harness.call(Update, "rotate-root", Value::Null).await.unwrap();
}

#[tokio::test]
async fn resources_are_read_with_the_servers_identity() {
    let signer = Signer::new("RS256", "k");
    let mut harness = tenant(&signer).await;
    harness.call(Update, "config", json!({ "client_id": "", "client_secret": "" })).await.unwrap();
    harness.call(Update, "role/app", json!({ "bound_service_principal_ids": "o1", "bound_subscription_ids": SUBSCRIPTION })).await.unwrap();
    let token = signer.sign(&claims(&harness, &json!({})));
    let machine = json!({ "subscription_id": SUBSCRIPTION, "resource_group_name": "shop", "vm_name": "web" });
    log_in(&mut harness, &token, machine.clone()).await.unwrap_err();
    provide(&mut harness, &KIND, "at");
    log_in(&mut harness, &token, machine).await.unwrap();
}
