//! Requests of secondaries, on the primary.
//!
//! The primary trusts a secondary to authenticate clients, but not to have received every revocation: it checks the caller's token, and
//! authorizes the requests itself. It runs shared writes only: its own tokens, leases and local mounts are not accessible.

use serde_json::Value;

use super::Pipeline;
use crate::base::{Durability, Footprint, NodeState, RequestError, Response, WriteError};
use crate::pipeline::admission::{Arrival, caller_id};
use crate::pipeline::prepare::{ApprovalSource, DURABILITY_HEADER, RequestContext, RequestOrigin};
use crate::pipeline::remote::{PrimaryCall as _, ReceivedCall, SingleResult, run_lease_operation};
use crate::pipeline::stages::Stages;
use crate::set::{Offer, PrimaryWriteRequest, PrimaryWriteResponse};
use coffer_sdk::{Caller, ClientConnection, EngineError, FieldData, Request};
use coffer_types::condition::Condition;
use coffer_types::{ApiPath, RequestId, Scope, WalIndex};

fn approximate_size(value: &Value) -> usize {
    match value {
        Value::String(text) => text.len() + 2,
        Value::Array(values) => values.iter().map(approximate_size).sum(),
        Value::Object(map) => map.iter().map(|(key, value)| key.len() + approximate_size(value)).sum(),
        _ => 2,
    }
}

impl Pipeline {
    /// Runs a call or a shared write of a secondary. `None` if another node must run it.
    pub async fn serve_secondary(&self, secondary_id: &str, mut message: PrimaryWriteRequest) -> Option<PrimaryWriteResponse> {
        let result = match ReceivedCall::decode(&mut message) {
            Some(Ok(call)) => Box::pin(self.serve_call(secondary_id, call, &message.caller(), message.offer)).await,
            Some(Err(error)) => Err(error.into()),
            None => self.serve_write(secondary_id, message).await,
        };
        match result {
            Ok(response) => Some(response),
            Err(error) if self.must_run_elsewhere(&error) => None,
            Err(error) => Some(self.error_response(&error)),
        }
    }

    /// Runs a call. If it writes, holds its response as that of a request.
    async fn serve_call(
        &self,
        secondary_id: &str,
        call: ReceivedCall,
        caller: &Caller,
        mut offer: Offer,
    ) -> Result<PrimaryWriteResponse, RequestError> {
        if self.lifecycle.node_state() != NodeState::Active || !self.context.store.role().is_primary() {
            return Err(RequestError::NoActive);
        }
        let footprint = match call {
            ReceivedCall::LeaseOperation(_) | ReceivedCall::MissingSites(_) | ReceivedCall::ReadIndex(_) | ReceivedCall::Confirm(_) => None,
            _ => self.gate.footprint(Durability::Async).map_err(|_| RequestError::NoActive)?,
        };
        // A secondary waits for the record of its commit, and that copy is all that `async` asks for.
        let has_own_copy = match &call {
            ReceivedCall::Commits(call) => !call.needs_confirmation,
            ReceivedCall::SingleCommit(call) => !call.needs_confirmation,
            _ => false,
        };
        let mut response = PrimaryWriteResponse::default();
        let result = Footprint::scope(footprint.clone(), self.run_call(secondary_id, call, caller, offer, &mut response.warnings)).await;
        response.position = self.context.store.positions().performance;
        if let Some(footprint) = footprint
            && !result.as_ref().is_err_and(|error| self.must_run_elsewhere(error))
        {
            offer.confirms |= has_own_copy && footprint.state().level == Durability::Async;
            if result.is_ok() {
                response.delegation = self.gate.delegate_confirmation(&footprint, secondary_id, offer);
            }
            self.gate.confirm(&footprint).await?;
        }
        Ok(match result? {
            Value::Object(data) => PrimaryWriteResponse { status: 200, data: Some(data), ..response },
            _ => PrimaryWriteResponse { status: 204, ..response },
        })
    }

    async fn run_call(
        &self,
        secondary_id: &str,
        call: ReceivedCall,
        caller: &Caller,
        offer: Offer,
        warnings: &mut Vec<String>,
    ) -> Result<Value, RequestError> {
        let Stages { logins, mounts, .. } = &self.stages;
        Ok(match call {
            ReceivedCall::Admit(call) => call.encode_reply(logins.admit_for_secondary(&call, caller).await?),
            ReceivedCall::UsePasscodes(call) => call.encode_reply(logins.use_passcodes_of_secondary(&call).await?),
            ReceivedCall::Report(call) => self.reporter.merge_report(&call, Scope::Shared).await.map(|()| call.encode_reply(()))?,
            ReceivedCall::LeaseOperation(call) => call.encode_reply(run_lease_operation(&self.context, mounts, &call).await?),
            ReceivedCall::Commits(call) => call.encode_reply(self.sites.commit_for_secondary(secondary_id, &call).await?),
            ReceivedCall::SingleCommit(call) => {
                call.encode_reply(SingleResult::of(&self.sites.commit_for_secondary(secondary_id, &call.to_commits()?).await?)?)
            }
            ReceivedCall::MissingSites(call) => call.encode_reply(self.sites.secondaries_without(call.wal.map(WalIndex))),
            ReceivedCall::ReadIndex(call) => call.encode_reply(self.freshness.read_index_for_secondary(&call, offer).await?),
            ReceivedCall::Confirm(call) => {
                warnings.extend(self.gate.confirm_delegated(&call).await?);
                call.encode_reply(())
            }
        })
    }

    async fn serve_write(&self, secondary_id: &str, message: PrimaryWriteRequest) -> Result<PrimaryWriteResponse, RequestError> {
        let (call, durability) = message.split_durability();
        let caller = call.caller();
        let path = ApiPath::parse(&call.path).map_err(|_| EngineError::invalid("invalid path"))?;
        let headers = durability.map(|level| (DURABILITY_HEADER, level)).into_iter().chain(call.condition.as_ref().map(Condition::header));
        let request = Request {
            id: RequestId::new(call.request_id),
            operation: call.operation,
            namespace: String::new(),
            path,
            headers_only: false,
            data: FieldData(call.data),
            exact_numbers: call.exact_numbers,
            token: None,
            wrap_ttl: call.wrap_ttl,
            headers: headers.map(|(name, value)| (name.to_owned(), vec![value])).collect(),
            connection: ClientConnection { remote: call.remote.parse().ok(), ..ClientConnection::default() },
            upload: None,
            snapshot: None,
        };
        let origin = RequestOrigin::Secondary { id: secondary_id, caller: &caller, offer: call.offer };
        let body_bytes = request.data.0.values().map(approximate_size).sum();
        let arrival = Arrival { operation: request.operation, path: &call.path, query: &[], body_bytes, remote: &call.remote };
        let client = || caller.accessor.as_ref().map(|accessor| caller_id(&caller.entity_id, accessor.as_str()));
        let slot = self.admission.acquire_slot(&arrival, client).await?;
        let ctx = RequestContext {
            request: &request,
            origin,
            now: self.context.now(),
            approvals: ApprovalSource::Collected(call.approval.as_ref()),
        };
        let response = slot.run(Box::pin(self.serve_audited(ctx))).await?;
        Ok(self.forwarded_response(response))
    }

    /// Reports whether a request has failed without effect, because another node or cluster has taken over.
    pub(super) fn must_run_elsewhere(&self, error: &RequestError) -> bool {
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
        let Response { data, warnings, retained_until, delegation, .. } = response;
        PrimaryWriteResponse {
            status,
            errors: Vec::new(),
            data,
            warnings,
            position,
            retained_until,
            delegation: delegation.map(|boxed| *boxed),
        }
    }

    /// Returns the response for an error: secondaries pass status and texts on to their clients.
    fn error_response(&self, error: &RequestError) -> PrimaryWriteResponse {
        let (status, errors) = (self.auditor.error_status)(error);
        PrimaryWriteResponse { status, errors, position: self.context.store.positions().performance, ..PrimaryWriteResponse::default() }
    }
}
