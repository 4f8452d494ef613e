//! Secrets engine `kubernetes`: tokens of service accounts, and service accounts for leases.
//!
//! Rows of a mount: `config` and `role/NAME`. All are shared. Each cluster creates tokens for its own leases.
//!
//! Not here: logins of service accounts (`auth::kubernetes`).

mod api;
mod config;
mod credentials;
mod endpoints;
mod migrate;
mod naming;
mod objects;
mod role;
#[cfg(test)]
mod tests;

use async_trait::async_trait;
use serde_json::{Map, Value};

use api::Api;
use config::Config;
use objects::{CreatedObjects, ObjectSpec};

use coffer_sdk::toolkit::{name_in_path, roles_api_path};
use coffer_sdk::undo::{HistoryRows, PLAIN_ROLE, Phase, RowKind, restore_settings};
use coffer_sdk::{Call, Engine, EngineError, EngineKind, ExternalTask, LeaseSpec, Mount, MountClass, PeriodicContext, Storage, open};
use coffer_types::Timestamp;

/// Engine type `kubernetes`.
pub static KIND: EngineKind = EngineKind {
    history: HISTORY,
    api_path: roles_api_path,
    migrate: Some(migrate::migrate),
    migrate_lease: Some(migrate::migrate_lease),
    ..EngineKind::new("kubernetes", MountClass::Secret, |mount| open(Kubernetes { mount }, endpoints::ENDPOINTS))
};

const HISTORY: HistoryRows =
    &[("config", RowKind::Object(Phase::Settings, |undo| restore_settings(undo, &["jwt"]))), ("role/", PLAIN_ROLE)];

struct Kubernetes {
    mount: Mount,
}

#[async_trait]
impl Engine for Kubernetes {
    fn has_case_insensitive_names(&self) -> bool {
        true
    }

    /// Creates the service account of a lease.
    async fn run_external_task(
        &self,
        intent: &ExternalTask,
        _: Timestamp,
        storage: &mut Storage<'_>,
    ) -> Result<Map<String, Value>, EngineError> {
        let objects: ObjectSpec = intent.parse()?;
        objects.ensure(&Api { config: &Config::load(storage)?, mount: &self.mount }).await
    }

    async fn revoke(&self, lease: &LeaseSpec, _: &PeriodicContext<'_>, storage: &mut Storage<'_>) -> Result<(), EngineError> {
        // Tokens of an existing account expire by themselves.
        if lease.internal.is_empty() {
            return Ok(());
        }
        let created: CreatedObjects = lease.parse_internal()?;
        created.remove(&Api { config: &Config::load(storage)?, mount: &self.mount }).await
    }
}

/// Reads the name in the request's path, in lower case.
fn name(call: &Call<'_>) -> Result<String, EngineError> {
    name_in_path(call, "name").map(str::to_lowercase)
}
