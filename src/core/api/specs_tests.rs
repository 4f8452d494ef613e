//! The API description is complete, valid, and limited to the mounts that the caller may use.

use std::collections::BTreeSet;
use std::process::Command;
use std::sync::LazyLock;

use coffer_testkit::require_programs;
use serde_json::{Value, json};

use crate::testing::{TestCore, bare_request};
use coffer_sdk::{EngineKind, Operation};

const PATH: &str = "sys/internal/specs/openapi";

static KINDS: LazyLock<Vec<&'static EngineKind>> = LazyLock::new(|| [coffer_engines::ALL, coffer_auth::ALL].concat());

/// Creates a core with a mount of every kind, and two more.
async fn with_mounts() -> TestCore {
    let test = TestCore::new(&KINDS).await;
    for kind in KINDS.iter().filter(|kind| kind.mountable) {
        let table = if kind.class == coffer_sdk::MountClass::Auth { "auth" } else { "mounts" };
        test.call(Operation::Update, &format!("sys/{table}/{}", kind.name), json!({ "type": kind.name })).await.unwrap();
    }
    for (path, kind) in [("team/secret", "kv-v2"), ("other", "kv-v2")] {
        test.call(Operation::Update, &format!("sys/mounts/{path}"), json!({ "type": kind })).await.unwrap();
    }
    test
}

fn document(response: crate::Response) -> Value {
    serde_json::from_slice(&response.raw.unwrap().bytes).unwrap()
}

/// Collects all values of the key `name`, at any level.
fn all<'v>(value: &'v Value, name: &str, values: &mut Vec<&'v Value>) {
    match value {
        Value::Object(map) => map.iter().for_each(|(key, value)| {
            if key == name {
                values.push(value);
            }
            all(value, name, values);
        }),
        Value::Array(items) => items.iter().for_each(|value| all(value, name, values)),
        _ => {}
    }
}

fn check_complete(document: &Value) {
    let (mut ids, mut links) = (Vec::new(), Vec::new());
    all(&document["paths"], "operationId", &mut ids);
    all(document, "$ref", &mut links);
    let different: BTreeSet<&str> = ids.iter().filter_map(|id| id.as_str()).collect();
    assert_eq!(different.len(), ids.len(), "generated clients need a name for each operation");
    assert!(!links.is_empty());
    for link in links {
        let pointer = link.as_str().and_then(|link| link.strip_prefix('#')).unwrap();
        assert!(document.pointer(pointer).is_some(), "{pointer} does not exist");
    }
    for (path, item) in document["paths"].as_object().unwrap() {
        let in_path: BTreeSet<&str> = path.split('{').skip(1).filter_map(|rest| rest.split('}').next()).collect();
        let declared = item["parameters"].as_array().into_iter().flatten().filter_map(|parameter| parameter["name"].as_str());
        assert_eq!(in_path, declared.collect(), "{path}");
    }
}

#[tokio::test]
async fn the_document_contains_the_mounts_that_the_caller_may_use() {
    let test = with_mounts().await;
    let complete = document(test.call(Operation::Read, PATH, Value::Null).await.unwrap());
    check_complete(&complete);
    let paths = &complete["paths"];
    assert_eq!(paths["/sys/mounts"]["get"]["operationId"], "mounts-list-secrets-engines");
    assert_eq!(paths["/sys/mounts/{path}/tune"]["post"]["operationId"], "mounts-tune-configuration-parameters");
    assert_eq!(paths["/sys/auth/{path}"]["x-vault-sudo"], true);
    assert_eq!(paths[format!("/{PATH}")]["x-vault-unauthenticated"], true);
    assert_eq!(paths["/auth/token/roles/{role_name}"]["x-vault-createSupported"], true);
    assert_eq!(paths["/team/secret/data/{path}"]["get"]["tags"], json!(["secrets"]));
    assert!(paths["/auth/userpass/login/{username}"]["post"].is_object(), "{:?}", paths.as_object().unwrap().keys());
    let create = &complete["components"]["schemas"]["TokenCreateRequest"]["properties"];
    assert_eq!((&create["renewable"]["default"], &create["policies"]["type"]), (&json!(true), &json!("array")));

    let nobody = document(test.core.serve(bare_request(Operation::Read, PATH)).await.unwrap());
    assert_eq!(nobody["paths"], json!({}));
    let rules = json!({ "policy": r#"path "other/data/*" { capabilities = ["read"] }"# });
    test.call(Operation::Update, "sys/policies/acl/reader", rules).await.unwrap();
    let reader = test.token(&["reader"]).await;
    let seen = document(test.call_as(&reader, Operation::Read, PATH, Value::Null).await.unwrap());
    assert!(seen["paths"]["/other/data/{path}"].is_object() && seen["paths"].get("/team/secret/data/{path}").is_none());
}

#[tokio::test]
async fn generic_paths_have_the_mount_as_a_parameter() {
    let test = with_mounts().await;
    let generic = document(test.call(Operation::Update, PATH, json!({ "generic_mount_paths": true })).await.unwrap());
    check_complete(&generic);
    let data = &generic["paths"]["/{team_secret_mount_path}/data/{path}"];
    assert_eq!(data["parameters"][1]["schema"]["default"], "team/secret");
    for path in ["/auth/{userpass_mount_path}/login/{username}", "/cubbyhole/{path}", "/auth/token/create", "/sys/mounts"] {
        assert!(generic["paths"][path].is_object(), "{path}");
    }
}

mod services {
    mod openapi {
        use super::super::*;

        #[tokio::test]
        async fn a_validator_accepts_the_document() {
            let [validator] = require_programs("openapi", ["openapi-spec-validator"]);
            let (test, folder) = (with_mounts().await, tempfile::tempdir().unwrap());
            for is_generic in [false, true] {
                let response = test.call(Operation::Read, PATH, json!({ "generic_mount_paths": is_generic })).await.unwrap();
                let file = folder.path().join("openapi.json");
                std::fs::write(&file, response.raw.unwrap().bytes).unwrap();
                let output = Command::new(&validator).arg(&file).output().unwrap();
                assert!(output.status.success(), "{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
            }
        }
    }
}
