//! Moves in the access, TTLs and roles from Vault.

use coffer_migrate::BackupError;
use coffer_sdk::migrate::MountImport;

pub(super) fn migrate(import: &mut MountImport<'_>) -> Result<(), BackupError> {
    import.configure("config/access", |_| {})?;
    import.configure("config/lease", |_| {})?;
    import.create_all("role/", "role/", "Nomad roles", |_| {})
}
