//! The engine with a stand-in for the API of a cluster that keeps what is made there.

mod services;

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::{Value, json};

use super::KIND;
use coffer_sdk::Operation::{Delete, Read, Update};
use coffer_sdk::external::web;
use coffer_sdk::harness::Harness;
use coffer_sdk::{Body, LeaseSpec};
use coffer_types::Ttl;

/// Objects by their path.
type Cluster = Arc<Mutex<BTreeMap<String, Value>>>;

const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";

async fn cluster() -> (Harness, Cluster) {
    let (mut harness, cluster) = (Harness::new(&KIND, &[]), Cluster::default());
    cluster.lock().insert("/api/v1/namespaces/shop".to_owned(), json!({ "metadata": { "labels": { "env": "prod" } } }));
    cluster.lock().insert("/api/v1/namespaces/shop/serviceaccounts/web".to_owned(), json!({}));
    let known = cluster.clone();
    web::serve(&harness.connector, "k8s.example", 6443, move |requested| {
        let status = |code: u16, message: &str| (code, json!({ "kind": "Status", "message": message }));
        if requested.authorization != "Bearer reviewer" {
            return status(401, "Unauthorized");
        }
        let (mut known, body) = (known.lock(), serde_json::from_str::<Value>(&requested.body).unwrap_or_default());
        match (requested.method.as_str(), requested.path.strip_suffix("/token")) {
            ("POST", Some(account)) if known.contains_key(account) => {
                let seconds = body["spec"]["expirationSeconds"].as_u64().unwrap();
                // This cluster gives no token for longer than an hour.
                let end = if seconds > 3600 { "2026-01-01T01:00:00Z" } else { "2026-01-01T00:10:00Z" };
                (201, json!({ "status": { "token": format!("of {account}"), "expirationTimestamp": end } }))
            }
            ("POST", None) => match known.insert(format!("{}/{}", requested.path, body["metadata"]["name"].as_str().unwrap()), body) {
                None => (201, json!({})),
                Some(_) => status(409, "already exists"),
            },
            ("DELETE", None) => known.remove(&requested.path).map_or_else(|| status(404, "not found"), |_| (200, json!({}))),
            ("GET", None) => known.get(&requested.path).map_or_else(|| status(404, "not found"), |result| (200, result.clone())),
            _ => status(404, "serviceaccounts \"none\" not found"),
        }
    });
    let config = json!({ "kubernetes_host": "https://k8s.example:6443", "kubernetes_ca_cert": "PEM", "service_account_jwt": "reviewer" });
    harness.call(Update, "config", config).await.unwrap();
    (harness, cluster)
}

async fn leased(harness: &mut Harness, role: &str, data: Value) -> (Value, LeaseSpec) {
    match harness.call(Update, &format!("creds/{role}"), data).await.unwrap().body {
        Body::Leased(data, lease) => (Value::Object(data), lease),
        other => panic!("expected a lease, got {other:?}"),
    }
}

async fn refused(harness: &mut Harness, path: &str, data: Value) -> String {
    harness.call(Update, path, data).await.unwrap_err().to_string()
}

#[tokio::test]
async fn an_existing_account_gets_tokens() {
    let (mut harness, cluster) = cluster().await;
    let role = json!({ "allowed_kubernetes_namespaces": ["shop"], "service_account_name": "web", "token_default_ttl": "10m" });
    harness.call(Update, "roles/Web", role).await.unwrap();
    let (data, lease) = leased(&mut harness, "web", json!({ "kubernetes_namespace": "shop" })).await;
    let account = "/api/v1/namespaces/shop/serviceaccounts/web";
    let expected =
        json!({ "service_account_name": "web", "service_account_namespace": "shop", "service_account_token": format!("of {account}") });
    assert_eq!((data, lease.ttl, lease.renewable), (expected, Ttl(600), false));
    let (_, lease) = leased(&mut harness, "web", json!({ "ttl": "5h" })).await;
    assert_eq!(lease.ttl, Ttl(3600), "as long as the token");
    harness.revoke(&lease).await.unwrap();
    assert!(cluster.lock().contains_key(account), "it is not ours");
}

#[tokio::test]
async fn a_created_account_is_removed_with_its_lease() {
    let (mut harness, cluster) = cluster().await;
    let before = cluster.lock().len();
    let rules = "rules:\n- apiGroups: ['']\n  resources: [pods]\n  verbs: [list]\n";
    let role = json!({ "allowed_kubernetes_namespace_selector": "matchLabels: {env: prod}", "generated_role_rules": rules,
        "kubernetes_role_type": "clusterrole", "extra_labels": { "team": "web" } });
    harness.call(Update, "roles/list", role).await.unwrap();
    let target = json!({ "kubernetes_namespace": "shop", "cluster_role_binding": true });
    let (data, lease) = leased(&mut harness, "list", target.clone()).await;
    let name = data["service_account_name"].as_str().unwrap().to_owned();
    assert_eq!(data["service_account_token"], format!("of /api/v1/namespaces/shop/serviceaccounts/{name}"));
    let binding = cluster.lock()[&format!("{RBAC}/clusterrolebindings/{name}")].clone();
    assert_eq!((&binding["roleRef"]["name"], &binding["subjects"][0]["namespace"]), (&json!(name), &json!("shop")));
    assert_eq!(binding["metadata"]["labels"], json!({ "app.kubernetes.io/managed-by": "coffer", "team": "web" }));
    assert_eq!(cluster.lock()[&format!("{RBAC}/clusterroles/{name}")]["rules"][0]["verbs"], json!(["list"]));
    for _ in 0..2 {
        harness.revoke(&lease).await.unwrap();
        assert_eq!(cluster.lock().len(), before, "nothing is left of it");
    }

    // An attempt whose result is lost is followed by another.
    let intent = harness.run(Update, "creds/list", target).await.unwrap().1.intent.unwrap();
    for _ in 0..2 {
        assert!(harness.run_external_task(&intent).await.unwrap()["service_account_token"].is_string());
    }
    assert_eq!(cluster.lock().len(), before + 3);
}

#[tokio::test]
async fn invalid_input_is_rejected_with_the_reason() {
    let (mut harness, _) = cluster().await;
    let known = json!({ "allowed_kubernetes_namespaces": "shop", "kubernetes_role_name": "view" });
    harness.call(Update, "roles/a", known).await.unwrap();
    for (path, data, part) in [
        ("config", json!({ "kubernetes_host": "k8s" }), "must be a URL"),
        ("config", json!({ "disable_local_ca_jwt": true, "service_account_jwt": null }), "must be given"),
        ("roles/b", json!({ "service_account_name": "web" }), "one (at least) of allowed_kubernetes_namespaces"),
        ("roles/b", json!({ "allowed_kubernetes_namespaces": "*" }), "one (and only one) of service_account_name"),
        ("roles/a", json!({ "service_account_name": "web" }), "one (and only one) of service_account_name"),
        ("roles/a", json!({ "kubernetes_role_name": "../secrets" }), "names that Kubernetes gives"),
        ("roles/a", json!({ "kubernetes_role_type": "x" }), "must be either 'Role' or 'ClusterRole'"),
        ("roles/a", json!({ "token_default_ttl": "2h", "token_max_ttl": "1h" }), "token_default_ttl 2h0m0s cannot be greater"),
        ("roles/a", json!({ "allowed_kubernetes_namespace_selector": "x" }), "LabelSelector object"),
        ("roles/b", json!({ "allowed_kubernetes_namespaces": "*", "generated_role_rules": "rules: []" }), "rbac/v1/Policy object"),
        ("roles/a", json!({ "name_template": "{{ .RoleName }}" }), "name_template must have"),
        ("creds/none", json!({}), "role 'none' does not exist"),
        ("creds/a", json!({ "kubernetes_namespace": "other" }), "is not present in role's"),
        ("creds/a", json!({ "kubernetes_namespace": "shop/x" }), "is not present in role's"),
        ("creds/a", json!({ "kubernetes_namespace": "shop", "cluster_role_binding": true }), "cannot ref a Role"),
    ] {
        let error = refused(&mut harness, path, data.clone()).await;
        assert!(error.contains(part), "{path} {data}: {error}");
    }
    let Body::Data(output) = harness.call(Read, "roles/a", json!({})).await.unwrap().body else { panic!("it is there") };
    assert_eq!(
        (&output["kubernetes_role_name"], &output["kubernetes_role_type"], &output["name"]),
        (&json!("view"), &json!("Role"), &json!("a"))
    );
    harness.call(Delete, "config", json!({})).await.unwrap();
    assert!(harness.call(Update, "config", json!({})).await.is_ok(), "in a pod, nothing is needed");
    let error = refused(&mut harness, "creds/a", json!({ "kubernetes_namespace": "shop" })).await;
    assert!(error.contains("kubernetes_ca_cert and service_account_jwt"), "{error}");
}
