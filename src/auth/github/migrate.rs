//! Moves in the configuration, and the policies of teams and users, from Vault.

use coffer_migrate::BackupError;
use coffer_sdk::migrate::MountImport;

pub(super) fn migrate(import: &mut MountImport<'_>) -> Result<(), BackupError> {
    import.configure("config", |_| {})?;
    import.create_all("struct/map/teams/", "map/teams/", "GitHub teams", |_| {})?;
    import.create_all("struct/map/users/", "map/users/", "GitHub users", |_| {})
}
