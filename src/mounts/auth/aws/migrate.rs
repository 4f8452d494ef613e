//! Moves in the configuration, roles, the identity access list and the denied role tags from Vault.

use serde::Deserialize;
use serde_json::{Map, Value};

use super::access_list::AccessEntry;
use super::deny_list::{self, DeniedTag};
use super::principals::{BoundPrincipals, RESOLVE, depends_on_path};
use super::{config, tidy};
use crate::{login_metadata, roles};
use coffer_sdk::migrate::MountImport;
use coffer_types::{Timestamp, fields_of};
use coffer_vault_backup::BackupError;

/// End of the names of lists in rows.
const LIST: &str = "_list";
/// Rows of Vault, which have the former names of the lists.
const ENTRIES: &str = "whitelist/identity/";
const DENIED_TAGS: &str = "blacklist/roletag/";
const TIDY: [(&str, &str); 2] =
    [("config/tidy/identity-whitelist", tidy::INSTANCES.row), ("config/tidy/roletag-blacklist", tidy::TAGS.row)];

/// Entry of the deny list in a backup.
#[derive(Deserialize)]
struct SourceDeniedTag {
    creation_time: String,
    expiration_time: String,
}

/// Entry of the access list in a backup.
#[derive(Deserialize)]
struct SourceEntry {
    role: String,
    client_nonce: String,
    disallow_reauthentication: bool,
    pending_time: String,
    creation_time: String,
    last_updated_time: String,
    expiration_time: String,
}

pub(super) fn migrate(import: &mut MountImport<'_>) -> Result<(), BackupError> {
    let (backup, rows) = (import.backup, &import.entry.rows);
    let client: Map<String, Value> = backup.json(&format!("{rows}{}", config::ROW))?.unwrap_or_default();
    let has_credentials = ["access_key", "identity_token_audience"].iter().any(|name| client.get(*name).is_some_and(|value| *value != ""));
    import.configure(config::ROW, |_| {})?;
    import.configure("config/identity", |stored| login_metadata::rename_stored(stored, ["iam", "ec2"]))?;
    import.create_all("config/certificate/", "config/certificate/", "certificates of AWS", |_| {})?;
    import.create_all("config/sts/", "config/sts/", "AWS accounts", |_| {})?;
    for (source, path) in TIDY {
        if let Some(stored) = backup.json(&format!("{rows}{source}"))? {
            import.create(path, stored)?;
        }
    }
    import.skip(&["config/version"]);
    roles::migrate(import, "AWS logins", |import, path, stored| adapt_role(import, path, stored, has_credentials))?;
    migrate_deny_list(import)?;
    migrate_access_list(import)
}

/// Converts a role to the fields of the API, and returns its principals as Vault has resolved them: a move does not call AWS.
fn adapt_role(import: &mut MountImport<'_>, path: &str, stored: &mut Map<String, Value>, has_credentials: bool) -> Map<String, Value> {
    *stored = std::mem::take(stored)
        .into_iter()
        .map(|(name, value)| (name.strip_suffix(LIST).unwrap_or(&name).to_owned(), value))
        .filter(|(name, _)| name != "version")
        .collect();
    let tag_secret = stored.remove("hmac_key").filter(|key| key.as_str().is_some_and(|key| !key.is_empty()));
    let texts = |value: Option<Value>| value.and_then(|value| Vec::deserialize(value).ok()).unwrap_or_default();
    let principals = BoundPrincipals {
        arns: texts(stored.get("bound_iam_principal_arn").cloned()),
        unique_ids: texts(stored.remove("bound_iam_principal_id")),
        resolves_ids: stored.insert(RESOLVE.to_owned(), false.into()) == Some(Value::Bool(true)),
        matches_paths: has_credentials,
    };
    // Vault also finds credentials in its environment.
    if !has_credentials {
        let has = |name: &str, value: &str| stored.get(name).is_some_and(|stored| *stored == value);
        if has("auth_type", "ec2") || has("inferred_entity_type", "ec2_instance") {
            import.lose(path, "instances can log in once config/client has access_key and secret_key, or the servers have an IAM role");
        }
        if principals.arns.iter().any(|arn| arn.ends_with('*') && depends_on_path(arn)) {
            import
                .lose(path, "a * matches IAM roles without their paths, until config/client has credentials and the role is written again");
        }
    }
    let mut row_fields = fields_of(&principals);
    row_fields.extend(tag_secret.map(|secret| ("tag_secret".to_owned(), secret)));
    row_fields
}

/// Rows of Vault are named after their tags, in base64.
fn migrate_deny_list(import: &mut MountImport<'_>) -> Result<(), BackupError> {
    let (backup, folder, now) = (import.backup, format!("{}{DENIED_TAGS}", import.entry.rows), import.now);
    for row in backup.scan(&folder) {
        let row = row?;
        let (value, source): (_, SourceDeniedTag) = (deny_list::decoded(&row.key[folder.len()..]), row.json()?);
        let [created_ms, expires_ms] =
            [source.creation_time, source.expiration_time].map(|time| Timestamp::parse_rfc3339(&time).unwrap_or(now).0);
        import.write(|storage| DeniedTag { value, created_ms, expires_ms }.store(storage))?;
        import.report.carry("denied role tags");
    }
    Ok(())
}

/// Without its entry, a copy of an instance's document could log in without the nonce.
fn migrate_access_list(import: &mut MountImport<'_>) -> Result<(), BackupError> {
    let (backup, folder, now) = (import.backup, format!("{}{ENTRIES}", import.entry.rows), import.now);
    let milliseconds = |time: &str| Timestamp::parse_rfc3339(time).unwrap_or(now).0;
    for row in backup.scan(&folder) {
        let row = row?;
        let instance_id = row.key[folder.len()..].to_owned();
        let source: SourceEntry = row.json()?;
        let entry = AccessEntry {
            role: source.role,
            nonce: Some(source.client_nonce).filter(|nonce| !nonce.is_empty() && !source.disallow_reauthentication),
            pending_time: source.pending_time,
            created_ms: milliseconds(&source.creation_time),
            updated_ms: milliseconds(&source.last_updated_time),
            expires_ms: milliseconds(&source.expiration_time),
        };
        import.write(|storage| entry.store(storage, &instance_id))?;
        import.report.carry("nonces of EC2 instances");
    }
    Ok(())
}
