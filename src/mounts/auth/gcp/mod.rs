//! `gcp`: logins of Google Cloud service accounts (type `iam`) and Compute Engine instances (type `gce`).
//!
//! | Row | Content |
//! | --- | --- |
//! | `config` | access to Google Cloud, optional |
//! | `role/NAME` | role |
//!
//! Google's keys and the access token for its services are cached in memory.

mod api;
mod config;
mod identity;
mod keys;
mod login;
mod migrate;
mod role;
mod rotation;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use async_trait::async_trait;
use serde::Deserialize;
use serde_json::{Map, Value};

use super::{roles, token_fields};
use crate::cloud_rotation::CloudRotation;
use crate::roles::{StoredRole, role_in};
use coffer_sdk::Handler::{AsyncHandler, SyncHandler};
use coffer_sdk::Operation::{Read, Update};
use coffer_sdk::external::{Connector, TokenCache};
use coffer_sdk::mount_identity::CloudLogin;
use coffer_sdk::root_rotation::RootCredential;
use coffer_sdk::undo::{HistoryRows, PLAIN_ROLE};
use coffer_sdk::{
    Access, Call, Endpoint, Engine, EngineError, EngineKind, ExternalTask, Field, FieldType, Fields, Grant, MountClass, PeriodicContext,
    RenewalRequest, Reply, Rotation, Storage, WriteScope, mount_identity, open, root_rotation,
};
use coffer_types::{Revision, Timestamp};
use config::Config;
use identity::Account;
use keys::Keys;
use role::{Role, RoleType};

/// Auth method `gcp`.
pub static KIND: EngineKind = EngineKind {
    history: HISTORY,
    interval: Some(Duration::from_secs(10)),
    login_role: Some(role_in),
    migrate: Some(migrate::migrate),
    ..EngineKind::new("gcp", MountClass::Auth, |mount| {
        open(Gcp { login: CloudLogin::new(&mount), connector: mount.connector, opened: ArcSwapOption::empty() }, ENDPOINTS)
    })
};

const HISTORY: HistoryRows = &[(config::ROW, root_rotation::CONFIG), ("role/", PLAIN_ROLE)];

const OF_ROLES: Fields = Fields::Typed(&[role::FIELDS, role::OLD_FIELDS, token_fields::ALL, token_fields::OLD, token_fields::OLD_COUNTS]);
const EDIT: Fields = Fields::Typed(&[&[
    Field::new("add", FieldType::List, "Values to add. Labels have the form name:value."),
    Field::new("remove", FieldType::List, "Values to remove. Labels are removed by name."),
]]);

static ENDPOINTS: &[Endpoint<Gcp>] = &[
    Endpoint::new(
        "config",
        &[Read],
        "Reads the configuration, without the private key.",
        SyncHandler(|_, _, storage| config::read(storage)),
    )
    .id("google-cloud-read-auth-configuration"),
    Endpoint::new(
        "config",
        &[Update],
        "Configures the access to Google Cloud, entity aliases and metadata.",
        SyncHandler(|_, call, storage| config::write(call, storage)),
    )
    .fields(Fields::Typed(&[config::FIELDS, root_rotation::FIELDS, mount_identity::GOOGLE.declared]))
    .id("google-cloud-configure-auth"),
    Endpoint::new(
        "config/rotate-root",
        &[Update],
        "Replaces the key of the service account by one that only Coffer knows.",
        AsyncHandler(|gcp: &Gcp, call, storage| gcp.rotate(call.now, storage)),
    )
    .fields(root_rotation::ROTATE)
    .rotates(Rotation::Root)
    .id("google-cloud-rotate-auth-root-credentials"),
    roles::list_endpoint("role", "google-cloud-list-roles"),
    roles::list_endpoint("roles", "google-cloud-list-roles2"),
    roles::read_endpoint::<_, Role>("google-cloud-read-role"),
    roles::write_endpoint::<_, Role>(OF_ROLES, "google-cloud-write-role"),
    roles::delete_endpoint("google-cloud-delete-role"),
    Endpoint::new(
        "role/:name/service-accounts",
        &[Update],
        "Adds and removes service accounts of a role of type iam.",
        SyncHandler(|_, call, storage| edit(RoleType::Iam, call, storage)),
    )
    .fields(EDIT)
    .id("google-cloud-edit-service-accounts-for-role"),
    Endpoint::new(
        "role/:name/labels",
        &[Update],
        "Adds and removes labels of a role of type gce.",
        SyncHandler(|_, call, storage| edit(RoleType::Gce, call, storage)),
    )
    .fields(EDIT)
    .id("google-cloud-edit-labels-for-role"),
    Endpoint::new(
        "login",
        &[Update],
        "Logs in with a JWT of a service account or an instance.",
        AsyncHandler(|gcp, call, storage| Box::pin(login::login(gcp, call, storage))),
    )
    .fields(Fields::Typed(&[login::FIELDS]))
    .access(Access::Unauthenticated)
    .writes(WriteScope::Local)
    .id("google-cloud-login"),
];

fn edit(kind: RoleType, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    roles::change::<Role>(call, storage, |role| role.edit(kind, call.data()))
}

struct Gcp {
    login: CloudLogin,
    connector: Arc<dyn Connector>,
    opened: ArcSwapOption<LoadedConfig>,
}

/// Parsed configuration, valid while the revision of its row is unchanged.
struct LoadedConfig {
    revision: Option<Revision>,
    config: Config,
    keys: Keys,
    /// Access token for Google's services.
    token: TokenCache,
}

impl Gcp {
    fn open(&self, storage: &mut Storage<'_>) -> Result<Arc<LoadedConfig>, EngineError> {
        let revision = storage.revision(config::ROW)?;
        if let Some(opened) = self.opened.load_full().filter(|opened| opened.revision == revision) {
            return Ok(opened);
        }
        let config = storage.get_json::<Config>(config::ROW)?.unwrap_or_default();
        let keys = Keys::new(&config, self.connector.clone());
        let opened = Arc::new(LoadedConfig { revision, config, keys, token: TokenCache::default() });
        self.opened.store(Some(opened.clone()));
        Ok(opened)
    }
}

#[async_trait]
impl Engine for Gcp {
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
        let role: Role = roles::load_for_renewal(holder, storage)?;
        let account = holder.internal.get(login::ACCOUNT).and_then(|account| Account::deserialize(account).ok()).unwrap_or_default();
        role.check_account(&account).map_err(EngineError::Invalid)?;
        role.token().renewed(holder).map(Some)
    }
}
