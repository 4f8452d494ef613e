//! The contents of an audit record.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use super::RecordCache;
use coffer_sdk::{Caller, Operation, Request};
use coffer_types::{Namespace, Secret, Timestamp};

/// The two records of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Phase {
    /// Written before the request runs.
    Request,
    /// Written before the client receives the response.
    Response,
}

/// The mount that serves the request.
#[derive(Clone, Copy, Debug, Default)]
pub struct RequestMount<'a> {
    /// As in `secret/`.
    pub mount_point: &'a str,
    /// As in `kv`.
    pub mount_type: &'a str,
    /// As in `kv_2a7c9b10`.
    pub mount_accessor: &'a str,
    /// `secret` or `auth`.
    pub mount_class: &'a str,
    /// As in `v0.1.0+builtin`.
    pub running_version: &'a str,
    /// Request fields that are written as plain text: `audit_non_hmac_request_keys`.
    pub plain_request_keys: &'a [String],
    /// Response fields that are written as plain text: `audit_non_hmac_response_keys`.
    pub plain_response_keys: &'a [String],
}

/// The token of a request, as stored before the request consumes one of its uses.
#[derive(Clone, Copy, Debug)]
pub struct TokenInfo<'a> {
    /// `service` or `batch`.
    pub token_type: &'a str,
    /// The TTL at creation, in seconds; zero for none.
    pub ttl: u64,
    /// The creation time.
    pub issued: Timestamp,
    /// Remaining uses; zero for any number.
    pub remaining_uses: u64,
}

/// The decision of the policies.
#[derive(Clone, Copy, Debug)]
pub enum PolicyDecision<'a> {
    /// Allowed by these policies. Empty if the path needs none.
    Allowed(&'a [String]),
    /// Denied.
    Denied,
}

/// A token that the response contains.
#[derive(Clone, Copy, Debug)]
pub struct IssuedToken<'a> {
    /// The token, hashed in the record; empty where an accessor identified it.
    pub client_token: &'a Secret<String>,
    /// As in `userpass-tester`.
    pub display_name: &'a str,
    /// Whether the login has created its entity.
    pub has_new_entity: bool,
    /// The `auth` block of the response.
    pub block: &'a Map<String, Value>,
}

/// A wrapped response. The record doesn't contain the wrapped data.
#[derive(Clone, Copy, Debug)]
pub struct AuditWrapInfo<'a> {
    /// The wrapping token, hashed in the record.
    pub token: &'a Secret<String>,
    /// The accessor of the wrapping token.
    pub accessor: &'a str,
    /// In seconds.
    pub ttl: u64,
    /// RFC 3339.
    pub creation_time: &'a str,
    /// The path whose response was wrapped.
    pub creation_path: &'a str,
    /// The accessor of a token in the wrapped response, or empty.
    pub wrapped_accessor: &'a str,
}

/// The response of a request.
#[derive(Clone, Copy, Default)]
pub struct ResponseInfo<'a> {
    /// `data`; `None` if the response is wrapped.
    pub data: Option<&'a Map<String, Value>>,
    /// Of a lease.
    pub lease_id: &'a str,
    /// Warnings for the client.
    pub warnings: &'a [String],
    /// Of a login, or of another token that was created or renewed.
    pub login: Option<IssuedToken<'a>>,
    /// Of a wrapped response.
    pub wrapped: Option<AuditWrapInfo<'a>>,
}

/// One audit record.
#[derive(Clone, Copy)]
pub struct Event<'a> {
    /// Which of the two records of a request.
    pub phase: Phase,
    /// The time.
    pub time: Timestamp,
    /// The request.
    pub request: &'a Request,
    /// The namespace of the request; `None` for root.
    pub namespace: Option<&'a Namespace>,
    /// The configured request headers, by name in lower case, and whether their values are hashed.
    pub headers: &'a BTreeMap<String, bool>,
    /// The operation after the existence check: create or update.
    pub operation: Operation,
    /// The caller.
    pub caller: &'a Caller,
    /// Path of the caller's namespace; empty for root.
    pub caller_namespace: &'a str,
    /// The caller's token; `None` if the request needs none.
    pub shown: Option<TokenInfo<'a>>,
    /// The client that the request counts for: an entity, or a set of policies; empty for none.
    pub client_id: &'a str,
    /// The decision of the policies; `None` if they weren't evaluated.
    pub verdict: Option<PolicyDecision<'a>>,
    /// The mount; `None` if the path leads to none.
    pub place: Option<RequestMount<'a>>,
    /// The error that the client receives.
    pub error: Option<&'a str>,
    /// The response; `None` in the record of the request.
    pub answer: Option<ResponseInfo<'a>>,
    /// The secondary that forwarded the request.
    pub from_secondary: Option<&'a str>,
    /// Reason and approvers of a request that a control group applies to.
    pub control_group: Option<&'a serde_json::Value>,
    /// Passes rendered fields from the record of the request to that of the response.
    pub cache: Option<&'a RecordCache>,
}

impl<'a> Event<'a> {
    /// A record with the fields that every request has.
    pub fn new(
        phase: Phase,
        time: Timestamp,
        request: &'a Request,
        headers: &'a BTreeMap<String, bool>,
        operation: Operation,
        caller: &'a Caller,
    ) -> Self {
        Self {
            phase,
            time,
            request,
            namespace: None,
            headers,
            operation,
            caller,
            caller_namespace: "",
            shown: None,
            client_id: "",
            verdict: None,
            place: None,
            error: None,
            answer: None,
            from_secondary: None,
            control_group: None,
            cache: None,
        }
    }
}
