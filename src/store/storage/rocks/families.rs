//! Column families, and the encoding of their keys and values.
//!
//! | family | key | value |
//! | --- | --- | --- |
//! | `shared` `local` `node` | path | version, revision, ciphertext |
//! | `meta` | `s/` and our name, or `m/` and the name of the layer above | |
//! | `tree` | see `pages` | |
//! | `page_index` | scope, page, path | nothing |
//! | `wal` | number of the record; for the DR log, a byte [`DR_RECORDS`] before it | version, history hash up to and with it, record |
//!
//! Paths are UTF-8, which has no byte `0xFF`: so `0xFF` ends every range.

use std::sync::Arc;

use bytes::Bytes;
use rocksdb::{Cache, ColumnFamily, ColumnFamilyDescriptor, DB};

use super::RocksOptions;
use super::disk_wait::ReadOffloader;
use super::folders::StateFolder;
use super::listing_cache::ListingCache;
use super::options;
use super::row_cache::RowCache;
use crate::StorageError;
use coffer_state_machine::{PageId, StoredRow, WalLog};
use coffer_types::{HistoryHash, Position, Revision, Scope, WalIndex};

/// Greater than every key of every family.
pub(super) const END: [u8; 9] = [0xFF; 9];

/// Length of [`page_key`].
const PAGE_KEY_BYTES: usize = 3;
/// Long enough to tell the folders of different tokens apart. Most of these are empty, and each revocation lists them.
const LOCAL_PREFIX_BYTES: usize = 32;

const ROW_VERSION: u8 = 1;
const RECORD_VERSION: u8 = 1;

/// Column family.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Family {
    Shared,
    Local,
    Node,
    Meta,
    Tree,
    PageIndex,
    Wal,
}

impl Family {
    pub(super) const ALL: [Self; 7] = [Self::Shared, Self::Local, Self::Node, Self::Meta, Self::Tree, Self::PageIndex, Self::Wal];

    fn name(self) -> &'static str {
        match self {
            Self::Shared => "shared",
            Self::Local => "local",
            Self::Node => "node",
            Self::Meta => "meta",
            Self::Tree => "tree",
            Self::PageIndex => "page_index",
            Self::Wal => "wal",
        }
    }

    /// Returns the family of a scope.
    pub(super) fn of(scope: Scope) -> Self {
        match scope {
            Scope::Shared => Self::Shared,
            Scope::Local => Self::Local,
            Scope::Node => Self::Node,
        }
    }

    /// Returns the length of the key prefixes in the family's filters or hash tables. A seek finds only keys with its own prefix, unless
    /// it requests total order.
    pub(super) fn prefix_bytes(self) -> Option<usize> {
        match self {
            Self::Local => Some(LOCAL_PREFIX_BYTES),
            Self::PageIndex => Some(PAGE_KEY_BYTES),
            Self::Shared | Self::Node | Self::Meta | Self::Tree | Self::Wal => None,
        }
    }

    /// Returns the handle of the family.
    pub(super) fn handle(self, db: &DB) -> &ColumnFamily {
        db.cf_handle(self.name()).expect("all column families exist once the database is open")
    }
}

/// Opens the database in `folder`, with all families.
pub(super) fn open(folder: StateFolder, options: &RocksOptions) -> Result<Shared, StorageError> {
    let cache = Cache::new_lru_cache(options.cache_bytes);
    let stagger = options::stagger(options);
    let families = Family::ALL.map(|family| ColumnFamilyDescriptor::new(family.name(), options::family(family, options, &cache, stagger)));
    let db = DB::open_cf_descriptors(&options::database(options), folder.path(), families);
    let db = db.map_err(StorageError::rocks("open the state database"))?;
    folder.make_current()?;
    Ok(Arc::new(Database {
        db,
        folder,
        row_cache: RowCache::with_capacity_bytes(options.row_cache_bytes),
        listing_cache: ListingCache::with_capacity_bytes(options.row_cache_bytes / 4),
        read_offloader: ReadOffloader::default(),
    }))
}

/// Appends an encoded row to `out`.
pub(super) fn encode_row(out: &mut Vec<u8>, revision: Revision, ciphertext: &[u8]) {
    out.push(ROW_VERSION);
    out.extend_from_slice(&revision.0.to_be_bytes());
    out.extend_from_slice(ciphertext);
}

/// Decodes a row of [`encode_row`].
pub(super) fn decode_row(row: Bytes) -> Result<StoredRow, StorageError> {
    match row.split_first_chunk::<9>() {
        Some(([ROW_VERSION, revision @ ..], _)) => {
            Ok(StoredRow { revision: Revision(u64::from_be_bytes(*revision)), value: row.slice(9..) })
        }
        _ => Err(StorageError::Corrupt("a row")),
    }
}

/// Decodes the path of a key.
pub(super) fn decode_path(key: &[u8]) -> Result<&str, StorageError> {
    std::str::from_utf8(key).map_err(|_| StorageError::Corrupt("a path"))
}

/// Returns the key prefix of a page in the page index.
pub(super) fn page_key(scope: Scope, page: PageId) -> [u8; PAGE_KEY_BYTES] {
    let [high, low] = page.0.to_be_bytes();
    [scope as u8, high, low]
}

/// Appends the key in the page index for the row at `path` to `out`.
pub(super) fn encode_index_key(out: &mut Vec<u8>, scope: Scope, page: PageId, path: &str) {
    out.extend_from_slice(&page_key(scope, page));
    out.extend_from_slice(path.as_bytes());
}

/// Encodes a WAL record.
pub(super) fn encode_record(history: HistoryHash, record: &[u8]) -> Vec<u8> {
    let mut row = Vec::with_capacity(33 + record.len());
    row.push(RECORD_VERSION);
    row.extend_from_slice(&history.0);
    row.extend_from_slice(record);
    row
}

/// Decodes a record of [`encode_record`]: the history hash including the record, and the record.
pub(super) fn decode_record(row: Vec<u8>) -> Result<(HistoryHash, Bytes), StorageError> {
    let row = Bytes::from(row);
    match row.split_first_chunk::<33>() {
        Some(([RECORD_VERSION, history @ ..], _)) => Ok((HistoryHash(*history), row.slice(33..))),
        _ => Err(StorageError::Corrupt("a kept record")),
    }
}

/// First byte of the keys of the DR log. No record of the shared log has so high a number.
pub(super) const DR_RECORDS: u8 = 0xFE;

/// Returns the key of a WAL record.
pub(super) fn wal_key(log: WalLog, wal: WalIndex) -> WalKey {
    match log {
        WalLog::Performance => WalKey { bytes: [0; 9], prefix: 1 },
        WalLog::Dr => WalKey { bytes: [DR_RECORDS, 0, 0, 0, 0, 0, 0, 0, 0], prefix: 0 },
    }
    .with(wal)
}

/// Key of a WAL record.
pub(super) struct WalKey {
    bytes: [u8; 9],
    /// Number of unused bytes.
    prefix: usize,
}

impl WalKey {
    fn with(mut self, wal: WalIndex) -> Self {
        self.bytes[1..].copy_from_slice(&wal.0.to_be_bytes());
        self
    }
}

impl AsRef<[u8]> for WalKey {
    fn as_ref(&self) -> &[u8] {
        &self.bytes[self.prefix..]
    }
}

/// Returns the range of the keys of a log.
pub(super) fn wal_keys(log: WalLog) -> (&'static [u8], &'static [u8]) {
    match log {
        WalLog::Performance => (&[], &[DR_RECORDS]),
        WalLog::Dr => (&[DR_RECORDS], &END),
    }
}

/// Decodes the number of a WAL record; `None` if the record belongs to another log.
pub(super) fn decode_wal_key(log: WalLog, key: &[u8]) -> Result<Option<WalIndex>, StorageError> {
    let number = match (log, key) {
        (WalLog::Dr, [DR_RECORDS, number @ ..]) => number,
        (WalLog::Performance, number) if number.len() == 8 => number,
        _ => return Ok(None),
    };
    decode_number(number).map(|number| Some(WalIndex(number)))
}

/// Decodes a number of eight bytes.
pub(super) fn decode_number(bytes: &[u8]) -> Result<u64, StorageError> {
    Ok(u64::from_be_bytes(bytes.try_into().map_err(|_| StorageError::Corrupt("a number"))?))
}

/// Encodes a position in 40 bytes.
pub(super) fn encode_position(position: Position) -> [u8; 40] {
    let mut out = [0; 40];
    out[..8].copy_from_slice(&position.wal.0.to_be_bytes());
    out[8..].copy_from_slice(&position.history.0);
    out
}

/// Decodes a position of [`encode_position`].
pub(super) fn decode_position(bytes: &[u8]) -> Result<Position, StorageError> {
    let bytes: &[u8; 40] = bytes.try_into().map_err(|_| StorageError::Corrupt("a position"))?;
    let (wal, history) = bytes.split_at(8);
    Ok(Position {
        wal: WalIndex(decode_number(wal)?),
        history: HistoryHash(history.try_into().map_err(|_| StorageError::Corrupt("a position"))?),
    })
}

/// Returns the key of metadata of `raft`.
pub(super) fn meta_key(name: &str) -> Vec<u8> {
    format!("m/{name}").into_bytes()
}

/// Open database and its folder, which is removed with the database after another state has replaced it.
pub(super) struct Database {
    // Declared first, so that the files are closed before the folder is removed.
    pub(super) db: DB,
    pub(super) folder: StateFolder,
    pub(super) row_cache: RowCache,
    pub(super) listing_cache: ListingCache,
    pub(super) read_offloader: ReadOffloader,
}

impl Database {
    pub(super) fn get(&self, family: Family, key: impl AsRef<[u8]>) -> Result<Option<Vec<u8>>, StorageError> {
        self.db.get_cf(family.handle(&self.db), key).map_err(StorageError::rocks("read the state database"))
    }
}

/// Database, shared by the store and its read views.
pub(super) type Shared = Arc<Database>;
