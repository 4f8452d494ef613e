//! Roles: which certificates and one-time passwords may be issued. Stored roles have the fields of the API.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::otp;
use coffer_sdk::toolkit::name_in_path;
use coffer_sdk::{Call, EngineError, FieldData, Reply, Storage};
use coffer_types::Cidr;

/// Prefix of the rows of roles.
pub(super) const ROLES: &str = "role/";

/// A role.
#[derive(Serialize, Deserialize)]
#[serde(tag = "key_type", rename_all = "lowercase")]
pub(super) enum Role {
    Ca(Box<CaRole>),
    Otp(OtpRole),
}

/// A role for certificates. Lists are texts with commas, as in Vault; durations are in seconds.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct CaRole {
    pub(super) allow_user_certificates: bool,
    pub(super) allow_host_certificates: bool,
    pub(super) allowed_users: String,
    pub(super) allowed_users_template: bool,
    pub(super) default_user: String,
    pub(super) default_user_template: bool,
    pub(super) allowed_domains: String,
    pub(super) allowed_domains_template: bool,
    pub(super) allow_bare_domains: bool,
    pub(super) allow_subdomains: bool,
    pub(super) allow_empty_principals: bool,
    pub(super) allowed_critical_options: String,
    pub(super) allowed_extensions: String,
    pub(super) default_critical_options: BTreeMap<String, String>,
    pub(super) default_extensions: BTreeMap<String, String>,
    pub(super) default_extensions_template: bool,
    pub(super) allow_user_key_ids: bool,
    pub(super) key_id_format: String,
    /// Types of keys with their lengths in bits; empty for all.
    pub(super) allowed_user_key_lengths: BTreeMap<String, Vec<u32>>,
    pub(super) algorithm_signer: String,
    pub(super) not_before_duration: u64,
    pub(super) ttl: u64,
    pub(super) max_ttl: u64,
}

/// A role for one-time passwords.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct OtpRole {
    pub(super) default_user: String,
    pub(super) allowed_users: String,
    pub(super) cidr_list: String,
    pub(super) exclude_cidr_list: String,
    pub(super) port: u16,
}

impl Role {
    /// Returns the role `name`; `None` if there is none.
    pub(super) fn load(storage: &mut Storage<'_>, name: &str) -> Result<Option<Self>, EngineError> {
        Ok(storage.get_json(&[ROLES, name].concat())?)
    }

    fn key_type(&self) -> &'static str {
        if matches!(self, Self::Ca(_)) { "ca" } else { "otp" }
    }
}

/// Splits a list that is separated by commas.
pub(super) fn parts(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|part| !part.is_empty())
}

fn text(data: &FieldData, field: &str) -> Result<String, EngineError> {
    Ok(data.text(field)?.unwrap_or_default())
}

/// `POST roles/:role`: fields that are left out get their defaults.
pub(super) fn write(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let (name, data) = (name_in_path(call, "role")?, call.data());
    let role = match text(data, "key_type")?.to_lowercase().as_str() {
        "" => return Err(EngineError::invalid("missing key type")),
        "ca" => Role::Ca(Box::new(ca_role(data)?)),
        "otp" => Role::Otp(otp_role(data)?),
        "dynamic" => return Err(EngineError::invalid("dynamic key type roles are no longer supported")),
        _ => return Err(EngineError::invalid("invalid key type")),
    };
    storage.put_json(&[ROLES, name].concat(), &role);
    Ok(Reply::empty())
}

fn ca_role(data: &FieldData) -> Result<CaRole, EngineError> {
    let flag = |field| data.flag(field).map(Option::unwrap_or_default);
    let secs = |field| data.ttl(field).map(|ttl| ttl.map(|ttl| ttl.0));
    let map = |field| data.text_map(field).map(Option::unwrap_or_default);
    let algorithm_signer = match text(data, "algorithm_signer")? {
        none if none.is_empty() => "default".to_owned(),
        known if ["default", "ssh-rsa", "rsa-sha2-256", "rsa-sha2-512"].contains(&known.as_str()) => known,
        other => return Err(EngineError::Invalid(format!("unknown algorithm signer {other:?}"))),
    };
    let role = CaRole {
        allow_user_certificates: flag("allow_user_certificates")?,
        allow_host_certificates: flag("allow_host_certificates")?,
        allowed_users: text(data, "allowed_users")?,
        allowed_users_template: flag("allowed_users_template")?,
        default_user: text(data, "default_user")?,
        default_user_template: flag("default_user_template")?,
        allowed_domains: text(data, "allowed_domains")?,
        allowed_domains_template: flag("allowed_domains_template")?,
        allow_bare_domains: flag("allow_bare_domains")?,
        allow_subdomains: flag("allow_subdomains")?,
        allow_empty_principals: flag("allow_empty_principals")?,
        allowed_critical_options: text(data, "allowed_critical_options")?,
        allowed_extensions: text(data, "allowed_extensions")?,
        default_critical_options: map("default_critical_options")?,
        default_extensions: map("default_extensions")?,
        default_extensions_template: flag("default_extensions_template")?,
        allow_user_key_ids: flag("allow_user_key_ids")?,
        key_id_format: text(data, "key_id_format")?,
        allowed_user_key_lengths: lengths(data)?,
        algorithm_signer,
        not_before_duration: secs("not_before_duration")?.unwrap_or(30),
        ttl: secs("ttl")?.unwrap_or(0),
        max_ttl: secs("max_ttl")?.unwrap_or(0),
    };
    if !role.allow_user_certificates && !role.allow_host_certificates {
        return Err(EngineError::invalid("Either 'allow_user_certificates' or 'allow_host_certificates' must be set to 'true'"));
    }
    if role.max_ttl > 0 && role.ttl > role.max_ttl {
        return Err(EngineError::invalid("\"ttl\" value must be less than \"max_ttl\" when both are specified"));
    }
    Ok(role)
}

/// Parses types of keys, each with one length or a list of them.
fn lengths(data: &FieldData) -> Result<BTreeMap<String, Vec<u32>>, EngineError> {
    let failure = || EngineError::invalid("error processing allowed_user_key_lengths: it must be an object of numbers or lists of numbers");
    let number = |value: &Value| match value {
        Value::Number(number) => number.as_u64().and_then(|number| u32::try_from(number).ok()),
        Value::String(text) => text.trim().parse().ok(),
        _ => None,
    };
    let of_kind = |(kind, value): (&String, &Value)| {
        let numbers = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
        Some((kind.clone(), numbers.iter().map(number).collect::<Option<_>>()?))
    };
    match data.get("allowed_user_key_lengths") {
        None => Ok(BTreeMap::new()),
        Some(Value::Object(map)) => map.iter().map(of_kind).collect::<Option<_>>().ok_or_else(failure),
        Some(_) => Err(failure()),
    }
}

fn otp_role(data: &FieldData) -> Result<OtpRole, EngineError> {
    let networks = |field| {
        let list = text(data, field)?;
        let failure = parts(&list).find(|part| part.parse::<Cidr>().is_err());
        let error = failure.map(|part| format!("failed to validate {field}: {part:?} is not an address or a CIDR block"));
        error.map_or(Ok(list), |error| Err(EngineError::Invalid(error)))
    };
    let port = match data.integer("port")?.unwrap_or(0) {
        0 => 22,
        port => u16::try_from(port).map_err(|_| EngineError::invalid("port must be a number from 1 to 65535"))?,
    };
    let role = OtpRole {
        default_user: text(data, "default_user")?,
        allowed_users: text(data, "allowed_users")?,
        cidr_list: networks("cidr_list")?,
        exclude_cidr_list: networks("exclude_cidr_list")?,
        port,
    };
    if role.default_user.is_empty() { Err(EngineError::invalid("missing default user")) } else { Ok(role) }
}

/// `GET roles/:role`.
pub(super) fn read(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let role = Role::load(storage, name_in_path(call, "role")?)?;
    Ok(role.map_or_else(Reply::not_found, |role| Reply::json(json!(role))))
}

/// `LIST roles`, with their types.
pub(super) fn list(storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let keys = storage.list_all(ROLES)?;
    let mut info = Map::new();
    for name in &keys {
        if let Some(role) = Role::load(storage, name)? {
            info.insert(name.clone(), json!({ "key_type": role.key_type() }));
        }
    }
    Ok(if keys.is_empty() { Reply::not_found() } else { Reply::json(json!({ "keys": keys, "key_info": info })) })
}

/// `DELETE roles/:role`.
pub(super) fn delete(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let name = name_in_path(call, "role")?;
    storage.delete(&[ROLES, name].concat());
    otp::leave_zero_address(storage, name)?;
    Ok(Reply::empty())
}
