//! Requests in namespaces: which one a path leads to, what the tokens of each reach, and what remains of a deleted one.

use serde_json::{Value, json};

use super::refused;
use crate::base::{RequestError, keys};
use crate::testing::TestCore;
use coffer_sdk::Operation::{self, Delete, List, Patch, Read, Update};
use coffer_sdk::{EngineError, EngineKind, Request};
use coffer_types::{KeyPrefix, NamespaceId, Scope, Secret};

async fn core() -> TestCore {
    let kinds: Vec<&'static EngineKind> = coffer_engines::ALL.iter().chain(coffer_auth::ALL).copied().collect();
    TestCore::new(Vec::leak(kinds)).await
}

async fn create(test: &TestCore, path: &str) -> String {
    let (parent, name) = path.rsplit_once('/').map_or((String::new(), path), |(parent, name)| (format!("{parent}/"), name));
    let created = test.data(Update, &format!("{parent}sys/namespaces/{name}"), json!({})).await;
    assert_eq!(created["path"], format!("{path}/"));
    created["id"].as_str().unwrap().to_owned()
}

async fn token(test: &TestCore, namespace: &str, policy: &str) -> Secret<String> {
    test.call(Update, &format!("{namespace}sys/policies/acl/p"), json!({ "policy": policy })).await.unwrap();
    let created = test.call(Update, &format!("{namespace}auth/token/create"), json!({ "policies": ["p"] })).await.unwrap();
    created.auth.unwrap().client_token
}

fn text<'v>(value: &'v Value, pointer: &str) -> &'v str {
    value.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}

#[tokio::test]
async fn namespaces_are_created_listed_changed_and_nested() {
    let test = core().await;
    assert!(test.call(List, "sys/namespaces/", Value::Null).await.unwrap().is_missing);
    let created = test.data(Update, "sys/namespaces/team", json!({ "custom_metadata": { "a": "1" } })).await;
    assert_eq!((text(&created, "/path"), text(&created, "/custom_metadata/a")), ("team/", "1"));
    refused(test.call(Update, "sys/namespaces/team", json!({})).await, "already exists");
    create(&test, "team/dev").await;
    let listed = test.data(List, "sys/namespaces/", Value::Null).await;
    assert_eq!((&listed["keys"], &listed["key_info"]["team/"]), (&json!(["team/"]), &created));
    assert_eq!(test.data(List, "team/sys/namespaces/", Value::Null).await["keys"], json!(["dev/"]));
    let patched = test.data(Patch, "sys/namespaces/team", json!({ "custom_metadata": { "a": null, "b": "2" } })).await;
    assert_eq!(patched["custom_metadata"], json!({ "b": "2" }));
    for name in ["team/x", "sys", "root", "a b", "x+y", "api-lock"] {
        assert!(test.call(Update, &format!("sys/namespaces/{name}"), json!({})).await.is_err(), "{name}");
    }
    test.call(Update, "sys/mounts/kv", json!({ "type": "kv" })).await.unwrap();
    refused(test.call(Update, "sys/namespaces/kv", json!({})).await, "conflicts with existing mount: kv/");
    refused(test.call(Update, "sys/mounts/team", json!({ "type": "kv" })).await, "existing namespace at team/");
    test.call(Update, "team/sys/mounts/team", json!({ "type": "kv" })).await.unwrap();
}

#[tokio::test]
async fn each_namespace_has_mounts_of_its_own() {
    let test = core().await;
    create(&test, "team").await;
    for (namespace, value) in [("", "root"), ("team/", "team")] {
        test.call(Update, &format!("{namespace}sys/mounts/kv"), json!({ "type": "kv" })).await.unwrap();
        test.call(Update, &format!("{namespace}kv/a"), json!({ "v": value })).await.unwrap();
    }
    assert_eq!(test.data(Read, "kv/a", Value::Null).await["v"], "root");
    assert_eq!(test.data(Read, "team/kv/a", Value::Null).await["v"], "team");
    let mounts = test.data(Read, "team/sys/mounts", Value::Null).await;
    let kinds: Vec<(&str, &str)> = mounts.as_object().unwrap().iter().map(|(path, mount)| (path.as_str(), text(mount, "/type"))).collect();
    assert_eq!(kinds, [("cubbyhole/", "ns_cubbyhole"), ("identity/", "ns_identity"), ("kv/", "kv"), ("sys/", "ns_system")]);
    assert_eq!(test.data(Read, "team/sys/auth", Value::Null).await["token/"]["type"], "ns_token");
    assert!(test.data(Read, "sys/mounts", Value::Null).await.get("team/kv/").is_none());
    for path in ["team/sys/audit", "team/sys/storage/raft/configuration", "team/sys/host-info"] {
        let found = test.call(Read, path, Value::Null).await;
        assert!(
            matches!(&found, Err(RequestError::Engine(EngineError::NotFound(text))) if text == "unsupported path"),
            "{path}: {found:?}"
        );
    }
}

#[tokio::test]
async fn policies_apply_from_their_namespace_downwards() {
    let test = core().await;
    create(&test, "team").await;
    create(&test, "team/dev").await;
    for namespace in ["", "team/", "team/dev/"] {
        test.call(Update, &format!("{namespace}sys/mounts/kv"), json!({ "type": "kv" })).await.unwrap();
        test.call(Update, &format!("{namespace}kv/x"), json!({ "v": 1 })).await.unwrap();
    }
    let reach = async |namespace: &str, path: &str| {
        let token = token(&test, namespace, &format!("path \"{path}\" {{ capabilities = [\"read\"] }}")).await;
        let mut reached = Vec::new();
        for path in ["kv/x", "team/kv/x", "team/dev/kv/x"] {
            reached.push(test.call_as(&token, Read, path, Value::Null).await.is_ok());
        }
        reached
    };
    assert_eq!(reach("", "kv/*").await, [true, false, false]);
    assert_eq!(reach("", "team/kv/*").await, [false, true, false]);
    assert_eq!(reach("", "+/kv/*").await, [false, true, false]);
    assert_eq!(reach("", "*").await, [true, true, true]);
    assert_eq!(reach("team/", "*").await, [false, true, true]);
    assert_eq!(reach("team/", "dev/kv/*").await, [false, false, true]);
    assert_eq!(reach("team/", "../kv/*").await, [false, false, false]);
}

#[tokio::test]
async fn a_token_belongs_to_one_namespace_and_is_known_everywhere() {
    let test = core().await;
    let id = create(&test, "team").await;
    let token = token(&test, "team/", "path \"sys/mounts\" { capabilities = [\"read\"] }").await;
    assert!(token.expose().ends_with(&format!(".{id}")));
    let own = test.call_as(&token, Read, "auth/token/lookup-self", Value::Null).await.unwrap().data.unwrap();
    assert_eq!((&own["namespace_path"], &own["path"]), (&json!("team/"), &json!("auth/token/create")));
    assert!(own["accessor"].as_str().unwrap().ends_with(&format!(".{id}")));
    assert!(test.call_as(&token, Read, "team/sys/mounts", Value::Null).await.is_ok());
    assert!(matches!(test.call_as(&token, Read, "sys/mounts", Value::Null).await, Err(RequestError::Denied)));
    refused(test.call(Update, "auth/token/lookup-accessor", json!({ "accessor": own["accessor"] })).await, "invalid accessor");
    refused(test.call(Update, "team/auth/token/create", json!({ "policies": ["root"] })).await, "root");
    let plain = test.call(Update, "team/auth/token/create", json!({})).await.unwrap().auth.unwrap();
    assert_eq!(plain.fields["policies"], json!(["default"]), "the creator's policies belong to another namespace");
    test.call(Update, "auth/token/revoke", json!({ "token": token.expose() })).await.unwrap();
    assert!(test.call_as(&token, Read, "team/sys/mounts", Value::Null).await.is_err());
}

#[tokio::test]
async fn a_wrapped_response_is_unwrapped_from_anywhere() {
    let test = core().await;
    create(&test, "team").await;
    test.call(Update, "team/sys/mounts/kv", json!({ "type": "kv" })).await.unwrap();
    test.call(Update, "team/kv/x", json!({ "v": "wrapped" })).await.unwrap();
    let wrapped = Request { wrap_ttl: Some(coffer_types::Ttl(60)), ..test.request(Read, "team/kv/x", Value::Null) };
    let wrapped = test.core.serve(wrapped).await.unwrap().wrap_info.unwrap();
    assert_eq!(wrapped.creation_path, "kv/x");
    let unwrapped = test.call_as(&wrapped.token, Update, "sys/wrapping/unwrap", Value::Null).await.unwrap();
    assert!(String::from_utf8_lossy(&unwrapped.raw.unwrap().bytes).contains("wrapped"));
}

#[tokio::test]
async fn users_and_groups_belong_to_their_namespace() {
    let test = core().await;
    let id = create(&test, "team").await;
    create(&test, "other").await;
    for namespace in ["", "team/", "other/"] {
        test.call(Update, &format!("{namespace}sys/auth/userpass"), json!({ "type": "userpass" })).await.unwrap();
        test.call(Update, &format!("{namespace}auth/userpass/users/bob"), json!({ "password": "p" })).await.unwrap();
    }
    let login = async |namespace: &str| {
        let request =
            Request { token: None, ..test.request(Update, &format!("{namespace}auth/userpass/login/bob"), json!({ "password": "p" })) };
        let auth = test.core.serve(request).await.unwrap().auth.unwrap();
        (auth.client_token, auth.fields["entity_id"].as_str().unwrap().to_owned())
    };
    let ((root_token, of_root), (_, of_team), (other_token, of_other)) = (login("").await, login("team/").await, login("other/").await);
    assert!(of_team.ends_with(&format!(".{id}")) && of_team != of_root);
    assert_eq!(test.data(Read, &format!("team/identity/entity/id/{of_team}"), Value::Null).await["id"], of_team);
    for (namespace, foreign) in [("", &of_team), ("team/", &of_root), ("team/", &of_other)] {
        let path = format!("{namespace}identity/entity/id/{foreign}");
        assert!(test.call(Read, &path, Value::Null).await.is_err(), "{path}");
        assert!(test.call(Update, &path, json!({ "disabled": true })).await.is_err(), "{path}");
        test.call(Delete, &path, Value::Null).await.unwrap();
        let lookup = test.call(Update, &format!("{namespace}identity/lookup/entity"), json!({ "id": foreign })).await.unwrap();
        assert!(lookup.data.is_none(), "{path}");
    }
    assert_eq!(test.data(Read, &format!("team/identity/entity/id/{of_team}"), Value::Null).await["id"], of_team, "not deleted");
    test.call(Update, "team/sys/mounts/kv", json!({ "type": "kv" })).await.unwrap();
    test.call(Update, "team/kv/x", json!({ "v": 1 })).await.unwrap();
    test.call(Update, "team/sys/policies/acl/kvr", json!({ "policy": "path \"kv/*\" { capabilities = [\"read\"] }" })).await.unwrap();
    let group = json!({ "name": "g", "policies": ["kvr"], "member_entity_ids": [of_root, of_other] });
    test.call(Update, "team/identity/group", group).await.unwrap();
    assert!(test.call_as(&root_token, Read, "team/kv/x", Value::Null).await.is_ok(), "the group is below the token's namespace");
    assert!(test.call_as(&other_token, Read, "team/kv/x", Value::Null).await.is_err(), "the group is beside the token's namespace");
    let mode =
        async |mode: &str| test.call(Update, "sys/config/group-policy-application", json!({ "group_policy_application_mode": mode })).await;
    refused(mode("some").await, "group_policy_application_mode must be");
    mode("any").await.unwrap();
    assert_eq!(test.data(Read, "sys/config/group-policy-application", Value::Null).await["group_policy_application_mode"], "any");
    assert!(test.call_as(&other_token, Read, "team/kv/x", Value::Null).await.is_ok(), "groups apply everywhere");
    mode("within_namespace_hierarchy").await.unwrap();
    assert!(test.call_as(&other_token, Read, "team/kv/x", Value::Null).await.is_err());
}

#[tokio::test]
async fn locked_users_are_listed_by_namespace() {
    let test = core().await;
    create(&test, "team").await;
    create(&test, "other").await;
    for namespace in ["", "team/"] {
        test.call(Update, &format!("{namespace}sys/auth/userpass"), json!({ "type": "userpass" })).await.unwrap();
        test.call(Update, &format!("{namespace}auth/userpass/users/ann"), json!({ "password": "p" })).await.unwrap();
        for _ in 0..5 {
            let login = crate::testing::bare_request(Update, &format!("{namespace}auth/userpass/login/ann"));
            let login = coffer_sdk::Request {
                data: coffer_sdk::FieldData(serde_json::Map::from_iter([("password".to_owned(), json!("no"))])),
                ..login
            };
            assert!(test.core.serve(login).await.is_err());
        }
    }
    let locked = async |namespace: &str| test.data(Read, &format!("{namespace}sys/locked-users"), Value::Null).await;
    let all = locked("").await;
    let paths: Vec<&str> = all["by_namespace"].as_array().unwrap().iter().map(|one| text(one, "/namespace_path")).collect();
    assert_eq!((&all["total"], paths), (&json!(2), vec!["", "team/"]));
    assert_eq!((&locked("team/").await["total"], &locked("other/").await["total"]), (&json!(1), &json!(0)));
    let accessor = text(&all, "/by_namespace/1/mount_accessors/0/mount_accessor").to_owned();
    for (namespace, left) in [("other/", 2), ("team/", 1)] {
        test.call(Update, &format!("{namespace}sys/locked-users/{accessor}/unlock/ann"), json!({})).await.unwrap();
        assert_eq!(locked("").await["total"], left, "unlocked from {namespace}");
    }
}

#[tokio::test]
async fn a_locked_namespace_serves_nobody() {
    let test = core().await;
    create(&test, "team").await;
    create(&test, "team/dev").await;
    let key = test.data(Update, "sys/namespaces/api-lock/lock/team", json!({})).await["unlock_key"].clone();
    refused(test.call(Read, "team/dev/sys/mounts", Value::Null).await, "\"team/\" must be unlocked to gain access");
    refused(test.call(Update, "sys/namespaces/api-lock/lock/team/dev", json!({})).await, "ancestor namespace \"team/\" is already locked");
    refused(test.call(Update, "sys/namespaces/api-lock/unlock/team", json!({ "unlock_key": "x" })).await, "incorrect unlock key");
    test.call(Update, "sys/namespaces/api-lock/unlock/team", json!({ "unlock_key": key })).await.unwrap();
    assert!(test.call(Read, "team/dev/sys/mounts", Value::Null).await.is_ok());
}

#[tokio::test]
async fn a_deleted_namespace_leaves_nothing_behind() {
    let test = core().await;
    let id = create(&test, "team").await;
    create(&test, "team/dev").await;
    test.call(Update, "team/sys/mounts/kv", json!({ "type": "kv" })).await.unwrap();
    test.call(Update, "team/kv/x", json!({ "v": 1 })).await.unwrap();
    let token = token(&test, "team/", "path \"*\" { capabilities = [\"read\"] }").await;
    // This response stays unread.
    let wrapped = Request { wrap_ttl: Some(coffer_types::Ttl(600)), ..test.request(Read, "team/sys/mounts", Value::Null) };
    test.core.serve(wrapped).await.unwrap();
    refused(test.call(Delete, "sys/namespaces/team", Value::Null).await, "child namespaces exist under path \"team/\"");
    test.call(Delete, "team/sys/namespaces/dev", Value::Null).await.unwrap();
    test.call(Delete, "sys/namespaces/team", Value::Null).await.unwrap();
    assert!(test.call(Read, "sys/namespaces/team", Value::Null).await.unwrap().is_missing);
    assert_ne!(create(&test, "team").await, id);
    assert!(matches!(test.call_as(&token, Read, "team/sys/mounts", Value::Null).await, Err(RequestError::BadToken)));
    let reader = || test.core.context().store.reader();
    let rows = |under: &KeyPrefix| reader().list(under, None, 100).unwrap().iter().filter(|path| path.contains(&id)).count();
    let is_clean = || {
        let scopes = [Scope::Shared, Scope::Local];
        scopes.iter().all(|scope| rows(&keys::of_namespace(*scope, &NamespaceId::new(&id))) == 0)
            && rows(&keys::leases(Scope::Local, "team/")) == 0
            && rows(&keys::namespace_tombstones()) == 0
    };
    let cleaned = async {
        while !is_clean() {
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(std::time::Duration::from_secs(20), cleaned).await.expect("the namespace is cleaned up");
}

/// The operation is not part of the path, so a namespace called like one must not matter.
#[tokio::test]
async fn a_missing_namespace_in_the_header_is_no_path() {
    let test = core().await;
    test.call(Update, "sys/mounts/nope", json!({ "type": "kv" })).await.unwrap();
    let request = |operation: Operation| Request { namespace: "nope/".to_owned(), ..test.request(operation, "nope/a", Value::Null) };
    let found = test.core.serve(request(Read)).await;
    assert!(matches!(&found, Err(RequestError::NoRoute(text)) if text.contains("\"nope/a\"")), "{found:?}");
}

#[tokio::test]
async fn a_token_role_supplies_its_policies_to_a_creator_from_another_namespace() {
    let test = core().await;
    create(&test, "team").await;
    test.call(Update, "team/auth/token/roles/app", json!({ "allowed_policies": "app" })).await.unwrap();
    for (path, policies) in [("create/app", json!(["app", "default"])), ("create", json!(["default"]))] {
        let auth = test.call(Update, &format!("team/auth/token/{path}"), Value::Null).await.unwrap().auth.unwrap();
        assert_eq!(auth.fields["policies"], policies, "{path}");
    }
}
