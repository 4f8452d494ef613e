//! `roles/:name`: how dynamic users are created.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::credential_config::CredentialConfig;
use super::statement;
use super::static_role::StaticRole;
use coffer_sdk::toolkit::{FromRequest, StoredObject};
use coffer_sdk::{Call, EngineError, Storage};
use coffer_types::fields_of;

/// Stored role.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Role {
    pub(super) db_name: String,
    pub(super) creation_statements: Vec<String>,
    pub(super) revocation_statements: Vec<String>,
    pub(super) rollback_statements: Vec<String>,
    pub(super) renew_statements: Vec<String>,
    /// In seconds. Zero: the mount's.
    pub(super) default_ttl: u64,
    /// In seconds. Zero: the mount's.
    pub(super) max_ttl: u64,
    pub(super) credential_config: CredentialConfig,
}

impl StoredObject for Role {
    const PREFIX: &'static str = "role/";

    fn to_response_data(&self) -> Map<String, Value> {
        let mut data = fields_of(self);
        data.extend(self.credential_config.to_response_data());
        data
    }
}

impl FromRequest for Role {
    /// Omitted fields keep their values.
    fn from_request(existing: Option<Self>, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Self, EngineError> {
        let data = call.data();
        let mut role = existing.unwrap_or_default();
        if let Some(db_name) = data.text("db_name")? {
            role.db_name = db_name;
        }
        if role.db_name.is_empty() {
            return Err(EngineError::invalid("database name is required"));
        }
        if storage.exists(&StaticRole::row(&Self::name(call)?))? {
            return Err(EngineError::invalid("Role and Static Role names must be unique"));
        }
        role.credential_config.update(data)?;
        for (field, statements) in [
            ("creation_statements", &mut role.creation_statements),
            ("revocation_statements", &mut role.revocation_statements),
            ("rollback_statements", &mut role.rollback_statements),
            ("renew_statements", &mut role.renew_statements),
        ] {
            if let Some(sent) = statement::read(data, field)? {
                *statements = sent;
            }
        }
        if let Some(ttl) = data.ttl("default_ttl")? {
            role.default_ttl = ttl.0;
        }
        if let Some(ttl) = data.ttl("max_ttl")? {
            role.max_ttl = ttl.0;
        }
        Ok(role)
    }
}
