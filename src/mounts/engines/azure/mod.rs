//! Secrets engine `azure`: service principals of Microsoft Entra, and passwords of existing applications, that end with their lease.
//!
//! Rows of a mount: `config` and `roles/NAME`. All are shared. Each cluster creates credentials for its own leases.
//! Azure generates ids and passwords. So a handler generates a unique name, by which tasks and revocations find what was created.
//!
//! Not here: logins with managed identities (`auth::azure`).

mod application;
mod client;
mod config;
mod credentials;
mod endpoints;
mod migrate;
mod page;
mod principal;
mod rights;
mod role;
mod rotation;
#[cfg(test)]
pub(crate) mod tests;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use client::Client;
use config::Config;
use credentials::Credential;
use principal::Principal;

use crate::lease_role;
use coffer_sdk::external::{Connector, TokenCache};
use coffer_sdk::mount_identity::CloudLogin;
use coffer_sdk::root_rotation::{self, RootCredential};
use coffer_sdk::undo::{HistoryRows, Phase, RowKind};
use coffer_sdk::{Engine, EngineError, EngineKind, ExternalTask, LeaseSpec, LeaseTtls, MountClass, PeriodicContext, Storage, open};
use coffer_types::{Timestamp, Ttl};

/// Interval between two checks for a rotation to complete.
const INTERVAL: Duration = Duration::from_secs(10);

/// Engine type `azure`.
pub static KIND: EngineKind = EngineKind {
    history: HISTORY,
    page: Some(&page::PAGE),
    interval: Some(INTERVAL),
    migrate: Some(migrate::migrate),
    migrate_lease: Some(migrate::migrate_lease),
    ..EngineKind::new("azure", MountClass::Secret, |mount| {
        open(Azure { login: CloudLogin::new(&mount), connector: mount.connector, tokens: TokenCache::default() }, endpoints::ENDPOINTS)
    })
};

const HISTORY: HistoryRows = &[(config::ROW, root_rotation::CONFIG), ("roles/", RowKind::Object(Phase::Accounts, role::undo))];

struct Azure {
    login: CloudLogin,
    connector: Arc<dyn Connector>,
    tokens: TokenCache,
}

impl Azure {
    fn client(&self, now: Timestamp, storage: &mut Storage<'_>) -> Result<Client<'_>, EngineError> {
        Ok(Client::new(self, Config::required(&self.login, storage)?, now))
    }
}

/// External task: a change in Azure.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum AzureTask {
    /// Creates the credentials of a lease.
    Issue { credential: Credential, password_name: String, until_ms: u64 },
    /// Creates or updates the service principal of a role with `persist_app`.
    Persist { role: String },
    /// Deletes the service principal of a deleted role.
    Delete { principal: Principal },
    /// Adds a password to Coffer's application.
    AddRootPassword { name: String },
    /// Removes the passwords that the password `key_id` has replaced.
    RemoveRootPasswords { key_id: String, replaced: Vec<String> },
}

#[async_trait]
impl Engine for Azure {
    fn rotated_path(&self, task: &ExternalTask) -> Option<String> {
        matches!(task.parse(), Ok(AzureTask::AddRootPassword { .. })).then(|| config::ROW.to_owned())
    }

    fn root_credential(&self) -> Option<&dyn RootCredential> {
        Some(self)
    }

    fn has_case_insensitive_names(&self) -> bool {
        true
    }

    async fn run_external_task(
        &self,
        task: &ExternalTask,
        now: Timestamp,
        storage: &mut Storage<'_>,
    ) -> Result<Map<String, Value>, EngineError> {
        let client = self.client(now, storage).map_err(EngineError::into_retryable)?;
        match task.parse()? {
            AzureTask::Issue { credential, password_name, until_ms } => {
                return credentials::issue(&client, &credential, &password_name, Timestamp(until_ms)).await;
            }
            AzureTask::Persist { role } => role::persist(&client, &role, storage).await?,
            AzureTask::Delete { principal } => {
                principal.delete(&client).await.map_err(|error| EngineError::from(error).into_retryable())?;
            }
            AzureTask::AddRootPassword { name } => rotation::add_password(&client, &name, now, storage).await?,
            AzureTask::RemoveRootPasswords { key_id, replaced } => rotation::remove_passwords(&client, &key_id, &replaced).await?,
        }
        Ok(Map::new())
    }

    fn lease_ttls(&self, lease: &LeaseSpec, path: &str, storage: &mut Storage<'_>) -> Result<Option<LeaseTtls>, EngineError> {
        let role: role::Role = lease_role::load(storage, &path.trim_start_matches("creds/").to_lowercase())?;
        // The password expires at the first maximum of the lease, so the maximum can only fall.
        let limits = [role.lease_max_ttl(), lease.max_ttl].into_iter().filter(|limit| *limit != Ttl::ZERO);
        Ok(Some(LeaseTtls { ttl: role.ttl, max_ttl: limits.min().unwrap_or_default() }))
    }

    async fn revoke(&self, lease: &LeaseSpec, due: &PeriodicContext<'_>, storage: &mut Storage<'_>) -> Result<(), EngineError> {
        credentials::revoke(&self.client(due.clock.now(), storage)?, &lease.parse_internal()?, due.clock.now()).await
    }

    fn next_external_task(&self, due: &PeriodicContext<'_>, storage: &mut Storage<'_>) -> Result<Option<ExternalTask>, EngineError> {
        rotation::complete(due, storage)
    }
}
