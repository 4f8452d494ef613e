//! OpenID Connect issuer (OpenID Connect Core 1.0): signing keys and claims of identity tokens.
//!
//! Not here: the API (`api::identity::oidc`), logins with tokens of other issuers (`auth`).

pub mod claims;
pub mod key_store;
pub mod keys;
mod rotation;
pub mod rows;

use std::fmt;
use std::sync::Arc;

pub use rotation::delete_keys;
#[cfg(test)]
pub(crate) use rotation::rotate_due;
pub(crate) use rotation::signing_key_rotation;

use crate::base::{NodeContext, identity_keys};
use coffer_barrier::{BarrierError, Txn};
use coffer_sdk::{EngineError, Entity};
use coffer_types::{Namespace, NamespaceId};

/// Determines the issuer of identity tokens.
pub struct Oidc {
    ctx: Arc<NodeContext>,
    api_addr: String,
}

impl fmt::Debug for Oidc {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Oidc")
    }
}

impl Oidc {
    /// `api_addr` is this node's URL for clients. If it is empty, the cluster's member list has it.
    pub fn new(ctx: Arc<NodeContext>, api_addr: String) -> Self {
        Self { ctx, api_addr }
    }

    /// Returns the issuer address of tokens and providers that have none configured.
    pub fn default_address(&self) -> String {
        if self.api_addr.is_empty() { self.ctx.own_api_addr() } else { self.api_addr.clone() }
    }

    /// Returns the claim `iss` of a namespace's identity tokens.
    ///
    /// # Errors
    /// If storage cannot be read.
    pub fn issuer(&self, txn: &mut Txn, namespace: &Namespace) -> Result<String, BarrierError> {
        let config: rows::Config = txn.get_json(&identity_keys::oidc(&namespace.id, "config", ""))?.unwrap_or_default();
        let address = if config.issuer.is_empty() { self.default_address() } else { config.issuer };
        Ok(format!("{address}/v1/{}identity/oidc", namespace.path))
    }

    /// Returns the claim `iss` of the tokens that identify a namespace's mounts.
    pub(crate) fn mount_issuer(&self, txn: &mut Txn, namespace: &Namespace) -> Result<String, BarrierError> {
        Ok(self.issuer(txn, namespace)? + "/plugins")
    }

    /// Returns `entity` as the templates of `namespace` see it: without its groups in other tenants, which are neither above nor below.
    ///
    /// # Errors
    /// If this node is sealed.
    pub fn visible_entity(&self, entity: &Entity, namespace: &Namespace) -> Result<Entity, EngineError> {
        let (namespaces, mut entity) = (self.ctx.namespaces()?, entity.clone());
        let is_related = |other: &Arc<Namespace>| other.path.starts_with(&namespace.path) || namespace.path.starts_with(&other.path);
        entity.groups.retain(|group| namespaces.by_id(&NamespaceId::in_suffix(&group.id)).is_some_and(is_related));
        Ok(entity)
    }
}
