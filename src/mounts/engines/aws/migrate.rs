//! Moves in the configuration and roles from Vault, and static roles with their current keys.

use serde::Deserialize;
use serde_json::{Map, Value};

use super::static_role::StaticRole;
use coffer_sdk::migrate::{MountImport, same_lease_data};
use coffer_sdk::toolkit::{PasswordRotation, StoredObject};
use coffer_vault_backup::{BackupError, seconds, timestamp};

/// Settings of a role that only describe its row.
const ROW_ONLY: [&str; 2] = ["prohibit_flexible_cred_path", "version"];

#[derive(Default, Deserialize)]
#[serde(default)]
struct SourceStaticRole {
    id: String,
    username: String,
    /// In nanoseconds.
    rotation_period: u64,
    assume_role_arn: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct SourceKey {
    access_key: String,
    secret_key: String,
    expiration: Option<String>,
}

pub(super) fn migrate(import: &mut MountImport<'_>) -> Result<(), BackupError> {
    import.configure("config/root", |_| {})?;
    import.configure("config/lease", |_| {})?;
    import.create_all("role/", "roles/", "AWS roles", |stored| {
        ROW_ONLY.iter().for_each(|name| drop(stored.remove(*name)));
        // A role of several types is rejected.
        if let Some(Value::Array(types)) = stored.remove("credential_types") {
            let types: Vec<&str> = types.iter().filter_map(Value::as_str).collect();
            // Vault accepts the tags of users in all roles, where they have no effect.
            if !types.contains(&"iam_user") {
                stored.remove("iam_tags");
            }
            stored.insert("credential_type".to_owned(), types.join(",").into());
        }
    })?;
    take_static_roles(import)
}

fn take_static_roles(import: &mut MountImport<'_>) -> Result<(), BackupError> {
    let (backup, folder) = (import.backup, format!("{}static-roles/", import.entry.rows));
    for row in backup.scan(&folder) {
        let row = row?;
        let name = row.key[folder.len()..].to_owned();
        let SourceStaticRole { id, username, rotation_period, assume_role_arn } = row.json()?;
        let SourceKey { access_key, secret_key, expiration } =
            backup.json(&format!("{}static-creds/{name}", import.entry.rows))?.unwrap_or_default();
        if !assume_role_arn.is_empty() {
            import.lose(&StaticRole::row(&name), "Coffer has no setting assume_role_arn");
            continue;
        }
        let rotation_period = seconds(rotation_period);
        let due = expiration.and_then(|time| timestamp(&time)).map_or(import.now.secs() + rotation_period, |time| time.secs());
        let rotated = due.saturating_sub(rotation_period);
        let role = StaticRole { username, id, rotation_period, access_key, secret_key, rotated, due, ..StaticRole::default() };
        match import.write(|storage| role.claim_user(storage, &name).map(|()| role.store(storage, &name, None)))? {
            Ok(()) => import.report.carry("static AWS roles"),
            Err(error) => import.lose(&StaticRole::row(&name), error),
        }
    }
    Ok(())
}

/// Temporary credentials expire by themselves, so their leases have no data.
pub(super) fn migrate_lease(_: &str, data: Map<String, Value>) -> Option<Map<String, Value>> {
    if data.get("is_sts") == Some(&Value::Bool(true)) {
        return Some(Map::new());
    }
    let mut lease = same_lease_data(data, "username")?;
    lease.insert("made_ms".to_owned(), 0.into());
    Some(lease)
}
