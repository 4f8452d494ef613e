//! Removals at a site that may lack their object.

use std::sync::LazyLock;

use futures::future::join_all;

use super::*;
use coffer_sdk::Route;
use coffer_sdk::conformance::example_path;
use coffer_types::NamespaceId;

static BUILT_IN: LazyLock<Vec<&EngineKind>> = LazyLock::new(|| [coffer_engines::ALL, coffer_auth::ALL].concat());

/// Selects routes by their names, not by their declarations, which may be wrong.
fn removing_operations(route: &Route) -> impl Iterator<Item = Operation> {
    let has_verb = ["destroy", "delete", "revoke"].iter().any(|verb| route.pattern.contains(verb));
    let may_be_shared = matches!(route.writes, WriteScope::Shared | WriteScope::Dynamic);
    let removes = move |operation: &Operation| *operation == Operation::Delete || has_verb && *operation == Operation::Update;
    route.operations.iter().copied().filter(move |operation| may_be_shared && removes(operation))
}

/// Returns a core with all engines at their names, and with the role `x1` of AppRole.
pub(super) async fn with_all_engines() -> TestCore {
    let test = TestCore::new(&BUILT_IN).await;
    for kind in BUILT_IN.iter().filter(|kind| kind.name != "cubbyhole") {
        let table = if kind.class == MountClass::Auth { "auth" } else { "mounts" };
        test.call(Operation::Update, &format!("sys/{table}/{}", kind.name), json!({ "type": kind.name })).await.unwrap();
    }
    test.call(Operation::Update, "auth/approle/role/x1", json!({})).await.unwrap();
    test
}

async fn take_role_and_serve(test: &TestCore, role: ReplicationRole) {
    test.take_role(role).await;
    while test.call(Operation::Read, "sys/mounts", Value::Null).await.is_err() {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn no_removal_succeeds_at_a_site_without_a_primary() {
    let fenced = ReplicationRole::Primary { set: SetId::new("s"), generation: Generation(1), state: PrimaryState::Fenced(Generation(2)) };
    for role in [secondary(), fenced] {
        let test = with_all_engines().await;
        take_role_and_serve(&test, role.clone()).await;
        let mut requests = Vec::new();
        for mounted in test.core.mounts().router().unwrap().all().filter(|mounted| mounted.mount.scope == Scope::Shared) {
            for route in test.core.endpoints.routes(&mounted.opened) {
                let path = format!("{}{}", mounted.mount.path, example_path(route.pattern));
                let fields = [("secret_id", json!("x")), ("all_sites", json!(true))].into_iter();
                let declared = fields.filter(|(name, _)| route.fields.declared().any(|field| field.name == *name));
                let data = Map::from_iter(declared.map(|(name, value)| (name.to_owned(), value)));
                requests.extend(removing_operations(route).map(|operation| (operation, path.clone(), Value::Object(data.clone()))));
            }
        }
        for expected in ["sys/audit/x1/x2", "identity/entity-alias/id/x1", "auth/approle/role/x1/secret-id/destroy", "pki/roles/x1"] {
            assert!(requests.iter().any(|(_, path, _)| path == expected), "{expected}");
        }
        let results = join_all(requests.iter().map(|(operation, path, data)| test.call(*operation, path, data.clone()))).await;
        let succeeded = Vec::from_iter(requests.iter().zip(results).filter(|(_, result)| result.is_ok()).map(|(request, _)| request));
        assert!(succeeded.is_empty(), "{role:?}: {succeeded:?}");
    }
}

#[tokio::test]
async fn a_removal_in_a_local_mount_needs_no_primary() {
    let test = TestCore::new(&BUILT_IN).await;
    take_role_and_serve(&test, secondary()).await;
    test.call(Operation::Update, "sys/auth/own", json!({ "type": "approle", "local": true })).await.unwrap();
    test.call(Operation::Update, "auth/own/role/app", json!({})).await.unwrap();
    test.call(Operation::Update, "auth/own/role/app/secret-id/destroy", json!({ "secret_id": "x" })).await.unwrap();
    test.call(Operation::Delete, "sys/auth/own", Value::Null).await.unwrap();
    assert!(test.core.mounts().router().unwrap().at(&NamespaceId::ROOT, "auth/own/").is_none());
    assert!(test.upstream.requests.lock().is_empty());
}
