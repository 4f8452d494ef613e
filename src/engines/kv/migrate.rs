//! Moves in secrets of version 1 from Vault and OpenBao: the row of a secret is called like its path, and contains the same JSON.

use super::v2::migrate as version_2;
use super::{has_version_2, plain_name};
use coffer_migrate::{BackupError, Row};
use coffer_sdk::migrate::MountImport;
use coffer_types::json_object;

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
    // The text is stored as it is, so that numbers keep their digits.
    if let Err(error) = json_object::parse(row.value.expose()) {
        import.lose(&path, error);
        return Ok(false);
    }
    import.write(|storage| storage.put(&plain_name(&path), row.value))?;
    import.report.carry("secrets");
    Ok(true)
}
