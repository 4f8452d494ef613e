//! Guarantees of the request pipeline, on a core in memory.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use serde_json::{Map, Value, json};

use crate::base::{RequestError, WriteError, keys};
use crate::mounts::default_row;
use crate::set::{PrimaryWriteRequest, PrimaryWriteResponse};
use crate::testing::TestCore;
use coffer_raft::CommitError;
use coffer_sdk::Handler::{AsyncHandler, SyncHandler};
use coffer_sdk::{
    Access, AuthInfo, Body, Call, Endpoint, Engine, EngineError, EngineKind, ExternalTask, Field, FieldType, Fields, Grant, LeaseSpec,
    MountClass, Operation, Reply, Request, Storage, WriteScope, open,
};
use coffer_state_machine::{PrimaryState, ReplicationRole, SyncState};
use coffer_types::{Generation, KeyPrefix, Position, RowKey, Scope, SetId, Timestamp, Ttl, WalIndex};

mod combining;
mod conditions;
mod deletion_protection;
mod fields;
mod leadership;
mod limits;
mod namespaces;
mod pages;
mod removals;
mod secondary;
mod standby;
mod tenants;
mod token_ids;
mod unchecked_renewals;

/// Test engine that stores numbers.
struct Numbers;

static NUMBERS: EngineKind = EngineKind { local: &["seen/"], ..EngineKind::new("numbers", MountClass::Secret, |_| open(Numbers, LINES)) };
static RUNS: AtomicU32 = AtomicU32::new(0);
static EXTERNAL_RUNS: AtomicU32 = AtomicU32::new(0);

const NUMBER: Fields = Fields::Typed(&[&[Field::new("number", FieldType::Integer, "The number.")]]);

static LINES: &[Endpoint<Numbers>] = &[
    Endpoint::new("n/:name", &[Operation::Read], "Reads a number.", SyncHandler(read)),
    Endpoint::new("n/:name", &[Operation::Update], "Writes a number.", SyncHandler(write))
        .fields(NUMBER)
        .exists(|_, call, view| Ok(view.exists(call.captures.get("name"))?)),
    Endpoint::new("n/:name", &[Operation::Delete], "Deletes a number.", SyncHandler(delete)),
    Endpoint::new("add/:name", &[Operation::Update], "Adds one.", AsyncHandler(|_, call, view| Box::pin(add(call, view))))
        .exists(|_, call, view| Ok(view.exists(call.captures.get("name"))?)),
    Endpoint::new("lease", &[Operation::Read], "Returns a leased secret.", SyncHandler(lease)).writes(WriteScope::Local),
    Endpoint::new("outside/:name", &[Operation::Update], "Adds one now, and one more by an external task.", SyncHandler(connector)),
    Endpoint::new("completed", &[Operation::Read], "Returns a leased secret that an external task completes.", SyncHandler(completed))
        .writes(WriteScope::Local),
    Endpoint::new("later/:name", &[Operation::Update], "Adds one now, and one more by a background task.", SyncHandler(later)),
    Endpoint::new("seen", &[Operation::Update], "Writes a cluster-local row.", SyncHandler(|_, _, view| one(view, "seen/x")))
        .writes(WriteScope::Local),
    Endpoint::new("either", &[Operation::Update], "Writes a shared row.", SyncHandler(|_, _, view| one(view, "x")))
        .writes(WriteScope::Dynamic),
    Endpoint::new("open", &[Operation::Read], "Needs no token.", SyncHandler(caller)).access(Access::Unauthenticated),
    Endpoint::new("closed", &[Operation::Read], "Needs sudo.", SyncHandler(caller)).access(Access::Sudo),
];

#[async_trait]
impl Engine for Numbers {
    async fn run_external_task(
        &self,
        intent: &ExternalTask,
        _: Timestamp,
        view: &mut Storage<'_>,
    ) -> Result<Map<String, Value>, EngineError> {
        let name = intent.0["name"].as_str().unwrap_or_default();
        EXTERNAL_RUNS.fetch_add(u32::from(name == "a"), Ordering::Relaxed);
        let number = view.get_json::<i64>(name)?.unwrap_or(0);
        view.put_json(name, &(number + 1));
        Ok(Map::from_iter([("secret".to_owned(), json!("made outside"))]))
    }
}

fn connector(_: &Numbers, call: &Call<'_>, view: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let name = call.captures.get("name");
    let number = view.get_json::<i64>(name)?.unwrap_or(0);
    view.put_json(name, &(number + 1));
    Ok(Reply::empty().with_external_task(Map::from_iter([("name".to_owned(), json!(name))])))
}

fn later(engine: &Numbers, call: &Call<'_>, view: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let intent = connector(engine, call, view)?.intent.expect("it has one");
    Ok(Reply::empty().with_background_task(intent.0))
}

fn read(_: &Numbers, call: &Call<'_>, view: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let number = view.get_json::<i64>(call.captures.get("name"))?;
    Ok(number.map_or_else(Reply::not_found, |number| Reply::json(json!({ "number": number }))))
}

fn write(_: &Numbers, call: &Call<'_>, view: &mut Storage<'_>) -> Result<Reply, EngineError> {
    view.put_json(call.captures.get("name"), &call.data().integer("number")?.unwrap_or(0));
    Ok(Reply::empty())
}

fn delete(_: &Numbers, call: &Call<'_>, view: &mut Storage<'_>) -> Result<Reply, EngineError> {
    view.delete(call.captures.get("name"));
    Ok(Reply::empty())
}

async fn add(call: &Call<'_>, view: &mut Storage<'_>) -> Result<Reply, EngineError> {
    RUNS.fetch_add(1, Ordering::Relaxed);
    let name = call.captures.get("name");
    let number = view.get_json::<i64>(name)?.unwrap_or(0);
    tokio::task::yield_now().await;
    view.put_json(name, &(number + 1));
    Ok(Reply::json(json!({ "number": number + 1 })))
}

fn lease(_: &Numbers, _: &Call<'_>, _: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let spec = LeaseSpec { ttl: Ttl(60), renewable: true, ..LeaseSpec::default() };
    let Body::Data(data) = Reply::json(json!({ "key": "k" })).body else { return Err(EngineError::Denied) };
    Ok(Body::Leased(data, spec).into())
}

fn completed(engine: &Numbers, call: &Call<'_>, view: &mut Storage<'_>) -> Result<Reply, EngineError> {
    Ok(lease(engine, call, view)?.completed_by_task(Map::from_iter([("name".to_owned(), json!("seen/completed"))])))
}

fn one(view: &mut Storage<'_>, name: &str) -> Result<Reply, EngineError> {
    view.put_json(name, &1);
    Ok(Reply::empty())
}

fn caller(_: &Numbers, call: &Call<'_>, _: &mut Storage<'_>) -> Result<Reply, EngineError> {
    Ok(Reply::json(json!({ "caller": call.caller.display_name })))
}

/// Auth method that counts its logins in a shared row.
static COUNTED_LOGIN: EngineKind = EngineKind::new("door", MountClass::Auth, |_| open(Numbers, COUNTED_LOGIN_LINES));

static COUNTED_LOGIN_LINES: &[Endpoint<Numbers>] =
    &[Endpoint::new("login", &[Operation::Update], "Logs in and counts the login.", SyncHandler(count_login))
        .access(Access::Unauthenticated)
        .writes(WriteScope::Dynamic)];

fn count_login(_: &Numbers, _: &Call<'_>, view: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let before = view.get_json::<u32>("logins")?.unwrap_or(0);
    view.put_json("logins", &(before + 1));
    Ok(Body::Login(Box::new(Grant { display_name: "guest".to_owned(), ..Grant::default() })).into())
}

static KINDS: &[&EngineKind] = &[&NUMBERS, &COUNTED_LOGIN];

async fn mounted() -> TestCore {
    let test = TestCore::new(KINDS).await;
    test.call(Operation::Update, "sys/mounts/num", json!({ "type": "numbers" })).await.unwrap();
    test
}

fn secondary() -> ReplicationRole {
    ReplicationRole::Secondary { set: SetId::new("s"), generation: Generation(1), sync: SyncState::Streaming }
}

fn primary() -> ReplicationRole {
    ReplicationRole::Primary { set: SetId::new("s"), generation: Generation(1), state: PrimaryState::Active }
}

#[track_caller]
fn refused<T: std::fmt::Debug>(result: Result<T, RequestError>, text: &str) {
    let error = result.unwrap_err().to_string();
    assert!(error.contains(text), "{error:?} does not say {text:?}");
}

fn rows_of(test: &TestCore, scope: Scope, mount: &str) -> usize {
    test.node.store.reader().list(&KeyPrefix::new(scope, format!("{mount}/")), None, 100).unwrap().len()
}

#[tokio::test]
async fn reads_return_written_values() {
    let test = mounted().await;
    test.call(Operation::Update, "num/n/a", json!({ "number": 7 })).await.unwrap();
    assert_eq!(test.data(Operation::Read, "num/n/a", Value::Null).await, json!({ "number": 7 }));
    test.call(Operation::Delete, "num/n/a", Value::Null).await.unwrap();
    assert!(test.call(Operation::Read, "num/n/a", Value::Null).await.unwrap().is_missing);
}

#[tokio::test]
async fn an_external_task_may_write_the_same_rows() {
    let test = mounted().await;
    for times in 1..=2 {
        let response = test.call(Operation::Update, "num/outside/a", Value::Null).await.unwrap();
        assert_eq!(EXTERNAL_RUNS.load(Ordering::Relaxed), times, "once for each request");
        assert_eq!(response.written, Some(test.node.store.positions()), "a secondary waits until it has both entries");
        assert_eq!(test.data(Operation::Read, "num/n/a", Value::Null).await, json!({ "number": 2 * times }));
    }
}

#[tokio::test]
async fn the_result_of_an_external_task_is_part_of_the_response() {
    let test = mounted().await;
    let whole = json!({ "key": "k", "secret": "made outside" });
    let given = test.call(Operation::Read, "num/completed", Value::Null).await.unwrap();
    assert_eq!((Value::Object(given.data.unwrap()), given.lease_id.is_empty()), (whole.clone(), false));

    let request = Request { wrap_ttl: Some(Ttl(60)), ..test.request(Operation::Read, "num/completed", Value::Null) };
    let wrapped = test.core.serve(request).await.unwrap();
    assert!(wrapped.data.is_none() && wrapped.lease_id.is_empty());
    let token = wrapped.wrap_info.unwrap().token;
    let unwrapped = test.call(Operation::Update, "sys/wrapping/unwrap", json!({ "token": token.expose() })).await.unwrap();
    let envelope: Value = serde_json::from_slice(&unwrapped.raw.unwrap().bytes).unwrap();
    assert_eq!(envelope["data"], whole);
    assert!(envelope["lease_id"].as_str().is_some_and(|id| id.starts_with("num/completed/")), "{envelope}");
}

#[tokio::test]
async fn a_background_task_runs_after_the_response() {
    let test = mounted().await;
    test.call(Operation::Update, "num/later/b", Value::Null).await.unwrap();
    let is_done = async {
        while test.data(Operation::Read, "num/n/b", Value::Null).await != json!({ "number": 2 }) {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), is_done).await.unwrap();
}

#[tokio::test]
async fn unknown_paths_are_distinguished_only_after_authorization() {
    let test = mounted().await;
    refused(test.call(Operation::Read, "nope/a", Value::Null).await, "no handler for route \"nope/a\". route entry not found.");
    refused(test.call(Operation::Read, "num/x/y/z", Value::Null).await, "unsupported path");
    refused(test.call(Operation::List, "num/n/a", Value::Null).await, "unsupported operation");
    let weak = test.token(&["default"]).await;
    refused(test.call_as(&weak, Operation::Read, "nope/a", Value::Null).await, "permission denied");
    refused(test.call_as(&weak, Operation::Read, "num/x/y/z", Value::Null).await, "permission denied");
    let nobody = "hvs.nobody".to_owned().into();
    assert!(matches!(test.call_as(&nobody, Operation::Read, "num/n/a", Value::Null).await, Err(RequestError::BadToken)));
    let request = Request { token: None, ..test.request(Operation::Read, "nope/a", Value::Null) };
    assert!(matches!(test.core.serve(request).await, Err(RequestError::Denied)));
}

#[tokio::test]
async fn policies_tell_create_from_update_and_sudo() {
    let test = mounted().await;
    let policy = r#"path "num/n/*" { capabilities = ["create", "read"] } path "num/closed" { capabilities = ["read"] }"#;
    test.call(Operation::Update, "sys/policies/acl/maker", json!({ "policy": policy })).await.unwrap();
    let maker = test.token(&["maker"]).await;
    test.call_as(&maker, Operation::Update, "num/n/a", json!({ "number": 1 })).await.unwrap();
    refused(test.call_as(&maker, Operation::Update, "num/n/a", json!({ "number": 2 })).await, "permission denied");
    refused(test.call_as(&maker, Operation::Read, "num/closed", Value::Null).await, "permission denied");
    test.call(Operation::Read, "num/closed", Value::Null).await.unwrap();
}

#[tokio::test]
async fn unauthenticated_endpoints_ignore_tokens() {
    let test = mounted().await;
    assert_eq!(test.data(Operation::Read, "num/open", Value::Null).await, json!({ "caller": "" }));
    let request = Request { token: None, ..test.request(Operation::Read, "num/open", Value::Null) };
    test.core.serve(request).await.unwrap();
}

#[tokio::test]
async fn responses_without_a_token_are_not_wrapped() {
    let test = mounted().await;
    let before = test.node.raft.proposed.load(Ordering::Relaxed);
    let request = Request { token: None, wrap_ttl: Some(Ttl(600)), ..test.request(Operation::Read, "num/open", Value::Null) };
    assert!(test.core.serve(request).await.unwrap().wrap_info.is_none());
    assert_eq!(test.node.raft.proposed.load(Ordering::Relaxed), before);
}

#[tokio::test]
async fn concurrent_updates_of_one_row_all_count() {
    let test = Arc::new(mounted().await);
    let before = RUNS.load(Ordering::Relaxed);
    let tasks: Vec<_> = (0..8)
        .map(|_| {
            let test = test.clone();
            tokio::spawn(async move { test.call(Operation::Update, "num/add/x", Value::Null).await.unwrap() })
        })
        .collect();
    for task in tasks {
        task.await.unwrap();
    }
    assert_eq!(test.data(Operation::Read, "num/n/x", Value::Null).await, json!({ "number": 8 }));
    assert!(RUNS.load(Ordering::Relaxed) - before > 8, "some ran again");
}

/// Sends `count` requests at once to a node whose commits are slow. None of them may be refused.
async fn send_at_once(test: &Arc<TestCore>, count: u32, request: impl Fn(u32) -> Request) {
    let requests = (0..count).map(|n| {
        let (test, request) = (test.clone(), request(n));
        async move { test.core.serve(request).await }
    });
    test.node.raft.commit_ms.store(80, Ordering::Relaxed);
    let mut tasks: tokio::task::JoinSet<_> = requests.collect();
    while let Some(response) = tasks.join_next().await {
        response.unwrap().unwrap();
    }
    test.node.raft.commit_ms.store(0, Ordering::Relaxed);
}

#[tokio::test]
async fn writers_of_one_row_queue_until_each_has_written() {
    let test = Arc::new(mounted().await);
    send_at_once(&test, 64, |_| test.request(Operation::Update, "num/add/x", Value::Null)).await;
    assert_eq!(test.data(Operation::Read, "num/n/x", Value::Null).await, json!({ "number": 64 }));
}

#[tokio::test]
async fn mounts_made_at_once_queue_in_both_scopes() {
    let test = Arc::new(mounted().await);
    let mount = |n: u32| {
        let settings = json!({ "type": "numbers", "local": n.is_multiple_of(2) });
        test.request(Operation::Update, &format!("sys/mounts/at-once-{n}"), settings)
    };
    send_at_once(&test, 64, mount).await;
    let mounts = test.data(Operation::Read, "sys/mounts", Value::Null).await;
    assert!((0..64).all(|n| mounts.get(format!("at-once-{n}/")).is_some()));
}

#[tokio::test]
async fn each_use_of_a_limited_token_is_served_and_no_more() {
    let test = Arc::new(mounted().await);
    let created = test.call(Operation::Update, "auth/token/create", json!({ "num_uses": 64 })).await.unwrap();
    let token = created.auth.unwrap().client_token;
    let request =
        |n: u32| Request { token: Some(token.clone()), ..test.request(Operation::Update, &format!("num/n/{n}"), json!({ "number": n })) };
    send_at_once(&test, 64, request).await;
    refused(test.core.serve(request(64)).await, "invalid token");
}

#[tokio::test]
async fn an_unknown_outcome_is_reported_and_not_retried() {
    let test = mounted().await;
    test.node.raft.loses_next_response.store(true, Ordering::Relaxed);
    let result = test.call(Operation::Update, "num/add/x", Value::Null).await;
    assert!(matches!(result, Err(RequestError::Write(WriteError::Commit(CommitError::Unknown)))), "{result:?}");
    assert_eq!(test.data(Operation::Read, "num/n/x", Value::Null).await, json!({ "number": 1 }));
}

#[tokio::test]
async fn rejected_requests_consume_uses_of_a_token() {
    let test = mounted().await;
    let make = json!({ "policies": ["root"], "num_uses": 2 });
    let token = test.call(Operation::Update, "auth/token/create", make).await.unwrap().auth.unwrap().client_token;
    test.call_as(&token, Operation::Update, "num/add/x", Value::Null).await.unwrap();
    refused(test.call_as(&token, Operation::Read, "nope", Value::Null).await, "no handler");
    assert!(matches!(test.call_as(&token, Operation::Read, "num/n/x", Value::Null).await, Err(RequestError::BadToken)));
}

/// A client learns the reason of a rejection only after a use of its token was consumed.
#[tokio::test]
async fn a_rejection_without_a_consumed_use_hides_its_reason() {
    let test = mounted().await;
    let make = json!({ "policies": ["default"], "num_uses": 2 });
    let token = test.call(Operation::Update, "auth/token/create", make).await.unwrap().auth.unwrap().client_token;
    test.node.raft.loses_next_response.store(true, Ordering::Relaxed);
    let lost = test.call_as(&token, Operation::Read, "num/n/x", Value::Null).await;
    assert!(matches!(lost, Err(RequestError::Write(WriteError::Commit(CommitError::Unknown)))), "{lost:?}");
    // The entry was committed, so one use is left for two concurrent requests.
    let ask = || test.call_as(&token, Operation::Read, "num/n/x", Value::Null);
    let (one, other) = tokio::join!(ask(), ask());
    let told = [one, other].into_iter().filter(|told| matches!(told, Err(RequestError::Denied))).count();
    assert_eq!(told, 1);
    assert!(matches!(ask().await, Err(RequestError::BadToken)));
}

#[tokio::test]
async fn a_wrapped_response_is_returned_once() {
    let test = mounted().await;
    test.call(Operation::Update, "num/n/a", json!({ "number": 7 })).await.unwrap();
    let request = Request { wrap_ttl: Some(Ttl(60)), ..test.request(Operation::Read, "num/n/a", Value::Null) };
    let response = test.core.serve(request).await.unwrap();
    assert!(response.data.is_none());
    let wrap = response.wrap_info.unwrap();
    assert_eq!((wrap.ttl, wrap.creation_path.as_str()), (60, "num/n/a"));
    let unwrapped = test.call(Operation::Update, "sys/wrapping/unwrap", json!({ "token": wrap.token.expose() })).await.unwrap();
    let envelope: Value = serde_json::from_slice(&unwrapped.raw.unwrap().bytes).unwrap();
    assert_eq!(envelope["data"], json!({ "number": 7 }));
    let again = test.call(Operation::Update, "sys/wrapping/unwrap", json!({ "token": wrap.token.expose() })).await;
    refused(again, "wrapping token is not valid or does not exist");
}

#[tokio::test]
async fn disabling_revokes_leases_and_deletes_rows() {
    let test = mounted().await;
    let lease = test.call(Operation::Read, "num/lease", Value::Null).await.unwrap();
    assert!(lease.lease_id.starts_with("num/lease/") && lease.lease_duration == 60 && lease.renewable);
    test.call(Operation::Update, "num/n/a", json!({ "number": 7 })).await.unwrap();
    test.call(Operation::Update, "num/seen", Value::Null).await.unwrap();
    let uuid = test.data(Operation::Read, "sys/mounts/num", Value::Null).await["uuid"].as_str().unwrap().to_owned();
    assert_eq!((rows_of(&test, Scope::Shared, &uuid), rows_of(&test, Scope::Local, &uuid)), (1, 1));
    test.call(Operation::Delete, "sys/mounts/num", Value::Null).await.unwrap();
    refused(test.call(Operation::Read, "num/n/a", Value::Null).await, "no handler");
    refused(test.call(Operation::Update, "sys/leases/lookup", json!({ "lease_id": lease.lease_id })).await, "invalid lease");
    let gone = async {
        while rows_of(&test, Scope::Shared, &uuid) + rows_of(&test, Scope::Local, &uuid) > 0 {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(std::time::Duration::from_secs(10), gone).await.unwrap();
}

#[tokio::test]
async fn a_standby_serves_no_requests() {
    let test = mounted().await;
    test.node.raft.lead(false);
    assert!(matches!(test.call(Operation::Read, "num/n/a", Value::Null).await, Err(RequestError::NoActive)));
}

#[tokio::test]
async fn requests_fail_when_no_audit_device_records_them() {
    let test = mounted().await;
    let folder = tempfile::tempdir().unwrap();
    let log = folder.path().join("audit.log");
    let file = |path: &std::path::Path| json!({ "type": "file", "options": { "file_path": path.display().to_string() } });
    test.call(Operation::Update, "sys/audit/file", file(&log)).await.unwrap();
    test.call(Operation::Update, "sys/config/auditing/request-headers/X-Mine", json!({ "hmac": false })).await.unwrap();
    let headers = [("x-mine".to_owned(), vec!["told".to_owned()]), ("x-other".to_owned(), vec!["untold".to_owned()])].into();
    let request = Request { headers, ..test.request(Operation::Update, "num/n/a", json!({ "number": 7 })) };
    test.core.serve(request).await.unwrap();
    let lines = std::fs::read_to_string(&log).unwrap();
    assert!(lines.contains(r#""headers":{"x-mine":["told"]}"#) && !lines.contains("untold"), "{lines}");
    assert!(lines.lines().count() >= 2 && lines.contains("num/n/a"), "{lines}");
    test.call(Operation::Delete, "sys/audit/file", Value::Null).await.unwrap();
    let lines = std::fs::read_to_string(&log).unwrap();
    let ends: Vec<Value> = lines.lines().rev().take(2).map(|line| serde_json::from_str(line).unwrap()).collect();
    let of = |line: &Value| (line["type"].clone(), line["request"]["path"].clone());
    let path = json!("sys/audit/file");
    assert_eq!(
        (of(&ends[1]), of(&ends[0])),
        ((json!("request"), path.clone()), (json!("response"), path)),
        "the device records both request and response"
    );
    let missing = folder.path().join("none/audit.log");
    refused(test.call(Operation::Update, "sys/audit/file", file(&missing)).await, "audit backend failed test message");

    // A row whose device cannot be opened here, as a secondary may receive one.
    let row = json!({ "type": "file", "description": "", "options": { "file_path": missing.display().to_string() }, "salt": "00" });
    let put = |txn: &mut coffer_barrier::Txn| {
        txn.put(RowKey::shared("sys/audit/file"), row.to_string().into_bytes().into());
        Ok(())
    };
    test.core.context().write(put).await.unwrap();
    assert!(matches!(test.call(Operation::Update, "num/n/a", json!({ "number": 8 })).await, Err(RequestError::Audit)));
    assert_eq!(test.core.health().failing_audit_devices, ["file/"]);
    let told = async {
        while test.core.context().store.get(&keys::audit_blocked()).unwrap().is_none() {
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(std::time::Duration::from_secs(20), told).await.expect("standbys are told");
    let proposed = test.node.raft.proposed.load(Ordering::Relaxed);
    assert!(matches!(test.call(Operation::Read, "num/n/a", Value::Null).await, Err(RequestError::Audit)));
    assert_eq!(test.node.raft.proposed.load(Ordering::Relaxed), proposed);
    assert!(test.node.store.role() == ReplicationRole::Alone);
}

/// Returns the audit records, as pairs of request and response.
fn pairs(log: &std::path::Path) -> Vec<(Value, Value)> {
    let lines: Vec<Value> = std::fs::read_to_string(log).unwrap().lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    lines.chunks(2).map(|pair| (pair[0].clone(), pair[1].clone())).collect()
}

#[tokio::test]
async fn audit_records_contain_caller_and_policy_results() {
    let folder = tempfile::tempdir().unwrap();
    let log = folder.path().join("audit.log");
    let test = mounted().await;
    let reader = json!({"policy": "path \"num/n/*\" { capabilities = [\"read\"] }"});
    test.call(Operation::Update, "sys/policies/acl/reader", reader).await.unwrap();
    let token = test.call(Operation::Update, "auth/token/create", json!({"policies": ["reader"], "num_uses": 3, "ttl": 60})).await.unwrap();
    let token = token.auth.unwrap().client_token;
    test.call(Operation::Update, "sys/audit/file", json!({"type": "file", "options": {"file_path": log}})).await.unwrap();
    std::fs::write(&log, "").unwrap();

    let text = |line: &Value, at: &str| line.pointer(at).cloned().unwrap_or(Value::Null);
    let _ = test.call_as(&token, Operation::Read, "num/n/a", Value::Null).await;
    refused(test.call_as(&token, Operation::Update, "num/n/a", Value::Null).await, "permission denied");
    let wrapped = Request { wrap_ttl: Some(Ttl(60)), ..test.request(Operation::Update, "auth/token/create", json!({})) };
    test.core.serve(wrapped).await.unwrap();
    let nobody = Request { token: None, ..test.request(Operation::Read, "num/open", Value::Null) };
    let _ = test.core.serve(nobody).await;

    let pairs = pairs(&log);
    assert_eq!(pairs.len(), 4, "{pairs:#?}");
    for (request, response) in &pairs {
        assert_eq!((text(request, "/type"), text(response, "/type")), (json!("request"), json!("response")));
        assert_eq!((text(request, "/request"), text(request, "/auth")), (text(response, "/request"), text(response, "/auth")));
    }
    let [(read, _), (denied, denied_too), (_, wrapped), (open, _)] = &pairs[..] else { unreachable!() };
    let reader = json!({"allowed": true, "granting_policies": [{"name": "reader", "namespace_id": "root", "type": "acl"}]});
    assert_eq!(text(read, "/auth/policy_results"), reader);
    assert_eq!((text(read, "/auth/token_type"), text(read, "/auth/token_ttl")), (json!("service"), json!(60)));
    assert_eq!((text(read, "/auth/remaining_uses"), text(denied, "/auth/remaining_uses")), (json!(3), json!(2)));
    assert!(text(read, "/request/mount_running_version").is_string() && text(read, "/request/client_id").is_string());
    assert_eq!(text(denied, "/auth/policy_results"), json!({"allowed": false}));
    assert_eq!((text(denied, "/error"), text(denied_too, "/error")), (json!("permission denied"), json!("permission denied")));
    let accessor = text(wrapped, "/response/wrap_info/wrapped_accessor");
    assert!(accessor.as_str().unwrap().starts_with("hmac-sha256:") && text(wrapped, "/response/auth").is_null(), "{wrapped}");
    assert_eq!(text(open, "/auth"), json!({"token_type": "default", "policy_results": {"allowed": true}}));
}

#[tokio::test]
async fn a_secondary_rejects_requests_until_it_has_its_data() {
    let test = mounted().await;
    test.call(Operation::Update, "num/n/a", json!({ "number": 7 })).await.unwrap();
    let filling = ReplicationRole::Secondary { set: SetId::new("set"), generation: Generation(1), sync: SyncState::Initial };
    test.node.set_role(filling);
    let answer = loop {
        match test.call(Operation::Read, "num/n/a", Value::Null).await {
            Err(RequestError::NoActive) => tokio::task::yield_now().await,
            other => break other,
        }
    };
    refused(answer, "is receiving its data");
}

#[test]
fn rejected_requests_consume_one_use_at_most() {
    for (refused, takes) in [
        (RequestError::Denied, true),
        (RequestError::Engine(EngineError::Invalid("wrong".to_owned())), true),
        (RequestError::Write(WriteError::Conflict), true),
        (RequestError::Write(CommitError::Unknown.into()), false),
        (RequestError::Write(CommitError::NotLeader { leader: None }.into()), false),
        (RequestError::NoActive, false),
    ] {
        assert_eq!(super::stages::consumes_token_use(&refused), takes, "{refused:?}");
    }
}

async fn with_user(user: Value) -> TestCore {
    let test = TestCore::new(coffer_auth::ALL).await;
    test.call(Operation::Update, "sys/auth/userpass", json!({ "type": "userpass" })).await.unwrap();
    test.call(Operation::Update, "auth/userpass/users/ann", json!({ "password": "right" })).await.unwrap();
    test.call(Operation::Update, "auth/userpass/users/ann", user).await.unwrap();
    test
}

async fn login(test: &TestCore) -> AuthInfo {
    test.call(Operation::Update, "auth/userpass/login/ann", json!({ "password": "right" })).await.unwrap().auth.unwrap()
}

#[tokio::test]
async fn changed_user_policies_apply_at_the_next_renewal() {
    let test = with_user(json!({ "token_period": "1h" })).await;
    let token = login(&test).await.client_token;
    let renew = async || test.call_as(&token, Operation::Update, "auth/token/renew-self", Value::Null).await;
    let lives = async || renew().await.unwrap().auth.unwrap().fields["lease_duration"].clone();
    assert_eq!(lives().await, 3600);
    test.call(Operation::Update, "auth/userpass/users/ann", json!({ "token_period": 0, "token_max_ttl": "2h" })).await.unwrap();
    test.node.clock.advance(1800);
    assert_eq!(lives().await, 5400, "two hours from the login");
    test.node.clock.advance(5400);
    renew().await.unwrap_err();
}

#[tokio::test]
async fn the_token_type_of_a_mount_applies_to_its_logins() {
    let test = with_user(json!({})).await;
    for (of_mount, of_user, expected) in [
        ("default-service", "default", "service"),
        ("default-service", "batch", "batch"),
        ("default-batch", "default", "batch"),
        ("default-batch", "default-service", "service"),
        ("service", "batch", "service"),
        ("batch", "service", "batch"),
    ] {
        test.call(Operation::Update, "sys/auth/userpass/tune", json!({ "token_type": of_mount })).await.unwrap();
        test.call(Operation::Update, "auth/userpass/users/ann", json!({ "token_type": of_user })).await.unwrap();
        let fields = login(&test).await.fields;
        let is_service = expected == "service";
        assert_eq!((&fields["token_type"], &fields["renewable"]), (&json!(expected), &json!(is_service)), "{of_mount} {of_user}");
    }
}

#[tokio::test]
async fn a_new_token_role_needs_create_and_an_existing_one_update() {
    let test = mounted().await;
    for (capability, may_make, may_change) in [("create", true, false), ("update", false, true)] {
        let rules = format!("path \"auth/token/roles/*\" {{ capabilities = [\"{capability}\"] }}");
        test.call(Operation::Update, &format!("sys/policies/acl/{capability}"), json!({ "policy": rules })).await.unwrap();
        test.call(Operation::Update, "auth/token/roles/there", json!({})).await.unwrap();
        let token = test.token(&[capability]).await;
        for (role, may) in [(capability, may_make), ("there", may_change)] {
            let written = test.call_as(&token, Operation::Update, &format!("auth/token/roles/{role}"), json!({})).await;
            assert_eq!(written.is_ok(), may, "{capability} {role}");
        }
    }
}

/// Each request in progress holds its future.
#[tokio::test]
async fn the_future_of_a_request_is_small() {
    let test = mounted().await;
    let size = size_of_val(&test.core.serve(test.request(Operation::Read, "num/n/a", Value::Null)));
    assert!(size <= 9_400, "{size} bytes");
}
