//! Jobs: long work that is stored as a local row, runs on the active node, and continues after a failover.
//!
//! Jobs run concurrently. An attempt starts from the beginning and skips completed items, or from a position in the job's input.
//! Each step must be idempotent.
//!
//! Not here: the work itself (`maintenance`), the API (`api::jobs`).

mod handles;
mod job;
mod rows;
mod runner;
#[cfg(test)]
mod tests;
mod wait;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use tokio::sync::Semaphore;

pub use job::{Job, JobKind, JobSpec, JobState, Progress, ProgressCounter};
pub use rows::{PagedScan, count_rows};
pub use runner::{JobExecutor, JobRunner, ReportPublisher, UndoExecutor};

use crate::base::{NodeContext, WriteError, keys};
use coffer_barrier::{BarrierError, Txn};
use coffer_sdk::EngineError;
use handles::JobHandles;

/// Most log entries with pages of rows that all jobs have in flight: few enough that requests don't wait for them.
const PAGES_IN_FLIGHT_MAX: usize = 2;

/// Returns the ids of the stored jobs, at most `limit` of each folder.
///
/// # Errors
/// If storage cannot be read.
pub fn stored_ids(txn: &mut Txn, limit: usize) -> Result<Vec<String>, BarrierError> {
    let mut ids = Vec::new();
    for folder in keys::jobs() {
        ids.extend(txn.children(&folder, None, limit)?);
    }
    Ok(ids)
}

/// Submits, reads and cancels the jobs of this cluster.
pub struct JobStore {
    ctx: Arc<NodeContext>,
    handles: Arc<JobHandles>,
    has_runner: AtomicBool,
    page_permits: Semaphore,
    wait_max: Duration,
}

impl fmt::Debug for JobStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JobStore")
    }
}

impl JobStore {
    /// Creates the store without reading anything.
    pub fn new(ctx: Arc<NodeContext>, max_request_duration: Duration) -> Self {
        let handles = Arc::<JobHandles>::default();
        ctx.caches.register("jobs", keys::jobs().map(Into::into), &handles);
        // By default, servers time out after 90 seconds and clients after 60. The response that names the job must precede both.
        let wait_max = max_request_duration / 5 * 3;
        Self { ctx, handles, has_runner: AtomicBool::new(false), page_permits: Semaphore::new(PAGES_IN_FLIGHT_MAX), wait_max }
    }

    /// Returns the job `id`, with its current progress.
    ///
    /// # Errors
    /// If storage cannot be read.
    pub fn get(&self, txn: &mut Txn, id: &str) -> Result<Option<Job>, BarrierError> {
        let Some(mut job) = txn.get_json::<Job>(&keys::job(id))? else { return Ok(None) };
        if let Some(handle) = self.handles.get(id).filter(|_| job.state.is_active()) {
            job.progress = handle.progress.get();
        }
        Ok(Some(job))
    }

    /// Returns the jobs that callers have started, until their results expire.
    ///
    /// # Errors
    /// If storage cannot be read.
    pub fn requested(&self, txn: &mut Txn) -> Result<Vec<Job>, BarrierError> {
        let mut jobs = Vec::new();
        for id in stored_ids(txn, usize::MAX)? {
            jobs.extend(self.get(txn, &id)?.filter(|job| !job.spec.kind.is_cleanup()));
        }
        Ok(jobs)
    }

    fn load(&self, id: &str) -> Result<Option<Job>, WriteError> {
        Ok(self.get(&mut self.ctx.begin()?, id)?)
    }

    /// Reports whether a job of this kind is stored, in any state.
    ///
    /// # Errors
    /// If storage cannot be read.
    pub fn contains(&self, kind: &JobKind) -> Result<bool, BarrierError> {
        Ok(self.ctx.store.get(&keys::job(&kind.job_id()))?.is_some())
    }

    /// Stores a job, or restarts the one with the same work.
    ///
    /// # Errors
    /// If storage cannot be read.
    pub fn submit(&self, txn: &mut Txn, spec: &JobSpec) -> Result<(), BarrierError> {
        let row = keys::job(&spec.kind.job_id());
        let existing: Option<Job> = txn.get_json(&row)?;
        let now_ms = self.ctx.now().0;
        let active = existing.as_ref().filter(|job| job.state.is_active());
        let job = Job {
            spec: spec.clone().with_author(active.map_or(spec, |job| &job.spec).author()),
            state: JobState::Running,
            submissions: existing.as_ref().map_or(1, |job| job.submissions + 1),
            failures: 0,
            error: String::new(),
            changed_nothing: false,
            progress: Progress::default(),
            started_ms: active.map_or(now_ms, |job| job.started_ms),
            updated_ms: now_ms,
        };
        txn.put_json(row, &job);
        Ok(())
    }

    /// Submits a cleanup in a transaction of its own, unless an operator has cancelled it.
    ///
    /// # Errors
    /// See [`WriteError`].
    pub async fn submit_cleanup(&self, spec: &JobSpec) -> Result<(), WriteError> {
        let submitted = self.ctx.write(|txn| match self.get(txn, &spec.kind.job_id())? {
            Some(job) if job.state == JobState::Cancelled => Ok(()),
            Some(job) if spec.path.is_empty() => Ok(self.submit(txn, &job.spec)?),
            _ => Ok(self.submit(txn, spec)?),
        });
        submitted.await
    }

    /// Stops `job`, which was read in `txn`. Its completed steps are not undone.
    pub fn cancel(&self, txn: &mut Txn, job: Job) {
        self.update(txn, Job { state: JobState::Cancelled, ..job });
    }

    /// Ends the retention of a job that has stopped. The runner deletes its rows.
    pub fn expire(&self, txn: &mut Txn, job: Job) {
        // Another submission wakes the runner.
        txn.put_json(keys::job(&job.spec.kind.job_id()), &Job { updated_ms: 0, submissions: job.submissions + 1, ..job });
    }

    fn update(&self, txn: &mut Txn, job: Job) {
        let id = job.spec.kind.job_id();
        if job.spec.kind.is_undo() && !job.state.is_active() {
            txn.delete(keys::job_input(&id));
        }
        txn.put_json(keys::job(&id), &Job { updated_ms: self.ctx.now().0, ..job });
    }

    /// Returns the ids of stored jobs that may have changed since the last call.
    pub(crate) fn take_changed_ids(&self) -> Result<BTreeSet<String>, EngineError> {
        let changed_ids = self.handles.take_changed_ids();
        let mut txn = self.ctx.begin().map_err(WriteError::from)?;
        let Some(changed_ids) = changed_ids else { return Ok(BTreeSet::from_iter(stored_ids(&mut txn, usize::MAX)?)) };
        let mut ids = BTreeSet::new();
        for id in changed_ids {
            if txn.exists(&keys::job(&id))? {
                ids.insert(id);
            }
        }
        Ok(ids)
    }
}
