//! The stages after a handler: login → lease → wrap → commit.

use super::Stages;
use super::external_task::PendingTask;
use super::mount_metrics::NewToken;
use super::retries::{Attempt, Next, Retries};
use super::wrap::WrapRequest;
use crate::base::row_locks::RowLockGuard;
use crate::base::{RequestError, Response};
use crate::pipeline::prepare::AuthorizedRequest;
use coffer_barrier::Txn;
use coffer_sdk::{Body, EngineError, Reply};

/// The parts of a response that are not in the handler's reply.
pub(super) struct Completion<'a> {
    pub wrapping: Option<WrapRequest>,
    /// Changes the response before it is wrapped.
    pub amend: &'a (dyn Fn(&mut Response) + Sync),
}

impl Completion<'_> {
    pub fn new(wrapping: Option<WrapRequest>) -> Self {
        Self { wrapping, amend: &|_| {} }
    }
}

/// A committed request.
pub(super) struct Completed {
    pub response: Response,
    pub task: Option<PendingTask>,
}

impl Stages {
    pub(super) async fn complete(
        &self,
        request: &AuthorizedRequest<'_>,
        mut reply: Reply,
        completion: &Completion<'_>,
        mut txn: Txn,
        row_lock: &mut RowLockGuard,
    ) -> Result<Attempt<Completed>, RequestError> {
        let login = match reply.body {
            Body::Login(_) | Body::Auth(_) => Box::pin(self.logins.log_in(request, &mut reply, &mut txn)).await?,
            _ => None,
        };
        let (mut response, task) = self.lease(request, reply, login, &mut txn)?;
        (completion.amend)(&mut response);
        let new_token = NewToken::of(request, &response);
        if !task.as_ref().is_some_and(PendingTask::completes_response) {
            self.wrap(request, completion.wrapping, &mut response, &mut txn)?;
        }
        if let Attempt::Failed(failure) = self.commit(request, &mut response, txn, row_lock).await? {
            return Ok(Attempt::Failed(failure));
        }
        new_token.into_iter().for_each(NewToken::record);
        Ok(Attempt::Done(Completed { response, task }))
    }

    /// Completes a request whose handler has committed its own writes, and must not run again. Only the completion is retried.
    /// `prepare` begins each of its transactions.
    pub(super) async fn complete_after_handler(
        &self,
        request: &AuthorizedRequest<'_>,
        reply: &Reply,
        completion: &Completion<'_>,
        prepare: impl Fn(&mut Txn) -> Result<(), EngineError>,
    ) -> Result<Response, RequestError> {
        let mut row_lock = RowLockGuard::default();
        let mut retries = Retries::default();
        loop {
            let mut txn = self.context.begin().map_err(|_| RequestError::Sealed)?;
            txn.set_allows_portable(retries.options().allows_portable);
            prepare(&mut txn)?;
            let failure = match self.complete(request, reply.clone(), completion, txn, &mut row_lock).await {
                Ok(Attempt::Done(completed)) => return Ok(completed.response),
                Ok(Attempt::Failed(failure)) => failure,
                Err(error) => return Err(retries.final_error(error)),
            };
            if let Next::Fail(error) = retries.after(failure) {
                return Err(error);
            }
        }
    }
}
