//! Errors of reading a backup.

use std::io;

/// Error of reading a backup.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The file has another format.
    #[error("not a backup of Vault or OpenBao: expected a snapshot, a file vault.db, or a folder of the file storage")]
    Foreign,
    /// The archive ends too early, or lacks its last members.
    #[error(
        "the snapshot is incomplete: it was cut off, or the server could not reach its auto-unseal service while saving it. Save it again"
    )]
    Incomplete,
    /// The content contradicts its checksums or its format.
    #[error("the backup is damaged: {0}")]
    Damaged(String),
    /// A row is authentic, but has other JSON than expected.
    #[error(
        "row {row:?} is intact, but Coffer doesn't know its format (JSON column {column}): please report it, with the old server's version"
    )]
    UnknownFormat {
        /// Key of the row.
        row: String,
        /// Position of the first unexpected value.
        column: usize,
    },
    /// A row cannot be decrypted or parsed.
    #[error("row {row:?} is damaged: {reason}")]
    Row {
        /// Key of the row.
        row: String,
        /// Cause.
        reason: String,
    },
    /// The unseal keys are missing or wrong.
    #[error("{0}")]
    Keys(String),
    /// The file or the temporary file cannot be accessed.
    #[error("the backup cannot be read: {0}")]
    Unreadable(io::Error),
}

impl From<io::Error> for BackupError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::UnexpectedEof => Self::Incomplete,
            io::ErrorKind::InvalidData => Self::Damaged(error.to_string()),
            _ => Self::Unreadable(error),
        }
    }
}

impl BackupError {
    /// An error of one row.
    pub fn row(row: &str, reason: impl ToString) -> Self {
        Self::Row { row: row.to_owned(), reason: reason.to_string() }
    }

    /// A damaged backup.
    pub(crate) fn damaged(reason: impl Into<String>) -> Self {
        Self::Damaged(reason.into())
    }
}
