//! The life cycle of jobs, with attempts whose results the test supplies.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use tokio::sync::{Mutex, mpsc};
use tokio::task::{JoinHandle, yield_now};

use super::*;
use crate::base::ActiveNodeService as _;
use crate::testing::{TestNode, eventually};
use coffer_types::{NamespaceId, RowKey};

struct ScriptedExecutor(Mutex<mpsc::Receiver<Result<(), EngineError>>>);

#[async_trait]
impl JobExecutor for ScriptedExecutor {
    async fn run(&self, _: &JobSpec, progress: &ProgressCounter) -> Result<(), EngineError> {
        progress.add_total(5);
        progress.advance(2);
        self.0.lock().await.recv().await.unwrap()
    }

    fn complete(&self, _: &JobSpec, txn: &mut Txn) -> Result<(), EngineError> {
        txn.put_json(RowKey::shared("completed"), &true);
        Ok(())
    }
}

struct Fixture {
    node: TestNode,
    jobs: Arc<JobStore>,
    runner: JobRunner,
    results: mpsc::Sender<Result<(), EngineError>>,
    spec: JobSpec,
}

impl Fixture {
    async fn new(kind: JobKind, request_secs: u64) -> Self {
        let node = TestNode::new();
        let jobs = Arc::new(JobStore::new(node.context.clone(), Duration::from_secs(request_secs)));
        let (results, receiver) = mpsc::channel(1);
        let runner = JobRunner::new(jobs.clone(), Arc::new(ScriptedExecutor(Mutex::new(receiver))));
        runner.start().await.unwrap();
        Self { node, jobs, runner, results, spec: JobSpec::new(kind, NamespaceId::ROOT, "db/".to_owned()) }
    }

    async fn disabling(request_secs: u64) -> Self {
        Self::new(JobKind::DisableMount { mount_id: "m".to_owned() }, request_secs).await
    }

    async fn request(&self) -> JoinHandle<Result<(), EngineError>> {
        let (jobs, spec) = (self.jobs.clone(), self.spec.clone());
        let request = tokio::spawn(async move { jobs.run(&spec).await });
        self.state().await;
        request
    }

    /// Supplies the result of the next attempt, and returns the state after it.
    async fn attempt(&self, result: Result<(), EngineError>) -> Option<JobState> {
        self.results.send(result).await.unwrap();
        eventually("the attempt has its result", || self.results.capacity() == 1).await;
        self.state().await
    }

    /// Returns the state once all tasks wait. The runtime has one thread, and the log is in memory.
    async fn state(&self) -> Option<JobState> {
        for _ in 0..100 {
            yield_now().await;
        }
        self.jobs.load(&self.spec.kind.job_id()).unwrap().map(|job| job.state)
    }

    async fn restart_after_two_days(&self) {
        self.runner.stop().await;
        self.node.clock.advance(48 * 3600);
        self.runner.start().await.unwrap();
    }

    async fn cancel(&self) {
        let cancelled = self.node.context.write(|txn| {
            let job = self.jobs.get(txn, &self.spec.kind.job_id())?.unwrap();
            self.jobs.cancel(txn, job);
            Ok(())
        });
        cancelled.await.unwrap();
    }

    fn is_completed(&self) -> bool {
        self.node.store.get(&RowKey::shared("completed")).unwrap().is_some()
    }
}

fn outage() -> Result<(), EngineError> {
    Err(EngineError::Unavailable("the database is down".to_owned()))
}

#[tokio::test]
async fn a_waiting_request_makes_the_final_change_and_the_result_expires() {
    let test = Fixture::disabling(600).await;
    let request = test.request().await;
    assert_eq!(test.attempt(Ok(())).await, Some(JobState::Succeeded));
    request.await.unwrap().unwrap();
    test.restart_after_two_days().await;
    eventually("the result expires", || !test.jobs.contains(&test.spec.kind).unwrap()).await;
    assert!(!test.is_completed());
}

#[tokio::test]
async fn a_timeout_names_the_job_which_then_completes() {
    let test = Fixture::disabling(2).await;
    let error = test.request().await.await.unwrap().unwrap_err().to_string();
    assert!(error.contains("2 of 5") && error.ends_with(&test.spec.kind.job_id()), "{error}");
    assert_eq!(test.attempt(outage()).await, Some(JobState::Retrying));
    assert_eq!(test.attempt(Ok(())).await, Some(JobState::Succeeded));
    assert!(test.is_completed());
}

#[tokio::test]
async fn a_reported_failure_never_takes_effect() {
    let test = Fixture::disabling(600).await;
    let request = test.request().await;
    test.attempt(outage()).await;
    assert!(matches!(request.await.unwrap(), Err(EngineError::Unavailable(_))));
    assert_eq!(test.state().await, Some(JobState::Failed));
    assert!(!test.is_completed());
}

#[tokio::test]
async fn a_second_request_waits_for_an_attempt_that_began_after_it() {
    let test = Fixture::disabling(600).await;
    let requests = [test.request().await, test.request().await];
    assert_eq!(test.attempt(Ok(())).await, Some(JobState::Running));
    assert_eq!(test.attempt(Ok(())).await, Some(JobState::Succeeded));
    for request in requests {
        request.await.unwrap().unwrap();
    }
}

#[tokio::test]
async fn the_next_active_node_continues_a_job() {
    let test = Fixture::disabling(600).await;
    let request = test.request().await;
    test.runner.stop().await;
    assert!(request.await.unwrap().unwrap_err().to_string().contains("not known"));
    test.runner.start().await.unwrap();
    assert_eq!(test.attempt(Ok(())).await, Some(JobState::Succeeded));
    assert!(test.is_completed());
}

#[tokio::test]
async fn a_cleanup_is_retried_until_an_operator_cancels_it() {
    let test = Fixture::new(JobKind::CleanUpMount { mount_id: "m".to_owned() }, 600).await;
    test.jobs.submit_cleanup(&test.spec).await.unwrap();
    for _ in 0..2 {
        assert_eq!(test.attempt(outage()).await, Some(JobState::Retrying));
    }
    test.cancel().await;
    test.jobs.submit_cleanup(&test.spec).await.unwrap();
    test.restart_after_two_days().await;
    assert_eq!(test.state().await, Some(JobState::Cancelled));
    test.node.context.write(|txn| Ok(test.jobs.submit(txn, &test.spec)?)).await.unwrap();
    assert_eq!(test.attempt(Ok(())).await, None);
}
