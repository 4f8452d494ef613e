//! Attempts of a request: each one routes, authenticates and authorizes the request, writes its audit record, and runs it in a new
//! transaction.

use std::time::Duration;

use super::audit_trail::AuditTrail;
use super::leadership::Leadership;
use super::permit::Authorization;
use super::route::RoutedRequest;
use super::{Pipeline, RequestContext, RequestOrigin};
use crate::base::row_locks::RowLockGuard;
use crate::base::{CommitError, Footprint, NodeState, RequestError, Response, WriteError};
use crate::replication::dr;
use coffer_sdk::{EngineError, Operation, WriteScope};
use coffer_types::limits::CONFLICT_RETRIES_MAX;

/// Later attempts commit alone, so that other members of a group can't starve a request.
const COMBINING_ATTEMPTS_MAX: u32 = 6;

const INITIAL_SYNC: &str = "this cluster is becoming a secondary and is receiving its data, try again later";
const REPLACED: &str = "Another cluster has replaced this primary. Secrets, users and policies here may be outdated.";

/// The result of one attempt.
pub(super) enum Attempt<T> {
    Done(T),
    /// Data that the request read has changed. Nothing was committed, and the request runs again.
    Conflict,
}

impl Pipeline {
    /// Serves a request and writes its audit records.
    pub(super) async fn serve_audited(&self, ctx: RequestContext<'_>) -> Result<Response, RequestError> {
        let _in_flight = self.in_flight.register(ctx.request, ctx.now);
        if self.lifecycle.node_state() != NodeState::Active {
            return Err(if self.context.is_sealed() { RequestError::Sealed } else { RequestError::NoActive });
        }
        let capabilities = self.context.store.capabilities();
        if !capabilities.serves_clients {
            self.reject_unless_operational(ctx)?;
        }
        self.check_freshness(ctx.request).await?;
        let footprint = self.footprint(ctx.request)?;
        let mut trail = AuditTrail::open(self, ctx)?;
        let mut outcome = Footprint::scope(footprint.clone(), self.try_until_committed(ctx, &mut trail)).await;
        if let Some(footprint) = &footprint {
            self.confirm(footprint, &mut outcome).await;
        }
        let mut response = match outcome {
            Ok(response) => response,
            Err(error) => return Err(trail.record_rejection(error).await),
        };
        let has_data = response.data.is_some() && !response.is_bare && !response.is_missing;
        let has_content = has_data || response.auth.is_some();
        let is_fenced = capabilities.serves_clients && !capabilities.is_ready;
        if is_fenced && has_content && !ctx.request.path.as_str().starts_with("sys/replication/") {
            response.warnings.push(REPLACED.to_owned());
        }
        trail.record_response(&response).await?;
        Ok(response)
    }

    async fn try_until_committed(&self, ctx: RequestContext<'_>, trail: &mut AuditTrail<'_>) -> Result<Response, RequestError> {
        let mut row_lock = RowLockGuard::default();
        for attempt in 0..CONFLICT_RETRIES_MAX {
            if !row_lock.is_held() {
                self.pause(attempt).await;
            }
            match self.try_once(ctx, trail, &mut row_lock, attempt < COMBINING_ATTEMPTS_MAX).await {
                Ok(Attempt::Conflict) => {}
                Ok(Attempt::Done(response)) => return Ok(response),
                Err(error) => {
                    drop(row_lock);
                    let consumed = if consumes_token_use(&error) { Box::pin(self.consume_token_use(ctx, trail)).await } else { Ok(()) };
                    return Err(consumed.err().unwrap_or(error));
                }
            }
        }
        Err(WriteError::Conflict.into())
    }

    /// Rejects requests that a cluster which serves no clients doesn't need for its own operation.
    fn reject_unless_operational(&self, ctx: RequestContext<'_>) -> Result<(), RequestError> {
        let dr_role = self.context.store.dr_role();
        let path = ctx.request.path.as_str();
        let error = match dr_role.fenced_by() {
            _ if dr_role.is_secondary() => (!dr::is_served(ctx.request.operation, path)).then(|| dr::path_disabled(path)),
            Some(by) => (!dr::is_served_when_replaced(path)).then(|| dr::replaced(by)),
            None => (!path.starts_with("sys/replication/")).then(|| EngineError::Unavailable(INITIAL_SYNC.to_owned())),
        };
        match error {
            Some(error) => Err(error.into()),
            None => Ok(()),
        }
    }

    async fn try_once(
        &self,
        ctx: RequestContext<'_>,
        trail: &mut AuditTrail<'_>,
        row_lock: &mut RowLockGuard,
        may_combine: bool,
    ) -> Result<Attempt<Response>, RequestError> {
        let (routed, leadership) = self.route_as_leader(ctx, may_combine.then_some(&*row_lock)).await?;
        if let Some(plugin) = routed.plugin() {
            // Boxed: the future would make every request larger.
            return Box::pin(self.serve_plugin(ctx, plugin, trail)).await;
        }
        let outcome = self.run_routed(ctx, routed, &leadership, trail, row_lock).await;
        match &outcome {
            // Discloses nothing, and an unknown outcome must stay unknown.
            Err(RequestError::Write(WriteError::Commit(_))) => {}
            _ if let Some(view) = leadership.uncommitted_view() => {
                view.flush().await;
                return Ok(Attempt::Conflict);
            }
            Ok(Attempt::Conflict) => {}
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
    ) -> Result<Attempt<Response>, RequestError> {
        trail.set_mount(&routed);
        self.record_route(ctx, &routed);
        let mut txn = self.context.begin_with(&leadership.combining).map_err(|_| RequestError::Sealed)?;
        if matches!(ctx.origin, RequestOrigin::Secondary { .. }) {
            txn.hide_local_rows();
        }
        self.check_origin(ctx, &routed)?;
        let identity = self.identify(&mut txn, ctx, &routed)?;
        trail.set_identity(&identity);
        let operation = self.resolve_operation(&mut txn, ctx, &routed, &identity)?;
        trail.set_operation(operation);
        let permit = match self.authorize(ctx, &routed, &identity, operation).inspect_err(|_| trail.set_denied())? {
            Authorization::Granted(permit) => permit,
            Authorization::NeedsApproval(factors) => {
                leadership.confirm(&*self.context.raft).await?;
                row_lock.release();
                return Box::pin(self.defer(ctx, (&routed, operation), &identity.caller, factors, trail)).await.map(Attempt::Done);
            }
        };
        trail.set_permitted(&permit);
        if operation == Operation::Help {
            let response = self.help(ctx.request, &routed)?;
            trail.record_request(&permit).await?;
            return Ok(Attempt::Done(response));
        }
        let target = routed.into_target()?;
        trail.record_request(&permit).await?;
        target.check_fields(ctx.request)?;
        let mut request = permit.into_request(ctx, target, identity, operation, leadership);
        if let Some(resumed) = self.find_deferred(&request)? {
            return self.resume(ctx, &resumed).await.map(Attempt::Done);
        }
        // No transaction undoes an operation on the cluster.
        if let Some(resumed) = ctx.approvals.resumed()
            && request.target.route.writes == WriteScope::Cluster
        {
            Box::pin(resumed.commit_spend(&self.context, ctx.now)).await?;
        }
        if self.must_run_on_primary(&request) {
            // The token's use is counted in a transaction of its own: release the locks first, to avoid a deadlock.
            row_lock.release();
            return Box::pin(self.run_on_primary(&request)).await.map(Attempt::Done);
        }
        self.run_stages(&mut request, txn, row_lock).await
    }

    /// Waits a random time, up to 16 ms, before a retry without row locks.
    async fn pause(&self, attempt: u32) {
        if attempt > 0 {
            let mut byte = [0_u8; 1];
            self.context.entropy.fill(&mut byte);
            let longest = 1_u64 << attempt.min(6);
            tokio::time::sleep(Duration::from_micros(longest * 250 * u64::from(byte[0]) / 255)).await;
        }
    }
}

/// Reports whether a rejected request must still consume a use of its token. False if that use may be committed, was committed before the
/// request was forwarded, or will be committed by the next leader, which receives the request again.
pub(super) fn consumes_token_use(error: &RequestError) -> bool {
    let is_counted = matches!(
        error,
        RequestError::External(_)
            | RequestError::Unconfirmed(_)
            | RequestError::Write(WriteError::Commit(CommitError::Unknown))
            | RequestError::Upstream { .. }
            | RequestError::UpstreamUnreachable { .. }
    );
    !is_counted && !error.is_leadership_lost()
}
