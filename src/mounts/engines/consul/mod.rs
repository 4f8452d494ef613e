//! Secrets engine `consul`: ACL tokens of Consul, created on demand and deleted with their lease.
//!
//! Rows of a mount: `config/access` and `roles/NAME`. Both are shared. Each cluster creates tokens for its own leases, and
//! marks them in local rows ([`undelivered`]).
//! A handler generates both ids of the token. An external task creates the token once they are stored.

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

use crate::lease_role;
use crate::undelivered;
use coffer_sdk::FieldType::{Duration, Flag, List as Texts, Text};
use coffer_sdk::Handler::SyncHandler;
use coffer_sdk::Operation::{Delete, List, Read, Update};
use coffer_sdk::external::Connector;
use coffer_sdk::toolkit::{ApiAccess, FromRequest, StoredObject};
use coffer_sdk::undo::{Exception, HistoryRows, PLAIN_ROLE, Phase, RowKind, restore_settings};
use coffer_sdk::{
    Endpoint, Engine, EngineError, EngineKind, ExternalTask, Field, Fields, LeaseSpec, LeaseTtls, MountClass, PeriodicContext, Storage,
    WriteScope, open,
};
use coffer_types::Timestamp;

/// Engine type `consul`.
pub static KIND: EngineKind = EngineKind {
    history: HISTORY,
    local: &[undelivered::ROWS],
    has_lease_rows: true,
    migrate: Some(migrate::migrate),
    migrate_lease: Some(migrate::migrate_lease),
    ..EngineKind::new("consul", MountClass::Secret, |mount| open(Consul { connector: mount.connector }, ENDPOINTS))
};

const HISTORY: HistoryRows = &[
    ("config/access", RowKind::Object(Phase::Settings, |undo| restore_settings(undo, &["token"]))),
    ("roles/", PLAIN_ROLE),
    (undelivered::ROWS, RowKind::Exempt(Exception::Issued)),
];

const ADDRESS: &[Field] = &[
    Field::new("address", Text, "Address of Consul's HTTP API: HOST:8500. Required."),
    Field::new("scheme", Text, "http or https.").with_default("http"),
];
const ROLE: &[Field] = &[
    Field::new("consul_policies", Texts, "Policies of new tokens."),
    Field::new("policies", Texts, "Former name of consul_policies."),
    Field::new("consul_roles", Texts, "Consul's roles of new tokens."),
    Field::new("service_identities", Texts, "Services whose rights new tokens get: a list of NAME or NAME:DATACENTER,DATACENTER."),
    Field::new("node_identities", Texts, "Nodes whose rights new tokens get: a list of NAME:DATACENTER."),
    Field::new("consul_namespace", Text, "Namespace of new tokens, in Consul Enterprise."),
    Field::new("partition", Text, "Admin partition of new tokens, in Consul Enterprise."),
    Field::new("lease", Duration, "Former name of ttl."),
    Field::new("local", Flag, "Limits new tokens to Consul's datacenter. Default: false."),
    Field::new("ttl", Duration, "TTL of a lease. Default: the mount's."),
    Field::new("max_ttl", Duration, "Maximum TTL of a lease. Default: the mount's."),
    Field::new("token_type", Text, "Only client is supported.").with_default("client"),
    Field::new("policy", Text, "Rules of Consul before 1.4. Not supported."),
];

static ENDPOINTS: &[Endpoint<Consul>] = &[
    Endpoint::new("config/access", &[Read], "Reads the address of Consul.", SyncHandler(|_, _, storage| access::read(storage)))
        .id("consul-read-access-configuration"),
    Endpoint::new(
        "config/access",
        &[Update],
        "Sets the address of Consul, and the token that creates others. Without a token, bootstraps Consul's ACLs.",
        SyncHandler(|_, call, storage| access::write(call, storage)),
    )
    .fields(Fields::Typed(&[ADDRESS, ApiAccess::FIELDS]))
    .id("consul-configure-access"),
    Endpoint::new("roles", &[List], "Lists roles.", SyncHandler(Role::list)).id("consul-list-roles"),
    Endpoint::new("roles/:name", &[Read], "Reads a role.", SyncHandler(Role::read)).id("consul-read-role"),
    Endpoint::new("roles/:name", &[Update], "Creates or replaces a role.", SyncHandler(Role::write))
        .fields(Fields::Typed(&[ROLE]))
        .id("consul-write-role"),
    Endpoint::new("roles/:name", &[Delete], "Deletes a role.", SyncHandler(Role::delete)).id("consul-delete-role"),
    Endpoint::new(
        "creds/:role",
        &[Read],
        "Creates a token for the lifetime of a lease.",
        SyncHandler(|_, call, storage| credentials::create(call, storage)),
    )
    .writes(WriteScope::Local)
    .id("consul-generate-credentials"),
];

struct Consul {
    connector: Arc<dyn Connector>,
}

impl Consul {
    async fn call(&self, method: Method, path: &str, body: &Value, storage: &mut Storage<'_>) -> Result<Value, EngineError> {
        self.call_with(&ApiAccess::required(storage)?, method, path, body).await
    }

    async fn call_with(&self, access: &ApiAccess, method: Method, path: &str, body: &Value) -> Result<Value, EngineError> {
        access.call(self.connector.as_ref(), HeaderName::from_static("x-consul-token"), (method, path), body).await
    }
}

#[async_trait]
impl Engine for Consul {
    async fn run_external_task(
        &self,
        task: &ExternalTask,
        _: Timestamp,
        storage: &mut Storage<'_>,
    ) -> Result<Map<String, Value>, EngineError> {
        if task.0.contains_key("access") {
            task.parse::<access::Bootstrap>()?.run(self, storage).await?;
        } else {
            credentials::create_token(self, task, storage).await?;
        }
        Ok(Map::new())
    }

    fn lease_ttls(&self, _: &LeaseSpec, path: &str, storage: &mut Storage<'_>) -> Result<Option<LeaseTtls>, EngineError> {
        let role: Role = lease_role::load(storage, path.trim_start_matches("creds/"))?;
        Ok(Some(LeaseTtls { ttl: role.ttl, max_ttl: role.max_ttl }))
    }

    async fn revoke(&self, lease: &LeaseSpec, _: &PeriodicContext<'_>, storage: &mut Storage<'_>) -> Result<(), EngineError> {
        credentials::revoke(self, lease, storage).await
    }
}
