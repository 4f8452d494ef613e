//! Runs an authorized request. All stages write to one transaction.
//!
//! | Stage | File | Task |
//! | --- | --- | --- |
//! | condition | `condition.rs` | checks `If-Match` or `If-None-Match` |
//! | handle | `handle.rs` | runs the handler of the endpoint; for a login, within its lockout (`login/handle.rs`) |
//! | next step | `next_step.rs` | decides whether the request is committed here |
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
mod condition;
mod control_group;
mod events;
mod external_task;
mod handle;
mod lease;
mod lease_quota;
mod login;
mod mount_metrics;
mod next_step;
mod on_primary;
mod past;
mod plugin;
mod retries;
mod token_use;
mod undo_job;
mod wrap;

use std::ops::ControlFlow::{Break, Continue};
use std::sync::Arc;

pub use condition::{check_plugin_condition, condition_of, wants_etag};
pub use control_group::CONTROL_GROUP_REQUESTS;
pub use events::EventPublisher;
pub use handle::Handlers;
pub use login::Logins;
pub use mount_metrics::record_handler;
pub use past::{check_endpoint, check_read_time};
pub use retries::{Attempt, AttemptOptions, Failure, Next, Retries};
pub use token_use::consumes_token_use;

use super::prepare::AuthorizedRequest;
use super::remote::{Freshness, PrimaryForwarder};
use crate::access::lease::LeaseManager;
use crate::access::quota::QuotaManager;
use crate::access::token::TokenStore;
use crate::access::wrapping::ResponseWrapper;
use crate::base::row_locks::RowLockGuard;
use crate::base::{Footprint, NodeContext, RequestError, Response, prove_sync};
use crate::history::History;
use crate::mounts::MountTable;
use crate::set::SyncGate;
use coffer_barrier::Txn;
use coffer_sdk::{EngineError, Reply, VersionChange};
use coffer_types::condition::ETAG;
use complete::{Completed, Completion};
use next_step::Step;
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
        let runs_on_primary = self.must_run_on_primary(request);
        // Until the upgrade is finished, the primary may ignore a condition.
        if let Some(condition) = condition_of(request.ctx.request)?
            && !(runs_on_primary && self.context.is_upgraded()?)
        {
            Box::pin(self.check_condition(request, &condition, &mut txn)).await.inspect_err(|_| row_lock.release())?;
        }
        if runs_on_primary {
            // The token's use is counted in a transaction of its own: release the locks first, to avoid a deadlock.
            row_lock.release();
            return Box::pin(self.run_on_primary(request)).await.map(Attempt::Done);
        }
        self.consume_use(request, &mut txn)?;
        let request = &*request;

        let written_before = txn.bytes_written();
        let mut reply = if request.target.is_login() {
            match Box::pin(self.handle_login(request, &mut txn, row_lock)).await? {
                Continue(reply) => reply,
                Break(attempt) => return Ok(attempt),
            }
        } else {
            // A rejection waits for a quorum round. Other writers of its rows need not.
            self.handlers.handle(request, &mut txn).await.inspect_err(|_| row_lock.release())?
        };

        if wants_etag(request.ctx.request) {
            reply.headers.extend(Box::pin(self.etag(request, &mut txn)).await.map(|tag| (ETAG, tag)));
        }

        if txn.bytes_written() == written_before && Freshness::may_lack_removal_target(request, &txn) {
            // Other writers of its rows need not wait for the primary.
            row_lock.release();
            if Box::pin(self.freshness.was_removal_behind(&txn)).await? {
                return Ok(Attempt::CONFLICT);
            }
        }

        match self.next_step(request, &reply, &txn)? {
            Step::Commit => self.commit_and_respond(request, reply, txn, row_lock).await,
            Step::CommitUndoJob => Box::pin(self.commit_undo_job(request, reply, txn, row_lock)).await,
            Step::Forward => Box::pin(self.forward_to_primary(request, &reply, &mut txn, row_lock)).await,
            Step::Respond => Ok(Attempt::Done(self.build_response(request, reply, None, &mut txn)?)),
        }
    }

    /// Runs all stages after the handler. As an `async fn`, its future would hold `reply` and `txn` twice.
    fn commit_and_respond(
        &self,
        request: &AuthorizedRequest<'_>,
        reply: Reply,
        mut txn: Txn,
        row_lock: &mut RowLockGuard,
    ) -> impl Future<Output = Result<Attempt<Response>, RequestError>> {
        let version_change = self.publisher.version_change(request, &mut txn);
        let wrapping = WrapRequest::of(request, &reply);
        async move {
            let completed = match self.complete(request, reply, &Completion::new(wrapping), txn, row_lock).await? {
                Attempt::Done(completed) => completed,
                Attempt::Failed(failure) => return Ok(Attempt::Failed(failure)),
            };
            self.after_commit(request, completed, wrapping, version_change.as_deref(), row_lock).await.map(Attempt::Done)
        }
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
}
