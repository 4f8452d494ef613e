//! Free disk space: a node refuses writes while there is still room for everything that accepted writes need, and accepts them again once
//! there is free space.
//!
//! Accepted writes still need space for entries on their way to the log, and for rows that RocksDB has in memory. Where another process
//! fills the disk to the last byte, the log thread and the state machine wait for space: ENOSPC from a write means that the bytes were
//! not stored, and they are not acknowledged yet. A failed fsync is different, also with ENOSPC, and stays fail-stop (`fatal`).
//! Not here: who leads instead (`leader::latency`).

use std::fmt::Display;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::disk::{DiskUsage, LogFileSystem};
use super::file::SEGMENT_BYTES;
use crate::CommitError;
use crate::metrics;
use coffer_pool::run_blocking;
use coffer_state_machine::{Batch, Command, Op};
use coffer_types::limits::{DISK_BYTES_MIN, DISK_RESERVE_BYTES};

/// Divisor of the disk size: on a small disk, a quarter is reserved.
const RESERVE_PART: u64 = 4;
/// Divisors of the disk size: for the entries between two snapshots, which is also the size of those kept behind one, and for a segment.
/// With the entries for slow followers, the log takes less than a quarter of the disk.
const LOG_PART: u64 = 16;
const SEGMENT_PART: u64 = 64;
const REMOVAL_BYTES_MAX: usize = 16 << 10;
/// The log's writer measures as well, as the log grows.
const MEASURE_EVERY: Duration = Duration::from_secs(1);
/// Delay before a write that found no space is tried again.
pub const RETRY_EVERY: Duration = Duration::from_millis(250);

/// A write found no space on the disk, and stored nothing.
#[derive(Debug)]
pub struct OutOfSpace;

/// The free space of the disk that holds log and state.
pub struct DiskSpace {
    disk: Arc<dyn LogFileSystem>,
    folder: PathBuf,
    /// The size of the disk at the start.
    total_bytes: u64,
    is_low: AtomicBool,
    /// Half of the reserve is used up.
    is_exhausted: AtomicBool,
    /// The state machine waits for space.
    is_state_waiting: AtomicBool,
    /// The node shuts down: nothing waits any more.
    is_closing: AtomicBool,
}

fn reserve(usage: DiskUsage) -> u64 {
    DISK_RESERVE_BYTES.min(usage.total / RESERVE_PART)
}

/// Reports whether `command` deletes rows, and writes little more than a record of that.
fn is_removal(command: &Command) -> bool {
    let Command::Write(Batch { ops, .. }) = command else { return false };
    let written: usize = ops.iter().filter_map(Op::value).map(|value| value.len()).sum();
    written <= REMOVAL_BYTES_MAX && ops.iter().any(|op| op.value().is_none())
}

/// Reports whether writes are refused with this much space. To accept them again, the free space must exceed the reserve by a quarter.
fn is_low(usage: DiskUsage, was_low: bool) -> bool {
    let reserve = reserve(usage);
    usage.free < if was_low { reserve + reserve / 4 } else { reserve }
}

impl DiskSpace {
    /// Measures the disk of `folder`.
    pub fn new(disk: Arc<dyn LogFileSystem>, folder: PathBuf) -> Self {
        // Some file systems report no size.
        let total_bytes = disk.usage(&folder).ok().map(|usage| usage.total).filter(|total| *total > 0).unwrap_or(u64::MAX);
        if total_bytes < DISK_BYTES_MIN {
            tracing::warn!(total_bytes, minimum_bytes = DISK_BYTES_MIN, folder = %folder.display(), "data disk is smaller than the minimum");
        }
        let space = Self {
            disk,
            total_bytes,
            folder,
            is_low: AtomicBool::new(false),
            is_exhausted: AtomicBool::new(false),
            is_state_waiting: AtomicBool::new(false),
            is_closing: AtomicBool::new(false),
        };
        metrics::disk_full(false);
        space.measure();
        space
    }

    /// Returns the size at which a segment of the log is closed. Only whole segments are deleted.
    pub fn segment_bytes(&self) -> u64 {
        SEGMENT_BYTES.min(self.total_bytes / SEGMENT_PART)
    }

    /// Lowers a limit of the log to what this disk allows.
    pub fn fit(&self, bytes: u64) -> u64 {
        bytes.min(self.total_bytes / LOG_PART)
    }

    /// Reports whether writes are refused.
    pub fn is_low(&self) -> bool {
        self.is_low.load(Ordering::Relaxed)
    }

    /// Refuses a write while space is low. Revocations and deletions may use half of the reserve.
    ///
    /// # Errors
    /// [`CommitError::DiskFull`].
    pub fn check(&self, command: &Command) -> Result<(), CommitError> {
        let is_refused = self.is_low() && (self.is_exhausted.load(Ordering::Relaxed) || self.is_state_waiting() || !is_removal(command));
        if is_refused { Err(CommitError::DiskFull) } else { Ok(()) }
    }

    /// Measures the free space. A system call of microseconds on a local disk.
    pub fn measure(&self) {
        match self.disk.usage(&self.folder) {
            Ok(usage) => {
                self.is_exhausted.store(usage.free < reserve(usage) / 2, Ordering::Relaxed);
                // RocksDB accepts writes again some seconds after there is space.
                self.set_low(is_low(usage, self.is_low()) || self.is_state_waiting(), usage.free);
            }
            Err(error) => tracing::debug!(%error, "failed to read the free space of the data disk"),
        }
    }

    /// Measures until the node stops.
    pub async fn watch(self: Arc<Self>) {
        loop {
            tokio::time::sleep(MEASURE_EVERY).await;
            let space = self.clone();
            if run_blocking(move || space.measure()).await.is_err() {
                return;
            }
        }
    }

    fn set_low(&self, is_low: bool, free_bytes: u64) {
        if self.is_low.swap(is_low, Ordering::Relaxed) == is_low {
            return;
        }
        metrics::disk_full(is_low);
        if is_low {
            tracing::error!(free_bytes, folder = %self.folder.display(), "data disk is full, rejecting writes and serving reads");
        } else {
            tracing::info!(free_bytes, "data disk has free space again, accepting writes");
        }
    }

    /// A write of `what` found no space.
    pub fn report_full(&self, what: &'static str, error: &dyn Display) {
        tracing::debug!(%error, what, "write waits for free space");
        self.is_exhausted.store(true, Ordering::Relaxed);
        self.set_low(true, 0);
    }

    /// The state machine waits for space, or no longer does.
    pub fn set_state_waiting(&self, is_waiting: bool) {
        self.is_state_waiting.store(is_waiting, Ordering::Release);
    }

    /// Reports whether committed entries wait for disk space before they are applied.
    pub fn is_state_waiting(&self) -> bool {
        self.is_state_waiting.load(Ordering::Acquire)
    }

    /// The node shuts down.
    pub fn close(&self) {
        self.is_closing.store(true, Ordering::Release);
    }

    /// Reports whether the node shuts down.
    pub fn is_closing(&self) -> bool {
        self.is_closing.load(Ordering::Acquire)
    }
}

/// Reports whether a write failed because the disk is full.
pub fn is_out_of_space(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_are_rejected_below_the_reserve_and_accepted_above_a_higher_limit() {
        const MIB: u64 = 1024 * 1024;
        let check = |free: u64, total: u64, was_low: bool, expected: bool| {
            let usage = DiskUsage { free: free * MIB, total: total * MIB };
            assert_eq!(is_low(usage, was_low), expected, "{free} of {total} MiB, {was_low}");
        };
        check(128, 100_000, false, false);
        check(127, 100_000, false, true);
        check(159, 100_000, true, true);
        check(160, 100_000, true, false);
        check(64, 256, false, false);
        check(63, 256, false, true);
        check(0, 0, false, false);
    }
}
