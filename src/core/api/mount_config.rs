//! Mount configuration: the request fields for enabling and tuning a mount.
//!
//! Absent fields leave the configuration unchanged. Unknown fields are ignored, as clients expect.

use serde_json::Value;

use super::deletion_protection;
use crate::access::oidc::key_store;
use crate::access::oidc::rows::DEFAULT;
use crate::mounts::{MountConfig, MountEntry, SystemTtls};
use coffer_barrier::Txn;
use coffer_sdk::{EngineError, Field, FieldData, FieldType, Fields, MountClass};
use coffer_types::NamespaceId;

const DESCRIPTION: Field = Field::new("description", FieldType::Text, "Description of the mount.");
const OPTIONS: Field = Field::new("options", FieldType::Map, "Options of the engine type, such as version.");
/// Settings that are refused, at the top level and in `config`.
const REFUSED: &[Field] =
    &[Field::refused("override_pinned_version", FieldType::Flag, "Not supported: a pin applies to all mounts of its plugin.")];

const CREATION: &[Field] = &[
    DESCRIPTION,
    OPTIONS,
    deletion_protection::FIELD,
    Field::new(MountConfig::IDENTITY_TOKEN_KEY, FieldType::Text, "Key at identity/oidc/key that signs for workload identity federation.")
        .with_default("default"),
    Field::new("plugin_version", FieldType::Text, "Version of an external plugin. A change takes effect at the next reload."),
    Field::new("type", FieldType::Text, "Type of the engine, such as kv or userpass. Required when the mount is enabled."),
    Field::new("local", FieldType::Flag, "Whether the mount belongs to this cluster only. Other mounts are replicated to secondaries.")
        .with_default("false"),
    Field::new("seal_wrap", FieldType::Flag, "Stored without effect, as in community Vault: the barrier encrypts all values.")
        .with_default("false"),
    Field::new("external_entropy_access", FieldType::Flag, "Stored without effect, as in community Vault.").with_default("false"),
];

/// Fields for enabling a mount.
pub const ENABLE: Fields = Fields::Open(&[
    REFUSED,
    CREATION,
    &[
        Field::new("config", FieldType::Json, "Object with settings that can be tuned later, such as default_lease_ttl."),
        Field::new("plugin_name", FieldType::Text, "Type of the engine. Required if type is plugin."),
    ],
]);

/// Fields for tuning a mount. Clients may also send the fields that the mount was enabled with.
pub const TUNE: Fields = Fields::Open(&[
    REFUSED,
    CREATION,
    &[
        Field::new("default_lease_ttl", FieldType::Duration, "Default TTL of leases and tokens; 0 or system for the system's default."),
        Field::new("max_lease_ttl", FieldType::Duration, "Maximum TTL of leases and tokens; 0 or system for the system's maximum."),
        Field::new(
            "force_no_cache",
            FieldType::Flag,
            "Asks an external plugin to cache nothing. Caches of built-in engines are never outdated.",
        ),
        Field::new(
            "listing_visibility",
            FieldType::Text,
            "unauth lists the mount for clients without a token, such as the login page; hidden does not.",
        ),
        Field::new(
            "token_type",
            FieldType::Text,
            "Type of tokens that an auth method issues: default-service, default-batch, service or batch.",
        ),
        Field::new(
            "user_lockout_config",
            FieldType::Json,
            "Object with lockout_threshold, lockout_duration, lockout_counter_reset_duration and lockout_disable, for auth methods.",
        ),
        Field::new("audit_non_hmac_request_keys", FieldType::List, "Request fields whose values audit records contain in plain text."),
        Field::new("audit_non_hmac_response_keys", FieldType::List, "Response fields whose values audit records contain in plain text."),
        Field::new("passthrough_request_headers", FieldType::List, "Request headers that are passed to the engine."),
        Field::new("allowed_response_headers", FieldType::List, "Response headers that the engine may set."),
        Field::new(MountConfig::TRIM_SLASHES, FieldType::Flag, "Whether the path of a write may end in a slash, which is then removed."),
        Field::new("allowed_managed_keys", FieldType::List, "Names of the managed keys that the engine may use."),
        Field::new("delegated_auth_accessors", FieldType::List, "Auth mounts that the engine may delegate logins to. None delegates."),
    ],
]);

/// Settings that are lists of names.
const LISTS: [&str; 6] = [
    "audit_non_hmac_request_keys",
    "audit_non_hmac_response_keys",
    "passthrough_request_headers",
    "allowed_response_headers",
    "allowed_managed_keys",
    "delegated_auth_accessors",
];

/// Returns the fields of `name`, an object within `data`; none if it is absent.
pub fn section(data: &FieldData, name: &str) -> Result<FieldData, EngineError> {
    match data.get(name) {
        None => Ok(FieldData::default()),
        Some(Value::Object(map)) => Ok(FieldData(map.clone())),
        Some(_) => Err(EngineError::invalid(format!("Field validation failed: {name} must be a map"))),
    }
}

/// Applies the fields of `sent` to the configuration of `row`. `is_lockable`: users of this type can be locked out.
///
/// # Errors
/// For the first invalid field, with Vault's text.
pub fn change(row: &mut MountEntry, class: MountClass, is_lockable: bool, sent: &FieldData) -> Result<(), EngineError> {
    Fields::Open(&[REFUSED]).check(sent)?;
    let config = &mut row.config;
    if let Some(ttl) = lease_ttl(sent, "default_lease_ttl", "default")? {
        config.default_lease_ttl = ttl;
    }
    if let Some(ttl) = lease_ttl(sent, "max_lease_ttl", "max")? {
        config.max_lease_ttl = ttl;
    }
    if let Some(flag) = sent.flag("force_no_cache")? {
        config.force_no_cache = flag;
    }
    if let Some(flag) = sent.flag(MountConfig::TRIM_SLASHES)? {
        config.set_flag(MountConfig::TRIM_SLASHES, flag);
    }
    if let Some(visibility) = sent.text("listing_visibility")? {
        if !["", "unauth", "hidden"].contains(&visibility.as_str()) {
            return Err(EngineError::invalid(format!("invalid listing_visibility {visibility}")));
        }
        config.listing_visibility = visibility;
    }
    for name in LISTS {
        if let Some(list) = sent.texts(name)? {
            let list: Vec<String> = list.into_iter().filter(|entry| !entry.is_empty()).collect();
            if list.is_empty() {
                config.lists.remove(name);
            } else {
                config.lists.insert(name.to_owned(), list);
            }
        }
    }
    if let Some(token_type) = sent.text("token_type")?.filter(|text| !text.is_empty()) {
        if class != MountClass::Auth {
            return Err(EngineError::invalid("'token_type' can only be modified on auth mounts"));
        }
        if !["default-service", "default-batch", "service", "batch"].contains(&token_type.as_str()) {
            return Err(EngineError::invalid("invalid value for 'token_type'"));
        }
        if row.kind == "token" {
            return Err(EngineError::invalid("'token_type' cannot be set for 'token' or 'ns_token' auth mounts"));
        }
        config.token_type = token_type;
    }
    if sent.get("user_lockout_config").is_some() {
        let lockout = section(sent, "user_lockout_config")?;
        if !is_lockable && !lockout.0.is_empty() {
            let kind = &row.kind;
            return Err(EngineError::invalid(format!("tuning of user lockout configuration for auth type \"{kind}\" not allowed")));
        }
        change_lockout(config, &lockout)?;
    }
    Ok(())
}

/// Applies `identity_token_key`.
///
/// # Errors
/// If the namespace has no such key.
pub fn change_identity_key(txn: &mut Txn, namespace: &NamespaceId, row: &mut MountEntry, sent: &FieldData) -> Result<(), EngineError> {
    let Some(name) = sent.text(MountConfig::IDENTITY_TOKEN_KEY)? else { return Ok(()) };
    if !["", DEFAULT].contains(&name.as_str()) && key_store::find(txn, namespace, &name)?.is_none() {
        return Err(EngineError::Invalid(format!("identity_token_key: key {name:?} does not exist")));
    }
    row.config.set_identity_token_key(&name);
    Ok(())
}

fn change_lockout(config: &mut MountConfig, sent: &FieldData) -> Result<(), EngineError> {
    if let Some(threshold) = sent.integer("lockout_threshold")? {
        let threshold = u32::try_from(threshold).map_err(|_| EngineError::invalid("lockout_threshold must not be negative"))?;
        config.user_lockout.insert("lockout_threshold".to_owned(), threshold.to_string());
    }
    for name in ["lockout_duration", "lockout_counter_reset_duration"] {
        if let Some(ttl) = sent.ttl(name)? {
            config.user_lockout.insert(name.to_owned(), ttl.0.to_string());
        }
    }
    if let Some(flag) = sent.flag("lockout_disable")? {
        config.user_lockout.insert("lockout_disable".to_owned(), flag.to_string());
    }
    Ok(())
}

/// Returns the TTL of a field; `Some(0)` for the system's value.
fn lease_ttl(sent: &FieldData, field: &str, name: &str) -> Result<Option<u64>, EngineError> {
    match sent.get(field) {
        None => Ok(None),
        Some(Value::String(text)) if text.is_empty() => Ok(None),
        Some(Value::String(text)) if text == "system" => Ok(Some(0)),
        Some(value) => match sent.ttl(field) {
            Ok(ttl) => Ok(ttl.map(|ttl| ttl.0)),
            Err(_) => {
                let text: String = value.to_string().trim_matches('"').chars().take(64).collect();
                Err(EngineError::invalid(format!("unable to parse {name} TTL of {text}: invalid duration")))
            }
        },
    }
}

/// Checks the TTLs of a mount that is being enabled.
///
/// # Errors
/// If the default is above the maximum of the mount or the system.
pub fn check_new_ttls(config: &MountConfig, system: SystemTtls) -> Result<(), EngineError> {
    let (default, max) = (config.default_lease_ttl, config.max_lease_ttl);
    if max != 0 && default > max {
        return Err(EngineError::invalid("given default lease TTL greater than given max lease TTL"));
    }
    if max == 0 && default > system.max.0 {
        return Err(EngineError::invalid(format!("given default lease TTL greater than system max lease TTL of {}", system.max.0)));
    }
    Ok(())
}

/// Checks the TTLs of a mount that is being tuned. A default above the system's maximum is valid: leases are capped when they are issued.
///
/// # Errors
/// If the mount's default is above the mount's own maximum.
pub fn check_tuned_ttls(config: &MountConfig) -> Result<(), EngineError> {
    let (default, max) = (config.default_lease_ttl, config.max_lease_ttl);
    if max != 0 && default > max {
        return Err(EngineError::invalid(format!(
            "backend max lease TTL of {max} would be less than backend default lease TTL of {default}"
        )));
    }
    Ok(())
}
