//! Locks for password rotation.
//!
//! A rotation may run twice, and a late run could set an old password after the next rotation. So runs for one row queue, and a run with an
//! older revision of the row than its predecessor's is skipped.

use std::sync::Arc;

use quick_cache::sync::Cache;
use tokio::sync::{Mutex, OwnedMutexGuard};

use coffer_types::Revision;

/// Maximum number of rows in the cache. A run is late by a minute at most, in which there are fewer rotations.
const ROWS_MAX: usize = 4096;

/// Locks for the rotations of one mount, by row.
pub struct RotationLocks(Cache<String, Arc<Mutex<Revision>>>);

impl Default for RotationLocks {
    fn default() -> Self {
        Self(Cache::new(ROWS_MAX))
    }
}

impl RotationLocks {
    /// Acquires the lock of `row` for a run that has read `revision`. Returns `None` if another run has used a later revision.
    pub async fn lock_if_current(&self, row: &str, revision: Revision) -> Option<OwnedMutexGuard<Revision>> {
        let entry = self.0.get_or_insert_with(row, || Ok::<_, std::convert::Infallible>(Arc::new(Mutex::new(revision))));
        let Ok(lock) = entry;
        let mut latest = lock.lock_owned().await;
        if *latest > revision {
            return None;
        }
        *latest = revision;
        Some(latest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_run_with_an_older_revision_is_skipped() {
        let (locks, at) = (RotationLocks::default(), |index| Revision(index));
        let first = locks.lock_if_current("a", at(5)).await.unwrap();
        let mut second = Box::pin(locks.lock_if_current("a", at(5)));
        assert!(futures::poll!(&mut second).is_pending());
        drop(first);
        assert!(second.await.is_some(), "a retry has the same revision");
        assert!(locks.lock_if_current("a", at(7)).await.is_some());
        assert!(locks.lock_if_current("a", at(5)).await.is_none());
        assert!(locks.lock_if_current("b", at(5)).await.is_some());
    }
}
