//! Listing cache: keeps the names of large folders, which clients poll much more often than they change.
//!
//! A commit that creates or deletes a row stamps all folders above it with its number, before its read view is published. Two read views
//! that are both at or after a folder's stamp list the same names. Folders share stamps, so a collision costs a miss.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use quick_cache::Weighter;
use quick_cache::sync::Cache;

use super::row_cache::CommitNumber;
use coffer_types::{KeyPrefix, RowKey, Scope};

/// Shorter listings are quick to read, and too many to keep.
pub(crate) const CACHED_NAMES_MIN: usize = 64;
/// Typical size of a listing, to estimate the capacity.
const LISTING_BYTES_TYPICAL: usize = 64 * 1024;
const STAMPS: usize = 16 * 1024;

/// The arguments of [`ReadView::children`](crate::ReadView::children).
#[derive(PartialEq, Eq, Hash)]
pub(super) struct ListingKey {
    pub(super) under: KeyPrefix,
    pub(super) after: Option<String>,
    pub(super) limit: usize,
}

#[derive(Clone)]
struct CachedListing {
    view: CommitNumber,
    names: Arc<[String]>,
}

#[derive(Clone)]
struct Bytewise;

impl Weighter<ListingKey, CachedListing> for Bytewise {
    fn weight(&self, key: &ListingKey, cached: &CachedListing) -> u64 {
        let strings = cached.names.iter().chain(&key.after).chain([&key.under.path]);
        strings.map(|text| (size_of::<String>() + text.len()) as u64).sum()
    }
}

/// Listing cache of a database.
pub(super) struct ListingCache {
    listings: Cache<ListingKey, CachedListing, Bytewise>,
    stamps: Box<[AtomicU64]>,
}

impl ListingCache {
    pub(super) fn with_capacity_bytes(bytes: usize) -> Self {
        Self {
            listings: Cache::with_weighter(bytes / LISTING_BYTES_TYPICAL, bytes as u64, Bytewise),
            stamps: (0..STAMPS).map(|_| AtomicU64::new(0)).collect(),
        }
    }

    /// Returns the names in the read view of commit `view`, if they are cached.
    pub(super) fn get(&self, key: &ListingKey, view: CommitNumber) -> Option<Vec<String>> {
        let cached = self.listings.get(key)?;
        // Loaded after the listing, so that it covers the commits of both views.
        let stamp = self.stamps_along(key.under.scope, &key.under.path).last()?.load(Ordering::Acquire);
        (stamp <= view.min(cached.view)).then(|| cached.names.to_vec())
    }

    /// Adds a listing of the read view of commit `view`.
    pub(super) fn add(&self, key: ListingKey, names: &[String], view: CommitNumber) {
        if names.len() >= CACHED_NAMES_MIN {
            self.listings.insert(key, CachedListing { view, names: names.into() });
        }
    }

    /// Records that `commit` creates or deletes the row at `key`.
    pub(super) fn invalidate(&self, key: &RowKey, commit: CommitNumber) {
        self.stamps_along(key.scope, &key.path).for_each(|stamp| stamp.store(commit, Ordering::Release));
    }

    pub(super) fn invalidate_all(&self, commit: CommitNumber) {
        self.stamps.iter().for_each(|stamp| stamp.store(commit, Ordering::Release));
    }

    /// Returns the stamps of the scope's root, and of each folder in `path`.
    fn stamps_along(&self, scope: Scope, path: &str) -> impl Iterator<Item = &AtomicU64> {
        let mut hasher = DefaultHasher::new();
        scope.hash(&mut hasher);
        let folders = path.split_inclusive('/').filter(|segment| segment.ends_with('/'));
        std::iter::once("").chain(folders).map(move |folder| {
            hasher.write(folder.as_bytes());
            &self.stamps[(hasher.finish() % STAMPS as u64) as usize]
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_change_below_a_folder_invalidates_its_listing() {
        let (cache, names) = (ListingCache::with_capacity_bytes(1 << 20), vec![String::new(); CACHED_NAMES_MIN]);
        let key = || ListingKey { under: KeyPrefix::new(Scope::Shared, "m/a/"), after: None, limit: 1000 };
        let hits = || [1, 2, 3].map(|view| cache.get(&key(), view).is_some());
        cache.add(key(), &names, 1);
        for elsewhere in [RowKey::local("m/a/x"), RowKey::shared("m/a"), RowKey::shared("m/ab/x")] {
            cache.invalidate(&elsewhere, 2);
        }
        assert_eq!(hits(), [true; 3]);
        cache.invalidate(&RowKey::shared("m/a/x/y"), 3);
        assert_eq!(hits(), [false; 3]);
        cache.add(key(), &names, 3);
        assert_eq!(hits(), [false, false, true]);
    }
}
