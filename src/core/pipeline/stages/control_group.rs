//! Control groups: stores a request that needs approval, responds with its wrapping token, and finds it again when that is unwrapped.

use std::sync::atomic::AtomicBool;

use serde_json::json;

use super::Stages;
use super::events::control_group_event;
use crate::access::control_group::{Approval, ControlGroupConfig, DeferredRequest, Payload, check_reason, describe};
use crate::access::policy::{CallerPermissions, Factor};
use crate::access::token::client_id;
use crate::access::wrapping::{NOT_VALID, WrapOrigin, WrappedResponse};
use crate::api::{WrappingApi, takes_snapshot};
use crate::base::{RequestError, Response, keys};
use crate::pipeline::prepare::{
    ApprovalSource, AuditTrail, AuthorizedRequest, DURABILITY_HEADER, IdentifiedRequest, RequestContext, ResumedRequest, RoutedRequest,
    TargetHandler,
};
use coffer_barrier::Txn;
use coffer_sdk::Operation::{Delete, List, Patch, Read, Update};
use coffer_sdk::{Caller, EngineError, Operation, Request, WrapInfo};
use coffer_types::Namespace;
use coffer_types::control_group::{NEEDS_APPROVAL, NO_DEFER_HEADER, REASON_HEADER};

pub const CONTROL_GROUP_REQUESTS: &str = "coffer_control_group_requests_total";

/// Streams can't be stored. A standby also takes status 200 of the active node as the permission to serve its own snapshot, log and metrics.
fn is_deferrable(ctx: RequestContext<'_>, routed: &RoutedRequest<'_>) -> bool {
    let request = ctx.request;
    let path = routed.namespace.relative(ctx.request.path.as_str()).trim_end_matches('/');
    let is_stream = takes_snapshot(path) || routed.route().is_some_and(|route| route.is_stream);
    matches!(ctx.approvals, ApprovalSource::Deferral)
        && !is_stream
        && request.upload.is_none()
        && !request.reads_past()
        && !request.headers_only
}

fn check_deferrable(ctx: RequestContext<'_>, routed: &RoutedRequest<'_>, caller: &Caller, factors: &[Factor]) -> Result<(), EngineError> {
    let approvers = describe(factors);
    Err(EngineError::Forbidden(if !is_deferrable(ctx, routed) {
        format!("permission denied: the request needs the approval of {approvers}, and cannot wait for it")
    } else if caller.entity.is_none() && !factors.iter().all(|factor| factor.self_auth_allowed) {
        format!("permission denied: the request needs the approval of {approvers}, and a token with an entity: log in with an auth method")
    } else if ctx.request.headers.contains_key(NO_DEFER_HEADER) {
        format!("{NEEDS_APPROVAL}{approvers}")
    } else {
        return Ok(());
    }))
}

impl Stages {
    /// Commits in a transaction of its own. The caller has confirmed the leadership, and holds no row lock.
    pub async fn defer(
        &self,
        identified: &IdentifiedRequest<'_>,
        operation: Operation,
        factors: Vec<Factor>,
        trail: &mut AuditTrail<'_>,
    ) -> Result<Response, RequestError> {
        let IdentifiedRequest { routed, identity, .. } = identified;
        let ctx = identified.ctx;
        let caller = &*identity.caller;
        check_deferrable(ctx, routed, caller, &factors)?;
        let request = ctx.request;
        let mounted = &routed.target()?.mounted;
        let reason = check_reason(request.headers.get(REASON_HEADER).map(|values| values.join(" ")).unwrap_or_default())?;
        trail.record_deferral(json!({ "deferred": true, "reason": reason })).await?;
        let mut deferred = DeferredRequest {
            request_id: request.id.to_string(),
            path: request.path.to_string(),
            entity_id: caller.entity_id.clone(),
            token_accessor: caller.accessor.as_ref().map(|accessor| accessor.as_str().to_owned()).unwrap_or_default(),
            client_id: client_id(caller),
            reason,
            expires_ms: 0,
            factors,
            approval: Approval {
                operation: operation.name().to_owned(),
                mount_accessor: mounted.row.accessor.clone(),
                approvers: Vec::new(),
            },
            denial: None,
        };
        let wrap = self.context.write(|txn| self.store_deferred(txn, ctx, &routed.namespace, &mut deferred)).await?;
        metrics::counter!(CONTROL_GROUP_REQUESTS, "stage" => "deferred").increment(1);
        let details = json!({ "request_path": wrap.creation_path, "request_operation": operation.name(), "reason": deferred.reason });
        self.publisher.events.publish(|| Some(control_group_event("requested", &routed.namespace, caller, &wrap.accessor, details)));
        let warning = format!(
            "{NEEDS_APPROVAL}{}. Approvers write the wrapping accessor to sys/control-group/authorize. Then unwrap the token to run the request.",
            describe(&deferred.factors)
        );
        Ok(Response {
            request_id: deferred.request_id,
            mount_type: mounted.row.kind.clone(),
            wrap_info: Some(wrap),
            warnings: vec![warning],
            written: Some(self.context.store.positions()),
            ..Response::default()
        })
    }

    /// Returns the deferred request whose token `unwrap` unwraps; `None` for all other requests.
    pub fn find_deferred(&self, unwrap: &AuthorizedRequest<'_>) -> Result<Option<Box<ResumedRequest>>, RequestError> {
        let AuthorizedRequest { ctx, target, identity, operation, .. } = unwrap;
        if !matches!(target.handler, TargetHandler::System(_)) || target.route.pattern != "wrapping/unwrap" {
            return Ok(None);
        }
        // Not committed: the requester's token has spent its use with the first request.
        let mut txn = self.context.begin().map_err(|_| RequestError::Sealed)?;
        let caller = &identity.caller;
        let permissions = CallerPermissions::new(&self.handlers.policies, caller, &ctx.request.data);
        let call = target.call(*ctx, caller, &permissions, *operation);
        let api = WrappingApi::new(self.wrapping.clone(), self.handlers.policies.clone());
        let Ok(token) = api.wrapping_token(&call, &mut txn, false) else { return Ok(None) };
        let Some(deferred) = DeferredRequest::read(&mut txn, &token.entry.accessor).map_err(EngineError::from)? else { return Ok(None) };
        deferred.check_not_denied()?;
        let mut request = self.stored_request(&mut txn, &token.entry.accessor, &deferred)?;
        if let Some(level) = ctx.request.headers.get(DURABILITY_HEADER) {
            request.headers.entry(DURABILITY_HEADER.to_owned()).or_insert_with(|| level.clone());
        }
        let unwrapped_by =
            json!({ "request_id": ctx.request.id.as_str(), "entity_id": caller.entity_id, "display_name": caller.display_name });
        Ok(Some(Box::new(ResumedRequest { request, deferred, token, unwrapped_by, is_spent: AtomicBool::new(false) })))
    }

    fn stored_request(&self, txn: &mut Txn, accessor: &str, deferred: &DeferredRequest) -> Result<Request, EngineError> {
        let payload: Payload = txn.get_json(&keys::deferred_payload(accessor))?.ok_or_else(|| EngineError::invalid(NOT_VALID))?;
        let operation = [Read, List, Patch, Delete].into_iter().find(|operation| operation.name() == deferred.approval.operation);
        let request = payload.into_request(&deferred.path, self.context.entropy.as_ref())?;
        Ok(Request { operation: operation.unwrap_or(Update), ..request })
    }

    fn store_deferred(
        &self,
        txn: &mut Txn,
        ctx: RequestContext<'_>,
        namespace: &Namespace,
        deferred: &mut DeferredRequest,
    ) -> Result<WrapInfo, EngineError> {
        let RequestContext { request, now, .. } = ctx;
        let secret = request.token.as_ref().ok_or(EngineError::Denied)?;
        let mut token = self.tokens.identify(txn, secret, &request.connection, now)?;
        if token.entry.num_uses == 1 {
            return Err(EngineError::invalid(
                "the request needs approval, and this is the last use of the token: it would be revoked by then",
            ));
        }
        self.tokens.consume_use(txn, &mut token, now)?;
        let config: ControlGroupConfig = txn.get_json(&keys::control_group_config(&namespace.id))?.unwrap_or_default();
        let ttl =
            deferred.factors.iter().map(|factor| factor.ttl).chain([config.max_ttl]).filter(|ttl| ttl.0 > 0).min().unwrap_or_default();
        let origin = WrapOrigin {
            creation_path: namespace.relative(&deferred.path).to_owned(),
            creation_ttl: ttl.0,
            creation_time: now.rfc3339(),
            ..WrapOrigin::default()
        };
        let wrapped = WrappedResponse {
            payload: None,
            origin,
            namespace: namespace.id.clone(),
            path: deferred.path.clone(),
            ttl,
            is_jwt: false,
            home_mount: None,
        };
        let wrap = self.wrapping.store(txn, wrapped, now)?;
        let payload = Payload::of(request).ok_or(EngineError::Denied)?;
        deferred.expires_ms = now.0.saturating_add(ttl.0.saturating_mul(1000));
        deferred.create(txn, &wrap.accessor, &payload, now)?;
        Ok(wrap)
    }
}
