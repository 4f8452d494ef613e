//! Reads on standbys: a standby runs a request up to the point where it would write, and the active node runs all others.
//!
//! Until then the request leaves nothing behind, not even an audit record, so the active node can run it from the beginning, and exactly
//! one node records it. The active node also runs what it counts (uses of tokens, rate limits, the first request of each client in a
//! month) and what it rejects: a standby returns no errors of its own.
//!
//! Not here: how a request is forwarded (`http::forward`), the read index (`coffer_raft`).

use std::time::Instant;

use super::audit_trail::AuditTrail;
use super::leadership::Leadership;
use super::permit::{Authorization, AuthorizedRequest};
use super::primary::CONSISTENCY_HEADER;
use super::route::{RouteTarget, TargetHandler};
use super::{Pipeline, RequestContext, RequestOrigin};
use crate::access::token::TokenEntry;
use crate::api::StandbyReads;
use crate::base::{Footprint, NodeState, RequestError, Response};
use coffer_barrier::Txn;
use coffer_pool::holding_slot;
use coffer_sdk::{EngineError, MountClass, Operation, Request, WriteScope};
use coffer_types::Timestamp;

/// Number of requests that this node served as a standby.
const SERVED: &str = "coffer_standby_reads_total";

/// Endpoints of the core that depend on stored rows only. Others report on the active node or change it.
const CORE_PATHS: &[&str] = &[
    "auth/token/accessors",
    "auth/token/lookup",
    "auth/token/roles",
    "identity/entity",
    "identity/group",
    "identity/lookup/",
    "sys/auth",
    "sys/capabilities",
    "sys/internal/ui/mounts",
    "sys/internal/ui/resultant-acl",
    "sys/mounts",
    "sys/policies/",
    "sys/policy",
];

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
        if self.is_in_other_namespace(request) {
            return None;
        }
        self.mounts.open_on_standby().ok()?;
        // Checked before the message to the leader, which a write doesn't need.
        if !self.route(request).ok()?.known_target().is_some_and(|target| may_run(request, target)) {
            return None;
        }
        match self.standby_reads {
            StandbyReads::Disabled => return None,
            StandbyReads::Linearizable => holding_slot(self.context.raft.read_index()).await.ok()?,
            StandbyReads::Stale => {}
        }
        if !self.has_client_writes(request) || !self.audit.open_on_standby().await {
            return None;
        }
        let ctx = RequestContext { origin: RequestOrigin::ClientOfStandby, ..RequestContext::of_client(request, self.context.now()) };
        let served = Footprint::scope(self.footprint(request).ok()?, self.read(ctx)).await;
        if served.is_some() {
            ::metrics::counter!(SERVED).increment(1);
            self.durations.record(coffer_telemetry::millis(began.elapsed()));
        }
        served
    }

    /// Reports whether this node is the standby of an active node, in a cluster that serves clients.
    fn is_open_for_reads(&self) -> bool {
        let has_active = matches!(self.lifecycle.node_state(), NodeState::Standby { active: Some(_) });
        let is_current = self.gate.staleness().is_none() && !self.gate.policy().has_lost_lease;
        has_active && !self.context.is_sealed() && self.context.store.capabilities().is_ready && is_current
    }

    async fn read(&self, ctx: RequestContext<'_>) -> Option<Result<Response, RequestError>> {
        let mut trail = AuditTrail::open(self, ctx).ok()?;
        let routed = self.route(ctx.request).ok()?;
        trail.set_mount(&routed);
        self.record_route(ctx, &routed);
        if !may_run(ctx.request, routed.known_target()?) || self.has_rate_limit(ctx.request.path.as_str()) {
            return None;
        }
        let mut txn = self.context.begin().ok()?;
        let identity = self.identify(&mut txn, ctx, &routed).ok()?;
        trail.set_identity(&identity);
        let operation = self.resolve_operation(&mut txn, ctx, &routed, &identity).ok()?;
        trail.set_operation(operation);
        let Ok(Authorization::Granted(permit)) = self.authorize(ctx, &routed, &identity, operation) else { return None };
        trail.set_permitted(&permit);
        let leadership = Leadership::confirmed();
        let request = permit.into_request(ctx, routed.into_target().ok()?, identity, operation, &leadership);
        let mut response = self.run_read(&request, &mut txn).await.ok()??;
        self.add_client_index(ctx.request, &mut response);
        // Only the active node receives the acknowledgements of secondaries.
        if Footprint::current().is_some_and(|footprint| !self.gate.are_reads_confirmed(&footprint)) {
            return None;
        }
        // A node that has become active, or was sealed, has closed its mount table, and its tokens can't be checked without it.
        self.mounts.router().ok()?;
        if trail.record_request(request.permit()).await.is_err() {
            return None;
        }
        Some(trail.record_response(&response).await.map(|()| response))
    }

    /// Returns the response, unless the request would write.
    pub(super) async fn run_read(&self, request: &AuthorizedRequest<'_>, txn: &mut Txn) -> Result<Option<Response>, EngineError> {
        let reply = self.handle(request, txn).await?;
        if !txn.is_read_only() || reply.has_effects() {
            return Ok(None);
        }
        let response = self.build_response(request, reply, None, txn)?;
        Ok(txn.is_read_only().then_some(response))
    }

    /// Reports whether a rate limit applies, which holds for all nodes together.
    fn has_rate_limit(&self, path: &str) -> bool {
        let rules = self.quotas.rules();
        !rules.rate_limits.is_empty()
            && !rules.config.exempts(path)
            && rules.rate_limits.find(&self.namespace_of(path), path, None).is_some()
    }

    /// Reports whether the active node counts no more for `token`: it has no limited uses, and its client was counted this month.
    pub(super) fn is_counted(&self, token: &TokenEntry, now: Timestamp) -> bool {
        let term = self.context.raft.status().borrow().term;
        !token.is_limited && token.num_uses == 0 && self.tokens.activity().is_counted(token, now, term)
    }
}

/// Reports whether a standby may run a request to this endpoint.
fn may_run(request: &Request, target: &RouteTarget<'_>) -> bool {
    let has_own_rules = request.reads_past() || request.upload.is_some() || request.operation == Operation::Help;
    let is_wrapped = request.wrap_ttl.is_some_and(|ttl| ttl.0 > 0);
    let only_reads = match (&target.handler, target.route.writes) {
        (TargetHandler::Engine(..), WriteScope::Nothing) => target.login().is_none(),
        // Encryption creates a missing key, and otherwise writes nothing.
        (TargetHandler::Engine(..), WriteScope::Dynamic) => target.mounted.class == MountClass::Secret,
        (TargetHandler::System(_), WriteScope::Nothing) => {
            let path = target.mounted.mount.namespace.relative(request.path.as_str());
            CORE_PATHS.iter().any(|served| path.starts_with(served))
        }
        _ => false,
    };
    only_reads && target.mounted.plugin.is_none() && !has_own_rules && !is_wrapped && !request.headers.contains_key(CONSISTENCY_HEADER)
}
