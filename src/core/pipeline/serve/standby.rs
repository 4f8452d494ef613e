//! Reads on standbys: a standby runs a request up to the point where it would write, and the active node runs all others.
//!
//! Until then the request leaves nothing behind, not even an audit record, so the active node can run it from the beginning, and exactly
//! one node records it. The active node also runs what it counts (uses of tokens, rate limits, the first request of each client in a
//! month) and what it rejects: a standby returns no errors of its own.
//!
//! Not here: how a request is forwarded (`http::forward`), the read index (`coffer_raft`).

use std::time::Instant;

use super::Pipeline;
use crate::api::StandbyReads;
use crate::base::{Footprint, NodeState, RequestError, Response};
use crate::pipeline::prepare::{AuditTrail, Authorization, Leadership, RequestContext, RequestOrigin, RouteTarget, TargetHandler};
use crate::pipeline::remote::CONSISTENCY_HEADER;
use crate::pipeline::stages::{condition_of, wants_etag};
use coffer_pool::holding_slot;
use coffer_sdk::{MountClass, Operation, ReadScope, Request, WriteScope};

/// Number of requests that this node served as a standby.
const SERVED: &str = "coffer_standby_reads_total";

impl Pipeline {
    /// Reports whether this node serves reads while it is a standby.
    pub fn has_standby_reads(&self) -> bool {
        self.standby_reads != StandbyReads::Disabled
    }

    /// Serves a request on a standby. Returns `None` if the active node must run it; nothing has happened then.
    pub async fn serve_on_standby(&self, request: &Request) -> Option<Result<Response, RequestError>> {
        let began = Instant::now();
        if !self.is_open_for_reads() {
            return None;
        }
        // Requests that move to another namespace are few.
        if self.preparer.is_in_other_namespace(request) {
            return None;
        }
        self.preparer.mounts.open_on_standby().ok()?;
        // Checked before the message to the leader, which a write doesn't need.
        if !self.preparer.route(request).ok()?.known_target().is_some_and(|target| may_run(request, target)) {
            return None;
        }
        match self.standby_reads {
            StandbyReads::Disabled => return None,
            StandbyReads::Linearizable => holding_slot(self.context.raft.read_index()).await.ok()?,
            StandbyReads::Stale => {}
        }
        if !self.client_indexes.has_client_writes(request) || !self.auditor.audit.open_on_standby().await {
            return None;
        }
        let ctx = RequestContext { origin: RequestOrigin::ClientOfStandby, ..RequestContext::of_client(request, self.context.now()) };
        let served = Footprint::scope(self.preparer.footprint(request).ok()?, self.read(ctx)).await;
        if served.is_some() {
            ::metrics::counter!(SERVED).increment(1);
            self.durations.record(coffer_telemetry::millis(began.elapsed()));
        }
        served
    }

    /// Reports whether this node is the standby of an active node, in a cluster that serves clients.
    fn is_open_for_reads(&self) -> bool {
        let has_active = matches!(self.lifecycle.node_state(), NodeState::Standby { active: Some(_) });
        let is_current = self.gate.staleness().is_none() && !self.gate.policy().has_lost_lease && !self.context.is_clock_outvoted();
        has_active && !self.context.is_sealed() && self.context.store.capabilities().is_ready && is_current
    }

    async fn read(&self, ctx: RequestContext<'_>) -> Option<Result<Response, RequestError>> {
        let mut trail = AuditTrail::open(&self.auditor, ctx).ok()?;
        let routed = self.preparer.route(ctx.request).ok()?;
        if !may_run(ctx.request, routed.known_target()?) || self.admission.has_rate_limit(ctx.request.path.as_str()) {
            return None;
        }
        let mut txn = self.context.begin().ok()?;
        let identified = self.preparer.identify(ctx, routed, &mut txn, &mut trail).ok()?;
        let operation = self.preparer.resolve_operation(&identified, &mut txn).ok()?;
        let Ok(Authorization::Granted(permit)) = self.preparer.authorize(&identified, operation, &mut trail) else { return None };
        let leadership = Leadership::confirmed();
        let request = permit.into_request(identified, &leadership).ok()?;
        let mut response = self.stages.run_read(&request, &mut txn).await.ok()??;
        self.client_indexes.add_client_index(ctx.request, &mut response);
        // Only the active node receives the acknowledgements of secondaries.
        if Footprint::current().is_some_and(|footprint| !self.gate.are_reads_confirmed(&footprint)) {
            return None;
        }
        // A node that has become active, or was sealed, has closed its mount table, and its tokens can't be checked without it.
        self.preparer.mounts.router().ok()?;
        if trail.record_request(request.permit()).await.is_err() {
            return None;
        }
        Some(trail.record_response(&response).await.map(|()| response))
    }
}

/// Reports whether a standby may run a request to this endpoint.
fn may_run(request: &Request, target: &RouteTarget<'_>) -> bool {
    let has_own_rules = request.reads_past() || request.upload.is_some() || request.operation == Operation::Help;
    let is_conditional = wants_etag(request) || !matches!(condition_of(request), Ok(None));
    let is_wrapped = request.wrap_ttl.is_some_and(|ttl| ttl.0 > 0);
    let only_reads = match (&target.handler, target.route.writes) {
        (TargetHandler::Engine(..), WriteScope::Nothing) => target.login().is_none(),
        // Encryption creates a missing key, and otherwise writes nothing.
        (TargetHandler::Engine(..), WriteScope::Dynamic) => target.mounted.class == MountClass::Secret,
        (TargetHandler::System(_), WriteScope::Nothing) => target.route.reads >= ReadScope::StoredRows,
        _ => false,
    };
    let needs_active = has_own_rules || is_conditional || is_wrapped || request.headers.contains_key(CONSISTENCY_HEADER);
    only_reads && target.mounted.plugin.is_none() && !needs_active
}
