//! Moves in the connection and roles from Vault and OpenBao.

use coffer_sdk::migrate::MountImport;
use coffer_vault_backup::BackupError;

pub(super) fn migrate(import: &mut MountImport<'_>) -> Result<(), BackupError> {
    import.configure("config/connection", |stored| {
        stored.insert("verify_connection".to_owned(), false.into());
    })?;
    import.configure("config/lease", |_| {})?;
    import.create_all("role/", "roles/", "RabbitMQ roles", |stored| {
        // The API has these as JSON texts.
        for field in ["vhosts", "vhost_topics"] {
            if let Some(value) = stored.remove(field).filter(|value| !value.is_null()) {
                stored.insert(field.to_owned(), value.to_string().into());
            }
        }
    })
}
