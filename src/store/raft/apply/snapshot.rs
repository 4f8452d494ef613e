//! Snapshots: folders with a checkpoint of the state, and a head with its position.
//!
//! One snapshot is current. An older one is deleted when it is no longer being sent. Incoming snapshots are staged in separate folders, so
//! installing one is quick, and a broken transfer leaves the state unchanged. Not here: when a snapshot is taken (`compaction`), how it is
//! sent (`transport`).

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::types::{Snapshot, SnapshotMeta, index_of};
use coffer_chaos::failpoint;
use coffer_files::sync_folder;
use coffer_storage::StateStore;

const HEAD: &str = "head.json";
const STATE: &str = "state";

/// The files of a snapshot.
#[derive(Clone, Debug)]
pub enum SnapshotFiles {
    /// A snapshot in this node's store. Its files may be read, but not moved.
    StoredSnapshot(Arc<StoredSnapshot>),
    /// A snapshot from the leader. Its files may be moved.
    Staged(PathBuf),
}

/// A snapshot in the store. Its folder is deleted when the snapshot is neither current nor being sent.
#[derive(Debug)]
pub struct StoredSnapshot {
    folder: PathBuf,
    is_obsolete: AtomicBool,
}

impl StoredSnapshot {
    /// Returns the checkpoint's folder.
    pub fn state(&self) -> PathBuf {
        self.folder.join(STATE)
    }
}

impl Drop for StoredSnapshot {
    fn drop(&mut self) {
        if self.is_obsolete.load(Ordering::Acquire)
            && let Err(error) = fs::remove_dir_all(&self.folder)
        {
            tracing::warn!(%error, "failed to remove an old snapshot");
        }
    }
}

/// Returns `None` if a crash has interrupted the removal of the snapshot.
fn read_head(path: &Path) -> io::Result<Option<SnapshotMeta>> {
    let bytes = match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        bytes => bytes?,
    };
    serde_json::from_slice(&bytes).map(Some).map_err(|error| {
        let remedy = "Start the release that wrote it. If it is damaged, move its folder away";
        io::Error::new(io::ErrorKind::InvalidData, format!("failed to parse {}: {error}. {remedy}", path.display()))
    })
}

/// All snapshots of this node.
pub struct SnapshotStore {
    folder: PathBuf,
    staging: PathBuf,
    scratch: PathBuf,
    current: Mutex<Option<(SnapshotMeta, Arc<StoredSnapshot>)>>,
    serial: AtomicU64,
}

impl SnapshotStore {
    /// Opens the store in `folder`: keeps the newest complete snapshot and removes everything else.
    ///
    /// # Errors
    /// If the folder cannot be read or written, or a complete snapshot has an invalid head.
    pub fn open(folder: &Path) -> io::Result<Self> {
        let (snapshot_store, staging, scratch) = (folder.join("snapshots"), folder.join("staging"), folder.join("restoring"));
        for left in [&staging, &scratch] {
            if left.exists() {
                fs::remove_dir_all(left)?;
            }
        }
        fs::create_dir_all(&staging)?;
        fs::create_dir_all(&snapshot_store)?;
        let mut newest: Option<(SnapshotMeta, PathBuf)> = None;
        for entry in fs::read_dir(&snapshot_store)? {
            let entry = entry?.path();
            let is_whole = entry.extension().is_none() && entry.join(STATE).is_dir();
            let head = if is_whole { read_head(&entry.join(HEAD))? } else { None };
            let old = match head {
                Some(head) if newest.as_ref().is_none_or(|(newest, _)| newest.last_log_id < head.last_log_id) => {
                    newest.replace((head, entry)).map(|(_, path)| path)
                }
                _ => Some(entry),
            };
            if let Some(old) = old {
                fs::remove_dir_all(old)?;
            }
        }
        let current = newest.map(|(meta, folder)| (meta, Arc::new(StoredSnapshot { folder, is_obsolete: AtomicBool::new(false) })));
        Ok(Self { folder: snapshot_store, staging, scratch, current: Mutex::new(current), serial: AtomicU64::new(0) })
    }

    /// Returns the current snapshot.
    pub fn current(&self) -> Option<Snapshot> {
        self.current
            .lock()
            .as_ref()
            .map(|(meta, shelved)| Snapshot { meta: meta.clone(), snapshot: SnapshotFiles::StoredSnapshot(shelved.clone()) })
    }

    /// Takes a snapshot of the present state, which `meta` must describe: no entry may be applied concurrently. Also returns the snapshot
    /// before it, because dropping that may delete gigabytes, for which the caller needn't wait.
    ///
    /// # Errors
    /// If the checkpoint can't be created.
    pub fn take(&self, store: &dyn StateStore, meta: SnapshotMeta) -> io::Result<(Snapshot, Option<Arc<StoredSnapshot>>)> {
        if let Some(current) = self.current()
            && current.meta.last_log_id == meta.last_log_id
        {
            return Ok((current, None));
        }
        let index = index_of(meta.last_log_id);
        let whole = self.folder.join(format!("{index:020}-{}-{}", std::process::id(), self.serial.fetch_add(1, Ordering::Relaxed)));
        let part = whole.with_extension("part");
        if part.exists() {
            fs::remove_dir_all(&part)?;
        }
        fs::create_dir(&part)?;
        store.checkpoint(&part.join(STATE)).map_err(io::Error::other)?;
        let head = part.join(HEAD);
        fs::write(&head, serde_json::to_vec(&meta)?)?;
        File::open(&head)?.sync_all()?;
        sync_folder(&part)?;
        failpoint!("snapshot-rename.before", io::Error::other("told to fail"));
        fs::rename(&part, &whole)?;
        failpoint!("snapshot-rename.after", io::Error::other("told to fail"));
        sync_folder(&self.folder)?;
        let shelved = Arc::new(StoredSnapshot { folder: whole, is_obsolete: AtomicBool::new(false) });
        let old = self.current.lock().replace((meta.clone(), shelved.clone())).map(|(_, old)| old);
        if let Some(old) = &old {
            old.is_obsolete.store(true, Ordering::Release);
        }
        Ok((Snapshot { meta, snapshot: SnapshotFiles::StoredSnapshot(shelved) }, old))
    }

    /// Creates an empty folder for an incoming snapshot. Removes earlier ones, whose transfers broke or are obsolete.
    ///
    /// # Errors
    /// If the folder can't be created.
    pub fn stage(&self) -> io::Result<PathBuf> {
        for old in fs::read_dir(&self.staging)? {
            fs::remove_dir_all(old?.path())?;
        }
        let folder = self.staging.join(self.serial.fetch_add(1, Ordering::Relaxed).to_string());
        fs::create_dir(&folder)?;
        Ok(folder)
    }

    /// Runs `work` with an empty folder in which it may build a state. The folder is removed afterwards, also after a crash.
    ///
    /// # Errors
    /// If the folder can't be created.
    pub fn with_scratch<T>(&self, work: impl FnOnce(&Path) -> T) -> io::Result<T> {
        if self.scratch.exists() {
            fs::remove_dir_all(&self.scratch)?;
        }
        fs::create_dir(&self.scratch)?;
        let done = work(&self.scratch);
        fs::remove_dir_all(&self.scratch)?;
        Ok(done)
    }

    /// Returns a folder that `StateStore::install` may move.
    ///
    /// # Errors
    /// If the files of a stored snapshot cannot be copied.
    pub fn prepare_for_install(&self, files: &SnapshotFiles) -> io::Result<PathBuf> {
        match files {
            SnapshotFiles::Staged(folder) => Ok(folder.clone()),
            SnapshotFiles::StoredSnapshot(shelved) => {
                let copy = self.stage()?;
                copy_files(&shelved.state(), &copy)?;
                Ok(copy)
            }
        }
    }
}

/// Copied, not linked, because opening a checkpoint writes to some of its files.
fn copy_files(from: &Path, to: &Path) -> io::Result<()> {
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            fs::create_dir(&target)?;
            copy_files(&entry.path(), &target)?;
        } else {
            fs::copy(entry.path(), &target)?;
            File::open(&target)?.sync_all()?;
        }
    }
    sync_folder(to)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_with_an_invalid_head_stops_the_start_and_is_kept() {
        let folder = tempfile::tempdir().unwrap();
        let snapshot = folder.path().join("snapshots/1");
        fs::create_dir_all(snapshot.join(STATE)).unwrap();
        fs::write(snapshot.join(HEAD), "{}").unwrap();
        let error = SnapshotStore::open(folder.path()).err().unwrap();
        assert_eq!(error.kind(), io::ErrorKind::InvalidData);
        assert!(snapshot.join(STATE).is_dir());
    }
}
