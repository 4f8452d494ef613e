//! Secrets engine `aws`: credentials for Amazon Web Services, of dynamic users, temporary sessions or existing users.
//!
//! | Row | Content |
//! | --- | --- |
//! | `config/root`, `config/lease` | Coffer's own key, and TTLs |
//! | `role/NAME` | role |
//! | `static-roles/NAME`, `due/TIME/NAME` | static role with its key, and the time of its next rotation |
//! | `static-users/ID` | name of the static role of an IAM user |
//!
//! All are shared. Each cluster creates users for its own leases. Only the primary rotates keys.
//!
//! Not here: logins by identities of AWS (`auth::aws`).

mod client;
mod config;
mod credentials;
mod endpoints;
mod migrate;
mod naming;
mod page;
mod role;
mod rotation;
mod session_policy;
mod static_keys;
mod static_role;
#[cfg(test)]
pub(crate) mod tests;
mod users;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use client::Client;
use config::Root;
use role::Role;

use coffer_sdk::external::Connector;
use coffer_sdk::mount_identity::CloudLogin;
use coffer_sdk::root_rotation::aws::RetiredKey;
use coffer_sdk::root_rotation::{self, RootCredential};
use coffer_sdk::toolkit::PasswordRotation;
use coffer_sdk::toolkit::{RotationLocks, name_in_path, roles_api_path};
use coffer_sdk::undo::{Exception, HistoryRows, PLAIN_ROLE, Phase, RowKind, SETTINGS};
use coffer_sdk::{
    Call, Engine, EngineError, EngineKind, ExternalTask, LeaseSpec, LeaseTtls, Mount, MountClass, PeriodicContext, Storage, open,
};
use coffer_types::Timestamp;

/// Interval between two checks for keys to rotate or delete.
const INTERVAL: Duration = Duration::from_secs(10);

/// Engine type `aws`.
pub static KIND: EngineKind = EngineKind {
    history: HISTORY,
    page: Some(&page::PAGE),
    api_path,
    interval: Some(INTERVAL),
    migrate: Some(migrate::migrate),
    migrate_lease: Some(migrate::migrate_lease),
    ..EngineKind::new("aws", MountClass::Secret, |mount| {
        open(
            Aws { login: CloudLogin::new(&mount), connector: mount.connector, rotation_locks: RotationLocks::default() },
            endpoints::ENDPOINTS,
        )
    })
};

const HISTORY: HistoryRows = &[
    ("config/root", root_rotation::CONFIG),
    ("config/", SETTINGS),
    ("role/", PLAIN_ROLE),
    ("static-roles/", RowKind::Object(Phase::Accounts, static_role::StaticRole::undo)),
    (static_role::OWNERS, RowKind::Exempt(Exception::Derived)),
    ("due/", RowKind::Exempt(Exception::Derived)),
];

struct Aws {
    login: CloudLogin,
    connector: Arc<dyn Connector>,
    rotation_locks: RotationLocks,
}

/// External task: a change in AWS.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "deed")]
enum AwsTask {
    /// Creates the user of a lease.
    CreateUser {
        username: String,
        policy_name: String,
        role: Box<Role>,
    },
    RotateRoot,
    DeleteKey(RetiredKey),
    RotateStaticRole {
        name: String,
        rotation_id: String,
    },
    /// Deletes the keys of a deleted static role.
    DeleteUserKeys {
        username: String,
        access_keys: Vec<String>,
    },
}

#[async_trait]
impl Engine for Aws {
    fn rotated_path(&self, task: &ExternalTask) -> Option<String> {
        match task.parse().ok()? {
            AwsTask::RotateStaticRole { name, .. } => Some(format!("static-roles/{name}")),
            AwsTask::RotateRoot => Some("config/root".to_owned()),
            AwsTask::CreateUser { .. } | AwsTask::DeleteKey(_) | AwsTask::DeleteUserKeys { .. } => None,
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
            AwsTask::CreateUser { username, policy_name, role } => {
                let root = Root::required(self, storage)?;
                let client = Client::new(self, &root, now).await?;
                Ok(users::ensure_user(&client, &username, &policy_name, &role).await?)
            }
            AwsTask::RotateRoot => rotation::run_root_rotation(self, now, storage).await,
            AwsTask::DeleteKey(retired) => rotation::delete_key(self, retired, now, storage).await.map(|()| Map::new()),
            AwsTask::RotateStaticRole { name, rotation_id } => {
                static_keys::rotate(self, &name, &rotation_id, now, storage).await.map(|()| Map::new()).map_err(EngineError::into_retryable)
            }
            AwsTask::DeleteUserKeys { username, access_keys } => {
                let root = Root::required(self, storage)?;
                let client = Client::new(self, &root, now).await?;
                static_keys::delete(&client, &username, &access_keys).await.map(|()| Map::new()).map_err(EngineError::into_retryable)
            }
        }
    }

    fn lease_ttls(&self, _: &LeaseSpec, _: &str, storage: &mut Storage<'_>) -> Result<Option<LeaseTtls>, EngineError> {
        let times = config::LeaseTimes::load(storage)?;
        Ok(Some(LeaseTtls { ttl: times.lease, max_ttl: times.lease_max }))
    }

    async fn revoke(&self, lease: &LeaseSpec, due: &PeriodicContext<'_>, storage: &mut Storage<'_>) -> Result<(), EngineError> {
        // Sessions expire by themselves.
        if lease.internal.is_empty() {
            return Ok(());
        }
        let leased = lease.parse_internal()?;
        let root = Root::required(self, storage)?;
        users::revoke(&Client::new(self, &root, due.clock.now()).await?, &leased).await
    }

    fn next_external_task(&self, due: &PeriodicContext<'_>, storage: &mut Storage<'_>) -> Result<Option<ExternalTask>, EngineError> {
        rotation::next_due(due, storage)?.map_or_else(|| static_role::next_due(due, storage), |task| Ok(Some(task)))
    }
}

/// Reads the name in the request's path.
fn name<'c>(call: &Call<'c>) -> Result<&'c str, EngineError> {
    name_in_path(call, "name")
}

/// Returns the API path of a row.
fn api_path(mount: &Mount, row: &str) -> String {
    match row.strip_prefix("due/").and_then(|rest| rest.split_once('/')) {
        Some((_, name)) => format!("static-roles/{name}"),
        None if row.starts_with(static_role::OWNERS) => "static-roles".to_owned(),
        None => roles_api_path(mount, row),
    }
}
