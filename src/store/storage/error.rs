//! Errors of the state store.

/// Error of the state store. Its text is for the log, unless the variant states otherwise.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// RocksDB reports an error.
    #[error("{action}")]
    Rocks {
        /// The failed action.
        action: &'static str,
        /// Error of RocksDB.
        #[source]
        source: rocksdb::Error,
    },
    /// The file system reports an error.
    #[error("{action}")]
    Io {
        /// The failed action.
        action: &'static str,
        /// Error of the operating system.
        #[source]
        source: std::io::Error,
    },
    /// Stored data is damaged.
    #[error("stored data is damaged: {0}")]
    Corrupt(&'static str),
    /// A view of an earlier time lacks the row. The text is for the client.
    #[error("{0}")]
    NotRetained(String),
}

/// Text of ENOSPC in errors of RocksDB.
const NO_SPACE: &str = "No space left on device";

impl StorageError {
    /// Reports whether the disk is full. A commit that failed so has stored nothing, and can be repeated: RocksDB refuses writes from the moment
    /// that it could not write a file until there is space.
    pub fn is_out_of_space(&self) -> bool {
        match self {
            Self::Rocks { source, .. } => source.kind() == rocksdb::ErrorKind::IOError && source.as_ref().contains(NO_SPACE),
            Self::Io { source, .. } => source.kind() == std::io::ErrorKind::StorageFull,
            Self::Corrupt(_) | Self::NotRetained(_) => false,
        }
    }
    /// Adds the failed action to an error of RocksDB, for `map_err`.
    pub(super) fn rocks(action: &'static str) -> impl FnOnce(rocksdb::Error) -> Self {
        move |source| Self::Rocks { action, source }
    }
    /// Adds the failed action to an I/O error, for `map_err`.
    pub(super) fn io(action: &'static str) -> impl FnOnce(std::io::Error) -> Self {
        move |source| Self::Io { action, source }
    }
}
