//! The request that starts an undo as a job. It runs in the caller's cluster, so that the job outlives a primary.

use crate::history::UndoJob;
use crate::pipeline::prepare::AuthorizedRequest;
use coffer_barrier::Txn;
use coffer_sdk::EngineError;

pub(super) fn starts_undo_job(request: &AuthorizedRequest<'_>) -> bool {
    request.target.route.is_undo && matches!(request.ctx.request.data.flag("job"), Ok(Some(true)))
}

/// Admits the job that the handler of `request` has written to `txn`, and stores the request's approval with it.
///
/// # Errors
/// If the token has limited uses: the job would spend them, and its result would be unreadable.
pub(super) fn admit(request: &AuthorizedRequest<'_>, txn: &mut Txn) -> Result<(), EngineError> {
    if !starts_undo_job(request) {
        return Ok(());
    }
    if request.has_limited_token() {
        return Err(EngineError::invalid("a job needs a token without a limit of uses: omit job"));
    }
    let Some(approval) = request.ctx.approvals.approval() else { return Ok(()) };
    let id = UndoJob::kind(request.ctx.request).job_id();
    if let Some(job) = UndoJob::read(txn, &id)? {
        UndoJob { approval: Some(approval.clone()), ..job }.write(txn, &id);
    }
    Ok(())
}
