//! Logins, with a mock of Okta's API.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;
use serde_json::{Value, json};

use super::KIND;
use coffer_sdk::Operation::{Read, Update};
use coffer_sdk::external::web;
use coffer_sdk::harness::Harness;
use coffer_sdk::{Body, Grant, RenewalRequest, Reply};
use coffer_testkit::vault::Vault;
use coffer_types::Ttl;

/// Groups of `ann`, and the number of push requests.
#[derive(Default)]
struct Organization {
    groups: Mutex<Vec<&'static str>>,
    asked: AtomicUsize,
}

async fn organization() -> (Harness, Arc<Organization>) {
    let (mut harness, organization) = (Harness::new(&KIND, &[]), Arc::new(Organization::default()));
    *organization.groups.lock() = vec!["Everyone", "Ops"];
    let known = organization.clone();
    web::serve(&harness.connector, "acme.okta.example", 443, move |asked| {
        let body: Value = serde_json::from_str(&asked.body).unwrap_or_default();
        let user = json!({ "user": { "id": "00u1" } });
        let factors = json!([{ "id": "sms1", "factorType": "sms", "provider": "OKTA" }, { "id": "push1", "factorType": "push", "provider": "OKTA" },
            { "id": "code1", "factorType": "token:software:totp", "provider": "GOOGLE" }]);
        match asked.path.strip_prefix("/api/v1/").unwrap() {
            "authn" if body["password"] != "right" => (401, json!({ "errorCode": "E0000004" })),
            "authn" => match body["username"].as_str().unwrap() {
                "ann" => (200, json!({ "status": "SUCCESS", "_embedded": user })),
                "old" => (200, json!({ "status": "PASSWORD_EXPIRED", "_embedded": user })),
                status if status.starts_with("status-") => {
                    (200, json!({ "status": status["status-".len()..].to_uppercase(), "stateToken": "s", "_embedded": user }))
                }
                _ => (
                    200,
                    json!({ "status": "MFA_REQUIRED", "stateToken": "s", "_embedded": { "user": { "id": "00u1" }, "factors": factors } }),
                ),
            },
            "authn/factors/code1/verify" if body["passCode"] == "123456" => (200, json!({ "status": "SUCCESS" })),
            "authn/factors/code1/verify" => (403, json!({ "errorCode": "E0000068" })),
            "authn/factors/push1/verify" if known.asked.fetch_add(1, Ordering::Relaxed) >= 2 => (200, json!({ "status": "SUCCESS" })),
            "authn/factors/push1/verify" => {
                let challenge = json!({ "factor": { "_embedded": { "challenge": { "correctAnswer": 42 } } } });
                (200, json!({ "status": "MFA_CHALLENGE", "factorResult": "WAITING", "_embedded": challenge }))
            }
            _ if asked.authorization != "SSWS key" => (401, Value::Null),
            "users/00u1" => (200, json!({ "status": if known.groups.lock().is_empty() { "SUSPENDED" } else { "ACTIVE" } })),
            "users/00u1/groups" => (200, known.groups.lock().iter().map(|name| json!({ "profile": { "name": name } })).collect()),
            other => panic!("{other}"),
        }
    });
    let config = json!({ "org_name": "acme", "base_url": "okta.example", "api_token": "key", "token_policies": "all" });
    harness.call(Update, "config", config).await.unwrap();
    harness.call(Update, "groups/ops", json!({ "policies": "ops" })).await.unwrap();
    harness.call(Update, "users/Ann", json!({ "policies": "ann", "groups": "here" })).await.unwrap();
    (harness, organization)
}

async fn log_in(harness: &mut Harness, user: &str, data: Value) -> Result<Grant, String> {
    // The harness gives all requests the same id.
    harness.now = harness.now.plus(Ttl(1));
    match harness.call(Update, &format!("login/{user}"), data).await {
        Ok(Reply { body: Body::Login(grant), .. }) => Ok(*grant),
        Ok(other) => panic!("expected a grant, got {other:?}"),
        Err(error) => Err(error.to_string()),
    }
}

#[tokio::test]
async fn users_and_groups_are_mapped_to_policies() {
    let (mut harness, organization) = organization().await;
    let grant = log_in(&mut harness, "Ann", json!({ "password": "right" })).await.unwrap();
    assert_eq!(
        (grant.alias.as_str(), &grant.policies, &grant.groups),
        ("ann", &["all", "ann", "ops"].map(str::to_owned).to_vec(), &["Everyone", "Ops", "here"].map(str::to_owned).to_vec())
    );
    assert!(!format!("{:?}", grant.internal).contains("right"), "no password is kept");
    assert_eq!(log_in(&mut harness, "ann", json!({ "password": "x" })).await.unwrap_err(), "okta auth failed: Authentication failed");
    assert!(log_in(&mut harness, "old", json!({ "password": "right" })).await.unwrap_err().contains("expired"));

    let connection = harness.connection.clone();
    let holder = RenewalRequest {
        meta: &grant.metadata,
        internal: &grant.internal,
        policies: &grant.policies,
        connection: &connection,
        now: harness.now,
    };
    harness.check_renewal_external(&holder).await.unwrap();
    *organization.groups.lock() = vec!["Ops"];
    assert!(harness.check_renewal_external(&holder).await.unwrap_err().to_string().contains("has left the group \"Everyone\""));
    *organization.groups.lock() = vec!["Everyone"];
    assert!(harness.check_renewal_external(&holder).await.unwrap_err().to_string().contains("policies"));
    organization.groups.lock().clear();
    assert!(harness.check_renewal_external(&holder).await.unwrap_err().to_string().contains("no longer active"));
}

#[tokio::test]
async fn a_second_factor_is_a_code_or_a_push_request() {
    let (mut harness, organization) = organization().await;
    let with = |name: &str, value: &str| {
        let mut data = json!({ "password": "right" });
        data[name] = json!(value);
        data
    };
    assert!(log_in(&mut harness, "bob", with("totp", "123456")).await.is_ok());
    assert_eq!(log_in(&mut harness, "bob", with("totp", "0")).await.unwrap_err(), "okta auth failed: the code is wrong");
    assert!(log_in(&mut harness, "bob", with("provider", "duo")).await.unwrap_err().contains("not among the supported"));
    assert!(log_in(&mut harness, "bob", with("nonce", "n")).await.is_ok());
    assert_eq!(organization.asked.load(Ordering::Relaxed), 3);
    let result = harness.call(Read, "verify/n", Value::Null).await.unwrap();
    assert!(matches!(result.body, Body::Missing(_)), "the login is over");
    harness.call(Update, "config", json!({ "bypass_okta_mfa": true })).await.unwrap();
    assert!(log_in(&mut harness, "bob", json!({ "password": "right" })).await.is_ok());
    assert_eq!(organization.asked.load(Ordering::Relaxed), 3);
    for (status, is_accepted) in [
        ("SUCCESS", true),
        ("PASSWORD_WARN", true),
        ("MFA_REQUIRED", true),
        ("MFA_ENROLL", true),
        ("MFA_ENROLL_ACTIVATE", true),
        ("PASSWORD_EXPIRED", false),
        ("PASSWORD_RESET", false),
        ("CONSENT_REQUIRED", false),
        ("RECOVERY", false),
        ("LOCKED_OUT", false),
    ] {
        let outcome = log_in(&mut harness, &format!("status-{status}"), json!({ "password": "right" })).await;
        assert_eq!(outcome.is_ok(), is_accepted, "{status}");
    }
}

#[tokio::test]
async fn a_login_that_runs_again_after_a_conflict_sends_one_push() {
    let (mut harness, organization) = organization().await;
    let pushes = || organization.asked.load(Ordering::Relaxed);
    for _ in 0..2 {
        let (_, reply) = harness.run(Update, "login/bob", json!({ "password": "right" })).await.unwrap();
        assert!(matches!(reply.body, Body::Login(_)));
        assert_eq!(pushes(), 3);
    }
    log_in(&mut harness, "bob", json!({ "password": "right" })).await.unwrap();
    assert_eq!(pushes(), 4, "another request needs its own approval");
}

#[tokio::test]
async fn invalid_settings_are_refused_with_the_reason() {
    let mut harness = Harness::new(&KIND, &[]);
    assert_eq!(log_in(&mut harness, "a", json!({ "password": "p" })).await.unwrap_err(), "Okta backend not configured");
    for (config, part) in [
        (json!({ "api_token": "t" }), "org_name is missing"),
        (json!({ "org_name": "acme/x" }), "acme and okta.com for https://acme.okta.com"),
        (json!({ "org_name": "acme", "base_url": "https://okta.com" }), "acme and okta.com for https://acme.okta.com"),
    ] {
        let error = harness.call(Update, "config", config).await.unwrap_err().to_string();
        assert!(error.contains(part), "{error}");
    }
    let reply = harness.call(Update, "config", json!({ "organization": "acme" })).await.unwrap();
    assert!(reply.warnings[0].contains("api_token"));
}

mod vault {
    use super::*;

    #[tokio::test]
    async fn vault_works_with_the_stand_in() {
        let (harness, organization) = organization().await;
        let vault = Vault::start(harness.connector.clone(), "auth/okta").await;
        vault.write("auth/okta/config", json!({ "org_name": "acme", "base_url": "okta.example", "api_token": "key" })).await;
        vault.write("auth/okta/groups/ops", json!({ "policies": "ops" })).await;
        for (user, totp) in [("ann", ""), ("bob", "123456"), ("bob", "")] {
            let login = vault.write(&format!("auth/okta/login/{user}"), json!({ "password": "right", "totp": totp, "nonce": "n" })).await;
            assert_eq!(login["auth"]["policies"], json!(["default", "ops"]));
        }
        assert_eq!(organization.asked.load(Ordering::Relaxed), 3);
        vault.call("POST", "auth/okta/login/ann", json!({ "password": "wrong" })).await.unwrap_err();
    }
}
