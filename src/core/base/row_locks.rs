//! Row locks: writers of one row queue on the active node instead of causing conflicts in the log.
//!
//! A lock only orders writers. What keeps their writes correct are the preconditions of the entries, so a holder that makes no progress
//! loses its row to the next writer (`HOLD_MAX`). A request waits in the order of the keys and releases every later row before it waits,
//! so two requests never wait for each other. A waiting request has no limit of its own: the deadline of the request ends the wait.
//! Not here: preconditions (`state_machine`), running a request again (`pipeline`).

use std::collections::{BTreeSet, HashMap};
use std::fmt;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex as Lock, MutexGuard};
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::time::timeout;

use coffer_pool::holding_slot_for;
use coffer_types::RowKey;

/// Longest time that a request keeps a row while another one waits for it. Ends a deadlock with a handler that writes a second transaction
/// while its request holds locks, and the wait for a handler that calls a slow external system.
const HOLD_MAX: Duration = Duration::from_secs(5);

/// How long a waiting writer counts as running. Otherwise a flood of writes to one row would bypass admission control.
const SLOT_HOLD_MAX: Duration = Duration::from_millis(50);

/// The writers of one row.
#[derive(Default)]
struct RowQueue {
    lock: Arc<Mutex<()>>,
    /// How many requests have received the lock.
    grants: u64,
}

type Queues = Arc<Lock<HashMap<RowKey, RowQueue>>>;

/// Locks of all rows that requests are changing.
pub struct RowLocks {
    queues: Queues,
    hold_max: Duration,
}

impl Default for RowLocks {
    fn default() -> Self {
        Self { queues: Queues::default(), hold_max: HOLD_MAX }
    }
}

impl fmt::Debug for RowLocks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RowLocks")
    }
}

/// The row locks of one request, released when dropped.
#[derive(Default)]
pub struct RowLockGuard {
    /// In the order of the keys.
    rows: Vec<LockedRow>,
}

impl fmt::Debug for RowLockGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RowLockGuard({})", self.rows.len())
    }
}

impl RowLockGuard {
    /// Reports whether the request holds a lock.
    pub fn is_held(&self) -> bool {
        !self.rows.is_empty()
    }

    /// Releases all locks.
    pub fn release(&mut self) {
        *self = Self::default();
    }

    /// Returns the locked rows.
    pub fn keys(&self) -> impl Iterator<Item = &RowKey> {
        self.rows.iter().map(|row| &row.key)
    }

    /// Reports whether another request waits for one of the rows.
    pub fn has_waiters(&self) -> bool {
        // The queue and this guard have one reference each.
        self.rows.iter().flat_map(|row| &row.held).any(|held| Arc::strong_count(OwnedMutexGuard::mutex(held)) > 2)
    }

    fn holds(&self, key: &RowKey) -> bool {
        self.rows.binary_search_by(|row| row.key.cmp(key)).is_ok()
    }

    fn insert(&mut self, rows: impl IntoIterator<Item = LockedRow>) {
        self.rows.extend(rows);
        self.rows.sort_unstable_by(|a, b| a.key.cmp(&b.key));
    }
}

/// The lock of one row.
struct LockedRow {
    queues: Queues,
    key: RowKey,
    /// `None` only while the row is being dropped.
    held: Option<OwnedMutexGuard<()>>,
}

impl Drop for LockedRow {
    fn drop(&mut self) {
        self.held = None;
        let mut queues = self.queues.lock();
        // Waiting requests hold a reference to the lock. New ones need the map, which is locked here.
        if queues.get(&self.key).is_some_and(|queue| Arc::strong_count(&queue.lock) == 1) {
            queues.remove(&self.key);
        }
    }
}

impl RowLocks {
    fn queues(&self) -> MutexGuard<'_, HashMap<RowKey, RowQueue>> {
        self.queues.lock()
    }

    /// The rows of a transaction that need a lock, out of those that it writes, in order, each with whether it was read: a row that was
    /// read, and any row that another request has locked. Writes without a read never conflict themselves, so they only queue where others
    /// would.
    pub fn rows_to_lock<'k>(&self, written: impl Iterator<Item = (&'k RowKey, bool)>) -> Vec<RowKey> {
        let queues = self.queues();
        written.filter(|(key, is_read)| *is_read || queues.contains_key(*key)).map(|(key, _)| key.clone()).collect()
    }

    /// Locks `keys`, which are in order, beside the rows that `guard` holds. Returns false if the request had to wait: what it has read may
    /// be outdated, so it runs again, and holds the locks from its start on.
    ///
    /// Cancel-safe: `guard` has the locks acquired so far.
    pub async fn acquire(&self, keys: Vec<RowKey>, guard: &mut RowLockGuard) -> bool {
        #[cfg(feature = "sim")]
        if coffer_chaos::are_row_locks_disabled() {
            return true;
        }
        let missing: Vec<RowKey> = keys.into_iter().filter(|key| !guard.holds(key)).collect();
        let Some(first) = missing.first() else { return true };
        if let Some(rows) = self.try_lock(&missing) {
            guard.insert(rows);
            return true;
        }
        // Release every row after the first missing one before waiting, to avoid a deadlock.
        let later = guard.rows.split_off(guard.rows.partition_point(|row| row.key < *first));
        let keys: BTreeSet<RowKey> = later.iter().map(|row| row.key.clone()).chain(missing).collect();
        drop(later);
        for key in keys {
            guard.rows.push(holding_slot_for(SLOT_HOLD_MAX, Box::pin(self.lock(key))).await);
        }
        false
    }

    /// Locks all of `keys` if none of them is locked.
    fn try_lock(&self, keys: &[RowKey]) -> Option<Vec<LockedRow>> {
        // Declared before the map's guard, and so dropped after it: dropping a row locks the map.
        let mut rows = Vec::with_capacity(keys.len());
        let mut queues = self.queues();
        for key in keys {
            let queue = queues.entry(key.clone()).or_default();
            let held = queue.lock.clone().try_lock_owned().ok()?;
            queue.grants += 1;
            rows.push(LockedRow { queues: self.queues.clone(), key: key.clone(), held: Some(held) });
        }
        Some(rows)
    }

    /// Waits for the lock of a row, first come, first served.
    async fn lock(&self, key: RowKey) -> LockedRow {
        loop {
            let (lock, mut grants) = {
                let mut queues = self.queues();
                let queue = queues.entry(key.clone()).or_default();
                (queue.lock.clone(), queue.grants)
            };
            let mut granted = pin!(lock.clone().lock_owned());
            loop {
                match timeout(self.hold_max, &mut granted).await {
                    Ok(held) => {
                        let row = LockedRow { queues: self.queues.clone(), key: key.clone(), held: Some(held) };
                        if self.count_grant(&key, &lock) {
                            return row;
                        }
                        break;
                    }
                    Err(_) if self.is_stuck(&key, &lock, &mut grants) => break,
                    Err(_) => {}
                }
            }
        }
    }

    /// Records that a request received `lock`; false if the row has another lock by now.
    fn count_grant(&self, key: &RowKey, lock: &Arc<Mutex<()>>) -> bool {
        let mut queues = self.queues();
        let queue = queues.get_mut(key).filter(|queue| Arc::ptr_eq(&queue.lock, lock));
        queue.map(|queue| queue.grants += 1).is_some()
    }

    /// Reports whether no request received `lock` since the row had `grants`. The row gets a new lock then, and its writers queue there.
    fn is_stuck(&self, key: &RowKey, lock: &Arc<Mutex<()>>, grants: &mut u64) -> bool {
        let mut queues = self.queues();
        let Some(queue) = queues.get_mut(key).filter(|queue| Arc::ptr_eq(&queue.lock, lock)) else { return true };
        if std::mem::replace(grants, queue.grants) != queue.grants {
            return false;
        }
        tracing::debug!(?key, "a request held a row for too long, the next writer takes over");
        *queue = RowQueue::default();
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(paths: &[&str]) -> Vec<RowKey> {
        paths.iter().map(|path| RowKey::shared(*path)).collect()
    }

    fn held(guard: &RowLockGuard) -> Vec<&str> {
        guard.rows.iter().map(|row| &*row.key.path).collect()
    }

    #[tokio::test]
    async fn a_locked_row_is_waited_for_and_its_queue_removed_after() {
        let row_locks = RowLocks::default();
        let (mut first, mut second) = (RowLockGuard::default(), RowLockGuard::default());
        assert!(row_locks.acquire(keys(&["a", "b"]), &mut first).await);
        assert!(row_locks.acquire(keys(&["a"]), &mut first).await, "the request holds it already");
        {
            let mut waiting = pin!(row_locks.acquire(keys(&["b", "c"]), &mut second));
            assert!(futures::poll!(&mut waiting).is_pending());
            drop(first);
            assert!(!waiting.await, "what it read is outdated");
        }
        assert!(row_locks.acquire(keys(&["b", "c"]), &mut second).await);
        drop(second);
        assert!(row_locks.queues().is_empty());
    }

    #[tokio::test]
    async fn a_request_that_waits_releases_later_rows_and_locks_them_again() {
        let row_locks = RowLocks::default();
        let (mut first, mut second, mut third) = (RowLockGuard::default(), RowLockGuard::default(), RowLockGuard::default());
        assert!(row_locks.acquire(keys(&["b"]), &mut first).await);
        assert!(row_locks.acquire(keys(&["a", "c"]), &mut second).await);
        {
            let mut waiting = pin!(row_locks.acquire(keys(&["b"]), &mut second));
            assert!(futures::poll!(&mut waiting).is_pending());
            assert!(row_locks.acquire(keys(&["c"]), &mut third).await, "released");
            drop((first, third));
            assert!(!waiting.await);
        }
        assert_eq!(held(&second), ["a", "b", "c"]);
        drop(second);
        assert!(row_locks.queues().is_empty());
    }

    #[tokio::test]
    async fn a_row_is_handed_over_in_order() {
        let row_locks = Arc::new(RowLocks::default());
        let mut first = RowLockGuard::default();
        assert!(row_locks.acquire(keys(&["a"]), &mut first).await);
        let served = Arc::new(Lock::new(Vec::new()));
        let mut writers = tokio::task::JoinSet::new();
        for n in 0..20 {
            let (row_locks, served) = (row_locks.clone(), served.clone());
            writers.spawn(async move {
                assert!(!row_locks.acquire(keys(&["a"]), &mut RowLockGuard::default()).await);
                served.lock().push(n);
            });
            tokio::task::yield_now().await;
        }
        drop(first);
        writers.join_all().await;
        assert_eq!(*served.lock(), (0..20).collect::<Vec<_>>());
    }

    #[tokio::test]
    async fn a_holder_without_progress_loses_the_row() {
        let row_locks = RowLocks { hold_max: Duration::from_millis(20), ..RowLocks::default() };
        let (mut stuck, mut second, mut third) = (RowLockGuard::default(), RowLockGuard::default(), RowLockGuard::default());
        assert!(row_locks.acquire(keys(&["a"]), &mut stuck).await);
        assert!(!row_locks.acquire(keys(&["a"]), &mut second).await);
        drop(stuck);
        assert!(row_locks.try_lock(&keys(&["a"])).is_none(), "the second request holds it");
        drop(second);
        assert!(row_locks.acquire(keys(&["a"]), &mut third).await);
        drop(third);
        assert!(row_locks.queues().is_empty());
    }

    #[tokio::test]
    async fn a_write_without_a_read_queues_only_where_others_do() {
        let row_locks = RowLocks::default();
        let mut guard = RowLockGuard::default();
        assert!(row_locks.acquire(keys(&["a"]), &mut guard).await);
        let written = keys(&["a", "b", "c"]);
        let to_lock = row_locks.rows_to_lock(written.iter().map(|key| (key, &*key.path == "c")));
        assert_eq!(to_lock, keys(&["a", "c"]));
    }
}
