//! The system's file system with a hook, with which tests delay and count calls.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, io};

use super::disk::{DiskFile, LogFileSystem, OpenMode, SyncMode, SystemDisk};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum DiskCall {
    Read,
    Sync(SyncMode),
}

type Hook = Arc<dyn Fn(DiskCall, &Path) + Send + Sync>;

/// Returns a file system that runs `hook` before each call.
pub fn hooked_disk(hook: impl Fn(DiskCall, &Path) + Send + Sync + 'static) -> Arc<dyn LogFileSystem> {
    Arc::new(HookedDisk(Arc::new(hook)))
}

struct HookedDisk(Hook);

struct HookedFile {
    file: Arc<dyn DiskFile>,
    path: PathBuf,
    hook: Hook,
}

impl fmt::Debug for HookedDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("HookedDisk")
    }
}

impl DiskFile for HookedFile {
    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<()> {
        self.file.write_at(bytes, at)
    }
    fn read_at(&self, out: &mut [u8], at: u64) -> io::Result<()> {
        (self.hook)(DiskCall::Read, &self.path);
        self.file.read_at(out, at)
    }
    fn cut(&self, len: u64) -> io::Result<()> {
        self.file.cut(len)
    }
    fn sync(&self, depth: SyncMode) -> io::Result<()> {
        (self.hook)(DiskCall::Sync(depth), &self.path);
        self.file.sync(depth)
    }
}

impl LogFileSystem for HookedDisk {
    fn make_folder(&self, folder: &Path) -> io::Result<()> {
        SystemDisk.make_folder(folder)
    }
    fn names(&self, folder: &Path) -> io::Result<Vec<String>> {
        SystemDisk.names(folder)
    }
    fn read(&self, file: &Path) -> io::Result<Vec<u8>> {
        SystemDisk.read(file)
    }
    fn open(&self, file: &Path, how: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(HookedFile { file: SystemDisk.open(file, how)?, path: file.to_owned(), hook: self.0.clone() }))
    }
    fn remove(&self, file: &Path) -> io::Result<()> {
        SystemDisk.remove(file)
    }
    fn sync_folder(&self, folder: &Path) -> io::Result<()> {
        (self.0)(DiskCall::Sync(SyncMode::All), folder);
        SystemDisk.sync_folder(folder)
    }
}
