//! Commit stage: commits all writes of a request as one log entry.

use super::Pipeline;
use super::attempt::Attempt;
use super::permit::AuthorizedRequest;
use crate::base::row_locks::RowLockGuard;
use crate::base::{RequestError, Response, WriteError};
use coffer_barrier::Txn;
use coffer_chaos::failpoint;
#[cfg(feature = "chaos")]
use coffer_sdk::CommitFailpoint;
use coffer_sdk::EngineError;
use coffer_state_machine::RejectReason;
use coffer_types::Scope;

const STILL_DEMOTING: &str = "this primary is being demoted and rejects shared writes. If that lasts, see sys/replication/status";

impl Pipeline {
    pub(super) async fn commit(
        &self,
        request: &AuthorizedRequest<'_>,
        response: &mut Response,
        mut txn: Txn,
        row_lock: &mut RowLockGuard,
    ) -> Result<Attempt<()>, RequestError> {
        let _reservation = self.reserve_leases(request, response, &mut txn)?;
        let writes = !txn.is_read_only();
        response.generation = txn.writes(Scope::Shared).then(|| txn.reader().role().generation()).filter(|generation| generation.0 > 0);
        failpoint!("use-count-commit.before", if request.identity.token.as_ref().is_some_and(|token| token.entry.is_limited));
        failpoint!("lease-persist.before", if response.auth.is_some() || !response.lease_id.is_empty());
        failpoint!("keyring-write.before", if request.target.route.failpoint == Some(CommitFailpoint::KeyringWrite));
        failpoint!("revoke-write.before", if request.target.route.failpoint == Some(CommitFailpoint::RevokeWrite));
        let positions =
            match self.context.commit_in(request.leadership.term(), &request.leadership.combining, txn, request.ctx.now, row_lock).await {
                Err(WriteError::Refused(reason)) => return self.retry_if_role_changed(reason).map(|()| Attempt::Conflict),
                committed => committed?,
            };
        let Some(positions) = positions else { return Ok(Attempt::Conflict) };
        if writes {
            request.leadership.committed();
        }
        failpoint!("use-count-commit.after", if request.identity.token.as_ref().is_some_and(|token| token.entry.is_limited));
        failpoint!("lease-persist.after", if response.auth.is_some() || !response.lease_id.is_empty());
        failpoint!("keyring-write.after", if request.target.route.failpoint == Some(CommitFailpoint::KeyringWrite));
        failpoint!("revoke-write.after", if request.target.route.failpoint == Some(CommitFailpoint::RevokeWrite));
        response.written = writes.then_some(positions);
        Ok(Attempt::Done(()))
    }

    /// Handles a rejection by the state machine. Returns `Ok` if this cluster is no longer the primary: the write runs again and is
    /// forwarded.
    fn retry_if_role_changed(&self, reason: RejectReason) -> Result<(), RequestError> {
        let is_shared = match &reason {
            RejectReason::Fenced(_) => true,
            RejectReason::ReadOnlyScope(key) => key.scope == Scope::Shared,
            _ => false,
        };
        let role = self.context.store.role();
        if is_shared && role.is_demoting() {
            return Err(EngineError::Unavailable(STILL_DEMOTING.to_owned()).into());
        }
        if is_shared && role.is_secondary() { Ok(()) } else { Err(WriteError::Refused(reason).into()) }
    }
}
