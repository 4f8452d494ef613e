//! State store in RocksDB: a column family for each scope, one atomic write for each commit, checkpoints with hard links.
//!
//! Writes bypass RocksDB's own log (see [`StateStore`]). All families are flushed together, so that they have the same revision after a
//! crash. Page sums, positions and role are also in memory, in an immutable version that each commit replaces together with its RocksDB
//! snapshot. Readers take the last version and never wait for a commit.
//! Not here: the meaning of the values.

mod commit;
mod direct_io;
mod disk_wait;
mod families;
mod folders;
pub(crate) mod listing_cache;
mod options;
mod pages;
mod reader;
mod records;
mod row_cache;
mod version;

use std::path::Path;
use std::sync::Arc;

use arc_swap::{ArcSwap, Guard};
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use rocksdb::checkpoint::Checkpoint;

pub use options::RocksOptions;

use super::{CommitMetadata, ReadView, StateStore, StorageError, WalRetention};
use coffer_chaos::failpoint;
use coffer_pool::run_blocking_in_place;
use coffer_state_machine::{AppliedEntry, KeyUses, PageId, PageSum, ReplicationRole, StoredRow, WalLog, WalPositions};
use coffer_types::{Position, RowKey, Scope, WalIndex};
use commit::CommitBuilder;
use families::Family;
use folders::StateFolder;
use reader::RocksReader;
use version::StateVersion;

/// State store on disk.
pub struct RocksStore {
    options: RocksOptions,
    /// Held during a commit, trim or install: one at a time.
    writing: Mutex<()>,
    now: ArcSwap<RocksReader>,
}

impl std::fmt::Debug for RocksStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "RocksStore({})", self.options.folder.display())
    }
}

impl RocksStore {
    /// Opens the state in `options.folder`, or creates an empty one.
    ///
    /// # Errors
    /// If the folder cannot be read or written, another process has it open, or its files are damaged.
    pub fn open(options: RocksOptions) -> Result<Self, StorageError> {
        let database = families::open(StateFolder::current(&options.folder)?, &options)?;
        let now = ArcSwap::from_pointee(RocksReader::new(StateVersion::load(database)?));
        Ok(Self { options, writing: Mutex::default(), now })
    }

    /// Returns the last version.
    fn now(&self) -> Guard<Arc<RocksReader>> {
        self.now.load()
    }

    /// Writes a batch, and then publishes the version that results from it.
    fn write(&self, _: &MutexGuard<'_, ()>, gathered: CommitBuilder) -> Result<(), StorageError> {
        let (batch, next) = gathered.finish();
        let written = next.database.db.write_without_wal(batch);
        // The cache has the rows of the batch already.
        written.inspect_err(|_| next.database.row_cache.clear()).map_err(StorageError::rocks("write the state database"))?;
        self.now.store(Arc::new(RocksReader::new(next)));
        Ok(())
    }
}

/// Returns the error that has stopped RocksDB, such as a full disk. No flush may be requested then: RocksDB takes a second to reject each
/// one, and recovers only when none is queued.
fn check_writable(db: &rocksdb::DB) -> Result<(), rocksdb::Error> {
    db.write_without_wal(rocksdb::WriteBatch::default())
}

impl StateStore for RocksStore {
    fn reader(&self) -> Arc<dyn ReadView> {
        self.now.load_full()
    }
    fn get(&self, key: &RowKey) -> Result<Option<StoredRow>, StorageError> {
        // The state machine reads absent rows in order to create them.
        self.now().row(key, false)
    }
    fn role(&self) -> ReplicationRole {
        self.now().at.role.clone()
    }
    fn dr_role(&self) -> ReplicationRole {
        self.now().at.dr_role.clone()
    }
    fn positions(&self) -> WalPositions {
        self.now().at.positions
    }
    fn key_uses(&self) -> KeyUses {
        self.now().at.key_uses
    }
    fn page(&self, scope: Scope, page: PageId) -> PageSum {
        self.now().at.trees.newest(scope, page)
    }
    fn meta(&self, name: &str) -> Result<Option<Vec<u8>>, StorageError> {
        self.now().at.database.get(Family::Meta, families::meta_key(name))
    }
    fn commit(&self, applied: &[AppliedEntry], meta: &CommitMetadata) -> Result<(), StorageError> {
        let commit = || {
            let writing = self.writing.lock();
            let mut gathered = CommitBuilder::on(&self.now().at, applied);
            applied.iter().for_each(|applied| gathered.add(applied));
            gathered.meta(meta);
            self.write(&writing, gathered)
        };
        if disk_wait::may_stall_write(&self.now().at.database.db) { run_blocking_in_place(commit) } else { commit() }
    }
    fn flush(&self) -> Result<(), StorageError> {
        let now = self.now();
        let db = &now.at.database.db;
        let families = Family::ALL.map(|family| family.handle(db));
        failpoint!("page-flush.before", StorageError::Corrupt("told to fail"));
        let flushed = check_writable(db).and_then(|()| db.flush_cfs_opt(&families, &rocksdb::FlushOptions::default()));
        failpoint!("page-flush.after");
        flushed.map_err(StorageError::rocks("flush the state database"))
    }
    fn records(&self, log: WalLog, after: WalIndex, bytes_max: usize) -> Result<Option<Vec<Bytes>>, StorageError> {
        records::read(&self.now().at, log, after, bytes_max)
    }
    fn position_at(&self, log: WalLog, wal: WalIndex) -> Result<Option<Position>, StorageError> {
        records::position_at(&self.now().at, log, wal)
    }
    fn records_kept(&self, log: WalLog) -> WalRetention {
        self.now().at.records(log).kept
    }
    fn trim_records(&self, log: WalLog, upto: WalIndex) -> Result<(), StorageError> {
        // May read gigabytes: measure before taking the lock, so that commits don't wait.
        let measured = self.now();
        let Some((position, bytes)) = records::measure(&measured.at, log, upto)? else { return Ok(()) };
        let writing = self.writing.lock();
        let now = self.now();
        if now.at.records(log).after != measured.at.records(log).after || records::position_at(&now.at, log, upto)? != Some(position) {
            // The records were removed since the measurement.
            return Ok(());
        }
        let mut gathered = CommitBuilder::on(&now.at, &[]);
        gathered.trim(log, position, bytes);
        self.write(&writing, gathered)
    }
    fn empty(&self, folder: &Path) -> Result<Box<dyn StateStore>, StorageError> {
        // Written once and not read: it needs no memory for that.
        let options = RocksOptions { folder: folder.to_owned(), cache_bytes: 8 << 20, row_cache_bytes: 1 << 20, ..self.options.clone() };
        Ok(Box::new(Self::open(options)?))
    }
    fn checkpoint(&self, into: &Path) -> Result<(), StorageError> {
        let action = "create a checkpoint of the state";
        // The checkpoint flushes all families first: there is no log to copy.
        let now = self.now();
        let db = &now.at.database.db;
        let taken = check_writable(db).and_then(|()| Checkpoint::new(db)?.create_checkpoint_with_log_size(into, 0));
        taken.map_err(StorageError::rocks(action))
    }
    fn install(&self, from: &Path) -> Result<(), StorageError> {
        let _writing = self.writing.lock();
        let before = self.now.load_full();
        if !from.join("CURRENT").is_file() {
            return Err(StorageError::Corrupt("a checkpoint without its file CURRENT"));
        }
        let folder = &before.at.database.folder;
        let database = families::open(folder.moved_from(from)?, &self.options)?;
        self.now.store(Arc::new(RocksReader::new(StateVersion::load(database)?)));
        folder.replaced();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::contract::LoggedStore;
    use coffer_state_machine::Op;
    use coffer_types::KeyPrefix;

    #[test]
    fn a_listing_includes_files_whose_filter_has_no_prefixes() {
        let folder = tempfile::tempdir().unwrap();
        let store = RocksStore::open(RocksOptions::new(folder.path())).unwrap();
        let database = store.now().at.database.clone();
        database.db.set_options_cf(Family::Local.handle(&database.db), &[("prefix_extractor", "nullptr")]).unwrap();
        let prefix = KeyPrefix::new(Scope::Local, "folder/".repeat(8));
        let key = RowKey::local(format!("{}a", prefix.path));
        LoggedStore::new(&store).put(key.clone(), "1");
        store.flush().unwrap();
        drop((store, database));

        let store = RocksStore::open(RocksOptions::new(folder.path())).unwrap();
        assert_eq!(store.reader().list(&prefix, None, 10).unwrap(), [key.path]);
    }

    #[test]
    fn files_of_records_are_written_once_and_deleted_when_they_are_trimmed() {
        let folder = tempfile::tempdir().unwrap();
        let store = RocksStore::open(RocksOptions::new(folder.path().join("state"))).unwrap();
        let (database, mut log) = (store.now().at.database.clone(), LoggedStore::primary(&store));
        let files = || {
            let paths = std::fs::read_dir(database.folder.path()).unwrap().map(|entry| entry.unwrap().path());
            BTreeSet::from_iter(paths.filter(|path| path.extension().is_some_and(|extension| extension == "blob")))
        };
        for byte in 0..3 {
            log.write(vec![Op::Put { key: RowKey::shared("a"), value: vec![byte; 1000].into() }]);
            store.flush().unwrap();
        }
        let (written, last) = (files(), store.positions().performance.wal);
        let records = store.records(WalLog::Performance, WalIndex(last.0 - 2), usize::MAX).unwrap().unwrap();
        assert_eq!((written.len(), records.len()), (3, 2));

        store.trim_records(WalLog::Performance, WalIndex(last.0 - 2)).unwrap();
        store.flush().unwrap();
        database.db.compact_range_cf(Family::Wal.handle(&database.db), None::<&[u8]>, None::<&[u8]>);
        assert!(files().iter().eq(written.iter().skip(1)), "{:?}", files());

        // A node of another release opens a snapshot with its own options.
        let checkpoint = folder.path().join("checkpoint");
        store.checkpoint(&checkpoint).unwrap();
        let other = rocksdb::DB::open_cf_for_read_only(&rocksdb::Options::default(), checkpoint, ["wal"], false).unwrap();
        let row = other.get_cf(Family::Wal.handle(&other), families::wal_key(WalLog::Performance, last)).unwrap().unwrap();
        assert_eq!(families::decode_record(row).unwrap().1, records[1]);
    }

    #[test]
    fn a_read_of_an_older_view_does_not_cache_its_row() {
        let folder = tempfile::tempdir().unwrap();
        let store = RocksStore::open(RocksOptions::new(folder.path().join("state"))).unwrap();
        let (key, mut log) = (RowKey::node("a"), LoggedStore::new(&store));
        let value = |view: &dyn ReadView| view.get(&key).unwrap().unwrap().value;
        let cached = || store.now().at.database.row_cache.get(&key, store.now().at.commit).flatten().map(|row| row.value);
        log.put(key.clone(), "old");
        let older = store.reader();
        log.put(key.clone(), "new");
        assert_eq!((value(&*older), cached()), ("old".into(), None));
        assert_eq!((value(&*store.reader()), cached()), ("new".into(), Some("new".into())));
        assert_eq!(value(&*older), "old");
    }
}
