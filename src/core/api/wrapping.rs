//! `sys/wrapping/`: response wrapping API.
//!
//! Endpoints that accept a wrapping token are unauthenticated, because the client may have no other token. For other callers, the handlers
//! check the policies.

use std::sync::Arc;

use serde_json::json;

use crate::access::control_group::DeferredRequest;
use crate::access::policy::PolicyStore;
use crate::access::token::jwt;
use crate::access::wrapping::{NOT_VALID, ResponseWrapper, WrapOrigin, WrappedResponse, WrappingToken, raw};
use crate::base::SystemHandler::SyncHandler;
use crate::base::{SystemApi, SystemEndpoint, SystemHandler, portable};
use crate::set::claim;
use coffer_barrier::Txn;
use coffer_sdk::Operation::{Read, Update};
use coffer_sdk::{Access, Body, Call, CatchUp, EngineError, Field, FieldType, Fields, Operation, RawBody, Reply, WriteScope};
use coffer_types::{Secret, Ttl};

type Endpoint = SystemEndpoint<WrappingApi>;

const TOKEN: Field = Field::new("token", FieldType::Text, "Wrapping token. Default: the token in the request header.");
const CLAIM: Field =
    Field::new(claim::CLAIM, FieldType::Text, "Secret of a cluster that unwraps an activation token, which lets it repeat the request.");

static ENDPOINTS: &[Endpoint] = &[
    Endpoint::new("wrapping/wrap", &[Update], "Wraps the data of the request. Requires the header X-Vault-Wrap-TTL.", SyncHandler(wrap))
        .catch_up(CatchUp::AfterError)
        .fields(Fields::Any)
        .writes(WriteScope::Local)
        .id("wrap"),
    open("wrapping/unwrap", &[Update], "Returns a wrapped response and deletes it.", SyncHandler(|api, call, txn| api.unwrap(call, txn)))
        .fields(Fields::Typed(&[&[TOKEN, CLAIM]]))
        .writes(WriteScope::Local)
        .id("unwrap"),
    open(
        "wrapping/rewrap",
        &[Update],
        "Moves a wrapped response to a new wrapping token.",
        SyncHandler(|api, call, txn| api.rewrap(call, txn)),
    )
    .writes(WriteScope::Local)
    .id("rewrap"),
    open(
        "wrapping/lookup",
        &[Read],
        "Returns the creation path, time and TTL of a wrapping token.",
        SyncHandler(|api, call, txn| api.look_up(call, txn)),
    )
    .id("read-wrapping-properties2"),
    open(
        "wrapping/lookup",
        &[Update],
        "Returns the creation path, time and TTL of a wrapping token.",
        SyncHandler(|api, call, txn| api.look_up(call, txn)),
    )
    .writes(WriteScope::Nothing)
    .id("read-wrapping-properties"),
    Endpoint::new("wrapping/pubkey", &[Read], "Returns the public key of wrapping tokens in JWT format.", SyncHandler(public_key))
        .catch_up(CatchUp::AfterError)
        .access(Access::Unauthenticated),
];

const fn open(
    pattern: &'static str,
    operations: &'static [Operation],
    help: &'static str,
    handler: SystemHandler<WrappingApi>,
) -> Endpoint {
    Endpoint::new(pattern, operations, help, handler)
        .fields(Fields::Typed(&[&[TOKEN]]))
        .access(Access::Unauthenticated)
        .never_wrapped()
        .catch_up(CatchUp::AfterError)
}

/// `sys/wrapping/`.
#[derive(Debug)]
pub struct WrappingApi {
    wrapping: Arc<ResponseWrapper>,
    policies: Arc<PolicyStore>,
}

impl WrappingApi {
    /// Creates the API.
    pub fn new(wrapping: Arc<ResponseWrapper>, policies: Arc<PolicyStore>) -> Self {
        Self { wrapping, policies }
    }

    /// Returns the wrapping token in the request's body, or the one in its header. `is_lookup`: the token is only looked up.
    pub(crate) fn wrapping_token(&self, call: &Call<'_>, txn: &mut Txn, is_lookup: bool) -> Result<WrappingToken, EngineError> {
        let sent = call.data().text("token")?.filter(|text| !text.is_empty()).map(Secret::new);
        let own = call.request.token.as_ref();
        let used = call.caller.token_key.as_deref();
        let is_other = match (&sent, own) {
            (None, None) => return Err(EngineError::invalid("missing \"token\" value in input")),
            (Some(sent), Some(own)) => !own.ct_eq(sent.expose().as_bytes()),
            (Some(_), None) => true,
            (None, Some(_)) => false,
        };
        let text = sent.as_ref().or(own).ok_or_else(|| EngineError::invalid(NOT_VALID))?;
        let found = self.wrapping.find(txn, text, used, call.now)?;
        if is_other && !is_lookup {
            let acl = self.policies.acl_for_caller(call.caller)?;
            if !acl.decide(Operation::Update, call.request.path.as_str(), call.data(), call.request.wrap_ttl).is_allowed {
                return Err(EngineError::Denied);
            }
        }
        if let Some(own) = own.filter(|_| is_other && !is_lookup) {
            // Unauthenticated endpoints don't count a use of the token, so count it here.
            if let Ok(mut caller) = self.wrapping.tokens.find(txn, own, call.now) {
                self.wrapping.tokens.consume_use(txn, &mut caller, call.now)?;
            }
        }
        Ok(found)
    }
}

impl WrappingApi {
    /// Returns the response and deletes it. An activation token can be read again by the cluster that claimed it.
    fn unwrap(&self, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        let (payload, WrapOrigin { is_missing, is_raw, .. }) = self.take_payload(call, txn)?;
        if is_raw {
            return raw::unpack(&payload);
        }
        if payload.expose().is_empty() {
            return Ok(Reply::empty());
        }
        let bytes = bytes::Bytes::copy_from_slice(payload.expose().as_bytes());
        Ok(Body::Raw(RawBody { content_type: "application/json", bytes, is_missing }).into())
    }

    fn take_payload(&self, call: &Call<'_>, txn: &mut Txn) -> Result<(Secret<String>, WrapOrigin), EngineError> {
        let claim = claim::claim_in(call.data())?;
        if let (Some(claim), Some(own)) = (&claim, &call.request.token)
            && let Some(bare) = jwt::inner(txn, own)?
        {
            let token = self.wrapping.tokens.hash_token(txn, &bare)?;
            if let Some(payload) = claim::replay_activation(txn, &token, claim, call.now)? {
                return Ok((payload, WrapOrigin::default()));
            }
        }
        let found = self.wrapping_token(call, txn, false)?;
        let payload = self.wrapping.unwrap(txn, &found, call.now)?;
        let until = (found.key.as_str(), found.entry.expires_ms.unwrap_or(call.now.0));
        claim::record_unwrap(txn, &found.origin.creation_path, &payload, claim.as_ref(), until)?;
        Ok((payload, found.origin))
    }

    fn rewrap(&self, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        // A wrapping token can look itself up once, but not extend its lifetime.
        let own = call.request.token.as_ref();
        if call.data().text("token")?.is_none_or(|text| text.is_empty() || own.is_some_and(|own| own.ct_eq(text.as_bytes()))) {
            return Err(EngineError::Denied);
        }
        let found = self.wrapping_token(call, txn, false)?;
        if DeferredRequest::read(txn, &found.entry.accessor)?.is_some() {
            return Err(EngineError::invalid("the token of a control group cannot be rewrapped, which would extend its TTL"));
        }
        let payload = self.wrapping.unwrap(txn, &found, call.now)?;
        let ttl = Ttl(found.origin.creation_ttl);
        let ttl = call.request.wrap_ttl.filter(|requested| requested.0 > 0).map_or(ttl, |requested| requested.min(ttl));
        let expires_ms = call.now.0.saturating_add(ttl.0.saturating_mul(1000));
        claim::rewrapped(txn, &found.origin.creation_path, &payload, expires_ms)?;
        let mut origin = found.origin;
        origin.creation_time = call.now.rfc3339();
        let (namespace, path) = (found.entry.namespace.clone(), found.entry.path.clone());
        let home_mount = portable::home_mount(&found.key).map(str::to_owned);
        let info = self.wrapping.store(
            txn,
            WrappedResponse { payload: Some(payload), origin, namespace, path, ttl, is_jwt: false, home_mount },
            call.now,
        )?;
        Ok(Body::Wrapped(info).into())
    }

    fn look_up(&self, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        let origin = self.wrapping_token(call, txn, true)?.origin;
        Ok(Reply::json(json!({
            "creation_path": origin.creation_path,
            "creation_time": origin.creation_time,
            "creation_ttl": origin.creation_ttl,
        })))
    }
}

impl SystemApi for WrappingApi {
    fn endpoints(&self) -> &'static [Endpoint] {
        ENDPOINTS
    }
}

fn wrap(_: &WrappingApi, call: &Call<'_>, _: &mut Txn) -> Result<Reply, EngineError> {
    let ttl = call.request.wrap_ttl.filter(|ttl| ttl.0 > 0);
    let ttl = ttl.ok_or_else(|| EngineError::invalid("endpoint requires response wrapping to be used"))?;
    Ok(Body::Wrap { data: call.data().0.clone(), ttl, jwt: false }.into())
}

fn public_key(_: &WrappingApi, _: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
    Ok(jwt::public_key(txn)?.map_or_else(Reply::not_found, Reply::data))
}
