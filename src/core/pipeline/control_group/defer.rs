//! Stores a request that needs approval, and responds with its wrapping token.

use serde_json::json;

use super::{ApprovalSource, REQUESTS};
use crate::access::control_group::{Approval, ControlGroupConfig, DeferredRequest, Payload, check_reason, describe};
use crate::access::policy::Factor;
use crate::access::token::client_id;
use crate::access::wrapping::{WrapOrigin, WrappedResponse};
use crate::api::takes_snapshot;
use crate::base::{RequestError, Response, keys};
use crate::pipeline::audit_trail::AuditTrail;
use crate::pipeline::events::control_group_event;
use crate::pipeline::route::RoutedRequest;
use crate::pipeline::{Pipeline, RequestContext};
use coffer_barrier::Txn;
use coffer_sdk::{Caller, EngineError, Operation, WrapInfo};
use coffer_types::Namespace;
use coffer_types::control_group::{NEEDS_APPROVAL, NO_DEFER_HEADER, REASON_HEADER};

/// Streams can't be stored. A standby also takes status 200 of the active node as the permission to serve its own snapshot, log and metrics.
fn is_deferrable(ctx: RequestContext<'_>, namespace: &Namespace) -> bool {
    let request = ctx.request;
    let path = namespace.relative(ctx.request.path.as_str()).trim_end_matches('/');
    let is_stream = takes_snapshot(path) || matches!(path, "sys/metrics" | "sys/monitor") || path.starts_with("sys/events/subscribe");
    matches!(ctx.approvals, ApprovalSource::Deferral)
        && !is_stream
        && request.upload.is_none()
        && !request.reads_past()
        && !request.headers_only
}

fn check_deferrable(ctx: RequestContext<'_>, namespace: &Namespace, caller: &Caller, factors: &[Factor]) -> Result<(), EngineError> {
    let approvers = describe(factors);
    Err(EngineError::Forbidden(if !is_deferrable(ctx, namespace) {
        format!("permission denied: the request needs the approval of {approvers}, and cannot wait for it")
    } else if caller.entity.is_none() && !factors.iter().all(|factor| factor.self_auth_allowed) {
        format!("permission denied: the request needs the approval of {approvers}, and a token with an entity: log in with an auth method")
    } else if ctx.request.headers.contains_key(NO_DEFER_HEADER) {
        format!("{NEEDS_APPROVAL}{approvers}")
    } else {
        return Ok(());
    }))
}

impl Pipeline {
    /// Commits in a transaction of its own. The caller has confirmed the leadership, and holds no row lock.
    pub(in crate::pipeline) async fn defer(
        &self,
        ctx: RequestContext<'_>,
        (routed, operation): (&RoutedRequest<'_>, Operation),
        caller: &Caller,
        factors: Vec<Factor>,
        trail: &mut AuditTrail<'_>,
    ) -> Result<Response, RequestError> {
        trail.set_denied();
        check_deferrable(ctx, &routed.namespace, caller, &factors)?;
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
        metrics::counter!(REQUESTS, "stage" => "deferred").increment(1);
        let details = json!({ "request_path": wrap.creation_path, "request_operation": operation.name(), "reason": deferred.reason });
        self.events.publish(|| Some(control_group_event("requested", &routed.namespace, caller, &wrap.accessor, details)));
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
        let payload = Payload {
            token: secret.expose().clone(),
            remote: request.connection.remote,
            headers: request.headers.clone(),
            wrap_ttl: request.wrap_ttl,
            data: request.data.0.clone(),
        };
        deferred.expires_ms = now.0.saturating_add(ttl.0.saturating_mul(1000));
        deferred.create(txn, &wrap.accessor, &payload, now)?;
        Ok(wrap)
    }
}
