//! Runs an authorized request. All stages write to one transaction.
//!
//! | Stage | File | Task |
//! | --- | --- | --- |
//! | lockout | `login/lockout.rs` | rejects logins of locked users |
//! | handle | `handle.rs` | runs the handler of the endpoint |
//! | login | `login/mod.rs` | creates the token of a login |
//! | lease | `lease.rs` | builds the response, with its lease |
//! | wrap | `wrap.rs` | replaces the response by a wrapping token |
//! | commit | `commit.rs` | commits all writes as one log entry |
//! | external task | `external_task.rs` | runs the handler's task in an external system |
//!
//! `complete` runs the stages from login to commit, also after a plugin's handler, and after the primary's (`on_primary`). A request that
//! needs approval is stored instead (`control_group`).
//!
//! Futures of rare stages are boxed: they would make the future of every request larger.

mod commit;
mod complete;
mod control_group;
mod events;
mod external_task;
mod features;
mod handle;
mod lease;
mod lease_quota;
mod login;
mod mount_metrics;
mod on_primary;
mod past;
mod plugin;
mod retries;
mod token_use;
mod undo_job;
mod wrap;

use std::sync::Arc;

pub use control_group::CONTROL_GROUP_REQUESTS;
pub use events::EventPublisher;
pub use handle::Handlers;
pub use login::Logins;
pub use mount_metrics::record_handler;
pub use past::{check_endpoint, check_read_time};
pub use retries::{Attempt, AttemptOptions, Failure, Next, Retries};
pub use token_use::consumes_token_use;

use super::prepare::{AuthorizedRequest, RequestOrigin};
use super::remote::{Freshness, PrimaryForwarder};
use crate::access::lease::LeaseManager;
use crate::access::quota::QuotaManager;
use crate::access::token::TokenStore;
use crate::access::wrapping::ResponseWrapper;
use crate::base::row_locks::RowLockGuard;
use crate::base::{Footprint, NodeContext, RequestError, Response, portable, prove_sync};
use crate::history::History;
use crate::mounts::MountTable;
use crate::set::SyncGate;
use coffer_barrier::Txn;
use coffer_sdk::{EngineError, Revocation, VersionChange, WriteScope};
use coffer_state_machine::{ReplicationRole, SyncState};
use coffer_types::Scope;
use complete::{Completed, Completion};
use wrap::WrapRequest;

/// The stages, with the services that they use.
pub struct Stages {
    pub context: Arc<NodeContext>,
    pub mounts: Arc<MountTable>,
    pub tokens: Arc<TokenStore>,
    pub leases: Arc<LeaseManager>,
    pub quotas: Arc<QuotaManager>,
    pub wrapping: Arc<ResponseWrapper>,
    pub history: Arc<History>,
    pub gate: Arc<SyncGate>,
    pub primary: Arc<PrimaryForwarder>,
    pub freshness: Arc<Freshness>,
    pub handlers: Handlers,
    pub logins: Logins,
    pub publisher: EventPublisher,
}

prove_sync!(Stages: context, mounts, tokens, leases, quotas, wrapping, history, gate, primary, freshness, handlers, logins, publisher);

impl Stages {
    /// Runs one attempt of `request` in `txn`, which has read its token.
    pub async fn run(
        &self,
        request: &mut AuthorizedRequest<'_>,
        mut txn: Txn,
        row_lock: &mut RowLockGuard,
    ) -> Result<Attempt<Response>, RequestError> {
        if self.must_run_on_primary(request) {
            // The token's use is counted in a transaction of its own: release the locks first, to avoid a deadlock.
            row_lock.release();
            return Box::pin(self.run_on_primary(request)).await.map(Attempt::Done);
        }
        self.consume_use(request, &mut txn)?;
        let request = &*request;
        if let Some(reply) = self.logins.find_earlier_login(request, &mut txn)? {
            return Ok(Attempt::Done(self.build_response(request, reply, None, &mut txn)?));
        }

        let lockout = self.logins.check_lockout(request, &mut txn)?;
        let handled = self.handlers.handle(request, &mut txn).await;
        let reply = match self.logins.apply_lockout(request, lockout, handled) {
            Ok(reply) => reply,
            Err(error) => {
                // A failed login is counted in a transaction of its own, perhaps in the same row: release the locks first, to avoid a
                // deadlock.
                row_lock.release();
                return Box::pin(self.reject(request, txn, error)).await;
            }
        };

        undo_job::admit(request, &mut txn)?;
        self.logins.check_repeatable(request, &reply, &txn)?;
        let needs_primary = txn.reader().role().is_secondary() && portable::writes_primary_rows(&txn);
        if needs_primary && !self.logins.is_portable_login(request, &reply, &txn) {
            // What the primary returns is stored in transactions of their own: release the locks first, to avoid a deadlock.
            row_lock.release();
            return Box::pin(self.forward_to_primary(request, &reply, &mut txn)).await;
        }
        if matches!(request.ctx.origin, RequestOrigin::Secondary { .. }) && txn.writes(Scope::Local) {
            return Err(RequestError::Denied);
        }
        if self.has_replaced_state(request, &txn) {
            return Ok(Attempt::Done(self.build_response(request, reply, None, &mut txn)?));
        }

        let version_change = self.publisher.version_change(request, &mut txn);
        let wrapping = WrapRequest::of(request, &reply);
        let completion = Completion::new(wrapping);
        let attempt = if request.target.route.revocation == Some(Revocation::Token) && portable::writes_portable_rows(&txn) {
            Box::pin(self.complete_revocation(request, reply, &completion, txn, row_lock)).await?
        } else {
            self.complete(request, reply, &completion, txn, row_lock).await?
        };
        let completed = match attempt {
            Attempt::Done(completed) => completed,
            Attempt::Failed(failure) => return Ok(Attempt::Failed(failure)),
        };
        self.after_commit(request, completed, wrapping, version_change.as_deref(), row_lock).await.map(Attempt::Done)
    }

    /// Runs the external task of a request, and publishes its events.
    async fn after_commit(
        &self,
        request: &AuthorizedRequest<'_>,
        Completed { mut response, task }: Completed,
        wrapping: Option<WrapRequest>,
        version_change: Option<&VersionChange>,
        row_lock: &mut RowLockGuard,
    ) -> Result<Response, RequestError> {
        if let Some(task) = task {
            Box::pin(self.run_external_task(request, task, wrapping, &mut response, row_lock)).await?;
        }

        if let Some(footprint) = Footprint::current()
            && self.publisher.events.has_clients()
        {
            // An event discloses the write. Other writers of its rows need not wait.
            row_lock.release();
            response.warnings.extend(Box::pin(self.gate.confirm(&footprint)).await?);
        }
        self.publisher.publish_request(request, &response, version_change);
        Ok(response)
    }

    /// Returns the response, unless the request would write.
    pub async fn run_read(&self, request: &AuthorizedRequest<'_>, txn: &mut Txn) -> Result<Option<Response>, EngineError> {
        let reply = self.handlers.handle(request, txn).await?;
        if !txn.is_read_only() || reply.has_effects() {
            return Ok(None);
        }
        let response = self.build_response(request, reply, None, txn)?;
        Ok(txn.is_read_only().then_some(response))
    }

    /// Counts a failed login before it waits for the primary, so that the wait allows no further guesses.
    async fn reject(&self, request: &AuthorizedRequest<'_>, txn: Txn, error: RequestError) -> Result<Attempt<Response>, RequestError> {
        let error = self.logins.record_failed_login(request, error).await;
        if self.freshness.was_login_behind(request, txn, &error).await? { Ok(Attempt::CONFLICT) } else { Err(error) }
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
