//! `config/rotate-root`, with a stand-in for the access keys of one IAM user.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::{Value, json};

use super::KIND;
use coffer_sdk::AlarmClock;
use coffer_sdk::Operation::{Read, Update};
use coffer_sdk::PeriodicContext;
use coffer_sdk::external::web;
use coffer_sdk::harness::Harness;
use coffer_types::Ttl;

/// Keys in the order of their creation. `KEYn` is valid while its element is true.
type Keys = Arc<Mutex<Vec<bool>>>;

async fn configured() -> (Harness, Keys) {
    let (mut harness, keys) = (Harness::new(&KIND, &[]), Arc::new(Mutex::new(vec![true])));
    let shared = keys.clone();
    web::serve(&harness.connector, "iam.example", 443, move |request| {
        let form: HashMap<String, String> = url::form_urlencoded::parse(request.body.as_bytes()).into_owned().collect();
        let (mut keys, id) = (shared.lock(), |number: usize| format!("<AccessKeyId>KEY{number}</AccessKeyId>"));
        let valid: Vec<usize> = (0..keys.len()).filter(|number| keys[*number]).collect();
        let error = |code: &str| (400, format!("<Error><Code>{code}</Code></Error>").into());
        if !valid.iter().any(|number| request.authorization.contains(&format!("Credential=KEY{number}/"))) {
            return error("InvalidClientTokenId");
        }
        let xml: String = match form["Action"].as_str() {
            "ListAccessKeys" => valid.into_iter().map(id).collect(),
            "CreateAccessKey" if valid.len() == 2 => return error("LimitExceeded"),
            "CreateAccessKey" => {
                keys.push(true);
                id(keys.len() - 1) + "<SecretAccessKey>secret</SecretAccessKey>"
            }
            _ if std::mem::take(&mut keys[form["AccessKeyId"][3..].parse::<usize>().unwrap()]) => String::new(),
            _ => return error("NoSuchEntity"),
        };
        (200, format!("<Response>{xml}</Response>").into())
    });
    assert!(harness.call(Update, "config/rotate-root", Value::Null).await.unwrap_err().to_string().contains("has no credentials"));
    let config = json!({ "access_key": "KEY0", "secret_key": "secret", "iam_endpoint": "iam.example", "max_retries": 0 });
    harness.call(Update, "config/client", config).await.unwrap();
    // The harness interrupts the first attempt, which leaves a key behind.
    assert_eq!(harness.data(Update, "config/rotate-root", Value::Null).await, json!({ "access_key": "KEY2" }));
    (harness, keys)
}

/// Runs the task that deletes the old key, and returns the configured key.
async fn a_minute_later(harness: &mut Harness) -> Value {
    assert_eq!(harness.run_due_external_tasks().await.unwrap(), 0);
    harness.now = harness.now.plus(Ttl(60));
    assert_eq!(harness.run_due_external_tasks().await.unwrap(), 1);
    harness.data(Read, "config/client", Value::Null).await["access_key"].clone()
}

#[tokio::test]
async fn the_old_key_is_deleted_a_minute_after_the_rotation() {
    let (mut harness, keys) = configured().await;
    assert!(harness.call(Update, "config/rotate-root", Value::Null).await.unwrap_err().to_string().contains("second access key"));
    assert_eq!(*keys.lock(), [true, false, true]);
    assert_eq!(a_minute_later(&mut harness).await, "KEY2");
    assert_eq!(*keys.lock(), [false, false, true]);
}

#[tokio::test]
async fn the_old_key_is_used_again_if_the_new_one_is_lost() {
    let (mut harness, keys) = configured().await;
    keys.lock()[2] = false;
    assert_eq!(a_minute_later(&mut harness).await, "KEY0");
    assert!(keys.lock()[0]);
}

#[tokio::test]
async fn a_key_that_is_configured_again_is_not_deleted() {
    let (mut harness, keys) = configured().await;
    // A write that only repeats the initial key would keep the rotated one.
    harness.call(Update, "config/client", json!({ "access_key": "KEY0", "secret_key": "written-again" })).await.unwrap();
    assert_eq!(a_minute_later(&mut harness).await, "KEY0");
    assert!(keys.lock()[0]);
}

#[tokio::test]
async fn the_old_key_deletes_itself_if_the_configured_one_is_cleared() {
    let (mut harness, keys) = configured().await;
    harness.call(Update, "config/client", json!({ "access_key": "", "secret_key": "" })).await.unwrap();
    assert_eq!(a_minute_later(&mut harness).await, "");
    assert!(!keys.lock()[0]);
}

#[tokio::test]
async fn a_promoted_cluster_deletes_the_key_that_its_predecessor_has_left() {
    let (mut harness, keys) = configured().await;
    harness.now = harness.now.plus(Ttl(60));
    let (due, mut txn) = (PeriodicContext { mount: &harness.mount, clock: AlarmClock::new(harness.now), is_copy: false }, harness.begin());
    let lost = harness.engine.engine().next_external_task(&due, &mut txn.storage(&harness.mount.id, harness.mount.scope, KIND.local));
    assert!(lost.unwrap().is_some() && harness.commit(txn));
    for tasks in [1, 0] {
        harness.now = harness.now.plus(Ttl(3600));
        assert_eq!(harness.run_due_external_tasks().await.unwrap(), tasks);
        assert_eq!(*keys.lock(), [false, false, true]);
    }
}
