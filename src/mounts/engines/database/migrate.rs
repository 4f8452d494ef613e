//! Moves in connections, roles and static roles from Vault and OpenBao, with the current passwords.

use std::collections::HashMap;

use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::connection::ConnectionConfig;
use super::credential_config::CredentialConfig;
use super::static_role::StaticRole;
use coffer_sdk::migrate::{MountImport, rename};
use coffer_sdk::toolkit::{PasswordRotation, Schedule};
use coffer_sdk::{EngineError, FieldData, Mount, Storage};
use coffer_vault_backup::{BackupError, seconds, timestamp};

/// Names of a role's statements in rows, and in the API.
const STATEMENTS: [(&str, &str); 4] = [
    ("creation", "creation_statements"),
    ("revocation", "revocation_statements"),
    ("rollback", "rollback_statements"),
    ("renewal", "renew_statements"),
];
/// Settings of Elasticsearch that name files of the old server, and their names in the report. The connection is carried without them.
const FILES: [(&str, &str); 3] =
    [("ca_cert", "ca_cert as a file"), ("client_cert", "client_cert as a file"), ("client_key", "client_key as a file")];
/// Types of credentials by their number.
const CREDENTIAL_TYPES: [&str; 3] = ["password", "rsa_private_key", "client_certificate"];
/// Type of rows with an unfinished rotation.
const ROTATION: &str = "staticRotationKey";

#[derive(Default, Deserialize)]
#[serde(default)]
struct SourceStaticRole {
    db_name: String,
    statements: SourceStatements,
    credential_type: usize,
    credential_config: Value,
    static_account: Option<SourceAccount>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct SourceStatements {
    rotation: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct SourceAccount {
    username: String,
    password: String,
    last_vault_rotation: String,
    /// In nanoseconds.
    rotation_period: u64,
    rotation_schedule: String,
    /// In nanoseconds.
    rotation_window: u64,
    revoke_user_on_delete: bool,
}

/// Task that the old server had not completed.
#[derive(Deserialize)]
struct SourceTask {
    #[serde(rename = "type")]
    kind: String,
    data: Value,
}

pub(super) fn migrate(import: &mut MountImport<'_>) -> Result<(), BackupError> {
    take_connections(import)?;
    import.create_all("role/", "roles/", "database roles", |stored| {
        stored.remove("name");
        if let Some(Value::Object(mut statements)) = stored.remove("statements") {
            rename(&mut statements, &STATEMENTS);
            stored.extend(statements);
        }
        let credential_type = stored.get("credential_type").and_then(Value::as_u64).and_then(|number| usize::try_from(number).ok());
        if let Some(name) = credential_type.and_then(|number| CREDENTIAL_TYPES.get(number)) {
            stored.insert("credential_type".to_owned(), (*name).into());
        }
    })?;
    take_static_roles(import)
}

fn take_connections(import: &mut MountImport<'_>) -> Result<(), BackupError> {
    let (backup, rows) = (import.backup, import.entry.rows.clone());
    for row in backup.scan(&format!("{rows}config/")) {
        let row = row?;
        let path = &row.key[rows.len()..].to_owned();
        let mut stored: Map<String, Value> = row.json()?;
        if let Some(connection) = external_connection(import.mount, &stored) {
            import.write(|storage| storage.put_json(path, &connection))?;
            import
                .report
                .change(format!("{}{path}", import.path), format!("the connection needs the external plugin {:?}", connection.plugin_name));
            if ["rotation_period", "rotation_schedule"].iter().filter_map(|name| stored.get(*name)).any(|value| *value != 0 && *value != "")
            {
                import.lose(path, "the root password is no longer rotated on a schedule: write the schedule again");
            }
            import.report.carry("database connections");
            continue;
        }
        if let Some(Value::Object(details)) = stored.remove("connection_details") {
            stored.extend(details);
        }
        if stored.get("plugin_name").is_some_and(|name| name == "elasticsearch-database-plugin") {
            rename(&mut stored, &FILES);
        }
        rename(&mut stored, &[("root_credentials_rotate_statements", "root_rotation_statements")]);
        // The connection uses Coffer's plugin of that name.
        stored.retain(|name, value| name != "plugin_version" || value == "");
        // A move contacts no database, but later writes of the connection do.
        let skips_verification = stored.insert("verify_connection".to_owned(), false.into()).is_some_and(|verifies| verifies == false);
        let restore_setting = |storage: &mut Storage<'_>| {
            if let Ok(Some(mut connection)) = storage.get_json::<ConnectionConfig>(path) {
                connection.skips_verification = skips_verification;
                storage.put_json(path, &connection);
            }
        };
        if import.create_then(path, stored, restore_setting)? {
            import.report.carry("database connections");
        }
    }
    Ok(())
}

/// Returns the connection with its settings unchanged, if an external plugin serves it.
fn external_connection(mount: &Mount, stored: &Map<String, Value>) -> Option<ConnectionConfig> {
    let mut fields = stored.clone();
    fields.retain(|_, value| !value.is_null());
    rename(&mut fields, &[("connection_details", "details"), ("root_credentials_rotate_statements", "root_rotation_statements")]);
    let mut connection: ConnectionConfig = serde_json::from_value(fields.into()).ok()?;
    connection.plugin_version = mount.database_plugins.as_ref()?.select(&connection.plugin_name, &connection.plugin_version).ok()??;
    connection.skips_verification = stored.get("verify_connection").is_some_and(|verifies| *verifies == false);
    connection.is_external = true;
    Some(connection)
}

fn take_static_roles(import: &mut MountImport<'_>) -> Result<(), BackupError> {
    let (backup, rows) = (import.backup, &import.entry.rows);
    let mut next_passwords = HashMap::new();
    for row in backup.scan(&format!("{rows}wal/")) {
        let task: SourceTask = row?.json()?;
        let text = |field: &str| task.data.get(field).and_then(Value::as_str).map(str::to_owned);
        match (text("role_name"), text("new_password")) {
            (Some(role), Some(password)) if task.kind == ROTATION && !password.is_empty() => next_passwords.insert(role, password),
            _ => {
                import.report.change(import.path, "a task that the old server had not completed is not carried");
                None
            }
        };
    }
    let folder = format!("{rows}static-role/");
    for row in backup.scan(&folder) {
        let row = row?;
        let name = row.key[folder.len()..].to_owned();
        let source: SourceStaticRole = row.json()?;
        let subject = format!("static-roles/{name}");
        if source.static_account.as_ref().is_some_and(|account| account.revoke_user_on_delete) {
            import.lose(&subject, "Coffer has no setting revoke_user_on_delete");
        }
        match static_role(source, next_passwords.remove(&name), import.now.secs()) {
            Ok(role) => {
                import.write(|storage| role.store(storage, &name, None))?;
                import.report.carry("static database roles");
            }
            Err(error) => import.lose(&subject, error),
        }
    }
    Ok(())
}

/// `next_password`: the password of an unfinished rotation. It may be valid already, so the rotation continues at once.
fn static_role(source: SourceStaticRole, next_password: Option<String>, now: u64) -> Result<StaticRole, EngineError> {
    if source.credential_type != 0 {
        let name = CREDENTIAL_TYPES.get(source.credential_type).unwrap_or(&"unknown");
        return Err(EngineError::invalid(format!("credential_type {name:?} is not supported, only password is")));
    }
    let account = source.static_account.ok_or_else(|| EngineError::invalid("the role has no account"))?;
    let mut schedule = Schedule::default();
    let mut fields = json!({ "rotation_period": seconds(account.rotation_period), "rotation_schedule": account.rotation_schedule });
    if account.rotation_window > 0 {
        fields["rotation_window"] = seconds(account.rotation_window).into();
    }
    schedule.read(&FieldData(coffer_types::object(fields)), now)?;
    let rotated = timestamp(&account.last_vault_rotation).map_or(0, |time| time.secs());
    let due = if next_password.is_some() { now } else { schedule.due(if rotated == 0 { now } else { rotated }, now) };
    let mut credential_config = CredentialConfig::default();
    source.credential_config["password_policy"].as_str().unwrap_or_default().clone_into(&mut credential_config.password_policy);
    Ok(StaticRole {
        credential_config,
        username: account.username,
        db_name: source.db_name,
        schedule,
        rotation_statements: source.statements.rotation,
        password: account.password,
        next_password,
        rotated,
        due,
        ..StaticRole::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unfinished_rotation_continues() {
        let source = |credential_type: usize| -> SourceStaticRole {
            let account = json!({
                "username": "app", "password": "old", "last_vault_rotation": "2026-01-01T00:00:00Z", "rotation_period": 86_400_000_000_000_i64,
            });
            serde_json::from_value(json!({ "db_name": "pg", "credential_type": credential_type, "static_account": account })).unwrap()
        };
        let now = 1_767_225_600 + 60;
        let role = static_role(source(0), None, now).unwrap();
        assert_eq!((role.password.as_str(), role.due), ("old", now - 60 + 86_400));
        let role = static_role(source(0), Some("new".to_owned()), now).unwrap();
        assert_eq!((role.password.as_str(), role.next_password.as_deref(), role.due), ("old", Some("new"), now));
        let with_policy = SourceStaticRole { credential_config: json!({ "password_policy": "long" }), ..source(0) };
        assert_eq!(static_role(with_policy, None, now).unwrap().credential_config.password_policy, "long");
        assert!(static_role(source(1), None, now).err().unwrap().to_string().contains("rsa_private_key"));
    }
}
