//! Moves in the access, TTLs and roles from Vault.

use coffer_sdk::migrate::MountImport;
use coffer_vault_backup::BackupError;

pub(super) fn migrate(import: &mut MountImport<'_>) -> Result<(), BackupError> {
    import.configure("config/access", |_| {})?;
    import.configure("config/lease", |_| {})?;
    import.create_all("role/", "role/", "Nomad roles", |_| {})
}
