//! Group commit for the Raft log: one thread writes all queued entries, syncs once, then completes their callers in order.
//!
//! Frames overwrite zeros that are already durable, so that an fsync writes the frames only. A growing file has a new length and new blocks
//! each time: its fsync waits for the journal of the file system, and so for writes to other files.
//!
//! Fail-stop: a failed fsync aborts the process, because it is unknown which pages are durable, and a retry would hide the loss. A failed
//! write does so too, unless the disk is full (`log::space`): then the thread keeps the frames and waits for space. Their callers are
//! completed when the frames are durable.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use openraft::storage::IOFlushed;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::disk::{BLOCK, DiskFile, OpenMode, SyncMode};
use super::file::{LogPosition, MarkFile, segment_path};
use super::space::{DiskSpace, OutOfSpace, RETRY_EVERY, is_out_of_space};
use super::sync::LogSync;
use crate::fatal::stop_process;
use crate::metrics;
use crate::types::Types;
use coffer_chaos::failpoint;

/// Largest batch before an fsync, in bytes; a single job may be larger.
const BATCH_BYTES: usize = 8 * 1024 * 1024;
/// Zeros that are always reserved after the frames, and that are added at a time: enough for dozens of fsyncs.
const PREALLOCATED_BYTES: u64 = 256 * 1024;
/// Longest wait of frames that need no fsync for frames that do. A write of their own would delay a direct write of those.
const UNSYNCED_WAIT: Duration = Duration::from_millis(5);
/// Interval of fsyncs of the mark. After a power loss the mark may be behind the log, never ahead.
const MARK_SYNC_EVERY: Duration = Duration::from_secs(1);

/// Caller that waits for a job.
pub enum CompletionTarget {
    Nobody,
    Raft(IOFlushed<Types>),
    Caller(oneshot::Sender<()>),
}

/// Job of the log thread, run in order.
pub enum Job {
    /// Appends frames to the last segment.
    Write { frames: Vec<u8>, entries: u64, sync: bool, then: CompletionTarget },
    /// Closes the last segment and begins another one with this head.
    Begin { segment: u64, head: Vec<u8> },
    /// Deletes the segments `first` to `before`, exclusive, after all earlier jobs are durable.
    Remove { before: u64, first: u64 },
    /// Makes the log durable and stops the thread.
    Stop { then: oneshot::Sender<()> },
}

/// Counters of the log thread, for metrics and tests.
#[derive(Debug, Default)]
pub struct LogCounts {
    /// Fsyncs of segments, their folder, and the mark.
    pub syncs: AtomicU64,
    /// Entries written.
    pub entries: AtomicU64,
    /// Bytes written.
    pub bytes: AtomicU64,
}

/// State of the log thread.
pub struct LogWriter {
    pub folder: PathBuf,
    pub file: Arc<dyn DiskFile>,
    pub end: LogPosition,
    pub mark: MarkFile,
    pub sync: LogSync,
    pub counts: Arc<LogCounts>,
    /// Called with the durable position after each fsync.
    pub durable: Box<dyn Fn(LogPosition) + Send>,
    /// Set by tests to simulate a power loss: stops all writes.
    pub dead: Arc<AtomicBool>,
    pub space: Arc<DiskSpace>,
    /// Length of the segment file: frames, and reserved zeros.
    pub room: u64,
    pub mark_synced: Instant,
    pub unsynced: bool,
}

/// Sends jobs to the log thread.
#[derive(Clone)]
pub enum LogJobSender {
    /// A thread.
    Thread(mpsc::Sender<Job>),
    /// A task, in the simulator.
    #[cfg(feature = "sim")]
    Task(tokio::sync::mpsc::UnboundedSender<Job>),
}

/// The log thread has stopped.
#[derive(Debug)]
pub struct WriterStopped;

impl LogJobSender {
    /// Sends a job.
    ///
    /// # Errors
    /// If the thread has stopped.
    pub fn send(&self, job: Job) -> Result<(), WriterStopped> {
        match self {
            Self::Thread(jobs) => jobs.send(job).map_err(|_| WriterStopped),
            #[cfg(feature = "sim")]
            Self::Task(jobs) => jobs.send(job).map_err(|_| WriterStopped),
        }
    }
}

/// Starts the log thread.
///
/// # Errors
/// If the thread cannot be created.
pub fn spawn(writer: LogWriter) -> io::Result<LogJobSender> {
    #[cfg(feature = "sim")]
    if writer.sync.disk().simulated_sync().is_some() {
        let (jobs, queue) = tokio::sync::mpsc::unbounded_channel();
        tokio::spawn(writer.run_simulated(queue));
        return Ok(LogJobSender::Task(jobs));
    }
    let (jobs, queue) = mpsc::channel();
    std::thread::Builder::new().name("raft-log".to_owned()).spawn(move || writer.run(&queue))?;
    Ok(LogJobSender::Thread(jobs))
}

/// Jobs that are written and synced together.
#[derive(Default)]
struct LogBatch {
    frames: Vec<u8>,
    waiting: Vec<CompletionTarget>,
    entries: u64,
    sync: bool,
    /// Number and head of the next segment, which begins after the rest is durable.
    begin: Option<(u64, Vec<u8>)>,
    /// Segments to delete: the first one, and the first one to keep.
    remove: Option<(u64, u64)>,
    stop: Option<oneshot::Sender<()>>,
}

impl LogWriter {
    fn run(mut self, queue: &mpsc::Receiver<Job>) {
        let mut round = LogBatch::default();
        while let Ok(job) = queue.recv() {
            let mut is_alive = self.gather(&mut round, job, || queue.try_recv().ok());
            if is_alive
                && !round.sync
                && let Ok(job) = queue.recv_timeout(UNSYNCED_WAIT)
            {
                is_alive = self.gather(&mut round, job, || queue.try_recv().ok());
            }
            if !is_alive || self.dead.load(Ordering::Acquire) {
                return;
            }
            while self.write_all(&mut round).is_err() {
                if self.space.is_closing() {
                    return;
                }
                std::thread::sleep(RETRY_EVERY);
            }
            self.sync_all(&mut round);
            self.tell(&mut round);
            while self.begin_segment(&mut round).is_err() {
                if self.space.is_closing() {
                    return;
                }
                std::thread::sleep(RETRY_EVERY);
            }
            if let Some(then) = round.stop.take() {
                return self.end(then);
            }
        }
    }

    /// [`Self::run`] as a task of the simulator, with simulated durations of fsyncs.
    #[cfg(feature = "sim")]
    async fn run_simulated(mut self, mut queue: tokio::sync::mpsc::UnboundedReceiver<Job>) {
        let mut round = LogBatch::default();
        while let Some(job) = queue.recv().await {
            let mut is_alive = self.gather(&mut round, job, || queue.try_recv().ok());
            if is_alive
                && !round.sync
                && let Ok(Some(job)) = tokio::time::timeout(UNSYNCED_WAIT, queue.recv()).await
            {
                is_alive = self.gather(&mut round, job, || queue.try_recv().ok());
            }
            if !is_alive || self.dead.load(Ordering::Acquire) {
                return;
            }
            while self.write_all(&mut round).is_err() {
                if self.space.is_closing() {
                    return;
                }
                tokio::time::sleep(RETRY_EVERY).await;
            }
            if round.sync {
                tokio::time::sleep(self.sync.disk().simulated_sync().unwrap_or_default()).await;
            }
            self.sync_all(&mut round);
            self.tell(&mut round);
            while self.begin_segment(&mut round).is_err() {
                if self.space.is_closing() {
                    return;
                }
                tokio::time::sleep(RETRY_EVERY).await;
            }
            if let Some(then) = round.stop.take() {
                return self.end(then);
            }
        }
    }

    /// Collects the queued jobs. Returns false after a simulated power loss.
    fn gather(&mut self, round: &mut LogBatch, first: Job, mut more: impl FnMut() -> Option<Job>) -> bool {
        let mut next = Some(first);
        while let Some(job) = next.take() {
            if self.dead.load(Ordering::Acquire) {
                return false;
            }
            match job {
                Job::Write { frames, entries, sync, then } => {
                    round.frames.extend_from_slice(&frames);
                    round.entries += entries;
                    round.sync = sync || round.sync;
                    round.waiting.push(then);
                }
                Job::Begin { segment, head } => {
                    round.begin = Some((segment, head));
                    round.sync = true;
                }
                Job::Remove { before, first } => {
                    round.remove = Some((first, before));
                    round.sync = true;
                }
                Job::Stop { then } => {
                    round.sync = true;
                    round.stop = Some(then);
                }
            }
            if round.frames.len() < BATCH_BYTES && round.stop.is_none() && round.begin.is_none() {
                next = more();
            }
        }
        true
    }

    /// Writes the frames of a batch. Without disk space, the caller retries later: the frames are not acknowledged yet.
    fn write_all(&mut self, round: &mut LogBatch) -> Result<(), OutOfSpace> {
        let written = self.write(&mut round.frames);
        self.unless_full("write the raft log", written)
    }

    /// Begins the next segment, if the batch has one. Without disk space, the caller retries later.
    fn begin_segment(&mut self, round: &mut LogBatch) -> Result<(), OutOfSpace> {
        let Some((segment, head)) = &round.begin else { return Ok(()) };
        let began = self.begin(*segment, head);
        self.unless_full("create a segment of the raft log", began)?;
        round.begin = None;
        Ok(())
    }

    fn unless_full(&self, attempted: &'static str, result: io::Result<()>) -> Result<(), OutOfSpace> {
        match result {
            Ok(()) => Ok(()),
            Err(error) if is_out_of_space(&error) => {
                self.space.report_full(attempted, &error);
                Err(OutOfSpace)
            }
            Err(error) => stop_process(attempted, &error),
        }
    }

    fn sync_all(&mut self, round: &mut LogBatch) {
        if std::mem::take(&mut round.sync) {
            self.sync().unwrap_or_else(|error| stop_process("write the raft log", &error));
        }
        let entries = std::mem::take(&mut round.entries);
        self.counts.entries.fetch_add(entries, Ordering::Relaxed);
        metrics::log_entries(entries);
        if let Some((first, before)) = round.remove.take() {
            self.remove(first, before);
        }
    }

    /// Completes the callers, in order.
    fn tell(&self, round: &mut LogBatch) {
        for then in round.waiting.drain(..) {
            match then {
                CompletionTarget::Nobody => {}
                CompletionTarget::Raft(flushed) => flushed.io_completed(Ok(())),
                CompletionTarget::Caller(caller) => {
                    let _ = caller.send(());
                }
            }
        }
    }

    fn end(self, then: oneshot::Sender<()>) {
        // The log is durable. The rest is optional.
        if let Err(error) = self.file.cut(self.end.at) {
            tracing::warn!(%error, "failed to truncate the free space at the end of the raft log");
        }
        if let Err(error) = self.mark.sync(&self.sync) {
            tracing::warn!(%error, "failed to sync the position file of the raft log");
        }
        drop(self);
        // The caller may have been canceled.
        let _ = then.send(());
    }

    fn write(&mut self, frames: &mut Vec<u8>) -> io::Result<()> {
        if !frames.is_empty() {
            let end = self.end.at + frames.len() as u64;
            self.file.write_at(frames, self.end.at)?;
            self.end.at = end;
            self.make_room()?;
            self.counts.bytes.fetch_add(frames.len() as u64, Ordering::Relaxed);
            metrics::log_bytes(frames.len() as u64);
            self.unsynced = true;
            frames.clear();
            frames.shrink_to(BATCH_BYTES);
        }
        Ok(())
    }

    /// Writes zeros after the frames when fewer than [`PREALLOCATED_BYTES`] are left: on a full disk, votes and entries on their way still find
    /// room. A segment is closed where it ends: no zeros are written there.
    fn make_room(&mut self) -> io::Result<()> {
        self.room = self.room.max(self.end.at);
        if self.room >= (self.end.at + PREALLOCATED_BYTES).min(self.space.segment_bytes()) {
            return Ok(());
        }
        self.space.measure();
        let room = (self.end.at + 2 * PREALLOCATED_BYTES).next_multiple_of(BLOCK).min(self.space.segment_bytes());
        match self.file.write_zeros(self.room..room) {
            Ok(()) => self.room = room,
            Err(error) if is_out_of_space(&error) => self.space.report_full("allocate space for the raft log", &error),
            Err(error) => return Err(error),
        }
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        if !self.unsynced {
            return Ok(());
        }
        failpoint!("log-sync.before", io::Error::other("told to fail"));
        self.sync.file(&*self.file, SyncMode::Bytes)?;
        failpoint!("log-sync.after");
        self.unsynced = false;
        self.mark.raise(self.end)?;
        if self.mark_synced.elapsed() > MARK_SYNC_EVERY {
            self.mark.sync(&self.sync)?;
            self.mark_synced = Instant::now();
        }
        (self.durable)(self.end);
        Ok(())
    }

    fn begin(&mut self, segment: u64, head: &[u8]) -> io::Result<()> {
        // Recovery accepts no zeros after the frames of a closed segment.
        self.file.cut(self.end.at)?;
        self.sync.file(&*self.file, SyncMode::All).unwrap_or_else(|error| stop_process("close a segment of the raft log", &error));
        let created = create_segment(&self.folder, segment, head, &self.sync);
        if created.as_ref().is_err_and(is_out_of_space) {
            // The file may exist. Nothing in it is acknowledged.
            let _ = self.sync.disk().remove(&segment_path(&self.folder, segment));
        }
        self.file = created?;
        self.end = LogPosition { segment, at: head.len() as u64 };
        self.room = self.end.at;
        Ok(())
    }

    fn remove(&self, first: u64, before: u64) {
        for segment in first..before {
            if let Err(error) = self.sync.disk().remove(&segment_path(&self.folder, segment)) {
                // Stop at the first failure, so that there is no gap. Remaining segments only take space.
                tracing::warn!(%error, segment, "failed to remove a purged segment of the raft log");
                break;
            }
        }
    }
}

/// Creates a durable segment with its head.
///
/// # Errors
/// If the segment exists or cannot be written.
pub fn create_segment(folder: &Path, segment: u64, head: &[u8], sync: &LogSync) -> io::Result<Arc<dyn DiskFile>> {
    let file = sync.disk().open(&segment_path(folder, segment), OpenMode::New)?;
    file.write_at(head, 0)?;
    failpoint!("segment-begin.before", io::Error::other("told to fail"));
    sync.file(&*file, SyncMode::All)?;
    sync.folder(folder)?;
    failpoint!("segment-begin.after", io::Error::other("told to fail"));
    Ok(file)
}
