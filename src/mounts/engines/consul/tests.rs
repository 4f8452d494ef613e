//! Tests with a real Consul server.

mod services;

use std::sync::Arc;
use std::time::Duration;

use http::{HeaderName, HeaderValue, Method};
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::KIND;
use crate::test_backup::{migrate, moved_lease};
use coffer_sdk::Operation::{Delete, Read, Update};
use coffer_sdk::external::{ExternalRequest, TlsTrust, call, web};
use coffer_sdk::harness::Harness;
use coffer_sdk::{AlarmClock, Body, EngineError, LeaseSpec, PeriodicContext};
use coffer_testkit::consul::{Consul, ROOT};
use coffer_types::Ttl;

/// Sends a request to Consul. Returns status and response.
async fn consul(harness: &Harness, token: &str, method: Method, path: &str, body: Value) -> (u16, Value) {
    let headers = vec![(HeaderName::from_static("x-consul-token"), HeaderValue::from_str(token).unwrap())];
    let url = format!("http://consul.example:8500/v1/{path}");
    let request = ExternalRequest { method, url, headers, body: body.to_string().into(), ..ExternalRequest::default() };
    let response = call(harness.connector.as_ref(), request, &TlsTrust::default()).await.unwrap();
    (response.status, serde_json::from_slice(&response.body).unwrap_or_default())
}

/// Mounts the engine with a new server, which has the policy `read-shop`.
async fn mounted() -> (Harness, Consul) {
    let server = Consul::start();
    let mut harness = Harness::new(&KIND, &[]);
    harness.connector.forward("consul.example", 8500, server.port);
    let policy = json!({ "Name": "read-shop", "Rules": "key_prefix \"shop/\" { policy = \"read\" }" });
    while consul(&harness, ROOT, Method::PUT, "acl/policy", policy.clone()).await.0 != 200 {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    harness.call(Update, "config/access", json!({ "address": "consul.example:8500", "token": ROOT })).await.unwrap();
    (harness, server)
}

async fn leased(harness: &mut Harness, role: &str) -> (String, LeaseSpec) {
    let reply = harness.call(Read, &format!("creds/{role}"), Value::Null).await.unwrap();
    let Body::Leased(data, lease) = reply.body else { panic!("credentials have a lease") };
    (data["token"].as_str().unwrap().to_owned(), lease)
}

async fn refused(harness: &mut Harness, path: &str, data: Value) -> String {
    let operation = if data.is_null() { Read } else { Update };
    harness.call(operation, path, data).await.map(drop).unwrap_err().to_string()
}

/// Serves a Consul without bootstrapped ACLs, and returns the requests for tokens. `is_recent`: as version 1.15, not as 1.7.
fn stand_in(harness: &Harness, is_recent: bool) -> Arc<Mutex<Vec<(String, Value)>>> {
    let (requests, management) = (Arc::new(Mutex::new(Vec::new())), Mutex::new(Value::Null));
    let recorded = requests.clone();
    web::serve(&harness.connector, "consul.example", 8500, move |request| {
        let (mut management, body) = (management.lock(), serde_json::from_str::<Value>(&request.body).unwrap_or_default());
        match request.path.as_str() {
            "/v1/acl/bootstrap" if management.is_null() => {
                *management = if is_recent { body["BootstrapSecret"].clone() } else { json!(ROOT) }
            }
            "/v1/acl/bootstrap" => return (403, json!("ACL bootstrap no longer allowed")),
            _ if *management != request.headers["x-consul-token"].to_str().unwrap() => return (403, json!("ACL not found")),
            "/v1/acl/token/self" => {}
            path => recorded.lock().push((format!("{} {path}", request.method), body)),
        }
        (200, json!({ "SecretID": *management }))
    });
    requests
}

#[tokio::test]
async fn a_bootstrapped_mount_creates_and_deletes_tokens_in_the_namespace_of_their_role() {
    for is_recent in [true, false] {
        let mut harness = Harness::new(&KIND, &[]);
        let requests = stand_in(&harness, is_recent);
        harness.repeats_tasks = is_recent;
        for _ in 0..2 {
            harness.call(Update, "config/access", json!({ "address": "consul.example:8500" })).await.unwrap();
        }
        let role = json!({ "node_identities": "server-1:dc1", "consul_namespace": "team a", "partition": "p1" });
        harness.call(Update, "roles/app", role).await.unwrap();
        let (_, lease) = leased(&mut harness, "app").await;
        harness.call(Delete, "roles/app", Value::Null).await.unwrap();
        harness.revoke(&lease).await.unwrap();
        let requests = requests.lock();
        let ((created, token), (deleted, _)) = (&requests[0], requests.last().unwrap());
        assert_eq!(created, "PUT /v1/acl/token?ns=team%20a&partition=p1");
        assert_eq!(token["NodeIdentities"], json!([{ "NodeName": "server-1", "Datacenter": "dc1" }]));
        assert_eq!(*deleted, format!("DELETE /v1/acl/token/{}?ns=team%20a&partition=p1", token["AccessorID"].as_str().unwrap()));
    }
}

#[tokio::test]
async fn invalid_settings_are_rejected() {
    let mut harness = Harness::new(&KIND, &[]);
    for (path, data, part) in [
        ("config/access", json!({ "address": "http://me:hunter2@a", "token": "t" }), "without a user"),
        ("config/access", json!({ "address": "a", "scheme": "unix", "token": "t" }), "address must be"),
        ("config/access", json!({ "address": "a", "token": "t", "client_key": "k" }), "belong together"),
        ("roles/app", json!({}), "a role needs policies"),
        ("roles/app", json!({ "policy": "a2V5" }), "for Consul before 1.4"),
        ("roles/app", json!({ "token_type": "management" }), "for Consul before 1.4"),
        ("creds/app", Value::Null, "role \"app\" not found"),
    ] {
        let error = refused(&mut harness, path, data).await;
        assert!(error.contains(part) && !error.contains("hunter2"), "{error}");
    }
    assert_eq!(harness.rows(), 0);
    harness.call(Update, "roles/app", json!({ "consul_roles": "a" })).await.unwrap();
    assert!(refused(&mut harness, "creds/app", Value::Null).await.contains("write config/access first"));
    harness.call(Update, "config/access", json!({ "address": "a:8501", "scheme": "https", "token": "t" })).await.unwrap();
    assert_eq!(harness.data(Read, "config/access", Value::Null).await, json!({ "address": "a:8501", "scheme": "https" }));
}
