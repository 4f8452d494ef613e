//! Moves in the configuration and roles from Vault and OpenBao. The provider is not contacted.

use super::config::{Config, ROW};
use coffer_sdk::migrate::MountImport;
use coffer_vault_backup::BackupError;

pub(super) fn migrate(import: &mut MountImport<'_>) -> Result<(), BackupError> {
    import.store_config(ROW, &[], |fields| Config::from_request(fields, None))?;
    import.create_all("role/", "role/", "JWT roles", |_| {})
}
