//! Attempts of a request: each one routes, authenticates and authorizes the request, writes its audit record, and runs it in a new
//! transaction.

use std::time::Duration;

use super::audit_trail::AuditTrail;
use super::leadership::Leadership;
use super::permit::Authorization;
use super::repetition::{is_idempotent, is_repeated, not_repeatable};
use super::route::RoutedRequest;
use super::{Pipeline, RequestContext, RequestOrigin, past};
use crate::base::row_locks::RowLockGuard;
use crate::base::{CommitError, Footprint, NodeState, RequestError, Response, WriteError};
use crate::replication::dr;
use coffer_sdk::{EngineError, Operation, WriteScope};
use coffer_types::limits::CONFLICT_RETRIES_MAX;

/// Later attempts commit alone, so that other members of a group can't starve a request.
const COMBINING_ATTEMPTS_MAX: u32 = 6;

/// The second attempt reaches the successor of a lost primary. A third one issues a local credential.
const SHARING_ATTEMPTS_MAX: u32 = 2;

const INITIAL_SYNC: &str = "this cluster is becoming a secondary and is receiving its data, try again later";
const REPLACED: &str = "Another cluster has replaced this primary. Secrets, users and policies here may be outdated.";

/// The result of one attempt.
pub(super) enum Attempt<T> {
    Done(T),
    /// Data that the request read has changed. Nothing was committed, and the request runs again.
    Conflict,
    /// The set may not have stored the portable credential of the response. No client has it, so the request can run again.
    Unshared(RequestError),
}

/// Options of an attempt, which follow from the earlier ones.
#[derive(Clone, Copy)]
struct AttemptOptions {
    may_combine: bool,
    allows_portable: bool,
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
            if outcome.is_ok() {
                self.forget_accepted_token(ctx.request, footprint);
            }
            self.confirm(footprint, &mut outcome).await;
        }
        let mut response = match outcome {
            Ok(response) => response,
            Err(error) => return Err(trail.record_rejection(error).await),
        };
        if self.has_revoked_portable_token(ctx, &response) {
            response.warnings.extend(Box::pin(self.warn_of_absent_sites()).await);
        }
        if let Ok(Some(warning)) = self.check_revocation(ctx.request) {
            response.warnings.push(warning.to_owned());
        }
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
        let mut is_current = self.must_be_current(ctx);
        if is_current {
            Box::pin(self.until_current()).await?;
        }
        let mut row_lock = RowLockGuard::default();
        let mut sharing_attempts = 0;
        let mut sharing_error: Option<Box<RequestError>> = None;
        for attempt in 0..CONFLICT_RETRIES_MAX {
            if !row_lock.is_held() {
                self.pause(attempt).await;
            }
            // Logins at the primary can starve a distant site that spends uses of the same secret ID.
            let allows_portable = sharing_attempts < SHARING_ATTEMPTS_MAX && attempt < CONFLICT_RETRIES_MAX / 2;
            let options = AttemptOptions { may_combine: attempt < COMBINING_ATTEMPTS_MAX, allows_portable };
            match self.try_once(ctx, trail, &mut row_lock, options).await {
                Ok(Attempt::Conflict) => {}
                Ok(Attempt::Done(response)) => return Ok(response),
                Ok(Attempt::Unshared(error)) => {
                    sharing_attempts += 1;
                    sharing_error = sharing_error.filter(|earlier| is_unknown(earlier)).or_else(|| Some(Box::new(error)));
                }
                Err(error) if !is_current && self.may_be_behind(ctx, &error) => {
                    row_lock.release();
                    Box::pin(self.until_current()).await?;
                    is_current = true;
                }
                Err(error) => {
                    drop(row_lock);
                    // An earlier attempt may have spent the credentials.
                    let error = sharing_error.map(|earlier| *earlier).filter(is_unknown).unwrap_or(error);
                    trail.set_handler_error(&error);
                    let consumed = if consumes_token_use(&error) { Box::pin(self.consume_token_use(ctx, trail)).await } else { Ok(()) };
                    return Err(consumed.err().unwrap_or(error));
                }
            }
        }
        Err(sharing_error.map_or_else(|| WriteError::Conflict.into(), |error| *error))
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
        options: AttemptOptions,
    ) -> Result<Attempt<Response>, RequestError> {
        let (routed, leadership) = self.route_as_leader(ctx, options.may_combine.then_some(&*row_lock)).await?;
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
            Err(RequestError::Write(WriteError::Commit(_))) | Ok(Attempt::Unshared(_)) => {}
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
        options: AttemptOptions,
    ) -> Result<Attempt<Response>, RequestError> {
        // The cluster may have been replaced while the request waited for other sites.
        if !self.context.store.capabilities().serves_clients {
            self.reject_unless_operational(ctx).map_err(|error| EngineError::Unavailable(error.to_string()))?;
        }
        trail.set_mount(&routed);
        self.record_route(ctx, &routed);
        let mut txn = self.context.begin_with(&leadership.combining).map_err(|_| RequestError::Sealed)?;
        if matches!(ctx.origin, RequestOrigin::Secondary { .. }) {
            txn.hide_local_rows();
        } else {
            txn.set_allows_portable(options.allows_portable);
        }
        self.check_origin(ctx, &routed)?;
        let identity = self.identify(&mut txn, ctx, &routed)?;
        trail.set_identity(&identity);
        let operation = self.resolve_operation(&mut txn, ctx, &routed, &identity)?;
        trail.set_operation(operation);
        let permit = match self.authorize(ctx, &routed, &identity, operation).inspect_err(|_| trail.set_denied())? {
            Authorization::Granted(permit) => permit,
            Authorization::NeedsApproval(_) if is_repeated(ctx.request) => return Err(not_repeatable()),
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
        self.check_revocation(ctx.request)?;
        past::check_endpoint(ctx.request, &target)?;
        let mut request = permit.into_request(ctx, target, identity, operation, leadership);
        if is_repeated(ctx.request) && !is_idempotent(&request) {
            return Box::pin(self.repeat_read(&request, &mut txn)).await.map(Attempt::Done);
        }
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

fn is_unknown(error: &RequestError) -> bool {
    matches!(error, RequestError::Write(WriteError::Commit(CommitError::Unknown)))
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
