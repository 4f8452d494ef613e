//! Logins of service accounts, with a mock of the Kubernetes API.

use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::{Map, Value, json};

use super::KIND;
use crate::signer::Signer;
use coffer_sdk::Operation::{Read, Update};
use coffer_sdk::external::web;
use coffer_sdk::harness::Harness;
use coffer_sdk::{Body, ClientConnection, EngineError, Grant, RenewalRequest, Reply};
use coffer_types::{Timestamp, Ttl};

const HOST: &str = "https://k8s.example:6443";

/// Users that the API returns, by their tokens.
type Accounts = Arc<Mutex<Vec<(String, Value)>>>;

/// Configures a mount for a mock API at [`HOST`], which accepts calls with the reviewer's token only.
async fn cluster() -> (Harness, Accounts, String) {
    let mut harness = Harness::new(&KIND, &[]);
    let (accounts, reviewer) = (Accounts::default(), "a-static-token".to_owned());
    let (known, bearer) = (accounts.clone(), format!("Bearer {reviewer}"));
    web::serve(&harness.connector, "k8s.example", 6443, move |requested| {
        if requested.authorization != bearer {
            return (401, json!({ "kind": "Status", "status": "Failure" }));
        }
        match (requested.method.as_str(), requested.path.as_str()) {
            ("POST", "/apis/authentication.k8s.io/v1/tokenreviews") => {
                let review: Value = serde_json::from_str(&requested.body).unwrap();
                assert_eq!((&review["kind"], &review["spec"]["audiences"]), (&json!("TokenReview"), &json!(["coffer"])));
                let known = known.lock();
                let result = known.iter().find(|(token, _)| review["spec"]["token"] == token.as_str());
                let status = result.map_or_else(
                    || json!({ "authenticated": false, "error": "token has been invalidated" }),
                    |(_, user)| {
                        let audiences = user.get("audiences").cloned().unwrap_or_else(|| json!(["coffer"]));
                        json!({ "authenticated": true, "user": user, "audiences": audiences })
                    },
                );
                (201, json!({ "kind": "TokenReview", "status": status }))
            }
            ("GET", "/api/v1/namespaces/shop") => (200, json!({ "metadata": { "name": "shop", "labels": { "env": "prod" } } })),
            ("GET", "/api/v1/namespaces/default/serviceaccounts/web") => {
                let annotations = json!({ "vault.hashicorp.com/alias-metadata-team": "blue", "other": "a",
                    "vault.hashicorp.com/alias-metadata-service_account_name": "admin" });
                (200, json!({ "metadata": { "annotations": annotations } }))
            }
            ("GET", "/api/v1/namespaces/default/serviceaccounts/hidden") => (403, Value::Null),
            ("GET", _) => (200, json!({ "metadata": {} })),
            _ => (404, Value::Null),
        }
    });
    let config = json!({ "kubernetes_host": HOST, "kubernetes_ca_cert": "PEM", "token_reviewer_jwt": reviewer });
    harness.call(Update, "config", config).await.unwrap();
    (harness, accounts, reviewer)
}

fn claims(harness: &Harness, namespace: &str, name: &str) -> Value {
    let now = harness.now.0 / 1000;
    let account = json!({ "namespace": namespace, "serviceaccount": { "name": name, "uid": format!("uid-of-{name}") } });
    json!({ "iss": "https://issuer", "aud": ["coffer"], "iat": now, "exp": now + 600, "kubernetes.io": account })
}

/// Signs a token of an existing account.
fn known(harness: &Harness, signer: &Signer, accounts: &Accounts, namespace: &str, name: &str) -> String {
    let token = signer.sign(&claims(harness, namespace, name));
    let user = json!({ "username": format!("system:serviceaccount:{namespace}:{name}"), "uid": format!("uid-of-{name}") });
    accounts.lock().push((token.clone(), user));
    token
}

async fn log_in(harness: &mut Harness, token: &str) -> Result<Grant, String> {
    match harness.call(Update, "login", json!({ "role": "App", "jwt": token })).await {
        Ok(Reply { body: Body::Login(grant), .. }) => Ok(*grant),
        Ok(other) => panic!("expected a grant, got {other:?}"),
        Err(error) => Err(error.to_string()),
    }
}

#[tokio::test]
async fn a_pod_logs_in_and_renews_while_its_account_exists() {
    let signer = Signer::new("RS256", "k");
    let (mut harness, accounts, _) = cluster().await;
    let role = json!({ "bound_service_account_names": "web,api-*", "bound_service_account_namespaces": "default", "token_policies": "app",
        "token_ttl": "20m" });
    harness.call(Update, "role/app", role).await.unwrap();
    let token = known(&harness, &signer, &accounts, "default", "api-1");
    let grant = log_in(&mut harness, &token).await.unwrap();
    assert_eq!((grant.alias.as_str(), grant.display_name.as_str(), grant.ttl), ("uid-of-api-1", "test-default-api-1", Ttl(1200)));
    assert_eq!((grant.metadata["service_account_namespace"].as_str(), grant.metadata["role"].as_str()), ("default", "app"));
    let holder = RenewalRequest {
        meta: &grant.metadata,
        internal: &grant.internal,
        policies: &grant.policies,
        connection: &ClientConnection::default(),
        now: Timestamp(0),
    };
    assert_eq!(harness.check_renewal(&holder).unwrap().unwrap().ttl, Ttl(1200));
    let holder = RenewalRequest { now: harness.now, ..holder };
    harness.check_renewal_external(&holder).await.unwrap();
    harness
        .call(Update, "role/app", json!({ "bound_service_account_names": "api-1", "alias_name_source": "serviceaccount_name" }))
        .await
        .unwrap();
    assert_eq!(log_in(&mut harness, &token).await.unwrap().alias, "default/api-1");
    let expired = RenewalRequest { now: harness.now.plus(Ttl(661)), ..holder };
    assert!(matches!(harness.check_renewal_external(&expired).await, Err(EngineError::Denied)));
    accounts.lock().clear();
    assert_eq!(log_in(&mut harness, &token).await.unwrap_err(), "permission denied");
    assert!(matches!(harness.check_renewal_external(&holder).await, Err(EngineError::Denied)));
    // Stored by 0.1.0: tokens without the service account's token.
    harness.check_renewal_external(&RenewalRequest { internal: &Map::new(), ..holder }).await.unwrap();
}

#[tokio::test]
async fn annotations_become_alias_metadata_but_replace_no_verified_value() {
    let signer = Signer::new("ES256", "k");
    let (mut harness, accounts, reviewer) = cluster().await;
    let role = json!({ "bound_service_account_names": "*", "bound_service_account_namespaces": "default" });
    harness.call(Update, "role/app", role).await.unwrap();
    let [web, hidden] = ["web", "hidden"].map(|name| known(&harness, &signer, &accounts, "default", name));
    let mut expected = log_in(&mut harness, &web).await.unwrap().alias_metadata;
    assert_eq!(expected.insert("team".to_owned(), "blue".to_owned()), None);

    let config = json!({ "kubernetes_host": HOST, "kubernetes_ca_cert": "PEM", "token_reviewer_jwt": reviewer,
        "use_annotations_as_alias_metadata": true });
    harness.call(Update, "config", config).await.unwrap();
    let grant = log_in(&mut harness, &web).await.unwrap();
    assert_eq!((grant.alias_metadata, grant.metadata.get("team")), (expected, None));
    assert_eq!(log_in(&mut harness, &hidden).await.unwrap_err(), "permission denied");
}

/// The API server reviews the token for the requested audiences, and returns those that it accepts.
#[tokio::test]
async fn a_token_for_another_audience_is_refused() {
    let signer = Signer::new("RS256", "k");
    let (mut harness, accounts, _) = cluster().await;
    let role = json!({ "bound_service_account_names": "web", "bound_service_account_namespaces": "default" });
    harness.call(Update, "role/app", role).await.unwrap();
    let token = known(&harness, &signer, &accounts, "default", "web");
    for role_audience in ["", "coffer"] {
        harness.call(Update, "role/app", json!({ "audience": role_audience })).await.unwrap();
        for (audiences, is_accepted) in [
            (json!(["coffer"]), true),
            (json!(["other", "coffer"]), true),
            (json!(["other"]), false),
            (json!([]), false),
            (Value::Null, false),
        ] {
            accounts.lock()[0].1["audiences"] = audiences.clone();
            assert_eq!(log_in(&mut harness, &token).await.is_ok(), is_accepted, "{role_audience:?} {audiences}");
        }
    }
}

#[tokio::test]
async fn the_api_reviews_only_tokens_that_could_log_in() {
    let (signer, stranger) = (Signer::new("ES256", "k"), Signer::new("ES256", "k"));
    let (mut harness, accounts, reviewer) = cluster().await;
    let config = json!({ "kubernetes_host": HOST, "kubernetes_ca_cert": "PEM", "token_reviewer_jwt": reviewer, "pem_keys": signer.pem(),
        "issuer": "https://issuer", "disable_iss_validation": false });
    harness.call(Update, "config", config).await.unwrap();
    let role = json!({ "bound_service_account_names": "web", "bound_service_account_namespaces": "default", "audience": "coffer" });
    harness.call(Update, "role/app", role).await.unwrap();
    let with = |name: &str, value: Value| {
        let mut claims = claims(&harness, "default", "web");
        claims[name] = value;
        signer.sign(&claims)
    };
    let invalid = [
        (signer.sign(&claims(&harness, "default", "other")), "service account name not authorized"),
        (signer.sign(&claims(&harness, "other", "web")), "namespace not authorized"),
        (stranger.sign(&claims(&harness, "default", "web")), "permission denied"),
        (with("aud", json!("someone")), "permission denied"),
        (with("iss", json!("someone")), "permission denied"),
        (with("exp", json!(1)), "permission denied"),
        (with("kubernetes.io", json!({})), "permission denied"),
        ("x".to_owned(), "permission denied"),
    ];
    for (token, expected) in invalid {
        assert_eq!(log_in(&mut harness, &token).await.unwrap_err(), expected);
    }
    assert_eq!(harness.connector.called().len(), 0);
    let token = known(&harness, &signer, &accounts, "default", "web");
    log_in(&mut harness, &token).await.unwrap();
    // A recreated account has the same name and another uid.
    accounts.lock()[0].1["uid"] = json!("another");
    assert_eq!(log_in(&mut harness, &token).await.unwrap_err(), "permission denied");
    harness.connector.close("k8s.example", 6443);
    let error = log_in(&mut harness, &token).await.unwrap_err();
    assert!(error.contains("cannot be reached") && !error.contains("k8s.example"), "{error}");
}

#[tokio::test]
async fn namespaces_can_be_selected_by_label() {
    let signer = Signer::new("ES256", "k");
    let (mut harness, accounts, _) = cluster().await;
    let role = json!({ "bound_service_account_names": "*", "bound_service_account_namespaces": "default",
        "bound_service_account_namespace_selector": "{\"matchLabels\": {\"env\": \"prod\"}}" });
    harness.call(Update, "role/app", role).await.unwrap();
    for (namespace, expected) in [("default", None), ("shop", None), ("other", Some("namespace not authorized"))] {
        let token = known(&harness, &signer, &accounts, namespace, "web");
        assert_eq!(log_in(&mut harness, &token).await.err().as_deref(), expected, "{namespace}");
    }
}

#[tokio::test]
async fn invalid_input_is_refused_with_the_reason() {
    let mut harness = Harness::new(&KIND, &[]);
    let host = |more: Value| {
        let mut config = json!({ "kubernetes_host": HOST });
        config.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        config
    };
    let names = |more: Value| {
        let mut role = json!({ "bound_service_account_names": "a", "bound_service_account_namespaces": "b" });
        role.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        role
    };
    for (path, body, part) in [
        ("config", json!({}), "no host provided"),
        ("config", host(json!({ "kubernetes_ca_cert": "x", "token_reviewer_jwt": "a b" })), "must be a bearer token"),
        ("config", host(json!({ "kubernetes_ca_cert": "x", "pem_keys": "x" })), "valid RSA or ECDSA public keys"),
        ("role/a", json!({}), "\"bound_service_account_names\" can not be empty"),
        ("role/a", json!({ "bound_service_account_names": "a" }), "\"bound_service_account_namespaces\" can not be empty"),
        ("role/a", names(json!({ "bound_service_account_names": "a,*" })), "can not mix \"*\" with values"),
        ("role/a", names(json!({ "alias_name_source": "x" })), "invalid alias_name_source"),
        (
            "role/a",
            names(json!({ "bound_service_account_namespace_selector": "x" })),
            "invalid \"bound_service_account_namespace_selector\"",
        ),
        ("role/a", names(json!({ "token_period": "9000h" })), "greater than the backend's maximum"),
        ("role/-", names(json!({})), "invalid role name"),
        ("login", json!({ "jwt": "x" }), "missing role"),
        ("login", json!({ "role": "a" }), "missing jwt"),
        ("login", json!({ "role": "a", "jwt": "x" }), "invalid role name \"a\""),
    ] {
        let error = harness.call(Update, path, body).await.unwrap_err().to_string();
        assert!(error.contains(part), "{path}: {error}");
    }
    harness.call(Update, "role/a", names(json!({}))).await.unwrap();
    let error = harness.call(Update, "login", json!({ "role": "a", "jwt": "x" })).await.unwrap_err().to_string();
    assert_eq!(error, "could not load backend configuration");
    harness.call(Update, "config", host(json!({ "kubernetes_ca_cert": "x" }))).await.unwrap();
    let output = harness.data(Read, "config", Value::Null).await;
    assert_eq!((&output["token_reviewer_jwt_set"], output.get("token_reviewer_jwt")), (&json!(false), None));
}
