//! Keeps waits for the disk off the threads of the async runtime, which also send heartbeats and serve other tenants.
//!
//! Moving the tasks of a thread to another one costs more than most calls of RocksDB. So only calls that are likely to wait do that.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use rocksdb::properties::{ACTUAL_DELAYED_WRITE_RATE, IS_WRITE_STOPPED, NUM_IMMUTABLE_MEM_TABLE};
use rocksdb::{DB, Error, ErrorKind, ReadOptions, ReadTier};

use super::families::Family;
use super::options::MEMTABLES_MAX;
use coffer_pool::run_blocking_in_place;

/// A read from the page cache is faster.
const SLOW_READ: Duration = Duration::from_micros(500);
/// Number of reads that are expected to be slow after a slow one.
const OFFLOADED_READS: u32 = 32;

/// Reports whether the next write may stall, because flushes or compactions are behind.
pub(super) fn may_stall_write(db: &DB) -> bool {
    // Every commit writes to this family, and all families are flushed together.
    let meta = Family::Meta.handle(db);
    let property = |name| db.property_int_value_cf(meta, name).ok().flatten().unwrap_or(u64::MAX);
    // RocksDB delays writes to the last memtable, and the next write may begin it.
    property(NUM_IMMUTABLE_MEM_TABLE) >= u64::from(MEMTABLES_MAX - 2)
        || property(IS_WRITE_STOPPED) > 0
        || property(ACTUAL_DELAYED_WRITE_RATE) > 0
}

/// Offloads reads of files while they are slow.
#[derive(Default)]
pub(super) struct ReadOffloader {
    remaining: AtomicU32,
}

impl ReadOffloader {
    /// Calls `get` for RocksDB's memory, and again for its files if necessary.
    pub(super) fn read<T>(&self, get: impl Fn(ReadOptions) -> Result<T, Error>) -> Result<T, Error> {
        let mut memory_only = ReadOptions::default();
        memory_only.set_read_tier(ReadTier::BlockCache);
        match get(memory_only) {
            Err(error) if error.kind() == ErrorKind::Incomplete => self.read_file(|| get(ReadOptions::default())),
            result => result,
        }
    }

    fn read_file<T>(&self, read: impl FnOnce() -> T) -> T {
        let timed_read = || {
            let began = Instant::now();
            let result = read();
            if began.elapsed() > SLOW_READ {
                self.remaining.store(OFFLOADED_READS, Ordering::Relaxed);
            } else {
                let _ = self.remaining.try_update(Ordering::Relaxed, Ordering::Relaxed, |remaining| remaining.checked_sub(1));
            }
            result
        };
        if self.remaining.load(Ordering::Relaxed) > 0 { run_blocking_in_place(timed_read) } else { timed_read() }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, mpsc};

    use super::*;
    use crate::contract::LoggedStore;
    use crate::{RocksOptions, RocksStore, StateStore};
    use coffer_types::RowKey;

    /// Reports whether another task runs while `wait` blocks. `resume` unblocks it.
    async fn other_tasks_run_during(wait: impl FnOnce() + Send + 'static, resume: impl FnOnce()) -> bool {
        let (sender, receiver) = mpsc::channel();
        let waiting = tokio::spawn(async move {
            tokio::spawn(async move { sender.send(()) });
            wait();
        });
        let has_run = receiver.recv_timeout(Duration::from_secs(20)).is_ok() && !waiting.is_finished();
        resume();
        waiting.await.unwrap();
        has_run
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_write_stall_does_not_block_the_runtime() {
        let folder = tempfile::tempdir().unwrap();
        let store = Arc::new(RocksStore::open(RocksOptions::new(folder.path())).unwrap());
        let database = store.now().at.database.clone();
        let db = &database.db;
        let stop_writes_at = |files| db.set_options_cf(Family::Meta.handle(db), &[("level0_stop_writes_trigger", files)]).unwrap();
        store.commit(&[], &Vec::new()).unwrap();
        store.flush().unwrap();
        assert!(!may_stall_write(db));
        stop_writes_at("1");
        assert!(other_tasks_run_during(move || store.commit(&[], &Vec::new()).unwrap(), || stop_writes_at("48")).await);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_read_after_a_slow_one_does_not_block_the_runtime() {
        let offloader = ReadOffloader::default();
        offloader.read_file(|| std::thread::sleep(SLOW_READ * 2));
        let (sender, receiver) = mpsc::channel();
        assert!(other_tasks_run_during(move || offloader.read_file(|| receiver.recv().unwrap()), || sender.send(()).unwrap()).await);
    }

    #[test]
    fn rows_outside_of_the_block_cache_are_read_from_files() {
        for cache_bytes in [0, 1 << 20] {
            let folder = tempfile::tempdir().unwrap();
            let open = || RocksStore::open(RocksOptions { cache_bytes, ..RocksOptions::new(folder.path()) }).unwrap();
            let store = open();
            let mut log = LoggedStore::new(&store);
            log.put(RowKey::node("a"), "old");
            log.put(RowKey::node("c"), "old");
            store.flush().unwrap();
            log.put(RowKey::node("c"), "new");
            store.flush().unwrap();
            drop(store);
            let store = open();
            // The first read caches the block with the old value of the last row.
            let values = ["a", "b", "c"].map(|path| store.get(&RowKey::node(path)).unwrap().map(|row| row.value));
            assert_eq!(values, [Some("old".into()), None, Some("new".into())]);
        }
    }
}
