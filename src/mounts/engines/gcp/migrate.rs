//! Moves in the configuration, accounts and leases from Vault.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::{Map, Value};

use super::account::{Account, ROLESETS, STATIC_ACCOUNTS, SecretType};
use super::client::SigningKey;
use super::config;
use super::credentials::{KeyReference, LeaseData};
use super::impersonation::ImpersonatedAccount;
use super::resource::Resource;
use coffer_crypto::mac::sha256;
use coffer_sdk::base64;
use coffer_sdk::migrate::{MountImport, rename};
use coffer_sdk::toolkit::StoredObject;
use coffer_types::{Timestamp, Ttl, fields_of};
use coffer_vault_backup::BackupError;

/// Row of any of the three kinds of accounts.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct SourceAccount {
    secret_type: SecretType,
    raw_bindings: String,
    /// The roles are the keys of the inner maps.
    bindings: Option<BTreeMap<String, Option<Map<String, Value>>>>,
    /// Of a roleset.
    account_id: Option<SourceId>,
    /// Of other accounts.
    #[serde(flatten)]
    id: SourceId,
    token_gen: Option<SourceKey>,
    token_scopes: Option<Vec<String>>,
    ttl: u64,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct SourceId {
    project: String,
    email_or_id: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct SourceKey {
    key_name: String,
    #[serde(rename = "B64KeyJSON")]
    key_file: String,
    scopes: Option<Vec<String>>,
}

pub(super) fn migrate(import: &mut MountImport<'_>) -> Result<(), BackupError> {
    import.configure(config::ROW, |stored| rename(stored, &[("CredentialsRaw", "credentials")]))?;
    let (backup, rows) = (import.backup, &import.entry.rows);
    for prefix in [ROLESETS, STATIC_ACCOUNTS, ImpersonatedAccount::PREFIX] {
        let folder = [rows, prefix].concat();
        for row in backup.scan(&folder) {
            let row = row?;
            let name = row.key[rows.len()..].to_owned();
            let source = row.json()?;
            match if prefix == ImpersonatedAccount::PREFIX { Ok(impersonated(source)) } else { account(import, &name, source) } {
                Ok(fields) => {
                    import.write(|storage| storage.put_json(&name, &fields))?;
                    import.report.carry("Google Cloud accounts");
                }
                Err(reason) => import.lose(&name, reason),
            }
        }
    }
    if backup.count(&format!("{rows}wal/"))? > 0 {
        import.report.change(import.path, "the old server had not completed the removal of service accounts, keys or bindings");
    }
    Ok(())
}

fn impersonated(source: SourceAccount) -> Map<String, Value> {
    fields_of(&ImpersonatedAccount {
        service_account_project: source.id.project,
        service_account_email: source.id.email_or_id,
        token_scopes: source.token_scopes.unwrap_or_default(),
        ttl: Ttl::of(source.ttl).unwrap_or_default(),
    })
}

fn account(import: &mut MountImport<'_>, name: &str, source: SourceAccount) -> Result<Map<String, Value>, &'static str> {
    let SourceId { project, email_or_id: email } = source.account_id.unwrap_or(source.id);
    if email.is_empty() {
        return Err("there is no service account");
    }
    let SourceKey { key_name, key_file, scopes } = source.token_gen.unwrap_or_default();
    let key =
        (source.secret_type == SecretType::AccessToken).then(|| SigningKey::decode(&key_name, &key_file, Timestamp(0))).transpose()?;
    let bindings = source.bindings.into_iter().flatten();
    let account = Account {
        version: "vault".to_owned(),
        secret_type: source.secret_type,
        project,
        email,
        bindings: bindings.map(|(resource, roles)| (resource, roles.into_iter().flatten().map(|(role, _)| role).collect())).collect(),
        // Vault's leases contain this hash.
        bindings_version: base64::encode(&sha256(source.raw_bindings.as_bytes())),
        token_scopes: scopes.unwrap_or_default(),
        key,
    };
    for error in account.bindings.keys().filter_map(|resource| Resource::parse(resource).err()) {
        import.lose(name, format!("{error}. The binding stays, but Coffer cannot remove it or create it again"));
    }
    Ok(fields_of(&account))
}

/// Access tokens expire by themselves, so their leases have no data.
pub(super) fn migrate_lease(secret_type: &str, data: Map<String, Value>) -> Option<Map<String, Value>> {
    if secret_type == "access_token" {
        return Some(Map::new());
    }
    let text = |field: &str| data.get(field).and_then(Value::as_str);
    let (prefix, field) = if data.contains_key("role_set") { (ROLESETS, "role_set") } else { (STATIC_ACCOUNTS, "static_account") };
    Some(fields_of(&LeaseData {
        key: KeyReference::Name(text("key_name")?.to_owned()),
        account: [prefix, text(field).unwrap_or_default()].concat(),
        bindings_version: text(&format!("{field}_bindings")).unwrap_or_default().to_owned(),
    }))
}
