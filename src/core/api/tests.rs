//! Endpoints of the core, called on a core in memory.

use std::sync::{Arc, LazyLock};

use serde_json::{Value, json};

use super::UnauthenticatedAccess;
use crate::mounts::MountBackend;
use crate::testing::{TestCore, bare_request};
use coffer_sdk::conformance::check_endpoint;
use coffer_sdk::{Access, CommitFailpoint, EngineKind, Fields, Operation, Route, WriteScope};
use coffer_types::{KeyPrefix, NamespaceId, Scope, sudo};

static KINDS: LazyLock<Vec<&'static EngineKind>> = LazyLock::new(|| [coffer_engines::ALL, coffer_auth::ALL].concat());

#[track_caller]
fn check_error(result: Result<crate::base::Response, crate::base::RequestError>, text: &str) {
    assert_eq!(result.unwrap_err().to_string(), text);
}

async fn enable(test: &TestCore, path: &str, body: Value) -> Result<crate::base::Response, crate::base::RequestError> {
    test.call(Operation::Update, path, body).await
}

#[tokio::test]
async fn every_cluster_has_the_same_first_mounts() {
    let test = TestCore::new(&KINDS).await;
    let mounts = test.data(Operation::Read, "sys/mounts", Value::Null).await;
    assert_eq!(mounts.as_object().unwrap().keys().collect::<Vec<_>>(), ["cubbyhole/", "identity/", "sys/"]);
    assert_eq!(mounts["cubbyhole/"]["local"], true);
    let auth = test.data(Operation::Read, "sys/auth", Value::Null).await;
    assert_eq!(auth["token/"]["config"]["token_type"], "default-service");
}

#[tokio::test]
async fn options_of_mountable_engines_are_a_map() {
    let test = TestCore::new(&KINDS).await;
    enable(&test, "sys/mounts/a", json!({ "type": "transit", "options": null })).await.unwrap();
    enable(&test, "sys/auth/a", json!({ "type": "userpass" })).await.unwrap();
    for path in ["sys/mounts/a", "sys/auth/a", "sys/internal/ui/mounts/a"] {
        assert_eq!(test.data(Operation::Read, path, Value::Null).await["options"], json!({}), "{path}");
    }
    let mounts = test.data(Operation::Read, "sys/mounts", Value::Null).await;
    assert_eq!(
        (&mounts["a/"]["options"], &mounts["sys/"]["options"], &mounts["cubbyhole/"]["options"]),
        (&json!({}), &Value::Null, &Value::Null)
    );
}

#[tokio::test]
async fn creation_properties_of_a_mount_cannot_be_tuned() {
    let test = TestCore::new(&KINDS).await;
    enable(&test, "sys/mounts/a", json!({ "type": "kv", "local": true })).await.unwrap();
    for (sent, name) in [(json!({ "local": false }), "local"), (json!({ "seal_wrap": true }), "seal_wrap")] {
        check_error(
            enable(&test, "sys/mounts/a/tune", sent).await,
            &format!("{name:?} is set when a mount is enabled and cannot be changed"),
        );
    }
    check_error(
        enable(&test, "sys/mounts/a/tune", json!({ "type": "x" })).await,
        "the type of a mount is set when it is enabled and cannot be changed",
    );
    enable(&test, "sys/mounts/a/tune", json!({ "local": true, "seal_wrap": "false", "type": "kv", "description": "d" })).await.unwrap();
}

#[tokio::test]
async fn the_configuration_decides_whether_key_shares_need_a_token() {
    let test = TestCore::new(&KINDS).await;
    let status = || test.core.serve(bare_request(Operation::Read, "sys/generate-root/attempt"));
    assert!(status().await.is_err());
    test.core.set_unauthenticated_access(UnauthenticatedAccess { generate_root: true, rekey: false });
    assert!(status().await.is_ok());
    assert!(test.core.serve(bare_request(Operation::Read, "sys/rekey/init")).await.is_err());
    test.core.set_unauthenticated_access(UnauthenticatedAccess::default());
    assert!(status().await.is_err());
}

#[tokio::test]
async fn a_policy_with_blanks_around_its_name_is_read_and_deleted() {
    let test = TestCore::new(&KINDS).await;
    let text = |name: &str| json!(format!("path {name:?} {{ capabilities = [\"read\"] }}"));
    for name in ["a", "b"] {
        test.call(Operation::Update, &format!("sys/policies/acl/{name}"), json!({ "policy": text(name) })).await.unwrap();
    }
    let row = |name| crate::base::keys::policy(&NamespaceId::default(), name);
    let copy = test.node.context.write(|txn| {
        let policy = txn.get(&row("b"))?.unwrap();
        txn.put(row(" a"), policy);
        Ok(())
    });
    copy.await.unwrap();

    let read = async || test.data(Operation::Read, "sys/policies/acl/ a", Value::Null).await["policy"].take();
    assert_eq!(read().await, text("b"));
    test.call(Operation::Delete, "sys/policies/acl/ a", Value::Null).await.unwrap();
    assert_eq!(read().await, text("a"));
}

#[tokio::test]
async fn mount_paths_do_not_overlap() {
    let test = TestCore::new(&KINDS).await;
    enable(&test, "sys/mounts/a/b", json!({ "type": "kv" })).await.unwrap();
    check_error(enable(&test, "sys/mounts/a/b", json!({ "type": "kv" })).await, "path is already in use at a/b/");
    check_error(enable(&test, "sys/mounts/a/b", json!({ "type": "kv", "local": true })).await, "path is already in use at a/b/");
    check_error(enable(&test, "sys/mounts/a", json!({ "type": "kv" })).await, "existing mount at a/b/");
    check_error(enable(&test, "sys/mounts/a/b/c", json!({ "type": "kv" })).await, "existing mount at a/b/");
    check_error(enable(&test, "sys/mounts/sys", json!({ "type": "kv" })).await, "cannot mount \"sys/\"");
    check_error(enable(&test, "sys/mounts/c", json!({ "type": "nope" })).await, "plugin not found in the catalog: nope");
    check_error(enable(&test, "sys/mounts/c", json!({ "type": "cubbyhole" })).await, "mount type of \"cubbyhole\" is not mountable");
    check_error(enable(&test, "sys/mounts/c", json!({})).await, "backend type must be specified as a string");
    check_error(enable(&test, "sys/auth/token", json!({ "type": "token" })).await, "token credential backend cannot be instantiated");
    check_error(test.call(Operation::Delete, "sys/mounts/sys", Value::Null).await, "cannot unmount \"sys/\"");
    check_error(test.call(Operation::Read, "sys/mounts/none", Value::Null).await, "No secret engine mount at none/");
    test.call(Operation::Delete, "sys/mounts/none", Value::Null).await.unwrap();
}

#[tokio::test]
async fn kv_has_two_versions_and_supports_the_preflight_check() {
    let test = TestCore::new(&KINDS).await;
    enable(&test, "sys/mounts/two", json!({ "type": "kv-v2", "description": null, "options": null })).await.unwrap();
    enable(&test, "sys/mounts/one", json!({ "type": "kv", "options": { "version": 1 } })).await.unwrap();
    let seen = test.data(Operation::Read, "sys/internal/ui/mounts/two/data/a", Value::Null).await;
    assert_eq!((&seen["path"], &seen["options"]["version"], &seen["type"]), (&json!("two/"), &json!("2"), &json!("kv")));
    test.call(Operation::Update, "two/data/a", json!({ "data": { "k": "v" } })).await.unwrap();
    assert_eq!(test.data(Operation::Read, "two/data/a", Value::Null).await["data"], json!({ "k": "v" }));
    test.call(Operation::Update, "one/a", json!({ "k": "v" })).await.unwrap();
    assert_eq!(test.data(Operation::Read, "one/a", Value::Null).await, json!({ "k": "v" }));
    let weak = test.token(&["default"]).await;
    let text = "preflight capability check returned 403, please ensure client's policies grant access to path \"two/data/a/\"";
    check_error(test.call_as(&weak, Operation::Read, "sys/internal/ui/mounts/two/data/a", Value::Null).await, text);
}

#[tokio::test]
async fn tuning_returns_effective_ttls_and_rejects_contradictions() {
    let test = TestCore::new(&KINDS).await;
    enable(&test, "sys/auth/up", json!({ "type": "userpass" })).await.unwrap();
    let tuned = test.data(Operation::Read, "sys/auth/up/tune", Value::Null).await;
    assert_eq!((&tuned["default_lease_ttl"], &tuned["token_type"]), (&json!(2_764_800), &json!("default-service")));
    enable(&test, "sys/mounts/auth/up/tune", json!({ "default_lease_ttl": "1h", "max_lease_ttl": "2h", "description": "d" }))
        .await
        .unwrap();
    let tuned = test.data(Operation::Read, "sys/mounts/auth/up/tune", Value::Null).await;
    assert_eq!((&tuned["default_lease_ttl"], &tuned["max_lease_ttl"], &tuned["description"]), (&json!(3600), &json!(7200), &json!("d")));
    let text = "backend max lease TTL of 60 would be less than backend default lease TTL of 3600";
    check_error(enable(&test, "sys/auth/up/tune", json!({ "max_lease_ttl": 60 })).await, text);
}

#[tokio::test]
async fn lease_ttls_may_be_longer_than_the_systems_maximum() {
    let test = TestCore::new(&KINDS).await;
    enable(&test, "sys/mounts/a", json!({ "type": "kv" })).await.unwrap();
    enable(&test, "sys/mounts/a/tune", json!({ "default_lease_ttl": "9999h" })).await.unwrap();
    enable(&test, "sys/mounts/a/tune", json!({ "max_lease_ttl": "175200h" })).await.unwrap();
    let tuned = test.data(Operation::Read, "sys/mounts/a/tune", Value::Null).await;
    assert_eq!((&tuned["default_lease_ttl"], &tuned["max_lease_ttl"]), (&json!(9999 * 3600), &json!(175_200 * 3600)));
    check_error(
        enable(&test, "sys/mounts/a/tune", json!({ "max_lease_ttl": "9999999h" })).await,
        "unable to parse max TTL of 9999999h: invalid duration",
    );
}

#[tokio::test]
async fn a_server_describes_its_machine_and_a_mount_its_paths() {
    let test = TestCore::new(&KINDS).await;
    let host = test.data(Operation::Read, "sys/host-info", Value::Null).await;
    assert!(host["memory"]["total"].as_u64() > Some(0), "{host}");
    enable(&test, "sys/mounts/a", json!({ "type": "kv-v2" })).await.unwrap();
    for (path, expected) in [("sys", "host-info"), ("a/", "metadata"), ("sys/host-info", "Operations:")] {
        let help = test.call(Operation::Help, path, Value::Null).await.unwrap().raw.unwrap();
        let help: Value = serde_json::from_slice(&help.bytes).unwrap();
        assert!(help["help"].as_str().is_some_and(|text| text.contains(expected)), "{path}: {help}");
    }
}

#[tokio::test]
async fn the_catalog_lists_plugins_of_every_type() {
    let test = TestCore::new(coffer_engines::ALL).await;
    let catalog = test.data(Operation::Read, "sys/plugins/catalog", Value::Null).await;
    let name = json!("postgresql-database-plugin");
    assert!(catalog["database"].as_array().unwrap().contains(&name), "{catalog}");
    assert!(catalog["detailed"].as_array().unwrap().iter().any(|plugin| plugin["name"] == name && plugin["type"] == "database"));
    let plugin = test.data(Operation::Read, "sys/plugins/catalog/database/postgresql-database-plugin", Value::Null).await;
    assert_eq!((&plugin["name"], &plugin["builtin"]), (&name, &json!(true)));
}

#[tokio::test]
async fn log_levels_and_loggers_are_checked() {
    let test = TestCore::new(&KINDS).await;
    let set = async |path: &str, level: Value| enable(&test, path, json!({ "level": level })).await;
    check_error(set("sys/loggers/nope", json!("debug")).await, "logger \"nope\" not found");
    check_error(set("sys/loggers", json!("loud")).await, "invalid level: it must be trace, debug, info, warn, error or off");
    check_error(set("sys/loggers", json!("")).await, "level is required");
}

#[tokio::test]
async fn tuning_keeps_other_options() {
    let test = TestCore::new(&KINDS).await;
    enable(&test, "sys/mounts/a", json!({ "type": "kv-v2" })).await.unwrap();
    enable(&test, "sys/mounts/a/tune", json!({ "options": { "other": "x" } })).await.unwrap();
    let tuned = test.data(Operation::Read, "sys/mounts/a/tune", Value::Null).await;
    assert_eq!(tuned["options"], json!({ "other": "x", "version": "2" }));
    test.call(Operation::Update, "a/data/x", json!({ "data": { "k": "v" } })).await.unwrap();
}

#[tokio::test]
async fn an_upgraded_mount_keeps_its_secrets() {
    let test = TestCore::new(&KINDS).await;
    enable(&test, "sys/mounts/a", json!({ "type": "kv" })).await.unwrap();
    for path in ["a/x", "a/deep/er/config"] {
        test.call(Operation::Update, path, json!({ "k": path })).await.unwrap();
    }
    let reply = enable(&test, "sys/mounts/a/tune", json!({ "options": { "version": "2" } })).await.unwrap();
    assert!(reply.warnings[0].starts_with("Upgrading mount from version 1 to version 2."), "{:?}", reply.warnings);
    for (path, value) in [("a/data/x", "a/x"), ("a/data/deep/er/config", "a/deep/er/config")] {
        assert_eq!(test.data(Operation::Read, path, Value::Null).await["data"], json!({ "k": value }));
    }
    check_error(
        enable(&test, "sys/mounts/a/tune", json!({ "options": { "version": "1" } })).await,
        "cannot downgrade mount from version 2",
    );
}

/// Regardless of the number of secrets.
#[tokio::test]
async fn secrets_of_version_1_become_the_first_version_of_their_key() {
    let test = TestCore::new(&KINDS).await;
    let ask = |operation, path, body| test.call(operation, path, body);
    enable(&test, "sys/mounts/a", json!({ "type": "kv" })).await.unwrap();
    for number in 0..1001 {
        test.call(Operation::Update, &format!("a/many/{number}"), json!({ "n": number })).await.unwrap();
    }
    for path in ["a/x", "a/y", "a/z"] {
        ask(Operation::Update, path, json!({ "k": "old" })).await.unwrap();
    }
    enable(&test, "sys/mounts/a/tune", json!({ "options": { "version": "2" } })).await.unwrap();
    assert_eq!(test.data(Operation::Read, "a/data/many/1000", Value::Null).await["data"], json!({ "n": 1000 }));

    let write = |cas| json!({ "data": { "k": "new" }, "options": { "cas": cas } });
    check_error(ask(Operation::Update, "a/data/x", write(0)).await, "check-and-set parameter did not match the current version");
    assert_eq!(test.data(Operation::Update, "a/data/x", write(1)).await["version"], 2);
    assert_eq!(test.data(Operation::Update, "a/data/new", write(0)).await["version"], 1);
    for (version, value) in [(0, "new"), (1, "old"), (2, "new")] {
        assert_eq!(test.data(Operation::Read, "a/data/x", json!({ "version": version })).await["data"], json!({ "k": value }));
    }
    let listed = |page| test.data(Operation::List, "a/metadata/", page);
    assert_eq!(listed(Value::Null).await["keys"], json!(["many/", "new", "x", "y", "z"]));
    assert_eq!(listed(json!({ "after": "many/", "limit": 2 })).await["keys"], json!(["new", "x"]));

    ask(Operation::Update, "a/destroy/x", json!({ "versions": [1] })).await.unwrap();
    ask(Operation::Delete, "a/metadata/y", Value::Null).await.unwrap();
    ask(Operation::Update, "a/metadata/z", json!({ "max_versions": 1 })).await.unwrap();
    assert_eq!(test.data(Operation::Read, "a/data/z", Value::Null).await["data"], json!({ "k": "old" }));
    ask(Operation::Update, "a/data/z", json!({ "data": { "k": "new" } })).await.unwrap();
    assert!(ask(Operation::Read, "a/data/y", Value::Null).await.unwrap().is_missing);
    let left = test.node.store.reader().list(&KeyPrefix::new(Scope::Shared, ""), None, usize::MAX).unwrap();
    let left: Vec<_> = left.iter().filter(|path| path.contains("/plain/") && !path.contains("/many/")).collect();
    assert!(left.is_empty(), "what was erased is still stored: {left:?}");
}

/// Concurrent writes are stored or rejected.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_during_an_upgrade_are_not_lost() {
    let test = Arc::new(TestCore::new(&KINDS).await);
    for round in 0..20 {
        let mount = format!("m{round}");
        enable(&test, &format!("sys/mounts/{mount}"), json!({ "type": "kv" })).await.unwrap();
        let writers: Vec<_> = (0..4)
            .map(|writer| {
                let (test, mount) = (test.clone(), mount.clone());
                tokio::spawn(async move {
                    let mut written = Vec::new();
                    for number in 0..200 {
                        let name = format!("{writer}-{number}");
                        match test.call(Operation::Update, &format!("{mount}/{name}"), json!({ "k": "v" })).await {
                            // Version 2 has no such path and returns a warning.
                            Ok(reply) if !reply.warnings.is_empty() => break,
                            Ok(_) => written.push(name),
                            Err(_) => {}
                        }
                    }
                    written
                })
            })
            .collect();
        tokio::task::yield_now().await;
        enable(&test, &format!("sys/mounts/{mount}/tune"), json!({ "options": { "version": "2" } })).await.unwrap();
        for writer in writers {
            for name in writer.await.unwrap() {
                assert_eq!(
                    test.data(Operation::Read, &format!("{mount}/data/{name}"), Value::Null).await["data"],
                    json!({ "k": "v" }),
                    "{name}"
                );
            }
        }
    }
}

#[tokio::test]
async fn a_moved_mount_keeps_its_data() {
    let test = TestCore::new(&KINDS).await;
    enable(&test, "sys/mounts/a", json!({ "type": "kv" })).await.unwrap();
    test.call(Operation::Update, "a/x", json!({ "k": "v" })).await.unwrap();
    let moved = test.data(Operation::Update, "sys/remount", json!({ "from": "a", "to": "b" })).await;
    let status = test.data(Operation::Read, &format!("sys/remount/status/{}", moved["migration_id"].as_str().unwrap()), Value::Null).await;
    assert_eq!(status["migration_info"], json!({ "source_mount": "a/", "target_mount": "b/", "status": "success" }));
    assert!(test.call(Operation::Read, "a/x", Value::Null).await.is_err());
    // Until the rows of former mounts are deleted.
    enable(&test, "sys/mounts/gone", json!({ "type": "kv" })).await.unwrap();
    test.call(Operation::Update, "gone/canary", json!({ "k": "v" })).await.unwrap();
    test.call(Operation::Delete, "sys/mounts/gone", Value::Null).await.unwrap();
    let is_left = || test.node.store.reader().list(&KeyPrefix::new(Scope::Shared, ""), None, usize::MAX).unwrap();
    let swept = async {
        while is_left().iter().any(|path| path.ends_with("canary")) {
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(std::time::Duration::from_secs(10), swept).await.unwrap();
    assert_eq!(test.data(Operation::Read, "b/x", Value::Null).await, json!({ "k": "v" }));
}

#[tokio::test]
async fn a_moved_local_mount_stays_local() {
    let test = TestCore::new(&KINDS).await;
    enable(&test, "sys/mounts/a", json!({ "type": "kv", "local": true })).await.unwrap();
    test.call(Operation::Update, "a/x", json!({ "k": "v" })).await.unwrap();
    test.call(Operation::Update, "sys/remount", json!({ "from": "a", "to": "b" })).await.unwrap();
    assert_eq!(test.data(Operation::Read, "sys/mounts/b", Value::Null).await["local"], true);
    assert_eq!(test.data(Operation::Read, "b/x", Value::Null).await, json!({ "k": "v" }));
}

/// Returns the token of a user with the policy root.
async fn log_in(test: &TestCore) -> coffer_types::Secret<String> {
    enable(test, "sys/auth/up", json!({ "type": "userpass" })).await.unwrap();
    let all = r#"path "*" { capabilities = ["create", "read", "update", "delete", "list", "sudo"] }"#;
    enable(test, "sys/policies/acl/all", json!({ "policy": all })).await.unwrap();
    enable(test, "auth/up/users/a", json!({ "password": "pw", "token_policies": "all" })).await.unwrap();
    enable(test, "auth/up/login/a", json!({ "password": "pw" })).await.unwrap().auth.unwrap().client_token
}

#[tokio::test]
async fn a_user_can_disable_the_auth_method_of_his_login() {
    let test = TestCore::new(&KINDS).await;
    let token = log_in(&test).await;
    check_error(
        test.call_as(&token, Operation::Update, "sys/remount", json!({ "from": "auth/up", "to": "auth/down" })).await,
        "moving \"auth/up/\" revokes its tokens, including that of this request: log in with another auth method",
    );
    test.call_as(&token, Operation::Delete, "sys/auth/up", Value::Null).await.unwrap();
    assert!(test.call(Operation::Read, "sys/auth/up", Value::Null).await.is_err());
    assert!(test.call_as(&token, Operation::Read, "auth/token/lookup-self", Value::Null).await.is_err());
}

/// Names of users and policies are case-insensitive.
#[tokio::test]
async fn capitals_bypass_no_policy_rule() {
    let test = TestCore::new(&KINDS).await;
    log_in(&test).await;
    let rules = r#"
        path "auth/up/users/o*" { capabilities = ["create", "update"] }
        path "auth/up/users/O*" { capabilities = ["create", "update"] }
        path "auth/up/users/A*" { capabilities = ["create", "update"] }
        path "auth/up/users/admin/*" { capabilities = ["deny"] }
        path "sys/policies/acl/*" { capabilities = ["create", "update"] }
        path "sys/policies/acl/all" { capabilities = ["deny"] }
        path "auth/up/*" { capabilities = ["read"] }
        path "auth/up/users/Ann/password" { capabilities = ["update"] }
    "#;
    enable(&test, "sys/policies/acl/helpdesk", json!({ "policy": rules })).await.unwrap();
    for user in ["admin", "other", "ann"] {
        enable(&test, &format!("auth/up/users/{user}"), json!({ "password": "pw", "token_policies": "helpdesk" })).await.unwrap();
    }
    let token = enable(&test, "auth/up/login/other", json!({ "password": "pw" })).await.unwrap().auth.unwrap().client_token;
    let may = async |path: &str, body: Value| test.call_as(&token, Operation::Update, path, body).await.is_ok();
    for (user, expected) in [("admin", false), ("ADMIN", false), ("other", true), ("Other", true), ("Ann", true)] {
        assert_eq!(may(&format!("auth/up/users/{user}/password"), json!({ "password": "new" })).await, expected, "{user}");
    }
    for (policy, expected) in [("all", false), ("All", false), ("New", true)] {
        assert_eq!(may(&format!("sys/policies/acl/{policy}"), json!({ "policy": rules })).await, expected, "{policy}");
    }
}

#[tokio::test]
async fn an_audit_device_is_tested_before_it_is_enabled() {
    let test = TestCore::new(&KINDS).await;
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("audit.log");
    enable(&test, "sys/audit/file", json!({ "type": "file", "options": { "file_path": path } })).await.unwrap();
    let first: Value = serde_json::from_str(std::fs::read_to_string(path).unwrap().lines().next().unwrap()).unwrap();
    assert_eq!(first["request"]["path"], "sys/audit/test");
}

#[tokio::test]
async fn a_login_is_renewed_while_its_user_is_unchanged() {
    let test = TestCore::new(&KINDS).await;
    let token = log_in(&test).await;
    let renew = || test.call_as(&token, Operation::Update, "auth/token/renew-self", json!({}));
    renew().await.unwrap();
    enable(&test, "auth/up/users/a/policies", json!({ "token_policies": "default" })).await.unwrap();
    check_error(renew().await, "the policies of this token's user have changed: log in again");
    test.call(Operation::Delete, "auth/up/users/a", Value::Null).await.unwrap();
    check_error(renew().await, "the user of this token is gone");
}

#[tokio::test]
async fn users_log_in_and_are_locked_out() {
    let test = TestCore::new(&KINDS).await;
    enable(&test, "sys/auth/userpass", json!({ "type": "userpass" })).await.unwrap();
    enable(&test, "auth/userpass/users/ann", json!({ "password": "right", "token_policies": "default" })).await.unwrap();
    let login = |password: &'static str| enable(&test, "auth/userpass/login/ann", json!({ "password": password }));
    let auth = login("right").await.unwrap().auth.unwrap();
    test.call_as(&auth.client_token, Operation::Read, "auth/token/lookup-self", Value::Null).await.unwrap();
    for _ in 0..5 {
        login("wrong").await.unwrap_err();
    }
    check_error(login("right").await, "permission denied");
    test.call(Operation::Delete, "sys/auth/userpass", Value::Null).await.unwrap();
    let after = test.call_as(&auth.client_token, Operation::Read, "auth/token/lookup-self", Value::Null).await;
    assert!(after.is_err(), "tokens end with their mount");
}

#[tokio::test]
async fn a_login_that_started_before_the_lockout_is_rejected() {
    let test = TestCore::new(&KINDS).await;
    enable(&test, "sys/auth/userpass", json!({ "type": "userpass" })).await.unwrap();
    // Such a login writes nothing, so no precondition rejects it.
    let user = json!({ "password": "right", "token_policies": "default", "token_type": "batch" });
    enable(&test, "auth/userpass/users/ann", user).await.unwrap();
    let login = |password: &'static str| enable(&test, "auth/userpass/login/ann", json!({ "password": password }));
    login("right").await.unwrap();
    let mut early = std::pin::pin!(login("right"));
    assert!(futures::poll!(&mut early).is_pending(), "the password is being looked at");
    for _ in 0..5 {
        login("wrong").await.unwrap_err();
    }
    check_error(early.await, "permission denied");
}

#[tokio::test]
async fn tools_return_random_bytes_and_hashes() {
    let test = TestCore::new(&KINDS).await;
    let random = test.data(Operation::Update, "sys/tools/random/8", json!({ "format": "hex" })).await;
    assert_eq!(random["random_bytes"].as_str().unwrap().len(), 16);
    let sum = test.data(Operation::Update, "sys/tools/hash/sha2-256", json!({ "input": "aGVsbG8=" })).await;
    assert_eq!(sum["sum"], "2cf24dba5fb0a30e26e83b2ac5b9e29e1b161e5c1fa7425e73043362938b9824");
}

#[tokio::test]
async fn responses_warn_about_ignored_fields() {
    let test = TestCore::new(&KINDS).await;
    enable(&test, "sys/mounts/two", json!({ "type": "kv-v2" })).await.unwrap();
    enable(&test, "sys/mounts/one", json!({ "type": "kv" })).await.unwrap();
    enable(&test, "sys/auth/userpass", json!({ "type": "userpass" })).await.unwrap();
    let warnings = async |operation, path: &str, body: Value| test.call(operation, path, body).await.unwrap().warnings;
    let ignored = |names: &str| vec![format!("Endpoint ignored these unrecognized parameters: [{names}]")];
    let replaced = |names: &str| {
        vec![format!("Endpoint replaced the value of these parameters with the values captured from the endpoint's path: [{names}]")]
    };
    let write = Operation::Update;
    assert_eq!(warnings(write, "two/data/a", json!({ "data": {}, "zz": 1, "aa": 2 })).await, ignored("aa zz"));
    assert_eq!(warnings(write, "two/data/a", json!({ "data": {}, "path": "x" })).await, replaced("path"));
    assert_eq!(warnings(write, "auth/token/create", json!({ "foo": 1, "ttl": "1h" })).await, ignored("foo"));
    assert_eq!(warnings(write, "sys/capabilities-self", json!({ "path": "a", "q": 1 })).await, ignored("q"));
    assert_eq!(warnings(Operation::Read, "sys/mounts", json!({ "q": "1" })).await, ignored("q"));
    let both = warnings(write, "sys/tools/random/8", json!({ "q": 1, "urlbytes": 1 })).await;
    assert_eq!(both, [ignored("q"), replaced("urlbytes")].concat());
    // Responses without a body have no warnings, and some endpoints accept any field.
    assert!(warnings(write, "auth/userpass/users/ann", json!({ "password": "pw", "q": 1 })).await.is_empty());
    assert_eq!(warnings(write, "auth/userpass/login/ann", json!({ "password": "pw", "q": 1 })).await, ignored("q"));
    assert!(warnings(write, "one/a", json!({ "path": 1, "q": 1 })).await.is_empty());
    assert_eq!(warnings(Operation::Read, "one/a", json!({ "q": "1" })).await, ignored("q"));
    assert!(warnings(write, "cubbyhole/a", json!({ "q": 1 })).await.is_empty());
    let idle = warnings(write, "sys/policies/acl/idle", json!({ "policy": "# path \"a\" {}" })).await;
    assert_eq!(idle, ["this policy has no rules: it allows nothing"]);
}

/// Checks the core's endpoints with the conformance tests for engines.
#[tokio::test]
async fn endpoints_of_the_core_conform() {
    let test = TestCore::new(&KINDS).await;
    for (prefix, mount) in [("sys/", MountBackend::System), ("auth/token/", MountBackend::Token)] {
        let endpoints = &test.core.endpoints;
        let ask = async |operation, path: &str, data| test.call(operation, &format!("{prefix}{path}"), data).await.map(drop);
        for route in endpoints.areas(&mount).iter().flat_map(|area| area.routes()) {
            let verb = route.help.split(' ').next().unwrap_or_default();
            assert!(verb.ends_with('s'), "{}: the help text begins with a verb in the third person", route.pattern);
            check_endpoint(
                prefix,
                route,
                |operation, path| endpoints.find(&mount, operation, path).map(|(_, route, captures)| (route, captures)),
                &ask,
            )
            .await;
        }
    }
}

/// `chaos` builds stop a node where such a request commits.
#[tokio::test]
async fn rotations_and_revocations_declare_their_failpoints() {
    let test = TestCore::new(&[]).await;
    let routes = [MountBackend::System, MountBackend::Token].map(|mount| test.core.endpoints.routes(&mount)).concat();
    for route in routes {
        let expected = match route.pattern {
            "rotate" | "rotate/keyring" => Some(CommitFailpoint::KeyringWrite),
            pattern => pattern.contains("revoke").then_some(CommitFailpoint::RevokeWrite),
        };
        assert_eq!(route.failpoint, expected, "{}", route.pattern);
    }
}

/// Unknown fields are rejected only if the endpoint declares its fields.
#[tokio::test]
async fn irreversible_endpoints_declare_their_fields() {
    let test = TestCore::new(&KINDS).await;
    let routes = test.core.endpoints.routes(&MountBackend::System);
    let changes: Vec<&Route> = routes.into_iter().filter(|route| route.writes == WriteScope::Cluster).collect();
    for pattern in ["storage/raft/remove-peer", "replication/secondary/enable"] {
        assert!(changes.iter().any(|route| route.pattern == pattern), "{changes:?}");
    }
    let open: Vec<_> = changes.iter().filter(|route| !matches!(route.fields, Fields::Typed(_))).collect();
    assert!(open.is_empty(), "{open:?}");
}

/// The command line prints the required policy without calling a server.
#[tokio::test]
async fn clients_know_which_paths_need_sudo() {
    let test = TestCore::new(&KINDS).await;
    let routes_of = |prefix: &str, mount: MountBackend| {
        let routes = test.core.endpoints.routes(&mount);
        routes.into_iter().map(|route| (format!("{prefix}/{}", route.pattern), route.access)).collect::<Vec<_>>()
    };
    let all = [routes_of("sys", MountBackend::System), routes_of("auth/token", MountBackend::Token)].concat();
    assert!(all.len() > 50, "{}", all.len());
    // A placeholder matches like any other part.
    let wrong: Vec<_> = all.iter().filter(|(path, access)| sudo::requires_sudo(path) != (*access == Access::Sudo)).collect();
    assert!(wrong.is_empty(), "types/sudo.rs differs for {wrong:#?}");
}

#[tokio::test]
async fn a_password_policy_generates_passwords() {
    const POLICY: &str = "length = 20\nrule \"charset\" { charset = \"abcdef\" }\nrule \"charset\" { charset = \"0123\" min-chars = 2 }";
    let test = TestCore::new(&[]).await;
    let path = "sys/policies/password/Team/Long";
    assert!(test.call(Operation::List, "sys/policies/password/", Value::Null).await.unwrap().is_missing);
    check_error(test.call(Operation::Read, path, Value::Null).await, "policy does not exist");
    for (sent, part) in [
        (json!({}), "missing policy"),
        (json!({ "policy": "length = 20" }), "invalid password policy: no charset specified"),
        (
            json!({ "policy": "length = 9 rule \"charset\" { charset = \"a\" min-chars = 9 } rule \"charset\" { charset = \"bcdefghijk\" }" }),
            "unable to generate password",
        ),
    ] {
        let error = test.call(Operation::Update, path, sent).await.unwrap_err().to_string();
        assert!(error.contains(part), "{error}");
    }
    test.call(Operation::Update, path, json!({ "policy": POLICY })).await.unwrap();
    assert_eq!(test.data(Operation::Read, path, Value::Null).await, json!({ "policy": POLICY }));
    assert_eq!(test.data(Operation::List, "sys/policies/password/", Value::Null).await["keys"], json!(["Team/Long"]));
    let generate =
        async || test.data(Operation::Read, &format!("{path}/generate"), Value::Null).await["password"].as_str().unwrap().to_owned();
    let (first, second) = (generate().await, generate().await);
    assert!(first.len() == 20 && first != second && first.chars().all(|c| "abcdef0123".contains(c)), "{first} {second}");
    // Engines use the same policy, and its changes apply to them.
    let made = || {
        test.core
            .mounts()
            .passwords()
            .in_namespace(&NamespaceId::ROOT)
            .generate("Team/Long")
            .map(|password| password.expose().len())
            .map_err(|error| error.to_string())
    };
    assert_eq!(made(), Ok(20));
    test.call(Operation::Update, path, json!({ "policy": POLICY.replace("20", "30") })).await.unwrap();
    assert_eq!(made(), Ok(30));
    test.call(Operation::Delete, path, Value::Null).await.unwrap();
    assert!(made().unwrap_err().contains("there is no password policy \"Team/Long\""));
    check_error(test.call(Operation::Read, &format!("{path}/generate"), Value::Null).await, "policy does not exist");
}
