//! The engine with a real API server.

use std::time::{Duration, Instant};

use http::Method;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::{ClientConfig, RootCertStore};
use tokio::io::copy_bidirectional;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::*;
use coffer_sdk::external::TlsTrust;
use coffer_sdk::external::json_api::bearer;
use coffer_sdk::external::rest::{RestError, send};
use coffer_testkit::kubernetes::{ADMINISTRATOR, Kubernetes};
use coffer_types::{Secret, Timestamp};

const HOST: &str = "https://k8s.example:6443";
const ACCOUNTS: &str = "/api/v1/namespaces/shop/serviceaccounts";
const PODS: &str = "/api/v1/namespaces/shop/pods";

/// Forwards connections to the server, with the TLS that the harness leaves out.
fn forward(harness: &Harness, server: &Kubernetes) {
    let mut roots = RootCertStore::empty();
    roots.add(server.certificate.clone().into()).unwrap();
    let config = ClientConfig::builder_with_provider(default_provider().into()).with_safe_default_protocol_versions().unwrap();
    let (tls, port) = (TlsConnector::from(Arc::new(config.with_root_certificates(roots).with_no_client_auth())), server.port);
    harness.connector.listen("k8s.example", 6443, move |mut client| {
        let tls = tls.clone();
        async move {
            let stream = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
            if let Ok(mut server) = tls.connect("localhost".try_into().unwrap(), stream).await {
                // The client closes the connection without a notification.
                let _ = copy_bidirectional(&mut client, &mut server).await;
            }
        }
    });
}

/// Reads `path`, or posts `body` to it.
async fn request(harness: &Harness, token: &str, path: &str, body: Value) -> Result<Value, RestError> {
    let (method, headers) =
        (if body.is_null() { Method::GET } else { Method::POST }, vec![bearer(&Secret::new(token.to_owned())).unwrap()]);
    send(harness.connector.as_ref(), (method, &[HOST, path].concat()), headers, &body, &TlsTrust::default()).await
}

/// Waits until a read has this status: the server caches permissions and verified tokens.
async fn expect_status(harness: &Harness, token: &str, path: &str, expected: u16) {
    let deadline = Instant::now() + Duration::from_secs(120);
    loop {
        let result = request(harness, token, path, Value::Null).await;
        if result.as_ref().map_or_else(|error| error.is(expected), |_| expected == 200) {
            return;
        }
        assert!(Instant::now() < deadline, "{path}: expected {expected}, got {result:?}");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

#[tokio::test]
async fn tokens_of_a_real_server_work_until_their_lease_is_revoked() {
    let server = Kubernetes::start();
    let mut harness = Harness::new(&KIND, &[]);
    forward(&harness, &server);
    expect_status(&harness, ADMINISTRATOR, &format!("{RBAC}/clusterroles/system:node"), 200).await;
    let namespace = json!({ "metadata": { "name": "shop", "labels": { "env": "prod" } } });
    request(&harness, ADMINISTRATOR, "/api/v1/namespaces", namespace).await.unwrap();
    let account = request(&harness, ADMINISTRATOR, ACCOUNTS, json!({ "metadata": { "name": "web" } })).await.unwrap();
    harness.now = Timestamp::parse_rfc3339(account["metadata"]["creationTimestamp"].as_str().unwrap()).unwrap();
    let config = json!({ "kubernetes_host": HOST, "service_account_jwt": ADMINISTRATOR, "disable_local_ca_jwt": true });
    harness.call(Update, "config", config).await.unwrap();

    let rules = "rules:\n- apiGroups: ['']\n  resources: [pods]\n  verbs: [list]\n";
    let mut issued = Vec::new();
    for (mut role, is_cluster_wide) in [
        (json!({ "generated_role_rules": rules }), false),
        (json!({ "kubernetes_role_name": "system:node", "kubernetes_role_type": "ClusterRole" }), true),
    ] {
        role["allowed_kubernetes_namespace_selector"] = json!("matchLabels: {env: prod}");
        let name = format!("role-{is_cluster_wide}");
        harness.call(Update, &format!("roles/{name}"), role).await.unwrap();
        let (data, lease) =
            leased(&mut harness, &name, json!({ "kubernetes_namespace": "shop", "cluster_role_binding": is_cluster_wide })).await;
        let token = data["service_account_token"].as_str().unwrap().to_owned();
        expect_status(&harness, &token, PODS, 200).await;
        expect_status(&harness, &token, "/api/v1/pods", if is_cluster_wide { 200 } else { 403 }).await;
        issued.push((token, lease));
    }
    for (_, lease) in &issued {
        harness.revoke(lease).await.unwrap();
    }
    for (token, _) in &issued {
        expect_status(&harness, token, PODS, 401).await;
    }
    for objects in ["roles", "rolebindings", "clusterrolebindings"] {
        let path = format!("{RBAC}/{objects}?labelSelector=app.kubernetes.io/managed-by%3Dcoffer");
        assert_eq!(request(&harness, ADMINISTRATOR, &path, Value::Null).await.unwrap()["items"], json!([]), "{objects}");
    }

    harness.call(Update, "roles/web", json!({ "allowed_kubernetes_namespaces": "shop", "service_account_name": "web" })).await.unwrap();
    let (data, lease) = leased(&mut harness, "web", json!({ "ttl": "10m" })).await;
    let review = json!({ "spec": { "token": data["service_account_token"] } });
    let review = request(&harness, ADMINISTRATOR, "/apis/authentication.k8s.io/v1/tokenreviews", review).await.unwrap();
    assert_eq!((&review["status"]["user"]["username"], lease.ttl), (&json!("system:serviceaccount:shop:web"), Ttl(600)));
}
