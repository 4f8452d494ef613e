//! Moves in the configuration, roles, static roles and sets of service accounts from Vault and OpenBao, with the current passwords.

use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::LdapLease;
use super::account::{self, Account};
use super::check_out::{self, Borrower, CheckOut, ServiceAccount};
use super::config::{self, Config};
use super::credentials::CreatedAccount;
use super::library::LibrarySet;
use super::password;
use super::static_role::StaticRole;
use super::template::TemplateValues;
use coffer_sdk::EngineError;
use coffer_sdk::migrate::MountImport;
use coffer_sdk::toolkit::{PasswordRotation, StoredObject};
use coffer_types::{fields_of, object};
use coffer_vault_backup::{BackupError, seconds, timestamp};

/// The former password, the time of its rotation, which no request can write, and settings of logins, which the row has because the auth method `ldap` has the same type of row.
const WITHOUT_EFFECT: [&str; 13] = [
    "deny_null_bind",
    "dereference_aliases",
    "discoverdn",
    "groupattr",
    "groupdn",
    "groupfilter",
    "last_bind_password",
    "last_bind_password_rotation",
    "max_page_size",
    "use_pre111_group_cn_behavior",
    "use_token_groups",
    "userfilter",
    "username_as_alias",
];

#[derive(Default, Deserialize)]
#[serde(default)]
struct SourceStaticRole {
    static_account: SourceAccount,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct SourceAccount {
    username: String,
    dn: String,
    password: String,
    last_password: String,
    last_vault_rotation: String,
    next_vault_rotation: String,
    /// In nanoseconds.
    rotation_period: u64,
}

/// Data of a lease: of an account that the old server created, or of a service account that is checked out.
#[derive(Deserialize)]
#[serde(untagged)]
enum SourceLease {
    Created { name: String, deletion_ldif: String, template_data: SourceTemplate },
    CheckedOut { set_name: String, service_account_name: String },
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct SourceTemplate {
    username: String,
    display_name: String,
    role_name: String,
    issue_time_seconds: u64,
    expiration_time_seconds: u64,
}

/// State of a service account.
#[derive(Default, Deserialize)]
#[serde(default)]
struct SourceCheckOut {
    is_available: bool,
    borrower_entity_id: String,
}

pub(super) fn migrate(import: &mut MountImport<'_>) -> Result<(), BackupError> {
    import.configure(config::ROW, |stored| {
        if let Some(Value::Object(servers)) = stored.remove("LDAP") {
            stored.extend(servers);
        }
        // Vault stores the number of the type.
        if let Some(number) = stored.get("credential_type").and_then(Value::as_u64) {
            stored.insert("credential_type".to_owned(), json!(if number == 2 { "phrase" } else { "password" }));
        }
        WITHOUT_EFFECT.iter().for_each(|name| drop(stored.remove(*name)));
    })?;
    take_rotation_time(import)?;
    import.create_all("role/", "role/", "LDAP roles", |stored| {
        stored.remove("name");
    })?;
    take_static_roles(import)?;
    take_sets(import)
}

fn take_rotation_time(import: &mut MountImport<'_>) -> Result<(), BackupError> {
    let source: Value = import.backup.json(&format!("{}{}", import.entry.rows, config::ROW))?.unwrap_or_default();
    let Some(rotated) = source["LDAP"]["last_bind_password_rotation"].as_str().and_then(timestamp) else { return Ok(()) };
    import.write(|storage| {
        if let Ok(Some(mut config)) = storage.get_json::<Config>(config::ROW) {
            config.rotated = rotated.secs();
            storage.put_json(config::ROW, &config);
        }
    })
}

fn take_static_roles(import: &mut MountImport<'_>) -> Result<(), BackupError> {
    let (backup, folder) = (import.backup, format!("{}static-role/", import.entry.rows));
    for row in backup.scan(&folder) {
        let row = row?;
        let name = row.key[folder.len()..].to_lowercase();
        let SourceStaticRole { static_account: source } = row.json()?;
        let path = format!("static-role/{name}");
        let fields = json!({ "username": source.username, "dn": source.dn, "rotation_period": source.rotation_period });
        if let Err(error) = import.fields(&path, object(fields)) {
            import.lose(&path, error);
            continue;
        }
        let (rotation_period, rotated) =
            (seconds(source.rotation_period), timestamp(&source.last_vault_rotation).map_or(0, |time| time.secs()));
        let due = timestamp(&source.next_vault_rotation).map_or(import.now.secs() + rotation_period, |time| time.secs());
        let account = Account {
            username: source.username,
            dn: source.dn,
            password: source.password,
            last_password: source.last_password,
            next_password: None,
        };
        let role = StaticRole { account, rotation_period, rotated, due };
        let claimed = import.write(|storage| {
            account::claim(storage, &role.account.username, &StaticRole::row(&name))?;
            role.store(storage, &name, None);
            Ok::<_, EngineError>(())
        })?;
        match claimed {
            Ok(()) => import.report.carry("static LDAP roles"),
            Err(error) => import.lose(&path, error),
        }
    }
    Ok(())
}

fn take_sets(import: &mut MountImport<'_>) -> Result<(), BackupError> {
    let (backup, rows) = (import.backup, import.entry.rows.clone());
    let folder = format!("{rows}library/");
    for row in backup.scan(&folder) {
        let row = row?;
        let name = row.key[folder.len()..].to_lowercase();
        let stored: Map<String, Value> = row.json()?;
        let path = format!("library/{name}");
        let set = import.fields(&path, stored).and_then(|fields| {
            let invalid = |_| EngineError::invalid("the set is invalid");
            serde_json::from_value::<LibrarySet>(Value::Object(fields.0)).map_err(invalid)
        });
        let set = match set {
            Ok(set) => set,
            Err(error) => {
                import.lose(&path, error);
                continue;
            }
        };
        import.write(|storage| storage.put_json(&LibrarySet::row(&name), &set))?;
        for username in &set.service_account_names {
            let account = service_account(import, username)?;
            let claimed = import.write(|storage| {
                account::claim(storage, username, &LibrarySet::row(&name))?;
                storage.put_json(&check_out::row(&name, username), &account);
                Ok::<_, EngineError>(())
            })?;
            if let Err(error) = claimed {
                import.lose(&format!("{path}/{username}"), error);
            }
        }
        import.report.carry("sets of LDAP accounts");
    }
    Ok(())
}

fn service_account(import: &mut MountImport<'_>, username: &str) -> Result<ServiceAccount, BackupError> {
    let (backup, rows) = (import.backup, &import.entry.rows);
    let password = backup.json::<String>(&format!("{rows}password/{username}"))?.unwrap_or_default();
    let account = Account { username: username.to_owned(), password, ..Account::default() };
    let check_out: SourceCheckOut = backup.json(&format!("{rows}checkout/{username}"))?.unwrap_or_default();
    if check_out.is_available {
        return Ok(ServiceAccount { account, borrower: None });
    }
    let config: Config = backup.json(&format!("{rows}{}", config::ROW))?.unwrap_or_default();
    // The next password: a check-in sets it.
    let next_password = password::generate(import.mount, &config).ok();
    Ok(ServiceAccount { account: Account { next_password, ..account }, borrower: Some(Borrower::by_entity(check_out.borrower_entity_id)) })
}

pub(super) fn migrate_lease(_: &str, data: Map<String, Value>) -> Option<Map<String, Value>> {
    let lease = match serde_json::from_value(data.into()).ok()? {
        SourceLease::Created { name, deletion_ldif, template_data: source } => {
            let values = TemplateValues {
                username: source.username,
                password: None,
                display_name: source.display_name,
                role_name: source.role_name,
                issued: source.issue_time_seconds,
                expires: source.expiration_time_seconds,
                generated: Vec::new(),
            };
            LdapLease::Made(CreatedAccount { role: name, deletion_ldif, values })
        }
        // The id of a check-out that was carried is empty: see `Borrower::by_entity`.
        SourceLease::CheckedOut { set_name, service_account_name } => {
            LdapLease::Lent(CheckOut { set: set_name.to_lowercase(), username: service_account_name, id: String::new() })
        }
    };
    Some(fields_of(&lease))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leases_of_accounts_and_check_outs_are_translated() {
        let template = json!({
            "Username": "v_app", "Password": "secret", "DisplayName": "token", "RoleName": "app", "IssueTime": "2026-01-01T00:00:00Z",
            "IssueTimeSeconds": 1, "ExpirationTime": "2026-01-01T00:01:00Z", "ExpirationTimeSeconds": 61,
        });
        let created = json!({ "name": "app", "deletion_ldif": "dn: cn={{.Username}}", "template_data": template });
        let Some(LdapLease::Made(created)) = lease(created) else { panic!("an account") };
        assert_eq!((created.role.as_str(), created.values.username.as_str(), created.values.expires), ("app", "v_app", 61));
        let Some(LdapLease::Lent(lent)) = lease(json!({ "set_name": "Ops", "service_account_name": "admin" })) else {
            panic!("a check-out")
        };
        assert_eq!((lent.set.as_str(), lent.username.as_str(), lent.id.as_str()), ("ops", "admin", ""));
        assert!(migrate_lease("", object(json!({ "name": "app" }))).is_none());
    }

    fn lease(data: Value) -> Option<LdapLease> {
        serde_json::from_value(migrate_lease("", object(data))?.into()).ok()
    }
}
