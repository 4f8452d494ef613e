//! `azure`: logins of managed identities and service principals with a Microsoft Entra token.
//!
//! | Row | Content |
//! | --- | --- |
//! | `config` | tenant and access to Azure |
//! | `role/NAME` | role |
//!
//! The tenant's keys and the access token for Azure Resource Manager are cached in memory.

mod api;
mod config;
mod identity;
mod login;
mod migrate;
mod resource;
mod role;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use super::{roles, token_fields};
use crate::provider::{RefreshCache, TokenVerifier};
use crate::roles::{StoredRole, role_in};
use coffer_sdk::Handler::{AsyncHandler, SyncHandler};
use coffer_sdk::Operation::{Delete, Read, Update};
use coffer_sdk::external::Connector;
use coffer_sdk::refused;
use coffer_sdk::toolkit::RevisionCache;
use coffer_sdk::{Access, Endpoint, Engine, EngineError, EngineKind, Fields, Grant, MountClass, RenewalRequest, Storage, WriteScope, open};
use coffer_types::Secret;
use config::Config;
use role::Role;

/// Auth method `azure`.
pub static KIND: EngineKind = EngineKind {
    login_role: Some(role_in),
    migrate: Some(migrate::migrate),
    ..EngineKind::new("azure", MountClass::Auth, |mount| {
        open(Azure { connector: mount.connector, opened: RevisionCache::default() }, ENDPOINTS)
    })
};

const OF_ROLES: Fields = Fields::Typed(&[role::FIELDS, token_fields::ALL, token_fields::OLD, token_fields::OLD_COUNTS]);
const NO_ROTATION: &str =
    "Not supported: add a client secret to the application, write it to config as client_secret, then remove the old one.";

static ENDPOINTS: &[Endpoint<Azure>] = &[
    Endpoint::new("config", &[Read], "Reads the configuration, without the secret.", SyncHandler(|_, _, storage| config::read(storage)))
        .id("azure-read-auth-configuration"),
    Endpoint::new(
        "config",
        &[Update],
        "Configures the tenant and the access to Azure.",
        SyncHandler(|_, call, storage| config::write(call, storage)),
    )
    .fields(Fields::Typed(&[config::FIELDS, refused::ROOT_ROTATION, refused::IDENTITY_TOKEN]))
    .id("azure-configure-auth"),
    Endpoint::new("config", &[Delete], "Deletes the configuration.", SyncHandler(|_, _, storage| config::delete(storage)))
        .id("azure-delete-auth-configuration"),
    Endpoint::new("rotate-root", &[Update], NO_ROTATION, SyncHandler(|_, _, _| Err(EngineError::invalid(NO_ROTATION))))
        .id("azure-rotate-root-credentials"),
    roles::list_endpoint("role", "azure-list-auth-roles"),
    roles::read_endpoint::<_, Role>("azure-read-auth-role"),
    roles::write_endpoint::<_, Role>(OF_ROLES, "azure-write-auth-role"),
    roles::delete_endpoint("azure-delete-auth-role"),
    Endpoint::new(
        "login",
        &[Update],
        "Logs in with the token of a managed identity or service principal.",
        AsyncHandler(|azure, call, storage| Box::pin(login::login(azure, call, storage))),
    )
    .fields(Fields::Typed(&[login::FIELDS]))
    .access(Access::Unauthenticated)
    .writes(WriteScope::Local)
    .id("azure-login"),
];

struct Azure {
    connector: Arc<dyn Connector>,
    opened: RevisionCache<LoadedConfig>,
}

/// Parsed configuration.
struct LoadedConfig {
    config: Config,
    provider: TokenVerifier,
    /// Access token for Azure Resource Manager.
    token: RefreshCache<Secret<String>>,
}

impl Azure {
    /// Returns the current configuration, if there is one.
    fn open(&self, storage: &mut Storage<'_>) -> Result<Option<Arc<LoadedConfig>>, EngineError> {
        let load = |config: Config| LoadedConfig {
            provider: TokenVerifier::at(&config.tenant_url(), "", self.connector.clone()),
            config,
            token: RefreshCache::default(),
        };
        Ok(self.opened.get(storage, config::ROW, |storage| Ok(storage.get_json(config::ROW)?.map(load)))?)
    }
}

impl Engine for Azure {
    fn has_case_insensitive_names(&self) -> bool {
        true
    }

    fn check_renewal(&self, holder: &RenewalRequest<'_>, storage: &mut Storage<'_>) -> Result<Option<Grant>, EngineError> {
        Ok(Some(roles::load_for_renewal::<Role>(holder, storage)?.token().grant()))
    }
}
