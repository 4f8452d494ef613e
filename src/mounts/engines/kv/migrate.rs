//! Moves in secrets of version 1 from Vault and OpenBao: the row of a secret is called like its path, and contains the same JSON.

use serde_json::{Map, Value};

use super::v2::migrate as version_2;
use super::{has_version_2, plain_name};
use coffer_sdk::migrate::MountImport;
use coffer_types::Secret;
use coffer_types::limits::BATCH_BYTES_MAX;
use coffer_vault_backup::{BackupError, Row};

/// Translates a mount of either version.
pub(super) fn migrate(import: &mut MountImport<'_>) -> Result<(), BackupError> {
    if import.entry.options.as_ref().is_some_and(has_version_2) {
        return version_2::migrate(import);
    }
    let (backup, entry) = (import.backup, import.entry);
    for row in backup.scan(&entry.rows) {
        take_plain(import, row?)?;
    }
    Ok(())
}

/// Translates a secret of version 1. Reports whether it was carried.
pub(super) fn take_plain(import: &mut MountImport<'_>, row: Row) -> Result<bool, BackupError> {
    let path = row.key[import.entry.rows.len()..].to_owned();
    let Some(json) = checked(import, &path, row.value) else { return Ok(false) };
    import.write(|storage| storage.put(&plain_name(&path), json))?;
    import.report.carry("secrets");
    Ok(true)
}

/// Returns the row of a secret: its text as it is, so that numbers keep their digits. The limits of requests don't apply. `None` if Coffer
/// could not read the row.
pub(super) fn checked(import: &mut MountImport<'_>, subject: &str, json: Secret<Vec<u8>>) -> Option<Secret<Vec<u8>>> {
    if json.expose().len() > BATCH_BYTES_MAX {
        let text =
            format!("the secret is larger than a write may be ({BATCH_BYTES_MAX} bytes): it cannot be patched, or changed by the next run");
        import.report.change([import.path, subject].concat(), text);
    }
    match serde_json::from_slice::<Option<Map<String, Value>>>(json.expose()) {
        Ok(Some(_)) => Some(json),
        // `null` is stored for a version without data.
        Ok(None) => Some(Secret::new(b"{}".to_vec())),
        Err(_) => {
            import.lose(subject, "the secret is not carried: it must be a JSON object with less than 128 levels and numbers below 1e308");
            None
        }
    }
}
