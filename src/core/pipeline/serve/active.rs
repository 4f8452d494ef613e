//! Serves a request on the active node. Each attempt prepares the request, and runs it in a new transaction.

use std::ops::ControlFlow::{self, Break, Continue};
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::{BoxFuture, join};

use super::Pipeline;
use super::repetition::{is_idempotent, is_repeated, not_repeatable};
use crate::base::row_locks::RowLockGuard;
use crate::base::{CommitError, Footprint, NodeState, RequestError, Response, WaitCause, WaitTimer, WriteError};
use crate::pipeline::prepare::path_rules::{check_without_clients, is_of_replication};
use crate::pipeline::prepare::{
    ApprovalSource, AuditTrail, Authorization, AuthorizedRequest, Leadership, Preparer, RequestContext, RequestOrigin, ResumedRequest,
    RoutedRequest,
};
use crate::pipeline::remote::{CatchUpTime, SiteCheck, waits_for_all_sites};
use crate::pipeline::stages::{
    Attempt, AttemptOptions, CONTROL_GROUP_REQUESTS, Failure, Next, Retries, check_endpoint, consumes_token_use,
};
use coffer_barrier::Txn;
use coffer_sdk::{EngineError, Operation, WriteScope};
use coffer_types::limits::CLOCK_TOLERANCE;

const REPLACED: &str = "Another cluster has replaced this primary. Secrets, users and policies here may be outdated.";

impl Pipeline {
    /// Serves a request and writes its audit records.
    pub(super) async fn serve_audited(&self, ctx: RequestContext<'_>) -> Result<Response, RequestError> {
        let _in_flight = self.in_flight.register(ctx.request, ctx.now);
        if self.lifecycle.node_state() != NodeState::Active {
            return Err(if self.context.is_sealed() { RequestError::Sealed } else { RequestError::NoActive });
        }
        let capabilities = self.context.store.capabilities();
        if !capabilities.serves_clients {
            check_without_clients(ctx.request, &self.context.store.dr_role())?;
        }
        self.freshness.check(ctx.request).await?;

        let footprint = self.preparer.footprint(ctx.request)?;
        let waits_for_all = waits_for_all_sites(ctx.request)?;
        let mut trail = AuditTrail::open(&self.auditor, ctx)?;
        let mut outcome = Footprint::scope(footprint.clone(), self.run_when_current(ctx, &mut trail)).await;
        if let Some(footprint) = &footprint {
            if let Ok(response) = &mut outcome {
                Preparer::forget_accepted_token(&trail, footprint);
                if let RequestOrigin::Secondary { id, offer, .. } = ctx.origin {
                    response.delegation = self.gate.delegate_confirmation(footprint, id, offer).map(Box::new);
                }
            }
            let site_check = SiteCheck::of(footprint, trail.route(), waits_for_all).filter(|_| matches!(ctx.origin, RequestOrigin::Client));
            self.confirm(footprint, &mut outcome).await;
            if let (Some(check), Ok(response)) = (site_check, &mut outcome)
                && let Err(error) = Box::pin(self.sites.name_missing_sites(check, response)).await
            {
                outcome = Err(error.into());
            }
        }
        let mut response = match outcome {
            Ok(response) => response,
            Err(error) => return Err(trail.record_rejection(error).await),
        };

        let has_data = response.data.is_some() && !response.is_bare && !response.is_missing;
        let has_content = has_data || response.auth.is_some();
        let is_fenced = capabilities.serves_clients && !capabilities.is_ready;
        if is_fenced && has_content && !is_of_replication(ctx.request.path.as_str()) {
            response.warnings.push(REPLACED.to_owned());
        }
        trail.record_response(&response).await?;
        Ok(response)
    }

    async fn run_when_current(&self, ctx: RequestContext<'_>, trail: &mut AuditTrail<'_>) -> Result<Response, RequestError> {
        match self.catch_up_time(ctx) {
            None => self.try_until_committed(ctx, trail, Retries::default()).await,
            // Boxed: the future would make every request larger.
            Some(time) => Box::pin(self.run_with_catch_up(ctx, trail, time)).await,
        }
    }

    async fn run_with_catch_up(
        &self,
        ctx: RequestContext<'_>,
        trail: &mut AuditTrail<'_>,
        time: CatchUpTime,
    ) -> Result<Response, RequestError> {
        let mut retries = Retries::default();
        if time == CatchUpTime::Before {
            self.freshness.until_current().await?;
            retries.set_current();
            return self.try_until_committed(ctx, trail, retries).await;
        }
        match join(self.try_until_committed(ctx, trail, retries), self.freshness.until_current()).await {
            (Err(unknown @ RequestError::Write(WriteError::Commit(CommitError::Unknown))), _) => Err(unknown),
            (outcome, caught_up) => caught_up.and(outcome),
        }
    }

    async fn try_until_committed(
        &self,
        mut ctx: RequestContext<'_>,
        trail: &mut AuditTrail<'_>,
        mut retries: Retries,
    ) -> Result<Response, RequestError> {
        let mut row_lock = RowLockGuard::default();
        let error = loop {
            // No request waits that long: the clock has jumped, perhaps back to the right time.
            let now = self.context.now();
            if Duration::from_millis(now.0.abs_diff(ctx.now.0)) > CLOCK_TOLERANCE {
                ctx.now = now;
            }
            let failure = match self.try_once(ctx, trail, &mut row_lock, retries.options()).await {
                Ok(Attempt::Done(response)) => return Ok(response),
                Ok(Attempt::Failed(failure)) => failure,
                Err(error) if self.freshness.may_be_behind(ctx, trail.route(), &error) => Failure::Behind(error),
                Err(error) => Failure::Rejected(error),
            };
            match retries.after(failure) {
                Next::Retry if row_lock.is_held() => {}
                Next::Retry => tokio::time::sleep(retries.backoff(self.context.entropy.as_ref())).await,
                Next::CatchUp => {
                    row_lock.release();
                    Box::pin(self.freshness.until_current()).await.map_err(|error| retries.final_error(error))?;
                    retries.set_current();
                }
                Next::Fail(error) => break error,
            }
        };
        drop(row_lock);
        trail.set_handler_error(&error);
        if consumes_token_use(&error) {
            Box::pin(self.stages.consume_token_use(ctx, trail)).await?;
        }
        Err(error)
    }

    /// Only a write in a cluster with replication can need a catch-up.
    fn catch_up_time(&self, ctx: RequestContext<'_>) -> Option<CatchUpTime> {
        if !ctx.request.operation.is_write() || Footprint::current().is_none() {
            return None;
        }
        self.freshness.catch_up_time(ctx, self.preparer.route(ctx.request).ok()?.known_target()?)
    }

    async fn try_once(
        &self,
        ctx: RequestContext<'_>,
        trail: &mut AuditTrail<'_>,
        row_lock: &mut RowLockGuard,
        options: AttemptOptions,
    ) -> Result<Attempt<Response>, RequestError> {
        let (routed, leadership) = self.preparer.route_as_leader(ctx, options.may_combine.then_some(&*row_lock)).await?;
        if let Some(plugin) = routed.plugin() {
            if is_repeated(ctx.request) {
                return Err(not_repeatable());
            }
            // Boxed: the future would make every request larger.
            return Box::pin(self.serve_plugin(ctx, plugin, trail)).await;
        }
        let outcome = self.run_routed(ctx, routed, &leadership, trail, row_lock, options).await;
        match &outcome {
            // Discloses nothing, and an unknown outcome must stay unknown.
            Err(RequestError::Write(WriteError::Commit(_))) | Ok(Attempt::Failed(Failure::RemoteCommit(_))) => {}
            _ if let Some(view) = leadership.uncommitted_view() => {
                view.flush().await;
                return Ok(Attempt::CONFLICT);
            }
            Ok(Attempt::Failed(_)) => {}
            _ => leadership.confirm(&*self.context.raft).await?,
        }
        outcome
    }

    async fn run_routed(
        &self,
        ctx: RequestContext<'_>,
        routed: RoutedRequest<'_>,
        leadership: &Leadership,
        trail: &mut AuditTrail<'_>,
        row_lock: &mut RowLockGuard,
        options: AttemptOptions,
    ) -> Result<Attempt<Response>, RequestError> {
        // The cluster may have been replaced while the request waited for other sites.
        if !self.context.store.capabilities().serves_clients {
            let checked = check_without_clients(ctx.request, &self.context.store.dr_role());
            checked.map_err(|error| EngineError::Unavailable(error.to_string()))?;
        }
        let mut txn = self.context.begin_with(&leadership.combining).map_err(|_| RequestError::Sealed)?;
        if matches!(ctx.origin, RequestOrigin::Secondary { .. }) {
            txn.hide_local_rows();
        } else {
            txn.set_allows_portable(options.allows_portable);
        }

        let mut request = match self.prepare(ctx, routed, &mut txn, leadership, trail, row_lock).await? {
            Continue(request) => request,
            Break(response) => return Ok(Attempt::Done(response)),
        };

        request.target.check_fields(ctx.request)?;
        let incomplete_revocation = self.sites.check_revocation(ctx.request, &request.target)?;
        check_endpoint(ctx.request, &request.target)?;
        if is_repeated(ctx.request) && !is_idempotent(&request) {
            return Box::pin(self.repeat_read(&request, &mut txn)).await.map(Attempt::Done);
        }
        if let Some(resumed) = self.stages.find_deferred(&request)? {
            return self.resume(ctx, &resumed).await.map(Attempt::Done);
        }
        // No transaction undoes an operation on the cluster.
        if let Some(resumed) = ctx.approvals.resumed()
            && request.target.route.writes == WriteScope::Cluster
        {
            Box::pin(resumed.commit_spend(&self.context, ctx.now)).await?;
        }

        let mut attempt = self.stages.run(&mut request, txn, row_lock).await?;
        if let Attempt::Done(response) = &mut attempt {
            response.warnings.extend(incomplete_revocation.map(str::to_owned));
        }
        Ok(attempt)
    }

    /// Authorizes and audits a request. Breaks with its response if it is deferred, or asks for help.
    async fn prepare<'r>(
        &self,
        ctx: RequestContext<'r>,
        routed: RoutedRequest<'r>,
        txn: &mut Txn,
        leadership: &'r Leadership,
        trail: &mut AuditTrail<'_>,
        row_lock: &mut RowLockGuard,
    ) -> Result<ControlFlow<Response, AuthorizedRequest<'r>>, RequestError> {
        let identified = self.preparer.identify(ctx, routed, txn, trail)?;
        let operation = self.preparer.resolve_operation(&identified, txn)?;
        let permit = match self.preparer.authorize(&identified, operation, trail)? {
            Authorization::Granted(permit) => permit,
            Authorization::NeedsApproval(_) if is_repeated(ctx.request) => return Err(not_repeatable()),
            Authorization::NeedsApproval(factors) => {
                leadership.confirm(&*self.context.raft).await?;
                row_lock.release();
                return Box::pin(self.stages.defer(&identified, operation, factors, trail)).await.map(Break);
            }
        };
        if operation == Operation::Help {
            let response = self.help(ctx.request, &identified.routed)?;
            trail.record_request(&permit).await?;
            return Ok(Break(response));
        }
        let request = permit.into_request(identified, leadership)?;
        trail.record_request(request.permit()).await?;
        Ok(Continue(request))
    }

    /// Runs a deferred request, with audit records of its own. `ctx` is that of the unwrap.
    fn resume<'a>(&'a self, ctx: RequestContext<'a>, resumed: &'a ResumedRequest) -> BoxFuture<'a, Result<Response, RequestError>> {
        Box::pin(async move {
            let ctx = RequestContext { request: &resumed.request, approvals: ApprovalSource::Resumed(resumed), ..ctx };
            match self.serve_audited(ctx).await {
                // The next active node would only report an invalid token.
                Err(error) if error.is_leadership_lost() && resumed.is_spent.load(Ordering::Relaxed) => {
                    Err(WriteError::Commit(CommitError::Unknown).into())
                }
                outcome => outcome.inspect(|_| metrics::counter!(CONTROL_GROUP_REQUESTS, "stage" => "completed").increment(1)),
            }
        })
    }

    /// Waits until `outcome` may leave this cluster. Errors disclose data too.
    async fn confirm(&self, footprint: &Footprint, outcome: &mut Result<Response, RequestError>) {
        if matches!(outcome, Err(RequestError::NoActive | RequestError::Sealed | RequestError::Write(WriteError::Commit(_)))) {
            return;
        }
        let _wait = WaitTimer::start(WaitCause::OtherSites);
        match self.gate.confirm(footprint).await {
            Ok(warning) => outcome.iter_mut().for_each(|response| response.warnings.extend(warning.clone())),
            Err(error) => *outcome = Err(error),
        }
        let Ok(response) = outcome else { return };
        if let Some(reason) = self.gate.primary_lease_warning()
            && !self.gate.wait_for_first_primary_lease().await
        {
            response.warnings.push(format!("The response may be outdated: {reason}."));
        }
    }
}
