//! Response wrapping: stores a response in the cubbyhole of a single-use token, so that exactly one client can read it.
//!
//! Token, response and the request's own writes are one commit. Unwrapping deletes token and response in one commit, which depends on the
//! token's row as it was read: of several concurrent readers one succeeds, and the others find nothing.

pub(crate) mod raw;
#[cfg(test)]
mod tests;

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::policy::RESPONSE_WRAPPING;
use super::token::entry::read_entry;
use super::token::revoke::children;
use super::token::{TokenEntry, TokenSpec, TokenStore, jwt};
use super::ttl::TtlTerms;
use crate::base::{NodeContext, Response, keys, portable};
use coffer_barrier::Txn;
use coffer_sdk::{EngineError, WrapInfo};
use coffer_types::{Namespace, NamespaceId, Secret, Timestamp, Ttl};

/// Error for every invalid wrapping token.
pub(crate) const NOT_VALID: &str = "wrapping token is not valid or does not exist";

/// Name of the response in the token's cubbyhole. Clients older than `sys/wrapping/unwrap` read it there.
const RESPONSE: &str = "response";
/// Name of the wrapping information in the cubbyhole.
const ORIGIN: &str = "wrapinfo";

/// Stored wrapping information.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct WrapOrigin {
    pub(crate) creation_path: String,
    pub(crate) creation_ttl: u64,
    pub(crate) creation_time: String,
    pub(crate) wrapped_accessor: String,
    /// Whether the response had status 404.
    pub(crate) is_missing: bool,
    /// Whether the data describes a [`raw`] response. A secret with the same fields doesn't.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_raw: bool,
}

/// Stored response: a string inside JSON, because the cubbyhole returns it as a field.
#[derive(Serialize, Deserialize)]
struct StoredResponse {
    response: String,
}

/// Wrapping token whose response wasn't read yet.
#[derive(Debug)]
pub(crate) struct WrappingToken {
    pub(crate) key: String,
    pub(crate) entry: TokenEntry,
    pub(crate) origin: WrapOrigin,
}

/// Response to wrap.
#[derive(Debug)]
pub(crate) struct WrappedResponse {
    /// Response body as JSON; empty if there was none. `None` for a deferred request, which has not run.
    pub(crate) payload: Option<Secret<String>>,
    pub(crate) origin: WrapOrigin,
    /// Namespace of the wrapping token.
    pub(crate) namespace: NamespaceId,
    /// Complete path of the request.
    pub(crate) path: String,
    pub(crate) ttl: Ttl,
    pub(crate) is_jwt: bool,
    /// Home mount of a portable wrapping token.
    pub(crate) home_mount: Option<String>,
}

/// The request whose response is wrapped.
#[derive(Debug)]
pub struct WrapSource<'a> {
    /// Namespace of the request.
    pub namespace: &'a Namespace,
    /// Complete path of the request.
    pub path: &'a str,
    /// Home mount of the wrapping token; `None` for a local one.
    pub home_mount: Option<String>,
}

/// Wraps and unwraps responses.
pub struct ResponseWrapper {
    ctx: Arc<NodeContext>,
    pub(crate) tokens: Arc<TokenStore>,
    api_addr: String,
}

impl fmt::Debug for ResponseWrapper {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ResponseWrapper")
    }
}

impl ResponseWrapper {
    /// `api_addr` is the URL in JWTs; may be empty.
    pub fn new(ctx: Arc<NodeContext>, tokens: Arc<TokenStore>, api_addr: String) -> Self {
        Self { ctx, tokens, api_addr }
    }

    /// Wraps `response` for `ttl`. `accessor_field` is the field of its data that contains an accessor, if there is one.
    /// With `is_jwt`, the token is a JWT with this cluster's address.
    ///
    /// # Errors
    /// If storage cannot be read.
    pub fn wrap(
        &self,
        txn: &mut Txn,
        mut response: Response,
        accessor_field: Option<&str>,
        source: WrapSource<'_>,
        ttl: Ttl,
        is_jwt: bool,
        now: Timestamp,
    ) -> Result<WrapInfo, EngineError> {
        let WrapSource { namespace, path, home_mount } = source;
        let is_raw = raw::pack(&mut response);
        let accessor = response.auth.as_ref().and_then(|auth| auth.fields.get("accessor")).and_then(|accessor| accessor.as_str());
        let of_data = || response.data.as_ref()?.get(accessor_field?)?.as_str();
        let accessor = accessor.or_else(of_data);
        let origin = WrapOrigin {
            creation_path: namespace.relative(path).to_owned(),
            creation_ttl: ttl.0,
            creation_time: now.rfc3339(),
            wrapped_accessor: accessor.unwrap_or_default().to_owned(),
            is_missing: response.is_missing,
            is_raw,
        };
        let is_empty = response.data.is_none() && response.auth.is_none() && response.lease_id.is_empty() && response.warnings.is_empty();
        let payload = if is_empty { String::new() } else { response.envelope("").to_json().expect("an envelope is JSON") };
        let (payload, namespace) = (Some(Secret::new(payload)), namespace.id.clone());
        self.store(txn, WrappedResponse { payload, origin, namespace, path: path.to_owned(), ttl, is_jwt, home_mount }, now)
    }

    pub(crate) fn store(&self, txn: &mut Txn, parcel: WrappedResponse, now: Timestamp) -> Result<WrapInfo, EngineError> {
        let WrappedResponse { payload, origin, namespace, path, ttl, is_jwt, home_mount } = parcel;
        if ttl.0 == 0 {
            return Err(EngineError::invalid("the wrap TTL must be at least one second"));
        }
        let spec = TokenSpec {
            path,
            namespace,
            home_mount,
            policies: vec![RESPONSE_WRAPPING.to_owned()],
            num_uses: 1,
            ttl,
            terms: TtlTerms { explicit_max_secs: ttl.0, ..TtlTerms::default() },
            ..TokenSpec::default()
        };
        let made = self.tokens.create(txn, spec, now)?;
        if let Some(payload) = payload {
            txn.put_json(keys::cubbyhole(&made.key, RESPONSE), &StoredResponse { response: payload.expose().clone() });
        }
        txn.put_json(keys::cubbyhole(&made.key, ORIGIN), &origin);
        let token = if is_jwt { self.jwt_for(txn, &made.token, &origin, now)? } else { made.token };
        Ok(WrapInfo {
            token,
            accessor: made.entry.accessor,
            ttl: ttl.0,
            creation_time: origin.creation_time,
            creation_path: origin.creation_path,
            wrapped_accessor: origin.wrapped_accessor,
        })
    }

    /// Returns the wrapping token in `text`, which may be a JWT. `used` is the key of the token that made the request: if it is the same,
    /// its only use was for this request.
    pub(crate) fn find(
        &self,
        txn: &mut Txn,
        text: &Secret<String>,
        used: Option<&str>,
        now: Timestamp,
    ) -> Result<WrappingToken, EngineError> {
        let not_valid = || EngineError::invalid(NOT_VALID);
        let inner = jwt::inner(txn, text)?.ok_or_else(not_valid)?;
        let key = self.tokens.hash_token(txn, &inner)?;
        let entry = read_entry(txn, &key)?.ok_or_else(not_valid)?;
        let is_live = entry.is_live(now) || used == Some(key.as_str()) && entry.expires_ms.is_some_and(|end| now.0 < end);
        if !is_live || entry.policies != [RESPONSE_WRAPPING] {
            return Err(not_valid());
        }
        if portable::is_portable(&key) && self.ctx.sites()?.has_left() {
            return Err(not_valid());
        }
        let origin = txn.get_json(&keys::cubbyhole(&key, ORIGIN))?;
        let origin =
            origin.ok_or_else(|| EngineError::invalid("no information found; wrapping token may be from a previous Vault version"))?;
        Ok(WrappingToken { key, entry, origin })
    }

    /// Takes the response out of storage. This commit deletes token and response.
    pub(crate) fn unwrap(&self, txn: &mut Txn, found: &WrappingToken, now: Timestamp) -> Result<Secret<String>, EngineError> {
        let payload = Self::peek(txn, found)?;
        Self::delete(txn, found, now)?;
        Ok(payload)
    }

    /// Deletes a wrapping token with its cubbyhole.
    pub(crate) fn delete(txn: &mut Txn, found: &WrappingToken, now: Timestamp) -> Result<(), EngineError> {
        for name in children(txn, &keys::cubbyholes(&found.key), 10)? {
            txn.delete(keys::cubbyhole(&found.key, &name));
        }
        let (key, entry) = (&found.key, &found.entry);
        txn.delete(keys::token(key));
        txn.mark_critical();
        txn.delete(keys::token_accessor(&entry.accessor));
        txn.delete(keys::lease(&entry.lease_id(key)));
        txn.delete(keys::expiration(now.0, &format!("token/{key}")));
        if let Some(expires) = entry.expires_ms {
            txn.delete(keys::expiration(expires, &format!("token/{key}")));
        }
        Ok(())
    }

    /// Reads the response without deleting it.
    fn peek(txn: &mut Txn, found: &WrappingToken) -> Result<Secret<String>, EngineError> {
        let stored: Option<StoredResponse> = txn.get_json(&keys::cubbyhole(&found.key, RESPONSE))?;
        stored.map(|stored| Secret::new(stored.response)).ok_or_else(|| EngineError::invalid(NOT_VALID))
    }

    fn jwt_for(&self, txn: &mut Txn, token: &Secret<String>, origin: &WrapOrigin, now: Timestamp) -> Result<Secret<String>, EngineError> {
        let claims = json!({
            "accessor": origin.wrapped_accessor,
            "addr": self.api_addr(),
            "exp": now.secs().saturating_add(origin.creation_ttl),
            "iat": now.secs(),
            "jti": token.expose(),
            "nbf": now.secs().saturating_sub(5),
            "type": "wrapping",
        });
        jwt::sign(txn, &claims)
    }

    /// Returns this node's address for clients: the configured one, or that in the member list.
    fn api_addr(&self) -> String {
        if !self.api_addr.is_empty() {
            return self.api_addr.clone();
        }
        self.ctx.own_api_addr()
    }
}
