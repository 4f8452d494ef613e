//! Row values: one value in memory that is derived from all rows of a set, such as an index of all quotas.
//!
//! The apply loop only increases the version of the rows. The next reader finds a different version, and reads the rows again.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::{ArcSwap, Guard};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use super::ChangeLog;
use super::row_cache::{CacheRegistry, DerivedState, RowSet};
use coffer_types::RowKey;

/// Version of a set of rows: increases with every change of any of them.
pub struct RowVersion(Arc<VersionState>);

struct VersionState {
    /// The version of `log`, for readers that don't lock.
    version: AtomicU64,
    log: Mutex<ChangeLog<RowKey>>,
    changed: Notify,
}

impl VersionState {
    fn log(&self) -> MutexGuard<'_, ChangeLog<RowKey>> {
        self.log.lock()
    }

    fn record(&self, change: impl FnOnce(&mut ChangeLog<RowKey>)) {
        let mut log = self.log();
        change(&mut log);
        self.version.store(log.version(), Ordering::Release);
        self.changed.notify_one();
    }
}

impl DerivedState for VersionState {
    fn invalidate(&self, changed: &[&RowKey]) {
        self.record(|log| changed.iter().for_each(|key| log.push((*key).clone())));
    }
    fn invalidate_all(&self) {
        self.record(ChangeLog::push_unknown);
    }
}

impl RowVersion {
    /// Starts with version 1.
    pub fn new(registry: &CacheRegistry, name: &'static str, rows: impl IntoIterator<Item = RowSet>) -> Self {
        let mut log = ChangeLog::default();
        log.push_unknown();
        let state = Arc::new(VersionState { version: AtomicU64::new(log.version()), log: Mutex::new(log), changed: Notify::new() });
        registry.register(name, rows, &state);
        Self(state)
    }

    /// Returns the current version. Rows that are read afterwards have at least this version.
    pub fn current(&self) -> u64 {
        self.0.version.load(Ordering::Acquire)
    }

    /// Waits for the next change, or returns at once if there was one since the last call. For one task only.
    pub async fn changed(&self) {
        self.0.changed.notified().await;
    }
}

/// One value that is derived from all rows of a set, such as an index of all quotas. Readers don't lock.
pub struct RowValue<T> {
    rows: RowVersion,
    value: ArcSwap<VersionedValue<T>>,
}

/// Value with the version of its rows.
#[derive(Default)]
pub struct VersionedValue<T> {
    version: u64,
    value: T,
}

impl<T> Deref for VersionedValue<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T: Default> RowValue<T> {
    /// Creates a value that is read on first access.
    pub fn new(registry: &CacheRegistry, name: &'static str, rows: impl IntoIterator<Item = RowSet>) -> Self {
        Self { rows: RowVersion::new(registry, name, rows), value: ArcSwap::default() }
    }

    /// Returns the value with all changes that were applied before this call. Costs two atomic loads if there were none. If `read` returns
    /// `None`, the rows cannot be read now: returns the previous value, and reads again on the next call.
    pub fn get(&self, read: impl FnOnce() -> Option<T>) -> Guard<Arc<VersionedValue<T>>> {
        self.get_or_update(|_, _| read())
    }

    /// As [`Self::get`]. `update` receives the previous value and the rows that have changed since; `None` if any may have.
    pub fn get_or_update(&self, update: impl FnOnce(&T, Option<Vec<RowKey>>) -> Option<T>) -> Guard<Arc<VersionedValue<T>>> {
        let stored = self.value.load();
        let version = self.rows.current();
        if stored.version == version {
            return stored;
        }
        let changed = self.rows.0.log().since(stored.version).map(|rows| rows.cloned().collect());
        let Some(value) = update(&stored.value, changed) else { return stored };
        let fresh = Arc::new(VersionedValue { version, value });
        // Don't replace the result of a later reader.
        self.value.rcu(|stored| if stored.version > version { stored.clone() } else { fresh.clone() });
        self.value.load()
    }

    /// Waits for the next change: see [`RowVersion::changed`].
    pub async fn changed(&self) {
        self.rows.changed().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestNode;
    use coffer_state_machine::{Batch, Command, Op};

    #[test]
    fn a_value_whose_rows_change_while_they_are_read_is_read_again() {
        let (node, key) = (TestNode::new(), RowKey::shared("sys/a"));
        let value = RowValue::<u8>::new(&node.context.caches, "test", [key.clone().into()]);
        let change = || {
            let ops = vec![Op::Put { key: key.clone(), value: b"value".to_vec().into() }];
            node.raft.apply(&Command::Write(Batch { ops, ..Batch::default() }));
        };
        let before_the_change = || {
            change();
            Some(1)
        };
        assert_eq!(***value.get(before_the_change), 1);
        assert_eq!(***value.get(|| None), 1, "unreadable rows leave the previous value");
        assert_eq!(***value.get(|| Some(2)), 2);
        assert_eq!(***value.get(|| Some(3)), 2, "cached");
        change();
        assert_eq!(***value.get(|| Some(4)), 4);
    }
}
