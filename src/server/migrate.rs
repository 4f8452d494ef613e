//! `operator migrate`: translates a backup of Vault or OpenBao with all engines of this build.

use std::io::Write;
use std::sync::Arc;

use super::assembly::kinds;
use coffer_crypto::OsEntropy;
use coffer_types::{Clock as _, SystemClock};
use coffer_vault_backup::{BackupError, MigrationReport, UnsealedBackup};

/// Translates `backup`, and writes the snapshot to `snapshot`.
///
/// # Errors
/// If the backup is damaged, or the snapshot cannot be written.
pub fn translate_backup(backup: &UnsealedBackup, snapshot: &mut dyn Write) -> Result<MigrationReport, BackupError> {
    coffer_core::migrate::translate(backup, kinds(), Arc::new(OsEntropy), SystemClock.now(), snapshot)
}
