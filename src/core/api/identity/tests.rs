//! Effects of identities on tokens and logins, through a complete core.

use serde_json::{Value, json};

use crate::base::RequestError;
use crate::testing::TestCore;
use crate::{PrimaryWriteRequest, PrimaryWriteResponse};
use coffer_sdk::EngineError;
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_state_machine::{PrimaryState, ReplicationRole, SyncState};
use coffer_types::{Generation, Secret, SetId, object};

async fn with_ann() -> (TestCore, Secret<String>, String) {
    let test = TestCore::new(coffer_auth::ALL).await;
    test.call(Update, "sys/auth/userpass", json!({ "type": "userpass" })).await.unwrap();
    test.call(Update, "auth/userpass/users/ann", json!({ "password": "right" })).await.unwrap();
    let login = login(&test).await.unwrap();
    let id = login.1["entity_id"].as_str().unwrap().to_owned();
    (test, login.0, id)
}

async fn login(test: &TestCore) -> Result<(Secret<String>, serde_json::Map<String, Value>), RequestError> {
    let auth = test.call(Update, "auth/userpass/login/ann", json!({ "password": "right" })).await?.auth.unwrap();
    Ok((auth.client_token, auth.fields))
}

#[tokio::test]
async fn entity_policies_apply_to_existing_tokens() {
    let (test, token, id) = with_ann().await;
    let rules = "path \"sys/policies/acl/{{identity.entity.name}}\" { capabilities = [\"read\"] }";
    test.call(Update, "sys/policies/acl/own", json!({ "policy": rules })).await.unwrap();
    let reads = async |name: &str| test.call_as(&token, Read, &format!("sys/policies/acl/{name}"), Value::Null).await.is_ok();
    assert!(!reads("own").await);
    test.call(Update, &format!("identity/entity/id/{id}"), json!({ "name": "own", "policies": "own" })).await.unwrap();
    assert!(reads("own").await && !reads("default").await);
    test.call(Update, &format!("identity/entity/id/{id}"), json!({ "name": "default" })).await.unwrap();
    assert!(!reads("own").await && reads("default").await);
    test.call(Update, &format!("identity/entity/id/{id}"), json!({ "policies": [] })).await.unwrap();
    assert!(!reads("default").await);
}

#[tokio::test]
async fn tokens_and_entities_are_counted() {
    let (test, _, _) = with_ann().await;
    let total = async |kind: &str, name: &str| {
        test.data(Read, &format!("sys/internal/counters/{kind}"), Value::Null).await["counters"][name]["total"].as_u64().unwrap()
    };
    let before = (total("tokens", "service_tokens").await, total("entities", "entities").await);
    assert_eq!(before, (2, 1), "the root token and that of ann");
    test.call(Update, "auth/token/create", json!({})).await.unwrap();
    test.call(Update, "identity/entity", json!({ "name": "bob" })).await.unwrap();
    assert_eq!((total("tokens", "service_tokens").await, total("entities", "entities").await), (3, 2));
}

#[tokio::test]
async fn policies_of_parent_groups_are_inherited() {
    let (test, token, id) = with_ann().await;
    test.call(Update, "sys/policies/acl/far", json!({ "policy": "path \"sys/policies/acl\" { capabilities = [\"list\", \"read\"] }" }))
        .await
        .unwrap();
    let may = async || test.call_as(&token, Read, "sys/policies/acl", Value::Null).await.is_ok();
    let inner = test.data(Update, "identity/group", json!({ "name": "inner", "member_entity_ids": [id] })).await["id"].clone();
    assert!(!may().await);
    test.call(Update, "identity/group", json!({ "name": "outer", "policies": "far", "member_group_ids": [inner] })).await.unwrap();
    assert!(may().await);
    assert_eq!(login(&test).await.unwrap().1["identity_policies"], json!(["far"]));
    let circle = test.call(
        Update,
        "identity/group/name/inner",
        json!({ "member_group_ids": [test.data(Read, "identity/group/name/outer", Value::Null).await["id"]] }),
    );
    assert!(circle.await.unwrap_err().to_string().contains("cyclic"));
    test.call(Delete, "identity/group/name/inner", Value::Null).await.unwrap();
    assert!(!may().await);
}

/// Names of entities, groups and locked users are case-insensitive, in paths and policies.
#[tokio::test]
async fn capitals_in_a_name_bypass_no_policy_rule() {
    let (test, token, id) = with_ann().await;
    let rules = r#"
        path "identity/*" { capabilities = ["read", "update", "delete"] }
        path "identity/entity/name/boss" { capabilities = ["deny"] }
        path "identity/group/name/Heads" { capabilities = ["deny"] }
        path "sys/locked-users/*" { capabilities = ["update"] }
        path "sys/locked-users/a/unlock/boss" { capabilities = ["deny"] }
    "#;
    test.call(Update, "sys/policies/acl/clerk", json!({ "policy": rules })).await.unwrap();
    test.call(Update, &format!("identity/entity/id/{id}"), json!({ "name": "Ann", "policies": "clerk" })).await.unwrap();
    test.call(Update, "identity/entity/name/Boss", json!({})).await.unwrap();
    test.call(Update, "identity/group", json!({ "name": "heads" })).await.unwrap();
    for path in ["identity/entity/name/boss", "identity/entity/name/BOSS", "identity/group/name/heads", "identity/group/name/HEADS"] {
        for operation in [Read, Update, Delete] {
            let result = test.call_as(&token, operation, path, json!({})).await;
            assert!(matches!(result, Err(RequestError::Denied)), "{operation:?} {path}");
        }
    }
    assert!(test.call_as(&token, Update, "sys/locked-users/a/unlock/Boss", json!({})).await.is_err());
    assert!(test.call_as(&token, Update, "sys/locked-users/a/unlock/Ann", json!({})).await.is_ok());
    for path in ["identity/entity/name/ann", "identity/entity/name/ANN"] {
        assert!(test.call_as(&token, Read, path, Value::Null).await.is_ok(), "{path}");
    }
}

#[tokio::test]
async fn the_field_id_selects_no_other_object_than_the_path() {
    let (test, token, ann) = with_ann().await;
    let rules = r#"path "identity/+/name/team-*" { capabilities = ["update"], denied_parameters = { "policies" = [] } }"#;
    test.call(Update, "sys/policies/acl/lead", json!({ "policy": rules })).await.unwrap();
    test.call(Update, &format!("identity/entity/id/{ann}"), json!({ "policies": "lead" })).await.unwrap();
    for kind in ["group", "entity"] {
        let read = async |name: &str| test.data(Read, &format!("identity/{kind}/name/{name}"), Value::Null).await;
        test.call(Update, &format!("identity/{kind}/name/admins"), json!({ "policies": "admin" })).await.unwrap();
        let admins = read("admins").await;

        let takeover = json!({ "id": admins["id"], "member_entity_ids": [ann] });
        test.call_as(&token, Update, &format!("identity/{kind}/name/team-x"), takeover).await.unwrap();
        let team = read("team-x").await;
        assert_ne!(team["id"], admins["id"], "{kind}");

        let by_id = format!("identity/{kind}/id/{}", team["id"].as_str().unwrap());
        test.call(Update, &by_id, json!({ "id": admins["id"], "name": "team-y" })).await.unwrap();
        assert_eq!(read("admins").await, admins, "{kind}");
    }
    assert_eq!(login(&test).await.unwrap().1["identity_policies"], json!(["lead"]));
}

#[tokio::test]
async fn a_disabled_entity_is_denied_immediately() {
    let (test, token, id) = with_ann().await;
    let lookup = async || test.call_as(&token, Read, "auth/token/lookup-self", Value::Null).await;
    assert!(lookup().await.is_ok());
    test.call(Update, "identity/entity", json!({ "id": id, "disabled": true })).await.unwrap();
    assert!(matches!(lookup().await, Err(RequestError::Denied)) && matches!(login(&test).await, Err(RequestError::Denied)));
    test.call(Update, "identity/entity", json!({ "id": id, "disabled": false })).await.unwrap();
    assert!(lookup().await.is_ok() && login(&test).await.is_ok());
    test.call(Delete, &format!("identity/entity/id/{id}"), Value::Null).await.unwrap();
    assert!(matches!(lookup().await, Err(RequestError::Denied)));
    assert_ne!(login(&test).await.unwrap().1["entity_id"], json!(id));
}

#[tokio::test]
async fn tokens_of_a_merged_entity_belong_to_the_other() {
    let (test, token, id) = with_ann().await;
    let into = test.data(Update, "identity/entity", json!({ "name": "whole", "policies": "whole" })).await["id"].clone();
    test.call(Update, "identity/entity/merge", json!({ "from_entity_ids": [id], "to_entity_id": into })).await.unwrap();
    let seen = test.call_as(&token, Read, "auth/token/lookup-self", Value::Null).await.unwrap().data.unwrap();
    assert_eq!(seen["identity_policies"], json!(["whole"]));
    assert_eq!(login(&test).await.unwrap().1["entity_id"], into);
    let shown = test.data(Read, &format!("identity/entity/id/{id}"), Value::Null).await;
    assert_eq!((&shown["id"], &shown["merged_entity_ids"], &shown["aliases"][0]["name"]), (&into, &json!([id]), &json!("ann")));
}

/// Creates a TOTP method with a key for an entity.
async fn second_factor(test: &TestCore, id: &str) -> (Value, coffer_sdk::totp::TotpKey) {
    let method =
        test.data(Update, "identity/mfa/method/totp", json!({ "issuer": "Us", "method_name": "phone" })).await["method_id"].clone();
    let key = test.data(Update, "identity/mfa/method/totp/admin-generate", json!({ "method_id": method, "entity_id": id })).await;
    let key: coffer_sdk::totp::TotpKey = {
        let mut txn = test.core.context().begin().unwrap();
        let row = crate::base::identity_keys::mfa_key(id, method.as_str().unwrap());
        assert!(key["url"].as_str().unwrap().starts_with("otpauth://totp/Us:"));
        txn.get_json(&row).unwrap().unwrap()
    };
    (method, key)
}

async fn login_with_code(test: &TestCore, text: String) -> Result<crate::Response, RequestError> {
    let mut request = test.request(Update, "auth/userpass/login/ann", json!({ "password": "right" }));
    request.headers.insert("x-vault-mfa".to_owned(), vec![text]);
    test.core.serve(request).await
}

#[tokio::test]
async fn a_login_with_enforcement_requires_a_second_factor() {
    let (test, _, id) = with_ann().await;
    let (method, key) = second_factor(&test, &id).await;
    let code = || key.code(test.core.context().now().secs() / 30);
    let secrets = test.data(Read, "sys/mounts", Value::Null).await["identity/"]["accessor"].clone();
    for (field, value) in [
        ("auth_method_types", json!("nosuch")),
        ("auth_method_types", json!("kv")),
        ("auth_method_accessors", json!("auth_nosuch_1")),
        ("auth_method_accessors", secrets),
        ("identity_group_ids", json!("nosuch")),
        ("identity_entity_ids", json!("nosuch")),
        ("mfa_method_ids", json!("nosuch")),
    ] {
        let mut rule = json!({ "mfa_method_ids": [method], "auth_method_types": ["userpass"] });
        rule[field] = value.clone();
        let result = test.call(Update, "identity/mfa/login-enforcement/all", rule).await;
        assert!(matches!(result, Err(RequestError::Engine(EngineError::Invalid(_)))), "{field} {value}");
    }
    let rule = json!({ "mfa_method_ids": [method], "auth_method_types": ["userpass"] });
    test.call(Update, "identity/mfa/login-enforcement/all", rule).await.unwrap();

    let (token, fields) = login(&test).await.unwrap();
    let waits = fields["mfa_requirement"]["mfa_request_id"].clone();
    assert!(token.expose().is_empty() && fields["mfa_requirement"]["mfa_constraints"]["all"]["any"][0]["id"] == method);
    let as_token = Secret::new(waits.as_str().unwrap().to_owned());
    assert!(test.call_as(&as_token, Read, "auth/token/lookup-self", Value::Null).await.is_err(), "it is good for nothing else");
    let validate = async |code: &str| {
        let sent = json!({ "mfa_request_id": waits, "mfa_payload": { method.as_str().unwrap(): [code] } });
        test.call(Update, "sys/mfa/validate", sent).await
    };
    assert!(validate("000000").await.unwrap_err().to_string().contains("failed to satisfy enforcement all"));
    let auth = validate(&code()).await.unwrap().auth.unwrap();
    assert_eq!((&auth.fields["entity_id"], &auth.fields["metadata"]["username"]), (&json!(id), &json!("ann")));
    assert!(test.call_as(&auth.client_token, Read, "auth/token/lookup-self", Value::Null).await.is_ok());
    test.node.clock.advance(60);
    assert!(validate(&code()).await.unwrap_err().to_string().contains("invalid request ID"), "once");

    assert!(matches!(login_with_code(&test, "phone:000000".to_owned()).await, Err(RequestError::Engine(EngineError::Denied))));
    assert!(!login_with_code(&test, format!("phone:{}", code())).await.unwrap().auth.unwrap().client_token.expose().is_empty());
}

#[tokio::test]
async fn a_passcode_is_valid_once_in_all_clusters() {
    let (test, _, id) = with_ann().await;
    let (method, key) = second_factor(&test, &id).await;
    let rule = json!({ "mfa_method_ids": [method], "auth_method_types": ["userpass"] });
    test.call(Update, "identity/mfa/login-enforcement/all", rule).await.unwrap();
    let period = || test.core.context().now().secs() / 30;
    let (set, generation) = (SetId::new("s"), Generation(1));

    // The primary marks passcodes for its secondaries.
    test.take_role(ReplicationRole::Primary { set: set.clone(), generation, state: PrimaryState::Active }).await;
    let is_used = async |request_id: &str| {
        let passcodes = json!([{ "entity": id, "method": method, "period": period() }]);
        let data = object(json!({ "request_id": request_id, "passcodes": passcodes }));
        let call = PrimaryWriteRequest::of_cluster("r".to_owned(), "sys/internal/mfa/use", data);
        loop {
            // A role change restarts the services of the active node.
            match test.core.pipeline.serve_secondary("b", call.clone()).await {
                Some(response) => return response.data.unwrap()["used_before"].clone(),
                None => tokio::task::yield_now().await,
            }
        }
    };
    assert_eq!((is_used("one").await, is_used("one").await, is_used("other").await), (json!(false), json!(false), json!(true)));
    let login = async || loop {
        match login_with_code(&test, format!("phone:{}", key.code(period()))).await {
            Err(RequestError::NoActive) => tokio::task::yield_now().await,
            result => return result.map(|response| !response.auth.unwrap().client_token.expose().is_empty()),
        }
    };
    assert!(matches!(login().await, Err(RequestError::Engine(EngineError::Denied))));
    test.node.clock.advance(30);
    assert!(login().await.unwrap());
    assert_eq!(is_used("third").await, json!(true));

    // A secondary calls its primary.
    test.take_role(ReplicationRole::Secondary { set, generation, sync: SyncState::Streaming }).await;
    for (used_before, expected) in [(true, false), (false, true)] {
        test.node.clock.advance(60);
        let data = Some(object(json!({ "used_before": used_before })));
        let position = test.core.context().store.positions().performance;
        *test.upstream.primary.lock() = Some(PrimaryWriteResponse { status: 200, data, position, ..PrimaryWriteResponse::default() });
        assert_eq!(login().await.is_ok(), expected);
        assert_eq!(test.upstream.requests.lock().last().unwrap().path, "sys/internal/mfa/use");
    }
}

#[tokio::test]
async fn each_page_of_entities_has_all_their_aliases() {
    let test = TestCore::new(coffer_auth::ALL).await;
    let mut accessors = Vec::new();
    for (path, is_local) in [("a", false), ("b", false), ("c", false), ("d", true)] {
        test.call(Update, &format!("sys/auth/{path}"), json!({ "type": "userpass", "local": is_local })).await.unwrap();
        accessors.push(test.data(Read, &format!("sys/auth/{path}"), Value::Null).await["accessor"].clone());
    }
    for count in 0..=accessors.len() {
        let id = test.data(Update, "identity/entity", json!({ "name": count.to_string() })).await["id"].clone();
        for accessor in &accessors[..count] {
            let alias = json!({ "canonical_id": id, "mount_accessor": accessor, "name": count.to_string() });
            test.call(Update, "identity/entity-alias", alias).await.unwrap();
        }
    }
    for limit in [1, 2, 5] {
        let mut after = String::new();
        for _ in 0..5_usize.div_ceil(limit) {
            let page = test.data(List, "identity/entity/id", json!({ "limit": limit, "after": after })).await;
            for (id, info) in page["key_info"].as_object().unwrap() {
                assert_eq!(info["aliases"].as_array().map_or(0, Vec::len).to_string(), info["name"], "{info}");
                after = after.max(id.clone());
            }
        }
    }
}
