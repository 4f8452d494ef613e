//! The request that starts an undo as a job. It runs in the caller's cluster, so that the job outlives a primary.

use super::{Attempt, Stages};
use crate::base::row_locks::RowLockGuard;
use crate::base::{RequestError, Response};
use crate::history::UndoJob;
use crate::pipeline::prepare::AuthorizedRequest;
use coffer_barrier::Txn;
use coffer_sdk::{EngineError, Reply};

pub(super) fn starts_undo_job(request: &AuthorizedRequest<'_>) -> bool {
    request.target.route.is_undo && matches!(request.ctx.request.data.flag("job"), Ok(Some(true)))
}

impl Stages {
    /// Commits the job that the handler has written to `txn`. Its pages need the approval of `request` too.
    pub(super) async fn commit_undo_job(
        &self,
        request: &AuthorizedRequest<'_>,
        reply: Reply,
        mut txn: Txn,
        row_lock: &mut RowLockGuard,
    ) -> Result<Attempt<Response>, RequestError> {
        let id = UndoJob::kind(request.ctx.request).job_id();
        if let Some(approval) = request.ctx.approvals.approval()
            && let Some(job) = UndoJob::read(&mut txn, &id).map_err(EngineError::from)?
        {
            UndoJob { approval: Some(approval.clone()), ..job }.write(&mut txn, &id);
        }
        self.commit_and_respond(request, reply, txn, row_lock).await
    }
}
