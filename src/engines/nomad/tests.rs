//! Tests with a real Nomad server.

use std::time::Duration;

use http::{HeaderName, HeaderValue, Method};
use serde_json::{Value, json};

use super::KIND;
use crate::test_backup::{migrate, moved_lease};
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::external::{ExternalRequest, TlsTrust, call};
use coffer_sdk::harness::Harness;
use coffer_sdk::{Body, LeaseSpec};
use coffer_testkit::nomad::Nomad;
use coffer_types::Ttl;

/// Token with all rights.
const ROOT: &str = "5b1e2f0a-0000-4000-8000-000000000001";

/// Sends a request to Nomad. Returns status and response.
async fn nomad(harness: &Harness, token: &str, method: Method, path: &str, body: Value) -> (u16, Value) {
    let headers = vec![(HeaderName::from_static("x-nomad-token"), HeaderValue::from_str(token).unwrap())];
    let url = format!("http://nomad.example:4646/v1/{path}");
    let request = ExternalRequest { method, url, headers, body: body.to_string().into(), ..ExternalRequest::default() };
    let response = call(harness.connector.as_ref(), request, &TlsTrust::default()).await.unwrap();
    (response.status, serde_json::from_slice(&response.body).unwrap_or_default())
}

/// Mounts the engine with a new server, which has the policy `reader`.
async fn mounted() -> (Harness, Nomad) {
    let server = Nomad::start();
    let mut harness = Harness::new(&KIND, &[]);
    harness.connector.forward("nomad.example", 4646, server.port);
    while nomad(&harness, "", Method::POST, "acl/bootstrap", json!({ "BootstrapSecret": ROOT })).await.0 != 200 {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let policy = json!({ "Name": "reader", "Rules": "namespace \"default\" { policy = \"read\" }" });
    assert_eq!(nomad(&harness, ROOT, Method::POST, "acl/policy/reader", policy).await.0, 200);
    harness.call(Update, "config/access", json!({ "address": "http://nomad.example:4646", "token": ROOT })).await.unwrap();
    (harness, server)
}

async fn leased(harness: &mut Harness, role: &str) -> (Value, LeaseSpec) {
    let reply = harness.call(Read, &format!("creds/{role}"), Value::Null).await.unwrap();
    let Body::Leased(data, lease) = reply.body else { panic!("credentials have a lease") };
    (Value::Object(data), lease)
}

async fn refused(harness: &mut Harness, path: &str, data: Value) -> String {
    let operation = if data.is_null() { Read } else { Update };
    harness.call(operation, path, data).await.map(drop).unwrap_err().to_string()
}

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
async fn invalid_settings_are_rejected() {
    let mut harness = Harness::new(&KIND, &[]);
    for (path, data, part) in [
        ("config/access", json!({ "token": "t" }), "missing address"),
        ("config/access", json!({ "address": "nomad.example:4646", "token": "t" }), "address must be"),
        ("config/access", json!({ "address": "http://a", "token": "t", "max_token_name_length": 15 }), "at least 16"),
        ("role/app", json!({}), "policies cannot be empty when using client tokens"),
        ("role/app", json!({ "type": "management", "policies": "a" }), "policies should be empty when using management tokens"),
        ("role/app", json!({ "type": "other" }), "type must be \"client\" or \"management\""),
        ("creds/app", Value::Null, "role \"app\" not found"),
    ] {
        let error = refused(&mut harness, path, data).await;
        assert!(error.contains(part), "{error}");
    }
    assert_eq!(harness.rows(), 0);
    harness.call(Update, "role/app", json!({ "policies": "a,b" })).await.unwrap();
    let role = json!({ "type": "client", "policies": ["a", "b"], "global": false });
    assert_eq!(
        (harness.data(Read, "role/app", Value::Null).await, harness.data(List, "role", Value::Null).await),
        (role, json!({ "keys": ["app"] }))
    );
    assert!(refused(&mut harness, "creds/app", Value::Null).await.contains("write config/access first"));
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
