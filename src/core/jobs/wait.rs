//! A request that waits for its job.

use std::sync::atomic::Ordering;

use tokio::time::timeout;

use super::handles::JobHandle;
use super::{Job, JobSpec, JobState, JobStore, Progress};
use crate::base::{CommitError, Footprint, WriteError};
use coffer_sdk::EngineError;
use coffer_types::Scope;

impl JobStore {
    /// Submits a job and waits for it. After a success, the caller commits the final change, so that it has the request's durability.
    /// After a timeout, the job does: see [`JobExecutor::complete`](super::JobExecutor::complete).
    ///
    /// # Errors
    /// The error of the job, or one that names the job if it continues.
    pub async fn run(&self, spec: &JobSpec) -> Result<(), EngineError> {
        let id = spec.kind.job_id();
        let handle = self.handles.get_or_insert(&id);
        let waiter = handle.add_waiter();
        let submitted = self.ctx.write(|txn| {
            txn.mark_critical();
            Ok(self.submit(txn, spec)?)
        });
        match submitted.await {
            Err(WriteError::Commit(CommitError::Unknown)) => return Err(unknown_outcome(&id)),
            submitted => submitted?,
        }
        let stopped = timeout(self.wait_max, self.until_stopped(&id, &handle)).await;
        let mut error = handle.outcome.lock().await;
        drop(waiter);
        let job = stopped.unwrap_or_else(|_| self.load(&id).ok().flatten()).ok_or_else(|| unknown_outcome(&id))?;
        match job.state {
            JobState::Succeeded => {
                if let Some(footprint) = Footprint::current() {
                    footprint.record_untracked(self.ctx.store.reader(), [], Some(Scope::Local));
                }
                Ok(())
            }
            JobState::Failed => Err(error.take().unwrap_or(EngineError::AsFailure(job.error))),
            // Not a server error, after which clients would submit the job again.
            JobState::Cancelled => Err(EngineError::Invalid(format!("job {id} was cancelled"))),
            JobState::Running | JobState::Retrying => {
                let Progress { done, total } = job.progress;
                Err(EngineError::AsFailure(format!(
                    "the request has timed out after {done} of {total} items, and continues as a job. Its status is at sys/jobs/{id}"
                )))
            }
        }
    }

    /// Returns the job once it has stopped; `None` if this node no longer runs it.
    async fn until_stopped(&self, id: &str, handle: &JobHandle) -> Option<Job> {
        let mut changed = handle.changed.subscribe();
        while self.has_runner.load(Ordering::SeqCst) {
            let job = self.load(id).ok()??;
            if !job.state.is_active() {
                return Some(job);
            }
            changed.changed().await.ok()?;
        }
        None
    }
}

fn unknown_outcome(id: &str) -> EngineError {
    EngineError::AsFailure(format!("the outcome is not known, and the next active node may continue job {id}: repeat the request"))
}
