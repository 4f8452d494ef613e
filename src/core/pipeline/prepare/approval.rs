//! Approvals of control groups. A deferred request passes the pipeline again when its token is unwrapped, with its requester's token.
//!
//! It spends the wrapping token where another request spends a use of its own: in its transaction (exactly once), or before a step that no
//! transaction can undo (at most once). Not here: storing and finding it (`stages::control_group`).

use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::{Value, json};

use super::Preparer;
use super::identify::IdentifiedRequest;
use crate::access::control_group::{Approval, DeferredRequest, Tally};
use crate::access::policy::Factor;
use crate::access::token::entry::read_entry;
use crate::access::wrapping::{NOT_VALID, ResponseWrapper, WrappingToken};
use crate::base::{NodeContext, RequestError, WriteError};
use coffer_barrier::Txn;
use coffer_sdk::{EngineError, Operation, Request};
use coffer_types::Timestamp;

/// Source of the approvals that a control group requires.
#[derive(Clone, Copy)]
pub enum ApprovalSource<'a> {
    /// The request is stored until it is approved.
    Deferral,
    /// The request is part of a recovery from a snapshot, which can't wait.
    Recovery,
    /// A secondary or a job has sent the request, with the approval that it has collected.
    Collected(Option<&'a Approval>),
    /// The request was deferred in this cluster.
    Resumed(&'a ResumedRequest),
}

impl<'a> ApprovalSource<'a> {
    pub fn approval(self) -> Option<&'a Approval> {
        match self {
            Self::Deferral | Self::Recovery => None,
            Self::Collected(approval) => approval,
            Self::Resumed(resumed) => Some(&resumed.deferred.approval),
        }
    }

    pub fn resumed(self) -> Option<&'a ResumedRequest> {
        if let Self::Resumed(resumed) = self { Some(resumed) } else { None }
    }
}

/// A deferred request whose token is being unwrapped.
pub struct ResumedRequest {
    pub request: Request,
    pub deferred: DeferredRequest,
    pub token: WrappingToken,
    /// For the audit log.
    pub unwrapped_by: Value,
    pub is_spent: AtomicBool,
}

impl ResumedRequest {
    /// Deletes the wrapping token and the request. Conflicts with a concurrent unwrap, denial or revocation.
    pub fn spend(&self, txn: &mut Txn, now: Timestamp) -> Result<(), EngineError> {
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
    pub async fn commit_spend(&self, context: &NodeContext, now: Timestamp) -> Result<(), WriteError> {
        context.write(|txn| self.spend(txn, now)).await?;
        self.is_spent.store(true, Ordering::Relaxed);
        Ok(())
    }

    fn audit_details(&self) -> Value {
        json!({ "request_id": self.deferred.request_id, "reason": self.deferred.reason, "unwrapped_by": self.unwrapped_by })
    }
}

impl Preparer {
    /// Checks that `approval` meets the current `factors` and those of the time of the request. Returns its details for the audit log.
    pub(super) fn check_approval(
        &self,
        IdentifiedRequest { ctx, routed, identity }: &IdentifiedRequest<'_>,
        operation: Operation,
        approval: &Approval,
        mut factors: Vec<Factor>,
    ) -> Result<Value, RequestError> {
        let caller = &identity.caller;
        let resumed = ctx.approvals.resumed();
        if let Some(resumed) = resumed {
            // A token with a custom id may have been revoked and created again.
            if caller.accessor.as_ref().map_or("", |accessor| accessor.as_str()) != resumed.deferred.token_accessor {
                return Err(RequestError::BadToken);
            }
            factors.extend_from_slice(&resumed.deferred.factors);
        }
        let mut txn = self.context.begin().map_err(|_| RequestError::Sealed)?;
        let tally = Tally::count(&mut txn, &*self.context.namespaces()?, &factors, &caller.entity_id, &approval.approvers)
            .map_err(EngineError::from)?;
        if !tally.is_approved() {
            return Err(EngineError::invalid("Request needs further authorization").into());
        }
        if routed.mounted.as_ref().is_none_or(|mounted| mounted.row.accessor != approval.mount_accessor) {
            return Err(EngineError::invalid("the mount was replaced since the request was made: make a new request").into());
        }
        if operation.name() != approval.operation {
            let text =
                format!("the request was approved as {}, and would now be {}: make a new request", approval.operation, operation.name());
            return Err(EngineError::Invalid(text).into());
        }
        let mut details = resumed.map_or_else(|| json!({}), ResumedRequest::audit_details);
        details["authorizations"] = tally.authorizations();
        Ok(details)
    }
}
