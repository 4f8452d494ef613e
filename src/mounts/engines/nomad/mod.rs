//! Secrets engine `nomad`: ACL tokens of Nomad, created on demand and deleted with their lease.
//!
//! Rows of a mount: `config/access`, `config/lease` and `role/NAME`. All are shared. Each cluster creates tokens for its own
//! leases, and stores their accessors in local rows `accessor/NAME`, after a mark of [`undelivered`].
//! Nomad generates the ids of a token, so a handler generates only its name, and the response is complete after the external task.

mod access;
mod credentials;
mod migrate;
mod role;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use async_trait::async_trait;
use http::{HeaderName, Method};
use serde_json::{Map, Value};

use role::Role;

use crate::undelivered;
use coffer_sdk::FieldType::{Duration, Flag, Integer, List as Texts, Text};
use coffer_sdk::Handler::SyncHandler;
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::external::Connector;
use coffer_sdk::migrate::same_lease_data;
use coffer_sdk::toolkit::{ApiAccess, FromRequest, StoredObject};
use coffer_sdk::undo::{Exception, HistoryRows, PLAIN_ROLE, Phase, RowKind, SETTINGS, restore_settings};
use coffer_sdk::{
    Endpoint, Engine, EngineError, EngineKind, ExternalTask, Field, Fields, LeaseSpec, LeaseTtls, MountClass, PeriodicContext, Reply,
    Storage, WriteScope, open,
};
use coffer_types::Timestamp;

/// Engine type `nomad`.
pub static KIND: EngineKind = EngineKind {
    history: HISTORY,
    local: &[credentials::ACCESSORS, undelivered::ROWS],
    has_lease_rows: true,
    migrate: Some(migrate::migrate),
    migrate_lease: Some(|_, data| same_lease_data(data, "accessor_id")),
    ..EngineKind::new("nomad", MountClass::Secret, |mount| open(Nomad { connector: mount.connector }, ENDPOINTS))
};

const HISTORY: HistoryRows = &[
    ("config/access", RowKind::Object(Phase::Settings, |undo| restore_settings(undo, &["token"]))),
    (credentials::LEASE_CONFIG, SETTINGS),
    ("role/", PLAIN_ROLE),
    (credentials::ACCESSORS, RowKind::Exempt(Exception::Issued)),
    (undelivered::ROWS, RowKind::Exempt(Exception::Issued)),
];

const ADDRESS: &[Field] = &[
    Field::new("address", Text, "URL of Nomad's HTTP API: https://HOST:4646. Required."),
    Field::new("max_token_name_length", Integer, "Maximum length of names of tokens, at least 16. Names never exceed 64 characters."),
];
const LEASE: &[Field] = &[
    Field::new("ttl", Duration, "TTL of a lease. Default: the mount's."),
    Field::new("max_ttl", Duration, "Maximum TTL of a lease. Default: the mount's."),
];
const ROLE: &[Field] = &[
    Field::new("type", Text, "client, or management for all rights.").with_default("client"),
    Field::new("policies", Texts, "Policies of new tokens. Required for the type client."),
    Field::new("global", Flag, "Replicates new tokens to all regions. Default: false."),
];

static ENDPOINTS: &[Endpoint<Nomad>] = &[
    Endpoint::new("config/access", &[Read], "Reads the address of Nomad.", SyncHandler(|_, _, storage| access::read(storage)))
        .id("nomad-read-access-configuration"),
    Endpoint::new(
        "config/access",
        &[Update],
        "Sets the address of Nomad, and the token that creates others.",
        SyncHandler(|_, call, storage| access::write(call, storage)),
    )
    .fields(Fields::Typed(&[ADDRESS, ApiAccess::FIELDS]))
    .id("nomad-configure-access"),
    Endpoint::new(
        "config/access",
        &[Delete],
        "Deletes the address and the token.",
        SyncHandler(|_, _, storage| {
            ApiAccess::delete(storage);
            Ok(Reply::empty())
        }),
    )
    .id("nomad-delete-access-configuration"),
    Endpoint::new(
        "config/lease",
        &[Read],
        "Reads the TTLs of leases.",
        SyncHandler(|_, _, storage| credentials::read_lease_config(storage)),
    )
    .id("nomad-read-lease-configuration"),
    Endpoint::new(
        "config/lease",
        &[Update],
        "Sets the TTLs of leases.",
        SyncHandler(|_, call, storage| credentials::write_lease_config(call, storage)),
    )
    .fields(Fields::Typed(&[LEASE]))
    .id("nomad-configure-lease"),
    Endpoint::new(
        "config/lease",
        &[Delete],
        "Resets the TTLs of leases to the mount's.",
        SyncHandler(|_, _, storage| credentials::delete_lease_config(storage)),
    )
    .id("nomad-delete-lease-configuration"),
    Endpoint::new("role", &[List], "Lists roles.", SyncHandler(Role::list)).id("nomad-list-roles"),
    Endpoint::new("role/:name", &[Read], "Reads a role.", SyncHandler(Role::read)).id("nomad-read-role"),
    Endpoint::new("role/:name", &[Update], "Creates or updates a role.", SyncHandler(Role::write))
        .fields(Fields::Typed(&[ROLE]))
        .exists(Role::exists)
        .id("nomad-write-role"),
    Endpoint::new("role/:name", &[Delete], "Deletes a role.", SyncHandler(Role::delete)).id("nomad-delete-role"),
    Endpoint::new(
        "creds/:name",
        &[Read],
        "Creates a token for the lifetime of a lease.",
        SyncHandler(|_, call, storage| credentials::create(call, storage)),
    )
    .writes(WriteScope::Local)
    .id("nomad-generate-credentials"),
];

struct Nomad {
    connector: Arc<dyn Connector>,
}

impl Nomad {
    async fn call(&self, method: Method, path: &str, body: &Value, storage: &mut Storage<'_>) -> Result<Value, EngineError> {
        let access = ApiAccess::required(storage)?;
        access.call(self.connector.as_ref(), HeaderName::from_static("x-nomad-token"), (method, path), body).await
    }
}

#[async_trait]
impl Engine for Nomad {
    async fn run_external_task(
        &self,
        task: &ExternalTask,
        _: Timestamp,
        storage: &mut Storage<'_>,
    ) -> Result<Map<String, Value>, EngineError> {
        credentials::create_token(self, task, storage).await
    }

    fn lease_ttls(&self, _: &LeaseSpec, _: &str, storage: &mut Storage<'_>) -> Result<Option<LeaseTtls>, EngineError> {
        Ok(Some(storage.get_json(credentials::LEASE_CONFIG)?.unwrap_or_default()))
    }

    async fn revoke(&self, lease: &LeaseSpec, _: &PeriodicContext<'_>, storage: &mut Storage<'_>) -> Result<(), EngineError> {
        credentials::revoke(self, lease, storage).await
    }
}
