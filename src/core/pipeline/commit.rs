//! Commit stage: commits all writes of a request as one log entry.

use super::Pipeline;
use super::permit::AuthorizedRequest;
use crate::base::row_locks::RowLockGuard;
use crate::base::{RequestError, Response, WriteError};
use coffer_barrier::Txn;
use coffer_chaos::failpoint;
#[cfg(feature = "chaos")]
use coffer_sdk::CommitFailpoint;
use coffer_sdk::EngineError;
use coffer_state_machine::{PrimaryState, RejectReason, ReplicationRole};
use coffer_types::Scope;
use coffer_types::limits::{FAILOVER_POLL_INTERVAL, FAILOVER_WAIT_MAX};

const HALF_DEMOTED: &str = "this primary is being demoted and rejects shared writes. If the demotion was interrupted, demote it again";

impl Pipeline {
    /// Returns false on a conflict: data that the request read has changed, and the request runs again.
    pub(super) async fn commit(
        &self,
        request: &AuthorizedRequest<'_>,
        response: &mut Response,
        mut txn: Txn,
        row_lock: &mut RowLockGuard,
    ) -> Result<bool, RequestError> {
        let _reservation = self.reserve_leases(request, response, &mut txn)?;
        let writes = !txn.is_read_only();
        response.generation = txn.writes(Scope::Shared).then(|| txn.reader().role().generation()).filter(|generation| generation.0 > 0);
        failpoint!("use-count-commit.before", if request.identity.token.as_ref().is_some_and(|token| token.entry.is_limited));
        failpoint!("lease-persist.before", if response.auth.is_some() || !response.lease_id.is_empty());
        failpoint!("keyring-write.before", if request.target.route.failpoint == Some(CommitFailpoint::KeyringWrite));
        failpoint!("revoke-write.before", if request.target.route.failpoint == Some(CommitFailpoint::RevokeWrite));
        let positions = match self.context.commit_in(request.leadership.term(), txn, request.ctx.now, row_lock).await {
            // Boxed: the future would make every request larger.
            Err(WriteError::Refused(reason)) => return Box::pin(self.retry_if_role_changed(reason)).await.map(|()| false),
            committed => committed?,
        };
        let Some(positions) = positions else { return Ok(false) };
        if writes {
            request.leadership.committed();
        }
        failpoint!("use-count-commit.after", if request.identity.token.as_ref().is_some_and(|token| token.entry.is_limited));
        failpoint!("lease-persist.after", if response.auth.is_some() || !response.lease_id.is_empty());
        failpoint!("keyring-write.after", if request.target.route.failpoint == Some(CommitFailpoint::KeyringWrite));
        failpoint!("revoke-write.after", if request.target.route.failpoint == Some(CommitFailpoint::RevokeWrite));
        response.written = writes.then_some(positions);
        Ok(true)
    }

    /// Handles a rejection by the state machine. Returns `Ok` if this cluster is no longer the primary: the write runs again and is
    /// forwarded. Waits for the end of a demotion.
    async fn retry_if_role_changed(&self, reason: RejectReason) -> Result<(), RequestError> {
        let is_shared = match &reason {
            RejectReason::Fenced(_) => true,
            RejectReason::ReadOnlyScope(key) => key.scope == Scope::Shared,
            _ => false,
        };
        let role = || self.context.store.role();
        let is_being_demoted = || matches!(role(), ReplicationRole::Primary { state: PrimaryState::Demoting, .. });
        let deadline = tokio::time::Instant::now() + FAILOVER_WAIT_MAX;
        while is_shared && is_being_demoted() {
            if tokio::time::Instant::now() >= deadline {
                return Err(EngineError::Unavailable(HALF_DEMOTED.to_owned()).into());
            }
            tokio::time::sleep(FAILOVER_POLL_INTERVAL).await;
        }
        if is_shared && role().is_secondary() { Ok(()) } else { Err(WriteError::Refused(reason).into()) }
    }
}
