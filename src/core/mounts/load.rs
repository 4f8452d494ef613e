//! Reads the rows of mounts, and opens their engines.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::built_in::OF_CORE;
use super::{MountBackend, MountEntry, MountTable, MountTombstone, MountedEngine, Router, all_paths, full_path, split_class};
use crate::base::keys;
use coffer_barrier::{BarrierError, Txn};
use coffer_plugin::PluginMount;
use coffer_sdk::{Mount, MountClass};
use coffer_types::{KeyPrefix, MountId, Namespace, NamespaceId, RowKey, Scope, Ttl};

const CLASHES: &str = "a local (non-replicated) mount already exists: the shared mount is not served here";

/// Namespace, class and path of a mount, as in the key of its row.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct MountLocation {
    pub(super) namespace: NamespaceId,
    class: MountClass,
    path: String,
}

impl MountLocation {
    /// Returns the location of the mount whose row has this key; `None` for other rows.
    pub(super) fn of_row(key: &RowKey) -> Option<Self> {
        let (namespace, class, path) = keys::split_mount(&key.path)?;
        Some(Self { namespace, class, path: path.to_owned() })
    }

    /// Returns the path within the namespace, with `auth/` and the final slash.
    pub(crate) fn full_path(&self) -> String {
        full_path(self.class, &self.path)
    }

    pub(crate) fn row(&self, scope: Scope) -> RowKey {
        keys::mount(scope, &self.namespace, self.class, &self.path)
    }
}

impl MountTable {
    pub(super) fn read_all(&self, txn: &mut Txn) -> Result<Router, BarrierError> {
        let mut table = Router::default();
        for built_in in OF_CORE {
            table.insert(Arc::new(self.built_in(built_in)));
        }
        // Read local rows last: they replace shared ones with the same path.
        for scope in [Scope::Shared, Scope::Local] {
            let mut namespace: Arc<Namespace> = Arc::default();
            for (location, row) in read_rows(txn, &keys::all_mounts(scope))? {
                if namespace.id != location.namespace {
                    namespace = self.namespace(txn, &location.namespace)?;
                }
                let Some(mounted) = self.open(scope, &namespace, location.class, &location.path, row) else { continue };
                if scope == Scope::Local && table.at(&namespace.id, mounted.mount.local_path()).is_some() {
                    tracing::error!(path = mounted.mount.path, "{CLASHES}");
                }
                table.insert(Arc::new(mounted));
            }
        }
        for id in txn.children(&keys::retired_mounts(), None, usize::MAX)? {
            self.read_retired(txn, &mut table, &id)?;
        }
        Ok(table)
    }

    pub(super) fn read_changed(&self, txn: &mut Txn, old: &Router, changed: &BTreeSet<RowKey>) -> Result<Router, BarrierError> {
        let mut table = old.clone();
        let moved: BTreeSet<MountLocation> = changed.iter().filter_map(MountLocation::of_row).collect();
        let retired = keys::retired_mounts();
        let mut changed_ids: BTreeSet<String> =
            changed.iter().filter_map(|key| key.path.strip_prefix(&retired.path)).map(str::to_owned).collect();
        for location in moved {
            let path = location.full_path();
            changed_ids.extend(table.remove(&location.namespace, &path).map(|removed| removed.row.uuid.clone()));
            let namespace = self.namespace(txn, &location.namespace)?;
            for scope in [Scope::Local, Scope::Shared] {
                let Some(row) = txn.get_json(&location.row(scope))? else { continue };
                if let Some(mounted) = self.open(scope, &namespace, location.class, &location.path, row) {
                    if scope == Scope::Local && txn.exists(&location.row(Scope::Shared))? {
                        tracing::error!(path = mounted.mount.path, CLASHES);
                    }
                    changed_ids.insert(mounted.row.uuid.clone());
                    table.insert(Arc::new(mounted));
                    break;
                }
            }
            let is_missing = location.namespace.is_root() && table.at(&location.namespace, &path).is_none();
            if let Some(built_in) = OF_CORE.into_iter().find(|(class, name, _)| is_missing && full_path(*class, name) == path) {
                table.insert(Arc::new(self.built_in(built_in)));
            }
        }
        for id in changed_ids {
            self.read_retired(txn, &mut table, &id)?;
        }
        Ok(table)
    }

    /// Returns the namespace `id`. Its mounts stay open after its deletion, until they are cleaned up.
    pub(super) fn namespace(&self, txn: &mut Txn, id: &NamespaceId) -> Result<Arc<Namespace>, BarrierError> {
        if let Some(known) = self.context.namespaces().ok().and_then(|namespaces| namespaces.by_id(id).cloned()) {
            return Ok(known);
        }
        let path = txn.get_json(&keys::namespace_tombstone(id))?.unwrap_or_default();
        Ok(Arc::new(Namespace { id: id.clone(), path }))
    }

    /// Returns the mount at the path of `mounted` in the read view of `then`; `None` if it had another type.
    ///
    /// # Errors
    /// If the row cannot be read.
    pub fn mount_in(&self, then: &mut Txn, mounted: &MountedEngine) -> Result<Option<MountedEngine>, BarrierError> {
        let namespace = &mounted.mount.namespace;
        let (_, path) = split_class(mounted.mount.local_path());
        let scopes = if mounted.is_local() { [Scope::Local, Scope::Shared] } else { [Scope::Shared, Scope::Local] };
        for scope in scopes {
            let row: Option<MountEntry> = then.get_json(&keys::mount(scope, &namespace.id, mounted.class, path))?;
            if let Some(row) = row.filter(|row| row.kind == mounted.row.kind && row.plugin.is_none()) {
                return Ok(self.open(scope, namespace, mounted.class, path, row));
            }
        }
        Ok(None)
    }

    /// Opens a disabled mount, to read its retained rows.
    pub(crate) fn open_disabled(&self, scope: Scope, namespace: &Arc<Namespace>, tombstone: MountTombstone) -> Option<MountedEngine> {
        let (class, path) = split_class(namespace.relative(&tombstone.path));
        self.open(scope, namespace, class, path, tombstone.row)
    }

    /// Opens the engine of a row. `None`, with an error in the log, if this node doesn't support the type. The row of an external
    /// plugin must be the committed one.
    pub(crate) fn open(
        &self,
        scope: Scope,
        namespace: &Arc<Namespace>,
        class: MountClass,
        path: &str,
        row: MountEntry,
    ) -> Option<MountedEngine> {
        let or = |secs: u64, otherwise: Ttl| if secs == 0 { otherwise } else { Ttl(secs) };
        let max_ttl = or(row.config.max_lease_ttl, self.system.max);
        let default_ttl = or(row.config.default_lease_ttl, self.system.default).min(max_ttl);
        let mount = Mount {
            id: MountId::new(&row.uuid),
            namespace: namespace.clone(),
            path: [namespace.path.as_str(), &full_path(class, path)].concat(),
            accessor: row.accessor.clone(),
            scope,
            options: row.options.clone().unwrap_or_default(),
            default_ttl,
            max_ttl,
            entropy: self.context.entropy.clone(),
            connector: Arc::new(super::connector::FencedConnector::new(&self.context, namespace)),
            passwords: self.passwords.in_namespace(&namespace.id),
            database_plugins: Some(self.plugins.databases.clone()),
            accounts: Some(self.accounts.clone()),
            managed_keys: self.managed_keys.for_mount(namespace, &row),
            identity: self.identity_of(namespace, class, path, scope, &row),
        };
        if row.plugin.is_some() {
            let plugin = self.plugins.open(class, &mount, keys::mount(scope, &namespace.id, class, path), &row);
            let opened = MountBackend::Engine(PluginMount::kind(class), plugin.supervisor.clone());
            return Some(MountedEngine { class, mount, row, opened, plugin: Some(plugin) });
        }
        let kind = if namespace.is_root() { &row.kind } else { row.kind.strip_prefix("ns_").unwrap_or(&row.kind) };
        let opened = match (class, kind) {
            (MountClass::Secret, "system") => MountBackend::System,
            (MountClass::Auth, "token") => MountBackend::Token,
            (MountClass::Secret, "identity") => MountBackend::Identity,
            (class, name) => {
                let Some(kind) = self.kind(class, name) else {
                    tracing::error!(path = mount.path, kind = name, "mount has an unsupported type and is not served");
                    return None;
                };
                MountBackend::Engine(kind, (kind.open)(mount.clone()))
            }
        };
        Some(MountedEngine { class, mount, row, opened, plugin: None })
    }
}

/// Returns the rows of mounts below `prefix`, with their locations.
pub(crate) fn read_rows(txn: &mut Txn, prefix: &KeyPrefix) -> Result<Vec<(MountLocation, MountEntry)>, BarrierError> {
    let mut rows = Vec::new();
    for key in all_paths(txn, prefix)? {
        let Some(location) = MountLocation::of_row(&key) else { continue };
        rows.extend(txn.get_json(&key)?.map(|row| (location, row)));
    }
    Ok(rows)
}
