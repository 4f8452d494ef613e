//! Secrets engine `database`: users of databases, created on demand and removed with their lease, and passwords that rotate.
//!
//! Rows of a mount: `config/NAME`, connections; `role/NAME` and `static-role/NAME`; `due/TIME/NAME`, when a static role rotates. All are shared.
//! A secondary creates users itself, for its own leases. Only the primary rotates stored passwords.
//!
//! Handlers only query databases. Changes there are external tasks ([`DatabaseTask`]), which run once they are stored.
//! Not here: the statements for each product, which are in its folder.

mod cassandra;
mod connection;
mod connection_url;
mod credential_config;
mod credentials;
mod elasticsearch;
mod endpoints;
mod external;
mod fields;
mod migrate;
mod mongodb;
mod mssql;
mod mysql;
mod open_plugins;
mod page;
mod password;
mod plugin;
mod pool;
mod postgres;
mod redis;
mod reset;
mod role;
mod rotation;
mod statement;
mod static_role;
#[cfg(test)]
pub(crate) mod tests;

use std::time::Duration;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use open_plugins::OpenPlugins;
use plugin::NewUser;
use static_role::StaticRole;

use coffer_sdk::database_plugin::UserRequest;
use coffer_sdk::migrate::same_lease_data;
use coffer_sdk::root_rotation::{self, RootCredential};
use coffer_sdk::toolkit::{PasswordRotation, RotationLocks, name_in_path};
use coffer_sdk::undo::{Exception, HistoryRows, PLAIN_ROLE, Phase, RowKind};
use coffer_sdk::{
    Call, Engine, EngineError, EngineKind, ExternalTask, LeaseSpec, LeaseTtls, Mount, MountClass, PeriodicContext, Storage, open,
};
use coffer_types::{Timestamp, object};

/// Interval between two looks for static roles whose rotation is due.
const INTERVAL: Duration = Duration::from_secs(5);

/// Engine type `database`.
pub static KIND: EngineKind = EngineKind {
    history: HISTORY,
    page: Some(&page::PAGE),
    api_path: |_, row| api_path(row),
    interval: Some(INTERVAL),
    plugins: plugin::names,
    migrate: Some(migrate::migrate),
    migrate_lease: Some(|_, data| same_lease_data(data, "username")),
    ..EngineKind::new("database", MountClass::Secret, |mount| open(Database::new(&mount), endpoints::ENDPOINTS))
};

const HISTORY: HistoryRows = &[
    ("config/", root_rotation::CONFIG),
    ("role/", PLAIN_ROLE),
    ("static-role/", RowKind::Object(Phase::Accounts, StaticRole::undo)),
    ("due/", RowKind::Exempt(Exception::Derived)),
];

struct Database {
    plugins: OpenPlugins,
    rotation_locks: RotationLocks,
}

impl Database {
    fn new(mount: &Mount) -> Self {
        Self { plugins: OpenPlugins::new(mount), rotation_locks: RotationLocks::default() }
    }
}

/// External task: a change in a database.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum DatabaseTask {
    /// Creates the user of a lease.
    CreateUser { db_name: String, user: NewUser },
    /// Creates the user of a lease through an external plugin, which chooses the name.
    CreateUnnamedUser { db_name: String, user: UserRequest },
    /// Changes the password of a static role.
    RotateRole { name: String },
    /// Changes the password that Coffer logs in with.
    RotateRoot { name: String },
}

#[async_trait]
impl Engine for Database {
    fn rotated_path(&self, task: &ExternalTask) -> Option<String> {
        match task.parse().ok()? {
            DatabaseTask::RotateRole { name } => Some(format!("static-roles/{name}")),
            DatabaseTask::RotateRoot { name } => Some(format!("config/{name}")),
            DatabaseTask::CreateUser { .. } | DatabaseTask::CreateUnnamedUser { .. } => None,
        }
    }

    fn root_credential(&self) -> Option<&dyn RootCredential> {
        Some(self)
    }

    async fn run_external_task(
        &self,
        intent: &ExternalTask,
        now: Timestamp,
        storage: &mut Storage<'_>,
    ) -> Result<Map<String, Value>, EngineError> {
        match intent.parse()? {
            DatabaseTask::CreateUser { db_name, user } => {
                self.plugins.open(storage, &db_name)?.create_user(&user).await.map_err(|error| error.of(&db_name))?;
            }
            DatabaseTask::CreateUnnamedUser { db_name, user } => {
                let username =
                    self.plugins.open(storage, &db_name)?.create_unnamed_user(&user).await.map_err(|error| error.of(&db_name))?;
                return Ok(object(json!({ "username": username, ExternalTask::LEASE_DATA: { "username": username } })));
            }
            DatabaseTask::RotateRole { name } => return rotation::run_role_rotation(self, &name, now, storage).await,
            DatabaseTask::RotateRoot { name } => rotation::run_root_rotation(self, &name, storage).await?,
        }
        Ok(Map::new())
    }

    async fn renew(&self, lease: &LeaseSpec, until: Timestamp, storage: &mut Storage<'_>) -> Result<(), EngineError> {
        credentials::renew(self, lease, until, storage).await
    }

    fn lease_ttls(&self, lease: &LeaseSpec, _: &str, storage: &mut Storage<'_>) -> Result<Option<LeaseTtls>, EngineError> {
        credentials::ttls(lease, storage)
    }

    async fn revoke(&self, lease: &LeaseSpec, _: &PeriodicContext<'_>, storage: &mut Storage<'_>) -> Result<(), EngineError> {
        credentials::revoke(self, lease, storage).await
    }

    fn next_external_task(&self, due: &PeriodicContext<'_>, storage: &mut Storage<'_>) -> Result<Option<ExternalTask>, EngineError> {
        StaticRole::rotate_next_due(due, storage)
    }
}

/// Reads the name in the request's path.
fn name<'c>(call: &Call<'c>) -> Result<&'c str, EngineError> {
    name_in_path(call, "name")
}

/// Returns the API path of a row.
fn api_path(row: &str) -> String {
    match row.split_once('/') {
        Some(("role", name)) => format!("roles/{name}"),
        Some(("static-role", name)) => format!("static-roles/{name}"),
        Some(("due", rest)) => format!("static-roles/{}", rest.split('/').nth(1).unwrap_or_default()),
        _ => row.to_owned(),
    }
}
