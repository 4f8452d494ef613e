//! Bounds the background revocations of each mount. Jobs and expiration share its workers.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

pub(super) const WORKERS_PER_MOUNT: usize = 16;

#[derive(Default)]
pub(super) struct RevocationWorkers {
    leases: KeyedSemaphore<1>,
    mounts: KeyedSemaphore<WORKERS_PER_MOUNT>,
}

impl RevocationWorkers {
    /// Waits for a worker of the mount, and until no other one revokes the lease.
    pub async fn acquire<'a>(&'a self, mount_id: &'a str, lease_id: &'a str) -> impl Sized + 'a {
        let lease_permit = self.leases.acquire(lease_id).await;
        (lease_permit, self.mounts.acquire(mount_id).await)
    }
}

/// A semaphore for each key that is in use.
#[derive(Default)]
struct KeyedSemaphore<const PERMITS: usize>(Mutex<HashMap<String, Arc<Semaphore>>>);

impl<const PERMITS: usize> KeyedSemaphore<PERMITS> {
    fn semaphores(&self) -> MutexGuard<'_, HashMap<String, Arc<Semaphore>>> {
        self.0.lock()
    }

    async fn acquire<'a>(&'a self, key: &'a str) -> KeyGuard<'a, PERMITS> {
        let mut guard = KeyGuard { owner: self, key, permit: None };
        let semaphore = self.semaphores().entry(key.to_owned()).or_insert_with(|| Arc::new(Semaphore::new(PERMITS))).clone();
        guard.permit = semaphore.acquire_owned().await.ok();
        guard
    }
}

struct KeyGuard<'a, const PERMITS: usize> {
    owner: &'a KeyedSemaphore<PERMITS>,
    key: &'a str,
    permit: Option<OwnedSemaphorePermit>,
}

impl<const PERMITS: usize> Drop for KeyGuard<'_, PERMITS> {
    fn drop(&mut self) {
        drop(self.permit.take());
        let mut semaphores = self.owner.semaphores();
        if semaphores.get(self.key).is_some_and(|semaphore| Arc::strong_count(semaphore) == 1) {
            semaphores.remove(self.key);
        }
    }
}
