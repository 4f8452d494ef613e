//! Reads backups of Vault and OpenBao: a snapshot, the file `vault.db` of a node, or a folder of the `file` storage.
//!
//! A [`Backup`] contains encrypted rows. With the unseal keys it becomes an [`UnsealedBackup`], which decrypts single rows on demand. All
//! formats become one sorted temporary file ([`row_file`](RowFile)), so memory use does not depend on the size of the backup.
//!
//! Everything in a backup is checked, because backups are input from outside. Not here: the meaning of an engine's rows.

mod bolt;
mod compression;
mod error;
mod folder;
mod keyring;
mod ledger;
mod mounts;
mod namespaces;
#[cfg(any(test, fuzzing))]
pub mod properties;
mod read_rows;
mod report;
mod row_file;
mod seal;
mod shares;
mod snapshot;
mod survey;
#[cfg(test)]
mod tests;
mod unsealed;
mod values;

use std::fs::File;
use std::io::{Read, Seek};
use std::path::Path;

pub use error::BackupError;
pub use keyring::KeyRotation;
pub use ledger::{RowCounts, RowOutcome};
pub use mounts::{MountConfig, MountEntry, MountTable};
pub use namespaces::Namespace;
pub use report::{MigrationReport, Note, NoteKind};
pub use row_file::{EncryptedRow, RowFile, unnamed_file};
pub use seal::{SealConfig, SealKey, Unwrap};
pub use shares::parse_key;
pub use survey::{Survey, SurveyedMount};
pub use unsealed::{Row, UnsealedBackup};
pub use values::{ProtoTime, seconds, timestamp, token_type};

use row_file::RowFileWriter;

/// Format of a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackupFormat {
    /// Archive of `operator raft snapshot save`.
    Snapshot,
    /// Database file of a node with integrated storage.
    Database,
    /// Folder of the `file` storage.
    Folder,
}

/// Backup of another server, still encrypted.
#[derive(Debug)]
pub struct Backup {
    rows: RowFile,
    format: BackupFormat,
    index: Option<u64>,
}

impl Backup {
    /// Reads a complete backup into a temporary file. Calls `progress` with the number of rows that were read.
    ///
    /// # Errors
    /// If the backup is incomplete, damaged, or of another kind.
    pub fn open(path: &Path, progress: &mut dyn FnMut(u64)) -> Result<Self, BackupError> {
        let mut rows = RowFileWriter::create(progress)?;
        if path.is_dir() {
            let database = path.join(bolt::FILE_NAME);
            if database.is_file() {
                return Self::open_file(File::open(database)?, rows);
            }
            folder::read(path, &mut rows)?;
            return Ok(Self { rows: rows.finish()?, format: BackupFormat::Folder, index: None });
        }
        Self::open_file(File::open(path)?, rows)
    }

    fn open_file(mut file: File, mut rows: RowFileWriter<'_>) -> Result<Self, BackupError> {
        let mut beginning = Vec::new();
        file.by_ref().take(bolt::HEAD_BYTES).read_to_end(&mut beginning)?;
        file.rewind()?;
        let (format, index) = if bolt::is_database(&beginning) {
            (BackupFormat::Database, bolt::read(&file, &mut rows)?)
        } else {
            (BackupFormat::Snapshot, Some(snapshot::read(file, &mut rows)?))
        };
        Ok(Self { rows: rows.finish()?, format, index })
    }

    /// Returns the format.
    pub fn format(&self) -> BackupFormat {
        self.format
    }

    /// Returns the index of the last log entry in the backup, if the format contains it.
    pub fn index(&self) -> Option<u64> {
        self.index
    }

    /// Returns the encrypted rows.
    pub fn rows(&self) -> &RowFile {
        &self.rows
    }

    /// Returns the seal configuration, which is not encrypted.
    ///
    /// # Errors
    /// If the row is missing or invalid.
    pub fn seal_config(&self) -> Result<SealConfig, BackupError> {
        seal::config(&self.rows)
    }

    /// Decrypts the keyring.
    ///
    /// # Errors
    /// If the keys are not those of this backup.
    pub fn unseal(self, key: SealKey<'_>) -> Result<UnsealedBackup, BackupError> {
        let keys = seal::unseal(&self.rows, key)?;
        Ok(UnsealedBackup::new(self.rows, keys))
    }
}
