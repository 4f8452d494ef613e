//! Moves in the configuration, roles and leases from Vault.

use serde::Deserialize;
use serde_json::{Map, Value};

use super::application::{ApplicationKey, PasswordKey};
use super::config::{self, Config};
use super::credentials::{Credential, LeaseData};
use super::principal::{Assignment, Principal, Rights};
use super::role::Role;
use super::rotation::NextPassword;
use coffer_sdk::Storage;
use coffer_sdk::migrate::{MountImport, api_fields};
use coffer_sdk::toolkit::StoredObject;
use coffer_types::{explain_json_error, fields_of};
use coffer_vault_backup::{BackupError, timestamp};

/// Objects that the old server created for a lease, or for a role with `persist_app`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct SourceObjects {
    #[serde(alias = "managed_application_object_id")]
    app_object_id: String,
    key_id: String,
    role_assignment_ids: Option<Vec<String>>,
    permanently_delete: bool,
}

pub(super) fn migrate(import: &mut MountImport<'_>) -> Result<(), BackupError> {
    take_config(import)?;
    let (backup, rows) = (import.backup, &import.entry.rows);
    let folder = [rows, Role::PREFIX].concat();
    for row in backup.scan(&folder) {
        let row = row?;
        let name = Role::row(&row.key[folder.len()..]);
        match role(import, &name, &row.json()?) {
            Ok(role) => {
                import.write(|storage| storage.put_json(&name, &role))?;
                import.report.carry("Azure roles");
            }
            Err(error) => import.lose(&name, explain_json_error(&error)),
        }
    }
    if backup.count(&format!("{rows}wal/"))? > 0 {
        import.report.change(import.path, "the old server had not completed the creation of an application: check for unused ones");
    }
    Ok(())
}

fn take_config(import: &mut MountImport<'_>) -> Result<(), BackupError> {
    let Some(mut stored) = import.backup.json::<Map<String, Value>>(&[&import.entry.rows, config::ROW].concat())? else { return Ok(()) };
    let mut take = |field: &str| stored.remove(field).as_ref().and_then(Value::as_str).unwrap_or_default().to_owned();
    let (key_id, expires) = (take("client_secret_key_id"), timestamp(&take("root_password_expiration_date")));
    take("new_client_secret_created");
    // A rotation that is not complete continues after the move.
    let next = NextPassword {
        secret: take("new_client_secret"),
        key_id: take("new_client_secret_key_id"),
        expires_ms: timestamp(&take("new_client_secret_expiration_date")).unwrap_or_default().0,
        due_ms: 0,
        replaced: Vec::from_iter((!key_id.is_empty()).then(|| key_id.clone())),
    };
    let complete = |storage: &mut Storage<'_>| {
        if let Ok(Some(mut config)) = Config::load(storage) {
            (config.key_id, config.expires_ms) = (key_id, expires.map(|time| time.0));
            config.next = Some(next).filter(|next| !next.secret.is_empty());
            config.store(storage);
        }
    };
    import.create_then(config::ROW, stored, complete).map(drop)
}

/// Rows have the fields of the API, with the ids that the old server has looked up in Azure.
fn role(import: &MountImport<'_>, name: &str, stored: &Map<String, Value>) -> Result<Role, serde_json::Error> {
    let fields = Value::Object(api_fields(stored).0);
    let (mut role, objects) = (Role::deserialize(&fields)?, SourceObjects::deserialize(&fields)?);
    role.persist_app &= !objects.app_object_id.is_empty();
    if role.persist_app {
        let mut principal = role.principal(ApplicationKey::ObjectId(objects.app_object_id), &[], &import.entropy(name));
        // The ids have the order of `azure_roles`.
        for (assignment, id) in principal.rights.assignments.iter_mut().zip(objects.role_assignment_ids.unwrap_or_default()) {
            assignment.id = id;
        }
        role.persisted = Some(principal);
    }
    Ok(role)
}

pub(super) fn migrate_lease(secret_type: &str, data: Map<String, Value>) -> Option<Map<String, Value>> {
    let source = serde_json::from_value::<SourceObjects>(data.into()).ok().filter(|source| !source.app_object_id.is_empty())?;
    let application = ApplicationKey::ObjectId(source.app_object_id);
    let credential = match secret_type {
        "service_principal" => {
            let assignments = source.role_assignment_ids.into_iter().flatten().map(|id| Assignment { id, ..Assignment::default() });
            let rights = Rights { assignments: assignments.collect(), groups: Vec::new() };
            Credential::Principal(Principal { application, properties: Value::Null, rights, permanently_delete: source.permanently_delete })
        }
        "static_service_principal" if !source.key_id.is_empty() => {
            Credential::Password { application, password: PasswordKey::Id(source.key_id) }
        }
        _ => return None,
    };
    Some(fields_of(&LeaseData { credential, created_ms: 0 }))
}
