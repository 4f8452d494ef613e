//! Moves in the configuration and roles from Vault.

use coffer_sdk::migrate::MountImport;
use coffer_vault_backup::BackupError;

/// Records of rotations. The current secret stays valid without them.
const WITHOUT_EFFECT: [&str; 6] = [
    "client_secret_key_id",
    "new_client_secret",
    "new_client_secret_created",
    "new_client_secret_expiration_date",
    "new_client_secret_key_id",
    "root_password_expiration_date",
];

pub(super) fn migrate(import: &mut MountImport<'_>) -> Result<(), BackupError> {
    import.configure("config", |stored| WITHOUT_EFFECT.iter().for_each(|name| drop(stored.remove(*name))))?;
    import.create_all("role/", "role/", "Azure logins", |_| {})
}
