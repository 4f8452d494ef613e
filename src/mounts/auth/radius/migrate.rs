//! Moves in the configuration, and the policies of users, from Vault and OpenBao.

use super::folded;
use crate::mapping;
use coffer_sdk::migrate::MountImport;
use coffer_vault_backup::BackupError;

pub(super) fn migrate(import: &mut MountImport<'_>) -> Result<(), BackupError> {
    import.configure("config", |_| {})?;
    mapping::migrate(import, &folded)
}
