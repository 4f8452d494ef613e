//! RocksDB options: every setting that matters for safety or memory, even if it equals the default.

use std::hash::{BuildHasher as _, Hasher as _, RandomState};
use std::path::PathBuf;

use rocksdb::{BlockBasedOptions, Cache, DBCompressionType, LogLevel, MemtableFactory, Options, SliceTransform};

use super::direct_io;
use super::families::Family;
use coffer_state_machine::PAGES;

/// Most memtables of a column family, including those that wait for a flush.
pub(super) const MEMTABLES_MAX: u8 = 4;

/// A smaller record is stored with its key, because a reference to it would be almost as large.
const BLOB_BYTES_MIN: u64 = 256;

/// Folder and memory limits of the state.
#[derive(Clone, Debug)]
pub struct RocksOptions {
    /// Folder of the state, created if missing.
    pub folder: PathBuf,
    /// Size of the block cache, in bytes.
    pub cache_bytes: usize,
    /// Size of the row cache, in bytes. The listing cache adds a quarter.
    pub row_cache_bytes: usize,
    /// Limit of unflushed rows in memory, in bytes. After a crash, about this much is replayed from the Raft log.
    pub unflushed_bytes_max: usize,
    /// Threads for flushes and compactions.
    pub background_jobs: i32,
}

impl RocksOptions {
    /// Settings of a server.
    pub fn new(folder: impl Into<PathBuf>) -> Self {
        Self {
            folder: folder.into(),
            cache_bytes: 256 * 1024 * 1024,
            row_cache_bytes: 32 * 1024 * 1024,
            unflushed_bytes_max: 64 * 1024 * 1024,
            background_jobs: 2,
        }
    }
}

/// Options of the database.
pub(super) fn database(options: &RocksOptions) -> Options {
    let mut rocks = Options::default();
    rocks.create_if_missing(true);
    rocks.create_missing_column_families(true);
    // Without a log, column families that are flushed separately would have different revisions after a crash.
    rocks.set_atomic_flush(true);
    rocks.set_paranoid_checks(true);
    rocks.set_db_write_buffer_size(options.unflushed_bytes_max);
    rocks.set_max_background_jobs(options.background_jobs);
    rocks.set_bytes_per_sync(1024 * 1024);
    rocks.set_use_direct_io_for_flush_and_compaction(direct_io::is_direct_io_supported(&options.folder));
    // One writer at a time: without locks in the memtables, and quick where keys only grow (records, changes of the tree).
    rocks.set_allow_concurrent_memtable_write(false);
    // All files stay open, so that old readers can read deleted files.
    rocks.set_max_open_files(-1);
    rocks.set_keep_log_file_num(4);
    rocks.set_log_level(LogLevel::Warn);
    rocks
}

/// Returns a random addition to the write buffer size. All nodes of a cluster receive the same writes and would flush at the same time;
/// with different sizes, a majority isn't flushing.
pub(super) fn stagger(options: &RocksOptions) -> usize {
    let random = RandomState::new().build_hasher().finish();
    usize::try_from(random).unwrap_or_default() % (options.unflushed_bytes_max / 8).max(1)
}

/// Options of a column family. The write buffer is small, so that a flush is short: with four times the size, requests waited up to 0.2 s
/// for a flush on two cores.
pub(super) fn family(family: Family, options: &RocksOptions, cache: &Cache, stagger: usize) -> Options {
    let mut blocks = BlockBasedOptions::default();
    blocks.set_block_cache(cache);
    // Nodes of two releases send each other these files as snapshots, so a later default of RocksDB must not apply.
    blocks.set_format_version(7);
    // Bloom filters avoid searches for most missing keys, such as new paths and revoked tokens. The other families are read by range.
    let has_filters = !matches!(family, Family::Tree | Family::PageIndex | Family::Wal);
    if has_filters {
        blocks.set_bloom_filter(10.0, false);
    }
    blocks.set_cache_index_and_filter_blocks(true);
    blocks.set_pin_l0_filter_and_index_blocks_in_cache(true);
    blocks.set_block_size(16 * 1024);
    let mut rocks = Options::default();
    rocks.set_block_based_table_factory(&blocks);
    // Ciphertext does not compress.
    rocks.set_compression_type(DBCompressionType::None);
    rocks.set_level_compaction_dynamic_level_bytes(true);
    rocks.set_write_buffer_size(options.unflushed_bytes_max / 4 + stagger);
    rocks.set_max_write_buffer_number(MEMTABLES_MAX.into());
    if has_filters {
        rocks.set_memtable_prefix_bloom_ratio(0.05);
        rocks.set_memtable_whole_key_filtering(true);
    }
    // Flushes are small, so more of them are compacted at once: each compaction rewrites the overlapping files of the next level.
    rocks.set_level_zero_file_num_compaction_trigger(8);
    rocks.set_level_zero_slowdown_writes_trigger(32);
    rocks.set_level_zero_stop_writes_trigger(48);
    if family == Family::Wal {
        // Records go to append-only files, which are deleted once all their records are trimmed. Otherwise each trim would make the next
        // compaction rewrite the retained ones.
        rocks.set_enable_blob_files(true);
        rocks.set_min_blob_size(BLOB_BYTES_MIN);
    }
    if let Some(bytes) = family.prefix_bytes() {
        rocks.set_prefix_extractor(SliceTransform::create_fixed_prefix(bytes));
    }
    if family == Family::PageIndex {
        // Its keys are random, and read by page only. A hash table finds a page with fewer cache misses than a skip list.
        rocks.set_memtable_factory(MemtableFactory::HashLinkList { bucket_count: PAGES });
    }
    rocks
}
