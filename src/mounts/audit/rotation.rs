//! Rotation of an audit file by its size. The space of the current file is allocated in advance, so a full disk rejects no record.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use super::AuditError;
use coffer_types::text::parse_bytes;

const BYTES_MIN: u64 = 1024 * 1024;
const FILES_DEFAULT: u32 = 8;
const FILES_MAX: u32 = 1000;

/// The options `rotate_bytes` and `rotate_max_files`.
#[derive(Clone, Copy)]
pub(super) struct Rotation {
    pub(super) bytes: u64,
    /// Number of former files. `FILE.1` is the newest.
    files: u32,
}

impl Rotation {
    pub(super) fn parse(options: &BTreeMap<String, String>) -> Result<Option<Self>, AuditError> {
        let (bytes, files) = (options.get("rotate_bytes"), options.get("rotate_max_files"));
        if bytes.is_none() && files.is_none() {
            return Ok(None);
        }
        let bytes = bytes.and_then(|text| parse_bytes(text)).filter(|bytes| *bytes >= BYTES_MIN);
        let files = files.map_or(Some(FILES_DEFAULT), |text| text.parse().ok()).filter(|files| (1..=FILES_MAX).contains(files));
        let invalid = || AuditError::Options(format!("rotate_bytes must be at least 1MiB, and rotate_max_files from 1 to {FILES_MAX}"));
        bytes.zip(files).map(|(bytes, files)| Some(Self { bytes, files })).ok_or_else(invalid)
    }

    /// Makes `path` the newest former file, in place of the oldest one.
    pub(super) fn shift(self, path: &Path) -> io::Result<()> {
        for number in (0..self.files).rev() {
            match fs::rename(numbered(path, number), numbered(path, number + 1)) {
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    /// Allocates the space of `file`. On a full disk, the oldest files yield theirs. Reports whether it has deleted any.
    pub(super) fn allocate(self, file: &File, path: &Path) -> bool {
        let (mut oldest_first, mut has_removed) = ((1..=self.files).rev().map(|number| numbered(path, number)), false);
        while allocate(file, self.bytes).is_err_and(|error| error.kind() == ErrorKind::StorageFull)
            && let Some(removed) = oldest_first.find(|path| fs::remove_file(path).is_ok())
        {
            tracing::error!(file = %removed.display(), "the disk is full, removed an audit file early");
            has_removed = true;
        }
        has_removed
    }
}

fn numbered(path: &Path, number: u32) -> PathBuf {
    if number == 0 { path.to_owned() } else { path.with_added_extension(number.to_string()) }
}

#[cfg(target_os = "linux")]
fn allocate(file: &File, bytes: u64) -> io::Result<()> {
    Ok(nix::fcntl::fallocate(file, nix::fcntl::FallocateFlags::FALLOC_FL_KEEP_SIZE, 0, bytes.try_into().unwrap_or(i64::MAX))?)
}

#[cfg(not(target_os = "linux"))]
fn allocate(_: &File, _: u64) -> io::Result<()> {
    Err(ErrorKind::Unsupported.into())
}
