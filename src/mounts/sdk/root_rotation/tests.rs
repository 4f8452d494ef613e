//! Schedules, with an engine that counts its rotations.

use serde_json::{Map, Value, json};

use super::*;
use crate::Handler::SyncHandler;
use crate::Operation::{Delete, Read, Update};
use crate::harness::Harness;
use crate::{Endpoint, Engine, EngineKind, ExternalTask, Fields, MountClass, open};

const HOUR: u64 = 3600;
const OUTAGE: &str = "outage";

struct Counter;

static ENDPOINTS: &[Endpoint<Counter>] = &[Endpoint::new(
    "config/:name",
    &[Read, Update, Delete],
    "Returns the number of started rotations.",
    SyncHandler(|_, call, storage| Ok(Reply::json(json!({ "starts": storage.get_json::<u64>(call.path)? })))),
)
.fields(Fields::Typed(&[FIELDS]))];

#[async_trait]
impl Engine for Counter {
    fn root_credential(&self) -> Option<&dyn RootCredential> {
        Some(self)
    }
    async fn run_external_task(
        &self,
        _: &ExternalTask,
        _: Timestamp,
        storage: &mut Storage<'_>,
    ) -> Result<Map<String, Value>, EngineError> {
        if storage.get_json(OUTAGE)? == Some(true) { Err(EngineError::Unavailable(OUTAGE.to_owned())) } else { Ok(Map::new()) }
    }
}

#[async_trait]
impl RootCredential for Counter {
    fn config_pattern(&self) -> &'static str {
        "config/:name"
    }
    fn fields(&self) -> CredentialFields {
        CredentialFields::LDAP
    }
    fn check_rotation(&self, _: &str, _: Ttl, _: &mut Storage<'_>) -> Result<(), EngineError> {
        Ok(())
    }
    async fn start_rotation(&self, path: &str, _: &Mount, _: Timestamp, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
        let starts = storage.get_json::<u64>(path)?.unwrap_or(0);
        storage.put_json(path, &(starts + 1));
        Ok(Reply::empty().with_external_task(Map::new()))
    }
}

async fn scheduled(fields: Value) -> Harness {
    let mut harness = Harness::new(&EngineKind::new("counter", MountClass::Secret, |_| open(Counter, ENDPOINTS)), &[]);
    harness.call(Update, "config/a.b", fields).await.unwrap();
    harness
}

fn set_outage(harness: &mut Harness, is_down: bool) {
    let mut txn = harness.begin();
    txn.storage(&harness.mount.id, harness.mount.scope, &[]).put_json(OUTAGE, &is_down);
    assert!(harness.commit(txn));
}

async fn read(harness: &mut Harness, field: &str) -> Value {
    harness.data(Read, "config/a.b", Value::Null).await.get(field).cloned().unwrap_or_default()
}

#[tokio::test]
async fn writing_the_same_schedule_does_not_postpone_a_rotation() {
    let fields = json!({ "rotation_period": "1h", "rotation_schedule": "", "rotation_window": 0, "disable_automated_rotation": false });
    let mut harness = scheduled(fields.clone()).await;
    assert_eq!(harness.rotate_roots_after(HOUR - 1).await, 0);
    harness.call(Update, "config/a.b", fields).await.unwrap();
    assert_eq!(harness.rotate_roots_after(1).await, 1);
    assert_eq!(harness.rotate_roots_after(5 * HOUR).await, 1, "missed periods are not repeated");
    assert_eq!(read(&mut harness, "next_vault_rotation").await, harness.now.plus(Ttl(HOUR)).rfc3339());
}

#[tokio::test]
async fn a_schedule_is_suspended_cleared_or_deleted() {
    let mut harness = scheduled(json!({ "rotation_period": "1h", "disable_automated_rotation": true })).await;
    assert_eq!(harness.rotate_roots_after(2 * HOUR).await, 0);
    harness.call(Update, "config/a.b", json!({ "disable_automated_rotation": false, "rotation_schedule": "" })).await.unwrap();
    assert_eq!((harness.rotate_roots_after(0).await, harness.rotate_roots_after(HOUR).await), (0, 1));
    for (operation, fields) in [(Update, json!({ "rotation_period": 0 })), (Delete, Value::Null)] {
        let mut harness = scheduled(json!({ "rotation_period": "1h" })).await;
        harness.call(operation, "config/a.b", fields).await.unwrap();
        assert_eq!(harness.rows(), 0);
    }
}

#[tokio::test]
async fn a_failed_task_is_retried_within_windows_only() {
    let mut harness = scheduled(json!({ "rotation_schedule": "0 3 * * *", "rotation_window": "1h" })).await;
    set_outage(&mut harness, true);
    for (elapsed, delay) in [(3 * HOUR, 10), (10, 20), (20, 40)] {
        assert_eq!(harness.rotate_roots_after(elapsed).await, 0);
        assert_eq!(read(&mut harness, "next_vault_rotation").await, harness.now.plus(Ttl(delay)).rfc3339());
    }
    set_outage(&mut harness, false);
    assert_eq!((harness.rotate_roots_after(HOUR).await, read(&mut harness, "last_rotation_error").await), (0, json!(OUTAGE)));
    assert_eq!((harness.rotate_roots_after(23 * HOUR).await, read(&mut harness, "last_rotation_error").await), (1, Value::Null));
    assert_eq!(read(&mut harness, "starts").await, 1);
}

#[tokio::test]
async fn invalid_schedules_are_refused() {
    let mut harness = scheduled(json!({})).await;
    for (fields, expected) in [
        (json!({ "rotation_period": 60, "rotation_schedule": "* * * * *" }), "mutually exclusive"),
        (json!({ "rotation_period": 60, "rotation_window": 60 }), "needs a rotation_schedule"),
        (json!({ "rotation_window": 60 }), "needs a rotation_schedule"),
        (json!({ "rotation_schedule": "* * * * *", "rotation_window": 1 }), "10 seconds or more"),
        (json!({ "rotation_period": -1 }), "rotation_period"),
        (json!({ "rotation_policy": "p" }), "rotation_policy"),
    ] {
        let error = harness.call(Update, "config/a", fields).await.unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
    assert_eq!(harness.rows(), 0);
}
