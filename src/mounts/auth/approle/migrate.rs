//! Moves in roles and secret IDs from Vault and OpenBao.
//!
//! The backup has only hashes of the secret IDs, made with a key of each role. The role keeps this key, and an index leads from the former
//! hash to the secret ID: see [`SecretIds::find`].

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::{Map, Value};

use super::hashes::Hashes;
use super::role::Role;
use super::secret_id::{SecretId, SecretIds};
use crate::roles::row;
use crate::token_fields::TokenFields;
use coffer_crypto::mac::MacKey;
use coffer_sdk::migrate::{MountImport, api_fields};
use coffer_sdk::{EngineError, FieldData};
use coffer_vault_backup::{BackupError, seconds, timestamp};

const ROLES: &str = "role/";
const SHARED_IDS: &str = "secret_id/";
const LOCAL_IDS: &str = "secret_id_local/";

/// Rows that lead to roles and secret IDs.
const INDEXES: [&str; 4] = ["accessor/", "accessor_local/", "role_id/", "salt"];

#[derive(Default, Deserialize)]
#[serde(default)]
struct SourceSecretId {
    secret_id_accessor: String,
    secret_id_num_uses: u32,
    /// In nanoseconds.
    secret_id_ttl: u64,
    creation_time: String,
    expiration_time: String,
    last_updated_time: String,
    metadata: Option<BTreeMap<String, String>>,
    cidr_list: Option<Vec<String>>,
    token_cidr_list: Option<Vec<String>>,
}

pub(super) fn migrate(import: &mut MountImport<'_>) -> Result<(), BackupError> {
    let (backup, folder) = (import.backup, format!("{}{ROLES}", import.entry.rows));
    let entropy = import.entropy("hashes");
    let hashes = import.write(|storage| Hashes::load_or_make(storage, &entropy))?;
    let hashes = hashes.map_err(|error| BackupError::row(&folder, error))?;
    for stored in backup.scan(&folder) {
        let stored = stored?;
        let source_name = stored.key[folder.len()..].to_owned();
        let name = source_name.to_lowercase();
        let settings: Map<String, Value> = stored.json()?;
        let role = match role(&settings, Role::new(&import.entropy(&format!("{ROLES}{name}")))) {
            Ok(role) => role,
            Err(error) => {
                import.lose(&format!("role/{name}"), error);
                continue;
            }
        };
        import.write(|storage| {
            storage.put_json(&super::role::id_row(&hashes, &role.role_id), &name);
            storage.put_json(&row(&name), &role);
        })?;
        import.report.carry("AppRole roles");
        take_secret_ids(import, &source_name, &role)?;
    }
    import.skip(&INDEXES);
    Ok(())
}

fn role(settings: &Map<String, Value>, new: Role) -> Result<Role, EngineError> {
    let fields = api_fields(settings);
    let former_key = fields.text("hmac_key")?.filter(|key| !key.is_empty());
    let mut token_fields: Map<String, Value> = fields.0.clone();
    // Older names have the value zero or an empty list beside the new ones.
    for name in ["policies", "period"] {
        if let Some(value) = token_fields.remove(name).filter(|value| *value != 0) {
            token_fields.entry(format!("token_{name}")).or_insert(value);
        }
    }
    let mut token = TokenFields::default();
    token.update(&FieldData(token_fields))?;
    Ok(Role {
        role_id: fields.text("role_id")?.filter(|id| !id.is_empty()).ok_or_else(|| EngineError::invalid("the role has no role ID"))?,
        bind_secret_id: fields.flag("bind_secret_id")?.unwrap_or(true),
        secret_id_bound_cidrs: fields.texts("secret_id_bound_cidrs")?.or(fields.texts("bound_cidr_list_list")?).unwrap_or_default(),
        secret_id_num_uses: super::role::uses(&fields, "secret_id_num_uses")?.unwrap_or_default(),
        secret_id_ttl: super::role::seconds(&fields, "secret_id_ttl")?.unwrap_or_default(),
        local_secret_ids: fields.text("secret_id_prefix")?.is_some_and(|prefix| prefix == LOCAL_IDS),
        former_key: former_key.unwrap_or_default(),
        token,
        ..new
    })
}

fn take_secret_ids(import: &mut MountImport<'_>, name: &str, role: &Role) -> Result<(), BackupError> {
    let prefix = if role.local_secret_ids { LOCAL_IDS } else { SHARED_IDS };
    let hash = MacKey::new(role.former_key.as_bytes()).sign_hex(name.as_bytes());
    let (backup, folder) = (import.backup, format!("{}{prefix}{hash}/", import.entry.rows));
    let secret_ids = SecretIds::of(role);
    for stored in backup.scan(&folder) {
        let stored = stored?;
        let hash = stored.key[folder.len()..].to_owned();
        let source: SourceSecretId = stored.json()?;
        let time = |text: &str| timestamp(text).map(|time| time.0);
        let expires_ms = time(&source.expiration_time);
        if expires_ms.is_some_and(|expires| expires <= import.now.0) {
            continue;
        }
        let created_ms = time(&source.creation_time).unwrap_or(import.now.0);
        let secret_id = SecretId {
            hash,
            is_former: true,
            num_uses: source.secret_id_num_uses,
            ttl: seconds(source.secret_id_ttl),
            created_ms,
            updated_ms: time(&source.last_updated_time).unwrap_or(created_ms),
            expires_ms,
            metadata: source.metadata.unwrap_or_default(),
            cidr_list: source.cidr_list.unwrap_or_default(),
            token_bound_cidrs: source.token_cidr_list.unwrap_or_default(),
        };
        import.write(|storage| secret_ids.add(storage, &source.secret_id_accessor, &secret_id))?;
        import.report.carry("secret IDs");
    }
    Ok(())
}
