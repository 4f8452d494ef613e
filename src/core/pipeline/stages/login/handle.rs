//! Handle stage of a login: a repetition gets the earlier token, and the lockout applies before and after the handler.

use std::ops::ControlFlow::{self, Break, Continue};

use crate::base::row_locks::RowLockGuard;
use crate::base::{RequestError, Response};
use crate::pipeline::prepare::AuthorizedRequest;
use crate::pipeline::stages::{Attempt, Stages};
use coffer_barrier::Txn;
use coffer_sdk::Reply;

impl Stages {
    /// Returns the handler's reply. Breaks if the attempt ends without one.
    pub(in crate::pipeline::stages) async fn handle_login(
        &self,
        request: &AuthorizedRequest<'_>,
        txn: &mut Txn,
        row_lock: &mut RowLockGuard,
    ) -> Result<ControlFlow<Attempt<Response>, Reply>, RequestError> {
        if let Some(reply) = self.logins.find_earlier_login(request, txn)? {
            return Ok(Break(Attempt::Done(self.build_response(request, reply, None, txn)?)));
        }

        let lockout = self.logins.check_lockout(request, txn)?;
        let handled = self.handlers.handle(request, txn).await;
        let error = match self.logins.apply_lockout(request, lockout, handled) {
            Ok(reply) => return Ok(Continue(reply)),
            Err(error) => error,
        };

        // A failed login is counted in a transaction of its own, perhaps in the same row: release the locks first, to avoid a deadlock.
        row_lock.release();
        // Count it before the wait for the primary, so that the wait allows no further guesses.
        let error = self.logins.record_failed_login(request, error).await;
        if self.freshness.was_login_behind(request, txn, &error).await? { Ok(Break(Attempt::CONFLICT)) } else { Err(error) }
    }
}
