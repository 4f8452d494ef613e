//! Paths filters: a performance secondary gets a part of the shared rows.
//!
//! Built-in mounts and all settings of the root namespace are always replicated. Rows tell by their keys where they belong: rows of mounts by
//! the id of the mount, all others by the path of a mount or by their namespace.
//!
//! Not here: how records are reduced (`shipping::primary::filter`).

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::base::{NodeContext, history_keys, identity_keys, keys, portable, sync_keys};
use crate::mounts::{MountTable, MountTombstone, full_path};
use crate::set::record::{FilterVersion, PathsFilter, StoredFilter};
use crate::set::site::LocalSite;
use coffer_sdk::EngineError;
use coffer_shipping::RowFilter;
use coffer_state_machine::Op;
use coffer_types::limits::PAGE_NAMES_MAX;
use coffer_types::{NamespaceId, Scope};

/// The owner of a row, as far as its key tells.
#[derive(Debug, PartialEq, Eq)]
enum RowOwner<'p> {
    /// The root namespace: always replicated.
    Root,
    /// Secrets sync, which has the credentials of all destinations: never replicated.
    SecretsSync,
    /// The mount with this id.
    Mount(&'p str),
    /// The namespace with this id.
    Namespace(NamespaceId),
    /// The namespace at this path, without the final slash.
    NamespaceAt(&'p str),
}

impl<'p> RowOwner<'p> {
    /// Returns the owner of the row at `path`, unless it describes a mount.
    fn of(path: &'p str) -> Self {
        let below = |prefix: &str| path.strip_prefix(prefix);
        if path.starts_with(sync_keys::OWN) {
            return Self::SecretsSync;
        }
        if let Some(id) = below(&keys::mount_tombstones(Scope::Shared).path) {
            return Self::Mount(id);
        }
        if let Some(id) = below(&keys::namespace_tombstones().path) {
            return Self::Namespace(NamespaceId::new(id));
        }
        if let Some(namespace) = below(&keys::namespaces().path) {
            return Self::NamespaceAt(namespace);
        }
        if let Some((_, namespace, _)) = identity_keys::split_oidc_rotation(path) {
            return Self::Namespace(namespace);
        }
        if let Some(namespace) = identity_keys::namespace_of_global_row(path).filter(|namespace| !namespace.is_root()) {
            return Self::Namespace(namespace);
        }
        match keys::split_namespace(path) {
            Some((namespace, _)) if namespace.is_root() => Self::Root,
            Some((namespace, _)) => Self::Namespace(namespace),
            None => Self::Mount(path.split('/').next().unwrap_or_default()),
        }
    }
}

/// The filter of one secondary while it is connected.
pub struct SecondaryFilter {
    pub filter: PathsFilter,
    version: FilterVersion,
    context: Arc<NodeContext>,
    mounts: Arc<MountTable>,
    /// Ids of mounts and namespaces, with whether they are selected. A deleted one may still have rows in the records.
    decisions: Mutex<HashMap<String, bool>>,
    /// Deleted mounts whose portable rows a comparison has removed from the secondary.
    dropped_mounts: Mutex<BTreeSet<String>>,
}

impl RowFilter for SecondaryFilter {
    fn id(&self) -> [u8; 32] {
        self.filter.id()
    }

    fn encoded(&self) -> Bytes {
        let stored = StoredFilter { rules: self.filter.clone(), version: self.version, is_removed: false };
        serde_json::to_vec(&stored).expect("texts and numbers are JSON").into()
    }

    /// Rows of unknown mounts are left from deleted ones.
    fn selects(&self, path: &str) -> bool {
        let selection = self.selection(path);
        if let Some(mount_id) = portable::home_mount_of_row(path).filter(|id| selection.is_none() && *id != portable::NO_MOUNT)
            && self.mount_path(mount_id).is_none()
        {
            // An orphan token outlives its home mount. After this comparison has removed it, its renewals need no further one.
            self.dropped_mounts.lock().insert(mount_id.to_owned());
        }
        selection.unwrap_or(false)
    }

    fn reduce(&self, ops: Vec<Op>) -> Result<Vec<Op>, &'static str> {
        self.check_moves(&ops)?;
        let mut selected = Vec::with_capacity(ops.len());
        for op in ops {
            match self.selection(&op.key().path) {
                Some(true) => selected.push(op),
                Some(false) => {}
                None if portable::home_mount_of_row(&op.key().path).is_some_and(|id| self.dropped_mounts.lock().contains(id)) => {}
                None => return Err("the records contain writes of a mount that no longer exists"),
            }
        }
        Ok(selected)
    }

    fn check_moves(&self, ops: &[Op]) -> Result<(), &'static str> {
        let mounts = ops.iter().filter(|op| keys::split_mount(&op.key().path).is_some());
        let moved: BTreeSet<(bool, bool)> = mounts.map(|op| (op.value().is_some(), self.selects(&op.key().path))).collect();
        let crosses_filter = moved.iter().any(|(is_written, is_selected)| *is_written && moved.contains(&(false, !is_selected)));
        if crosses_filter || !moved.is_empty() && ops.iter().any(|op| self.restores_mount(op)) {
            self.decisions.lock().clear();
            return Err("a mount has moved into the secondary's paths filter, or out of it");
        }
        Ok(())
    }
}

impl SecondaryFilter {
    /// Reports whether the row belongs to an existing mount or namespace that the secondary doesn't receive.
    pub(crate) fn excludes(&self, path: &str) -> bool {
        self.selection(path) == Some(false)
    }

    /// Reports whether the row is selected; `None` if its mount or namespace is unknown.
    fn selection(&self, path: &str) -> Option<bool> {
        let path = history_keys::partition_of_history_row(path).unwrap_or(path);
        if let Some((namespace, class, mount)) = keys::split_mount(path) {
            return Some(self.filter.selects_mount(&[self.namespace_path(&namespace)?, full_path(class, mount)].concat()));
        }
        let Some(mount_id) = portable::home_mount_of_row(path) else { return self.selects_owner(RowOwner::of(path)) };
        let namespace = NamespaceId::in_suffix(portable::id_of_row(path).unwrap_or_default());
        let has_namespace = namespace.is_root() || self.selects_owner(RowOwner::Namespace(namespace))?;
        Some(has_namespace && (mount_id == portable::NO_MOUNT || self.selects_owner(RowOwner::Mount(mount_id))?))
    }

    fn selects_owner(&self, owner: RowOwner<'_>) -> Option<bool> {
        match owner {
            RowOwner::Root => Some(true),
            RowOwner::SecretsSync => Some(false),
            RowOwner::NamespaceAt(namespace) => Some(self.filter.selects_namespace(&format!("{namespace}/"))),
            RowOwner::Mount(id) => self.known_or(id, || Some(self.filter.selects_mount(&self.mount_path(id)?))),
            RowOwner::Namespace(id) => self.known_or(id.as_str(), || Some(self.filter.selects_namespace(&self.namespace_path(&id)?))),
        }
    }

    /// Reports whether `op` takes back the tombstone of a mount, which may return on the other side of the filter.
    fn restores_mount(&self, op: &Op) -> bool {
        let id = op.key().path.strip_prefix(&keys::mount_tombstones(Scope::Shared).path);
        op.value().is_none() && id.is_some_and(|id| self.mount_path(id).is_some())
    }

    fn known_or(&self, id: &str, find: impl FnOnce() -> Option<bool>) -> Option<bool> {
        if let Some(decision) = self.decisions.lock().get(id) {
            return Some(*decision);
        }
        let decision = find()?;
        self.decisions.lock().insert(id.to_owned(), decision);
        Some(decision)
    }

    fn mount_path(&self, id: &str) -> Option<String> {
        if let Some(mounted) = self.mounts.router().ok()?.by_id(id) {
            return Some(mounted.mount.path.clone());
        }
        let mut txn = self.context.begin().ok()?;
        Some(txn.get_json::<MountTombstone>(&keys::mount_tombstone(Scope::Shared, id)).ok()??.path)
    }

    fn namespace_path(&self, id: &NamespaceId) -> Option<String> {
        if let Some(namespace) = self.context.namespaces().ok()?.by_id(id) {
            return Some(namespace.path.clone());
        }
        self.context.begin().ok()?.get_json(&keys::namespace_tombstone(id)).ok()?
    }
}

/// The paths filters of this cluster and of its secondaries.
pub struct Filters {
    pub ctx: Arc<NodeContext>,
    pub site: Arc<LocalSite>,
    pub mounts: Arc<MountTable>,
}

impl Filters {
    /// Returns the filter of the secondary `id`; `None` if it gets all shared rows.
    ///
    /// # Errors
    /// If this node is sealed, or the row cannot be read.
    pub fn filter_of(&self, id: &str) -> Result<Option<SecondaryFilter>, String> {
        if self.site.is_dr() {
            return Ok(None);
        }
        let mut txn = self.ctx.begin().map_err(|sealed| sealed.to_string())?;
        let filter = txn.get_json(&keys::paths_filter(id)).map_err(|error| error.to_string())?.and_then(StoredFilter::in_force);
        let context = self.ctx.clone();
        let mounts = self.mounts.clone();
        Ok(filter.map(|StoredFilter { rules, version, .. }| SecondaryFilter {
            filter: rules,
            version,
            context,
            mounts,
            decisions: Mutex::default(),
            dropped_mounts: Mutex::default(),
        }))
    }

    /// Returns the filters of all secondaries, by id.
    pub fn filters(&self) -> Result<BTreeMap<String, PathsFilter>, EngineError> {
        let mut txn = self.ctx.begin().map_err(|sealed| EngineError::Unavailable(sealed.to_string()))?;
        let mut filters = BTreeMap::new();
        for id in if self.site.is_dr() { Vec::new() } else { txn.children(&keys::paths_filters(), None, PAGE_NAMES_MAX)? } {
            if let Some(filter) = txn.get_json(&keys::paths_filter(&id))?.and_then(StoredFilter::in_force) {
                filters.insert(id, filter.rules);
            }
        }
        Ok(filters)
    }

    /// Stores the filter of this secondary, as its primary has sent it; empty if there is none.
    pub async fn store_filter(&self, encoded: &[u8]) {
        let Ok(filter) = (if encoded.is_empty() { Ok(None) } else { serde_json::from_slice::<StoredFilter>(encoded).map(Some) }) else {
            tracing::warn!("the primary's version has sent an unknown paths filter");
            return;
        };
        if self.site.is_dr() || self.site.role_record().is_ok_and(|record| record.filter == filter) {
            return;
        }
        let changed = self.site.change_record(|_, record| {
            record.replace_filter(filter.clone(), self.ctx.store.positions().performance);
            Ok(())
        });
        if let Err(error) = changed.await {
            tracing::warn!(%error, "the paths filter of this secondary was not stored");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coffer_sdk::MountClass;
    use coffer_types::RowKey;

    #[test]
    fn keys_tell_the_owner_of_a_row() {
        let team = NamespaceId::new("t1");
        let check = |key: RowKey, expected: &RowOwner<'_>| assert_eq!(RowOwner::of(&key.path), *expected, "{key:?}");
        check(RowKey::shared("0b1c/data/app"), &RowOwner::Mount("0b1c"));
        check(keys::mount_tombstone(Scope::Shared, "0b1c"), &RowOwner::Mount("0b1c"));
        check(keys::policy(&NamespaceId::ROOT, "dev"), &RowOwner::Root);
        check(keys::policy(&team, "dev"), &RowOwner::Namespace(team.clone()));
        check(keys::namespace_tombstone(&team), &RowOwner::Namespace(team.clone()));
        check(identity_keys::oidc_rotation(7, &team, "k"), &RowOwner::Namespace(team.clone()));
        check(keys::namespace("team/dev"), &RowOwner::NamespaceAt("team/dev"));
        let mount = keys::mount(Scope::Shared, &team, MountClass::Auth, "ldap");
        assert_eq!(keys::split_mount(&mount.path), Some((team, MountClass::Auth, "ldap")));
    }
}
