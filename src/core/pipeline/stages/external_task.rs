//! External task stage: runs the task that the handler has stored, after the commit.
//!
//! Not here: retries, and tasks of a node that has crashed (`access::lease`).

use super::Stages;
use super::wrap::WrapRequest;
use crate::base::row_locks::RowLockGuard;
use crate::base::{RequestError, Response, WaitCause, WaitTimer};
use crate::pipeline::prepare::AuthorizedRequest;
use coffer_sdk::Reply;

/// Stored external task of a request.
#[derive(Debug)]
pub struct PendingTask {
    pub id: String,
    pub mode: TaskMode,
}

/// Relation of an external task to the response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TaskMode {
    /// The client receives the response before the task has run.
    Background,
    /// The response waits until the task has succeeded.
    Foreground,
    /// The task adds data to the response.
    CompletesResponse,
}

impl TaskMode {
    pub fn of(reply: &Reply) -> Self {
        match reply {
            Reply { awaits_task_result: true, .. } => Self::CompletesResponse,
            Reply { runs_in_background: true, .. } => Self::Background,
            _ => Self::Foreground,
        }
    }
}

impl PendingTask {
    /// Reports whether the task adds data to the response, which must not be wrapped before.
    pub fn completes_response(&self) -> bool {
        self.mode == TaskMode::CompletesResponse
    }
}

impl Stages {
    /// Runs the task. If it fails, or its response can't be wrapped, the lease of the request expires.
    pub(super) async fn run_external_task(
        &self,
        request: &AuthorizedRequest<'_>,
        task: PendingTask,
        wrapping: Option<WrapRequest>,
        response: &mut Response,
        row_lock: &mut RowLockGuard,
    ) -> Result<(), RequestError> {
        if task.mode == TaskMode::Background {
            self.leases.spawn_task(&task.id);
            return Ok(());
        }
        // The task writes to the same rows in transactions of its own: release the locks first, to avoid a deadlock.
        row_lock.release();
        let wait = WaitTimer::start(WaitCause::External);
        let result = self.leases.run_task(&task.id).await.map_err(RequestError::External)?;
        drop(wait);
        if task.completes_response() {
            response.data.get_or_insert_default().extend(result);
            self.wrap_committed(request, wrapping, response).await?;
        }
        response.written = Some(self.context.store.positions());
        Ok(())
    }
}
