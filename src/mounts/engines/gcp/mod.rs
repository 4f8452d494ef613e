//! Secrets engine `gcp`: access tokens and keys of Google Cloud's service accounts.
//!
//! | Row | Content |
//! | --- | --- |
//! | `config` | Coffer's own key, and TTLs |
//! | `roleset/NAME`, `static-account/NAME` | service account with its bindings, and the key that signs requests for tokens |
//! | `impersonated-account/NAME` | service account that Coffer impersonates |
//! | `cleanup/TIME-ID` | replaced account or key, until it is removed in Google Cloud |
//! | `leased-key/ID` | name that Google has generated for the key of a lease; stays in its cluster |
//!
//! Not here: logins of service accounts (`auth::gcp`).

mod account;
mod bindings;
mod cleanup;
mod client;
mod config;
mod credentials;
mod endpoints;
mod impersonation;
mod migrate;
mod page;
mod policy;
mod provision;
mod resource;
#[cfg(test)]
pub(crate) mod tests;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use account::Account;
use client::Client;
use config::Config;
use credentials::KeyRequest;

use coffer_sdk::external::{Connector, TokenCache};
use coffer_sdk::mount_identity::CloudLogin;
use coffer_sdk::root_rotation::{self, RootCredential};
use coffer_sdk::undo::{Exception, HistoryRows, Phase, RowKind, SETTINGS};
use coffer_sdk::{Engine, EngineError, EngineKind, ExternalTask, LeaseSpec, LeaseTtls, MountClass, PeriodicContext, Storage, open};
use coffer_types::Timestamp;

/// Interval between two checks for replaced accounts and keys.
const INTERVAL: Duration = Duration::from_secs(5);

/// Engine type `gcp`.
pub static KIND: EngineKind = EngineKind {
    history: HISTORY,
    page: Some(&page::PAGE),
    local: &[credentials::LEASED_KEYS],
    has_lease_rows: true,
    api_path: |_, row| if row.starts_with(cleanup::QUEUE) { config::ROW } else { row }.to_owned(),
    interval: Some(INTERVAL),
    migrate: Some(migrate::migrate),
    migrate_lease: Some(migrate::migrate_lease),
    ..EngineKind::new("gcp", MountClass::Secret, |mount| {
        open(Gcp { login: CloudLogin::new(&mount), connector: mount.connector, tokens: TokenCache::default() }, endpoints::ENDPOINTS)
    })
};

const HISTORY: HistoryRows = &[
    (config::ROW, root_rotation::CONFIG),
    (account::ROLESETS, RowKind::Object(Phase::Accounts, account::undo)),
    (account::STATIC_ACCOUNTS, RowKind::Object(Phase::Accounts, account::undo)),
    ("impersonated-account/", SETTINGS),
    (credentials::LEASED_KEYS, RowKind::Exempt(Exception::Issued)),
    (cleanup::QUEUE, RowKind::Exempt(Exception::Derived)),
];

struct Gcp {
    login: CloudLogin,
    connector: Arc<dyn Connector>,
    tokens: TokenCache,
}

impl Gcp {
    fn client(&self, now: Timestamp, storage: &mut Storage<'_>) -> Result<Client<'_>, EngineError> {
        Ok(Client::new(self, Config::required(&self.login, storage)?, now))
    }
}

/// External task: a change in Google Cloud.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum GcpTask {
    /// Creates what `account` needs, and stores it in `row`, if that still has the version `replaces`.
    Provision { row: String, account: Account, replaces: Option<String> },
    /// Removes what `account` has in Google Cloud, except what the account in `row` needs.
    Remove { row: String, account: Account },
    /// Creates the key of a lease.
    CreateKey(KeyRequest),
    /// Replaces Coffer's own key, if it still has this name.
    RotateRoot { key_name: String },
    /// Deletes a former key of Coffer.
    DeleteRootKey { key_name: String },
}

#[async_trait]
impl Engine for Gcp {
    fn rotated_path(&self, task: &ExternalTask) -> Option<String> {
        matches!(task.parse(), Ok(GcpTask::RotateRoot { .. })).then(|| config::ROW.to_owned())
    }

    fn root_credential(&self) -> Option<&dyn RootCredential> {
        Some(self)
    }

    async fn run_external_task(
        &self,
        task: &ExternalTask,
        now: Timestamp,
        storage: &mut Storage<'_>,
    ) -> Result<Map<String, Value>, EngineError> {
        let client = self.client(now, storage).map_err(EngineError::into_retryable)?;
        match task.parse()? {
            GcpTask::Provision { row, account, replaces } => provision::provision(&client, &row, account, replaces, storage).await?,
            GcpTask::Remove { row, account } => provision::remove(&client, &row, &account, storage).await?,
            GcpTask::CreateKey(request) => return credentials::create_key(&client, &request, storage).await,
            GcpTask::RotateRoot { key_name } => return config::replace_key(&client, key_name, storage).await,
            GcpTask::DeleteRootKey { key_name } => config::delete_key(&client, &key_name).await?,
        }
        Ok(Map::new())
    }

    async fn renew(&self, lease: &LeaseSpec, _: Timestamp, storage: &mut Storage<'_>) -> Result<(), EngineError> {
        credentials::renew(&lease.parse_internal()?, storage)
    }

    fn lease_ttls(&self, _: &LeaseSpec, _: &str, storage: &mut Storage<'_>) -> Result<Option<LeaseTtls>, EngineError> {
        let config = config::Config::load(storage)?;
        Ok(Some(LeaseTtls { ttl: config.ttl, max_ttl: config.max_ttl }))
    }

    async fn revoke(&self, lease: &LeaseSpec, due: &PeriodicContext<'_>, storage: &mut Storage<'_>) -> Result<(), EngineError> {
        // Access tokens of old versions of Vault have leases, but expire by themselves.
        if lease.internal.is_empty() {
            return Ok(());
        }
        credentials::revoke(&self.client(due.clock.now(), storage)?, &lease.parse_internal()?, storage).await
    }

    fn next_external_task(&self, due: &PeriodicContext<'_>, storage: &mut Storage<'_>) -> Result<Option<ExternalTask>, EngineError> {
        cleanup::take_next_due(due, storage)
    }
}
