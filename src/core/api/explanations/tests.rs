//! Explanations, held against real requests.

use std::sync::LazyLock;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::{Value, json};

use crate::base::RequestError;
use crate::testing::TestCore;
use coffer_sdk::EngineKind;
use coffer_sdk::Operation::{self, Delete, List, Read, Update};
use coffer_types::Secret;

static KINDS: LazyLock<Vec<&EngineKind>> = LazyLock::new(|| [coffer_engines::ALL, coffer_auth::ALL].concat());

const PATTERNS: [&str; 12] = [
    "*",
    "kv/*",
    "kv/a",
    "kv/a/",
    "kv/a*",
    "kv/+/b",
    "+/a/*",
    "sys/*",
    "sys/audit",
    "auth/up/users/*",
    "auth/up/users/ann",
    "kv/{{identity.entity.name}}/*",
];
const CAPABILITIES: [&str; 6] = [r#""read""#, r#""list""#, r#""read", "list", "delete""#, r#""read", "sudo""#, r#""deny""#, r#""delete""#];
const REQUESTS: [(Operation, &str); 10] = [
    (Read, "kv/a"),
    (Read, "kv/a/b"),
    (Read, "kv/ab"),
    (List, "kv/a/"),
    (List, "kv/"),
    (Delete, "kv/c/b"),
    (Read, "sys/audit"),
    (Read, "auth/up/users/ann"),
    (Read, "auth/up/users/ANN"),
    (Read, "nowhere/a/b"),
];

async fn write_policy(test: &TestCore, path: &str, rules: &[(&str, &str)]) {
    let blocks = Vec::from_iter(rules.iter().map(|(path, capabilities)| format!("path {path:?} {{ capabilities = [{capabilities}] }}")));
    test.data(Update, path, json!({ "policy": blocks.join("\n") })).await;
}

fn paths(list: &Value) -> Vec<&str> {
    list.as_array().unwrap().iter().map(|entry| entry["path"].as_str().unwrap()).collect()
}

/// The user `role` gets its policies from the auth method, and the entity `a` from a group and its parent.
#[tokio::main(flavor = "current_thread")]
async fn check(policies: [Vec<(usize, usize)>; 2]) {
    let test = TestCore::new(&KINDS).await;
    test.data(Update, "sys/mounts/kv", json!({"type": "kv"})).await;
    test.data(Update, "sys/auth/up", json!({"type": "userpass"})).await;
    test.data(Update, "sys/auth/approle", json!({"type": "approle"})).await;
    for (name, rules) in ["p", "q"].into_iter().zip(policies) {
        let rules = Vec::from_iter(rules.into_iter().map(|(pattern, capabilities)| (PATTERNS[pattern], CAPABILITIES[capabilities])));
        write_policy(&test, &format!("sys/policies/acl/{name}"), &rules).await;
    }
    let entity = test.data(Update, "identity/entity", json!({"name": "a"})).await["id"].clone();
    let child = test.data(Update, "identity/group", json!({"name": "child", "policies": "p", "member_entity_ids": [entity]})).await;
    test.data(Update, "identity/group", json!({"name": "parent", "policies": "q", "member_group_ids": [child["id"]]})).await;
    let accessor = test.data(Read, "sys/auth/approle", json!({})).await["accessor"].clone();
    test.data(Update, "identity/entity-alias", json!({"name": "member", "canonical_id": entity, "mount_accessor": accessor})).await;

    let mut tokens: Vec<Secret<String>> = Vec::new();
    for (name, policies) in [("role", "p,q"), ("member", "")] {
        test.data(Update, &format!("auth/approle/role/{name}"), json!({ "role_id": name, "token_policies": policies })).await;
        test.data(Update, &format!("auth/approle/role/{name}/custom-secret-id"), json!({"secret_id": "s"})).await;
        let login = test.call(Update, "auth/approle/login", json!({"role_id": name, "secret_id": "s"})).await;
        tokens.push(login.unwrap().auth.unwrap().client_token);
    }
    for (operation, path) in REQUESTS {
        let question = json!({ "operation": operation.name(), "path": path });
        let holders = test.data(Update, "sys/policies/who-can", question.clone()).await;
        let subjects = [("role", "auth/approle/role/role", "roles"), ("entity", "a", "entities")];
        for (token, (field, name, list)) in tokens.iter().zip(subjects) {
            let is_allowed = !matches!(test.call_as(token, operation, path, json!({})).await, Err(RequestError::Denied));
            let explain = async |field: &str, value: &str| {
                let mut fields = question.clone();
                fields[field] = value.into();
                test.data(Update, "sys/policies/explain", fields).await
            };
            let explanation = explain("token", token.expose()).await;
            assert_eq!(explanation["allowed"], is_allowed, "{question} {explanation}");
            // A role's templated rules depend on the entity of each login.
            if field == "entity" || !holders["unknown"].to_string().contains("depend on the entity") {
                assert_eq!(explain(field, name).await["allowed"], is_allowed, "{question} {name}");
                assert_eq!(paths(&holders[list]).iter().any(|path| path.ends_with(name)), is_allowed, "{question} {holders}");
            }
        }
    }
}

fn rules() -> impl Strategy<Value = Vec<(usize, usize)>> {
    prop::collection::vec((0..PATTERNS.len(), 0..CAPABILITIES.len()), 1..5)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, rng_seed: RngSeed::Fixed(1), failure_persistence: None, max_shrink_iters: 50, ..ProptestConfig::default() })]

    #[test]
    fn explanations_agree_with_real_requests(policies in [rules(), rules()]) {
        check(policies);
    }
}

#[tokio::test]
async fn a_rule_without_data_is_named_as_the_nearest() {
    let test = TestCore::new(&KINDS).await;
    test.data(Update, "sys/mounts/secret", json!({"type": "kv-v2"})).await;
    write_policy(&test, "sys/policies/acl/shop", &[("secret/shop/*", r#""read""#), ("secret/other/*", r#""read""#)]).await;
    let explanation = test.data(Update, "sys/policies/explain", json!({"path": "secret/data/shop/db", "policies": "shop,shopp"})).await;
    assert_eq!(explanation["nearest"], json!({"rule": "secret/shop/*", "policies": ["shop"]}));
    assert_eq!(explanation["missing_policies"], json!(["shopp"]));
    assert!(explanation["reason"].as_str().unwrap().ends_with("needs data/ after the mount."), "{explanation}");
}

#[tokio::test]
async fn the_policies_of_unregistered_users_are_listed() {
    let test = TestCore::new(&KINDS).await;
    write_policy(&test, "sys/policies/acl/target", &[("kv/*", r#""read""#)]).await;
    test.data(Update, "sys/auth/radius", json!({"type": "radius"})).await;
    test.data(Update, "auth/radius/config", json!({"host": "127.0.0.1", "secret": "s", "unregistered_user_policies": "target"})).await;
    let holders = test.data(Update, "sys/policies/who-can", json!({"path": "kv/a"})).await;
    assert_eq!(paths(&holders["roles"]), ["auth/radius/config"]);
}

#[tokio::test]
async fn a_tenant_learns_nothing_of_the_namespace_above() {
    let test = TestCore::new(&KINDS).await;
    test.data(Update, "sys/namespaces/team", json!({})).await;
    write_policy(&test, "sys/policies/acl/above", &[("team/kv/*", r#""read""#)]).await;
    write_policy(&test, "team/sys/policies/acl/own", &[("kv/*", r#""read""#)]).await;
    let entity = test.data(Update, "identity/entity", json!({"policies": "above"})).await["id"].clone();
    let auth = test.call(Update, "auth/token/create", json!({"policies": "above"})).await.unwrap().auth.unwrap();

    let from_above = test.data(Update, "sys/policies/who-can", json!({"path": "team/kv/a"})).await;
    assert_eq!(paths(&from_above["policies"]), ["sys/policies/acl/above", "team/sys/policies/acl/own"]);
    let within = test.data(Update, "team/sys/policies/who-can", json!({"path": "kv/a"})).await;
    assert_eq!((paths(&within["policies"]), paths(&within["entities"])), (vec!["sys/policies/acl/own"], vec![]));
    for (field, value) in
        [("entity", entity), ("accessor", auth.fields["accessor"].clone()), ("token", auth.client_token.expose().as_str().into())]
    {
        assert!(test.call(Update, "team/sys/policies/explain", json!({ "path": "kv/a", field: value })).await.is_err(), "{field}");
    }
    for endpoint in ["explain", "who-can"] {
        let response = test.call_as(&auth.client_token, Update, &format!("sys/policies/{endpoint}"), json!({"path": "kv/a"})).await;
        assert!(matches!(response, Err(RequestError::Denied)));
    }
}
