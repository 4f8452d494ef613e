//! Moves in the configuration, and the policies of teams and users, from Vault.

use coffer_sdk::migrate::MountImport;
use coffer_vault_backup::BackupError;

pub(super) fn migrate(import: &mut MountImport<'_>) -> Result<(), BackupError> {
    import.configure("config", |_| {})?;
    // `key` repeats the name of the row.
    import.create_all("struct/map/teams/", "map/teams/", "GitHub teams", |stored| drop(stored.remove("key")))?;
    import.create_all("struct/map/users/", "map/users/", "GitHub users", |stored| drop(stored.remove("key")))
}
