//! File system of the log. The server uses that of the operating system, the simulator a disk that loses unsynced data.
//!
//! Calls are as coarse as the log's own: one per batch. Not here: the content of the files (`log::file`), when they are synced
//! (`log::writer`).

use std::fmt;
use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use coffer_telemetry::FileSystemUsage;

/// Size of a page of the page cache, and alignment of direct I/O.
pub const BLOCK: u64 = 4096;

/// Parts of a file that a sync makes durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncMode {
    /// Content and length: fdatasync.
    Bytes,
    /// Content and metadata: fsync. For new files and for folders.
    All,
}

/// Modes of opening a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// An existing file, for reading.
    Read,
    /// An existing file, for truncating and appending.
    Write,
    /// A new file, for appending. Fails if the file exists.
    New,
    /// Creates the file if it is missing.
    Make,
}

/// An open file.
pub trait DiskFile: Send + Sync + 'static {
    /// Writes `bytes` at offset `at`. A file that is open for appending may add zeros up to the end of the last block.
    ///
    /// # Errors
    /// If the write fails. Some of the bytes may have been written.
    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<()>;
    /// Writes zeros to `range`, which follows all other bytes of the file.
    ///
    /// # Errors
    /// If the write fails. Some of the zeros may have been written.
    fn write_zeros(&self, mut range: Range<u64>) -> io::Result<()> {
        // Page by page: then the kernel tracks dirty pages separately, and a later fsync writes only the pages that have changed.
        while !range.is_empty() {
            let end = (range.start + 1).next_multiple_of(BLOCK);
            self.write_at(&[0; BLOCK as usize][..(end - range.start) as usize], range.start)?;
            range.start = end;
        }
        Ok(())
    }
    /// Reads `out.len()` bytes at offset `at`.
    ///
    /// # Errors
    /// If the file ends before, or cannot be read.
    fn read_at(&self, out: &mut [u8], at: u64) -> io::Result<()>;
    /// Truncates the file to `len` bytes.
    ///
    /// # Errors
    /// If the file can't be truncated.
    fn cut(&self, len: u64) -> io::Result<()>;
    /// Makes the file durable.
    ///
    /// # Errors
    /// If the sync fails. It is unknown then which writes are durable.
    fn sync(&self, depth: SyncMode) -> io::Result<()>;
}

/// Space on a disk, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskUsage {
    /// Free space for this process.
    pub free: u64,
    /// Size of the file system.
    pub total: u64,
}

/// The file system operations that the log needs.
pub trait LogFileSystem: fmt::Debug + Send + Sync + 'static {
    /// Creates `folder` and its missing parents.
    ///
    /// # Errors
    /// If the folder can't be created.
    fn make_folder(&self, folder: &Path) -> io::Result<()>;
    /// Returns the names in `folder`, unordered.
    ///
    /// # Errors
    /// If it cannot be read.
    fn names(&self, folder: &Path) -> io::Result<Vec<String>>;
    /// Reads a whole file.
    ///
    /// # Errors
    /// If it cannot be read.
    fn read(&self, file: &Path) -> io::Result<Vec<u8>>;
    /// Opens a file.
    ///
    /// # Errors
    /// If the file can't be opened, or exists and must not.
    fn open(&self, file: &Path, how: OpenMode) -> io::Result<Arc<dyn DiskFile>>;
    /// Removes a file.
    ///
    /// # Errors
    /// If it cannot be removed.
    fn remove(&self, file: &Path) -> io::Result<()>;
    /// Makes the names in `folder` durable.
    ///
    /// # Errors
    /// If the sync fails.
    fn sync_folder(&self, folder: &Path) -> io::Result<()>;
    /// Space on the disk of `folder`.
    ///
    /// # Errors
    /// If the file system doesn't report it.
    fn usage(&self, _folder: &Path) -> io::Result<DiskUsage> {
        Ok(DiskUsage { free: u64::MAX, total: u64::MAX })
    }
    /// Returns the duration of the next sync, where time is simulated. `None`: syncs block, so the log is written by a thread of its own.
    #[cfg(feature = "sim")]
    fn simulated_sync(&self) -> Option<std::time::Duration> {
        None
    }
}

/// The system's file system.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemDisk;

impl DiskFile for File {
    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<()> {
        self.write_all_at(bytes, at)
    }
    fn read_at(&self, out: &mut [u8], at: u64) -> io::Result<()> {
        self.read_exact_at(out, at)
    }
    fn cut(&self, len: u64) -> io::Result<()> {
        self.set_len(len)
    }
    fn sync(&self, depth: SyncMode) -> io::Result<()> {
        match depth {
            SyncMode::Bytes => self.sync_data(),
            SyncMode::All => self.sync_all(),
        }
    }
}

impl LogFileSystem for SystemDisk {
    fn make_folder(&self, folder: &Path) -> io::Result<()> {
        fs::create_dir_all(folder)
    }
    fn names(&self, folder: &Path) -> io::Result<Vec<String>> {
        fs::read_dir(folder)?.map(|file| Ok(file?.file_name().to_string_lossy().into_owned())).collect()
    }
    fn read(&self, file: &Path) -> io::Result<Vec<u8>> {
        fs::read(file)
    }
    fn open(&self, file: &Path, how: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let mut options = File::options();
        options.read(true).write(how != OpenMode::Read);
        match how {
            OpenMode::Read | OpenMode::Write => {}
            OpenMode::New => drop(options.create_new(true)),
            OpenMode::Make => drop(options.create(true).truncate(false)),
        }
        let opened = options.open(file)?;
        #[cfg(target_os = "linux")]
        if matches!(how, OpenMode::Write | OpenMode::New) {
            return Ok(super::direct_file::direct_if_supported(opened, file));
        }
        Ok(Arc::new(opened))
    }
    fn remove(&self, file: &Path) -> io::Result<()> {
        fs::remove_file(file)
    }
    fn sync_folder(&self, folder: &Path) -> io::Result<()> {
        coffer_files::sync_folder(folder)
    }
    fn usage(&self, folder: &Path) -> io::Result<DiskUsage> {
        let usage = FileSystemUsage::read(folder)?;
        Ok(DiskUsage { free: usage.writable(), total: usage.total })
    }
}
