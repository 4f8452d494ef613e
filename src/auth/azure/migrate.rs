//! Moves in the configuration and roles from Vault.

use coffer_migrate::BackupError;
use coffer_sdk::migrate::MountImport;

/// Settings of the rotation of the client secret, and of retries, which Coffer doesn't have.
const WITHOUT_EFFECT: [&str; 10] = [
    "client_secret_key_id",
    "max_retries",
    "max_retry_delay",
    "new_client_secret",
    "new_client_secret_created",
    "new_client_secret_expiration_date",
    "new_client_secret_key_id",
    "retry_delay",
    "root_password_expiration_date",
    "root_password_ttl",
];

pub(super) fn migrate(import: &mut MountImport<'_>) -> Result<(), BackupError> {
    import.configure("config", |stored| WITHOUT_EFFECT.iter().for_each(|name| drop(stored.remove(*name))))?;
    import.create_all("role/", "role/", "Azure logins", |_| {})
}
