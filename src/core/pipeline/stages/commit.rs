//! Commit stage: commits all writes of a request as one log entry.

use super::Stages;
use super::retries::{Attempt, Failure};
use crate::base::row_locks::RowLockGuard;
use crate::base::{Commit, CommitError, RequestError, Response, WriteError, author_of, portable};
use crate::pipeline::prepare::AuthorizedRequest;
use coffer_barrier::{PORTABLE_ROWS, Txn};
use coffer_chaos::failpoint;
#[cfg(feature = "chaos")]
use coffer_sdk::CommitFailpoint;
use coffer_sdk::{EngineError, Operation};
use coffer_state_machine::RejectReason;
use coffer_types::Scope;

const STILL_DEMOTING: &str = "this primary is being demoted and rejects shared writes. If that lasts, see sys/replication/status";

impl Stages {
    pub(super) async fn commit(
        &self,
        request: &AuthorizedRequest<'_>,
        response: &mut Response,
        mut txn: Txn,
        row_lock: &mut RowLockGuard,
    ) -> Result<Attempt<()>, RequestError> {
        let _reservation = self.reserve_leases(request, response, &mut txn).await?;
        let writes = !txn.is_read_only();
        if writes && self.history.config().is_enabled() {
            txn.history_notes().author = author_of(&request.identity.caller);
            if request.ctx.request.operation == Operation::Delete {
                response.retained_until = self.history.retains_deletions_until(&mut txn)?;
            }
        }
        response.generation = txn.writes(Scope::Shared).then(|| txn.reader().role().generation()).filter(|generation| generation.0 > 0);
        failpoint!("use-count-commit.before", if request.has_limited_token());
        failpoint!("lease-persist.before", if response.auth.is_some() || !response.lease_id.is_empty());
        failpoint!("keyring-write.before", if request.target.route.failpoint == Some(CommitFailpoint::KeyringWrite));
        failpoint!("revoke-write.before", if request.target.route.failpoint == Some(CommitFailpoint::RevokeWrite));
        let may_issue_again = may_issue_again(request, response, &txn);
        let leadership = request.leadership;
        let commit = match self.context.commit_in(leadership.term(), &leadership.combining, txn, request.ctx.now, row_lock).await {
            Err(error) if may_issue_again && is_of_other_sites(&error) => return Ok(Attempt::Failed(Failure::RemoteCommit(error.into()))),
            Err(WriteError::Refused(reason)) => return self.retry_if_role_changed(reason).map(|()| Attempt::CONFLICT),
            committed => committed?,
        };
        let positions = match commit {
            Commit::Done(positions) => positions,
            Commit::Retry(cause) => {
                tracing::trace!(?cause, "request was not committed, retrying");
                return Ok(Attempt::CONFLICT);
            }
        };
        if writes {
            request.leadership.committed();
        }
        failpoint!("use-count-commit.after", if request.has_limited_token());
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

/// Reports whether the request only issues or renews something portable, so that running it twice spends no use of its token twice.
fn may_issue_again(request: &AuthorizedRequest<'_>, response: &Response, txn: &Txn) -> bool {
    if !txn.allows_portable() || !portable::writes_portable_rows(txn) {
        return false;
    }
    let has_certificate = txn.written_rows().any(|(key, _)| key.path.starts_with(PORTABLE_ROWS));
    let has_credential = response.auth.is_some() || !response.lease_id.is_empty() || response.wrap_info.is_some() || has_certificate;
    let is_login = request.identity.token.is_none();
    let has_other_effects = !is_login && portable::writes_primary_rows(txn);
    has_credential && !has_other_effects && !request.has_limited_token()
}

fn is_of_other_sites(error: &WriteError) -> bool {
    matches!(error, WriteError::Engine(EngineError::Unavailable(_)) | WriteError::Refused(_) | WriteError::Commit(CommitError::Unknown))
}
