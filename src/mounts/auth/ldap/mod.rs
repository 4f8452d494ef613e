//! `ldap`: logins with a username and password of an LDAP directory.
//!
//! The directory verifies the password and returns the user's groups, which this method maps to policies. Each cluster of a replication set calls the
//! directory itself.
//!
//! | Row | Content |
//! | --- | --- |
//! | `config` | connection to the directory, and settings of the issued tokens |
//! | `user/NAME`, `group/NAME` | policies |
//!
//! Not here: user lockout (`core`).

mod login;
mod page;
#[cfg(test)]
mod tests;

use async_trait::async_trait;
use serde_json::{Map, Value};

use super::directory::{self, DirectoryCache, config, rotation};
use super::mapping::{self, GROUPS, OF_GROUPS, OF_USERS, USERS};
use super::token_fields;
use coffer_sdk::Handler::{AsyncHandler, SyncHandler};
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::external::ldap;
use coffer_sdk::root_rotation::{CredentialFields, RootCredential, ldap_servers};
use coffer_sdk::undo::{HistoryRows, PLAIN_ROLE};
use coffer_sdk::{
    Access, Endpoint, Engine, EngineError, EngineKind, ExternalTask, Field, FieldType, Fields, Grant, LoginRules, Mount, MountClass,
    RenewalRequest, Reply, Rotation, Storage, WriteScope, open, root_rotation,
};
use coffer_types::{RowKey, Timestamp, Ttl};

/// Row of the configuration.
const CONFIG: &str = "config";

const LOGIN: LoginRules = LoginRules { alias: "username", refusal: "ldap operation failed: failed to bind as user" };

/// Auth method `ldap`.
pub static KIND: EngineKind = EngineKind {
    history: HISTORY,
    page: Some(&page::PAGE),
    api_path: |_, row| mapping::api_path(row),
    login: Some(LOGIN),
    migrate: Some(|import| directory::migrate(import, CONFIG)),
    ..EngineKind::new("ldap", MountClass::Auth, |mount| {
        open(Ldap { directory: DirectoryCache::new(&mount, CONFIG), mount_path: mount.path }, ENDPOINTS)
    })
};

const HISTORY: HistoryRows = &[(CONFIG, root_rotation::CONFIG), (USERS, PLAIN_ROLE), (GROUPS, PLAIN_ROLE)];

const PASSWORD: Field = Field::new("password", FieldType::Text, "Password of the user in the directory. Required.");

static ENDPOINTS: &[Endpoint<Ldap>] = &[
    Endpoint::new(
        "config",
        &[Read],
        "Reads the configuration, without passwords and keys.",
        SyncHandler(|_, _, storage| config::read(storage, CONFIG, rotation::FIELDS)),
    )
    .id("ldap-read-auth-configuration"),
    Endpoint::new(
        "config",
        &[Update],
        "Configures the connection to the directory and the searches.",
        SyncHandler(|ldap: &Ldap, call, storage| config::write(&ldap.directory, rotation::FIELDS, call, storage)),
    )
    .fields(Fields::Typed(&[ldap::FIELDS, config::FIELDS, token_fields::ALL, token_fields::OLD, rotation::FIELDS, root_rotation::FIELDS]))
    .id("ldap-configure-auth"),
    Endpoint::new(
        "config/rotate-root",
        &[Update],
        "Changes the password of binddn to one that only Coffer knows.",
        AsyncHandler(|ldap: &Ldap, call, storage| Box::pin(ldap.directory.rotate(call.mount, storage))),
    )
    .fields(root_rotation::ROTATE)
    .rotates(Rotation::Root)
    .id("ldap-rotate-root-credentials"),
    Endpoint::new(
        "users",
        &[List],
        "Lists users with policies or groups of their own.",
        SyncHandler(|_, call, storage| call.list(storage, USERS)),
    ),
    Endpoint::new(
        "users/:name",
        &[Read],
        "Reads the policies and groups of a user.",
        SyncHandler(|ldap: &Ldap, call, storage| ldap.directory.mapped(mapping::read, USERS, call, storage)),
    ),
    Endpoint::new(
        "users/:name",
        &[Update],
        "Sets the policies and groups of a user.",
        SyncHandler(|ldap: &Ldap, call, storage| ldap.directory.mapped(mapping::write, USERS, call, storage)),
    )
    .fields(OF_USERS),
    Endpoint::new(
        "users/:name",
        &[Delete],
        "Deletes the policies and groups of a user.",
        SyncHandler(|ldap: &Ldap, call, storage| ldap.directory.mapped(mapping::delete, USERS, call, storage)),
    ),
    Endpoint::new("groups", &[List], "Lists groups with policies.", SyncHandler(|_, call, storage| call.list(storage, GROUPS))),
    Endpoint::new(
        "groups/*name",
        &[Read],
        "Reads the policies of a group.",
        SyncHandler(|ldap: &Ldap, call, storage| ldap.directory.mapped(mapping::read, GROUPS, call, storage)),
    ),
    Endpoint::new(
        "groups/*name",
        &[Update],
        "Sets the policies of a group.",
        SyncHandler(|ldap: &Ldap, call, storage| ldap.directory.mapped(mapping::write, GROUPS, call, storage)),
    )
    .fields(OF_GROUPS),
    Endpoint::new(
        "groups/*name",
        &[Delete],
        "Deletes the policies of a group.",
        SyncHandler(|ldap: &Ldap, call, storage| ldap.directory.mapped(mapping::delete, GROUPS, call, storage)),
    ),
    Endpoint::new(
        "login/:username",
        &[Update],
        "Logs in with a username and password of the directory.",
        AsyncHandler(|engine, call, storage| Box::pin(login::login(engine, call, storage))),
    )
    .fields(Fields::Typed(&[&[PASSWORD]]))
    .access(Access::Unauthenticated)
    .writes(WriteScope::Local)
    .id("ldap-login"),
];

struct Ldap {
    directory: DirectoryCache,
    mount_path: String,
}

#[async_trait]
impl RootCredential for Ldap {
    fn fields(&self) -> CredentialFields {
        CredentialFields::LDAP
    }

    fn servers(&self, config: &Value) -> Vec<String> {
        ldap_servers(config)
    }

    fn check_rotation(&self, _: &str, _: Ttl, storage: &mut Storage<'_>) -> Result<(), EngineError> {
        self.directory.rotatable(storage).map(drop)
    }

    async fn start_rotation(&self, _: &str, mount: &Mount, _: Timestamp, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
        self.directory.rotate(mount, storage).await
    }
}

#[async_trait]
impl Engine for Ldap {
    fn rotated_path(&self, _: &ExternalTask) -> Option<String> {
        Some(self.config_pattern().to_owned())
    }

    fn root_credential(&self) -> Option<&dyn RootCredential> {
        Some(self)
    }

    fn has_case_insensitive_names(&self) -> bool {
        true
    }

    fn check_renewal(&self, _: &RenewalRequest<'_>, storage: &mut Storage<'_>) -> Result<Option<Grant>, EngineError> {
        login::renew(storage).map(Some)
    }

    async fn check_renewal_external(&self, holder: &RenewalRequest<'_>, storage: &mut Storage<'_>) -> Result<(), EngineError> {
        login::check_user(self, holder, storage).await
    }

    async fn run_external_task(
        &self,
        _: &ExternalTask,
        _: Timestamp,
        storage: &mut Storage<'_>,
    ) -> Result<Map<String, Value>, EngineError> {
        self.directory.run_rotation(storage).await.map(|()| Map::new())
    }

    fn invalidate(&self, changed: &[RowKey]) {
        self.directory.invalidate(changed);
    }
}
