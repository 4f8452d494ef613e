//! Secrets engine `rabbitmq`: users of RabbitMQ, created on demand and removed with their lease.
//!
//! Rows of a mount: `config/connection`, `config/lease` and `roles/NAME`. All are shared. A secondary creates users for its own leases.
//! A handler generates the user's name and password. An external task creates the user once they are stored.

mod api;
mod connection;
mod credentials;
mod migrate;
mod role;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use async_trait::async_trait;
use serde_json::{Map, Value};

use api::Api;
use connection::ConnectionConfig;
use role::Role;

use coffer_sdk::FieldType::{Duration, Flag, Text};
use coffer_sdk::Handler::{AsyncHandler, SyncHandler};
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::external::Connector;
use coffer_sdk::migrate::same_lease_data;
use coffer_sdk::toolkit::{FromRequest, StoredObject};
use coffer_sdk::undo::{HistoryRows, PLAIN_ROLE, Phase, RowKind, SETTINGS, restore_settings};
use coffer_sdk::{
    Endpoint, Engine, EngineError, EngineKind, ExternalTask, Field, Fields, LeaseSpec, LeaseTtls, MountClass, PeriodicContext, Storage,
    WriteScope, open,
};
use coffer_types::Timestamp;

/// Engine type `rabbitmq`.
pub static KIND: EngineKind = EngineKind {
    history: HISTORY,
    migrate: Some(migrate::migrate),
    migrate_lease: Some(|_, data| same_lease_data(data, "username")),
    ..EngineKind::new("rabbitmq", MountClass::Secret, |mount| open(RabbitMq { connector: mount.connector.clone() }, ENDPOINTS))
};

const HISTORY: HistoryRows = &[
    ("config/connection", RowKind::Object(Phase::Settings, |undo| restore_settings(undo, &["password"]))),
    (credentials::LEASE_CONFIG, SETTINGS),
    ("roles/", PLAIN_ROLE),
];

const OF_CONNECTION: Fields = Fields::Typed(&[&[
    Field::new("connection_uri", Text, "URL of the management API: http://HOST:15672. Required."),
    Field::new("username", Text, "Administrator that creates the users. Required."),
    Field::new("password", Text, "Password of the administrator. Never returned. Required."),
    Field::new("verify_connection", Flag, "Logs in before the connection is stored.").with_default("true"),
    Field::new("password_policy", Text, "Password policy for new passwords. Default: 36 letters and digits."),
    Field::new("username_template", Text, "Template for names of new users. Default: the display name and a UUID."),
]]);
const OF_LEASE: Fields = Fields::Typed(&[&[
    Field::new("ttl", Duration, "TTL of a lease. Default: the mount's."),
    Field::new("max_ttl", Duration, "Maximum TTL of a lease. Default: the mount's."),
]]);
const OF_ROLE: Fields = Fields::Typed(&[&[
    Field::new("tags", Text, "Tags of new users, separated by commas."),
    Field::new("vhosts", Text, r#"Permissions in each virtual host, as JSON: {"/": {"configure": "", "write": ".*", "read": ".*"}}."#),
    Field::new(
        "vhost_topics",
        Text,
        r#"Permissions for topics of exchanges, as JSON: {"/": {"amq.topic": {"write": ".*", "read": ".*"}}}."#,
    ),
]]);

static ENDPOINTS: &[Endpoint<RabbitMq>] = &[
    Endpoint::new(
        "config/connection",
        &[Update],
        "Sets the address of RabbitMQ and its administrator.",
        AsyncHandler(|engine, call, storage| Box::pin(connection::write(engine, call, storage))),
    )
    .fields(OF_CONNECTION)
    .id("rabbit-mq-configure-connection"),
    Endpoint::new(
        "config/lease",
        &[Read],
        "Reads the TTLs of leases.",
        SyncHandler(|_, _, storage| credentials::read_lease_config(storage)),
    )
    .id("rabbit-mq-read-lease-configuration"),
    Endpoint::new(
        "config/lease",
        &[Update],
        "Sets the TTLs of leases.",
        SyncHandler(|_, call, storage| credentials::write_lease_config(call, storage)),
    )
    .fields(OF_LEASE)
    .id("rabbit-mq-configure-lease"),
    Endpoint::new("roles", &[List], "Lists roles.", SyncHandler(Role::list)).id("rabbit-mq-list-roles"),
    Endpoint::new("roles/:name", &[Read], "Reads a role.", SyncHandler(Role::read)).id("rabbit-mq-read-role"),
    Endpoint::new("roles/:name", &[Update], "Creates or replaces a role.", SyncHandler(Role::write))
        .fields(OF_ROLE)
        .id("rabbit-mq-write-role"),
    Endpoint::new("roles/:name", &[Delete], "Deletes a role.", SyncHandler(Role::delete)).id("rabbit-mq-delete-role"),
    Endpoint::new(
        "creds/:name",
        &[Read],
        "Creates a user for the lifetime of a lease.",
        SyncHandler(|_, call, storage| credentials::create(call, storage)),
    )
    .writes(WriteScope::Local)
    .id("rabbit-mq-request-credentials"),
];

struct RabbitMq {
    connector: Arc<dyn Connector>,
}

impl RabbitMq {
    fn api<'a>(&'a self, connection: &'a ConnectionConfig) -> Api<'a> {
        Api { connector: self.connector.as_ref(), connection }
    }
}

#[async_trait]
impl Engine for RabbitMq {
    async fn run_external_task(
        &self,
        intent: &ExternalTask,
        _: Timestamp,
        storage: &mut Storage<'_>,
    ) -> Result<Map<String, Value>, EngineError> {
        credentials::create_user(self, intent, storage).await.map(|()| Map::new())
    }

    fn lease_ttls(&self, _: &LeaseSpec, _: &str, storage: &mut Storage<'_>) -> Result<Option<LeaseTtls>, EngineError> {
        Ok(Some(storage.get_json(credentials::LEASE_CONFIG)?.unwrap_or_default()))
    }

    async fn revoke(&self, lease: &LeaseSpec, _: &PeriodicContext<'_>, storage: &mut Storage<'_>) -> Result<(), EngineError> {
        credentials::revoke(self, lease, storage).await
    }
}
