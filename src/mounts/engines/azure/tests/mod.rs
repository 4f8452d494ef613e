//! Tests with a stand-in for Azure.

mod delays;
mod root;
mod tenant;
mod vault;

use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::{Value, json};

use super::KIND;
use crate::test_backup::{migrate, moved_lease};
use coffer_sdk::Operation::{Delete, Read, Update};
use coffer_sdk::harness::Harness;
use coffer_sdk::{Body, LeaseSpec};
use coffer_types::Ttl;
use tenant::{FIRST_KEY, READER, Tenant};

async fn mounted() -> (Harness, Arc<Mutex<Tenant>>) {
    let mut harness = Harness::new(&KIND, &[]);
    let tenant = Tenant::serve(&harness.connector);
    let config = json!({ "subscription_id": "sub", "tenant_id": "tenant", "client_id": "coffer-client", "client_secret": "first" });
    harness.call(Update, "config", config).await.unwrap();
    (harness, tenant)
}

/// Client id, password and lease.
async fn leased(harness: &mut Harness, role: &str) -> (String, String, LeaseSpec) {
    let reply = harness.call(Read, &format!("creds/{role}"), Value::Null).await.unwrap();
    let Body::Leased(data, lease) = reply.body else { panic!("credentials have a lease") };
    (data["client_id"].as_str().unwrap().to_owned(), data["client_secret"].as_str().unwrap().to_owned(), lease)
}

async fn refused(harness: &mut Harness, path: &str, data: Value) -> String {
    let operation = if data.is_null() { Read } else { Update };
    harness.call(operation, path, data).await.map(drop).unwrap_err().to_string()
}

fn reader(scope: &str) -> Value {
    json!({ "role_name": "Reader", "scope": scope })
}

/// Numbers of applications, role assignments and group memberships.
fn counts(tenant: &Mutex<Tenant>) -> (usize, usize, usize) {
    let tenant = tenant.lock();
    (tenant.applications.len(), tenant.assignments.len(), tenant.members.len())
}

fn password_count(tenant: &Mutex<Tenant>, application: &str) -> usize {
    tenant.lock().applications[application]["passwordCredentials"].as_array().unwrap().len()
}

#[tokio::test]
async fn a_service_principal_has_the_rights_of_its_role_until_its_lease_is_revoked() {
    let (mut harness, tenant) = mounted().await;
    let role = json!({
        "azure_roles": json!([reader("/subscriptions/sub"), { "role_id": READER, "scope": "/subscriptions/sub/resourceGroups/a b" }]).to_string(),
        "azure_groups": [{ "group_name": "Dev's" }, { "object_id": "g-ops" }], "tags": "b,a,b", "ttl": "1h", "explicit_max_ttl": "2h",
    });
    harness.call(Update, "roles/App", role).await.unwrap();
    let role = harness.data(Read, "roles/app", Value::Null).await;
    assert_eq!(role["azure_roles"][0], json!({ "role_name": "Reader", "role_id": READER, "scope": "/subscriptions/sub" }));
    assert_eq!(
        role["azure_groups"],
        json!([{ "group_name": "Dev's", "object_id": "g-dev" }, { "group_name": "Ops", "object_id": "g-ops" }])
    );

    tenant.lock().lag = 1;
    let (client_id, secret, lease) = leased(&mut harness, "APP").await;
    assert_eq!((lease.ttl, lease.max_ttl, counts(&tenant)), (Ttl(3600), Ttl(7200), (3, 2, 2)));
    let application = tenant.lock().log_in(&client_id, &secret).unwrap();
    let passwords = application["passwordCredentials"].as_array().unwrap();
    assert_eq!((passwords.len(), &passwords[0]["endDateTime"]), (1, &json!("2026-01-01T02:05:00.000Z")));
    assert_eq!(application["tags"], json!(["a", "b"]));
    assert!(tenant.lock().assignments.values().all(|assignment| assignment["principalId"] == application["principal"]));

    harness.call(Update, "roles/app", json!({ "permanently_delete": true })).await.unwrap();
    let (_, _, permanent) = leased(&mut harness, "app").await;
    harness.call(Delete, "roles/app", Value::Null).await.unwrap();
    assert!(harness.lease_ttls(&permanent, "creds/app").unwrap_err().to_string().contains("has been deleted"));
    harness.revoke(&permanent).await.unwrap();
    assert_eq!((counts(&tenant), tenant.lock().recycle_bin.len()), ((3, 2, 2), 0));

    // The application is deleted even if its role assignments are not.
    tenant.lock().is_read_only = true;
    assert!(harness.revoke(&lease).await.unwrap_err().to_string().contains("AuthorizationFailed"));
    assert_eq!((counts(&tenant), tenant.lock().recycle_bin.len()), ((2, 2, 0), 2));
    tenant.lock().is_read_only = false;
    assert!(harness.revoke(&lease).await.unwrap_err().to_string().contains("may be too new"));
    harness.now = harness.now.plus(Ttl(120));
    harness.revoke(&lease).await.unwrap();
    assert_eq!(counts(&tenant), (2, 0, 0));
}

#[tokio::test]
async fn a_site_with_only_the_configuration_revokes_a_lease() {
    let (mut owner, tenant) = mounted().await;
    owner.call(Update, "roles/app", json!({ "azure_roles": [reader("/subscriptions/sub")] })).await.unwrap();
    let (_, _, lease) = leased(&mut owner, "app").await;
    assert_eq!(counts(&tenant), (3, 1, 0));

    let (mut successor, same_tenant) = mounted().await;
    std::mem::swap(&mut *tenant.lock(), &mut *same_tenant.lock());
    successor.revoke(&lease).await.unwrap();
    assert_eq!(counts(&same_tenant), (2, 0, 0));
}

#[tokio::test]
async fn the_lease_of_a_failed_creation_removes_the_application() {
    let (mut harness, tenant) = mounted().await;
    harness.call(Update, "roles/app", json!({ "azure_roles": [reader("/subscriptions/sub")] })).await.unwrap();
    tenant.lock().is_read_only = true;
    let (_, reply) = harness.run(Read, "creds/app", Value::Null).await.unwrap();
    assert!(harness.run_external_task(&reply.intent.unwrap()).await.unwrap_err().to_string().contains("returned 403"));
    assert_eq!(counts(&tenant), (3, 0, 0));
    tenant.lock().is_read_only = false;
    let Body::Leased(_, lease) = reply.body else { panic!("credentials have a lease") };
    harness.revoke(&lease).await.unwrap();
    assert_eq!(counts(&tenant), (2, 0, 0));
}

#[tokio::test]
async fn revocation_removes_only_its_own_password_of_an_existing_application() {
    let (mut harness, tenant) = mounted().await;
    harness.call(Update, "roles/app", json!({ "application_object_id": "existing" })).await.unwrap();
    let ((client_id, first, lease), (_, second, _)) = (leased(&mut harness, "app").await, leased(&mut harness, "app").await);
    assert_eq!((client_id.as_str(), password_count(&tenant, "existing")), ("existing-client", 3));
    harness.revoke(&lease).await.unwrap();
    let is_valid = [first.as_str(), &second, "first"].map(|secret| tenant.lock().log_in(&client_id, secret).is_some());
    assert_eq!(is_valid, [false, true, true]);
}

#[tokio::test]
async fn a_persisted_application_follows_its_role() {
    let (mut harness, tenant) = mounted().await;
    let role = json!({ "persist_app": true, "azure_roles": [reader("/a"), reader("/b")], "azure_groups": [{ "object_id": "g-dev" }] });
    harness.call(Update, "roles/app", role).await.unwrap();
    let (client_id, secret, lease) = leased(&mut harness, "app").await;
    assert_eq!((leased(&mut harness, "app").await.0, counts(&tenant)), (client_id.clone(), (3, 2, 1)));
    let assignments = || tenant.lock().assignments.keys().cloned().collect::<Vec<_>>();
    let before = assignments();

    let role = json!({ "azure_roles": [reader("/b"), reader("/c")], "azure_groups": [{ "object_id": "g-ops" }] });
    harness.call(Update, "roles/app", role).await.unwrap();
    assert!(matches!(&assignments()[..], [b, c] if *b == before[1] && c.starts_with("/c/")));
    assert_eq!(tenant.lock().members.iter().map(|(group, _)| group.as_str()).collect::<Vec<_>>(), ["g-ops"]);
    assert!(refused(&mut harness, "roles/app", json!({ "persist_app": false })).await.contains("cannot be disabled"));
    harness.revoke(&lease).await.unwrap();
    assert_eq!(counts(&tenant), (3, 2, 1));
    assert_eq!(tenant.lock().log_in(&client_id, &secret), None);
    harness.call(Delete, "roles/app", Value::Null).await.unwrap();
    assert_eq!(counts(&tenant), (2, 0, 0));
}

#[tokio::test]
async fn the_old_root_password_is_removed_once_the_new_one_is_in_use() {
    let (mut harness, tenant) = mounted().await;
    let is_first_valid = || tenant.lock().log_in("coffer-client", "first").is_some();
    // Other credentials cancel a rotation.
    harness.call(Update, "rotate-root", Value::Null).await.unwrap();
    harness.call(Update, "config", json!({ "client_secret": "wrong" })).await.unwrap();
    let error = refused(&mut harness, "rotate-root", json!({})).await;
    assert!(error.contains("invalid_client") && !error.contains("wrong"), "{error}");
    harness.call(Update, "config", json!({ "client_secret": "first", "root_password_ttl": "24h" })).await.unwrap();
    harness.now = harness.now.plus(Ttl(60));
    assert_eq!(harness.run_due_external_tasks().await.unwrap(), 0);

    harness.call(Update, "rotate-root", Value::Null).await.unwrap();
    assert_eq!((harness.run_due_external_tasks().await.unwrap(), is_first_valid()), (0, true));
    harness.now = harness.now.plus(Ttl(60));
    assert_eq!((harness.run_due_external_tasks().await.unwrap(), is_first_valid(), password_count(&tenant, "coffer")), (1, false, 1));
    harness.call(Update, "roles/app", json!({ "application_object_id": "existing" })).await.unwrap();
    assert_eq!(harness.data(Read, "config", Value::Null).await["root_password_expiration_date"], "2026-01-02T00:01:00.000Z");
}

#[tokio::test]
async fn invalid_settings_are_rejected() {
    let (mut harness, _tenant) = mounted().await;
    for (path, data, part) in [
        ("config", json!({ "environment": "AzureCityKity" }), "no cloud configuration matching"),
        ("config", json!({ "tenant_id": "a/b" }), "tenant_id may only have"),
        ("roles/app", json!({}), "either Azure role definitions"),
        ("roles/app", json!({ "azure_roles": "Reader" }), "azure_roles must be a list"),
        ("roles/app", json!({ "azure_roles": vec![reader("/a"); 51] }), "more than 50"),
        ("roles/app", json!({ "azure_roles": [reader("")] }), "needs a scope"),
        ("roles/app", json!({ "azure_roles": [reader("/a"), reader("/a")] }), "duplicate role_id and scope"),
        ("roles/app", json!({ "azure_roles": [{ "role_name": "Other", "scope": "/a" }] }), "no role found for role_name: 'Other'"),
        ("roles/app", json!({ "azure_roles": [{ "role_id": "other", "scope": "/a" }] }), "no role found for role_id"),
        ("roles/app", json!({ "azure_groups": [{ "group_name": "Twin" }] }), "multiple matches found for group_name"),
        ("roles/app", json!({ "azure_groups": [{ "object_id": "other" }] }), "no group found for object_id"),
        ("roles/app", json!({ "application_object_id": "other" }), "Request_ResourceNotFound"),
        ("roles/app", json!({ "application_object_id": "existing", "persist_app": true }), "together with persist_app"),
        ("roles/app", json!({ "application_object_id": "existing", "permanently_delete": true }), "must be false"),
        ("roles/app", json!({ "ttl": "2h", "max_ttl": "1h" }), "ttl cannot be greater than max_ttl"),
        ("roles/app", json!({ "tags": ["a b"] }), "without whitespace"),
        ("roles/app", json!({ "sign_in_audience": "All" }), "sign_in_audience must be"),
        ("creds/app", Value::Null, "role 'app' does not exist"),
    ] {
        let error = refused(&mut harness, path, data).await;
        assert!(error.contains(part), "{error}");
    }
    harness.call(Delete, "config", Value::Null).await.unwrap();
    let empty = json!({ "client_id": "", "environment": "", "subscription_id": "", "tenant_id": "", "root_password_ttl": 0 });
    assert_eq!((harness.data(Read, "config", Value::Null).await, harness.rows()), (empty, 0));
    assert!(refused(&mut harness, "rotate-root", json!({})).await.contains("subscription_id is required"));
}

#[tokio::test]
async fn a_moved_mount_issues_and_revokes_credentials() {
    let mut harness = Harness::new(&KIND, &[]);
    let (tenant, assignment) = (Tenant::serve(&harness.connector), "/a/providers/Microsoft.Authorization/roleAssignments/1");
    let azure_roles = json!([{ "role_name": "Reader", "role_id": READER, "scope": "/a" }]);
    let rows = json!({
        "config": {
            "subscription_id": "sub", "tenant_id": "tenant", "client_id": "coffer-client", "client_secret": "old", "environment": "",
            "client_secret_key_id": "", "new_client_secret": "first", "new_client_secret_key_id": FIRST_KEY,
            "new_client_secret_created": "2025-12-31T23:59:30Z", "new_client_secret_expiration_date": "2026-06-01T00:00:00Z",
            "root_password_ttl": 15_768_000_000_000_000_i64, "root_password_expiration_date": "0001-01-01T00:00:00Z",
            "identity_token_ttl": 0, "rotation_schedule": "0 3 * * *",
        },
        "roles/new": {
            "credential_type": 0, "azure_roles": azure_roles, "azure_groups": null, "application_object_id": "", "tags": null,
            "ttl": 3_600_000_000_000_i64, "max_ttl": 0, "persist_app": false, "role_assignment_ids": null, "managed_application_object_id": "",
        },
        "roles/persisted": {
            "azure_roles": azure_roles, "application_object_id": "existing", "persist_app": true, "role_assignment_ids": [assignment],
            "sp_object_id": "p", "managed_application_object_id": "existing",
        },
    });
    assert_eq!(migrate(&mut harness, &KIND, rows), [""; 0]);
    assert_eq!(harness.data(Read, "config", Value::Null).await["rotation_schedule"], "0 3 * * *");
    assert_eq!(harness.run_due_external_tasks().await.unwrap(), 1, "the rotation continues");
    let (client_id, secret, lease) = leased(&mut harness, "new").await;
    assert_eq!((lease.ttl, leased(&mut harness, "persisted").await.0.as_str()), (Ttl(3600), "existing-client"));

    let id = tenant.lock().log_in(&client_id, &secret).unwrap()["id"].clone();
    let assignments: Vec<String> = tenant.lock().assignments.keys().cloned().collect();
    let data = json!({ "app_object_id": id, "role_assignment_ids": assignments, "group_membership_ids": null, "role": "new" });
    harness.revoke(&moved_lease(&KIND, "service_principal", data).unwrap()).await.unwrap();
    assert_eq!(counts(&tenant), (2, 0, 0));
    let data = json!({ "app_object_id": "existing", "key_id": FIRST_KEY, "role": "persisted" });
    harness.revoke(&moved_lease(&KIND, "static_service_principal", data).unwrap()).await.unwrap();
    assert_eq!(tenant.lock().log_in("existing-client", "first"), None);
    assert!(moved_lease(&KIND, "service_principal", json!({})).is_none());

    tenant.lock().assignments.insert(assignment.to_owned(), Value::Null);
    harness.call(Delete, "roles/persisted", Value::Null).await.unwrap();
    assert_eq!(counts(&tenant), (1, 0, 0));
}

/// Starts the servers for the check of updates.
pub(crate) fn servers(harness: &mut Harness) {
    Tenant::serve(&harness.connector);
}
