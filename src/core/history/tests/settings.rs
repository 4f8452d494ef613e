//! Undo of configurations, second factors, quotas and keys that are one row.

use serde_json::{Value, json};

use super::{Fixture, Results, assert_has};
use crate::base::history_keys;
use crate::history::rows::Window;
use coffer_sdk::Operation::Update;
use coffer_types::Scope;

async fn enable(test: &Fixture, table: &str, kinds: &[&str]) {
    for kind in kinds {
        test.put(&format!("sys/{table}/{kind}"), json!({ "type": kind })).await;
    }
}

fn connection(user: &str, password: &str) -> Value {
    let url = "postgres://{{username}}:{{password}}@db.invalid/app";
    json!({"plugin_name": "postgresql-database-plugin", "connection_url": url, "username": user, "password": password, "verify_connection": false})
}

#[tokio::test]
async fn deleted_settings_return_with_their_mounts() {
    let test = Fixture::new().await;
    enable(&test, "mounts", &["ssh", "totp", "database"]).await;
    enable(&test, "auth", &["aws"]).await;
    let objects = [
        ("ssh/config/ca", json!({"generate_signing_key": true, "key_type": "ed25519"})),
        ("totp/keys/k", json!({"generate": true, "issuer": "a", "account_name": "b"})),
        ("database/config/db", connection("vault", "first")),
        ("auth/aws/config/client", json!({"access_key": "a", "secret_key": "b", "rotation_period": "24h"})),
        ("auth/aws/config/sts/123456789012", json!({"sts_role": "arn:aws:iam::123456789012:role/a"})),
        ("identity/oidc/key/k", json!({"algorithm": "ES256", "allowed_client_ids": "*"})),
        ("identity/oidc/role/r", json!({"key": "k"})),
        ("identity/oidc/client/c", json!({"key": "k"})),
        ("identity/oidc/scope/s", json!({"description": "s"})),
        ("sys/quotas/rate-limit/global", json!({"rate": 100_000})),
        ("sys/quotas/lease-count/ssh", json!({"path": "ssh", "max_leases": 5})),
        ("sys/config/cors", json!({"allowed_origins": "https://a.example"})),
    ];
    let mut before = Vec::new();
    for (path, fields) in &objects {
        test.call(Update, path, fields.clone()).await.unwrap();
        before.push(test.get(path).await);
    }
    let from = test.mark();
    for path in objects.iter().rev().map(|(path, _)| *path).chain(["sys/mounts/ssh", "sys/mounts/database", "sys/auth/aws"]) {
        test.script_delete(path).await;
    }
    test.settle().await;
    let results = test.undo(&from, json!({})).await;
    assert!(results.values().all(|result| result.starts_with("restored") && !result.contains("incomplete")), "{results:#?}");
    for ((path, _), mut before) in objects.iter().zip(before) {
        let mut after = test.get(path).await;
        for data in [&mut before, &mut after] {
            data.as_object_mut().unwrap().remove("next_vault_rotation");
        }
        assert_eq!(after, before, "{path}");
    }
    assert_eq!(test.undo(&from, json!({})).await, Results::new());
    assert_has(&test.get_at(&from, "totp/code/k").await.unwrap_err(), "only reads and listings");
}

#[tokio::test]
async fn a_written_credential_is_replaced_only_if_it_is_named_or_of_another_account() {
    let test = Fixture::new().await;
    enable(&test, "mounts", &["database"]).await;
    let stored_password = |name: &str| {
        let router = test.core.mounts.router().unwrap();
        let mount = &router.at(&Default::default(), "database/").unwrap().mount;
        let mut txn = test.node.context.begin().unwrap();
        let row: Value = txn.storage(&mount.id, mount.scope, &[]).get_json(&format!("config/{name}")).unwrap().unwrap();
        row["details"]["password"].clone()
    };
    for name in ["reset", "moved"] {
        test.put(&format!("database/config/{name}"), connection(name, "first")).await;
    }
    let from = test.mark();
    test.script_put("database/config/reset", json!({"password": "second", "allowed_roles": "*"})).await;
    test.script_put("database/config/moved", connection("other", "second")).await;
    let results = test.undo(&from, json!({})).await;
    assert_has(&results["database/config/reset"], "include_credentials names this path\"] incomplete");
    assert_eq!(test.get("database/config/reset").await["allowed_roles"], json!([]));
    assert_eq!([stored_password("reset"), stored_password("moved")], ["second", "first"]);
    test.undo(&from, json!({"include_credentials": "database/config/reset"})).await;
    assert_eq!(stored_password("reset"), "first");
    assert_eq!(test.undo(&from, json!({"include_credentials": "database/config/reset"})).await, Results::new());
}

#[tokio::test]
async fn a_replaced_authority_stays_unless_it_is_named() {
    let test = Fixture::new().await;
    enable(&test, "mounts", &["ssh"]).await;
    let generate = json!({"generate_signing_key": true, "key_type": "ed25519"});
    let former = test.put("ssh/config/ca", generate.clone()).await;
    let from = test.mark();
    test.script_delete("ssh/config/ca").await;
    let newer = test.script_put("ssh/config/ca", generate).await;
    assert_has(&test.undo(&from, json!({})).await["ssh/config/ca"], "incomplete");
    assert_eq!(test.get("ssh/config/ca").await["public_key"], newer["public_key"]);
    test.undo(&from, json!({"include_credentials": "ssh/config/ca"})).await;
    assert_eq!(test.get("ssh/config/ca").await["public_key"], former["public_key"]);
}

#[tokio::test]
async fn an_auth_method_never_returns_without_its_second_factor() {
    let test = Fixture::new().await;
    test.put("auth/userpass/users/ann", json!({"password": "p"})).await;
    let method = test.put("identity/mfa/method/totp", json!({"issuer": "a"})).await["method_id"].as_str().unwrap().to_owned();
    let accessor = &test.get("sys/auth/userpass").await["accessor"];
    test.put("identity/mfa/login-enforcement/e", json!({"mfa_method_ids": method, "auth_method_accessors": accessor})).await;
    let has_token = async || {
        let login = test.call(Update, "auth/userpass/login/ann", json!({"password": "p"})).await;
        login.is_ok_and(|response| response.auth.is_some_and(|auth| !auth.client_token.expose().is_empty()))
    };
    let from = test.mark();
    for path in ["identity/mfa/login-enforcement/e", &format!("identity/mfa/method/totp/{method}"), "sys/auth/userpass"] {
        test.script_delete(path).await;
    }
    test.settle().await;
    assert_has(&test.undo(&from, json!({"path": "auth/userpass"})).await["sys/auth/userpass"], "the login enforcement");

    let mut body = json!({"from": from, "to": test.mark()});
    loop {
        let page = test.put("sys/history/undo", body.clone()).await;
        assert!(!has_token().await, "{page}");
        let Some(next) = page["next"].as_str() else { break };
        body["after"] = next.into();
    }
    assert!(test.get("auth/userpass/users/ann").await.is_object());
    assert_eq!(test.get(&format!("identity/mfa/method/totp/{method}")).await["issuer"], "a");
}

#[tokio::test]
async fn a_change_of_the_history_is_named_and_stays() {
    let test = Fixture::new().await;
    let from = test.mark();
    test.script_put("sys/config/history", json!({"retention": "1h"})).await;
    assert_has(&test.undo(&from, json!({"force": true})).await["sys/config/history"], "incomplete");
    assert_eq!(test.get("sys/config/history").await["retention"], 3600);
}

#[tokio::test]
async fn the_time_before_an_upgrade_is_a_gap_for_settings() {
    let test = Fixture::new().await;
    test.put("v1/a", json!({"v": "good"})).await;
    let from = test.mark();
    assert_eq!(test.put("sys/history/undo", json!({ "from": from })).await["gaps"], json!([]));
    let row = history_keys::window(Scope::Shared);
    let mut txn = test.node.context.begin().unwrap();
    let window: Window = txn.get_json(&row).unwrap().unwrap();
    txn.put_json(row, &Window { full_start: None, ..window });
    test.node.context.commit(txn, test.node.context.now()).await.unwrap();

    assert_has(&test.put("sys/history/undo", json!({ "from": from })).await["gaps"].to_string(), "configurations");
    assert_has(&test.get_at(&from, "pki/config/urls").await.unwrap_err(), "no configurations and accounts yet");
    assert_eq!(test.get_at(&from, "v1/a").await.unwrap()["v"], "good");
}

#[tokio::test]
async fn the_settings_of_the_cluster_return_and_a_bucket_keeps_its_key() {
    const AUTOPILOT: &str = "sys/storage/raft/autopilot/configuration";
    let schedule = |name: &str| format!("sys/storage/raft/snapshot-auto/config/{name}");
    let test = Fixture::new().await;
    let bucket = json!({
        "interval": "24h", "storage_type": "aws-s3", "aws_s3_bucket": "backups", "aws_s3_region": "r", "path_prefix": "p",
        "aws_s3_endpoint": "http://127.0.0.1:1", "aws_access_key_id": "first", "aws_secret_access_key": "s",
    });
    test.put(AUTOPILOT, json!({"max_trailing_logs": 5})).await;
    test.put(&schedule("deleted"), bucket.clone()).await;
    test.put(&schedule("changed"), bucket).await;
    let before = test.get(&schedule("deleted")).await;
    let from = test.mark();
    test.script_put(AUTOPILOT, json!({"max_trailing_logs": 7})).await;
    test.script_delete(&schedule("deleted")).await;
    test.script_put(&schedule("changed"), json!({"interval": "1h", "aws_access_key_id": "second"})).await;
    assert_eq!(test.get("sys/history").await["changes"].as_array().unwrap().iter().filter(|change| change["path"] == AUTOPILOT).count(), 2);

    let results = test.undo_as(&test.root, "sys/history/local/undo", json!({"from": from, "accessor": test.accessor})).await;
    assert_has(&results[&schedule("changed")], "access key stays");
    assert_eq!(test.get(AUTOPILOT).await["max_trailing_logs"], 5);
    assert_eq!(test.get(&schedule("deleted")).await, before);
    let changed = test.get(&schedule("changed")).await;
    assert_eq!((&changed["interval"], &changed["aws_access_key_id"]), (&before["interval"], &json!("second")));
}
