//! Runs an authorized request through the stages: lockout → handle → login → lease → wrap → commit → external task.
//!
//! Futures of rare stages are boxed: they would make the future of every request larger.

use super::attempt::Attempt;
use super::mount_metrics::NewToken;
use super::permit::AuthorizedRequest;
use super::wrap::WrapRequest;
use super::{Pipeline, RequestOrigin};
use crate::base::row_locks::RowLockGuard;
use crate::base::{Footprint, RequestError, Response, portable};
use coffer_barrier::Txn;
use coffer_sdk::{Body, WriteScope};
use coffer_state_machine::{ReplicationRole, SyncState};
use coffer_types::Scope;

impl Pipeline {
    pub(super) async fn run_stages(
        &self,
        request: &mut AuthorizedRequest<'_>,
        mut txn: Txn,
        row_lock: &mut RowLockGuard,
    ) -> Result<Attempt<Response>, RequestError> {
        self.consume_use(request, &mut txn)?;
        let request = &*request;
        if let Some(reply) = self.find_earlier_login(request, &mut txn)? {
            return Ok(Attempt::Done(self.build_response(request, reply, None, &mut txn)?));
        }
        let lockout = self.check_lockout(request, &mut txn)?;
        let handled = self.handle(request, &mut txn).await;
        let mut reply = match self.apply_lockout(request, lockout, handled) {
            Ok(reply) => reply,
            Err(error) => {
                // A failed login is counted in a transaction of its own, perhaps in the same row: release the locks first, to avoid a
                // deadlock.
                row_lock.release();
                return Box::pin(self.reject(request, txn, error)).await;
            }
        };
        self.check_repeatable(request, &reply, &txn)?;
        if txn.reader().role().is_secondary() && portable::writes_primary_rows(&txn) && !self.is_portable_login(request, &reply, &txn) {
            // What the primary returns is stored in transactions of their own: release the locks first, to avoid a deadlock.
            row_lock.release();
            return Box::pin(self.repeat_on_primary(request, &reply, &mut txn)).await;
        }
        if matches!(request.ctx.origin, RequestOrigin::Secondary { .. }) && txn.writes(Scope::Local) {
            return Err(RequestError::Denied);
        }
        if self.has_replaced_state(request, &txn) {
            return Ok(Attempt::Done(self.build_response(request, reply, None, &mut txn)?));
        }
        let wrapping = WrapRequest::of(request, &reply);
        let login = match reply.body {
            Body::Login(_) | Body::Auth(_) => Box::pin(self.log_in(request, &mut reply, &mut txn)).await?,
            _ => None,
        };
        let (mut response, task) = self.lease(request, reply, login, &mut txn)?;
        let new_token = NewToken::of(request, &response);
        if !task.as_ref().is_some_and(|task| task.completes_response()) {
            self.wrap(request, wrapping, &mut response, &mut txn)?;
        }
        let version_change = self.version_change(request, &mut txn);
        match self.commit(request, &mut response, txn, row_lock).await? {
            Attempt::Done(()) => {}
            Attempt::Conflict => return Ok(Attempt::Conflict),
            Attempt::Unshared(error) => return Ok(Attempt::Unshared(error)),
        }
        new_token.into_iter().for_each(NewToken::record);
        if let Some(task) = task {
            Box::pin(self.run_external_task(request, task, wrapping, &mut response, row_lock)).await?;
        }
        if let Some(footprint) = Footprint::current()
            && self.events.has_clients()
        {
            // An event discloses the write. Other writers of its rows need not wait.
            row_lock.release();
            response.warnings.extend(Box::pin(self.gate.confirm(&footprint)).await?);
        }
        self.publish_request(request, &response, version_change.as_deref());
        Ok(Attempt::Done(response))
    }

    /// Counts a failed login before it waits for the primary, so that the wait allows no further guesses.
    async fn reject(&self, request: &AuthorizedRequest<'_>, txn: Txn, error: RequestError) -> Result<Attempt<Response>, RequestError> {
        let error = self.record_failed_login(request, error).await;
        if self.was_login_behind(request, txn, &error).await? { Ok(Attempt::Conflict) } else { Err(error) }
    }

    /// Reports whether the request replaced the state of the cluster, by the state of a primary or of a snapshot. Rows that the request
    /// would still write, such as the use of its token, are gone with the old state.
    fn has_replaced_state(&self, request: &AuthorizedRequest<'_>, txn: &Txn) -> bool {
        if request.target.route.writes != WriteScope::Cluster {
            return false;
        }
        let before = txn.reader();
        let store = &self.context.store;
        let is_filling = |before, now| before != now && matches!(now, ReplicationRole::Secondary { sync: SyncState::Initial, .. });
        request.ctx.request.upload.is_some() || is_filling(before.role(), store.role()) || is_filling(before.dr_role(), store.dr_role())
    }
}
