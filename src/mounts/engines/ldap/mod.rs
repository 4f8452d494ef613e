//! Secrets engine `ldap`: accounts of a directory. Passwords of static roles rotate, accounts of a library have one borrower at a time, and
//! dynamic roles create accounts on demand.
//!
//! | Row | What it is |
//! | --- | --- |
//! | `config` | the directory's address, and the account that Coffer logs in with |
//! | `static-role/NAME`, `due/TIME/NAME` | a static role, and the time of its next rotation |
//! | `library/NAME`, `account/SET/USERNAME` | a set of accounts, and the state of each |
//! | `managed/USERNAME` | the role or set that manages the account |
//! | `role/NAME` | a dynamic role |
//!
//! All are shared. Handlers only search the directory. Changes there are external tasks ([`LdapTask`]), which run once they are stored.
//! Not here: the protocol (`sdk::external::ldap`).

mod account;
mod check_out;
mod config;
mod credentials;
mod directory;
mod endpoints;
mod fields;
mod ldif;
mod library;
mod migrate;
mod password;
mod role;
mod rotation;
mod static_role;
mod template;
#[cfg(test)]
pub(crate) mod tests;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use check_out::CheckOut;
use coffer_sdk::external::Connector;
use coffer_sdk::root_rotation::{self, RootCredential};
use coffer_sdk::toolkit::{PasswordRotation, RotationLocks};
use coffer_sdk::undo::{Exception, HistoryRows, PLAIN_ROLE, Phase, RowKind};
use coffer_sdk::{
    Call, Engine, EngineError, EngineKind, ExternalTask, LeaseSpec, LeaseTtls, Mount, MountClass, PeriodicContext, Storage, open,
};
use coffer_types::Timestamp;
use credentials::{CreatedAccount, NewAccount};
use static_role::StaticRole;

/// Interval between two looks for rotations that are due.
const INTERVAL: Duration = Duration::from_secs(5);

/// Engine type `ldap`.
pub static KIND: EngineKind = EngineKind {
    history: HISTORY,
    former_name: Some("openldap"),
    api_path: |_, row| api_path(row),
    interval: Some(INTERVAL),
    migrate: Some(migrate::migrate),
    migrate_lease: Some(migrate::migrate_lease),
    ..EngineKind::new("ldap", MountClass::Secret, |mount| open(Ldap::new(&mount), endpoints::ENDPOINTS))
};

const HISTORY: HistoryRows = &[
    ("config", root_rotation::CONFIG),
    ("role/", PLAIN_ROLE),
    ("static-role/", RowKind::Object(Phase::Accounts, StaticRole::undo)),
    ("library/", RowKind::Object(Phase::Accounts, library::undo)),
    ("account/", RowKind::Part),
    ("managed/", RowKind::Exempt(Exception::Derived)),
    ("due/", RowKind::Exempt(Exception::Derived)),
];

struct Ldap {
    connector: Arc<dyn Connector>,
    rotation_locks: RotationLocks,
}

impl Ldap {
    fn new(mount: &Mount) -> Self {
        Self { connector: mount.connector.clone(), rotation_locks: RotationLocks::default() }
    }
}

/// External task: a change in the directory.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum LdapTask {
    /// Rotates the password that Coffer logs in with.
    RotateRoot {},
    /// Rotates the password of a static role.
    RotateRole { name: String },
    /// Rotates passwords of a library's accounts, which become available.
    TakeBack { accounts: Vec<CheckOut> },
    /// Creates the account of a lease.
    Make(NewAccount),
}

/// Data stored with a lease.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum LdapLease {
    Lent(CheckOut),
    Made(CreatedAccount),
}

#[async_trait]
impl Engine for Ldap {
    fn rotated_path(&self, task: &ExternalTask) -> Option<String> {
        match task.parse().ok()? {
            LdapTask::RotateRole { name } => Some(format!("static-role/{name}")),
            LdapTask::RotateRoot {} => Some(config::ROW.to_owned()),
            LdapTask::TakeBack { .. } | LdapTask::Make(_) => None,
        }
    }

    fn root_credential(&self) -> Option<&dyn RootCredential> {
        Some(self)
    }

    fn has_case_insensitive_names(&self) -> bool {
        true
    }

    async fn run_external_task(
        &self,
        intent: &ExternalTask,
        now: Timestamp,
        storage: &mut Storage<'_>,
    ) -> Result<Map<String, Value>, EngineError> {
        let done = match intent.parse()? {
            LdapTask::RotateRoot {} => rotation::run_root_rotation(self, now, storage).await,
            LdapTask::RotateRole { name } => rotation::run_role_rotation(self, &name, now, storage).await,
            LdapTask::TakeBack { accounts } => check_out::run_check_in(self, &accounts, storage).await,
            LdapTask::Make(making) => credentials::make(self, &making, storage).await,
        };
        done.map(|()| Map::new()).map_err(EngineError::into_retryable)
    }

    fn lease_ttls(&self, lease: &LeaseSpec, _: &str, storage: &mut Storage<'_>) -> Result<Option<LeaseTtls>, EngineError> {
        match lease.parse_internal()? {
            LdapLease::Lent(lent) => check_out::renewal_ttls(&lent, storage).map(Some),
            LdapLease::Made(created) => credentials::renewal_ttls(&created, storage).map(Some),
        }
    }

    async fn revoke(&self, lease: &LeaseSpec, due: &PeriodicContext<'_>, storage: &mut Storage<'_>) -> Result<(), EngineError> {
        match lease.parse_internal()? {
            LdapLease::Lent(lent) => check_out::end(self, &lent, due, storage).await,
            LdapLease::Made(created) => credentials::remove(self, &created, storage).await,
        }
    }

    fn next_external_task(&self, due: &PeriodicContext<'_>, storage: &mut Storage<'_>) -> Result<Option<ExternalTask>, EngineError> {
        StaticRole::rotate_next_due(due, storage)
    }
}

/// Reads the name in the request's path, in lower case.
fn name(call: &Call<'_>) -> Result<String, EngineError> {
    let name = call.captures.get("name");
    match name.split('/').all(|part| coffer_types::text::is_name(part, "-.@")) {
        true => Ok(name.to_lowercase()),
        false => Err(EngineError::NotFound("unsupported path".to_owned())),
    }
}

/// Returns the API path of a row.
fn api_path(row: &str) -> String {
    match row.split_once('/') {
        Some(("due", rest)) => format!("static-role/{}", rest.split_once('/').unwrap_or_default().1),
        // The owner is a static role or a set, so its name is unknown here.
        Some(("managed", _)) => "static-role".to_owned(),
        Some(("account", rest)) => format!("library/{}", rest.split('/').next().unwrap_or_default().replace(':', "/")),
        _ => row.to_owned(),
    }
}
