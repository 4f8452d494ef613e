//! Stand-ins for Google's services, which Vault's own plugin checks.

use std::collections::BTreeMap;

use percent_encoding::percent_decode_str;
use rcgen::{CertificateParams, Issuer, KeyPair, SubjectPublicKeyInfo};
use serde_json::{Value, json};

use super::{EMAIL, Signers, cloud, credentials, instance, log_in, own};
use crate::signer::Signer;
use coffer_sdk::Operation::Update;
use coffer_sdk::external::TestConnector;
use coffer_sdk::external::web::{self, RecordedRequest};
use coffer_testkit::vault::Vault;
use coffer_types::{Clock, SystemClock};

pub fn serve(connector: &TestConnector, signers: &Signers) {
    let keys = BTreeMap::from([
        ("/oauth2/v3/certs".to_owned(), json!({ "keys": [signers.google.jwk()] })),
        ("/oauth2/v1/certs".to_owned(), json!({ "g": certificate(&signers.google) })),
        ("/service_accounts/v1/jwk/111".to_owned(), json!({ "keys": [signers.account.jwk()] })),
        (format!("/service_accounts/v1/jwk/{EMAIL}"), json!({ "keys": [signers.account.jwk()] })),
        (format!("/service_accounts/v1/metadata/x509/{EMAIL}"), json!({ "a": certificate(&signers.account) })),
    ]);
    web::serve(connector, "api.example", 80, move |request| (200, keys[&path(request)].clone()));
    web::serve(connector, "token.example", 80, token);
    // Vault ignores the key file's `token_uri`.
    web::serve(connector, "oauth2.googleapis.com", 443, token);
    web::serve(connector, "iam.example", 80, |request| {
        assert_eq!(request.authorization, "Bearer at");
        match path(request).strip_prefix("/v1/projects/-/serviceAccounts/") {
            Some(EMAIL | "111") => (200, json!({ "email": EMAIL, "uniqueId": "111", "projectId": "shop-1", "oauth2ClientId": "111" })),
            _ => (404, json!({ "error": { "code": 404 } })),
        }
    });
    web::serve(connector, "compute.example", 80, compute);
    web::serve(connector, "crm.example", 80, |request| {
        assert_eq!((request.method.as_str(), path(request).as_str()), ("POST", "/v1/projects/shop-1:getAncestry"));
        let ancestor = |kind: &str, id: &str| json!({ "resourceId": { "type": kind, "id": id } });
        (200, json!({ "ancestor": [ancestor("project", "shop-1"), ancestor("organization", "9")] }))
    });
}

fn certificate(signer: &Signer) -> String {
    let issuer = Issuer::new(CertificateParams::default(), KeyPair::generate().unwrap());
    CertificateParams::default().signed_by(&SubjectPublicKeyInfo::from_pem(&signer.pem()).unwrap(), &issuer).unwrap().pem()
}

fn path(request: &RecordedRequest) -> String {
    percent_decode_str(request.path.split('?').next().unwrap()).decode_utf8_lossy().into_owned()
}

fn token(request: &RecordedRequest) -> (u16, Value) {
    let form: BTreeMap<_, _> = url::form_urlencoded::parse(request.body.as_bytes()).collect();
    assert!(form["grant_type"] == "urn:ietf:params:oauth:grant-type:jwt-bearer" && form["assertion"].starts_with("ey"), "{form:?}");
    (200, json!({ "access_token": "at", "expires_in": 3599, "token_type": "Bearer" }))
}

fn compute(request: &RecordedRequest) -> (u16, Value) {
    assert_eq!(request.authorization, "Bearer at");
    let zone = "https://www.googleapis.com/compute/v1/projects/shop-1/zones/europe-west1-b";
    let link = format!("{zone}/instances/web");
    let response = match (request.method.as_str(), path(request).strip_prefix("/compute/v1/projects/shop-1/").unwrap()) {
        ("GET", "zones/europe-west1-b/instances/web") => json!({
            "id": "42", "name": "web", "selfLink": link, "zone": zone, "labels": { "env": "prod" }, "status": "RUNNING",
            "creationTimestamp": "1970-01-01T00:00:05Z",
        }),
        ("GET", "aggregated/instanceGroups") => json!({ "items": { "zones/europe-west1-b": { "instanceGroups": [{ "name": "pool" }] } } }),
        ("POST", "zones/europe-west1-b/instanceGroups/pool/listInstances") => {
            assert!(request.path.replace('+', "%20").contains("filter=instance%20eq%20https%3A%2F%2F"), "{}", request.path);
            json!({ "items": [{ "instance": link, "status": "RUNNING" }] })
        }
        ("POST", "regions/europe-west1/instanceGroups/empty/listInstances") => json!({ "kind": "none" }),
        _ => return (404, Value::Null),
    };
    (200, response)
}

/// Returns `custom_endpoint` in the form that Vault requires.
fn endpoints() -> Value {
    json!({
        "api": "http://api.example", "iam": "http://iam.example", "crm": "http://crm.example",
        "compute": "http://compute.example/compute/v1/",
    })
}

#[tokio::test]
async fn the_compute_endpoint_may_include_the_base_path() {
    let (mut harness, signers) = cloud(json!({ "credentials": credentials(), "custom_endpoint": endpoints() })).await;
    harness.call(Update, "role/app", json!({ "type": "gce", "bound_projects": "shop-1", "bound_labels": "env:prod" })).await.unwrap();
    let token = signers.google.sign(&instance(&harness, &json!({})));
    log_in(&mut harness, &token).await.unwrap();
}

mod vault {
    use super::*;

    #[tokio::test]
    async fn vault_works_with_the_stand_in() {
        let (mut harness, signers) = cloud(json!({})).await;
        let vault = Vault::start(harness.connector.clone(), "auth/gcp").await;
        vault.write("auth/gcp/config", json!({ "credentials": credentials(), "custom_endpoint": endpoints() })).await;
        harness.now = SystemClock.now();
        let iam = json!({ "type": "iam", "bound_service_accounts": EMAIL, "add_group_aliases": true });
        let gce = json!({ "type": "gce", "bound_zones": "europe-west1-b", "bound_labels": "env:prod", "bound_instance_groups": "pool" });
        for (name, role, token) in [
            ("iam", iam, signers.account.sign(&own(&harness, &json!({ "aud": "vault/iam" })))),
            ("gce", gce, signers.google.sign(&instance(&harness, &json!({ "aud": "vault/gce" })))),
        ] {
            vault.write(&format!("auth/gcp/role/{name}"), role).await;
            let login = vault.write("auth/gcp/login", json!({ "role": name, "jwt": token })).await;
            assert_eq!(login["auth"]["metadata"]["service_account_email"], EMAIL);
        }
    }
}
