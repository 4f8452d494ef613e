//! Control groups: requests that run only after other entities have approved them.
//!
//! A deferred request is stored in local rows, which are deleted with its wrapping token. Not here: the rules (`policy::factor`), deferring
//! and resuming (`pipeline::stages::control_group`).

mod tally;

use std::collections::BTreeMap;
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::policy::Factor;
use crate::base::keys;
use coffer_barrier::{BarrierError, Txn};
use coffer_crypto::entropy::{Entropy, random_uuid};
use coffer_sdk::{ClientConnection, EngineError, FieldData, Request};
use coffer_types::{ApiPath, ExactNumbers, NamespaceId, RequestId, Secret, Timestamp, Ttl};
pub(crate) use tally::{Tally, describe, is_member};

/// Maximum number of pending requests of one client in a namespace: each stores a body.
const PENDING_MAX: usize = 100;
const REASON_CHARS_MAX: usize = 500;

/// Settings of a namespace.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct ControlGroupConfig {
    /// Zero: no limit.
    pub(crate) max_ttl: Ttl,
}

/// The entities that have approved a request, and what the request meant at that time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Approval {
    /// Name of the operation, after the existence check.
    pub operation: String,
    /// Accessor of the mount at the request's path.
    pub mount_accessor: String,
    /// Entity ids. An entity may have been merged, or have lost the right to approve.
    pub approvers: Vec<String>,
}

/// State of a deferred request.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct DeferredRequest {
    pub(crate) request_id: String,
    /// Complete path.
    pub(crate) path: String,
    pub(crate) entity_id: String,
    pub(crate) token_accessor: String,
    pub(crate) client_id: String,
    pub(crate) reason: String,
    pub(crate) expires_ms: u64,
    pub(crate) factors: Vec<Factor>,
    pub(crate) approval: Approval,
    pub(crate) denial: Option<Denial>,
}

/// A denied request stays until it expires, so that its requester can read the reason.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Denial {
    pub(crate) entity_id: String,
    pub(crate) entity_name: String,
    pub(crate) reason: String,
}

/// The secret part of a request that runs later, which approvals and listings don't read.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Payload {
    /// Batch tokens have no row to refer to.
    pub(crate) token: String,
    pub(crate) remote: Option<SocketAddr>,
    pub(crate) headers: BTreeMap<String, Vec<String>>,
    pub(crate) wrap_ttl: Option<Ttl>,
    pub(crate) data: Map<String, Value>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) exact_numbers: Option<ExactNumbers>,
}

impl Payload {
    /// Returns `None` for a request without a token.
    pub(crate) fn of(request: &Request) -> Option<Self> {
        Some(Self {
            token: request.token.as_ref()?.expose().clone(),
            remote: request.connection.remote,
            headers: request.headers.clone(),
            wrap_ttl: request.wrap_ttl,
            data: request.data.0.clone(),
            exact_numbers: request.exact_numbers.clone(),
        })
    }

    /// Returns a write to the complete path `path`, with a new id.
    pub(crate) fn into_request(self, path: &str, entropy: &dyn Entropy) -> Result<Request, EngineError> {
        let path = ApiPath::parse(path).map_err(|error| EngineError::Internal(error.to_string()))?;
        Ok(Request {
            data: FieldData(self.data),
            exact_numbers: self.exact_numbers,
            token: Some(Secret::new(self.token)),
            wrap_ttl: self.wrap_ttl,
            headers: self.headers,
            connection: ClientConnection { remote: self.remote, ..ClientConnection::default() },
            ..Request::internal(RequestId::new(random_uuid(entropy)), path)
        })
    }
}

impl DeferredRequest {
    pub(crate) fn read(txn: &mut Txn, accessor: &str) -> Result<Option<Self>, BarrierError> {
        txn.get_json(&keys::deferred_request(accessor))
    }

    pub(crate) fn create(&self, txn: &mut Txn, accessor: &str, payload: &Payload, now: Timestamp) -> Result<(), EngineError> {
        let index = keys::deferred_by_client(&NamespaceId::in_suffix(accessor), &self.client_id);
        let mut pending: BTreeMap<String, u64> = txn.get_json(&index)?.unwrap_or_default();
        pending.retain(|_, expires_ms| now.0 < *expires_ms);
        if pending.len() >= PENDING_MAX {
            return Err(EngineError::TooMany(format!(
                "{PENDING_MAX} requests of this client wait for approval: withdraw some with sys/control-group/deny"
            )));
        }
        pending.insert(accessor.to_owned(), self.expires_ms);
        txn.put_json(index, &pending);
        txn.put_json(keys::deferred_payload(accessor), payload);
        txn.put_json(keys::deferred_request(accessor), self);
        Ok(())
    }

    pub(crate) fn deny(mut self, txn: &mut Txn, accessor: &str, denial: Denial) -> Result<(), BarrierError> {
        Self::delete(txn, accessor)?;
        self.denial = Some(denial);
        txn.put_json(keys::deferred_request(accessor), &self);
        txn.mark_critical();
        Ok(())
    }

    /// Deletes the request of a wrapping token, if it has one, and returns it.
    pub(crate) fn delete(txn: &mut Txn, accessor: &str) -> Result<Option<Self>, BarrierError> {
        let Some(deferred) = Self::read(txn, accessor)? else { return Ok(None) };
        let index = keys::deferred_by_client(&NamespaceId::in_suffix(accessor), &deferred.client_id);
        let mut pending: BTreeMap<String, u64> = txn.get_json(&index)?.unwrap_or_default();
        pending.remove(accessor);
        if pending.is_empty() {
            txn.delete(index);
        } else {
            txn.put_json(index, &pending);
        }
        txn.delete(keys::deferred_payload(accessor));
        txn.delete(keys::deferred_request(accessor));
        Ok(Some(deferred))
    }

    pub(crate) fn check_not_denied(&self) -> Result<(), EngineError> {
        let Some(Denial { entity_name, reason, .. }) = &self.denial else { return Ok(()) };
        let separator = if reason.is_empty() { "" } else { ": " };
        Err(EngineError::Invalid(format!("the request was denied by {entity_name}{separator}{reason}")))
    }
}

pub(crate) fn check_reason(reason: String) -> Result<String, EngineError> {
    if reason.chars().count() > REASON_CHARS_MAX || reason.contains(char::is_control) {
        return Err(EngineError::Invalid(format!("the reason must be one line of at most {REASON_CHARS_MAX} characters")));
    }
    Ok(reason)
}
