//! Row caches: values in memory that are derived from stored rows, with cache invalidation by the apply loop on every node.
//!
//! A cache declares its rows when it is created, which also registers it: so every cache is invalidated. That happens before the writer of
//! a row gets a response. A value whose rows change while it is loaded is returned to its reader, but not stored.
//!
//! Not here: one value that is derived from many rows (`row_value`), parsed rows by revision (`parsed_rows`).

use std::fmt;
use std::sync::{Arc, Weak};

use arc_swap::ArcSwap;
use parking_lot::{Mutex, MutexGuard};

use super::keys;
use coffer_raft::ApplyObserver;
use coffer_state_machine::AppliedEntry;
use coffer_types::{KeyPrefix, RowKey};

/// State in memory that is derived from stored rows.
///
/// The apply loop calls these methods, so they must not wait, read storage or decrypt. Only the seal does, for a few hundred bytes.
pub trait DerivedState: Send + Sync + 'static {
    /// Invalidates everything that is derived from these rows, which are among the declared ones.
    fn invalidate(&self, changed: &[&RowKey]);
    /// Invalidates everything, because the complete state was replaced.
    fn invalidate_all(&self);
    /// Drops decrypted values, because this node was sealed.
    fn clear_secrets(&self) {}
}

/// Rows that a cache is derived from.
#[derive(Clone, Debug)]
pub enum RowSet {
    /// One row.
    Row(RowKey),
    /// All rows with a prefix.
    Prefix(KeyPrefix),
    /// All rows of engines.
    Engines,
}

impl From<RowKey> for RowSet {
    fn from(key: RowKey) -> Self {
        Self::Row(key)
    }
}

impl From<KeyPrefix> for RowSet {
    fn from(prefix: KeyPrefix) -> Self {
        Self::Prefix(prefix)
    }
}

impl RowSet {
    /// `in_namespace` is the [`path_in_namespace`] of `key`.
    fn contains(&self, key: &RowKey, in_namespace: Option<&str>) -> bool {
        match self {
            Self::Row(row) => row == key,
            Self::Prefix(prefix) if prefix.scope != key.scope => false,
            // Caches declare the rows of the root namespace, and depend on the same rows of all others.
            Self::Prefix(prefix) => match in_namespace.zip(prefix.path.strip_prefix(keys::OWN)) {
                Some((path, declared)) if path.starts_with(declared) => true,
                _ => prefix.contains(key),
            },
            Self::Engines => !key.path.starts_with(keys::OWN),
        }
    }
}

/// Returns the path of a row below its namespace; `None` in the root namespace.
fn path_in_namespace(key: &RowKey) -> Option<&str> {
    keys::split_namespace(&key.path).filter(|(namespace, _)| !namespace.is_root()).map(|(_, path)| path)
}

struct Registration {
    name: &'static str,
    rows: Vec<RowSet>,
    /// Whether rows of engines are among the declared ones.
    has_engine_rows: bool,
    /// Whether the state only schedules background work.
    is_watcher: bool,
    state: Weak<dyn DerivedState>,
}

impl Registration {
    fn new<S: DerivedState>(name: &'static str, rows: impl IntoIterator<Item = RowSet>, state: &Arc<S>) -> Self {
        let rows: Vec<RowSet> = rows.into_iter().collect();
        let has_engine_rows = rows.iter().any(|rows| matches!(rows, RowSet::Engines));
        let state: Arc<dyn DerivedState> = state.clone();
        Self { name, rows, has_engine_rows, is_watcher: false, state: Arc::downgrade(&state) }
    }

    fn is_used(&self) -> bool {
        self.state.strong_count() > 0
    }
}

/// All row caches of a node.
#[derive(Default)]
pub struct CacheRegistry(ArcSwap<Vec<Arc<Registration>>>);

impl fmt::Debug for CacheRegistry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.load().iter().map(|cache| cache.name)).finish()
    }
}

impl CacheRegistry {
    /// Registers `state`, which is derived from `rows`, until it is dropped.
    pub fn register<S: DerivedState>(&self, name: &'static str, rows: impl IntoIterator<Item = RowSet>, state: &Arc<S>) {
        self.add(Registration::new(name, rows, state));
    }

    /// As [`Self::register`], for a state that no request reads. Writers of its rows may share a log entry.
    pub fn watch<S: DerivedState>(&self, name: &'static str, rows: impl IntoIterator<Item = RowSet>, state: &Arc<S>) {
        self.add(Registration { is_watcher: true, ..Registration::new(name, rows, state) });
    }

    fn add(&self, registration: Registration) {
        let added = Arc::new(registration);
        self.0.rcu(|registered| registered.iter().filter(|cache| cache.is_used()).chain([&added]).cloned().collect::<Vec<_>>());
    }

    /// Registers the keys of this node. They are updated before all other caches, whose values they decrypt.
    pub fn register_keys<S: DerivedState>(&self, rows: impl IntoIterator<Item = RowSet>, state: &Arc<S>) {
        let added = Arc::new(Registration::new("keys", rows, state));
        self.0.rcu(|registered| [&added].into_iter().chain(registered.iter()).cloned().collect::<Vec<_>>());
    }

    /// Reports whether a cache that requests read is derived from `key`, which is a row of the core.
    pub fn covers_core_row(&self, key: &RowKey) -> bool {
        let in_namespace = path_in_namespace(key);
        let registered = self.0.load();
        let mut cached = registered.iter().filter(|cache| !cache.is_watcher).flat_map(|cache| &cache.rows);
        key.path.starts_with(keys::OWN) && cached.any(|rows| rows.contains(key, in_namespace))
    }

    /// Drops all decrypted values, because this node was sealed.
    pub fn clear_secrets(&self) {
        self.each(|state| state.clear_secrets());
    }

    fn each(&self, call: impl Fn(&dyn DerivedState)) {
        self.0.load_full().iter().filter_map(|cache| cache.state.upgrade()).for_each(|state| call(state.as_ref()));
    }

    /// Returns the names of all caches.
    #[cfg(test)]
    pub fn names(&self) -> Vec<&'static str> {
        self.0.load().iter().map(|cache| cache.name).collect()
    }
}

impl ApplyObserver for CacheRegistry {
    fn applied(&self, applied: &AppliedEntry) {
        if applied.wipe {
            return self.replaced();
        }
        // Most entries change rows of engines only.
        let has_core_rows = applied.rows.iter().any(|row| row.key.path.starts_with(keys::OWN));
        let keys: Vec<_> = applied.rows.iter().map(|row| (&row.key, path_in_namespace(&row.key))).collect();
        let mut changed = Vec::new();
        for cache in self.0.load_full().iter().filter(|cache| has_core_rows || cache.has_engine_rows) {
            changed.clear();
            changed.extend(keys.iter().filter(|(key, path)| cache.rows.iter().any(|rows| rows.contains(key, *path))).map(|(key, _)| *key));
            if !changed.is_empty()
                && let Some(state) = cache.state.upgrade()
            {
                state.invalidate(&changed);
            }
        }
    }

    fn replaced(&self) {
        self.each(|state| state.invalidate_all());
    }
}

/// Cache of values that are loaded one by one. `T` holds the values, and limits their number.
pub struct RowCache<T>(Arc<CacheState<T>>);

struct CacheState<T> {
    stored: Mutex<Stored<T>>,
    remove: fn(&mut T, &RowKey),
}

#[derive(Default)]
struct Stored<T> {
    /// Number of invalidations.
    changes: u64,
    values: T,
}

impl<T: Default> CacheState<T> {
    fn stored(&self) -> MutexGuard<'_, Stored<T>> {
        self.stored.lock()
    }
}

impl<T: Default + Send + 'static> DerivedState for CacheState<T> {
    fn invalidate(&self, changed: &[&RowKey]) {
        let mut stored = self.stored();
        stored.changes += 1;
        changed.iter().for_each(|key| (self.remove)(&mut stored.values, key));
    }
    fn invalidate_all(&self) {
        let mut stored = self.stored();
        *stored = Stored { changes: stored.changes + 1, values: T::default() };
    }
    fn clear_secrets(&self) {
        self.invalidate_all();
    }
}

impl<T: Default + Send + 'static> RowCache<T> {
    /// Creates an empty cache of values that are derived from `rows`. `remove` removes the values that depend on a row.
    pub fn new(registry: &CacheRegistry, name: &'static str, rows: impl IntoIterator<Item = RowSet>, remove: fn(&mut T, &RowKey)) -> Self {
        let state = Arc::new(CacheState { stored: Mutex::default(), remove });
        registry.register(name, rows, &state);
        Self(state)
    }

    /// Returns the cached value that `find` selects, or else the result of `load`. `store` adds it to the cache, unless a row has changed
    /// since `load` began.
    ///
    /// # Errors
    /// Those of `load`.
    pub fn get_or_load<V, E>(
        &self,
        find: impl FnOnce(&T) -> Option<V>,
        load: impl FnOnce() -> Result<V, E>,
        store: impl FnOnce(&mut T, &V),
    ) -> Result<V, E> {
        let changes = {
            let stored = self.0.stored();
            if let Some(value) = find(&stored.values) {
                return Ok(value);
            }
            stored.changes
        };
        let value = load()?;
        let mut stored = self.0.stored();
        if stored.changes == changes {
            store(&mut stored.values, &value);
        }
        Ok(value)
    }

    /// Returns what `read` selects from the cached values.
    #[cfg(test)]
    pub fn peek<V>(&self, read: impl FnOnce(&T) -> V) -> V {
        read(&self.0.stored().values)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestNode;
    use coffer_state_machine::{Batch, Command, Op};
    use coffer_types::Scope;

    fn write(node: &TestNode, key: &RowKey) {
        let ops = vec![Op::Put { key: key.clone(), value: b"value".to_vec().into() }];
        node.raft.apply(&Command::Write(Batch { ops, ..Batch::default() }));
    }

    /// Reads through a cache of one number; `load` runs only if the number is not cached.
    fn read(cache: &RowCache<Option<u8>>, load: impl FnOnce() -> u8) -> u8 {
        cache.get_or_load(|cached| *cached, || Ok::<_, ()>(load()), |cached, number| *cached = Some(*number)).unwrap()
    }

    #[test]
    fn a_value_whose_row_changes_while_it_is_loaded_is_not_cached() {
        let (node, row) = (TestNode::new(), RowKey::shared("sys/a"));
        let cache = RowCache::new(&node.context.caches, "test", [row.clone().into()], |cached, _| *cached = None);
        let changes: [&dyn Fn(); 3] = [&|| write(&node, &row), &|| node.context.caches.replaced(), &|| node.context.caches.clear_secrets()];
        for change in changes {
            let before_the_change = || {
                change();
                1
            };
            assert_eq!(read(&cache, before_the_change), 1);
            assert_eq!(read(&cache, || 2), 2);
            assert_eq!(read(&cache, || 3), 2, "cached");
            change();
            assert_eq!(read(&cache, || 4), 4);
            change();
        }
    }

    #[test]
    fn other_rows_invalidate_nothing() {
        let (node, rows) = (TestNode::new(), KeyPrefix::new(Scope::Shared, "sys/a/"));
        let cache = RowCache::new(&node.context.caches, "test", [rows.into()], |cached, _| *cached = None);
        read(&cache, || 1);
        for other in [RowKey::local("sys/a/b"), RowKey::shared("sys/a"), RowKey::shared("mount/sys/a/b")] {
            write(&node, &other);
            assert_eq!(read(&cache, || 2), 1, "{other:?}");
        }
        write(&node, &RowKey::shared("sys/a/b"));
        assert_eq!(read(&cache, || 2), 2);
    }

    #[test]
    fn a_dropped_cache_is_no_longer_registered() {
        let registry = CacheRegistry::default();
        drop(RowCache::<Option<u8>>::new(&registry, "old", [], |_, _| {}));
        let _cache = RowCache::<Option<u8>>::new(&registry, "new", [], |_, _| {});
        assert_eq!(registry.names(), ["new"]);
    }
}
