//! Logins of service accounts and instances, with mocks of Google's services.

mod root;
mod stand_in;

use std::sync::OnceLock;

use serde_json::{Value, json};

use super::KIND;
use crate::signer::Signer;
use coffer_crypto::jws::{Algorithm, SigningKey};
use coffer_sdk::Operation::{List, Read, Update};
use coffer_sdk::harness::Harness;
use coffer_sdk::{Body, ClientConnection, Grant, RenewalRequest, Reply};
use coffer_types::{Timestamp, Ttl};

const EMAIL: &str = "web@shop-1.iam.gserviceaccount.com";
const OTHER: &str = "other@shop-1.iam.gserviceaccount.com";

/// Key file of the configured service account.
fn credentials() -> &'static str {
    static CREDENTIALS: OnceLock<String> = OnceLock::new();
    CREDENTIALS.get_or_init(|| {
        let (_, key) = SigningKey::generate(Algorithm::Rs256).unwrap();
        json!({ "type": "service_account", "client_email": "coffer@ops.iam.gserviceaccount.com", "client_id": "1", "private_key_id": "p",
            "private_key": pem::encode(&pem::Pem::new("PRIVATE KEY", key.expose().clone())), "token_uri": "http://token.example/token" })
        .to_string()
    })
}

/// Keys of Google and of the account [`EMAIL`].
struct Signers {
    google: Signer,
    account: Signer,
}

/// Configures a mount that uses the mocks.
async fn cloud(config: Value) -> (Harness, Signers) {
    let mut harness = Harness::new(&KIND, &[]);
    let signers = Signers { google: Signer::new("RS256", "g"), account: Signer::new("RS256", "a") };
    stand_in::serve(&harness.connector, &signers);
    let mut all = json!({ "custom_endpoint": { "api": "http://api.example", "iam": "http://iam.example/", "crm": "http://crm.example",
        "compute": "http://compute.example" } });
    all.as_object_mut().unwrap().extend(config.as_object().unwrap().clone());
    harness.call(Update, "config", all).await.unwrap();
    (harness, signers)
}

fn with(mut claims: Value, changes: &Value) -> Value {
    claims.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    claims
}

/// Claims of a token that an account signs.
fn own(harness: &Harness, changes: &Value) -> Value {
    with(json!({ "sub": EMAIL, "aud": "http://vault/App", "exp": harness.now.0 / 1000 + 900 }), changes)
}

/// Claims of an instance's identity token.
fn instance(harness: &Harness, changes: &Value) -> Value {
    let now = harness.now.0 / 1000;
    let engine = json!({ "project_id": "shop-1", "project_number": 7, "zone": "europe-west1-b", "instance_id": "42", "instance_name": "web",
        "instance_creation_timestamp": 5 });
    let claims = json!({ "iss": "https://accounts.google.com", "aud": "https://coffer.example/vault/app", "sub": "111", "azp": "111",
        "email": EMAIL, "email_verified": true, "iat": now, "exp": now + 3600, "google": { "compute_engine": engine } });
    with(claims, changes)
}

async fn log_in(harness: &mut Harness, token: &str) -> Result<Grant, String> {
    match harness.call(Update, "login", json!({ "role": "App", "jwt": token })).await {
        Ok(Reply { body: Body::Login(grant), .. }) => Ok(*grant),
        Ok(other) => panic!("expected a grant, got {other:?}"),
        Err(error) => Err(error.to_string()),
    }
}

#[tokio::test]
async fn a_service_account_logs_in_with_a_self_signed_token() {
    let (mut harness, signers) = cloud(json!({})).await;
    let role = json!({ "type": "iam", "bound_service_accounts": EMAIL, "token_policies": "app", "token_ttl": "20m" });
    harness.call(Update, "role/App", role).await.unwrap();
    let token = signers.account.sign(&own(&harness, &json!({})));
    let grant = log_in(&mut harness, &token).await.unwrap();
    let role_id = harness.data(Read, "role/app", Value::Null).await["role_id"].clone();
    assert_eq!((json!(grant.alias), grant.display_name.as_str(), grant.ttl), (role_id, &*format!("test-{EMAIL}"), Ttl(1200)));
    assert_eq!((grant.metadata["service_account_email"].as_str(), grant.metadata["project_id"].as_str()), (EMAIL, "shop-1"));
    let policies = ["app".to_owned(), "default".to_owned()];
    let holder = RenewalRequest {
        meta: &grant.metadata,
        internal: &grant.internal,
        policies: &policies,
        connection: &ClientConnection::default(),
        now: Timestamp(0),
    };
    assert_eq!(harness.check_renewal(&holder).unwrap().unwrap().ttl, Ttl(1200));
    harness.call(Update, "role/app/service-accounts", json!({ "add": OTHER, "remove": EMAIL })).await.unwrap();
    assert!(harness.check_renewal(&holder).unwrap_err().to_string().contains("is not authorized for role"));
    // Keys of accounts that can't log in are not fetched.
    let requested = harness.connector.called().len();
    assert!(log_in(&mut harness, &token).await.unwrap_err().starts_with("error validating token"));
    assert_eq!(harness.connector.called().len(), requested);
}

#[tokio::test]
async fn with_credentials_service_accounts_are_read_from_google() {
    let (mut harness, signers) = cloud(json!({ "credentials": credentials(), "iam_alias": "unique_id", "iam_metadata": "role" })).await;
    let role = json!({ "type": "iam", "bound_service_accounts": "111", "bound_projects": "shop-1", "add_group_aliases": true });
    harness.call(Update, "role/app", role).await.unwrap();
    let token = signers.account.sign(&own(&harness, &json!({})));
    let grant = log_in(&mut harness, &token).await.unwrap();
    assert_eq!((grant.alias.as_str(), grant.groups), ("111", vec!["project-shop-1".to_owned(), "organization-9".to_owned()]));
    assert_eq!(grant.metadata, [("role".to_owned(), "app".to_owned())].into());
    // An instance can log in as its service account, unless the role forbids it.
    let token = signers.google.sign(&instance(&harness, &json!({})));
    assert_eq!(log_in(&mut harness, &token).await.unwrap().alias, "111");
    harness.call(Update, "role/app", json!({ "allow_gce_inference": false })).await.unwrap();
    assert!(log_in(&mut harness, &token).await.unwrap_err().contains("does not allow GCE inference"));
    harness.connector.close("iam.example", 80);
    let token = signers.account.sign(&own(&harness, &json!({})));
    let response = log_in(&mut harness, &token).await.unwrap_err();
    assert!(response.contains("Google cannot be reached") && !response.contains("iam.example"), "{response}");
}

#[tokio::test]
async fn an_instance_must_meet_the_roles_conditions() {
    let (mut harness, signers) = cloud(json!({ "credentials": credentials(), "gce_alias": "instance_id" })).await;
    harness
        .call(Update, "role/app", json!({ "type": "gce", "bound_projects": "shop-1,shop-2", "bound_regions": "europe-west1" }))
        .await
        .unwrap();
    let token = signers.google.sign(&instance(&harness, &json!({})));
    let grant = log_in(&mut harness, &token).await.unwrap();
    assert_eq!(
        (grant.alias.as_str(), grant.display_name.as_str(), grant.metadata["zone"].as_str()),
        ("gce-42", "test-web", "europe-west1-b")
    );
    assert_eq!(harness.connector.called().iter().filter(|(host, _)| host != "api.example").count(), 0, "the token says all of it");
    for (change, expected) in [
        (json!({ "bound_labels": "env:prod" }), ""),
        (json!({ "bound_instance_groups": "empty,pool" }), ""),
        (json!({ "bound_instance_groups": "empty" }), "error validating token"),
        (json!({ "bound_instance_groups": "", "bound_labels": "env:dev" }), "error validating token"),
        (json!({ "bound_labels": "", "bound_service_accounts": EMAIL }), ""),
        (json!({ "bound_service_accounts": OTHER }), "is not authorized for role"),
        (json!({ "bound_service_accounts": "", "bound_zones": "europe-west1-c" }), "not in bound zones"),
        (json!({ "bound_zones": "", "bound_regions": "us-east1" }), "not in bound regions"),
        (json!({ "bound_regions": "", "bound_projects": "shop-2" }), "not in bound projects"),
    ] {
        harness.call(Update, "role/app", change.clone()).await.unwrap();
        let response = log_in(&mut harness, &token).await.err().unwrap_or_default();
        assert!(response.contains(expected) && response.is_empty() == expected.is_empty(), "{change}: {response}");
    }
    harness.call(Update, "role/app", json!({ "bound_projects": "shop-1" })).await.unwrap();
    let none = signers.google.sign(&instance(&harness, &json!({ "google": null })));
    assert!(log_in(&mut harness, &none).await.unwrap_err().contains("expected JWT to have claims with GCE metadata"));
}

#[tokio::test]
async fn all_invalid_tokens_get_the_same_error() {
    let (mut harness, signers) = cloud(json!({})).await;
    harness.call(Update, "role/app", json!({ "type": "iam", "bound_service_accounts": format!("{EMAIL},{OTHER}") })).await.unwrap();
    let now = harness.now.0 / 1000;
    let mut invalid: Vec<String> = [
        json!({ "aud": "http://vault/other" }),
        json!({ "aud": ["http://vault/app", "somebody"] }),
        json!({ "aud": null }),
        json!({ "exp": now - 61 }),
        json!({ "exp": now + 3700 }),
        json!({ "exp": null, "iat": now }),
        json!({ "sub": "bob@example.com" }),
        // The token is not signed by Google, or not by the account.
        json!({ "iss": "https://accounts.google.com" }),
    ]
    .iter()
    .map(|changes| signers.account.sign(&own(&harness, changes)))
    .collect();
    let right = own(&harness, &json!({}));
    invalid.extend([
        signers.google.sign(&right),
        signers.google.sign(&instance(&harness, &json!({ "iss": "https://issuer.example", "sub": EMAIL }))),
        signers.account.sign_as(&json!({ "alg": "none" }), &right),
        Signer::new("PS256", "a").sign(&right),
        "x".to_owned(),
    ]);
    for token in invalid {
        let response = log_in(&mut harness, &token).await.unwrap_err();
        assert!(
            response.starts_with("error validating token: its signature, issuer, audience, subject or time is not accepted"),
            "{response}"
        );
    }
    log_in(&mut harness, &signers.account.sign(&right)).await.unwrap();
    let late = signers.account.sign(&own(&harness, &json!({ "exp": now + 1800 })));
    assert_eq!(log_in(&mut harness, &late).await.unwrap_err(), "role requires that service account JWTs expire within 900 seconds");
}

/// A service account could claim to be an instance of any project.
#[tokio::test]
async fn a_service_account_cannot_claim_to_be_an_instance() {
    let (mut harness, signers) = cloud(json!({})).await;
    harness.call(Update, "role/app", json!({ "type": "gce", "bound_projects": "shop-1" })).await.unwrap();
    let token = signers.account.sign(&instance(&harness, &json!({ "iss": EMAIL, "sub": EMAIL })));
    assert!(log_in(&mut harness, &token).await.unwrap_err().starts_with("error validating token"));
}

#[tokio::test]
async fn a_slow_google_fails_only_logins_that_call_it() {
    let (mut harness, signers) = cloud(json!({ "credentials": credentials() })).await;
    harness.call(Update, "role/app", json!({ "type": "gce", "bound_projects": "shop-1", "bound_labels": "env:prod" })).await.unwrap();
    let token = signers.google.sign(&instance(&harness, &json!({})));
    harness.connector.listen("compute.example", 80, |stream| async move {
        tokio::time::sleep(std::time::Duration::from_secs(3600)).await;
        drop(stream);
    });
    let before = std::time::Instant::now();
    let response = log_in(&mut harness, &token).await.unwrap_err();
    assert!(response.contains("Google cannot be reached"), "{response}");
    assert!(before.elapsed().as_secs() < 60);
}

#[tokio::test]
async fn invalid_input_is_refused_with_the_reason() {
    let mut harness = Harness::new(&KIND, &[]);
    let iam = |more: Value| with(json!({ "type": "iam", "bound_service_accounts": EMAIL }), &more);
    let gce = |more: Value| with(json!({ "type": "gce", "bound_projects": "p" }), &more);
    for (path, body, part) in [
        ("config", json!({ "credentials": "x" }), "failed to read credentials"),
        ("config", json!({ "credentials": credentials().replace("BEGIN", "X") }), "missing private key"),
        ("config", json!({ "iam_alias": "x" }), "invalid iam_alias: must be one of: unique_id, role_id"),
        ("config", json!({ "gce_metadata": "x" }), "contains an unavailable field, please select from"),
        ("config", json!({ "custom_endpoint": { "x": "y" } }), "invalid custom endpoint type \"x\""),
        ("role/a", json!({}), "role type cannot be empty"),
        ("role/a", json!({ "type": "x" }), "role type 'x' is invalid"),
        ("role/a", json!({ "type": "iam" }), "must have at least one service account"),
        ("role/a", json!({ "type": "gce" }), "bound_projects is required"),
        ("role/a", iam(json!({ "bound_service_accounts": "*" })), "bound_projects is required"),
        ("role/a", iam(json!({ "bound_service_accounts": "*,a" })), "wildcard '*'"),
        ("role/a", iam(json!({ "bound_zones": "z" })), "a role of type \"iam\" has no bound_zones"),
        ("role/a", iam(json!({ "max_jwt_exp": "61m" })), "cannot be more than 60 minutes"),
        ("role/a", gce(json!({ "bound_instance_groups": "g" })), "region or zone information must be specified"),
        ("role/a", gce(json!({ "bound_labels": "x" })), "invalid labels given"),
        ("role/a/labels", json!({ "add": "a:b" }), "role \"a\" not found"),
        ("login", json!({ "role": "a" }), "missing jwt"),
        ("login", json!({ "role": "a", "jwt": "x" }), "invalid role name \"a\""),
    ] {
        let error = harness.call(Update, path, body).await.unwrap_err().to_string();
        assert!(error.contains(part), "{path}: {error}");
    }
    assert_eq!(harness.rows(), 0);
    harness.call(Update, "role/a", json!({ "type": "gce", "project_id": "p", "bound_labels": ["a:b", "c:d"] })).await.unwrap();
    harness.call(Update, "role/a/labels", json!({ "add": "e:f", "remove": "a,x" })).await.unwrap();
    let output = harness.data(Read, "role/a", Value::Null).await;
    assert_eq!((&output["bound_labels"], &output["bound_projects"]), (&json!({ "c": "d", "e": "f" }), &json!(["p"])));
    let error = harness.call(Update, "role/a", iam(json!({}))).await.unwrap_err().to_string();
    assert_eq!(error, "role type cannot be changed for an existing role");
    assert_eq!(harness.data(List, "roles", Value::Null).await, json!({ "keys": ["a"] }));
    harness.call(Update, "config", json!({ "credentials": credentials() })).await.unwrap();
    let output = harness.data(Read, "config", Value::Null).await;
    assert_eq!((&output["client_email"], &output["iam_alias"]), (&json!("coffer@ops.iam.gserviceaccount.com"), &json!("role_id")));
    assert!(!output.to_string().contains("PRIVATE"));
}
