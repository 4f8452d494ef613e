//! Data folder: created with private permissions, locked by one process, and contains the name of this node.
//!
//! Not here: the contents of subfolders (`storage`, `raft`, `core::node::identity`).

use std::fs::{DirBuilder, File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use coffer_files::Access;

/// File with the name of this node.
const NODE_ID: &str = "node-id";
/// Lock file.
pub const LOCK_FILE: &str = "node.lock";
/// Entries in the folders of Vault's storages `file` and `raft` that contain data.
const VAULT_ENTRIES: [&str; 2] = ["core/_keyring", "vault.db"];

/// Error of opening the data folder.
#[derive(Debug, thiserror::Error)]
pub enum FolderError {
    /// The folder can't be created, read or written.
    #[error("cannot {action} {path}")]
    Io {
        /// The action that failed.
        action: &'static str,
        /// Path of the file or folder.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
    /// Another process uses the folder.
    #[error("the data folder {0} is in use by another process")]
    InUse(PathBuf),
    /// The folder contains data of Vault.
    #[error(
        "{path} holds data of Vault ({vault_entry}), which this server cannot read: use another folder, and move the data in with \
         coffer operator migrate (docs/tasks/move-in.md)"
    )]
    Foreign {
        /// The folder.
        path: PathBuf,
        /// The entry that identifies Vault's data.
        vault_entry: &'static str,
    },
    /// The data belongs to a node with another name.
    #[error("the data in {path} belongs to node {stored:?}, but node_id is {configured:?}: use another folder, or the old name")]
    OtherNode {
        /// The folder.
        path: PathBuf,
        /// Name of the node that the data belongs to.
        stored: String,
        /// The configured name.
        configured: String,
    },
}

/// A locked data folder. Unlocked on drop.
#[derive(Debug)]
pub struct DataFolder {
    path: PathBuf,
    _lock: File,
}

impl DataFolder {
    /// Creates the folder if it is missing, and locks it.
    ///
    /// # Errors
    /// See [`FolderError`].
    pub fn take(path: &Path) -> Result<Self, FolderError> {
        let io = |action, path: &Path| {
            let path = path.to_owned();
            move |source| FolderError::Io { action, path, source }
        };
        DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(io("make", path))?;
        let mode = path.metadata().map_err(io("read", path))?.permissions().mode();
        if mode & 0o077 != 0 {
            tracing::warn!(path = %path.display(), mode = format!("{:o}", mode & 0o777), "other users can read the data folder");
        }
        let vault_entry = VAULT_ENTRIES.into_iter().find(|name| path.join(name).exists());
        if let Some(vault_entry) = vault_entry.filter(|_| !path.join(NODE_ID).exists()) {
            return Err(FolderError::Foreign { path: path.to_owned(), vault_entry });
        }
        let lock_path = path.join(LOCK_FILE);
        let lock =
            OpenOptions::new().create(true).truncate(false).write(true).mode(0o600).open(&lock_path).map_err(io("open", &lock_path))?;
        match lock.try_lock() {
            Ok(()) => Ok(Self { path: path.to_owned(), _lock: lock }),
            Err(TryLockError::WouldBlock) => Err(FolderError::InUse(path.to_owned())),
            Err(TryLockError::Error(source)) => Err(FolderError::Io { action: "lock", path: lock_path, source }),
        }
    }

    /// Returns the path of the folder.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the name of this node: `wanted`, the stored one, or a new one. Stores it.
    ///
    /// # Errors
    /// If the data belongs to a node with another name.
    pub fn node_name(&self, configured: Option<&str>) -> Result<String, FolderError> {
        let path = self.path.join(NODE_ID);
        let stored = match std::fs::read_to_string(&path) {
            Ok(text) => Some(text.trim().to_owned()).filter(|name| !name.is_empty()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(source) => return Err(FolderError::Io { action: "read", path, source }),
        };
        match (stored, configured) {
            (Some(stored), None) => Ok(stored),
            (Some(stored), Some(configured)) if stored == configured => Ok(stored),
            (Some(stored), Some(configured)) => {
                Err(FolderError::OtherNode { path: self.path.clone(), stored, configured: configured.to_owned() })
            }
            (None, configured) => {
                let name = configured.map_or_else(|| uuid::Uuid::new_v4().to_string(), str::to_owned);
                coffer_files::replace(&path, name.as_bytes(), Access::PRIVATE).map_err(|source| FolderError::Io {
                    action: "write",
                    path,
                    source,
                })?;
                Ok(name)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_is_locked_by_one_process() {
        let temp = tempfile::tempdir().unwrap();
        let path = temp.path().join("data");
        let first = DataFolder::take(&path).unwrap();
        assert!(matches!(DataFolder::take(&path), Err(FolderError::InUse(_))));
        drop(first);
        DataFolder::take(&path).unwrap();
    }

    #[test]
    fn a_folder_with_data_of_vault_is_rejected() {
        let temp = tempfile::tempdir().unwrap();
        std::fs::create_dir(temp.path().join("core")).unwrap();
        DataFolder::take(temp.path()).unwrap();
        std::fs::write(temp.path().join("core/_keyring"), "{}").unwrap();
        let error = DataFolder::take(temp.path()).unwrap_err().to_string();
        assert!(error.contains("holds data of Vault (core/_keyring)"), "{error}");
    }

    #[test]
    fn the_name_of_a_node_is_stored() {
        let temp = tempfile::tempdir().unwrap();
        let folder = DataFolder::take(temp.path()).unwrap();
        let name = folder.node_name(None).unwrap();
        assert_eq!(folder.node_name(None).unwrap(), name);
        assert!(matches!(folder.node_name(Some("other")), Err(FolderError::OtherNode { .. })));
        assert_eq!(folder.node_name(Some(&name)).unwrap(), name);
    }
}
