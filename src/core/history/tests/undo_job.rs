//! An undo that runs as a job.

use serde_json::{Value, json};

use super::{Fixture, assert_has, data_of};
use crate::base::keys;
use crate::history::UndoJob;
use crate::jobs::{Job, JobState};
use crate::testing::eventually;
use coffer_sdk::Operation::{Read, Update};
use coffer_types::{Scope, Secret};

const INPUTS: &str = "sys/job-input/";
const RESULTS: &str = "sys/job-result/";

/// Lets the script delete `count` secrets. Returns a time before that.
async fn delete_secrets(test: &Fixture, count: usize) -> String {
    for n in 0..count {
        test.put(&format!("v1/{n}"), json!({"v": "good"})).await;
    }
    let from = test.mark();
    for n in 0..count {
        test.script_delete(&format!("v1/{n}")).await;
    }
    test.mark();
    from
}

async fn start(test: &Fixture, token: &Secret<String>, mut body: Value) -> String {
    body["job"] = true.into();
    let started = data_of(test.call_as(token, Update, "sys/history/undo", body).await.unwrap());
    started["job_id"].as_str().unwrap().to_owned()
}

fn stored(test: &Fixture, id: &str) -> Job {
    test.node.context.begin().unwrap().get_json(&keys::job(id)).unwrap().unwrap()
}

async fn until_stopped(test: &Fixture, id: &str) -> Job {
    eventually("the job has stopped", || !stored(test, id).state.is_active()).await;
    assert_eq!(test.count_rows(Scope::Local, INPUTS), 0, "the token is no longer stored");
    stored(test, id)
}

/// Returns the number of restored objects in all pages of the result.
async fn count_restored(test: &Fixture, token: &Secret<String>, id: &str) -> usize {
    let mut count = 0;
    for number in 0.. {
        let job = data_of(test.call_as(token, Read, &format!("sys/history/undo/{id}"), json!({ "page": number })).await.unwrap());
        let Some(objects) = job["page"]["objects"].as_array() else { break };
        count += objects.iter().filter(|object| object["action"] == "restored").count();
    }
    count
}

async fn resubmit(test: &Fixture, id: &str, input: &UndoJob) {
    let mut txn = test.node.context.begin().unwrap();
    input.write(&mut txn, id);
    let job = stored(test, id);
    txn.put_json(keys::job(id), &Job { state: JobState::Running, submissions: job.submissions + 1, failures: 0, ..job });
    test.node.context.commit(txn, test.node.context.now()).await.unwrap();
}

/// Returns a job that has stopped, and an input with which it continues at its first write.
async fn planned_job(test: &Fixture, token: &Secret<String>, from: &str) -> (String, UndoJob) {
    let id = start(test, token, json!({"from": from, "dry_run": true})).await;
    until_stopped(test, &id).await;
    let fields = coffer_types::object(json!({"from": from, "to": test.mark()}));
    let mut pager = coffer_types::undo::UndoPager::new(fields, false);
    while pager.is_planning() {
        pager.record(&json!({})).unwrap();
    }
    let request = coffer_sdk::Request { token: Some(token.clone()), ..test.request(Update, "sys/history/undo", json!({})) };
    let input = UndoJob {
        payload: crate::access::control_group::Payload::of(&request).unwrap(),
        namespace: String::new(),
        approval: None,
        pager,
        next_page: 0,
        generation: test.node.context.store.role().generation().0,
        updated_ms: test.node.context.now().0,
    };
    (id, input)
}

#[tokio::test]
async fn a_job_restores_all_pages_and_only_its_token_reads_the_result() {
    let test = Fixture::new().await;
    let from = delete_secrets(&test, 300).await;
    let id = start(&test, &test.root, json!({"from": from, "dry_run": "true"})).await;
    assert_eq!(until_stopped(&test, &id).await.state, JobState::Succeeded);
    assert_eq!(count_restored(&test, &test.root, &id).await, 300);
    assert_eq!(test.get("v1/0").await, Value::Null);

    let id = start(&test, &test.root, json!({ "from": from })).await;
    test.core.lifecycle().restart_services();
    let job = until_stopped(&test, &id).await;
    assert_eq!((job.state, job.progress.done), (JobState::Succeeded, 300), "{}", job.error);
    assert_eq!(test.get("v1/299").await["v"], "good");

    let read = async |token: &Secret<String>| test.call_as(token, Read, &format!("sys/history/undo/{id}"), json!({})).await.unwrap_err();
    assert_has(&read(&test.script).await.to_string(), "has no undo");
    assert_has(&read(&Secret::new("hvs.unknown".to_owned())).await.to_string(), "permission denied");

    test.node.clock.advance(25 * 3600);
    test.core.lifecycle().restart_services();
    eventually("the results have expired", || test.count_rows(Scope::Local, RESULTS) == 0).await;
}

#[tokio::test]
async fn a_plan_that_fails_changes_nothing_and_leaves_no_failed_job() {
    let test = Fixture::new().await;
    let from = delete_secrets(&test, 2).await;
    let id = start(&test, &test.root, json!({"from": from, "include_credentials": "v1/0,v1/typo"})).await;
    let job = until_stopped(&test, &id).await;
    assert_eq!(job.state, JobState::Cancelled);
    assert_has(&job.error, "Nothing was changed: -include-credentials names v1/typo");
    assert_eq!(test.data(Read, &format!("sys/history/undo/{id}"), json!({})).await["changed_nothing"], true);
    assert_eq!(test.get("v1/0").await, Value::Null);
    assert_has(&test.call(Update, &format!("sys/jobs/{id}/retry"), json!({})).await.unwrap_err().to_string(), "run the command undo again");
    let with_cursor = test.call(Update, "sys/history/undo", json!({"from": from, "job": true, "after": "x"})).await;
    assert_has(&with_cursor.unwrap_err().to_string(), "omit after");
}

#[tokio::test]
async fn a_job_writes_nothing_after_its_token_is_revoked() {
    let test = Fixture::new().await;
    let from = delete_secrets(&test, 2).await;
    let token = test.token(&["root"]).await;
    let (id, input) = planned_job(&test, &token, &from).await;
    test.call_as(&token, Update, "auth/token/revoke-self", json!({})).await.unwrap();
    resubmit(&test, &id, &input).await;
    let job = until_stopped(&test, &id).await;
    assert_eq!((job.state, job.failures, job.error.as_str()), (JobState::Failed, 1, "invalid token"));
    assert_eq!(test.get("v1/0").await, Value::Null);
}

#[tokio::test]
async fn a_job_continues_after_a_short_pause_only() {
    let test = Fixture::new().await;
    let from = delete_secrets(&test, 2).await;
    let (id, input) = planned_job(&test, &test.root, &from).await;
    test.node.clock.advance(11 * 60);
    resubmit(&test, &id, &input).await;
    assert_has(&until_stopped(&test, &id).await.error, "more than ten minutes");
    assert_eq!(test.get("v1/0").await, Value::Null);
    resubmit(&test, &id, &UndoJob { updated_ms: test.node.context.now().0, ..input }).await;
    assert_eq!(until_stopped(&test, &id).await.state, JobState::Succeeded);
    assert_eq!(test.get("v1/0").await["v"], "good");
}
