//! A restore of the cluster's own snapshot gives no revoked credential back.

use std::sync::LazyLock;

use serde_json::{Value, json};

use super::tests::{SAVE, active_again, restore, restore_as, save};
use crate::testing::TestCore;
use coffer_sdk::EngineKind;
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_types::Secret;

static BUILT_IN: LazyLock<Vec<&EngineKind>> = LazyLock::new(|| [coffer_engines::ALL, coffer_auth::ALL].concat());

async fn cluster(mounts: &[&str]) -> TestCore {
    let test = TestCore::new(&BUILT_IN).await;
    for path in mounts {
        write(&test, &format!("sys/{path}"), json!({ "type": path.rsplit('/').next() })).await;
    }
    test
}

async fn write(test: &TestCore, path: &str, body: Value) -> Value {
    Value::from(test.call(Update, path, body).await.unwrap().data.unwrap_or_default())
}

async fn log_in(test: &TestCore, path: &str, body: &Value) -> Option<Secret<String>> {
    Some(test.call(Update, path, body.clone()).await.ok()?.auth?.client_token)
}

async fn is_valid(test: &TestCore, token: &Secret<String>) -> bool {
    test.call_as(token, Read, "auth/token/lookup-self", Value::Null).await.is_ok()
}

#[tokio::test]
async fn a_token_returns_only_if_it_is_valid_in_both_states() {
    let test = cluster(&["auth/userpass"]).await;
    write(&test, "auth/userpass/users/ann", json!({ "password": "p" })).await;
    let of_entity = log_in(&test, "auth/userpass/login/ann", &json!({ "password": "p" })).await.unwrap();
    let batch = json!({ "type": "batch", "policies": "default" });
    let batch = test.call_as(&test.root, Update, "auth/token/create", batch).await.unwrap().auth.unwrap().client_token;
    let [kept, revoked] = [test.token(&["default"]).await, test.token(&["default"]).await];
    let limited = log_in(&test, "auth/token/create", &json!({ "policies": "default", "num_uses": 2 })).await.unwrap();
    let saved = save(&test).await;

    write(&test, "auth/token/revoke", json!({ "token": revoked.expose() })).await;
    assert!(is_valid(&test, &limited).await);
    let entity = test.call_as(&of_entity, Read, "auth/token/lookup-self", Value::Null).await.unwrap().data.unwrap()["entity_id"].clone();
    write(&test, &format!("sys/leases/revoke-entity/{}", entity.as_str().unwrap()), json!({})).await;
    let [newer, caller] = [test.token(&["default"]).await, test.token(&["root"]).await];

    let response = restore_as(&test, &caller, SAVE, json!({}), &saved).await;
    active_again(&test).await;
    assert_eq!(response.data.unwrap()["ended_tokens"], 1);
    for (name, token, expected) in [
        ("kept", &kept, true),
        ("batch", &batch, true),
        ("caller", &caller, true),
        ("last use", &limited, true),
        ("spent", &limited, false),
        ("revoked", &revoked, false),
        ("of the entity", &of_entity, false),
        ("newer", &newer, false),
    ] {
        assert_eq!(is_valid(&test, token).await, expected, "{name}");
    }

    let response = restore_as(&test, &caller, SAVE, json!({ "exact": "true" }), &saved).await;
    active_again(&test).await;
    assert!(response.warnings.concat().contains("are valid again"));
    assert!(is_valid(&test, &revoked).await && is_valid(&test, &of_entity).await && !is_valid(&test, &caller).await);
}

#[tokio::test]
async fn a_secret_id_returns_only_with_its_deleted_role() {
    let test = cluster(&["auth/approle"]).await;
    let mut logins = Vec::new();
    for (role, uses, is_local) in
        [("kept", 2, false), ("spent", 1, false), ("local", 1, true), ("renewed", 0, false), ("deleted", 0, false)]
    {
        let path = format!("auth/approle/role/{role}");
        write(&test, &path, json!({ "role_id": role, "secret_id_num_uses": uses, "local_secret_ids": is_local })).await;
        logins.push(json!({ "role_id": role, "secret_id": write(&test, &format!("{path}/secret-id"), json!({})).await["secret_id"] }));
    }
    let saved = save(&test).await;
    for login in &logins[..3] {
        log_in(&test, "auth/approle/login", login).await.unwrap();
    }
    for role in ["renewed", "deleted"] {
        test.call(Delete, &format!("auth/approle/role/{role}"), Value::Null).await.unwrap();
    }
    write(&test, "auth/approle/role/renewed", json!({ "role_id": "renewed" })).await;
    write(&test, "auth/approle/tidy/secret-id", json!({})).await;

    let response = restore(&test, SAVE, &saved).await;
    active_again(&test).await;
    assert!(response.warnings.concat().contains("1 deleted user(s), role(s) or policies exist again: auth/approle/role/deleted."));
    logins.push(logins[0].clone());
    let mut results = Vec::new();
    for login in &logins {
        results.push(log_in(&test, "auth/approle/login", login).await.is_some());
    }
    assert_eq!(results, [true, false, false, false, true, false]);
}

#[tokio::test]
async fn certificates_stay_revoked_and_lost_keys_are_counted() {
    let test = cluster(&["mounts/pki", "mounts/transit"]).await;
    write(&test, "pki/root/generate/internal", json!({ "common_name": "root", "key_type": "ec", "ttl": "100h" })).await;
    write(&test, "pki/roles/web", json!({ "allow_any_name": true, "key_type": "ec", "ttl": "1h" })).await;
    write(&test, "transit/keys/app", json!({})).await;
    let issue = async || write(&test, "pki/issue/web", json!({ "common_name": "a.example.com" })).await["serial_number"].clone();
    let earlier = issue().await;
    let saved = save(&test).await;
    let later = issue().await;
    write(&test, "pki/revoke", json!({ "serial_number": earlier })).await;
    write(&test, "transit/keys/app/rotate", json!({})).await;

    let response = restore(&test, SAVE, &saved).await;
    active_again(&test).await;
    assert_eq!(response.data.unwrap()["lost_keys"], 1);
    assert!(response.warnings.concat().contains("transit/keys/app"), "{:?}", response.warnings);
    assert_eq!(test.data(List, "pki/certs/revoked/", Value::Null).await["keys"], json!([earlier]));
    assert_eq!(write(&test, "pki/revoke", json!({ "serial_number": later })).await["state"], "revoked");
}

#[tokio::test]
async fn a_used_one_time_password_stays_used() {
    let test = cluster(&["mounts/ssh"]).await;
    write(&test, "ssh/roles/otp", json!({ "key_type": "otp", "default_user": "ann", "cidr_list": "10.0.0.0/8" })).await;
    let otp = json!({ "otp": write(&test, "ssh/creds/otp", json!({ "ip": "10.0.0.1" })).await["key"] });
    let saved = save(&test).await;
    write(&test, "ssh/verify", otp.clone()).await;
    restore(&test, SAVE, &saved).await;
    active_again(&test).await;
    assert!(test.call(Update, "ssh/verify", otp).await.is_err());
}
