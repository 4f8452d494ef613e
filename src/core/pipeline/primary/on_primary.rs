//! Requests of secondaries, on the primary.
//!
//! The primary trusts a secondary to authenticate clients, and authorizes the requests itself. It runs shared writes only: its own tokens,
//! leases and local mounts are not accessible.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use super::freshness::READ_INDEX;
use crate::base::{Durability, Footprint, NodeState, RequestError, Response, WriteError};
use crate::pipeline::admission::caller_id;
use crate::pipeline::control_group::ApprovalSource;
use crate::pipeline::durability::DURABILITY_HEADER;
use crate::pipeline::login::{ADMIT, USE_PASSCODES};
use crate::pipeline::plugin::LEASE_OPERATION;
use crate::pipeline::portable::{ABSENT_SITES, COMMIT};
use crate::pipeline::reports::REPORT;
use crate::pipeline::request_class::Arrival;
use crate::pipeline::route::RoutedRequest;
use crate::pipeline::{Pipeline, RequestContext, RequestOrigin};
use crate::replication::{PrimaryWriteRequest, PrimaryWriteResponse};
use coffer_sdk::{Caller, ClientConnection, EngineError, FieldData, Request, WriteScope};
use coffer_types::limits::TOKEN_BYTES_MAX;
use coffer_types::{Accessor, ApiPath, NamespaceId, RequestId, Scope};

fn approximate_size(value: &Value) -> usize {
    match value {
        Value::String(text) => text.len() + 2,
        Value::Array(values) => values.iter().map(approximate_size).sum(),
        Value::Object(map) => map.iter().map(|(key, value)| key.len() + approximate_size(value)).sum(),
        _ => 2,
    }
}

impl Pipeline {
    /// Runs a shared write for a secondary. `None` if another node must run it.
    pub async fn serve_secondary(&self, secondary_id: &str, call: PrimaryWriteRequest) -> Option<PrimaryWriteResponse> {
        let (call, durability) = call.split_durability();
        match call.path.as_str() {
            ADMIT => return self.confirmed(self.login_entity_for_secondary(call.data)).await,
            USE_PASSCODES => return self.confirmed(self.use_passcodes_of_secondary(call.data)).await,
            REPORT => return self.confirmed(self.merge_report_of_secondary(call.data)).await,
            LEASE_OPERATION => return Box::pin(self.run_lease_operation_of_secondary(call.data)).await,
            COMMIT => return Box::pin(self.confirmed(self.commit_for_secondary(secondary_id, call.data))).await,
            ABSENT_SITES => return self.absent_sites_for_secondary(),
            READ_INDEX => return self.read_index_for_secondary().await,
            _ => {}
        }
        let caller = Caller {
            accessor: Some(call.accessor).filter(|text| !text.is_empty() && text.len() <= TOKEN_BYTES_MAX).map(Accessor::new),
            token_key: None,
            display_name: call.display_name,
            namespace: NamespaceId::new(&call.namespace),
            policies: call.policies,
            meta: BTreeMap::new(),
            entity_id: call.entity_id,
            entity: None,
        };
        let Ok(path) = ApiPath::parse(&call.path) else {
            return Some(self.error_response(&EngineError::invalid("invalid path").into()));
        };
        let request = Request {
            id: RequestId::new(call.request_id),
            operation: call.operation,
            namespace: String::new(),
            path,
            headers_only: false,
            data: FieldData(call.data),
            token: None,
            wrap_ttl: call.wrap_ttl,
            headers: durability.into_iter().map(|level| (DURABILITY_HEADER.to_owned(), vec![level])).collect(),
            connection: ClientConnection { remote: call.remote.parse().ok(), ..ClientConnection::default() },
            upload: None,
            snapshot: None,
        };
        let origin = RequestOrigin::Secondary { id: secondary_id, caller: &caller };
        let body_bytes = request.data.0.values().map(approximate_size).sum();
        let arrival = Arrival { operation: request.operation, path: &call.path, query: &[], body_bytes, remote: &call.remote };
        let client = || caller.accessor.as_ref().map(|accessor| caller_id(&caller.entity_id, accessor.as_str()));
        let slot = match self.acquire_slot(&arrival, client).await {
            Ok(slot) => slot,
            Err(error) => return Some(self.error_response(&error)),
        };
        let ctx = RequestContext {
            request: &request,
            origin,
            now: self.context.now(),
            approvals: ApprovalSource::Secondary(call.approval.as_ref()),
        };
        match slot.run(Box::pin(self.serve_audited(ctx))).await {
            Err(error) if self.must_run_elsewhere(&error) => None,
            Err(error) => Some(self.error_response(&error)),
            Ok(response) => Some(self.forwarded_response(response)),
        }
    }

    /// Runs the handler of an internal message, and holds its response as that of a request.
    async fn confirmed(&self, handler: impl Future<Output = Option<PrimaryWriteResponse>>) -> Option<PrimaryWriteResponse> {
        let Some(footprint) = self.gate.footprint(Durability::Async).ok()? else { return handler.await };
        let response = Footprint::scope(Some(footprint.clone()), handler).await?;
        Some(self.gate.confirm(&footprint).await.map_or_else(|error| self.error_response(&error), |_| response))
    }

    /// Reports whether a request has failed without effect, because another node or cluster has taken over.
    pub(in crate::pipeline) fn must_run_elsewhere(&self, error: &RequestError) -> bool {
        let is_demoted = matches!(error, RequestError::Write(WriteError::Refused(_))) && !self.context.store.role().is_primary();
        is_demoted || error.is_leadership_lost()
    }

    fn forwarded_response(&self, response: Response) -> PrimaryWriteResponse {
        let status = match response.data.is_some() || !response.warnings.is_empty() {
            _ if response.is_missing => 404,
            _ if response.is_accepted => 202,
            true => response.status.unwrap_or(200),
            false => 204,
        };
        let position = response.written.unwrap_or_else(|| self.context.store.positions()).performance;
        let Response { data, warnings, retained_until, .. } = response;
        PrimaryWriteResponse { status, errors: Vec::new(), data, warnings, position, retained_until }
    }

    /// Returns the response to an internal message, whose handler has returned `result`. `None` if another node must respond.
    pub(in crate::pipeline) fn respond_to_secondary(
        &self,
        result: Result<Option<Map<String, Value>>, impl Into<RequestError>>,
    ) -> Option<PrimaryWriteResponse> {
        match result.map_err(Into::into) {
            Err(error) if self.must_run_elsewhere(&error) => None,
            Err(error) => Some(self.error_response(&error)),
            Ok(data) => Some(PrimaryWriteResponse {
                status: if data.is_some() { 200 } else { 204 },
                data,
                position: self.context.store.positions().performance,
                ..PrimaryWriteResponse::default()
            }),
        }
    }

    /// Returns the response for an error: secondaries pass status and texts on to their clients.
    pub(in crate::pipeline) fn error_response(&self, error: &RequestError) -> PrimaryWriteResponse {
        let (status, errors) = (self.error_status)(error);
        PrimaryWriteResponse { status, errors, position: self.context.store.positions().performance, ..PrimaryWriteResponse::default() }
    }

    /// Reports whether this is the active node of a primary.
    pub(in crate::pipeline) fn is_active_primary(&self) -> bool {
        self.lifecycle.node_state() == NodeState::Active && self.context.store.role().is_primary()
    }

    /// Rejects requests of secondaries other than shared writes.
    pub(in crate::pipeline) fn check_origin(&self, ctx: RequestContext<'_>, routed: &RoutedRequest<'_>) -> Result<(), RequestError> {
        if matches!(ctx.origin, RequestOrigin::Client) {
            return Ok(());
        }
        if !self.context.store.role().is_primary() {
            return Err(RequestError::NoActive);
        }
        // The response would name objects that the filter hides.
        if let RequestOrigin::Secondary { id, .. } = ctx.origin
            && routed.namespace.relative(ctx.request.path.as_str()).starts_with("sys/history/")
            && self.replication.filters.filter_of(id).map_err(EngineError::Unavailable)?.is_some()
        {
            return Err(EngineError::invalid("this site has a paths filter: undo and purge shared data at a site without one").into());
        }
        let is_shared = routed.scope() == Scope::Shared
            && routed.route().is_none_or(|route| matches!(route.writes, WriteScope::Shared | WriteScope::Dynamic));
        if is_shared { Ok(()) } else { Err(RequestError::Denied) }
    }
}
