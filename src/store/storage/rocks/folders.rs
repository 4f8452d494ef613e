//! Folder of the state: `state-N`, named by the file `CURRENT`, which is replaced atomically.
//!
//! After a crash, `CURRENT` names the old folder or the new one. The next start removes all others.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use crate::StorageError;
use coffer_chaos::failpoint;
use coffer_files::Access;

const POINTER: &str = "CURRENT";

/// Folder of a state.
pub(super) struct StateFolder {
    parent: PathBuf,
    number: u64,
    is_replaced: AtomicBool,
}

impl StateFolder {
    fn numbered(parent: &Path, number: u64) -> Self {
        Self { parent: parent.to_owned(), number, is_replaced: AtomicBool::new(false) }
    }

    /// Returns the current folder in `parent`. Removes other folders that a crash has left.
    pub(super) fn current(parent: &Path) -> Result<Self, StorageError> {
        fs::create_dir_all(parent).map_err(StorageError::io("create the folder of the state"))?;
        let number = match fs::read_to_string(parent.join(POINTER)) {
            Ok(name) => number_of(name.trim()).ok_or(StorageError::Corrupt("the file CURRENT"))?,
            Err(source) if source.kind() == std::io::ErrorKind::NotFound => 1,
            Err(source) => return Err(StorageError::io("read the file CURRENT")(source)),
        };
        let current = Self::numbered(parent, number);
        for entry in fs::read_dir(parent).map_err(StorageError::io("read the folder of the state"))? {
            let path = entry.map_err(StorageError::io("read the folder of the state"))?.path();
            let is_state = path.file_name().and_then(|name| name.to_str()).and_then(number_of).is_some();
            if is_state && path != current.path() {
                fs::remove_dir_all(&path).map_err(StorageError::io("remove a replaced state"))?;
            }
        }
        Ok(current)
    }

    /// Moves the contents of `from` to the next folder.
    pub(super) fn moved_from(&self, from: &Path) -> Result<Self, StorageError> {
        let next = Self::numbered(&self.parent, self.number + 1);
        let path = next.path();
        if path.exists() {
            fs::remove_dir_all(&path).map_err(StorageError::io("remove an unfinished state"))?;
        }
        if fs::rename(from, &path).is_err() {
            copy(from, &path).map_err(StorageError::io("copy a checkpoint"))?;
        }
        sync(&path)?;
        sync(&self.parent)?;
        Ok(next)
    }

    /// Makes this folder the current one.
    pub(super) fn make_current(&self) -> Result<(), StorageError> {
        let action = "replace the file CURRENT";
        failpoint!("pointer-rename.before", StorageError::io(action)(std::io::Error::other("told to fail")));
        coffer_files::replace(&self.parent.join(POINTER), self.name().as_bytes(), Access::default()).map_err(StorageError::io(action))?;
        failpoint!("pointer-rename.after", StorageError::io(action)(std::io::Error::other("told to fail")));
        Ok(())
    }

    /// Removes the folder after the last reader has finished.
    pub(super) fn replaced(&self) {
        self.is_replaced.store(true, Ordering::Relaxed);
    }

    pub(super) fn path(&self) -> PathBuf {
        self.parent.join(self.name())
    }

    fn name(&self) -> String {
        format!("state-{}", self.number)
    }
}

impl Drop for StateFolder {
    fn drop(&mut self) {
        if self.is_replaced.load(Ordering::Relaxed)
            && let Err(error) = fs::remove_dir_all(self.path())
        {
            tracing::warn!(%error, "failed to remove the replaced state, the next start retries");
        }
    }
}

fn number_of(name: &str) -> Option<u64> {
    name.strip_prefix("state-")?.parse().ok()
}

fn sync(folder: &Path) -> Result<(), StorageError> {
    coffer_files::sync_folder(folder).map_err(StorageError::io("sync a folder"))
}

fn copy(from: &Path, to: &Path) -> std::io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy(&entry.path(), &target)?;
        } else {
            fs::copy(entry.path(), &target)?;
            File::open(&target)?.sync_all()?;
        }
    }
    fs::remove_dir_all(from)
}
