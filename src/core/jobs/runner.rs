//! Runs all stored jobs on the active node. They share one task, so bulk work takes at most one processor from requests.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use async_trait::async_trait;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::time::{sleep, timeout};

use super::handles::JobHandle;
use super::{Job, JobSpec, JobState, JobStore, ProgressCounter};
use crate::base::{ActiveNodeService, BackgroundTask, DerivedState as _, StartError, WriteError, keys};
use coffer_barrier::Txn;
use coffer_sdk::EngineError;
use coffer_types::{Backoff, RowKey, Scope};

const RETRY_DELAY: Duration = Duration::from_secs(2);
/// Delays between the attempts of a job.
const RETRY_BACKOFF: Backoff = Backoff::new(RETRY_DELAY, Duration::from_secs(60));
/// Most attempts of a job whose request no longer waits.
const ATTEMPTS_MAX: u32 = 6;
/// How long the result of a requested job is listed.
const RETENTION: Duration = Duration::from_secs(24 * 3600);
const ERROR_CHARS_MAX: usize = 1000;

/// Does the work of jobs.
#[async_trait]
pub trait JobExecutor: Send + Sync + 'static {
    /// Runs one attempt, which may be dropped at any point.
    ///
    /// # Errors
    /// If work is left.
    async fn run(&self, spec: &JobSpec, progress: &ProgressCounter) -> Result<(), EngineError>;

    /// Writes the final change of a job that no request waits for. It is committed together with the job's success.
    ///
    /// # Errors
    /// If the change is not possible now.
    fn complete(&self, spec: &JobSpec, txn: &mut Txn) -> Result<(), EngineError>;
}

/// Does the work of `report-mount` jobs, which call the primary.
#[async_trait]
pub trait ReportPublisher: Send + Sync {
    /// Ends early if the mount is disabled.
    ///
    /// # Errors
    /// If reports are left.
    async fn publish_backlog(&self, mount_id: &str, progress: &ProgressCounter) -> Result<(), EngineError>;
}

/// Does the work of `undo` jobs, whose pages pass the pipeline.
#[async_trait]
pub trait UndoExecutor: Send + Sync {
    /// Continues the job `id` at its stored position.
    ///
    /// # Errors
    /// [`EngineError::Invalid`] if a page is rejected, and another one if it may be sent again.
    async fn continue_undo(&self, id: &str, progress: &ProgressCounter) -> Result<(), EngineError>;
}

/// The service that runs jobs.
pub struct JobRunner {
    worker: Worker,
    task: BackgroundTask,
}

impl JobRunner {
    /// Creates the service without starting it.
    pub fn new(jobs: Arc<JobStore>, executor: Arc<dyn JobExecutor>) -> Self {
        Self { worker: Worker { jobs, executor }, task: BackgroundTask::default() }
    }
}

#[async_trait]
impl ActiveNodeService for JobRunner {
    fn name(&self) -> &'static str {
        "jobs"
    }

    async fn start(&self) -> Result<(), StartError> {
        self.worker.jobs.has_runner.store(true, Ordering::SeqCst);
        self.task.start(self.worker.clone().run());
        Ok(())
    }

    async fn stop(&self) {
        self.task.stop().await;
        self.worker.jobs.has_runner.store(false, Ordering::SeqCst);
        self.worker.jobs.handles.invalidate_all();
    }
}

/// Counts a job in the gauge of its state until it is dropped.
struct GaugeGuard(metrics::Gauge);

impl GaugeGuard {
    fn new(job: &Job) -> Self {
        let gauge = metrics::gauge!("coffer_jobs", "state" => job.state.name());
        gauge.increment(1);
        Self(gauge)
    }
}

impl Drop for GaugeGuard {
    fn drop(&mut self) {
        self.0.decrement(1);
    }
}

#[derive(Clone)]
struct Worker {
    jobs: Arc<JobStore>,
    executor: Arc<dyn JobExecutor>,
}

impl Worker {
    async fn run(self) {
        let mut running_ids = BTreeSet::new();
        let mut running = FuturesUnordered::new();
        loop {
            match self.jobs.take_changed_ids() {
                Ok(ids) => running.extend(ids.into_iter().filter(|id| running_ids.insert(id.clone())).map(|id| self.drive(id))),
                Err(error) => {
                    tracing::warn!(%error, "failed to list jobs");
                    self.jobs.handles.invalidate_all();
                    sleep(RETRY_DELAY).await;
                }
            }
            tokio::select! {
                () = self.jobs.handles.wake_runner.notified() => {}
                Some(id) = running.next() => {
                    running_ids.remove(&id);
                    self.jobs.handles.release(&id);
                }
            }
        }
    }

    /// Follows the row of a job until it is deleted. Returns `id`.
    async fn drive(&self, id: String) -> String {
        let handle = self.jobs.handles.get_or_insert(&id);
        loop {
            let stepped = match self.jobs.load(&id) {
                Ok(None) => return id,
                Ok(Some(job)) => self.step(&id, &job, &handle).await,
                Err(error) => Err(error),
            };
            if let Err(error) = stepped {
                tracing::warn!(job = id, %error, "failed to read or store the state of a job");
                sleep(RETRY_DELAY).await;
            }
        }
    }

    async fn step(&self, id: &str, job: &Job, handle: &JobHandle) -> Result<(), WriteError> {
        let _gauge = GaugeGuard::new(job);
        let changed = self.until(id, handle, |current| !is_same_run(current, job));
        if job.state != JobState::Running && timeout(self.delay(job), changed).await.is_ok() {
            return Ok(());
        }
        if !self.jobs.ctx.store.capabilities().may_write(Scope::Local) {
            sleep(RETRY_DELAY).await;
            return Ok(());
        }
        if !job.state.is_active() {
            return self.expire(id, job).await;
        }
        handle.progress.set(0, 0);
        tokio::select! {
            biased;
            () = self.until(id, handle, |current| !current.state.is_active()) => Ok(()),
            result = self.executor.run(&job.spec, &handle.progress) => self.store_result(id, job, handle, result).await,
        }
    }

    /// Returns the time until the next attempt of a job, or until its result expires.
    fn delay(&self, job: &Job) -> Duration {
        if job.state.is_active() {
            return RETRY_BACKOFF.delay(job.failures.saturating_sub(1));
        }
        // Without its row, a cancelled cleanup would be submitted again.
        if job.spec.kind.is_cleanup() {
            return Duration::MAX;
        }
        let age_ms = self.jobs.ctx.now().0.saturating_sub(job.updated_ms);
        RETENTION.saturating_sub(Duration::from_millis(age_ms))
    }

    /// Waits until the row of a job meets `condition`, or can't be read.
    async fn until(&self, id: &str, handle: &JobHandle, condition: impl Fn(&Job) -> bool) {
        let mut changed = handle.changed.subscribe();
        while matches!(self.jobs.load(id), Ok(Some(job)) if !condition(&job)) {
            let _ = changed.changed().await;
        }
    }

    async fn expire(&self, id: &str, job: &Job) -> Result<(), WriteError> {
        let uncounted = ProgressCounter::default();
        let delete = |txn: &mut Txn, row: &RowKey| {
            txn.delete(row.clone());
            Ok(())
        };
        self.jobs.change_rows(&keys::job_results(id), &uncounted, delete).await?;
        let deleted = self.jobs.ctx.write(|txn| {
            if self.jobs.get(txn, id)?.is_some_and(|current| is_same_run(&current, job)) {
                txn.delete(keys::job(id));
            }
            Ok(())
        });
        deleted.await
    }

    async fn store_result(&self, id: &str, job: &Job, handle: &JobHandle, result: Result<(), EngineError>) -> Result<(), WriteError> {
        let mut outcome = handle.outcome.lock().await;
        let error = match result {
            Err(error) => error,
            Ok(()) => match self.jobs.ctx.write(|txn| self.write_success(txn, id, job, handle)).await {
                Err(WriteError::Engine(error)) => error,
                stored => return stored,
            },
        };
        tracing::warn!(job = id, kind = job.spec.kind.name(), path = job.spec.path, %error, "an attempt of a job has failed");
        metrics::counter!("coffer_job_failures_total").increment(1);
        self.jobs.ctx.write(|txn| self.write_failure(txn, id, job, handle, &error)).await?;
        *outcome = Some(error);
        Ok(())
    }

    fn write_success(&self, txn: &mut Txn, id: &str, attempted: &Job, handle: &JobHandle) -> Result<(), EngineError> {
        let Some(job) = self.jobs.get(txn, id)?.filter(|job| is_same_run(job, attempted)) else { return Ok(()) };
        if job.spec.kind.is_cleanup() {
            txn.delete(keys::job(id));
            return Ok(());
        }
        if !handle.is_awaited() {
            self.executor.complete(&job.spec, txn)?;
        }
        self.jobs.update(txn, Job { state: JobState::Succeeded, error: String::new(), ..job });
        Ok(())
    }

    fn write_failure(&self, txn: &mut Txn, id: &str, attempted: &Job, handle: &JobHandle, error: &EngineError) -> Result<(), EngineError> {
        let Some(mut job) = self.jobs.get(txn, id)?.filter(|job| is_same_run(job, attempted)) else { return Ok(()) };
        job.failures += 1;
        // A request that has reported a failure must not take effect later.
        let is_final = handle.is_awaited() || job.spec.kind.is_undo() && matches!(error, EngineError::Invalid(_));
        let may_retry = !is_final && job.failures < ATTEMPTS_MAX;
        job.state = if may_retry || job.spec.kind.is_cleanup() { JobState::Retrying } else { JobState::Failed };
        job.error = error.to_string().chars().take(ERROR_CHARS_MAX).collect();
        self.jobs.update(txn, job);
        Ok(())
    }
}

/// Reports whether a job was neither submitted again nor stopped between two reads.
fn is_same_run(current: &Job, earlier: &Job) -> bool {
    current.submissions == earlier.submissions && current.state == earlier.state
}
