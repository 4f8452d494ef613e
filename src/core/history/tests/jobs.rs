//! Changes that jobs make, and leases that an undo leaves to them.

use serde_json::json;

use super::{Fixture, assert_has};
use crate::access::{MountDirectory as _, Origin};
use crate::base::{NamespaceRow, keys};
use crate::jobs::{Job, JobKind, JobSpec, JobState, Progress};
use crate::testing::eventually;
use coffer_sdk::Operation::Update;
use coffer_types::{NamespaceId, Scope};

/// Stores the job of a script whose request to disable `path` has timed out. Returns its id.
async fn store_job(test: &Fixture, path: &str, state: JobState) -> String {
    let mount_id = test.get(&format!("sys/mounts/{path}")).await["uuid"].as_str().unwrap().to_owned();
    let spec = JobSpec::new(JobKind::DisableMount { mount_id }, NamespaceId::ROOT, format!("{path}/"));
    let spec = JobSpec { accessor: test.accessor.clone(), started_by: "script".to_owned(), ..spec };
    let (id, now) = (spec.kind.job_id(), test.node.context.now());
    // A job that has failed this often waits for a minute.
    let failures = if state == JobState::Retrying { 10 } else { 0 };
    let job = Job {
        spec,
        state,
        submissions: 1,
        failures,
        error: String::new(),
        changed_nothing: false,
        progress: Progress::default(),
        started_ms: now.0,
        updated_ms: now.0,
    };
    let mut txn = test.node.context.begin().unwrap();
    txn.put_json(keys::job(&id), &job);
    test.node.context.commit(txn, now).await.unwrap();
    id
}

#[tokio::test]
async fn the_change_of_a_job_belongs_to_its_caller() {
    let test = Fixture::new().await;
    let from = test.mark();
    store_job(&test, "v1", JobState::Running).await;
    test.settle().await;
    assert_has(&test.undo(&from, json!({})).await["sys/mounts/v1"], "restored");
}

#[tokio::test]
async fn an_undo_names_the_running_jobs_of_its_selection() {
    let test = Fixture::new().await;
    let from = test.mark();
    let id = store_job(&test, "v1", JobState::Retrying).await;
    let gaps = async |accessor: &str| test.put("sys/history/undo", json!({"from": from, "accessor": accessor})).await["gaps"].to_string();
    assert_has(&gaps(&test.accessor).await, &id);
    assert_has(&test.get("sys/history").await["gaps"].to_string(), &id);
    assert_eq!(gaps("another").await, "[]");
}

#[tokio::test]
async fn a_job_revokes_no_lease_of_a_mount_that_has_become_protected() {
    let test = Fixture::new().await;
    test.put("auth/userpass/users/u", json!({"password": "p"})).await;
    test.call(Update, "auth/userpass/login/u", json!({"password": "p"})).await.unwrap();
    test.put("sys/auth/userpass/tune", json!({"deletion_protection": true})).await;
    let id = store_job(&test, "auth/userpass", JobState::Running).await;
    let job = || test.node.context.begin().unwrap().get_json::<Job>(&keys::job(&id)).unwrap().unwrap();
    eventually("an attempt has failed", || job().error.contains("deletion protection")).await;
    assert_eq!(test.count_rows(Scope::Local, &keys::leases(Scope::Local, "auth/userpass/").path), 1);
    let refusal = test.call(Update, &format!("sys/jobs/{id}/retry"), json!({})).await.unwrap_err();
    assert_has(&refusal.to_string(), "deletion protection");
}

/// A site that was away receives only the row that the undo has written.
#[tokio::test]
async fn a_site_revokes_the_leases_of_a_deletion_that_it_has_never_seen() {
    let test = Fixture::new().await;
    test.put("sys/namespaces/team", json!({})).await;
    test.put("team/auth/token/create", json!({"policies": ["default"], "ttl": "1h"})).await;
    test.put("team/sys/mounts/kv", json!({"type": "kv"})).await;
    let mount = test.get("team/sys/mounts/kv").await;
    let leases = || test.count_rows(Scope::Local, &keys::leases(Scope::Local, "team/").path);
    assert_eq!(leases(), 1);
    test.mark();
    let (mut txn, now) = (test.node.context.begin().unwrap(), test.node.context.now());
    let row: NamespaceRow = txn.get_json(&keys::namespace("team")).unwrap().unwrap();
    txn.put_json(keys::namespace("team"), &NamespaceRow { restored_ms: Some(now.0), ..row });
    test.node.context.commit(txn, now).await.unwrap();
    let origin = Origin { issued_ms: now.0 - 1, mount_id: mount["uuid"].as_str().unwrap(), path: "team/kv/a" };
    assert!(test.core.pipeline.stages.mounts.is_retired(origin), "its leases are not renewed until the job reaches them");
    test.mark();
    test.put("team/auth/token/create", json!({"policies": ["default"], "ttl": "1h"})).await;
    test.settle().await;
    eventually("only the later lease is left", || leases() == 1).await;
}
