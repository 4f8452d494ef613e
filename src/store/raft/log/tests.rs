//! Tests of the log: no acknowledged write is lost without an error.

use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::StreamExt;
use openraft::type_config::TypeConfigExt;
use openraft::{EntryPayload, RaftLogReader};
use parking_lot::Condvar;

use super::super::CommitError;
use super::super::types::{Payload, log_id as id};
use super::disk::{DiskFile, SystemDisk};
use super::downgrade_guard::raise_downgrade_guard;
use super::file::{FRAME_HEAD, GUARD_FORMATS, GUARD_SEGMENT, kind, put_frame, unsupported_format};
use super::hooked_disk::{DiskCall, hooked_disk};
use super::*;
use coffer_state_machine::{Batch, Command};

fn reopen(folder: &Path, applied: Option<LogId>) -> Result<LogStore, StartError> {
    let disk: Arc<dyn LogFileSystem> = Arc::new(SystemDisk);
    open(&disk, folder, applied)
}

fn entry(term: u64, index: u64) -> Entry {
    Entry { log_id: id(term, index), payload: EntryPayload::Normal(Payload(format!("{term}/{index}").into())) }
}

async fn append(store: &mut LogStore, entries: impl IntoIterator<Item = Entry> + Send) {
    let entries: Vec<Entry> = entries.into_iter().collect();
    let (tell, flushed) = Types::oneshot();
    store.append(entries, IOFlushed::signal(tell)).await.unwrap();
    flushed.await.unwrap().unwrap();
}

async fn indexes(store: &mut LogStore) -> Vec<(u64, u64)> {
    let entries = store.get_log_reader().await.try_get_log_entries(..).await.unwrap();
    entries.iter().map(|entry| (*entry.log_id.leader_id, entry.log_id.index)).collect()
}

#[tokio::test]
async fn the_log_survives_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let mut store = reopen(folder.path(), None).unwrap();
    store.save_vote(&Vote::new_committed(1, 1)).await.unwrap();
    append(&mut store, (0..10).map(|index| entry(1, index))).await;
    store.truncate_after(Some(id(1, 6))).await.unwrap();
    append(&mut store, (7..9).map(|index| entry(2, index))).await;
    store.purge(id(1, 3)).await.unwrap();
    store.save_committed(Some(id(1, 5))).await.unwrap();
    store.save_vote(&Vote::new(3, 1)).await.unwrap();
    let expected = vec![(1, 4), (1, 5), (1, 6), (2, 7), (2, 8)];
    assert_eq!(indexes(&mut store).await, expected);
    store.control().stop().await;

    let mut store = reopen(folder.path(), Some(id(1, 5))).unwrap();
    assert_eq!(indexes(&mut store).await, expected);
    let mut reader = store.get_log_reader().await;
    assert_eq!(reader.read_vote().await.unwrap(), Some(Vote::new(3, 1)));
    assert_eq!(store.read_committed().await.unwrap(), Some(id(1, 5)));
    let state = store.get_log_state().await.unwrap();
    assert_eq!((state.last_purged_log_id, state.last_log_id), (Some(id(1, 3)), Some(id(2, 8))));
    assert!(store.control().contains(&id(2, 8)) && !store.control().contains(&id(1, 8)) && !store.control().contains(&id(1, 3)));
    // An entry that is read from its file equals the written one.
    assert_eq!(reader.try_get_log_entries(5..6).await.unwrap(), vec![entry(1, 5)]);
    assert_eq!(store.control().purge_point(2, u64::MAX), Some(6));
    assert_eq!(store.control().purge_point(100, u64::MAX), None);
}

#[tokio::test]
async fn a_torn_write_is_truncated_and_overwritten() {
    let folder = tempfile::tempdir().unwrap();
    let mut store = reopen(folder.path(), None).unwrap();
    append(&mut store, (0..3).map(|index| entry(1, index))).await;
    store.control().stop().await;
    let path = segment_path(&folder.path().join("log"), 1);
    let whole = std::fs::read(&path).unwrap();
    for torn in [&[0_u8][..], &[0, 0, 0, 40, 1, 2, 3, 4, 5][..], &[0xff; 64][..], &[0; 100][..]] {
        std::fs::write(&path, [&whole[..], torn].concat()).unwrap();
        let mut store = reopen(folder.path(), None).unwrap();
        assert_eq!(indexes(&mut store).await.len(), 3, "{torn:?}");
        store.control().stop().await;
        assert_eq!(std::fs::read(&path).unwrap(), whole);
    }
    let mut store = reopen(folder.path(), None).unwrap();
    append(&mut store, [entry(1, 3)]).await;
    store.control().stop().await;
    assert_eq!(indexes(&mut reopen(folder.path(), None).unwrap()).await.len(), 4);
}

#[tokio::test]
async fn appends_do_not_extend_a_segment_with_reserved_zeros() {
    let folder = tempfile::tempdir().unwrap();
    let mut store = reopen(folder.path(), None).unwrap();
    append(&mut store, [entry(1, 0)]).await;
    let path = segment_path(&folder.path().join("log"), 1);
    let len = || std::fs::metadata(&path).unwrap().len();
    let (first, end) = (len(), store.end.at);
    assert!(first > 50 * end);
    append(&mut store, (1..20).map(|index| entry(1, index))).await;
    assert_eq!(len(), first);
    // Larger than the remaining reserved zeros.
    append(&mut store, [Entry { log_id: id(1, 20), payload: EntryPayload::Normal(Payload(vec![7; 300_000].into())) }]).await;
    assert!(len() > store.end.at);
    let end = store.end.at;
    // After a crash, the reserved zeros remain. They are not treated as damage, and later frames overwrite them.
    store.control().simulate_power_loss();
    let mut store = reopen(folder.path(), None).unwrap();
    assert_eq!((indexes(&mut store).await.len(), store.end.at), (21, end));
    append(&mut store, [entry(1, 21)]).await;
    store.control().stop().await;
    assert_eq!(len(), store.end.at, "the room is given back");
    assert_eq!(indexes(&mut reopen(folder.path(), None).unwrap()).await.len(), 22);
}

#[tokio::test]
async fn a_log_that_ends_before_the_low_water_mark_is_rejected() {
    let folder = tempfile::tempdir().unwrap();
    let mut store = reopen(folder.path(), None).unwrap();
    append(&mut store, (0..3).map(|index| entry(1, index))).await;
    // A lost vote is as bad as a lost entry.
    store.save_vote(&Vote::new(5, 1)).await.unwrap();
    store.control().stop().await;
    let path = segment_path(&folder.path().join("log"), 1);
    let whole = std::fs::read(&path).unwrap();
    std::fs::write(&path, &whole[..whole.len() - 1]).unwrap();
    assert!(matches!(reopen(folder.path(), None), Err(StartError::LogTooShort { found: 2, .. })));
    // A log with damage before its end stays unchanged, because later entries were acknowledged and may be recovered.
    let mut damaged = whole.clone();
    damaged[whole.len() / 3] ^= 1;
    std::fs::write(&path, &damaged).unwrap();
    assert!(matches!(reopen(folder.path(), None), Err(StartError::LogTooShort { .. })));
    assert!(std::fs::read(&path).unwrap() == damaged);
    std::fs::write(&path, &whole).unwrap();
    reopen(folder.path(), None).unwrap();
}

#[tokio::test]
async fn a_missing_log_with_an_existing_state_is_rejected() {
    let folder = tempfile::tempdir().unwrap();
    assert!(matches!(reopen(folder.path(), Some(id(1, 7))), Err(StartError::LogTooShort { applied: 7, .. })));
}

#[tokio::test]
async fn entries_lost_in_a_power_loss_were_not_acknowledged() {
    let folder = tempfile::tempdir().unwrap();
    let mut store = reopen(folder.path(), None).unwrap();
    append(&mut store, [entry(1, 0)]).await;
    store.control().simulate_power_loss();
    let (tell, flushed) = Types::oneshot();
    store.append([entry(1, 1)], IOFlushed::signal(tell)).await.unwrap();
    assert!(flushed.await.is_err());
    assert_eq!(indexes(&mut reopen(folder.path(), None).unwrap()).await, vec![(1, 0)]);
}

#[tokio::test]
async fn a_missing_entry_is_an_error_of_the_stream_that_applies_it() {
    let folder = tempfile::tempdir().unwrap();
    let mut store = reopen(folder.path(), None).unwrap();
    append(&mut store, (0..9).map(|index| entry(1, index))).await;
    store.purge(id(1, 2)).await.unwrap();
    let mut reader = store.get_log_reader().await;
    for (range, expected) in [(3..9, vec![true; 6]), (5..11, vec![true, true, true, true, false]), (1..5, vec![false])] {
        let entries = reader.entries_stream(range.clone()).await;
        assert_eq!(entries.map(|entry| entry.is_ok()).collect::<Vec<_>>().await, expected, "{range:?}");
    }
    assert_eq!(reader.entries_stream(5..).await.count().await, 4, "up to the end, whichever it is");
}

#[tokio::test]
async fn full_segments_are_closed_and_removed_once_purged() {
    let folder = tempfile::tempdir().unwrap();
    let mut store = reopen(folder.path(), None).unwrap();
    store.save_vote(&Vote::new_committed(1, 1)).await.unwrap();
    let big = |index| Entry { log_id: id(1, index), payload: EntryPayload::Normal(Payload(vec![7; 2 * 1024 * 1024].into())) };
    for index in 0..80 {
        append(&mut store, [big(index)]).await;
    }
    let count = || std::fs::read_dir(folder.path().join("log")).unwrap().count();
    assert_eq!(count(), 3);
    // Most entries are no longer cached.
    let mut reader = store.get_log_reader().await;
    assert_eq!(reader.try_get_log_entries(3..4).await.unwrap(), vec![big(3)]);
    assert_eq!(reader.limited_get_log_entries(0, 80).await.unwrap().len(), 1);
    assert_eq!(reader.entries_stream(3..8).await.count().await, 5, "however few of them fit in one read");
    store.purge(id(1, 70)).await.unwrap();
    store.control().stop().await;
    assert_eq!(count(), 1);
    let mut store = reopen(folder.path(), None).unwrap();
    assert_eq!(indexes(&mut store).await.first(), Some(&(1, 71)));
    let vote = store.get_log_reader().await.read_vote().await.unwrap();
    assert_eq!(vote, Some(Vote::new_committed(1, 1)), "it was written in a segment that is gone");
    store.save_vote(&Vote::new_committed(2, 1)).await.unwrap();
    store.control().stop().await;
    let mut store = reopen(folder.path(), None).unwrap();
    assert_eq!(store.get_log_reader().await.read_vote().await.unwrap(), Some(Vote::new_committed(2, 1)));
}

/// Happens when a snapshot is installed that is newer than the log.
#[tokio::test]
async fn a_log_purged_past_its_end_is_empty_after_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let mut store = reopen(folder.path(), None).unwrap();
    append(&mut store, [entry(1, 0), entry(1, 1)]).await;
    store.purge(id(1, 9)).await.unwrap();
    append(&mut store, [entry(1, 10)]).await;
    store.control().stop().await;
    assert_eq!(indexes(&mut reopen(folder.path(), None).unwrap()).await, vec![(1, 10)]);
}

/// A crash while creating a segment.
#[tokio::test]
async fn a_segment_with_an_incomplete_header_is_removed() {
    let folder = tempfile::tempdir().unwrap();
    let mut store = reopen(folder.path(), None).unwrap();
    append(&mut store, [entry(1, 0)]).await;
    store.control().stop().await;
    let torn = segment_path(&folder.path().join(LOG), 2);
    std::fs::write(&torn, [0, 0, 0, 9, 1]).unwrap();
    assert_eq!(indexes(&mut reopen(folder.path(), None).unwrap()).await, vec![(1, 0)]);
    assert!(!torn.exists(), "the next one could not be begun");
}

/// Creates a log of three segments. Returns their paths.
async fn three_segments() -> (tempfile::TempDir, LogStore, [PathBuf; 3]) {
    let folder = tempfile::tempdir().unwrap();
    let mut store = reopen(folder.path(), None).unwrap();
    for index in 0..10 {
        let payload = EntryPayload::Normal(Payload(vec![7; 16 * 1024 * 1024].into()));
        append(&mut store, [Entry { log_id: id(1, index), payload }]).await;
    }
    assert_eq!(indexes(&mut store).await, (0..10).map(|index| (1, index)).collect::<Vec<_>>(), "in one go, from all of them");
    let paths = [1, 2, 3].map(|segment| segment_path(&folder.path().join(LOG), segment));
    (folder, store, paths)
}

#[tokio::test]
async fn a_purged_segment_restored_by_a_power_loss_is_removed() {
    let (folder, mut store, [first, second, _]) = three_segments().await;
    let copy = folder.path().join("copy");
    std::fs::copy(&first, &copy).unwrap();
    store.purge(id(1, 8)).await.unwrap();
    store.control().stop().await;
    assert!(!first.exists() && !second.exists());
    std::fs::rename(copy, &first).unwrap();
    let mut store = reopen(folder.path(), None).unwrap();
    assert_eq!(indexes(&mut store).await, vec![(1, 9)]);
    assert!(!first.exists());
}

#[tokio::test]
async fn a_log_with_a_missing_segment_is_rejected() {
    let (folder, store, [first, second, third]) = three_segments().await;
    store.control().stop().await;
    std::fs::remove_file(second).unwrap();
    let is_refused = || matches!(reopen(folder.path(), None), Err(StartError::Io { .. }));
    assert!(is_refused());
    // The same if only a segment without entries follows.
    let whole = std::fs::read(&third).unwrap();
    let head = FRAME_HEAD + u32::from_be_bytes(whole[..4].try_into().unwrap()) as usize;
    std::fs::write(&third, &whole[..head]).unwrap();
    std::fs::remove_file(folder.path().join("acknowledged")).unwrap();
    assert!(is_refused());
    assert!(first.exists(), "nothing is removed from a log that is damaged");
}

/// A disk that can be full, so that files cannot grow.
#[derive(Clone, Debug, Default)]
struct SmallDisk(Arc<AtomicBool>);

struct SmallFile(Arc<dyn DiskFile>, Arc<AtomicBool>);

impl DiskFile for SmallFile {
    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<()> {
        // Some of the bytes are still written.
        let is_full = self.1.load(Ordering::SeqCst) && self.0.read_at(&mut [0], at + bytes.len() as u64 - 1).is_err();
        self.0.write_at(if is_full { &bytes[..bytes.len() / 2] } else { bytes }, at)?;
        if is_full { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
    }
    fn read_at(&self, out: &mut [u8], at: u64) -> io::Result<()> {
        self.0.read_at(out, at)
    }
    fn cut(&self, len: u64) -> io::Result<()> {
        self.0.cut(len)
    }
    fn sync(&self, depth: SyncMode) -> io::Result<()> {
        self.0.sync(depth)
    }
}

impl LogFileSystem for SmallDisk {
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
        Ok(Arc::new(SmallFile(SystemDisk.open(file, how)?, self.0.clone())))
    }
    fn remove(&self, file: &Path) -> io::Result<()> {
        SystemDisk.remove(file)
    }
    fn sync_folder(&self, folder: &Path) -> io::Result<()> {
        SystemDisk.sync_folder(folder)
    }
}

#[tokio::test]
async fn entries_wait_for_disk_space_and_none_is_lost() {
    let folder = tempfile::tempdir().unwrap();
    let small = SmallDisk::default();
    let disk: Arc<dyn LogFileSystem> = Arc::new(small.clone());
    let mut store = open(&disk, folder.path(), None).unwrap();
    let space = store.control().space;
    // The third entry fills the segment, so the fourth needs a new one.
    let sizes = [100, 40_000_000, 30_000_000, 3_000_000, 3_000_000];
    let entry = |index: usize| Entry { log_id: id(1, index as u64), payload: EntryPayload::Normal(Payload(vec![7; sizes[index]].into())) };
    append(&mut store, [entry(0)]).await;
    for index in 1..4 {
        small.0.store(true, Ordering::SeqCst);
        let (tell, mut flushed) = Types::oneshot();
        store.append([entry(index)], IOFlushed::signal(tell)).await.unwrap();
        while !space.is_low() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        assert!(matches!(space.check(&Command::Write(Batch::default())), Err(CommitError::DiskFull)));
        assert!(futures::poll!(&mut flushed).is_pending());
        small.0.store(false, Ordering::SeqCst);
        flushed.await.unwrap().unwrap();
        space.measure();
        space.check(&Command::Write(Batch::default())).unwrap();
    }
    // A node that is stopped while waiting has acknowledged nothing.
    small.0.store(true, Ordering::SeqCst);
    let (tell, flushed) = Types::oneshot();
    store.append([entry(4)], IOFlushed::signal(tell)).await.unwrap();
    store.control().stop().await;
    assert!(flushed.await.is_err());
    assert_eq!(indexes(&mut reopen(folder.path(), None).unwrap()).await, vec![(1, 0), (1, 1), (1, 2), (1, 3)]);
}

/// Blocks the syncs of a log, releases them one by one, and records them.
#[derive(Clone, Debug, Default)]
struct Gate {
    /// Number of started syncs of segments.
    begun: Arc<AtomicU64>,
    /// Number of syncs of any file.
    calls: Arc<AtomicU64>,
    /// Number of syncs of segments that may start.
    admitted: Arc<(Mutex<u64>, Condvar)>,
}

impl Gate {
    fn admit(&self, up_to: u64) {
        *self.admitted.0.lock() = up_to;
        self.admitted.1.notify_all();
    }

    fn disk(&self) -> Arc<dyn LogFileSystem> {
        let gate = self.clone();
        hooked_disk(move |call, path| {
            let DiskCall::Sync(mode) = call else { return };
            gate.calls.fetch_add(1, Ordering::SeqCst);
            if mode == SyncMode::Bytes && is_segment(path) {
                let nth = gate.begun.fetch_add(1, Ordering::SeqCst) + 1;
                let (admitted, changed) = &*gate.admitted;
                changed.wait_while(&mut admitted.lock(), |admitted| *admitted < nth);
            }
        })
    }
}

fn is_segment(path: &Path) -> bool {
    path.parent().is_some_and(|folder| folder.ends_with(LOG))
}

#[tokio::test]
async fn queued_appends_share_one_fsync() {
    let folder = tempfile::tempdir().unwrap();
    let gate = Gate::default();
    let mut store = open(&gate.disk(), folder.path(), None).unwrap();
    let counts = store.control().counts;
    gate.admit(5);
    for index in 0..5 {
        append(&mut store, [entry(1, index)]).await;
        assert_eq!(gate.begun.load(Ordering::SeqCst), index + 1);
    }
    // The sixth sync is blocked. All later appends wait for it and then share one sync, as do jobs that need none.
    let mut waiting = Vec::new();
    for index in 5..30 {
        let (tell, flushed) = Types::oneshot();
        store.append([entry(1, index)], IOFlushed::signal(tell)).await.unwrap();
        waiting.push(flushed);
        while gate.begun.load(Ordering::SeqCst) < 6 {
            tokio::task::yield_now().await;
        }
    }
    store.save_committed(Some(id(1, 5))).await.unwrap();
    gate.admit(7);
    for flushed in waiting {
        flushed.await.unwrap().unwrap();
    }
    assert_eq!(gate.begun.load(Ordering::SeqCst), 7);
    store.control().stop().await;
    assert_eq!(counts.syncs.load(Ordering::SeqCst), gate.calls.load(Ordering::SeqCst));
    assert_eq!(counts.entries.load(Ordering::SeqCst), 30);
}

#[tokio::test]
async fn acknowledged_writes_are_synced() {
    let folder = tempfile::tempdir().unwrap();
    let gate = Gate::default();
    gate.admit(u64::MAX);
    let mut store = open(&gate.disk(), folder.path(), None).unwrap();
    let synced = |times: u64| assert_eq!(gate.begun.load(Ordering::SeqCst), times);
    store.save_vote(&Vote::new_committed(1, 1)).await.unwrap();
    synced(1);
    append(&mut store, [Entry { log_id: id(1, 0), payload: EntryPayload::Blank }]).await;
    synced(2);
    append(&mut store, [entry(1, 1)]).await;
    synced(3);
    store.control().stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_read_of_a_segment_does_not_block_the_runtime() {
    let folder = tempfile::tempdir().unwrap();
    let mut store = reopen(folder.path(), None).unwrap();
    append(&mut store, [entry(1, 0)]).await;
    store.control().stop().await;
    let (outcomes, has_run) = std::sync::mpsc::channel();
    let disk = hooked_disk(move |call, path| {
        if call == DiskCall::Read && is_segment(path) {
            let (sender, receiver) = std::sync::mpsc::channel();
            tokio::spawn(async move { sender.send(()) });
            outcomes.send(receiver.recv_timeout(Duration::from_secs(20)).is_ok()).unwrap();
        }
    });
    let mut store = open(&disk, folder.path(), None).unwrap();
    assert_eq!(tokio::spawn(async move { indexes(&mut store).await }).await.unwrap(), [(1, 0)]);
    assert_eq!(has_run.try_iter().last(), Some(true));
}

#[tokio::test]
async fn a_log_opens_with_its_own_downgrade_guard_but_not_with_a_later_one() {
    let folder = tempfile::tempdir().unwrap();
    let files = folder.path().join(LOG);
    let guard = segment_path(&files, GUARD_SEGMENT);
    let mut store = reopen(folder.path(), None).unwrap();
    append(&mut store, [entry(1, 0)]).await;
    store.control().stop().await;

    for format in GUARD_FORMATS {
        raise_downgrade_guard(&SystemDisk, folder.path(), format).unwrap();
        assert_eq!(unsupported_format(&SystemDisk, &files).unwrap(), None);
    }
    raise_downgrade_guard(&SystemDisk, folder.path(), *GUARD_FORMATS.start()).unwrap();
    assert_eq!(super::file::read_format(&SystemDisk, &guard).unwrap(), Some(*GUARD_FORMATS.end()), "the guard is never lowered");
    let head = std::fs::read(&guard).unwrap();
    // A crash may tear the guard.
    for len in [head.len(), FRAME_HEAD, 0] {
        std::fs::write(&guard, &head[..len]).unwrap();
        assert_eq!(unsupported_format(&SystemDisk, &files).unwrap(), None);
        let mut store = reopen(folder.path(), None).unwrap();
        assert_eq!(indexes(&mut store).await, [(1, 0)]);
        store.control().stop().await;
        assert!(guard.exists());
    }

    let mut later = Vec::new();
    put_frame(&mut later, kind::HEAD, |out| out.push(GUARD_FORMATS.end() + 1));
    std::fs::write(&guard, later).unwrap();
    assert_eq!(unsupported_format(&SystemDisk, &files).unwrap(), Some(GUARD_FORMATS.end() + 1));
}
