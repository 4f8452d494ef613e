//! Counted fsyncs of the log: segments, their folder, and the mark.
//!
//! Not here: when to sync (`log::writer`), recovery (`log::recovery`).

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use super::disk::{DiskFile, LogFileSystem, SyncMode};
use super::writer::LogCounts;
use crate::metrics;

/// Syncs files and counts the syncs.
#[derive(Clone)]
pub struct LogSync {
    counts: Arc<LogCounts>,
    disk: Arc<dyn LogFileSystem>,
}

impl LogSync {
    /// Creates the counter for files on `disk`.
    pub fn new(counts: Arc<LogCounts>, disk: Arc<dyn LogFileSystem>) -> Self {
        Self { counts, disk }
    }

    /// Returns the file system of the log.
    pub fn disk(&self) -> &Arc<dyn LogFileSystem> {
        &self.disk
    }

    /// Makes `file` durable.
    ///
    /// # Errors
    /// If the fsync fails: then it is unknown which writes are durable.
    pub fn file(&self, file: &dyn DiskFile, depth: SyncMode) -> io::Result<()> {
        self.counted(|| file.sync(depth))
    }

    /// Makes the names in `folder` durable.
    ///
    /// # Errors
    /// If the fsync fails.
    pub fn folder(&self, folder: &Path) -> io::Result<()> {
        self.counted(|| self.disk.sync_folder(folder))
    }

    fn counted(&self, sync: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let began = Instant::now();
        sync()?;
        self.counts.syncs.fetch_add(1, Ordering::Relaxed);
        metrics::log_synced(began.elapsed());
        Ok(())
    }
}
