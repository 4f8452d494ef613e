//! Issuers of namespaces: their addresses and keys, and what one accepts from another.

use serde_json::{Value, json};

use super::tests::{keys, said};
use crate::access::oidc::rotate_due;
use crate::base::identity_keys;
use crate::testing::TestCore;
use coffer_crypto::jws::verify;
use coffer_sdk::Operation::{Delete, Read, Update};
use coffer_types::Secret;

/// Creates the namespaces `a` and `b`. Each has the key `k`, and the role `r`, whose tokens name the groups of the user.
async fn two_tenants() -> TestCore {
    let test = TestCore::new(coffer_auth::ALL).await;
    for name in ["a", "b"] {
        test.data(Update, &format!("sys/namespaces/{name}"), json!({})).await;
        let write = async |path: &str, data: Value| test.data(Update, &format!("{name}/{path}"), data).await;
        write("identity/oidc/config", json!({ "issuer": "https://coffer.example" })).await;
        write("identity/oidc/key/k", json!({ "algorithm": "ES256", "allowed_client_ids": "*" })).await;
        write("identity/oidc/role/r", json!({ "key": "k", "template": "{\"groups\": {{identity.entity.groups.names}}}" })).await;
    }
    test
}

/// Logs a user in who may use all issuers from `namespace` downwards. Returns the token and the id of the entity.
async fn log_in(test: &TestCore, namespace: &str) -> (Secret<String>, Value) {
    let write = async |path: &str, data: Value| test.call(Update, &format!("{namespace}{path}"), data).await.unwrap();
    write("sys/policies/acl/all", json!({ "policy": "path \"*\" { capabilities = [\"read\"] }" })).await;
    write("sys/auth/userpass", json!({ "type": "userpass" })).await;
    write("auth/userpass/users/ann", json!({ "password": "right", "policies": "all" })).await;
    let auth = write("auth/userpass/login/ann", json!({ "password": "right" })).await.auth.unwrap();
    (auth.client_token, auth.fields["entity_id"].clone())
}

async fn identity_token(test: &TestCore, token: &Secret<String>) -> String {
    let data = test.call_as(token, Read, "a/identity/oidc/token/r", Value::Null).await.unwrap().data.unwrap();
    data["token"].as_str().unwrap().to_owned()
}

#[tokio::test]
async fn an_identity_token_is_valid_in_its_namespace_only() {
    let test = two_tenants().await;
    let (token, entity) = log_in(&test, "a/").await;
    let signed = identity_token(&test, &token).await;
    let claims = verify(&signed, &keys(&test, "a/identity/oidc/.well-known/keys").await).unwrap();
    assert_eq!((&claims["iss"], &claims["sub"]), (&json!("https://coffer.example/v1/a/identity/oidc"), &entity));
    assert_eq!(claims["namespace"], test.data(Read, "sys/namespaces/a", Value::Null).await["id"]);
    for namespace in ["a/", "b/", ""] {
        let introspected = test.call(Update, &format!("{namespace}identity/oidc/introspect"), json!({ "token": signed })).await;
        assert_eq!(said(introspected.unwrap()).1["active"], namespace == "a/", "{namespace}");
    }
    assert!(keys(&test, "identity/oidc/.well-known/keys").await.is_empty());
}

#[tokio::test]
async fn claims_omit_the_groups_of_other_tenants() {
    let test = two_tenants().await;
    let (token, entity) = log_in(&test, "").await;
    for (namespace, name) in [("a/", "own"), ("b/", "other")] {
        test.data(Update, &format!("{namespace}identity/group"), json!({ "name": name, "member_entity_ids": [entity] })).await;
    }
    let claims = verify(&identity_token(&test, &token).await, &keys(&test, "a/identity/oidc/.well-known/keys").await).unwrap();
    assert_eq!(claims["groups"], json!(["own"]));
}

#[tokio::test]
async fn codes_and_access_tokens_are_valid_at_the_provider_of_their_namespace_only() {
    let test = two_tenants().await;
    let (token, entity) = log_in(&test, "a/").await;
    let mut clients = Vec::new();
    for namespace in ["a/", "b/"] {
        let path = format!("{namespace}identity/oidc/client/app");
        test.data(Update, &format!("{namespace}identity/oidc/assignment/ann"), json!({ "entity_ids": [entity] })).await;
        test.data(Update, &path, json!({ "key": "k", "redirect_uris": "https://app.example/cb", "assignments": "ann" })).await;
        clients.push(test.data(Read, &path, Value::Null).await);
    }
    let provider = |namespace: &str, rest: &str| format!("{namespace}identity/oidc/provider/default/{rest}");
    let discovery = said(test.call(Read, &provider("a/", ".well-known/openid-configuration"), Value::Null).await.unwrap()).1;
    // `identity/oidc/config` concerns identity tokens only, and this core has no `api_addr`.
    assert_eq!(discovery["issuer"], "/v1/a/identity/oidc/provider/default");
    assert_eq!(discovery["authorization_endpoint"], "/ui/vault/a/identity/oidc/provider/default/authorize");

    let fields = json!({
        "response_type": "code", "client_id": clients[0]["client_id"], "redirect_uri": "https://app.example/cb", "scope": "openid",
    });
    let code = said(test.call_as(&token, Read, &provider("a/", "authorize"), fields).await.unwrap()).1["code"].clone();
    let exchange = async |namespace: &str, client: &Value| {
        let fields = json!({
            "grant_type": "authorization_code", "code": code, "redirect_uri": "https://app.example/cb",
            "client_id": client["client_id"], "client_secret": client["client_secret"],
        });
        said(test.call(Update, &provider(namespace, "token"), fields).await.unwrap()).1
    };
    assert_eq!(exchange("b/", &clients[0]).await["error"], "invalid_client");
    assert_eq!(exchange("b/", &clients[1]).await["error"], "invalid_grant");
    let tokens = exchange("a/", &clients[0]).await;
    let claims = verify(tokens["id_token"].as_str().unwrap(), &keys(&test, &provider("a/", ".well-known/keys")).await).unwrap();
    assert_eq!((&claims["iss"], &claims["sub"]), (&discovery["issuer"], &entity));
    let access = Secret::new(tokens["access_token"].as_str().unwrap().to_owned());
    for (namespace, status) in [("a/", 200), ("b/", 401), ("", 401)] {
        assert_eq!(
            said(test.call_as(&access, Read, &provider(namespace, "userinfo"), Value::Null).await.unwrap()).0,
            status,
            "{namespace}"
        );
    }
}

#[tokio::test]
async fn the_rotation_queue_has_one_entry_for_each_key() {
    let test = two_tenants().await;
    let ctx = test.core.context();
    let queue = || ctx.begin().unwrap().stored_paths(&identity_keys::oidc_rotations(), None, 100).unwrap().len();
    let published = async |namespace: &str| keys(&test, &format!("{namespace}identity/oidc/.well-known/keys")).await.len();
    test.data(Update, "sys/namespaces/idle", json!({})).await;
    test.data(Update, "a/identity/oidc/key/k", json!({ "rotation_period": "3h" })).await;
    assert_eq!(queue(), 2);
    for (hours, expected) in [(2, (2, 2)), (1, (3, 2)), (21, (4, 3))] {
        test.node.clock.advance(hours * 3600);
        rotate_due(ctx).await.unwrap();
        assert_eq!(((published("a/").await, published("b/").await), queue()), (expected, 2), "after {hours} more hours");
    }
    test.data(Delete, "a/identity/oidc/role/r", Value::Null).await;
    test.data(Delete, "a/identity/oidc/key/k", Value::Null).await;
    assert_eq!(queue(), 1);
    test.data(Delete, "sys/namespaces/b", Value::Null).await;
    let cleaned = async {
        while queue() > 0 {
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(std::time::Duration::from_secs(60), cleaned).await.expect("the keys of a deleted namespace leave the queue");
}
