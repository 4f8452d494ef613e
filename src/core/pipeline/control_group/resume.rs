//! Runs a deferred request when its token is unwrapped.
//!
//! The request passes the pipeline again with its requester's token, and spends the wrapping token where another request spends a use of
//! its own: in its transaction (exactly once), or before a step that no transaction can undo (at most once).

use std::sync::atomic::{AtomicBool, Ordering};

use futures::future::BoxFuture;
use serde_json::{Value, json};

use super::{ApprovalSource, REQUESTS};
use crate::access::control_group::{DeferredRequest, Payload};
use crate::access::token::entry::read_entry;
use crate::access::wrapping::{NOT_VALID, ResponseWrapper, WrappingToken};
use crate::api::WrappingApi;
use crate::base::{CommitError, NodeContext, RequestError, Response, WriteError, keys};
use crate::pipeline::durability::DURABILITY_HEADER;
use crate::pipeline::permit::AuthorizedRequest;
use crate::pipeline::route::TargetHandler;
use crate::pipeline::{Pipeline, RequestContext};
use coffer_barrier::Txn;
use coffer_crypto::entropy::random_uuid;
use coffer_sdk::Operation::{Delete, List, Patch, Read, Update};
use coffer_sdk::{ClientConnection, EngineError, FieldData, Request};
use coffer_types::{ApiPath, RequestId, Secret, Timestamp};

/// A deferred request whose token is being unwrapped.
pub(in crate::pipeline) struct ResumedRequest {
    request: Request,
    pub(super) deferred: DeferredRequest,
    token: WrappingToken,
    /// For the audit log.
    unwrapped_by: Value,
    is_spent: AtomicBool,
}

impl ResumedRequest {
    /// Deletes the wrapping token and the request. Conflicts with a concurrent unwrap, denial or revocation.
    pub(in crate::pipeline) fn spend(&self, txn: &mut Txn, now: Timestamp) -> Result<(), EngineError> {
        if self.is_spent.load(Ordering::Relaxed) {
            return Ok(());
        }
        let is_live = read_entry(txn, &self.token.key)?.is_some_and(|entry| entry.is_live(now));
        if !is_live {
            return Err(EngineError::invalid(NOT_VALID));
        }
        let deferred = DeferredRequest::delete(txn, &self.token.entry.accessor)?;
        deferred.ok_or_else(|| EngineError::invalid(NOT_VALID))?.check_not_denied()?;
        ResponseWrapper::delete(txn, &self.token, now)
    }

    /// As [`Self::spend`], in a transaction of its own.
    pub(in crate::pipeline) async fn commit_spend(&self, context: &NodeContext, now: Timestamp) -> Result<(), WriteError> {
        context.write(|txn| self.spend(txn, now)).await?;
        self.is_spent.store(true, Ordering::Relaxed);
        Ok(())
    }

    pub(super) fn audit_details(&self) -> Value {
        json!({ "request_id": self.deferred.request_id, "reason": self.deferred.reason, "unwrapped_by": self.unwrapped_by })
    }
}

impl Pipeline {
    /// Returns the deferred request whose token `unwrap` unwraps; `None` for all other requests.
    pub(in crate::pipeline) fn find_deferred(&self, unwrap: &AuthorizedRequest<'_>) -> Result<Option<Box<ResumedRequest>>, RequestError> {
        let AuthorizedRequest { ctx, target, identity, operation, .. } = unwrap;
        if !matches!(target.handler, TargetHandler::System(_)) || target.route.pattern != "wrapping/unwrap" {
            return Ok(None);
        }
        // Not committed: the requester's token has spent its use with the first request.
        let mut txn = self.context.begin().map_err(|_| RequestError::Sealed)?;
        let caller = &identity.caller;
        let permissions = self.permissions(identity);
        let call = target.call(*ctx, caller, &permissions, *operation);
        let api = WrappingApi::new(self.wrapping.clone(), self.policies.clone());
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
        Ok(Request {
            id: RequestId::new(random_uuid(self.context.entropy.as_ref())),
            operation: [Read, List, Patch, Delete]
                .into_iter()
                .find(|operation| operation.name() == deferred.approval.operation)
                .unwrap_or(Update),
            namespace: String::new(),
            path: ApiPath::parse(&deferred.path).map_err(|error| EngineError::Internal(error.to_string()))?,
            headers_only: false,
            data: FieldData(payload.data),
            token: Some(Secret::new(payload.token)),
            wrap_ttl: payload.wrap_ttl,
            headers: payload.headers,
            connection: ClientConnection { remote: payload.remote, ..ClientConnection::default() },
            upload: None,
            snapshot: None,
        })
    }

    /// Runs the request, with audit records of its own. `ctx` is that of the unwrap.
    pub(in crate::pipeline) fn resume<'a>(
        &'a self,
        ctx: RequestContext<'a>,
        resumed: &'a ResumedRequest,
    ) -> BoxFuture<'a, Result<Response, RequestError>> {
        Box::pin(async move {
            let ctx = RequestContext { request: &resumed.request, approvals: ApprovalSource::Resumed(resumed), ..ctx };
            match self.serve_audited(ctx).await {
                // The next active node would only report an invalid token.
                Err(error) if error.is_leadership_lost() && resumed.is_spent.load(Ordering::Relaxed) => {
                    Err(WriteError::Commit(CommitError::Unknown).into())
                }
                outcome => outcome.inspect(|_| metrics::counter!(REQUESTS, "stage" => "completed").increment(1)),
            }
        })
    }
}
