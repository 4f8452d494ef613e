//! `identity/oidc`: identity tokens, and the OpenID Connect provider.
//!
//! Not here: claims and key rotation (`access::oidc`).

mod applications;
mod authorize;
mod exchange;
mod issuer;
mod keys;
#[cfg(test)]
mod namespace_tests;
mod providers;
mod roles;
#[cfg(test)]
mod tests;

use std::collections::HashSet;
use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

use crate::access::identity::IdentityStore;
use crate::access::identity::rows::all_below;
use crate::access::oidc::Oidc;
use crate::access::token::TokenStore;
use crate::base::{SystemBackend, identity_keys};
use crate::mounts::MountTable;
use coffer_barrier::Txn;
use coffer_sdk::{Body, Call, EngineError, RawBody, Reply};
use coffer_types::{KeyPrefix, RowKey, object};

/// Dependencies of the APIs at `identity/oidc`.
#[derive(Clone)]
pub struct OidcApi {
    pub(crate) oidc: Arc<Oidc>,
    pub(crate) tokens: Arc<TokenStore>,
    pub(crate) identities: Arc<IdentityStore>,
}

/// Returns all APIs at `identity/oidc`.
pub fn areas(api: OidcApi, mounts: Arc<MountTable>) -> Vec<Arc<dyn SystemBackend>> {
    vec![
        Arc::new(issuer::IssuerApi(api.clone())),
        Arc::new(keys::Keys(mounts)),
        Arc::new(roles::RoleApi(api.clone())),
        Arc::new(applications::OidcClientApi),
        Arc::new(providers::ProviderApi(api.clone())),
        Arc::new(authorize::AuthorizeApi(api.clone())),
        Arc::new(exchange::OidcTokenApi(api)),
    ]
}

/// Returns the row of an object in the request's namespace.
fn row(call: &Call<'_>, kind: &str, name: &str) -> RowKey {
    identity_keys::oidc(&call.mount.namespace.id, kind, name)
}

/// Returns the rows of all objects of a `kind` in the request's namespace.
fn rows(call: &Call<'_>, kind: &str) -> KeyPrefix {
    identity_keys::oidc_all(&call.mount.namespace.id, kind)
}

/// Returns the object of this `kind` in the request's path.
fn named<T: DeserializeOwned>(txn: &mut Txn, kind: &str, call: &Call<'_>) -> Result<Option<T>, EngineError> {
    Ok(txn.get_json(&row(call, kind, call.captures.get("name")))?)
}

/// Returns all objects of a `kind` with their names.
fn all<T: DeserializeOwned>(txn: &mut Txn, call: &Call<'_>, kind: &str) -> Result<Vec<(String, T)>, EngineError> {
    let mut found = Vec::new();
    for name in all_below(txn, &rows(call, kind))? {
        if let Some(stored) = txn.get_json(&row(call, kind, &name))? {
            found.push((name, stored));
        }
    }
    Ok(found)
}

fn put<T: Serialize>(txn: &mut Txn, kind: &str, call: &Call<'_>, stored: &T) -> Reply {
    txn.put_json(row(call, kind, call.captures.get("name")), stored);
    Reply::empty()
}

/// Returns an error in the protocol's format (RFC 6749, 4.1.2.1 and 5.2).
fn refused(status: u16, error: &str, description: &str, state: &str) -> Reply {
    let mut body = object(json!({ "error": error, "error_description": description }));
    if !state.is_empty() {
        body.insert("state".to_owned(), json!(state));
    }
    bare(&body).with_status(status)
}

/// Returns JSON without Vault's envelope.
fn bare(body: &Map<String, Value>) -> Reply {
    let bytes = serde_json::to_vec(body).expect("a map of JSON values is JSON").into();
    Reply::from(Body::Raw(RawBody { content_type: "application/json", bytes, is_missing: false }))
}

/// Returns a list of the request without its duplicates.
fn distinct(call: &Call<'_>, field: &str) -> Result<Option<Vec<String>>, EngineError> {
    let mut seen = HashSet::new();
    Ok(call.data().texts(field)?.map(|texts| texts.into_iter().filter(|text| seen.insert(text.clone())).collect()))
}
