//! Requests that a secondary forwards: the primary runs shared writes, and this cluster creates the tokens of its clients.

use std::error::Error;

use super::Stages;
use super::complete::Completion;
use super::condition::condition_of;
use super::retries::Attempt;
use super::undo_job::starts_undo_job;
use super::wrap::WrapRequest;
use crate::base::row_locks::RowLockGuard;
use crate::base::{RequestError, Response};
use crate::pipeline::prepare::{AuthorizedRequest, RequestOrigin, requested_durability};
use crate::set::PrimaryWriteRequest;
use coffer_barrier::Txn;
use coffer_sdk::{Body, EngineError, Reply};
use coffer_state_machine::WalPositions;
use coffer_types::Scope;

const STALE: &str = "Timeout hit while waiting for local replicated cluster to apply primary's write; \
                     this client may encounter stale reads of values written during this operation.";

/// Error after the primary has committed the write, and this cluster has failed to finish the request.
fn partly_done(failure: &str, error: &dyn Error) -> RequestError {
    RequestError::UpstreamUnreachable {
        text: format!("the primary has committed the write, but {failure}: {error}"),
        may_have_happened: true,
    }
}

impl Stages {
    /// Reports whether the primary must run a request of this performance secondary, such as a shared write.
    pub(super) fn must_run_on_primary(&self, request: &AuthorizedRequest<'_>) -> bool {
        self.context.store.role().is_secondary()
            && request.target.mounted.mount.scope == Scope::Shared
            && request.target.route.needs_primary()
            && !starts_undo_job(request)
    }

    /// Forwards a shared write to the primary, and waits for a limited time until the write is replicated.
    pub(super) async fn run_on_primary(&self, request: &AuthorizedRequest<'_>) -> Result<Response, RequestError> {
        let mut response = self.response_of_primary(request).await?;
        let wrapping = WrapRequest::of(request, &Reply::empty());
        let wrapped = self.wrap_committed(request, wrapping, &mut response).await;
        wrapped.map_err(|error| partly_done("the response could not be wrapped", &error))?;
        Ok(response)
    }

    /// Forwards a request whose handler has written shared rows here. Returns a conflict if the request must run here again.
    pub(super) async fn forward_to_primary(
        &self,
        request: &AuthorizedRequest<'_>,
        reply: &Reply,
        txn: &mut Txn,
        row_lock: &mut RowLockGuard,
    ) -> Result<Attempt<Response>, RequestError> {
        // The primary's response is stored in transactions of its own: release the locks first, to avoid a deadlock.
        row_lock.release();
        match &reply.body {
            Body::Login(_) => self.log_in_by_primary(request, reply).await.map(Attempt::Done),
            // This cluster creates the tokens of its clients.
            Body::Auth(auth) => {
                Box::pin(self.logins.create_entity_on_primary(auth, &request.identity.caller, txn)).await.map(|()| Attempt::CONFLICT)
            }
            _ => self.run_on_primary(request).await.map(Attempt::Done),
        }
    }

    /// Runs a login with shared writes, such as the use of a secret ID, on the primary too, which decides whether it is valid. This cluster
    /// creates the token, for its own client.
    async fn log_in_by_primary(&self, request: &AuthorizedRequest<'_>, login: &Reply) -> Result<Response, RequestError> {
        let of_primary = self.response_of_primary(request).await?;
        let add_warnings = |response: &mut Response| {
            // Both clusters return warnings about the fields.
            let more = Vec::from_iter(of_primary.warnings.iter().filter(|text| !response.warnings.contains(text)).cloned());
            response.warnings.extend(more);
        };
        let completion = Completion { wrapping: WrapRequest::of(request, login), amend: &add_warnings };
        let keep_local = |txn: &mut Txn| {
            txn.set_allows_portable(false);
            Ok(())
        };
        match self.complete_after_handler(request, login, &completion, keep_local).await {
            Ok(response) => Ok(Response { written: Some(self.context.store.positions()), ..response }),
            // A disabled entity, or a wrong second factor.
            Err(error @ (RequestError::Denied | RequestError::Engine(EngineError::Denied | EngineError::Forbidden(_)))) => Err(error),
            Err(error) => Err(partly_done("no token could be created", &error)),
        }
    }

    /// Returns the response of the primary, once the write is replicated or a timeout has expired.
    async fn response_of_primary(&self, request: &AuthorizedRequest<'_>) -> Result<Response, RequestError> {
        request.leadership.confirm(&*self.context.raft).await?;
        // Approvals are spent before the request is sent, so the primary must respond first.
        if request.ctx.approvals.resumed().is_some()
            && let Err(reason) = self.freshness.catch_up_with_primary().await
        {
            let text = format!("the request has not run and keeps its approvals, because it needs the primary: {reason}");
            return Err(RequestError::UpstreamUnreachable { text, may_have_happened: false });
        }
        // The transaction of this request, which may contain the last use, is not committed.
        let has_limited_token = self.commit_token_use(request).await?.is_some();
        self.send_to_primary(request, !has_limited_token && request.ctx.approvals.resumed().is_none()).await
    }

    /// As `response_of_primary`, after the token's use is committed.
    pub async fn send_to_primary(&self, request: &AuthorizedRequest<'_>, may_restart: bool) -> Result<Response, RequestError> {
        let AuthorizedRequest { ctx, identity, .. } = request;
        if matches!(ctx.origin, RequestOrigin::Secondary { .. }) {
            return Err(EngineError::Unavailable("this cluster is a secondary itself".to_owned()).into());
        }
        let mut message = PrimaryWriteRequest::of(ctx.request, &identity.caller).with_durability(requested_durability(ctx.request)?);
        message.condition = condition_of(ctx.request)?.filter(|_| request.target.mounted.plugin.is_none());
        message.approval = ctx.approvals.approval().cloned();
        // The primary has checked the token when it committed this use. The last use has revoked it since.
        if request.has_limited_token() && ctx.approvals.resumed().is_none() {
            message.portable_key = None;
        }
        let reply = self.primary.forward(message, may_restart).await?;
        if reply.status >= 400 && reply.data.is_none() {
            return Err(RequestError::Upstream { status: reply.status, errors: reply.errors });
        }
        let generation = Some(self.context.store.role().generation());
        let is_replicated = self.primary.wait_until_replicated(reply.position).await;
        let mut response = Response {
            generation,
            is_missing: reply.status == 404,
            status: Some(reply.status).filter(|status| ![200, 202, 204, 404].contains(status)),
            is_accepted: reply.status == 202,
            data: reply.data,
            warnings: reply.warnings,
            retained_until: reply.retained_until,
            // The position of the write, which this cluster may not have reached, or may have passed.
            written: Some(WalPositions { performance: reply.position, ..self.context.store.positions() }),
            ..request.empty_response()
        };
        if !is_replicated {
            response.warnings.push(STALE.to_owned());
        }
        Ok(response)
    }
}
