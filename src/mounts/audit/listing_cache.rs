//! Hashed names of large listings. A repeated listing costs one hash, instead of one for each name.

use bytes::Bytes;
use quick_cache::Weighter;
use quick_cache::sync::Cache;

/// Shorter listings are quick to hash, and too many to keep.
pub(super) const CACHED_NAMES_MIN: usize = 64;
/// About 100,000 names.
const CAPACITY_BYTES: u64 = 8 << 20;
const LISTINGS_TYPICAL: usize = 64;

/// HMAC of a listing's path and names. So the cache holds no plain text, and needs no invalidation.
type Digest = [u8; 32];

#[derive(Clone)]
struct Bytewise;

impl Weighter<Digest, Bytes> for Bytewise {
    fn weight(&self, _: &Digest, json: &Bytes) -> u64 {
        json.len() as u64
    }
}

/// Cache of one device.
#[derive(Debug)]
pub(super) struct ListingCache(Cache<Digest, Bytes, Bytewise>);

impl ListingCache {
    pub fn new() -> Self {
        Self(Cache::with_weighter(LISTINGS_TYPICAL, CAPACITY_BYTES, Bytewise))
    }

    pub fn get(&self, digest: &Digest) -> Option<Bytes> {
        self.0.get(digest)
    }

    pub fn insert(&self, digest: Digest, json: &[u8]) {
        self.0.insert(digest, Bytes::copy_from_slice(json));
    }
}
