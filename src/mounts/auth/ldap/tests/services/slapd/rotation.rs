//! `config/rotate-root`. The directory lets `cn=reader` set passwords.

use serde_json::{Value, json};

use super::{config, log_in, mounted, set};
use coffer_sdk::EngineError;
use coffer_sdk::Operation::{Read, Update};
use coffer_sdk::harness::Harness;

const ROTATE: &str = "config/rotate-root";

async fn can_log_in(harness: &mut Harness) -> bool {
    log_in(harness, "alice", "of-alice").await.is_ok()
}

#[tokio::test]
async fn a_rotation_invalidates_the_old_password() {
    let (mut harness, server, _) = mounted();
    harness.connector.forward("primary.example", 389, server.port);
    set(&mut harness, "config", config(json!({ "rotation_url": "ldap://primary.example" }))).await;
    for _ in 0..2 {
        set(&mut harness, ROTATE, Value::Null).await;
    }
    assert!(harness.connector.called().iter().all(|(host, _)| host == "primary.example"));
    assert!(can_log_in(&mut harness).await);
    assert_eq!(harness.data(Read, "config", Value::Null).await["rotation_url"], "ldap://primary.example");
    set(&mut harness, "config", config(json!({}))).await;
    assert!(can_log_in(&mut harness).await, "a repeated configuration keeps the rotated password");
    set(&mut harness, "config", json!({ "bindpass": config(json!({}))["bindpass"] })).await;
    assert!(!can_log_in(&mut harness).await);
    assert!(harness.call(Update, ROTATE, Value::Null).await.unwrap_err().to_string().contains("InvalidCredentials"));
}

#[tokio::test]
async fn logins_continue_at_each_step_of_an_interrupted_rotation() {
    let (mut harness, _server, _) = mounted();
    set(&mut harness, "config", config(json!({}))).await;
    let before = harness.data(Read, "config", Value::Null).await;
    let mut tasks = Vec::new();
    for _ in 0..4 {
        let (txn, reply) = harness.run(Update, ROTATE, Value::Null).await.unwrap();
        assert!(harness.commit(txn) && can_log_in(&mut harness).await);
        // The directory has the new password, and the node stops before it commits the result.
        let (task, mut txn) = (reply.intent.unwrap(), harness.begin());
        let storage = &mut txn.storage(&harness.mount.id, harness.mount.scope, &[]);
        harness.engine.engine().run_external_task(&task, harness.now, storage).await.unwrap();
        assert!(can_log_in(&mut harness).await);
        tasks.push(task);
    }
    assert_eq!(harness.data(Read, "config", Value::Null).await, before, "no password is returned");
    for task in tasks {
        harness.run_external_task(&task).await.unwrap();
        assert!(can_log_in(&mut harness).await);
    }
}

#[tokio::test]
async fn a_refused_rotation_retains_the_password() {
    let (mut harness, _server, _) = mounted();
    harness.repeats_tasks = false;
    for (settings, part) in [
        (json!({ "bindpass": "" }), "config needs bindpass"),
        (json!({ "binddn": "reader@example.org" }), "a distinguished name"),
        (json!({ "password_policy": "missing" }), "missing"),
        (json!({ "password_policy": "", "schema": "other" }), "schema must be"),
        (
            json!({ "schema": "openldap", "binddn": "uid=twin,ou=people,dc=example,dc=org", "bindpass": "of-twin" }),
            "refuses a new password",
        ),
    ] {
        set(&mut harness, "config", config(settings)).await;
        let error = harness.call(Update, ROTATE, Value::Null).await.unwrap_err();
        assert!(error.to_string().contains(part) && !matches!(error, EngineError::Unavailable(_)), "{error}");
    }
    assert!(can_log_in(&mut harness).await);
    assert!(harness.call(Update, "config", json!({ "rotation_url": "http://a" })).await.unwrap_err().to_string().contains("rotation_url"));
}
