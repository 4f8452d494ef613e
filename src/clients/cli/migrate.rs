//! Interface to translate a backup of Vault or OpenBao. The command line doesn't depend on engines: the program passes in the function.

use std::io::Write;

use coffer_vault_backup::{BackupError, MigrationReport, UnsealedBackup};

/// Translates a backup to a snapshot of Coffer, and reports what is not carried as it was.
///
/// # Errors
/// If the backup is damaged, or the snapshot cannot be written.
pub type TranslateBackup = fn(&UnsealedBackup, snapshot: &mut dyn Write) -> Result<MigrationReport, BackupError>;
