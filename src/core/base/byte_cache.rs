//! A cache that is bounded by the estimated bytes of its values, and evicts them one by one.

use std::fmt;
use std::hash::Hash;
use std::sync::atomic::{AtomicUsize, Ordering};

use quick_cache::unsync::Cache;
use quick_cache::{Equivalent, Weighter};

/// Bytes of a usual key, and of the bookkeeping for an entry.
const ENTRY_BYTES: usize = 256;

/// Thousandths of its full capacity that a new cache gets. A static, because a memory limit applies to the process.
static CAPACITY_PERMILLE: AtomicUsize = AtomicUsize::new(1000);

/// Limits each [`ByteCache`] that is created afterwards to `permille` thousandths of its full capacity.
pub fn scale_byte_caches(permille: usize) {
    CAPACITY_PERMILLE.store(permille, Ordering::Relaxed);
}

#[derive(Clone)]
struct StoredWeight;

impl<K, V> Weighter<K, (usize, V)> for StoredWeight {
    fn weight(&self, _: &K, (bytes, _): &(usize, V)) -> u64 {
        (ENTRY_BYTES + bytes) as u64
    }
}

/// A cache of at most `MIB` mebibytes.
pub struct ByteCache<K, V, const MIB: usize>(Cache<K, (usize, V), StoredWeight>);

impl<K: Eq + Hash, V, const MIB: usize> Default for ByteCache<K, V, MIB> {
    fn default() -> Self {
        let kib = MIB * 1024 * CAPACITY_PERMILLE.load(Ordering::Relaxed) / 1000;
        Self(Cache::with_weighter(kib as u64 * 1024, StoredWeight))
    }
}

impl<K, V, const MIB: usize> fmt::Debug for ByteCache<K, V, MIB> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ByteCache")
    }
}

impl<K: Eq + Hash, V, const MIB: usize> ByteCache<K, V, MIB> {
    /// Returns the value of `key`, and marks it as used.
    pub fn get<Q: Hash + Equivalent<K> + ?Sized>(&self, key: &Q) -> Option<&V> {
        self.0.get(key).map(|(_, value)| value)
    }

    /// Adds or replaces a value of about `bytes` bytes.
    pub fn insert(&mut self, key: K, value: V, bytes: usize) {
        self.0.insert(key, (bytes, value));
    }

    /// Removes the value of `key`.
    pub fn remove<Q: Hash + Equivalent<K> + ?Sized>(&mut self, key: &Q) {
        self.0.remove(key);
    }

    /// Returns the number of values.
    #[cfg(test)]
    pub fn count(&self) -> usize {
        self.0.len()
    }
}

/// Returns the memory of `texts` in bytes.
pub fn text_bytes<'t>(texts: impl IntoIterator<Item = &'t String>) -> usize {
    texts.into_iter().map(|text| size_of::<String>() + text.len()).sum()
}
