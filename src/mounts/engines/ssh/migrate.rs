//! Moves in the certificate authority and roles from Vault and OpenBao. OpenBao can have several authorities; the default one is carried.

use serde::Deserialize;
use serde_json::{Map, Value};

use super::otp::ZERO_ADDRESS;
use coffer_sdk::migrate::{MountImport, rename};
use coffer_types::object;
use coffer_vault_backup::BackupError;

/// Values of `issuer_ref` that name the default authority.
const DEFAULT_ISSUER: [&str; 2] = ["", "default"];

/// Authority of OpenBao since 2.3.
#[derive(Default, Deserialize)]
#[serde(default)]
struct SourceIssuer {
    id: String,
    name: String,
    public_key: String,
    private_key: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct SourceIssuers {
    default: String,
}

/// A key of the authority in Vault.
#[derive(Default, Deserialize)]
#[serde(default)]
struct SourceKey {
    key: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct SourceZeroAddress {
    roles: Vec<String>,
}

pub(super) fn migrate(import: &mut MountImport<'_>) -> Result<(), BackupError> {
    let default = take_authority(import)?;
    import.create_all("roles/", "roles/", "SSH roles", |stored| {
        // Number of the row's format.
        stored.remove("role_version");
        rename(stored, &[("allowed_user_key_types_lengths", "allowed_user_key_lengths")]);
        let issuer = stored.get("issuer_ref").and_then(Value::as_str).unwrap_or_default();
        if DEFAULT_ISSUER.contains(&issuer) || default.iter().any(|name| name == issuer) {
            stored.remove("issuer_ref");
        }
    })?;
    let (backup, rows) = (import.backup, &import.entry.rows);
    if let Some(SourceZeroAddress { roles }) = backup.json(&format!("{rows}config/zeroaddress"))? {
        import.write(|storage| storage.put_json(ZERO_ADDRESS, &roles))?;
    }
    if backup.count(&format!("{rows}otp/"))? > 0 {
        import.report.change(format!("{}creds/", import.path), "one-time passwords that were not used yet stop working");
    }
    import.skip(&["config/migrationLog", "salt"]);
    Ok(())
}

/// Returns the names of the authority.
fn take_authority(import: &mut MountImport<'_>) -> Result<Vec<String>, BackupError> {
    let (backup, rows) = (import.backup, &import.entry.rows);
    let key = |row: &str| Ok::<_, BackupError>(backup.json::<SourceKey>(&format!("{rows}config/{row}"))?.map(|stored| stored.key));
    if let (Some(public), Some(private)) = (key("ca_public_key")?, key("ca_private_key")?) {
        import.create("config/ca", authority(public, private))?;
        return Ok(Vec::new());
    }
    let SourceIssuers { default } = backup.json(&format!("{rows}config/issuers"))?.unwrap_or_default();
    let mut names = Vec::new();
    for row in backup.scan(&format!("{rows}config/issuer/")) {
        let issuer: SourceIssuer = row?.json()?;
        if issuer.id == default {
            names = vec![issuer.id, issuer.name];
            import.create("config/ca", authority(issuer.public_key, issuer.private_key))?;
        } else {
            import.lose(&format!("issuer/{}", issuer.id), "Coffer has one authority for each mount: only the default one is carried");
        }
    }
    Ok(names)
}

fn authority(public: String, private: String) -> Map<String, Value> {
    object(serde_json::json!({ "public_key": public, "private_key": private, "generate_signing_key": false }))
}
