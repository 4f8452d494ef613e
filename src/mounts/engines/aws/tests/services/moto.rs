//! Static roles and groups, with moto as IAM and STS.

use serde_json::{Value, json};

use super::{KIND, leased, refused};
use crate::test_backup::migrate;
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::external::aws::{AwsClient, AwsRequest, AwsService};
use coffer_sdk::external::rest::encode;
use coffer_sdk::external::xml::texts;
use coffer_sdk::harness::Harness;
use coffer_sdk::{AlarmClock, Body, EngineError, ExternalTask, PeriodicContext};
use coffer_testkit::moto::{Moto, between};
use coffer_types::Ttl;

const URL: &str = "http://aws.example";

fn iam(moto: &Moto, action: &str) -> String {
    moto.call("iam", "", "application/x-www-form-urlencoded", &format!("Version=2010-05-08&Action={action}"))
}

fn keys(moto: &Moto) -> Vec<String> {
    texts(&iam(moto, "ListAccessKeys&UserName=app"), "AccessKeyId")
}

/// Mounts the engine with a new server, which has the users `coffer` and `app`.
async fn mounted() -> (Harness, Moto) {
    let (moto, mut harness) = (Moto::start(None), Harness::new(&KIND, &[]));
    harness.connector.forward("aws.example", 80, moto.address.rsplit_once(':').unwrap().1.parse().unwrap());
    for user in ["coffer", "app"] {
        iam(&moto, &format!("CreateUser&UserName={user}"));
    }
    let key = iam(&moto, "CreateAccessKey&UserName=coffer");
    let root = json!({ "access_key": between(&key, "<AccessKeyId>", "<"), "secret_key": between(&key, "<SecretAccessKey>", "<"),
        "iam_endpoint": URL, "sts_endpoint": URL, "max_retries": 0 });
    harness.call(Update, "config/root", root).await.unwrap();
    (harness, moto)
}

async fn current_key(harness: &mut Harness) -> String {
    harness.data(Read, "static-creds/app", Value::Null).await["access_key"].as_str().unwrap().to_owned()
}

async fn rotate_after(harness: &mut Harness, seconds: u64) -> usize {
    harness.now = harness.now.plus(Ttl(seconds));
    harness.run_due_external_tasks().await.unwrap()
}

/// The harness runs each rotation twice, as after a crash.
#[tokio::test]
async fn a_static_role_has_a_valid_key_until_it_is_deleted() {
    let (mut harness, moto) = mounted().await;
    (0..2).for_each(|_| drop(iam(&moto, "CreateAccessKey&UserName=app")));
    let (newest, id) = (keys(&moto).pop().unwrap(), texts(&iam(&moto, "GetUser&UserName=app"), "UserId").remove(0));
    let role = harness.data(Update, "static-roles/app", json!({ "username": "app", "rotation_period": "1h" })).await;
    let expected = json!({ "name": "app", "id": id, "username": "app", "rotation_period": 3600,
        "assume_role_arn": "", "assume_role_session_name": "", "external_id": "" });
    assert_eq!([&role, &harness.data(Read, "static-roles/app", Value::Null).await], [&expected; 2]);
    assert_eq!(harness.data(List, "static-roles", Value::Null).await, json!({ "keys": ["app"] }));
    let first = current_key(&mut harness).await;
    assert_eq!(keys(&moto), [newest, first.clone()]);

    harness.call(Update, "static-roles/app", json!({ "rotation_period": "2h" })).await.unwrap();
    assert_eq!((rotate_after(&mut harness, 7199).await, current_key(&mut harness).await), (0, first.clone()));
    let (secondary, mut txn) =
        (PeriodicContext { mount: &harness.mount, clock: AlarmClock::new(harness.now.plus(Ttl(1))), is_copy: true }, harness.begin());
    let task = harness.engine.engine().next_external_task(&secondary, &mut txn.storage(&harness.mount.id, harness.mount.scope, &[]));
    assert!(task.unwrap().is_none() && txn.is_read_only(), "a secondary rotates nothing");
    assert_eq!(rotate_after(&mut harness, 1).await, 1);
    let key = harness.data(Read, "static-creds/app", Value::Null).await;
    let (access_key, secret_key) = (key["access_key"].as_str().unwrap(), key["secret_key"].as_str().unwrap());
    assert_eq!((keys(&moto), &key["expiration"]), (vec![first, access_key.to_owned()], &json!("2026-01-01T04:00:00.000Z")));

    let policy = encode(r#"{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "iam:GetUser", "Resource": "*"}]}"#);
    iam(&moto, &format!("PutUserPolicy&UserName=app&PolicyName=own&PolicyDocument={policy}"));
    let (connector, now) = (harness.connector.clone(), harness.now);
    let is_valid = async |secret_key: &str| {
        let client = AwsClient { connector: connector.as_ref(), access_key, secret_key, session_token: None, max_retries: 0, now };
        moto.skip_verification(0);
        let response = client.send(&AwsService::iam("", URL), AwsRequest::new("GetUser").with("UserName", "app")).await;
        moto.skip_verification(u32::MAX);
        response.is_ok()
    };
    assert!(is_valid(secret_key).await && !is_valid("other").await);
    harness.call(Delete, "static-roles/app", Value::Null).await.unwrap();
    assert!(!is_valid(secret_key).await);
    assert_eq!((keys(&moto).len(), harness.rows()), (0, 1));
    assert!(matches!(harness.call(Read, "static-creds/app", Value::Null).await.unwrap().body, Body::Missing(None)));
}

#[tokio::test]
async fn a_static_role_changes_no_keys_of_other_users_or_later_rotations() {
    let (mut harness, moto) = mounted().await;
    let role = |username: &str, period: u64| json!({ "username": username, "rotation_period": period });
    let (txn, interrupted) = harness.run(Update, "static-roles/app", role("app", 60)).await.unwrap();
    assert!(harness.commit(txn));
    assert!(matches!(harness.call(Read, "static-creds/app", Value::Null).await, Err(EngineError::Unavailable(_))));
    let (txn, repeated) = harness.run(Update, "static-roles/app", json!({})).await.unwrap();
    assert!(harness.commit(txn));
    harness.run_external_task(&interrupted.intent.unwrap()).await.unwrap();
    assert_eq!(keys(&moto).len(), 0, "the later rotation has replaced this one");
    harness.run_external_task(&repeated.intent.unwrap()).await.unwrap();
    let key = current_key(&mut harness).await;
    assert_eq!(keys(&moto), [key.as_str()]);

    for (name, data, part) in [
        ("other", json!({ "username": "app" }), "missing \"rotation_period\""),
        ("other", json!({ "rotation_period": 60 }), "missing \"username\""),
        ("other", role("app", 59), "60 seconds or more"),
        ("other", role("none", 60), "NoSuchEntity"),
        ("other", role("coffer", 60), "Coffer itself logs in as"),
        ("other", role("app", 60), "already has the static role \"app\""),
        ("other", json!({ "assume_role_arn": "arn:a" }), "assume_role_arn"),
        ("app", role("coffer", 60), "can't be changed"),
    ] {
        let error = refused(&mut harness, &format!("static-roles/{name}"), data).await;
        assert!(error.contains(part), "{error}");
    }
    for action in [format!("DeleteAccessKey&AccessKeyId={key}").as_str(), "DeleteUser", "CreateUser", "CreateAccessKey"] {
        iam(&moto, &format!("{action}&UserName=app"));
    }
    let before = keys(&moto);
    harness.now = harness.now.plus(Ttl(60));
    let error = harness.run_due_external_tasks().await.unwrap_err();
    assert!(matches!(&error, EngineError::AsFailure(text) if text.contains("is another user")), "{error}");
    assert_eq!(keys(&moto), before);
}

#[tokio::test]
async fn sessions_are_issued_for_groups_and_moved_static_roles_rotate() {
    let (mut harness, moto) = mounted().await;
    let policy = encode(r#"{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "s3:*", "Resource": "*"}]}"#);
    iam(&moto, "CreateGroup&GroupName=dev");
    harness.call(Update, "roles/dev", json!({ "credential_type": "federation_token", "iam_groups": "dev" })).await.unwrap();
    assert!(refused(&mut harness, "creds/dev", json!({})).await.contains("have no policies"));
    iam(&moto, &format!("PutGroupPolicy&GroupName=dev&PolicyName=own&PolicyDocument={policy}"));
    assert!(leased(&mut harness, "creds/dev", json!({})).await.0["session_token"].is_string());

    let key = texts(&iam(&moto, "CreateAccessKey&UserName=app"), "AccessKeyId").remove(0);
    let id = texts(&iam(&moto, "GetUser&UserName=app"), "UserId").remove(0);
    let rows = json!({
        "static-roles/app": { "name": "app", "id": id, "username": "app", "rotation_period": 3_600_000_000_000_i64 },
        "static-creds/app": { "access_key": key, "secret_key": "s", "expiration": "2026-01-01T00:10:00Z" },
    });
    assert_eq!(migrate(&mut harness, &KIND, rows), [""; 0]);
    assert_eq!((rotate_after(&mut harness, 599).await, current_key(&mut harness).await), (0, key.clone()));
    assert_eq!(rotate_after(&mut harness, 1).await, 1);
    assert_eq!(keys(&moto), [key, current_key(&mut harness).await]);
}

/// Starts the scheduled task without running it, as a primary does that is replaced then.
fn lose_task(harness: &mut Harness) -> ExternalTask {
    let (due, mut txn) = (PeriodicContext { mount: &harness.mount, clock: AlarmClock::new(harness.now), is_copy: false }, harness.begin());
    let task = harness.engine.engine().next_external_task(&due, &mut txn.storage(&harness.mount.id, harness.mount.scope, &[]));
    assert!(harness.commit(txn));
    task.unwrap().expect("a task is due")
}

#[tokio::test]
async fn a_promoted_cluster_finishes_the_rotations_of_its_predecessor() {
    let (mut harness, moto) = mounted().await;
    let (txn, _) = harness.run(Update, "static-roles/app", json!({ "username": "app", "rotation_period": "2160h" })).await.unwrap();
    assert!(harness.commit(txn));
    assert_eq!(rotate_after(&mut harness, 3600).await, 1);
    assert_eq!(keys(&moto), [current_key(&mut harness).await]);

    let root_keys = || texts(&iam(&moto, "ListAccessKeys&UserName=coffer"), "AccessKeyId");
    let rotated = harness.data(Update, "config/rotate-root", json!({})).await;
    harness.now = harness.now.plus(Ttl(60));
    let first = lose_task(&mut harness);
    harness.now = harness.now.plus(Ttl(3600));
    lose_task(&mut harness);
    harness.run_external_task(&first).await.unwrap();
    assert_eq!(root_keys().len(), 2, "the later task has replaced this one");
    assert_eq!(rotate_after(&mut harness, 3600).await, 1);
    assert_eq!(root_keys(), [rotated["access_key"].as_str().unwrap()]);
    assert_eq!(rotate_after(&mut harness, 3600).await, 0);
}

#[tokio::test]
async fn the_root_key_rotates_on_a_schedule_and_survives_a_concurrent_attempt() {
    let (mut harness, moto) = mounted().await;
    let policy = encode(r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"*","Resource":"*"}]}"#);
    iam(&moto, &format!("PutUserPolicy&UserName=coffer&PolicyName=all&PolicyDocument={policy}"));
    let stored_key = async |harness: &mut Harness| harness.data(Read, "config/root", Value::Null).await["access_key"].take();
    harness.call(Update, "config/root", json!({ "rotation_period": "1h" })).await.unwrap();
    let first = stored_key(&mut harness).await;
    assert_eq!((harness.rotate_roots_after(3600).await, rotate_after(&mut harness, 60).await), (1, 1));
    let second = stored_key(&mut harness).await;
    assert!(second != first && json!(texts(&iam(&moto, "ListAccessKeys&UserName=coffer"), "AccessKeyId")) == json!([second]));

    assert_eq!(harness.rotate_roots_after(3600).await, 1);
    iam(&moto, &format!("DeleteAccessKey&UserName=coffer&AccessKeyId={}", stored_key(&mut harness).await.as_str().unwrap()));
    moto.skip_verification(0);
    assert_eq!((rotate_after(&mut harness, 60).await, stored_key(&mut harness).await), (1, second));
}

#[tokio::test]
async fn the_initial_key_neither_returns_nor_outlives_its_configuration() {
    let (mut harness, moto) = mounted().await;
    let stored_key = async |harness: &mut Harness| harness.data(Read, "config/root", Value::Null).await["access_key"].take();
    let mut config = json!({ "access_key": stored_key(&mut harness).await, "secret_key": "initial", "rotation_period": "1h" });
    harness.call(Update, "config/root", config.clone()).await.unwrap();
    assert_eq!(harness.rotate_roots_after(3600).await, 1);
    let rotated = stored_key(&mut harness).await;
    harness.check_rotated_credential_is_kept("config/root", config.clone()).await;
    config["access_key"] = rotated.clone();
    harness.check_rotated_credential_is_kept("config/root", config).await;
    harness.call(Update, "config/root", json!({ "access_key": "", "secret_key": "", "rotation_period": 0 })).await.unwrap();
    assert_eq!(rotate_after(&mut harness, 60).await, 1);
    assert_eq!(json!(texts(&iam(&moto, "ListAccessKeys&UserName=coffer"), "AccessKeyId")), json!([rotated]));
}
