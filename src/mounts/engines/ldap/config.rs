//! `config`: address of the directory, and the account that Coffer logs in with.

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{fields, password};
use coffer_sdk::external::ldap::{self, is_attribute};
use coffer_sdk::toolkit::with_fields;
use coffer_sdk::{Call, EngineError, Field, FieldData, Reply, Storage};
use coffer_types::{Timestamp, fields_of};

/// Row of the configuration.
pub(super) const ROW: &str = "config";

/// Fields that are never returned.
const SECRETS: [&str; 2] = ["bindpass", "client_tls_key"];

/// Stored configuration.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Config {
    #[serde(flatten)]
    pub(super) servers: ldap::LdapConfig,
    pub(super) binddn: String,
    pub(super) bindpass: String,
    pub(super) userdn: String,
    pub(super) userattr: String,
    pub(super) upndomain: String,
    schema: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    credential_type: String,
    /// Password policy for new passwords. Empty: the engine's default.
    pub(super) password_policy: String,
    pub(super) skip_static_role_import_rotation: bool,
    /// Next `bindpass` while a rotation is running. Until it ends, either may be valid.
    pub(super) next_bindpass: Option<String>,
    /// Last rotation of `bindpass`, in seconds since the epoch. Zero: never.
    pub(super) rotated: u64,
    /// Only returned, like the next one.
    anonymous_group_search: bool,
    case_sensitive_names: bool,
}

/// Kind of the directory's passwords, which decides their attribute and format.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PasswordKind {
    OpenLdap,
    ActiveDirectory,
    RacfPassword,
    RacfPhrase,
}

fn declared() -> impl Iterator<Item = &'static Field> {
    ldap::FIELDS.iter().chain(fields::CONFIG)
}

impl Config {
    /// Returns the configuration with the fields of a request.
    fn updated(&self, data: &FieldData) -> Result<Self, EngineError> {
        let mut config = with_fields(self, declared(), data)?;
        if config.userattr.is_empty() {
            config.userattr = match config.password_kind() {
                PasswordKind::OpenLdap => "cn",
                PasswordKind::ActiveDirectory => "userPrincipalName",
                PasswordKind::RacfPassword | PasswordKind::RacfPhrase => "racfid",
            }
            .to_owned();
        }
        Ok(config)
    }

    /// Returns the defaults with the fields of a request.
    fn first(data: &FieldData) -> Result<Self, EngineError> {
        let mut all: FieldData = FieldData(declared().map(|field| (field.name.to_owned(), field.default.into())).collect());
        all.0.extend(data.0.clone().into_iter().filter(|(_, value)| !value.is_null()));
        Self::default().updated(&all)
    }

    fn check(&self) -> Result<(), String> {
        self.servers.check()?;
        if !["openldap", "ad", "racf"].contains(&self.schema.as_str()) {
            return Err(format!("the configured schema {:?} is not valid: it must be openldap, ad or racf", self.schema));
        }
        if !["", "password"].contains(&self.credential_type.as_str()) && self.password_kind() != PasswordKind::RacfPhrase {
            return Err("credential_type must be password, or phrase with schema=racf".to_owned());
        }
        if !is_attribute(&self.userattr) {
            return Err(format!("userattr must be the name of an attribute, not {:?}", self.userattr));
        }
        Ok(())
    }

    pub(super) fn password_kind(&self) -> PasswordKind {
        match (self.schema.as_str(), self.credential_type.as_str()) {
            ("ad", _) => PasswordKind::ActiveDirectory,
            ("racf", "phrase") => PasswordKind::RacfPhrase,
            ("racf", _) => PasswordKind::RacfPassword,
            _ => PasswordKind::OpenLdap,
        }
    }

    /// Returns the name that Coffer logs in with.
    pub(super) fn login_name(&self) -> String {
        if self.upndomain.is_empty() { self.binddn.clone() } else { format!("{}@{}", self.binddn, self.upndomain) }
    }
}

/// Loads the configuration.
///
/// # Errors
/// If there is none.
pub(super) fn required(storage: &mut Storage<'_>) -> Result<Config, EngineError> {
    storage.get_json(ROW)?.ok_or_else(|| EngineError::invalid("missing LDAP configuration: write the directory's url to config"))
}

/// `POST config`. Omitted fields keep their values. Does not connect: the directory may not exist yet.
pub(super) fn write(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let data = call.data();
    let existing = storage.get_json::<Config>(ROW)?;
    let stored_password = existing.as_ref().map(|existing| existing.bindpass.clone());
    let mut config = match existing {
        Some(before) => before.updated(data)?,
        None => Config::first(data)?,
    };
    config.check().map_err(EngineError::Invalid)?;
    if data.get("password_policy").is_some() {
        password::generate(call.mount, &config)?;
    }
    // A write that repeats the stored password keeps the next one, which the directory may already have.
    if stored_password.as_ref() != Some(&config.bindpass) {
        config.next_bindpass = None;
    }
    storage.put_json(ROW, &config);
    Ok(Reply::empty())
}

/// `GET config`, without secrets.
pub(super) fn read(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let Some(config) = storage.get_json::<Config>(ROW)? else { return Ok(Reply::not_found()) };
    let mut output = fields_of(&config);
    output.retain(|name, _| !SECRETS.contains(&name.as_str()) && declared().any(|field| field.name == name));
    if config.rotated > 0 {
        output.insert("last_bind_password_rotation".to_owned(), json!(Timestamp::from_secs(config.rotated).rfc3339()));
    }
    Ok(Reply::data(output))
}

/// `DELETE config`. Accounts keep their passwords.
pub(super) fn delete(storage: &mut Storage<'_>) -> Reply {
    storage.delete(ROW);
    Reply::empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_declared_field_is_stored() {
        let first = Config::first(&FieldData::default()).unwrap();
        first.check().unwrap();
        let stored = fields_of(&first);
        assert!(declared().all(|field| stored.contains_key(field.name)));
        assert_eq!((&stored["userattr"], &stored["request_timeout"]), (&json!("cn"), &json!(90)));
    }
}
