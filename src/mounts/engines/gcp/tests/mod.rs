//! Tests with a stand-in for Google Cloud.

mod cloud;
mod migrate;
mod portable;
mod root;
mod vault;

use std::sync::Arc;

use futures::FutureExt;
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::KIND;
use cloud::{Cloud, EXISTING, ROOT};
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::harness::Harness;
use coffer_sdk::{Body, EngineError, LeaseSpec, base64};
use coffer_types::Ttl;

const PROJECT: &str = "//cloudresourcemanager.googleapis.com/projects/shop";

async fn mounted() -> (Harness, Arc<Mutex<Cloud>>) {
    let mut harness = Harness::new(&KIND, &[]);
    let cloud = Cloud::serve(&harness.connector);
    let (_, file) = cloud.lock().create_key(ROOT);
    harness.call(Update, "config", json!({ "credentials": file, "ttl": "2h", "max_ttl": "3h" })).await.unwrap();
    (harness, cloud)
}

fn bindings(resources: &[(&str, &str)]) -> String {
    resources.iter().map(|(resource, role)| format!("resource {resource:?} {{ roles = [{role:?}] }}\n")).collect()
}

async fn refused(harness: &mut Harness, path: &str, data: Value) -> String {
    let operation = if data.is_null() { Read } else { Update };
    harness.call(operation, path, data).await.map(drop).unwrap_err().to_string()
}

async fn email(harness: &mut Harness, path: &str) -> String {
    harness.data(Read, path, Value::Null).await["service_account_email"].as_str().unwrap().to_owned()
}

/// Id of a new key, and its lease.
async fn leased(harness: &mut Harness, path: &str, data: Value) -> (String, LeaseSpec) {
    let Body::Leased(data, lease) = harness.call(Update, path, data).await.unwrap().body else { panic!("a key has a lease") };
    assert_eq!((&data["key_algorithm"], &data["key_type"]), (&json!("KEY_ALG_RSA_2048"), &json!("TYPE_GOOGLE_CREDENTIALS_FILE")));
    let file: Value = serde_json::from_slice(&base64::decode(data["private_key_data"].as_str().unwrap()).unwrap()).unwrap();
    (file["private_key_id"].as_str().unwrap().to_owned(), lease)
}

fn keys_of(cloud: &Mutex<Cloud>, email: &str) -> Vec<String> {
    cloud.lock().keys.iter().filter(|(_, owner)| *owner == email).map(|(id, _)| id.clone()).collect()
}

fn policies(cloud: &Mutex<Cloud>) -> Value {
    json!(cloud.lock().policies)
}

#[tokio::test]
async fn a_roleset_has_a_service_account_with_its_bindings() {
    let (mut harness, cloud) = mounted().await;
    let conditional = json!({ "role": "roles/viewer", "members": ["user:a"], "condition": { "expression": "false" } });
    let before = json!({
        "cloudresourcemanager": [conditional, { "role": "roles/viewer", "members": ["user:b"] }],
        "bigquery": [{ "view": { "tableId": "v" } }], "compute": [], "iam": [], "pubsub": [], "storage": [],
    });
    cloud.lock().policies = serde_json::from_value(before.clone()).unwrap();
    cloud.lock().conflicts = 1;
    let all = bindings(&[
        (PROJECT, "roles/viewer"),
        ("projects/shop/datasets/d", "roles/bigquery.dataViewer"),
        ("projects/shop/zones/z/disks/d", "roles/a"),
        ("projects/shop/serviceAccounts/1", "roles/a"),
        ("projects/shop/topics/t", "roles/a"),
        ("buckets/logs", "roles/a"),
    ]);
    let (path, roleset) = ("roleset/A_long.roleset-name", json!({ "project": "shop", "bindings": all, "token_scopes": "one,two" }));
    harness.call(Update, path, roleset.clone()).await.unwrap();
    let first = email(&mut harness, path).await;
    let member = format!("serviceAccount:{first}");
    let own = json!([{ "role": "roles/a", "members": [member] }]);
    let expected = json!({
        "cloudresourcemanager": [conditional, { "role": "roles/viewer", "members": ["user:b", member] }],
        "bigquery": [{ "view": { "tableId": "v" } }, { "role": "READER", "userByEmail": first }],
        "compute": own, "iam": own, "pubsub": own, "storage": own,
    });
    assert_eq!(policies(&cloud), expected);
    assert_eq!(cloud.lock().unversioned_requests, 0);
    cloud.lock().lag = 1;
    let token = json!({ "token": format!("{first} for one two"), "token_ttl": 3599, "expires_at_seconds": harness.now.secs() + 3599 });
    assert_eq!(harness.data(Read, &format!("{path}/token"), Value::Null).await, token);
    assert!(refused(&mut harness, &format!("{path}/key"), Value::Null).await.contains("cannot generate service account keys"));

    // The same bindings keep the service account, and others replace it.
    harness.call(Update, path, roleset).await.unwrap();
    assert_eq!(email(&mut harness, path).await, first);
    harness.call(Update, path, json!({ "bindings": bindings(&[("buckets/logs", "roles/b")]), "token_scopes": "three" })).await.unwrap();
    harness.call(Update, &format!("{path}/rotate"), Value::Null).await.unwrap();
    assert_eq!(harness.run_due_external_tasks().await.unwrap(), 2);
    let (last, mut expected) = (email(&mut harness, path).await, before.clone());
    expected["storage"] = json!([{ "role": "roles/b", "members": [format!("serviceAccount:{last}")] }]);
    assert_eq!((policies(&cloud), keys_of(&cloud, &first).len()), (expected, 0));
    assert_eq!(harness.data(Update, "token/A_long.roleset-name", Value::Null).await["token"], format!("{last} for three"));

    harness.call(Delete, path, Value::Null).await.unwrap();
    assert_eq!((policies(&cloud), harness.rows()), (before, 1));
    assert_eq!(cloud.lock().accounts.len(), 2);
}

#[tokio::test]
async fn a_failed_or_late_write_changes_nothing() {
    let (mut harness, cloud) = mounted().await;
    let roleset = |resources| json!({ "project": "shop", "bindings": bindings(resources), "secret_type": "service_account_key" });
    let error = harness.call(Update, "roleset/app", roleset(&[(PROJECT, "roles/a"), ("buckets/foreign", "roles/a")])).await.unwrap_err();
    assert!(
        matches!(&error, EngineError::Invalid(text) if text.contains("b/foreign/iam") && text.contains("PERMISSION_DENIED")),
        "{error}"
    );
    assert_eq!((policies(&cloud), harness.rows()), (json!({ "cloudresourcemanager": [] }), 1));
    assert_eq!(cloud.lock().accounts.len(), 2);

    // The task of the first request has created its service account, and is retried after the second request.
    let late = harness.run(Update, "roleset/app", roleset(&[(PROJECT, "roles/a")])).await.unwrap().1.intent.unwrap();
    let mut txn = harness.begin();
    let mut storage = txn.storage(&harness.mount.id, harness.mount.scope, KIND.local);
    harness.engine.engine().run_external_task(&late, harness.now, &mut storage).await.unwrap();
    harness.call(Update, "roleset/app", roleset(&[(PROJECT, "roles/b")])).await.unwrap();
    assert!(harness.run_external_task(&late).await.unwrap_err().to_string().contains("another request has changed"));
    let member = format!("serviceAccount:{}", email(&mut harness, "roleset/app").await);
    assert_eq!(policies(&cloud), json!({ "cloudresourcemanager": [{ "role": "roles/b", "members": [member] }] }));
    assert_eq!(cloud.lock().accounts.len(), 3);
}

#[tokio::test]
async fn an_outage_is_not_reported_as_an_invalid_request() {
    let (mut harness, cloud) = mounted().await;
    cloud.lock().is_broken = true;
    let roleset = json!({ "project": "shop", "bindings": bindings(&[(PROJECT, "roles/a")]), "secret_type": "service_account_key" });
    let error = harness.call(Update, "roleset/app", roleset).await.unwrap_err();
    assert!(matches!(&error, EngineError::RolledBack(text) if text.contains("returned 501")), "{error:?}");
    assert_eq!((harness.rows(), cloud.lock().accounts.len()), (1, 2));
}

#[tokio::test]
async fn the_policy_of_a_table_is_read_in_version_1() {
    let (mut harness, cloud) = mounted().await;
    let table = bindings(&[("projects/shop/datasets/d/tables/t", "roles/a")]);
    let account = json!({ "service_account_email": EXISTING, "bindings": table, "secret_type": "service_account_key" });
    harness.call(Update, "static-account/app", account).await.unwrap();
    assert_eq!(policies(&cloud), json!({ "table": [{ "role": "roles/a", "members": [format!("serviceAccount:{EXISTING}")] }] }));
}

#[tokio::test]
async fn a_key_exists_until_its_lease_is_revoked() {
    let (mut harness, cloud) = mounted().await;
    let account = json!({ "service_account_email": EXISTING, "secret_type": "service_account_key" });
    harness.call(Update, "static-account/app", account).await.unwrap();
    // A repeated task creates a further key.
    harness.repeats_tasks = false;
    let (_, first) = leased(&mut harness, "static-account/app/key", Value::Null).await;
    let (id, second) = leased(&mut harness, "static-account/app/key", json!({ "ttl": 60 })).await;
    assert_eq!((first.ttl, second.ttl, second.max_ttl), (Ttl(7200), Ttl(60), Ttl(10_800)));
    harness.renew(&first, harness.now).await.unwrap();
    harness.call(Update, "static-account/app", json!({ "bindings": bindings(&[(PROJECT, "roles/a")]) })).await.unwrap();
    assert!(harness.renew(&first, harness.now).await.unwrap_err().to_string().contains("cannot renew"));
    harness.revoke(&first).await.unwrap();
    assert_eq!(keys_of(&cloud, EXISTING), [id.as_str()]);
    assert!(refused(&mut harness, "static-account/app/key", json!({ "key_type": "PEM" })).await.contains("key_type must be one of"));
    assert!(refused(&mut harness, "static-account/app/token", Value::Null).await.contains("cannot generate access tokens"));

    cloud.lock().keys.remove(&id);
    assert!(harness.revoke(&second).await.unwrap_err().to_string().contains("may be too new"));
    harness.now = harness.now.plus(Ttl(60));
    harness.revoke(&second).await.unwrap();
    harness.run_due_external_tasks().await.unwrap();
    assert_eq!(harness.rows(), 2);
}

#[tokio::test]
async fn a_denied_revocation_succeeds_only_for_a_former_service_account() {
    let (mut harness, cloud) = mounted().await;
    let roleset = json!({ "project": "shop", "bindings": bindings(&[(PROJECT, "roles/a")]), "secret_type": "service_account_key" });
    harness.call(Update, "roleset/app", roleset).await.unwrap();
    let ((_, lease), email) = (leased(&mut harness, "key/app", Value::Null).await, email(&mut harness, "roleset/app").await);
    cloud.lock().accounts.remove(&email);
    assert!(harness.revoke(&lease).await.unwrap_err().to_string().contains("PERMISSION_DENIED"));
    harness.call(Update, "roleset/app/rotate", Value::Null).await.unwrap();
    assert!(harness.renew(&lease, harness.now).await.is_err());
    harness.revoke(&lease).await.unwrap();
}

#[tokio::test]
async fn a_static_account_keeps_its_service_account() {
    let (mut harness, cloud) = mounted().await;
    harness.repeats_tasks = false;
    let account = json!({ "service_account_email": EXISTING, "token_scopes": "one", "bindings": bindings(&[(PROJECT, "roles/a"), (PROJECT, "roles/b")]) });
    harness.call(Update, "static-account/app", account).await.unwrap();
    let old_keys = keys_of(&cloud, EXISTING);
    harness.call(Update, "static-account/app", json!({ "bindings": bindings(&[("projects/shop", "roles/b")]) })).await.unwrap();
    harness.call(Update, "static-account/app/rotate-key", Value::Null).await.unwrap();
    harness.run_due_external_tasks().await.unwrap();
    assert_eq!(
        policies(&cloud),
        json!({ "cloudresourcemanager": [{ "role": "roles/b", "members": [format!("serviceAccount:{EXISTING}")] }] })
    );
    assert!(matches!(&keys_of(&cloud, EXISTING)[..], [key] if !old_keys.contains(key)));
    assert_eq!(harness.data(Read, "static-account/app/token", Value::Null).await["token"], format!("{EXISTING} for one"));
    assert_eq!(harness.data(List, "static-accounts", Value::Null).await, json!({ "keys": ["app"] }));

    harness.call(Delete, "static-account/app", Value::Null).await.unwrap();
    assert_eq!((policies(&cloud), keys_of(&cloud, EXISTING).len()), (json!({ "cloudresourcemanager": [] }), 0));
    assert!(cloud.lock().accounts.contains(EXISTING));
}

#[tokio::test]
async fn tokens_of_an_impersonated_account_have_its_lifetime() {
    let (mut harness, _cloud) = mounted().await;
    for (ttl, lifetime) in [("0", 3600), ("10m", 600), ("12h", 10_800)] {
        let account = json!({ "service_account_email": EXISTING, "token_scopes": "one", "ttl": ttl });
        harness.call(Update, "impersonated-account/app", account).await.unwrap();
        let token = harness.data(Read, "impersonated-account/app/token", Value::Null).await;
        assert_eq!((&token["token"], &token["token_ttl"]), (&json!(format!("{EXISTING} for one and {lifetime}s")), &json!(599)));
    }
}

#[tokio::test]
async fn a_failed_write_of_a_policy_is_retried_and_one_token_serves_all_requests() {
    let (mut harness, cloud) = mounted().await;
    cloud.lock().failures = 1;
    let roleset = json!({ "project": "shop", "bindings": bindings(&[(PROJECT, "roles/a")]), "secret_type": "service_account_key" });
    harness.call(Update, "roleset/app", roleset).await.unwrap();
    for _ in 0..5 {
        leased(&mut harness, "roleset/app/key", json!({})).await;
    }
    let cloud = cloud.lock();
    assert_eq!((cloud.failures, cloud.token_requests, &cloud.policies["cloudresourcemanager"][0]["role"]), (0, 1, &json!("roles/a")));
}

#[tokio::test]
async fn the_old_root_key_is_deleted_a_minute_after_a_rotation() {
    let (mut harness, cloud) = mounted().await;
    harness.repeats_tasks = false;
    assert_eq!(harness.data(Update, "config/rotate-root", Value::Null).await, json!({ "private_key_id": "key2" }));
    assert_eq!((harness.run_due_external_tasks().await.unwrap(), keys_of(&cloud, ROOT).len()), (0, 2));
    (harness.now, harness.repeats_tasks) = (harness.now.plus(Ttl(60)), true);
    assert_eq!((harness.run_due_external_tasks().await.unwrap(), keys_of(&cloud, ROOT)), (1, vec!["key2".to_owned()]));
    let config = harness.data(Read, "config", Value::Null).await;
    assert_eq!(json!([config["ttl"], config["max_ttl"], config["client_email"]]), json!([7200, 10_800, ROOT]));
    cloud.lock().keys.clear();
    assert!(refused(&mut harness, "config/rotate-root", json!({})).await.contains("invalid_grant"));
}

#[tokio::test]
async fn invalid_settings_are_rejected() {
    let (mut harness, _cloud) = mounted().await;
    let valid = bindings(&[(PROJECT, "roles/a")]);
    harness.call(Update, "roleset/old", json!({ "project": "shop", "bindings": valid, "token_scopes": "one" })).await.unwrap();
    for (path, data, part) in [
        ("config", json!({ "credentials": "{}" }), "invalid credentials JSON file"),
        ("roleset/app", json!({ "project": "shop", "bindings": valid }), "token_scopes must be provided"),
        ("roleset/app", json!({ "token_scopes": "a", "bindings": valid }), "project is required"),
        ("roleset/app", json!({ "token_scopes": "a", "bindings": valid, "project": "a/b" }), "must be the id of a project"),
        ("roleset/app", json!({ "token_scopes": "a", "project": "shop" }), "bindings are required"),
        ("roleset/app", json!({ "token_scopes": "a", "bindings": "a = 1" }), "unable to parse bindings"),
        ("roleset/app", json!({ "secret_type": "other" }), "secret_type must be"),
        ("roleset/old", json!({ "secret_type": "service_account_key" }), "cannot change secret_type"),
        ("roleset/old", json!({ "project": "other" }), "cannot change project"),
        ("roleset/app/rotate", json!({}), "roleset/app does not exist"),
        ("static-account/app", json!({ "token_scopes": "a" }), "service_account_email is required"),
        ("static-account/app", json!({ "token_scopes": "a", "service_account_email": "other" }), "PERMISSION_DENIED"),
        ("impersonated-account/app", json!({ "token_scopes": "a", "service_account_email": EXISTING, "ttl": "13h" }), "at most 12 hours"),
        ("impersonated-account/app/token", Value::Null, "does not exist"),
    ] {
        let error = refused(&mut harness, path, data).await;
        assert!(error.contains(part), "{error}");
    }
    assert_eq!(harness.rows(), 2);
}

/// Starts the servers for the check of updates, and configures their credentials.
pub(crate) fn servers(harness: &mut Harness) {
    let (_, file) = Cloud::serve(&harness.connector).lock().create_key(ROOT);
    harness.call(Update, "config", json!({ "credentials": file })).now_or_never().unwrap().unwrap();
}
