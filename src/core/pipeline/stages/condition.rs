//! Conditional writes. The object of a path consists of the rows that a read of that path uses, so no endpoint has code of its own.
//!
//! Revisions differ between clusters, but ciphertexts don't, and each write has a new nonce. So a tag is their hash. The rows become
//! preconditions of the write, which makes the check part of its commit.

use super::Stages;
use crate::access::policy::CallerPermissions;
use crate::base::RequestError;
use crate::pipeline::prepare::{AuthorizedRequest, RequestOrigin};
use coffer_barrier::{BarrierError, Txn};
use coffer_sdk::{Body, Call, EngineError, FieldData, Operation, Request, Route, WriteScope};
use coffer_types::Scope;
use coffer_types::condition::{Condition, IF_MATCH, IF_NONE_MATCH, WANTS_ETAG};

const INVALID: &str = "a write takes one condition: If-None-Match with *, or If-Match with * or one ETag";
const NO_OBJECT: &str = "this endpoint can't check If-Match or If-None-Match, so nothing was done";
const EXISTS: &str = "the object already exists, so nothing was done";
const GONE: &str = "the object doesn't exist, so nothing was done";
const CHANGED: &str = "the object was changed since it was read, so nothing was done";

/// Hexadecimal digits of each half of a tag.
const HASH_DIGITS: usize = 24;

/// Returns the condition of `request`. A read has no effect, so its complete response is right whatever its `If-None-Match` is.
pub fn condition_of(request: &Request) -> Result<Option<Condition>, EngineError> {
    let is_write = request.operation.is_write();
    match (request.headers.get(IF_MATCH).map(Vec::as_slice), request.headers.get(IF_NONE_MATCH).filter(|_| is_write).map(Vec::as_slice)) {
        (None, None) => return Ok(None),
        _ if !is_write => return Err(EngineError::invalid(NO_OBJECT)),
        (Some([value]), None) => Condition::of_header(IF_MATCH, value),
        (None, Some([value])) => Condition::of_header(IF_NONE_MATCH, value),
        _ => None,
    }
    .map(Some)
    .ok_or_else(|| EngineError::invalid(INVALID))
}

/// Rejects a condition for an external plugin, which commits its writes itself, unless the plugin receives the header.
pub fn check_plugin_condition(request: &Request, passed_headers: &[String]) -> Result<(), EngineError> {
    let is_passed = |name: &str| passed_headers.iter().any(|passed| passed.eq_ignore_ascii_case(name));
    let is_dropped = [IF_MATCH, IF_NONE_MATCH].iter().any(|name| request.headers.contains_key(*name) && !is_passed(name));
    if is_dropped && request.operation.is_write() { Err(EngineError::invalid(NO_OBJECT)) } else { Ok(()) }
}

/// Reports whether the response to `request` has an `ETag`.
pub fn wants_etag(request: &Request) -> bool {
    request.headers.contains_key(WANTS_ETAG) && request.operation == Operation::Read && !request.reads_past()
}

/// The state of the object at a path.
struct Object {
    exists: bool,
    /// Hash of its shared rows.
    shared: String,
    /// Hash of its other rows, which a primary doesn't have for the client of a secondary.
    local: String,
}

impl Object {
    fn of_rows(txn: &Txn, is_found: bool) -> Result<Self, BarrierError> {
        let (mut hashers, mut has_rows) = ([blake3::Hasher::new(), blake3::Hasher::new()], false);
        for key in txn.read_rows() {
            if let Some(stored) = txn.reader().get(key)? {
                hashers[usize::from(key.scope != Scope::Shared)].update(&stored.value);
                has_rows = true;
            }
        }
        let [shared, local] = hashers.map(|hasher| hasher.finalize().to_hex()[..HASH_DIGITS].to_owned());
        // A read of settings returns their defaults.
        Ok(Self { exists: is_found && has_rows, shared, local })
    }

    fn tag(&self) -> String {
        format!("{}.{}", self.shared, self.local)
    }
}

impl Stages {
    /// Returns the value of the header `ETag`; `None` if the path has no object.
    pub(super) async fn etag(&self, request: &AuthorizedRequest<'_>, txn: &mut Txn) -> Option<String> {
        Some(format!("\"{}\"", self.read_object(request, txn).await.ok()??.tag()))
    }

    /// Checks `condition`, and adds the rows of the object to the preconditions of `txn`.
    pub(super) async fn check_condition(
        &self,
        request: &AuthorizedRequest<'_>,
        condition: &Condition,
        txn: &mut Txn,
    ) -> Result<(), RequestError> {
        let route = request.target.route;
        let is_transactional = !matches!(route.writes, WriteScope::Cluster | WriteScope::Nothing);
        let object = if is_transactional { self.read_object(request, txn).await? } else { None };
        let object = object.ok_or_else(|| EngineError::invalid(NO_OBJECT))?;
        let has_checked_existence = route.has_existence_check && request.ctx.request.operation == Operation::Update;
        let exists = if has_checked_existence { request.operation == Operation::Update } else { object.exists };
        let is_forwarded = matches!(request.ctx.origin, RequestOrigin::Secondary { .. });
        let has_tag =
            |tag: &str| tag == object.tag() || is_forwarded && tag.split_once('.').is_some_and(|(shared, _)| shared == object.shared);
        let reason = match condition {
            Condition::Absent if exists => EXISTS,
            Condition::Present if !exists => GONE,
            Condition::Unchanged(tag) if !has_tag(tag) => [GONE, CHANGED][usize::from(exists)],
            _ => return Ok(()),
        };
        Err(EngineError::FailedCondition(reason).into())
    }

    /// Returns `None` if the path has no read without effects, or that read uses no rows.
    async fn read_object(&self, request: &AuthorizedRequest<'_>, txn: &mut Txn) -> Result<Option<Object>, EngineError> {
        let AuthorizedRequest { ctx, target, identity, .. } = request;
        let is_plain_read = |route: &&Route| route.supports(Operation::Read) && route.writes == WriteScope::Nothing && !route.is_stream;
        let Some(route) = target.siblings().into_iter().find(is_plain_read) else { return Ok(None) };
        let read = Request { operation: Operation::Read, data: FieldData::default(), ..ctx.request.clone() };
        let permissions = CallerPermissions::new(&self.handlers.policies, &identity.caller, &read.data);
        let call = Call { request: &read, route, ..target.call(*ctx, &identity.caller, &permissions, Operation::Read) };
        let mut fork = txn.fork_uncached();
        let is_found = match self.handlers.run(target, &call, &mut fork).await {
            Ok(reply) => !matches!(reply.body, Body::Missing(None) | Body::Empty),
            // As in Vault, some reads reject the name of a missing object.
            Err(EngineError::NotFound(_) | EngineError::Invalid(_) | EngineError::AsFailure(_)) => false,
            Err(error) => return Err(error),
        };
        if !fork.is_read_only() || fork.read_rows().next().is_none() {
            return Ok(None);
        }
        let object = Object::of_rows(&fork, is_found)?;
        txn.merge(fork);
        Ok(Some(object))
    }
}
