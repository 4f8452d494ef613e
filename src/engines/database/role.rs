//! `roles/:name`: how dynamic users are created.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::statement;
use super::static_role::StaticRole;
use coffer_sdk::toolkit::{FromRequest, StoredObject};
use coffer_sdk::{Call, EngineError, FieldData, Storage};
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

/// Rejects unsupported types of credentials.
fn check_credential_type(data: &FieldData) -> Result<(), EngineError> {
    match data.text("credential_type")?.as_deref() {
        None | Some("" | "password") => {}
        Some(known @ ("rsa_private_key" | "client_certificate")) => {
            return Err(EngineError::invalid(format!(
                "credential_type {known:?} is not supported: no database plugin of Coffer can use it, only password"
            )));
        }
        Some(other) => return Err(EngineError::invalid(format!("invalid credential_type {other:?}"))),
    }
    Ok(())
}

/// Settings of a role's passwords.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct CredentialConfig {
    /// Empty: that of the connection.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(super) password_policy: String,
}

impl CredentialConfig {
    pub(super) fn update(&mut self, data: &FieldData) -> Result<(), EngineError> {
        check_credential_type(data)?;
        let Some(mut config) = data.text_map("credential_config")? else { return Ok(()) };
        self.password_policy = config.remove("password_policy").unwrap_or_default();
        match config.into_iter().find(|(_, value)| !value.is_empty()) {
            None => Ok(()),
            Some((key, _)) => Err(EngineError::invalid(format!("credential_config validation failed: passwords have no setting {key}"))),
        }
    }
}

impl StoredObject for Role {
    const PREFIX: &'static str = "role/";

    fn to_response_data(&self) -> Map<String, Value> {
        let mut data = fields_of(self);
        data.insert("credential_type".to_owned(), "password".into());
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
