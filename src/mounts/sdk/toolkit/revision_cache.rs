//! Revision cache: each revision of a row is decrypted and parsed once.
//!
//! Entries cannot be stale. Readers still read the row's revision through their transaction, which also records the precondition.

use std::sync::Arc;

use parking_lot::Mutex;
use quick_cache::unsync::Cache;

use coffer_barrier::{BarrierError, Storage};
use coffer_types::Revision;

/// Maximum number of values in one cache.
const VALUES_MAX: usize = 1024;

/// Cache of values that are each derived from one row of a mount.
pub struct RevisionCache<T>(Mutex<Cache<Box<str>, (Revision, Arc<T>)>>);

impl<T> Default for RevisionCache<T> {
    fn default() -> Self {
        Self(Mutex::new(Cache::new(VALUES_MAX)))
    }
}

impl<T> RevisionCache<T> {
    /// Returns the value of `row`. Calls `load` unless the value of the row's revision is cached. `load` must read no other row.
    ///
    /// # Errors
    /// If storage cannot be read, or those of `load`.
    pub fn get(
        &self,
        storage: &mut Storage<'_>,
        row: &str,
        load: impl FnOnce(&mut Storage<'_>) -> Result<Option<T>, BarrierError>,
    ) -> Result<Option<Arc<T>>, BarrierError> {
        let values = || self.0.lock();
        let Some(revision) = storage.revision(row)? else { return Ok(load(storage)?.map(Arc::new)) };
        if let Some((_, value)) = values().get(row).filter(|(cached, _)| *cached == revision) {
            return Ok(Some(value.clone()));
        }
        Ok(load(storage)?.map(Arc::new).inspect(|value| values().insert(row.into(), (revision, value.clone()))))
    }
}
