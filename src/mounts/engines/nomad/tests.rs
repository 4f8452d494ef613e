//! Tests with a real Nomad server.

mod services;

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
