//! Table of all namespaces, by path and by id. It follows the rows of the namespaces on every node.
//!
//! A namespace needs a few hundred bytes of memory here, and nothing else until a request uses it. Finding the namespace of a path takes one
//! lookup for each of its parts.
//!
//! Not here: the API (`api::namespaces`), mounts (`mounts`), deletion of the rows in a namespace (`maintenance`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arc_swap::ArcSwap;
use parking_lot::{Mutex, MutexGuard};
use rpds::{HashTrieMapSync, RedBlackTreeMapSync};
use serde::{Deserialize, Serialize};

use super::row_cache::{CacheRegistry, DerivedState};
use super::{NodeContext, SealedError, keys, prove_sync};
use coffer_barrier::{BarrierError, Txn};
use coffer_sdk::EngineError;
use coffer_types::limits::PAGE_NAMES_MAX;
use coffer_types::{Namespace, NamespaceId, RowKey, Scope};

/// Row of a namespace.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NamespaceRow {
    /// Id of the namespace.
    pub id: NamespaceId,
    /// Custom metadata.
    pub custom_metadata: BTreeMap<String, String>,
    /// Hash of the key that unlocks the API of the namespace. `None` if it is not locked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unlock_key_hash: Option<String>,
    /// Mount entry of `auth/token/`, once it is tuned. In this row, it is replicated wherever the namespace is.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token_mount: Option<serde_json::Value>,
    /// Whether the deletion of the namespace, and of those above it, is refused.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub deletion_protection: bool,
    /// Time of the last undo of its deletion. Earlier tokens and leases stay revoked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restored_ms: Option<u64>,
}

/// Returns the stored form of the key that unlocks the API of a namespace.
pub fn hash_unlock_key(key: &str) -> String {
    blake3::hash(key.as_bytes()).to_hex().to_string()
}

/// A namespace with its row.
#[derive(Clone, Debug, Default)]
pub struct NamespaceEntry {
    /// Id and path.
    pub namespace: Arc<Namespace>,
    /// Settings.
    pub row: NamespaceRow,
}

/// Immutable table of all namespaces except root.
#[derive(Clone, Default)]
pub struct Namespaces {
    by_path: RedBlackTreeMapSync<String, Arc<NamespaceEntry>>,
    by_id: HashTrieMapSync<NamespaceId, Arc<NamespaceEntry>>,
    root: Arc<Namespace>,
}

prove_sync!(Namespaces: by_path, by_id, root);

impl Namespaces {
    /// Reports whether root is the only namespace.
    pub fn is_empty(&self) -> bool {
        self.by_path.is_empty()
    }

    /// Returns the namespaces that the complete path `path` leads through, the outermost first.
    pub fn along<'s>(&'s self, path: &str) -> impl Iterator<Item = &'s Arc<NamespaceEntry>> {
        let mut found = Vec::new();
        if !self.is_empty() {
            let ends = path.match_indices('/').map(|(slash, _)| slash + 1);
            found.extend(ends.map_while(|end| self.by_path.get(&path[..end])));
        }
        found.into_iter()
    }

    /// Returns `namespace` and all namespaces above it, root first.
    pub fn lineage(&self, namespace: &Namespace) -> Vec<Arc<Namespace>> {
        std::iter::once(&self.root).chain(self.along(&namespace.path).map(|entry| &entry.namespace)).cloned().collect()
    }

    /// Returns the namespace of the complete path `path`.
    pub fn of_path(&self, path: &str) -> &Arc<Namespace> {
        self.along(path).last().map_or(&self.root, |entry| &entry.namespace)
    }

    /// Returns the namespace with this id.
    pub fn by_id(&self, id: &NamespaceId) -> Option<&Arc<Namespace>> {
        if id.is_root() { Some(&self.root) } else { self.by_id.get(id).map(|entry| &entry.namespace) }
    }

    /// Reports whether the namespace `id` has existed without interruption since a token or lease was issued in it.
    pub fn exists_since(&self, id: &NamespaceId, issued_ms: u64) -> bool {
        id.is_root() || self.by_id.get(id).is_some_and(|entry| entry.row.restored_ms <= Some(issued_ms))
    }

    /// Returns the entry at `path` (complete, with the final slash).
    pub fn at(&self, path: &str) -> Option<&Arc<NamespaceEntry>> {
        self.by_path.get(path)
    }

    /// Returns all namespaces below `path` (complete, with the final slash), in order of path.
    pub fn below<'s>(&'s self, path: &'s str) -> impl Iterator<Item = &'s Arc<NamespaceEntry>> {
        let from = self.by_path.range::<str, _>((std::ops::Bound::Excluded(path), std::ops::Bound::Unbounded));
        from.map(|(_, entry)| entry).take_while(move |entry| entry.namespace.path.starts_with(path))
    }

    fn insert(&mut self, path: String, row: NamespaceRow) {
        let namespace = Arc::new(Namespace { id: row.id.clone(), path: path.clone() });
        let entry = Arc::new(NamespaceEntry { namespace, row });
        self.by_id.insert_mut(entry.row.id.clone(), entry.clone());
        self.by_path.insert_mut(path, entry);
    }

    fn remove(&mut self, path: &str) {
        if let Some(entry) = self.by_path.get(path).cloned() {
            self.by_id.remove_mut(&entry.row.id);
            self.by_path.remove_mut(path);
        }
    }
}

/// Changes since the last refresh.
#[derive(Default)]
struct PendingChanges {
    all: bool,
    keys: BTreeSet<RowKey>,
}

struct TableState {
    table: ArcSwap<Namespaces>,
    is_stale: AtomicBool,
    pending: Mutex<PendingChanges>,
    /// Held during a refresh: one at a time.
    refreshing: Mutex<()>,
}

impl TableState {
    fn pending(&self) -> MutexGuard<'_, PendingChanges> {
        self.pending.lock()
    }
}

impl DerivedState for TableState {
    fn invalidate(&self, changed: &[&RowKey]) {
        let mut pending = self.pending();
        pending.keys.extend(changed.iter().map(|key| (*key).clone()));
        self.is_stale.store(true, Ordering::Release);
    }
    fn invalidate_all(&self) {
        let mut pending = self.pending();
        pending.all = true;
        self.is_stale.store(true, Ordering::Release);
    }
    fn clear_secrets(&self) {
        self.invalidate_all();
        self.table.store(Arc::default());
    }
}

/// The table of this node.
pub(super) struct NamespaceTable(Arc<TableState>);

impl NamespaceTable {
    /// Creates a table that is read on first access.
    pub(super) fn new(registry: &CacheRegistry) -> Self {
        let state = Arc::new(TableState {
            table: ArcSwap::default(),
            is_stale: AtomicBool::new(true),
            pending: Mutex::new(PendingChanges { all: true, keys: BTreeSet::new() }),
            refreshing: Mutex::default(),
        });
        registry.register("namespaces", [keys::namespaces().into()], &state);
        Self(state)
    }
}

impl NodeContext {
    /// Returns all namespaces, with every change that was applied before this call.
    ///
    /// # Errors
    /// While sealed, or if storage cannot be read.
    pub fn namespaces(&self) -> Result<Arc<Namespaces>, EngineError> {
        let state = &self.namespaces.0;
        if state.is_stale.load(Ordering::Acquire) {
            self.refresh_namespaces()?;
        }
        Ok(state.table.load_full())
    }

    fn refresh_namespaces(&self) -> Result<(), EngineError> {
        let state = &self.namespaces.0;
        let _one = state.refreshing.lock();
        let PendingChanges { all, keys } = std::mem::take(&mut *state.pending());
        if !all && keys.is_empty() {
            return Ok(());
        }
        let old = state.table.load_full();
        let read = self.begin().map_err(unavailable).and_then(|mut txn| {
            let read = if all { read_all(&mut txn) } else { read_changed(&mut txn, &old, &keys) };
            read.map_err(EngineError::from)
        });
        let table = match read {
            Ok(table) => table,
            Err(error) => {
                let mut pending = state.pending();
                pending.all |= all;
                pending.keys.extend(keys);
                return Err(error);
            }
        };
        // Store the table before resetting the flag: a request that finds no flag finds the new table.
        state.table.store(Arc::new(table));
        let pending = state.pending();
        if !pending.all && pending.keys.is_empty() {
            state.is_stale.store(false, Ordering::Release);
        }
        Ok(())
    }
}

/// Returns the label `namespace` of metrics: the path without its final slash, or `root`.
pub fn namespace_label(namespace: &Namespace) -> &str {
    namespace.path.strip_suffix('/').unwrap_or("root")
}

fn unavailable(sealed: SealedError) -> EngineError {
    EngineError::Unavailable(sealed.to_string())
}

fn path_of(key: &RowKey) -> String {
    format!("{}/", &key.path[keys::namespaces().path.len()..])
}

fn read_all(txn: &mut Txn) -> Result<Namespaces, BarrierError> {
    let (mut table, prefix) = (Namespaces::default(), keys::namespaces());
    let mut after: Option<Arc<str>> = None;
    loop {
        let page = txn.stored_paths(&prefix, after.as_deref(), PAGE_NAMES_MAX)?;
        for path in &page {
            let key = RowKey::new(Scope::Shared, path.clone());
            if let Some(row) = txn.get_json(&key)? {
                table.insert(path_of(&key), row);
            }
        }
        match page.last() {
            Some(last) if page.len() == PAGE_NAMES_MAX => after = Some(last.clone()),
            _ => return Ok(table),
        }
    }
}

fn read_changed(txn: &mut Txn, old: &Namespaces, changed: &BTreeSet<RowKey>) -> Result<Namespaces, BarrierError> {
    let mut table = old.clone();
    for key in changed {
        let path = path_of(key);
        table.remove(&path);
        if let Some(row) = txn.get_json(key)? {
            table.insert(path, row);
        }
    }
    Ok(table)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(paths: &[&str]) -> Namespaces {
        let mut table = Namespaces::default();
        for path in paths {
            table.insert((*path).to_owned(), NamespaceRow { id: NamespaceId::new(&path.replace('/', "")), ..NamespaceRow::default() });
        }
        table
    }

    #[test]
    fn a_path_belongs_to_the_innermost_namespace() {
        let table = table(&["a/", "a/b/", "ab/"]);
        for (path, expected) in [
            ("kv/x", ""),
            ("a/kv/x", "a/"),
            ("a/b/kv/x", "a/b/"),
            ("a/b", "a/"),
            ("a/b/", "a/b/"),
            ("ab/kv", "ab/"),
            ("b/kv", ""),
            ("a", ""),
            ("", ""),
        ] {
            assert_eq!(table.of_path(path).path, expected, "{path}");
        }
        let below = |path| table.below(path).map(|entry| entry.namespace.path.as_str()).collect::<Vec<_>>();
        assert_eq!(below(""), ["a/", "a/b/", "ab/"]);
        assert_eq!(below("a/"), ["a/b/"]);
    }

    #[test]
    fn a_removed_namespace_is_found_neither_by_path_nor_by_id() {
        let mut table = table(&["a/", "b/"]);
        table.remove("a/");
        assert!(table.at("a/").is_none() && table.by_id(&NamespaceId::new("a")).is_none());
        assert!(table.by_id(&NamespaceId::new("b")).is_some() && table.by_id(&NamespaceId::ROOT).is_some());
    }
}
