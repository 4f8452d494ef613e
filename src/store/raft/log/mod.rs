//! Log storage of openraft in append-only files.
//!
//! Entries can be read as soon as `append` returns, and are acknowledged after `log::writer` has synced them. Votes use the same queue and
//! are durable when `save_vote` returns.
//! Not here: reading (`log::state`), encoding (`log::file`), the log thread (`log::writer`), log compaction (`compaction`).

#[cfg(target_os = "linux")]
mod direct_file;
pub mod disk;
pub(crate) mod downgrade_guard;
pub(crate) mod entry;
pub(crate) mod file;
#[cfg(test)]
pub(crate) mod hooked_disk;
pub(crate) mod recovery;
pub(crate) mod space;
pub(crate) mod state;
pub(crate) mod sync;
pub(crate) mod writer;

use std::collections::VecDeque;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use openraft::OptionalSend;
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::StartError;
use super::types::{Entry, LogId, Types, Vote, index_of};
use coffer_chaos::failpoint;
use disk::{LogFileSystem, OpenMode, SyncMode};
use entry::{entry_len, put_entry, put_log_id, put_log_id_opt, put_vote};
use file::{EntryLocation, LogPosition, MarkFile, head_frame, kind, put_frame, segment_path};
use recovery::{Recovered, recover};
use space::DiskSpace;
use state::{IndexedEntry, LogReader, Shared, State};
use sync::LogSync;
use writer::{CompletionTarget, Job, LogCounts, LogJobSender, LogWriter, create_segment, spawn};

/// Name of the log folder in the `raft` folder.
pub const LOG: &str = "log";

/// The log, owned by openraft.
pub struct LogStore {
    shared: Arc<Shared>,
    jobs: LogJobSender,
    /// Segments, with the highest index that each has ever contained.
    segments: VecDeque<(u64, u64)>,
    /// Position of the next frame.
    end: LogPosition,
    control: LogControl,
}

/// Handle of the log for other components, while openraft owns the log.
#[derive(Clone)]
pub struct LogControl {
    jobs: LogJobSender,
    shared: Arc<Shared>,
    /// Counters of the log thread.
    pub counts: Arc<LogCounts>,
    /// Free space of the disk.
    pub space: Arc<DiskSpace>,
    #[cfg_attr(not(test), expect(dead_code, reason = "tests simulate a power failure with it"))]
    dead: Arc<AtomicBool>,
}

impl LogControl {
    /// Makes the log durable and stops the log thread.
    pub async fn stop(&self) {
        let (then, stopped) = oneshot::channel();
        self.space.close();
        if self.jobs.send(Job::Stop { then }).is_ok() {
            // An error means that the thread has already stopped.
            let _ = stopped.await;
        }
    }

    /// Stops all writes, like a power loss.
    #[cfg(test)]
    pub fn simulate_power_loss(&self) {
        self.dead.store(true, std::sync::atomic::Ordering::Release);
    }

    /// Returns the highest index to purge, so that about `entries` entries with at most `bytes` bytes remain.
    pub fn purge_point(&self, entries: u64, bytes: u64) -> Option<u64> {
        let state = self.shared.state();
        let mut left = bytes;
        for (count, kept) in state.kept.iter().rev().enumerate() {
            let len = u64::from(kept.slot.len);
            if count as u64 >= entries || len > left {
                return Some(kept.slot.id.index);
            }
            left -= len;
        }
        None
    }

    /// Returns the last entry, which may have been purged.
    pub fn last(&self) -> Option<LogId> {
        self.shared.state().last()
    }

    /// Returns the last entry that is known to be committed.
    pub fn committed(&self) -> Option<LogId> {
        self.shared.state().committed
    }

    /// Returns the size of the committed entries after `applied`, in bytes.
    pub fn unapplied_bytes(&self, applied: Option<LogId>) -> u64 {
        let state = self.shared.state();
        let next = applied.map_or(0, |id| id.index + 1);
        let skip = usize::try_from(next.saturating_sub(state.first())).unwrap_or(usize::MAX);
        let committed = state.kept.iter().skip(skip).take_while(|kept| Some(kept.slot.id) <= state.committed);
        committed.map(|kept| u64::from(kept.slot.len)).sum()
    }

    /// Reports whether the log has all entries after `from`, up to and including `to`.
    pub fn contains_range(&self, from: Option<LogId>, to: LogId) -> bool {
        let state = self.shared.state();
        state.purged <= from && state.last() >= Some(to)
    }

    /// Reports whether the log has this entry.
    pub fn contains(&self, id: &LogId) -> bool {
        let state = self.shared.state();
        let first = state.first();
        let kept = id.index.checked_sub(first).and_then(|at| state.kept.get(at as usize));
        kept.is_some_and(|kept| kept.slot.id == *id)
    }

    /// Returns the index of the first entry here that a log ending with `last` lacks, and how many such entries were purged.
    pub fn first_beyond(&self, last: LogId) -> (u64, u64) {
        let state = self.shared.state();
        let is_beyond = |id: &LogId| id.index > last.index || *id.leader_id > *last.leader_id;
        let purged = state.purged.filter(is_beyond).map_or(0, |purged| purged.index.saturating_sub(last.index).max(1));
        let first = state.kept.iter().map(|kept| kept.slot.id).find(is_beyond);
        (first.map_or(u64::MAX, |id| id.index), purged)
    }

    /// Reads entries of the log.
    pub fn reader(&self) -> LogReader {
        LogReader(self.shared.clone())
    }

    /// Returns the last saved vote.
    pub fn vote(&self) -> Option<Vote> {
        self.shared.state().vote
    }
}

/// Opens the log in `folder` on `disk`, cuts off a torn write at the end, and starts the log thread. `applied` is the last applied entry.
///
/// # Errors
/// If the log cannot be read or written, or has lost data that this node acknowledged.
pub fn open(disk: &Arc<dyn LogFileSystem>, folder: &Path, applied: Option<LogId>) -> Result<LogStore, StartError> {
    let counts = Arc::new(LogCounts::default());
    let sync = LogSync::new(counts.clone(), disk.clone());
    let files = folder.join(LOG);
    let io = |action: &'static str| move |source: io::Error| StartError::Io { action, source };
    disk.make_folder(&files).map_err(io("create the folder of the raft log"))?;
    let (mut mark, acknowledged) =
        MarkFile::open(&**disk, &folder.join("acknowledged")).map_err(io("open the position file of the raft log"))?;
    let found = recover(&**disk, &files, acknowledged).map_err(io("read the raft log"))?;
    let has_lost_all = found.vote.is_none() && found.slots.is_empty() && applied.is_some();
    if found.end < acknowledged || has_lost_all {
        tracing::error!(found = ?found.end, ?acknowledged, ?applied, "the raft log has lost entries or votes that this node acknowledged");
        let at = found.slots.back().map(|slot| slot.id.index).or(found.purged.map(|id| id.index));
        return Err(StartError::LogTooShort { found: at.unwrap_or(0), applied: index_of(applied) });
    }
    let Recovered { slots, vote, committed, purged, mut segments, mut end } = found;
    let file = if segments.is_empty() {
        let head = head_frame(vote.as_ref(), committed.as_ref(), purged.as_ref());
        end = LogPosition { segment: 1, at: head.len() as u64 };
        segments.push_back((1, 0));
        create_segment(&files, 1, &head, &sync).map_err(io("create the raft log"))?
    } else {
        let path = segment_path(&files, end.segment);
        disk.open(&path, OpenMode::Write).map_err(io("open the raft log"))?
    };
    // The end of the log may only be in the page cache, after the process died before an fsync.
    sync.file(&*file, SyncMode::All).map_err(io("sync the raft log"))?;
    mark.raise(end).and_then(|()| mark.sync(&sync)).map_err(io("write the position file of the raft log"))?;
    // Sync the names too: a mark without its log would look like a lost log.
    let folders = [Some(folder), folder.parent()];
    folders.into_iter().flatten().try_for_each(|folder| sync.folder(folder)).map_err(io("sync the folder of the raft log"))?;

    let kept = slots.into_iter().map(|slot| IndexedEntry { slot, entry: None }).collect::<VecDeque<_>>();
    let cached_from = kept.back().map_or(0, |kept| kept.slot.id.index + 1);
    let state = State { kept, vote, committed, purged, durable: end, cached_bytes: 0, cached_from };
    let shared = Arc::new(Shared { disk: disk.clone(), folder: files.clone(), state: Mutex::new(state) });
    let dead = Arc::new(AtomicBool::new(false));
    let space = Arc::new(DiskSpace::new(disk.clone(), folder.to_owned()));
    let durable = {
        let shared = shared.clone();
        Box::new(move |position| shared.state().durable = position)
    };
    let writer = LogWriter {
        folder: files,
        file,
        end,
        mark,
        sync,
        counts: counts.clone(),
        durable,
        dead: dead.clone(),
        space: space.clone(),
        room: end.at,
        mark_synced: Instant::now(),
        unsynced: false,
    };
    let jobs = spawn(writer).map_err(io("start the thread of the raft log"))?;
    let control = LogControl { jobs: jobs.clone(), shared: shared.clone(), counts, space, dead };
    Ok(LogStore { shared, jobs, segments, end, control })
}

impl LogStore {
    /// Returns a handle that stays usable after openraft has taken the log.
    pub fn control(&self) -> LogControl {
        self.control.clone()
    }

    fn write(&mut self, frames: Vec<u8>, entries: u64, sync: bool, then: CompletionTarget) -> io::Result<()> {
        self.end.at += frames.len() as u64;
        self.send(Job::Write { frames, entries, sync, then })
    }

    fn send(&self, job: Job) -> io::Result<()> {
        self.jobs.send(job).map_err(|_| io::Error::other("the thread of the raft log has stopped"))
    }

    /// Begins another segment if the last one is full.
    fn roll(&mut self) -> io::Result<()> {
        if self.end.at < self.control.space.segment_bytes() {
            return Ok(());
        }
        let head = {
            let state = self.shared.state();
            head_frame(state.vote.as_ref(), state.committed.as_ref(), state.purged.as_ref())
        };
        self.end = LogPosition { segment: self.end.segment + 1, at: head.len() as u64 };
        self.segments.push_back((self.end.segment, 0));
        self.send(Job::Begin { segment: self.end.segment, head })
    }
}

impl RaftLogStorage<Types> for LogStore {
    type LogReader = LogReader;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let state = self.shared.state();
        Ok(LogState { last_purged_log_id: state.purged, last_log_id: state.last() })
    }

    async fn get_log_reader(&mut self) -> LogReader {
        LogReader(self.shared.clone())
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        failpoint!("vote-save.before", io::Error::other("told to fail"));
        self.roll()?;
        let mut frames = Vec::new();
        put_frame(&mut frames, kind::VOTE, |out| put_vote(out, vote));
        self.shared.state().vote = Some(*vote);
        let (then, saved) = oneshot::channel();
        self.write(frames, 0, true, CompletionTarget::Caller(then))?;
        saved.await.map_err(|_| io::Error::other("the thread of the raft log has stopped"))?;
        failpoint!("vote-save.after");
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        let mut frames = Vec::new();
        put_frame(&mut frames, kind::COMMITTED, |out| put_log_id_opt(out, committed.as_ref()));
        self.shared.state().committed = committed;
        self.write(frames, 0, false, CompletionTarget::Nobody)
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        let state = self.shared.state();
        Ok(state.committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        self.roll()?;
        let entries: Vec<Entry> = entries.into_iter().collect();
        let (mut frames, count) = (Vec::with_capacity(entries.iter().map(entry_len).sum()), entries.len() as u64);
        {
            let mut state = self.shared.state();
            for entry in entries {
                let place = LogPosition { segment: self.end.segment, at: self.end.at + frames.len() as u64 };
                let len = put_frame(&mut frames, kind::ENTRY, |out| put_entry(out, &entry));
                let id = entry.log_id;
                assert!(
                    state.last().is_none_or(|last| last.index + 1 == id.index),
                    "openraft appends entries without a gap: {id} does not follow {:?}",
                    state.last()
                );
                state.cached_bytes += entry_len(&entry);
                state.kept.push_back(IndexedEntry { slot: EntryLocation { id, place, len }, entry: Some(entry) });
                if let Some((_, highest)) = self.segments.back_mut() {
                    *highest = id.index.max(*highest);
                }
            }
            state.evict();
        }
        self.write(frames, count, true, CompletionTarget::Raft(callback))
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> io::Result<()> {
        let keep = last_log_id.map(|id| id.index);
        {
            let mut state = self.shared.state();
            while state.kept.back().is_some_and(|kept| Some(kept.slot.id.index) > keep) {
                let gone = state.kept.pop_back();
                state.drop_kept(gone);
            }
            state.cached_from = state.cached_from.min(state.kept.back().map_or(0, |kept| kept.slot.id.index + 1));
        }
        let mut frames = Vec::new();
        put_frame(&mut frames, kind::TRUNCATE, |out| put_log_id_opt(out, last_log_id.as_ref()));
        self.write(frames, 0, true, CompletionTarget::Nobody)
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        failpoint!("purge.before");
        {
            let mut state = self.shared.state();
            if state.purged.is_some_and(|purged| purged.index >= upto.index) {
                return Ok(());
            }
            while state.kept.front().is_some_and(|kept| kept.slot.id.index <= upto.index) {
                let gone = state.kept.pop_front();
                state.drop_kept(gone);
            }
            state.purged = Some(upto);
        }
        let mut frames = Vec::new();
        put_frame(&mut frames, kind::PURGE, |out| put_log_id(out, &upto));
        self.write(frames, 0, true, CompletionTarget::Nobody)?;
        failpoint!("purge.after");
        let first = self.segments.front().map_or(0, |(segment, _)| *segment);
        let upto = upto.index;
        // Keep the last segment, which is open for writes.
        while self.segments.len() > 1 && self.segments.front().is_some_and(|(_, highest)| *highest <= upto) {
            self.segments.pop_front();
        }
        let before = self.segments.front().map_or(first, |(segment, _)| *segment);
        if before > first {
            self.send(Job::Remove { before, first })?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
