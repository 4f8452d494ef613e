//! Methods and enforcements of namespaces.

use super::*;
use crate::base::identity_keys;
use coffer_sdk::Operation::{Delete, List, Read};
use coffer_sdk::totp::TotpKey;
use coffer_state_machine::{ReplicationRole, SyncState};
use coffer_types::{Generation, SetId};

/// Creates the namespaces `a`, `a/dev` and `b`, and a TOTP method in `a`. Returns the id of the method.
async fn tenants() -> (TestCore, String) {
    let test = core(&Arc::default()).await;
    for path in ["sys/namespaces/a", "a/sys/namespaces/dev", "sys/namespaces/b"] {
        test.data(Update, path, json!({})).await;
    }
    let method = add_method(&test, "a/", "totp", json!({ "issuer": "A", "method_name": "phone", "qr_size": 0 })).await;
    (test, method)
}

/// Generates the key of an entity, and returns its passcodes of this period and the next.
async fn enroll(test: &TestCore, namespace: &str, entity: &str, method: &str) -> [String; 2] {
    let path = format!("{namespace}identity/mfa/method/totp/admin-generate");
    test.data(Update, &path, json!({ "method_id": method, "entity_id": entity })).await;
    let ctx = test.core.context();
    let key: TotpKey = ctx.begin().unwrap().get_json(&identity_keys::mfa_key(entity, method)).unwrap().unwrap();
    [0, 1].map(|later| key.code(ctx.now().secs() / 30 + later))
}

#[tokio::test]
async fn an_enforcement_may_use_the_method_of_a_parent() {
    let (test, method) = tenants().await;
    let entity = add_ann(&test, "a/dev/").await;
    let [first, second] = enroll(&test, "a/dev/", &entity, &method).await;
    enforce(&test, "a/dev/", "all", &[&method]).await.unwrap();
    let requirement = begin(&test, "a/dev/").await;
    assert_eq!(requirement["mfa_constraints"]["all"]["any"][0]["id"], method);
    let payload = json!({ method.as_str(): [first] });
    for other in ["", "a/", "b/"] {
        refused(validate(&test, other, &requirement, payload.clone()).await, "invalid request ID");
    }
    has_token(validate(&test, "a/dev/", &requirement, payload).await);
    refused(log_in(&test, "a/dev/", &[&format!("phone:{first}")]).await, "permission denied");
    has_token(log_in(&test, "a/dev/", &[&format!("a/phone:passcode={second}")]).await);

    let path = |namespace: &str| format!("{namespace}identity/mfa/method/totp/{method}");
    assert_eq!(test.data(List, "a/dev/identity/mfa/method/", Value::Null).await["key_info"][&method]["namespace_path"], "a/");
    refused(test.call(Update, &path("a/dev/"), json!({ "issuer": "Dev" })).await, "no MFA method");
    refused(test.call(Delete, &path("a/dev/"), Value::Null).await, "does not match method namespace");
    refused(test.call(Delete, &path("a/"), Value::Null).await, "still used by the login enforcement \"dev/all\"");
    for other in ["", "b/"] {
        assert!(test.call(Read, &path(other), Value::Null).await.unwrap().is_missing);
        refused(enforce(&test, other, "all", &[&method]).await, "doesn't exist");
    }
}

#[tokio::test]
async fn an_enforcement_applies_from_its_namespace_downwards() {
    let (test, method) = tenants().await;
    let entity = add_ann(&test, "a/dev/").await;
    for namespace in ["", "a/", "b/"] {
        add_ann(&test, namespace).await;
    }
    enforce(&test, "a/", "all", &[&method]).await.unwrap();
    for namespace in ["", "b/"] {
        has_token(log_in(&test, namespace, &[]).await);
    }
    begin(&test, "a/").await;
    begin(&test, "a/dev/").await;

    // An enforcement with the same name doesn't replace that of the parent.
    let own = add_method(&test, "a/dev/", "totp", json!({ "issuer": "Dev", "qr_size": 0 })).await;
    enforce(&test, "a/dev/", "all", &[&own]).await.unwrap();
    let ([of_own, _], [of_parent, _]) = (enroll(&test, "a/dev/", &entity, &own).await, enroll(&test, "a/dev/", &entity, &method).await);
    let requirement = begin(&test, "a/dev/").await;
    assert_eq!(requirement["mfa_constraints"]["/a/all"]["any"][0]["id"], method);
    refused(validate(&test, "a/dev/", &requirement, json!({ own.as_str(): [of_own] })).await, "no MFA credentials");
    has_token(validate(&test, "a/dev/", &requirement, json!({ own.as_str(): [of_own], method.as_str(): [of_parent] })).await);
}

/// A secondary cannot create the entity of a new user while its primary is unreachable.
#[tokio::test]
async fn a_login_without_an_entity_cannot_skip_an_enforcement() {
    let (test, method) = tenants().await;
    let entity = add_ann(&test, "a/").await;
    test.data(Delete, &format!("a/identity/entity/id/{entity}"), Value::Null).await;
    enforce(&test, "a/", "all", &[&method]).await.unwrap();
    test.take_role(ReplicationRole::Secondary { set: SetId::new("s"), generation: Generation(1), sync: SyncState::Streaming }).await;
    refused(log_in(&test, "a/", &[]).await, "needs a second factor, but has no entity");
}
