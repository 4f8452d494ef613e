//! Row cache: keeps the newest values of rows that were read, and of shared rows that were written, because those are usually read soon.
//! Other writes only update cached rows: most local rows are indexes of tokens and leases, which are not read for a long time. The absence
//! of a row is cached too, because most requests read settings that were never written.
//!
//! Commits are numbered. A commit announces its number before it updates the cache, and from then on, read views of earlier commits add no
//! rows. So a cached row is the newest one, and is valid for all read views since the commit at which it was cached.

use bytes::Bytes;
use parking_lot::RwLock;
use quick_cache::Weighter;
use quick_cache::sync::Cache;

use coffer_state_machine::StoredRow;
use coffer_types::{Revision, RowKey, Scope};

/// Larger rows are cached only once they are read, because each evicts many small ones.
const WRITTEN_ROW_BYTES_MAX: usize = 16 * 1024;
/// Estimated overhead of a row.
const ROW_OVERHEAD: usize = 160;
/// Typical row size, to estimate the capacity.
const ROW_BYTES_TYPICAL: usize = 512;

/// Number of commits since the database was opened.
pub(super) type CommitNumber = u64;

/// Row cache of a database.
pub(super) struct RowCache {
    rows: Cache<RowKey, CachedRow, Bytewise>,
    /// The last commit that has begun.
    newest: RwLock<CommitNumber>,
}

#[derive(Clone)]
struct CachedRow {
    since: CommitNumber,
    row: Option<StoredRow>,
}

#[derive(Clone)]
struct Bytewise;

impl Weighter<RowKey, CachedRow> for Bytewise {
    fn weight(&self, key: &RowKey, cached: &CachedRow) -> u64 {
        (key.path.len() + value_len(cached.row.as_ref()) + ROW_OVERHEAD) as u64
    }
}

fn value_len(row: Option<&StoredRow>) -> usize {
    row.map_or(0, |row| row.value.len())
}

impl RowCache {
    pub(super) fn with_capacity_bytes(bytes: usize) -> Self {
        Self { rows: Cache::with_weighter(bytes / ROW_BYTES_TYPICAL, bytes as u64, Bytewise), newest: RwLock::new(0) }
    }

    /// Returns the row at `key` in the read view of commit `view`, if the row or its absence is cached.
    pub(super) fn get(&self, key: &RowKey, view: CommitNumber) -> Option<Option<StoredRow>> {
        self.rows.get(key).filter(|cached| cached.since <= view).map(|cached| cached.row)
    }

    /// Adds a row of the read view of commit `view`, unless a later commit has begun.
    pub(super) fn add(&self, key: &RowKey, row: Option<&StoredRow>, view: CommitNumber) {
        let newest = self.newest.read();
        if *newest == view {
            self.rows.insert(key.clone(), CachedRow { since: view, row: row.cloned() });
        }
    }

    /// Announces a commit. Precedes its calls of [`Self::update`], [`Self::remove`] and [`Self::clear`].
    pub(super) fn begin_commit(&self, commit: CommitNumber) {
        *self.newest.write() = commit;
    }

    /// Replaces the row at `key` if it is shared or cached.
    pub(super) fn update(&self, key: &RowKey, revision: Revision, value: &[u8], commit: CommitNumber) {
        let is_cached = || self.rows.remove(key).is_some_and(|(_, cached)| cached.row.is_some());
        if value.len() > WRITTEN_ROW_BYTES_MAX {
            self.remove(key);
        } else if key.scope == Scope::Shared || is_cached() {
            // A copy, because the value shares the buffer of a complete Raft message. With an owner, its first clone allocates nothing.
            let row = StoredRow { revision, value: Bytes::from_owner(Box::<[u8]>::from(value)) };
            self.rows.insert(key.clone(), CachedRow { since: commit, row: Some(row) });
        }
    }

    pub(super) fn remove(&self, key: &RowKey) {
        self.rows.remove(key);
    }

    pub(super) fn clear(&self) {
        self.rows.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(revision: u64, len: usize) -> StoredRow {
        StoredRow { revision: Revision(revision), value: vec![1; len].into() }
    }

    fn write(cache: &RowCache, key: &RowKey, row: &StoredRow, commit: CommitNumber) {
        cache.begin_commit(commit);
        cache.update(key, row.revision, &row.value, commit);
    }

    #[test]
    fn a_write_updates_a_cached_row_for_later_read_views_only() {
        let (cache, key) = (RowCache::with_capacity_bytes(1 << 20), RowKey::local("a"));
        write(&cache, &key, &row(10, 1), 1);
        assert_eq!(cache.get(&key, 1), None, "the row was never read");
        cache.add(&key, Some(&row(10, 1)), 1);
        assert_eq!([0, 1].map(|view| cache.get(&key, view)), [None, Some(Some(row(10, 1)))]);
        write(&cache, &key, &row(20, 2), 2);
        assert_eq!([1, 2].map(|view| cache.get(&key, view)), [None, Some(Some(row(20, 2)))]);
    }

    #[test]
    fn a_write_ends_the_absence_of_a_row() {
        for (key, expected) in [(RowKey::local("a"), None), (RowKey::shared("a"), Some(Some(row(10, 1))))] {
            let cache = RowCache::with_capacity_bytes(1 << 20);
            cache.add(&key, None, 0);
            assert_eq!(cache.get(&key, 0), Some(None));
            write(&cache, &key, &row(10, 1), 1);
            assert_eq!(cache.get(&key, 1), expected);
        }
    }

    #[test]
    fn a_write_adds_a_shared_row() {
        let (cache, key) = (RowCache::with_capacity_bytes(1 << 20), RowKey::shared("a"));
        write(&cache, &key, &row(10, 1), 1);
        assert_eq!([0, 1].map(|view| cache.get(&key, view)), [None, Some(Some(row(10, 1)))]);
    }

    #[test]
    fn a_read_view_adds_no_row_once_a_later_commit_has_begun() {
        let (cache, key) = (RowCache::with_capacity_bytes(1 << 20), RowKey::local("a"));
        write(&cache, &key, &row(20, 2), 1);
        cache.add(&key, Some(&row(10, 1)), 0);
        assert_eq!(cache.get(&key, 1), None);
    }

    #[test]
    fn a_large_row_evicts_its_older_version_and_is_cached_by_a_read() {
        let (cache, key, large) = (RowCache::with_capacity_bytes(64 << 20), RowKey::shared("a"), row(2, WRITTEN_ROW_BYTES_MAX + 1));
        cache.add(&key, Some(&row(1, 1)), 0);
        write(&cache, &key, &large, 1);
        assert_eq!(cache.get(&key, 1), None);
        cache.add(&key, Some(&large), 1);
        assert_eq!(cache.get(&key, 1), Some(Some(large)));
    }

    #[test]
    fn the_cache_stays_within_its_limit() {
        let cache = RowCache::with_capacity_bytes(1 << 20);
        (0..20_000).for_each(|number| cache.add(&RowKey::local(format!("a/{number}")), Some(&row(number, 200)), 0));
        assert!((1 << 19..=1 << 20).contains(&cache.rows.weight()), "{} bytes", cache.rows.weight());
    }
}
