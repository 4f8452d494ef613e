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
mod rotation;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use serde_json::{Map, Value};

use super::{roles, token_fields};
use crate::cloud_rotation::CloudRotation;
use crate::provider::TokenVerifier;
use crate::roles::{StoredRole, role_in};
use coffer_sdk::Handler::{AsyncHandler, SyncHandler};
use coffer_sdk::Operation::{Delete, Read, Update};
use coffer_sdk::external::{Connector, TokenCache};
use coffer_sdk::mount_identity::CloudLogin;
use coffer_sdk::root_rotation::RootCredential;
use coffer_sdk::toolkit::RevisionCache;
use coffer_sdk::undo::{HistoryRows, PLAIN_ROLE};
use coffer_sdk::{
    Access, Endpoint, Engine, EngineError, EngineKind, ExternalTask, Fields, Grant, MountClass, PeriodicContext, RenewalRequest, Rotation,
    Storage, WriteScope, mount_identity, open, root_rotation,
};
use coffer_types::Timestamp;
use config::Config;
use role::Role;

/// Auth method `azure`.
pub static KIND: EngineKind = EngineKind {
    history: HISTORY,
    interval: Some(Duration::from_secs(10)),
    login_role: Some(role_in),
    migrate: Some(migrate::migrate),
    ..EngineKind::new("azure", MountClass::Auth, |mount| {
        open(Azure { login: CloudLogin::new(&mount), connector: mount.connector, opened: RevisionCache::default() }, ENDPOINTS)
    })
};

const HISTORY: HistoryRows = &[(config::ROW, root_rotation::CONFIG), ("role/", PLAIN_ROLE)];

const OF_ROLES: Fields = Fields::Typed(&[role::FIELDS, token_fields::ALL, token_fields::OLD, token_fields::OLD_COUNTS]);

static ENDPOINTS: &[Endpoint<Azure>] = &[
    Endpoint::new("config", &[Read], "Reads the configuration, without the secret.", SyncHandler(|_, _, storage| config::read(storage)))
        .id("azure-read-auth-configuration"),
    Endpoint::new(
        "config",
        &[Update],
        "Configures the tenant and the access to Azure.",
        SyncHandler(|_, call, storage| config::write(call, storage)),
    )
    .fields(Fields::Typed(&[config::FIELDS, root_rotation::FIELDS, mount_identity::AZURE.declared]))
    .id("azure-configure-auth"),
    Endpoint::new("config", &[Delete], "Deletes the configuration.", SyncHandler(|_, _, storage| config::delete(storage)))
        .id("azure-delete-auth-configuration"),
    Endpoint::new(
        "rotate-root",
        &[Update],
        "Replaces all client secrets of the application by one that only Coffer knows.",
        AsyncHandler(|azure: &Azure, call, storage| azure.rotate(call.now, storage)),
    )
    .fields(root_rotation::ROTATE)
    .rotates(Rotation::Root)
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
    login: CloudLogin,
    connector: Arc<dyn Connector>,
    opened: RevisionCache<LoadedConfig>,
}

/// Parsed configuration.
struct LoadedConfig {
    config: Config,
    provider: TokenVerifier,
    /// Access token for Azure Resource Manager.
    token: TokenCache,
}

impl Azure {
    /// Returns the current configuration, if there is one.
    fn open(&self, storage: &mut Storage<'_>) -> Result<Option<Arc<LoadedConfig>>, EngineError> {
        let load = |config: Config| LoadedConfig {
            provider: TokenVerifier::at(&config.tenant_url(), "", self.connector.clone()),
            config,
            token: TokenCache::default(),
        };
        Ok(self.opened.get(storage, config::ROW, |storage| Ok(storage.get_json(config::ROW)?.map(load)))?)
    }
}

#[async_trait]
impl Engine for Azure {
    fn next_external_task(&self, due: &PeriodicContext<'_>, storage: &mut Storage<'_>) -> Result<Option<ExternalTask>, EngineError> {
        Self::next_task(due, storage)
    }

    async fn run_external_task(
        &self,
        task: &ExternalTask,
        now: Timestamp,
        storage: &mut Storage<'_>,
    ) -> Result<Map<String, Value>, EngineError> {
        self.run_task(task, now, storage).await
    }

    fn rotated_path(&self, _: &ExternalTask) -> Option<String> {
        Some(config::ROW.to_owned())
    }

    fn root_credential(&self) -> Option<&dyn RootCredential> {
        Some(self)
    }

    fn has_case_insensitive_names(&self) -> bool {
        true
    }

    fn check_renewal(&self, holder: &RenewalRequest<'_>, storage: &mut Storage<'_>) -> Result<Option<Grant>, EngineError> {
        Ok(Some(roles::load_for_renewal::<Role>(holder, storage)?.token().grant()))
    }
}
