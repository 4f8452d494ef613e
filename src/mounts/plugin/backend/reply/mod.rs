//! Replies of a plugin: their errors, leases and logins. Pure.

mod response;

use prost::Message;
use serde_json::{Map, Value};

pub use response::PluginResponse;

use super::storage::RELATIVE_KEY;
use super::{LeaseState, LoginState, READ_ONLY, ttl};
use crate::truncate;
use crate::wire::pb::{self, ErrorKind};
use coffer_sdk::{EngineError, Grant, LeaseSpec, Mount, TokenKind, base64};
use coffer_types::fields_of;

/// The SDK's error for the revocation of a secret without a type, as kv issues them.
const UNTYPED_SECRET: &str = "secret is unsupported by this backend";

/// The reply to one request, not validated yet.
#[derive(Clone)]
pub struct PluginReply(pub(super) pb::CallReply);

fn malformed(reason: &str) -> EngineError {
    EngineError::AsFailure(format!("invalid response of the plugin: {reason}"))
}

impl PluginReply {
    /// Reports whether the request has failed because it writes shared rows on a secondary.
    pub fn needs_primary(&self) -> bool {
        let in_data = || self.0.response.as_ref().is_some_and(|response| response.data.contains(READ_ONLY));
        self.0.error.as_ref().is_some_and(|error| error.message.contains(READ_ONLY))
            || in_data() && self.data().is_err_and(|error| error.to_string().contains(READ_ONLY))
    }

    /// Returns the data of the response.
    ///
    /// # Errors
    /// The plugin's error, with the status that Vault has for it.
    pub fn data(&self) -> Result<Option<Map<String, Value>>, EngineError> {
        let json = self.0.response.as_ref().map(|response| response.data.as_str()).filter(|json| !json.is_empty());
        let data: Option<Map<String, Value>> =
            serde_json::from_str(json.unwrap_or("null")).map_err(|_| malformed("data is no JSON object"))?;
        let is_rejection = |data: &&Map<String, Value>| data.keys().all(|name| name == "error" || name == "data");
        let rejection = data.as_ref().filter(is_rejection).and_then(|data| data.get("error")?.as_str()).map(truncate);
        let Some(error) = &self.0.error else { return rejection.map_or(Ok(data), |text| Err(EngineError::Invalid(text))) };
        let message = truncate(&error.message);
        let (status, message) = match error.kind() {
            ErrorKind::Coded if rejection.is_none() => {
                (u16::try_from(error.code).ok().filter(|code| (400..600).contains(code)).unwrap_or(500), &*message)
            }
            ErrorKind::BadRequest => (400, &*message),
            ErrorKind::InvalidRequest => (400, "invalid request"),
            ErrorKind::PermissionDenied => (403, "permission denied"),
            ErrorKind::UnsupportedPath => (404, "unsupported path"),
            ErrorKind::UnsupportedOperation => (405, "unsupported operation"),
            ErrorKind::NeedsApproval => (500, "request needs further approval"),
            ErrorKind::Unrecoverable => (500, "unrecoverable error"),
            _ if message.starts_with(READ_ONLY) => (503, &*message),
            _ if self.0.response.is_some() || ["invalid credentials", RELATIVE_KEY].contains(&&*message) => (400, &*message),
            _ => (500, &*message),
        };
        Err(EngineError::Plugin { status, is_listed: rejection.is_none(), text: rejection.unwrap_or_else(|| message.to_owned()) })
    }

    /// Returns the lease that the plugin requests for a request to `path`.
    pub fn lease(&self, path: &str) -> Option<LeaseSpec> {
        let response = self.0.response.as_ref()?;
        let secret = response.secret.as_ref()?;
        let lease = secret.lease.unwrap_or_default();
        let state = LeaseState { path: path.to_owned(), data: response.data.clone(), internal_data: secret.internal_data.clone() };
        Some(LeaseSpec { ttl: ttl(lease.ttl), max_ttl: ttl(lease.max_ttl), renewable: lease.renewable, internal: fields_of(&state) })
    }

    /// Returns the token that the plugin grants for a login at `path`.
    ///
    /// # Errors
    /// If the plugin's values would lift a restriction of the token.
    pub fn grant(&self, mount: &Mount, path: &str) -> Result<Option<Grant>, EngineError> {
        let Some(auth) = self.0.response.as_ref().and_then(|response| response.auth.clone()) else { return Ok(None) };
        if auth.alias.as_ref().is_some_and(|alias| alias.name.is_empty()) {
            return Err(malformed("missing name in alias"));
        }
        let (lease, alias) = (auth.lease.unwrap_or_default(), auth.alias.unwrap_or_default());
        let state = LoginState {
            path: path.to_owned(),
            internal_data: auth.internal_data,
            alias: alias.name,
            alias_metadata: alias.metadata,
            groups: auth.group_aliases.into_iter().map(|group| group.name).collect(),
        };
        let display_name = mount.path.strip_prefix("auth/").unwrap_or(&mount.path).replace('/', "-") + &auth.display_name;
        Ok(Some(Grant {
            is_unchecked: false,
            scope: None,
            internal: fields_of(&state),
            display_name: display_name.trim_end_matches('-').to_owned(),
            policies: auth.policies,
            no_default_policy: auth.no_default_policy,
            metadata: auth.metadata,
            ttl: ttl(lease.ttl),
            max_ttl: ttl(lease.max_ttl),
            explicit_max_ttl: ttl(auth.explicit_max_ttl),
            period: ttl(auth.period),
            num_uses: u32::try_from(auth.num_uses).map_err(|_| malformed("num_uses is out of range"))?,
            renewable: lease.renewable,
            kind: match auth.token_type {
                1 => Some(TokenKind::Service),
                2 => Some(TokenKind::Batch),
                _ => None,
            },
            bound_cidrs: auth.bound_cidrs,
            alias: state.alias,
            alias_metadata: state.alias_metadata,
            custom_metadata: alias.custom_metadata,
            groups: state.groups,
        }))
    }

    /// Checks the reply to the revocation of `lease`.
    ///
    /// # Errors
    /// If the secret may still be valid.
    pub fn check_revoked(&self, lease: &LeaseState) -> Result<(), EngineError> {
        let has_nothing_to_revoke = matches!(lease.internal_data.as_str(), "null" | "{}")
            && self.0.error.as_ref().is_some_and(|error| error.message == UNTYPED_SECRET);
        if has_nothing_to_revoke { Ok(()) } else { self.data().map(drop) }
    }

    /// Reports whether the plugin lacks the requested operation.
    pub fn is_unsupported(&self) -> bool {
        self.0.error.as_ref().is_some_and(|error| matches!(error.kind(), ErrorKind::UnsupportedOperation | ErrorKind::UnsupportedPath))
    }

    pub(super) fn check_periodic(&self) -> Result<(), EngineError> {
        if self.is_unsupported() || self.needs_primary() { Ok(()) } else { self.data().map(drop) }
    }

    /// Encodes the reply for a secondary.
    pub fn encode(&self) -> String {
        base64::encode(&self.0.encode_to_vec())
    }

    /// Undoes [`Self::encode`].
    pub fn decode(text: &str) -> Option<Self> {
        pb::CallReply::decode(base64::decode(text).ok()?.as_slice()).ok().map(Self)
    }
}
