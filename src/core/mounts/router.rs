//! Router: finds the mount with the longest prefix of a path within a namespace. An immutable table, replaced after each change.
//!
//! Copies share their contents, so a change takes equally long whatever the number of mounts.
//! Not here: loading the table (`mounts`), finding the namespace (`base::namespaces`) and the endpoint (`sdk::find_endpoint`).

use std::ops::Bound;
use std::sync::Arc;

use rpds::{HashTrieMapSync, RedBlackTreeMapSync};

use super::{MountedEngine, RetiredEngine};
use crate::base::prove_sync;
use coffer_types::{MountId, NamespaceId};

/// Mounts of one namespace, by path within it.
type MountsByPath = RedBlackTreeMapSync<String, Arc<MountedEngine>>;

/// Immutable table of all mounts.
#[derive(Clone, Debug, Default)]
pub struct Router {
    by_namespace: HashTrieMapSync<NamespaceId, MountsByPath>,
    by_id: HashTrieMapSync<MountId, Arc<MountedEngine>>,
    by_accessor: HashTrieMapSync<String, Arc<MountedEngine>>,
    scheduled: HashTrieMapSync<MountId, Arc<MountedEngine>>,
    retired: HashTrieMapSync<MountId, RetiredEngine>,
}

prove_sync!(Router: by_namespace, by_id, by_accessor, scheduled, retired);

/// Conflict with an existing mount. Texts are for the client, with paths without `auth/`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MountConflict {
    /// The path has a mount.
    #[error("path is already in use at {0}")]
    Same(String),
    /// A mount exists above or below the path.
    #[error("existing mount at {0}")]
    Nested(String),
}

impl Router {
    /// Adds `mounted`, and replaces a mount with the same path.
    pub fn insert(&mut self, mounted: Arc<MountedEngine>) {
        let (namespace, path) = (mounted.mount.namespace.id.clone(), mounted.mount.local_path().to_owned());
        self.remove(&namespace, &path);
        self.by_id.insert_mut(mounted.mount.id.clone(), mounted.clone());
        if mounted.is_scheduled() {
            self.scheduled.insert_mut(mounted.mount.id.clone(), mounted.clone());
        }
        self.by_accessor.insert_mut(mounted.row.accessor.clone(), mounted.clone());
        self.change(&namespace, |mounts| mounts.insert_mut(path, mounted));
    }

    /// Removes the mount at `path` (with the final slash).
    pub fn remove(&mut self, namespace: &NamespaceId, path: &str) -> Option<Arc<MountedEngine>> {
        let removed = self.at(namespace, path)?.clone();
        self.change(namespace, |mounts| mounts.remove_mut(path));
        // A moved mount may already have its new path.
        let is_removed = |known: Option<&Arc<MountedEngine>>| known.is_some_and(|known| Arc::ptr_eq(known, &removed));
        if is_removed(self.by_id.get(&removed.mount.id)) {
            self.by_id.remove_mut(&removed.mount.id);
            self.scheduled.remove_mut(&removed.mount.id);
        }
        if is_removed(self.by_accessor.get(&removed.row.accessor)) {
            self.by_accessor.remove_mut(&removed.row.accessor);
        }
        Some(removed)
    }

    fn change<T>(&mut self, namespace: &NamespaceId, change: impl FnOnce(&mut MountsByPath) -> T) -> T {
        let mut mounts = self.by_namespace.get(namespace).cloned().unwrap_or_default();
        let changed = change(&mut mounts);
        if mounts.is_empty() {
            self.by_namespace.remove_mut(namespace);
        } else {
            self.by_namespace.insert_mut(namespace.clone(), mounts);
        }
        changed
    }

    /// Returns the mount of `path`, and the rest of the path. `secret` belongs to `secret/`.
    pub fn find<'p>(&self, namespace: &NamespaceId, path: &'p str) -> Option<(&Arc<MountedEngine>, &'p str)> {
        let mounts = self.by_namespace.get(namespace)?;
        let mut end = path.len();
        while let Some(slash) = path[..end].rfind('/') {
            if let Some(mounted) = mounts.get(&path[..=slash]) {
                return Some((mounted, &path[slash + 1..]));
            }
            end = slash;
        }
        mounts.get(&format!("{path}/")).map(|mounted| (mounted, ""))
    }

    /// Returns the mount at `path` (with the final slash).
    pub fn at(&self, namespace: &NamespaceId, path: &str) -> Option<&Arc<MountedEngine>> {
        self.by_namespace.get(namespace)?.get(path)
    }

    /// Returns the mount with this id.
    pub fn by_id(&self, id: &str) -> Option<&Arc<MountedEngine>> {
        self.by_id.get(id)
    }

    /// Returns the first mount at or below `path` (with the final slash).
    pub fn first_below(&self, namespace: &NamespaceId, path: &str) -> Option<&Arc<MountedEngine>> {
        let mounts = self.by_namespace.get(namespace)?;
        let (next_path, mounted) = mounts.range::<str, _>((Bound::Included(path), Bound::Unbounded)).next()?;
        next_path.starts_with(path).then_some(mounted)
    }

    pub(crate) fn retired(&self, id: &str) -> Option<&RetiredEngine> {
        self.retired.get(id)
    }

    pub(crate) fn all_retired(&self) -> impl Iterator<Item = &RetiredEngine> {
        self.retired.values()
    }

    pub(super) fn set_retired(&mut self, id: &str, retired: Option<RetiredEngine>) {
        match retired {
            Some(retired) => self.retired.insert_mut(MountId::new(id), retired),
            None => drop(self.retired.remove_mut(id)),
        }
    }

    /// Returns the engine that revokes the leases of the mount `id`, which may be retired.
    pub(crate) fn revoker(&self, id: &str) -> Option<&Arc<MountedEngine>> {
        self.by_id(id).or_else(|| self.retired(id)?.engine.as_ref())
    }

    /// Returns the mount with this accessor.
    pub fn by_accessor(&self, accessor: &str) -> Option<&Arc<MountedEngine>> {
        self.by_accessor.get(accessor)
    }

    /// Returns the mounts of a namespace, in order of path.
    pub fn in_namespace(&self, namespace: &NamespaceId) -> impl Iterator<Item = &Arc<MountedEngine>> {
        self.by_namespace.get(namespace).into_iter().flat_map(|mounts| mounts.values())
    }

    /// Returns the mounts of all namespaces in any order.
    pub fn all(&self) -> impl Iterator<Item = &Arc<MountedEngine>> {
        self.by_id.values()
    }

    /// Returns the mounts that have a periodic function or a root credential to rotate.
    pub fn scheduled(&self) -> impl Iterator<Item = &Arc<MountedEngine>> {
        self.scheduled.values()
    }

    /// Checks that a new mount can have `path` (with the final slash).
    ///
    /// # Errors
    /// The conflicting mount.
    pub fn check_free(&self, namespace: &NamespaceId, path: &str) -> Result<(), MountConflict> {
        let path_without_auth = |path: &str| path.strip_prefix("auth/").unwrap_or(path).to_owned();
        if self.at(namespace, path).is_some() {
            return Err(MountConflict::Same(path_without_auth(path)));
        }
        let above = self.find(namespace, path).map(|(mounted, _)| mounted);
        let nested = above.or_else(|| self.first_below(namespace, path));
        nested.map_or(Ok(()), |other| Err(MountConflict::Nested(path_without_auth(other.mount.local_path()))))
    }
}
