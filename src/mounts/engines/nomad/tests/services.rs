//! Tests with a real Nomad.

use super::*;

#[tokio::test]
async fn a_token_has_the_rights_of_its_role_until_its_lease_is_revoked() {
    let (mut harness, server) = mounted().await;
    let count = async |harness: &Harness| nomad(harness, ROOT, Method::GET, "acl/tokens", Value::Null).await.1.as_array().unwrap().len();
    harness.call(Update, "config/lease", json!({ "ttl": "1h" })).await.unwrap();
    harness.call(Update, "role/app", json!({ "policies": "reader" })).await.unwrap();
    let (token, lease) = leased(&mut harness, "app").await;
    assert_eq!((lease.ttl, lease.renewable), (Ttl(3600), true));
    let secret = token["secret_id"].as_str().unwrap().to_owned();
    let (_, created) = nomad(&harness, &secret, Method::GET, "acl/token/self", Value::Null).await;
    assert_eq!((&created["AccessorID"], &created["Policies"]), (&token["accessor_id"], &json!(["reader"])));
    assert_eq!(nomad(&harness, &secret, Method::GET, "jobs", Value::Null).await.0, 200);
    assert_eq!(nomad(&harness, &secret, Method::GET, "acl/tokens", Value::Null).await.0, 403);

    harness.call(Update, "role/admin", json!({ "type": "management", "global": true })).await.unwrap();
    let (admin, admin_lease) = leased(&mut harness, "admin").await;
    assert_eq!(nomad(&harness, admin["secret_id"].as_str().unwrap(), Method::GET, "acl/tokens", Value::Null).await.0, 200);
    // The task ran twice for each, and the first token of each is gone.
    assert_eq!(count(&harness).await, 3);
    harness.call(Delete, "role/app", Value::Null).await.unwrap();
    harness.revoke(&lease).await.unwrap();
    harness.revoke(&admin_lease).await.unwrap();
    assert_eq!(count(&harness).await, 1);

    harness.call(Update, "config/access", json!({ "address": "http://nomad.example:4646", "token": secret })).await.unwrap();
    let error = refused(&mut harness, "creds/admin", Value::Null).await;
    assert!(error.contains("returned 403: ") && !error.contains(&secret), "{error}");
    drop(server);
    assert!(!refused(&mut harness, "creds/admin", Value::Null).await.contains(&secret));
}

#[tokio::test]
async fn a_token_has_a_name_within_the_limit_and_is_revoked_after_a_rename() {
    let (mut harness, _server) = mounted().await;
    harness.call(Update, "config/access", json!({ "max_token_name_length": 25 })).await.unwrap();
    harness.call(Update, "config/access", json!({ "token": ROOT })).await.unwrap();
    assert_eq!(harness.data(Read, "config/access", Value::Null).await["max_token_name_length"], 25);
    harness.call(Update, "role/application", json!({ "policies": "reader" })).await.unwrap();
    let (token, lease) = leased(&mut harness, "application").await;
    let (path, secret) = (format!("acl/token/{}", token["accessor_id"].as_str().unwrap()), token["secret_id"].as_str().unwrap());
    let (_, mut stored) = nomad(&harness, ROOT, Method::GET, &path, Value::Null).await;
    assert!(stored["Name"].as_str().is_some_and(|name| name.len() == 25 && name.starts_with("vault-app")), "{}", stored["Name"]);

    stored["Name"] = json!("renamed");
    assert_eq!(nomad(&harness, ROOT, Method::POST, &path, stored).await.1["Name"], "renamed");
    assert_eq!(nomad(&harness, secret, Method::GET, "jobs", Value::Null).await.0, 200);
    harness.revoke(&lease).await.unwrap();
    assert_eq!((nomad(&harness, secret, Method::GET, "jobs", Value::Null).await.0, harness.rows()), (403, 2));
}

#[tokio::test]
async fn a_moved_mount_issues_and_revokes_tokens() {
    let (mut harness, _server) = mounted().await;
    harness.call(Delete, "config/access", Value::Null).await.unwrap();
    let rows = json!({
        "config/access": { "address": "http://nomad.example:4646", "token": ROOT, "max_token_name_length": 256, "ca_cert": "" },
        "config/lease": { "TTL": 600_000_000_000_i64, "MaxTTL": 0 },
        "role/app": { "policies": ["reader"], "type": "client", "global": false },
    });
    assert_eq!(migrate(&mut harness, &KIND, rows), [""; 0]);
    let (token, lease) = leased(&mut harness, "app").await;
    let status = async |harness: &Harness| nomad(harness, token["secret_id"].as_str().unwrap(), Method::GET, "jobs", Value::Null).await.0;
    assert_eq!((lease.ttl, status(&harness).await), (Ttl(600), 200));
    harness.revoke(&moved_lease(&KIND, "token", json!({ "accessor_id": token["accessor_id"] })).unwrap()).await.unwrap();
    assert_eq!(nomad(&harness, ROOT, Method::GET, "acl/tokens", Value::Null).await.1.as_array().unwrap().len(), 1);
}
