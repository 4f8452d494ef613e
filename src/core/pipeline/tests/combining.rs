//! Writers of one row share a log entry, with the results of running one after another.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering::Relaxed;

use futures::future::join_all;
use serde_json::{Value, json};

use crate::base::{CommitError, RequestError, Response, WriteError, keys};
use crate::testing::TestCore;
use coffer_sdk::Operation::{self, Delete, List, Read, Update};
use coffer_state_machine::{Batch, Command, Op};
use coffer_types::{KeyPrefix, RowKey, Scope, Secret};

const WRITERS: u64 = 40;

async fn with_kv() -> TestCore {
    let test = TestCore::new(coffer_engines::ALL).await;
    test.data(Update, "sys/mounts/kv", json!({"type": "kv-v2"})).await;
    test.data(Update, "kv/config", json!({ "max_versions": 100 })).await;
    test
}

async fn write(test: &TestCore, n: u64) -> Result<u64, RequestError> {
    let response = test.call(Update, "kv/data/a", json!({"data": {"n": n}})).await?;
    Ok(response.data.unwrap()["version"].as_u64().unwrap())
}

/// Runs all writers. `fault` runs after the first one has committed alone, and before the entry of the others is applied.
async fn write_all(test: &TestCore, fault: impl FnOnce()) -> Vec<Result<u64, RequestError>> {
    test.node.raft.commit_ms.store(20, Relaxed);
    let first = async {
        let version = write(test, 0).await;
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        fault();
        version
    };
    let (first, others) = futures::join!(first, join_all((1..WRITERS).map(|n| write(test, n))));
    [first].into_iter().chain(others).collect()
}

async fn assert_stored(test: &TestCore, versions: Vec<Result<u64, RequestError>>) {
    for (n, version) in versions.into_iter().enumerate() {
        assert_eq!(test.data(Read, "kv/data/a", json!({ "version": version.unwrap() })).await["data"]["n"], n);
    }
    assert_eq!(test.data(Read, "kv/metadata/a", Value::Null).await["current_version"], WRITERS);
}

fn rows_of_kv(test: &TestCore) -> Vec<RowKey> {
    let paths = test.node.context.store.reader().list(&KeyPrefix::new(Scope::Shared, ""), None, 1000).unwrap();
    paths.into_iter().filter(|path| !path.starts_with(keys::OWN)).map(RowKey::shared).collect()
}

#[tokio::test]
async fn writers_of_one_secret_share_an_entry_and_get_their_own_versions() {
    let test = with_kv().await;
    let before = test.node.raft.proposed.load(Relaxed);
    let versions = write_all(&test, || {}).await;
    let entries = test.node.raft.proposed.load(Relaxed) - before;
    assert!(entries <= 4, "{entries} entries");
    assert_stored(&test, versions).await;
}

#[tokio::test]
async fn all_members_run_again_after_a_conflict() {
    let test = with_kv().await;
    let rewrite = |key| Op::Put { value: test.node.context.store.get(&key).unwrap().unwrap().value, key };
    let conflict = || Command::Write(Batch { ops: rows_of_kv(&test).into_iter().map(rewrite).collect(), ..Batch::default() });
    assert_stored(&test, write_all(&test, || drop(test.node.raft.apply(&conflict()))).await).await;
}

#[tokio::test]
async fn an_unknown_outcome_is_reported_to_all_members_and_not_retried() {
    let test = with_kv().await;
    let versions = write_all(&test, || test.node.raft.loses_next_response.store(true, Relaxed)).await;
    let is_unknown = |result: &Result<_, _>| matches!(result, Err(RequestError::Write(WriteError::Commit(CommitError::Unknown))));
    assert!(versions[1..].iter().all(is_unknown), "{versions:?}");
    assert_eq!(test.data(Read, "kv/metadata/a", Value::Null).await["current_version"], WRITERS);
}

#[tokio::test]
async fn a_deposed_leader_acknowledges_no_member() {
    let test = with_kv().await;
    let versions = write_all(&test, || test.node.raft.is_deposed.store(true, Relaxed)).await;
    assert!(versions[1..].iter().all(|result| result.as_ref().is_err_and(RequestError::is_leadership_lost)), "{versions:?}");
}

#[tokio::test]
async fn deleting_a_secret_also_deletes_its_proposed_versions() {
    let test = with_kv().await;
    let before = rows_of_kv(&test);
    write(&test, 0).await.unwrap();
    test.node.raft.commit_ms.store(20, Relaxed);
    let (_, deleted) = futures::join!(join_all((1..6).map(|n| write(&test, n))), test.call(Delete, "kv/metadata/a", Value::Null));
    deleted.unwrap();
    assert_eq!(rows_of_kv(&test), before);
}

/// Sends equal requests at once. Returns the successful responses, after checking that they have shared entries.
async fn race(test: &TestCore, token: &Secret<String>, operation: Operation, path: &str, data: Value) -> Vec<Response> {
    test.node.raft.commit_ms.store(20, Relaxed);
    let before = test.node.raft.proposed.load(Relaxed);
    let results = join_all((0..WRITERS).map(|_| test.call_as(token, operation, path, data.clone()))).await;
    let entries = test.node.raft.proposed.load(Relaxed) - before;
    assert!(entries < WRITERS / 2, "{entries} entries");
    results.into_iter().flatten().collect()
}

#[tokio::test]
async fn a_token_is_used_exactly_as_often_as_its_limit_allows() {
    let test = with_kv().await;
    write(&test, 0).await.unwrap();
    let token = test.call(Update, "auth/token/create", json!({"num_uses": 35})).await.unwrap().auth.unwrap().client_token;
    assert_eq!(race(&test, &token, Read, "kv/data/a", Value::Null).await.len(), 35);
}

#[tokio::test]
async fn a_secret_id_is_used_exactly_as_often_as_its_limit_allows() {
    let test = TestCore::new(coffer_auth::ALL).await;
    test.data(Update, "sys/auth/approle", json!({"type": "approle"})).await;
    test.data(Update, "auth/approle/role/r", json!({"role_id": "r", "secret_id_num_uses": 37})).await;
    test.data(Update, "auth/approle/role/r/custom-secret-id", json!({"secret_id": "s"})).await;
    let logins = race(&test, &test.root, Update, "auth/approle/login", json!({"role_id": "r", "secret_id": "s"})).await;
    let tokens: Vec<_> = logins.into_iter().map(|login| login.auth.unwrap().client_token).collect();
    assert_eq!(
        tokens.iter().filter(|token| test.core.is_token_valid(token)).map(|token| token.expose()).collect::<BTreeSet<_>>().len(),
        37
    );
    assert_eq!(test.data(List, "identity/entity/id/", Value::Null).await["keys"].as_array().unwrap().len(), 1);
}
