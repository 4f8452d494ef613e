//! In-memory disk: writes are pending until they are synced, and a power loss keeps only a prefix of the pending writes.
//!
//! The last write may be torn, or a random subset of the written pages is kept. File names are pending too, until their folder is synced.
//! Syncs take simulated time, and reads and writes can be made to fail. Not here: the state (`coffer::storage::MemStore`), and snapshots,
//! which are real files.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use coffer::raft::disk::{DiskFile, DiskUsage, LogFileSystem, OpenMode, SyncMode};

use crate::rng::Rng;

/// Size of an atomic write, in bytes.
const PAGE: u64 = 4096;
/// Smallest acknowledged length, in bytes, from which data can be lost.
const TRUNCATION_MIN: u64 = 2048;
const EIO: i32 = 5;
const ENOSPC: i32 = 28;

/// Contents of files, by path.
pub type LogFiles = BTreeMap<PathBuf, Vec<u8>>;

/// Effect of a host's crash on its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CrashLoss {
    /// The process crashed: the operating system still writes all data.
    Process,
    /// The machine lost power: unsynced data may be lost.
    Power,
}

/// Faults of a disk.
#[derive(Clone, Debug)]
pub struct Faults {
    /// Time of a sync, in microseconds: from, to.
    pub sync_micros: (u64, u64),
    /// Number of syncs per thousand that take a hundred times as long.
    pub stall_permille: u64,
    /// The next write or sync fails.
    pub fails_next: bool,
    /// No bytes can be added.
    pub is_full: bool,
    /// No sync returns before this time of the simulation.
    pub hangs_until: Duration,
    /// Additional time of each sync.
    pub sync_delay: Duration,
}

enum Change {
    Write(u64, Vec<u8>),
    Cut(u64),
}

#[derive(Default)]
struct Bytes {
    now: Vec<u8>,
    durable: Vec<u8>,
    pending: Vec<Change>,
}

impl Change {
    fn apply_to(&self, bytes: &mut Vec<u8>) {
        match self {
            Self::Write(at, more) => {
                let at = usize::try_from(*at).expect("a file fits in memory");
                bytes.resize(bytes.len().max(at + more.len()), 0);
                bytes[at..at + more.len()].copy_from_slice(more);
            }
            Self::Cut(len) => bytes.truncate(usize::try_from(*len).expect("a file fits in memory")),
        }
    }

    /// Returns the part of a write that remains after a power failure.
    fn torn(&self, rng: &mut Rng) -> Self {
        match self {
            Self::Write(at, more) => Self::Write(*at, more[..rng.index(more.len() + 1)].to_vec()),
            Self::Cut(len) => Self::Cut(*len),
        }
    }

    /// Applies a random subset of a write's pages, as a disk without write ordering does. The file may be longer than its data.
    fn apply_random_pages(&self, rng: &mut Rng, bytes: &mut Vec<u8>) {
        let Self::Write(at, more) = self else { return self.apply_to(bytes) };
        let mut from = 0;
        while from < more.len() {
            let offset = *at + from as u64;
            let page = usize::try_from(PAGE - offset % PAGE).expect("a page fits in memory").min(more.len() - from);
            if rng.permille(500) {
                Self::Write(offset, more[from..from + page].to_vec()).apply_to(bytes);
            }
            from += page;
        }
    }
}

struct State {
    files: BTreeMap<PathBuf, Arc<Mutex<Bytes>>>,
    /// Durable directory entries, and their files.
    durable: BTreeMap<PathBuf, Arc<Mutex<Bytes>>>,
    faults: Faults,
    rng: Rng,
    syncs: u64,
    /// Whether syncing a new file also makes its directory entry durable. Otherwise its folder must be synced.
    syncs_names: bool,
}

/// The disk of one host. Cheap to clone: all clones are the same disk.
#[derive(Clone)]
pub struct SimDisk(Arc<Mutex<State>>);

struct SimFile {
    path: PathBuf,
    bytes: Arc<Mutex<Bytes>>,
    disk: SimDisk,
}

impl std::fmt::Debug for SimDisk {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SimDisk")
    }
}

fn locked(bytes: &Mutex<Bytes>) -> MutexGuard<'_, Bytes> {
    bytes.lock().expect("no holder of this lock panics")
}

impl SimDisk {
    /// Creates an empty disk.
    pub fn new(faults: Faults, mut rng: Rng) -> Self {
        let syncs_names = rng.permille(500);
        Self(Arc::new(Mutex::new(State { files: BTreeMap::new(), durable: BTreeMap::new(), faults, rng, syncs: 0, syncs_names })))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("no holder of this lock panics")
    }

    /// Changes the faults of the disk.
    pub fn set_faults(&self, change: impl FnOnce(&mut Faults)) {
        change(&mut self.state().faults);
    }

    /// Applies the loss of a crash.
    pub fn end(&self, loss: CrashLoss) {
        let mut state = self.state();
        let State { files, durable, rng, .. } = &mut *state;
        if loss == CrashLoss::Process {
            return;
        }
        // Keep a random subset of the unsynced directory entries.
        let names: Vec<PathBuf> = files.keys().chain(durable.keys()).cloned().collect();
        let mut after = BTreeMap::new();
        for name in names {
            let (now, before) = (files.get(&name), durable.get(&name));
            let is_same = match (now, before) {
                (Some(now), Some(before)) => Arc::ptr_eq(now, before),
                _ => false,
            };
            let kept = if is_same || rng.permille(500) { now } else { before };
            if let Some(kept) = kept {
                after.insert(name, kept.clone());
            }
        }
        for bytes in after.values() {
            let mut bytes = locked(bytes);
            let Bytes { now, durable, pending } = &mut *bytes;
            if rng.permille(500) {
                pending.iter().for_each(|change| change.apply_random_pages(rng, durable));
            } else {
                let kept = rng.index(pending.len() + 1);
                for change in &pending[..kept] {
                    change.apply_to(durable);
                }
                if let Some(next) = pending.get(kept).filter(|_| rng.permille(500)) {
                    next.torn(rng).apply_to(durable);
                }
            }
            pending.clear();
            now.clone_from(durable);
        }
        *files = after.clone();
        *durable = after;
    }

    /// Simulates a disk that loses synced data: truncates the newest log file in `folder` before the acknowledged position. Returns false
    /// if the log is too short for that.
    pub fn truncate_acknowledged(&self, folder: &Path) -> bool {
        let state = self.state();
        let (log, mark) = (folder.join("log"), folder.join("acknowledged"));
        let newest = state.files.iter().rev().find(|(path, _)| path.parent() == Some(&log));
        let (Some((path, bytes)), Some(mark)) = (newest, state.files.get(&mark)) else { return false };
        let name = path.file_stem().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
        let segment = u64::from_str_radix(&name, 16).unwrap_or(0);
        // `raft::log_file` writes the position twice, in case one write is torn: number of the segment, offset in it, and checksum of both.
        let mark = locked(mark);
        let copy = |at: usize| {
            let (position, sum) = mark.now.get(at..at + 20)?.split_at(16);
            let number = |at: usize| position[at..at + 8].try_into().ok().map(u64::from_be_bytes);
            (crc32fast::hash(position).to_be_bytes() == *sum).then_some((number(0)?, number(8)?))
        };
        let marked = [0, 64].into_iter().filter_map(copy).max();
        let Some((_, at)) = marked.filter(|(of, at)| *of == segment && *at > TRUNCATION_MIN) else { return false };
        let mut bytes = locked(bytes);
        let Bytes { now, durable, pending } = &mut *bytes;
        now.truncate(usize::try_from(at - TRUNCATION_MIN / 2).expect("a file fits in memory"));
        durable.clone_from(now);
        pending.clear();
        true
    }

    /// Copies all files.
    pub fn snapshot(&self) -> LogFiles {
        self.state().files.iter().map(|(path, bytes)| (path.clone(), locked(bytes).now.clone())).collect()
    }

    /// Replaces all files. They are durable.
    pub fn restore(&self, files: &LogFiles) {
        let file = |bytes: &Vec<u8>| Arc::new(Mutex::new(Bytes { now: bytes.clone(), durable: bytes.clone(), pending: Vec::new() }));
        let files: BTreeMap<_, _> = files.iter().map(|(path, bytes)| (path.clone(), file(bytes))).collect();
        let mut state = self.state();
        (state.files, state.durable) = (files.clone(), files);
    }

    /// Deletes all files.
    pub fn wipe(&self) {
        let mut state = self.state();
        state.files.clear();
        state.durable.clear();
    }

    /// Returns the error of a write or sync, if a fault is active.
    fn check_faults(&self, grows: bool) -> io::Result<()> {
        let mut state = self.state();
        if std::mem::take(&mut state.faults.fails_next) {
            return Err(io::Error::from_raw_os_error(EIO));
        }
        if grows && state.faults.is_full {
            return Err(io::Error::from_raw_os_error(ENOSPC));
        }
        Ok(())
    }

    fn synced(&self, path: &Path, bytes: &Arc<Mutex<Bytes>>) {
        let mut state = self.state();
        state.syncs += 1;
        if state.syncs_names && state.files.get(path).is_some_and(|named| Arc::ptr_eq(named, bytes)) {
            state.durable.insert(path.to_owned(), bytes.clone());
        }
    }
}

fn missing() -> io::Error {
    io::Error::from(io::ErrorKind::NotFound)
}

impl LogFileSystem for SimDisk {
    fn usage(&self, _: &Path) -> io::Result<DiskUsage> {
        Ok(DiskUsage { free: if self.state().faults.is_full { 0 } else { u64::MAX }, total: u64::MAX })
    }
    fn make_folder(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }
    fn names(&self, folder: &Path) -> io::Result<Vec<String>> {
        let state = self.state();
        let within = state.files.keys().filter(|path| path.parent() == Some(folder));
        Ok(within.filter_map(|path| path.file_name()).map(|name| name.to_string_lossy().into_owned()).collect())
    }
    fn read(&self, file: &Path) -> io::Result<Vec<u8>> {
        Ok(locked(self.state().files.get(file).ok_or_else(missing)?).now.clone())
    }
    fn open(&self, file: &Path, how: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let mut state = self.state();
        let found = state.files.get(file).cloned();
        let bytes = match (found, how) {
            (Some(_), OpenMode::New) => return Err(io::Error::from(io::ErrorKind::AlreadyExists)),
            (Some(found), _) => found,
            (None, OpenMode::Read | OpenMode::Write) => return Err(missing()),
            (None, OpenMode::New | OpenMode::Make) => state.files.entry(file.to_owned()).or_default().clone(),
        };
        Ok(Arc::new(SimFile { path: file.to_owned(), bytes, disk: self.clone() }))
    }
    fn remove(&self, file: &Path) -> io::Result<()> {
        self.state().files.remove(file).map(|_| ()).ok_or_else(missing)
    }
    fn sync_folder(&self, folder: &Path) -> io::Result<()> {
        self.check_faults(false)?;
        let mut state = self.state();
        let State { files, durable, syncs, .. } = &mut *state;
        *syncs += 1;
        durable.retain(|path, _| path.parent() != Some(folder));
        durable.extend(files.iter().filter(|(path, _)| path.parent() == Some(folder)).map(|(path, bytes)| (path.clone(), bytes.clone())));
        Ok(())
    }
    fn simulated_sync(&self) -> Option<Duration> {
        let mut state = self.state();
        let (low, high) = state.faults.sync_micros;
        let stall = state.faults.stall_permille;
        let micros = state.rng.between(low, high);
        let hang = state.faults.hangs_until.saturating_sub(crate::net::now());
        Some(hang + state.faults.sync_delay + Duration::from_micros(if state.rng.permille(stall) { micros * 100 } else { micros }))
    }
}

impl SimFile {
    fn change(&self, change: Change) {
        let mut bytes = locked(&self.bytes);
        change.apply_to(&mut bytes.now);
        bytes.pending.push(change);
    }
}

impl DiskFile for SimFile {
    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<()> {
        let grows = at + bytes.len() as u64 > locked(&self.bytes).now.len() as u64;
        self.disk.check_faults(grows)?;
        self.change(Change::Write(at, bytes.to_vec()));
        Ok(())
    }
    fn read_at(&self, out: &mut [u8], at: u64) -> io::Result<()> {
        let bytes = locked(&self.bytes);
        let at = usize::try_from(at).expect("a file fits in memory");
        let found = bytes.now.get(at..at + out.len()).ok_or_else(|| io::Error::from(io::ErrorKind::UnexpectedEof))?;
        out.copy_from_slice(found);
        Ok(())
    }
    fn cut(&self, len: u64) -> io::Result<()> {
        self.disk.check_faults(false)?;
        self.change(Change::Cut(len));
        Ok(())
    }
    fn sync(&self, _: SyncMode) -> io::Result<()> {
        self.disk.check_faults(false)?;
        {
            let mut bytes = locked(&self.bytes);
            let Bytes { durable, pending, .. } = &mut *bytes;
            pending.drain(..).for_each(|change| change.apply_to(durable));
        }
        self.disk.synced(&self.path, &self.bytes);
        Ok(())
    }
}
