//! Mount table: the engine of each path, stored as rows and cached in memory.
//!
//! Each mount has a row (`keys::mount`), and the table in memory follows the rows. A changed row marks the table as stale, and the next
//! request refreshes the table before it is routed. So every request after an acknowledged `enable` finds the mount, whether the row was
//! written here or replicated. A standby opens the table for its first read, without background work.
//!
//! Invariants: the `uuid` of a mount never changes; if a local and a shared mount have the same path, the local one is served.
//! Not here: the API of mounts (`api::mounts`), finding the mount of a path (`router`), deleting rows (`maintenance`).

mod accounts;
mod built_in;
mod changes;
mod connector;
mod identity;
mod load;
pub mod managed_keys;
mod periodic;
mod plugins;
mod retired;
mod revoker;
mod root_rotation;
pub mod router;
mod row;
mod schedule;
mod service;
mod settings;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arc_swap::ArcSwap;
use parking_lot::{Mutex, MutexGuard};

pub(crate) use built_in::default_row;
pub(crate) use changes::{MountPath, change_epoch, find_row};
use load::MountLocation;
pub(crate) use load::read_rows;
pub(crate) use periodic::periodic_functions;
pub(crate) use periodic::tidy_mount;
pub(crate) use plugins::catalog;
pub use plugins::{LeaseForwarder, MountedPlugin, Plugins};
pub(crate) use retired::copy_of_retired_row;
pub(crate) use root_rotation::root_rotations;
pub use router::{MountConflict, Router};
pub use row::{ExternalPlugin, MountBackend, MountConfig, MountEntry, MountTombstone, MountedEngine, SystemTtls};
pub(crate) use row::{RetiredEngine, RetiredMount};
pub use schedule::MountSchedule;
pub use service::MountTableService;
pub use settings::{Cors, DEFAULT_AUDITED_HEADERS, RuntimeSettings, read_audited_headers};

use crate::access::oidc::Oidc;
use crate::access::password_policy::PasswordPolicyStore;
use crate::base::{DerivedState, Namespaces, NodeContext, RowSet, SealedError, WriteError, keys, prove_sync};
use coffer_barrier::{BarrierError, Txn};
use coffer_crypto::Entropy;
use coffer_plugin::HostConfig;
use coffer_sdk::{EngineError, EngineKind, MountClass};
use coffer_state_machine::{AppliedEntry, ReplicationRole};
use coffer_types::limits::PAGE_NAMES_MAX;
use coffer_types::{KeyPrefix, MountId, NamespaceId, RowKey, Scope};

/// Error of refreshing the mount table.
#[derive(Debug, thiserror::Error)]
pub enum MountTableError {
    /// This node is sealed.
    #[error(transparent)]
    Sealed(#[from] SealedError),
    /// This node is not active.
    #[error("this node is not active")]
    NotActive,
    /// The rows cannot be read.
    #[error("read the mount table")]
    Barrier(#[from] BarrierError),
}

impl From<MountTableError> for EngineError {
    fn from(error: MountTableError) -> Self {
        Self::Unavailable(error.to_string())
    }
}

type RemovedMounts = BTreeMap<MountId, (NamespaceId, String)>;

/// Changes since the last refresh.
#[derive(Default)]
struct PendingInvalidations {
    all: bool,
    keys: BTreeSet<RowKey>,
    /// Mounts that were removed since [`MountTable::take_removed`], with their namespaces and paths.
    removed: RemovedMounts,
    /// Role in the last entry that had one.
    role: Option<ReplicationRole>,
}

/// The table in memory, and the changes of its rows since the last refresh.
#[derive(Default)]
struct CachedTable {
    router: ArcSwap<Router>,
    is_filled: AtomicBool,
    is_stale: AtomicBool,
    pending: Mutex<PendingInvalidations>,
    wake: tokio::sync::Notify,
    writes: schedule::MountWrites,
}

impl CachedTable {
    fn pending(&self) -> MutexGuard<'_, PendingInvalidations> {
        self.pending.lock()
    }

    /// Invalidates the caches of engines, and resumes their schedules.
    fn invalidate_engines(&self, changed: &[&RowKey]) {
        let mut of_mount: BTreeMap<&str, Vec<RowKey>> = BTreeMap::new();
        for key in changed.iter().filter(|key| !key.path.starts_with(keys::OWN)) {
            if let Some((id, _)) = key.path.split_once('/') {
                of_mount.entry(id).or_default().push((*key).clone());
            }
        }
        let router = self.router.load();
        for (id, keys) in of_mount {
            let Some(mounted) = router.by_id(id) else { continue };
            let Some((_, engine)) = mounted.engine() else { continue };
            engine.engine().invalidate(&keys);
            if mounted.is_scheduled() {
                self.writes.announce(&mounted.mount.id);
            }
        }
    }
}

impl DerivedState for CachedTable {
    fn invalidate(&self, changed: &[&RowKey]) {
        // A node that fills the table reads all rows afterwards.
        if !self.is_filled.load(Ordering::Acquire) {
            return;
        }
        let is_of_mount = |key: &RowKey| MountLocation::of_row(key).is_some() || keys::retired_mounts().contains(key);
        let mut mounts = changed.iter().filter(|key| key.path.starts_with(keys::OWN) && is_of_mount(key)).peekable();
        if mounts.peek().is_some() {
            let mut pending = self.pending();
            pending.keys.extend(mounts.map(|key| (*key).clone()));
            self.is_stale.store(true, Ordering::Release);
        }
        if changed.iter().any(|key| key.path.starts_with(keys::OWN)) {
            self.wake.notify_one();
        }
        self.invalidate_engines(changed);
    }

    fn invalidate_all(&self) {
        let mut pending = self.pending();
        pending.all = true;
        self.is_stale.store(true, Ordering::Release);
        drop(pending);
        self.wake.notify_one();
    }
}

/// The mount table of this node.
pub struct MountTable {
    context: Arc<NodeContext>,
    kinds: &'static [&'static EngineKind],
    system: SystemTtls,
    dev_kv: Option<&'static str>,
    passwords: Arc<PasswordPolicyStore>,
    plugins: Plugins,
    accounts: Arc<accounts::MountAccounts>,
    /// Issuer of identity tokens.
    pub oidc: Arc<Oidc>,
    /// The managed keys of all namespaces.
    pub managed_keys: Arc<managed_keys::KeyRegistry>,
    cache: Arc<CachedTable>,
    /// Held during a refresh: one at a time.
    replacing: Mutex<()>,
}

prove_sync!(MountTable: context, kinds, system, dev_kv, passwords, plugins, accounts, oidc, managed_keys, cache, replacing);

impl MountTable {
    /// Creates an empty table.
    pub fn new(
        context: Arc<NodeContext>,
        kinds: &'static [&'static EngineKind],
        system: SystemTtls,
        dev_kv: Option<&'static str>,
        host: HostConfig,
    ) -> Self {
        let cache = Arc::<CachedTable>::default();
        let of_scope = |scope| [keys::all_mounts(scope), keys::mount_tombstones(scope)].map(RowSet::from);
        let of_namespaces = [keys::namespaces(), keys::namespace_tombstones()].map(RowSet::from);
        let rows = [RowSet::Engines, keys::retired_mounts().into()]
            .into_iter()
            .chain(of_scope(Scope::Shared))
            .chain(of_scope(Scope::Local))
            .chain(of_namespaces);
        context.caches.register("mounts", rows, &cache);
        let passwords = Arc::new(PasswordPolicyStore::new(context.clone()));
        let plugins = Plugins::new(context.clone(), host, Arc::downgrade(&cache));
        let managed_keys = Arc::new(managed_keys::KeyRegistry::new(context.clone(), Arc::downgrade(&cache)));
        let oidc = Arc::new(Oidc::new(context.clone(), String::new()));
        let accounts = Arc::new(accounts::MountAccounts { context: context.clone(), table: Arc::downgrade(&cache) });
        Self { oidc, accounts, managed_keys, passwords, plugins, context, kinds, system, dev_kv, cache, replacing: Mutex::default() }
    }

    /// Sets the default address of the issuer, instead of this node's in the member list.
    #[must_use]
    pub fn with_api_addr(self, api_addr: String) -> Self {
        Self { oidc: Arc::new(Oidc::new(self.context.clone(), api_addr)), ..self }
    }

    /// Returns the external plugins.
    pub fn plugins(&self) -> &Plugins {
        &self.plugins
    }

    /// Returns all engine types.
    pub fn kinds(&self) -> &'static [&'static EngineKind] {
        self.kinds
    }

    /// Returns the engine type of `class` called `name`.
    pub fn kind(&self, class: MountClass, name: &str) -> Option<&'static EngineKind> {
        self.kinds.iter().copied().find(|kind| kind.class == class && kind.is_called(name))
    }

    /// Reports whether user lockout applies to the mount.
    pub fn is_lockable(&self, class: MountClass, row: &MountEntry) -> bool {
        row.plugin.is_none() && self.kind(class, &row.kind).is_some_and(|kind| kind.login.is_some())
    }

    /// Returns all namespaces.
    ///
    /// # Errors
    /// While sealed, or if storage cannot be read.
    pub fn namespaces(&self) -> Result<Arc<Namespaces>, EngineError> {
        self.context.namespaces()
    }

    /// Reports whether a mount's namespace exists. Mounts of a deleted one stay in the table while the history retains them.
    pub(crate) fn has_namespace(&self, mounted: &MountedEngine) -> bool {
        self.namespaces().is_ok_and(|namespaces| namespaces.by_id(&mounted.mount.namespace.id).is_some())
    }

    /// Returns the password policies, which generate passwords for engines.
    pub fn passwords(&self) -> &Arc<PasswordPolicyStore> {
        &self.passwords
    }

    /// Returns the TTL limits of the system.
    pub fn system_ttls(&self) -> SystemTtls {
        self.system
    }

    /// Returns the cached table without a refresh, for lookups that may be outdated.
    pub fn cached_router(&self) -> Arc<Router> {
        self.cache.router.load_full()
    }

    /// Returns the table with every change that was applied before this call.
    ///
    /// # Errors
    /// While sealed, or if the rows cannot be read: requests cannot be routed then.
    pub fn router(&self) -> Result<Arc<Router>, MountTableError> {
        if !self.cache.is_filled.load(Ordering::Acquire) {
            return Err(MountTableError::NotActive);
        }
        if self.cache.is_stale.load(Ordering::Acquire) {
            self.refresh()?;
        }
        let table = self.cache.router.load_full();
        // `clear` resets the flag before it removes the table, so a removed table is never mistaken for one without mounts.
        if self.cache.is_filled.load(Ordering::Acquire) { Ok(table) } else { Err(MountTableError::NotActive) }
    }

    /// Marks the complete table as stale.
    pub fn invalidate_all(&self) {
        self.cache.invalidate_all();
    }

    /// Reports whether an entry that sets `role` requires [`Self::invalidate_all`], which drops the connections of all engines. Each
    /// record of a filtered secondary repeats its role.
    pub fn is_affected_by(&self, role: &ReplicationRole, applied: &AppliedEntry) -> bool {
        let (is_new, namespaces) = (self.pending().role.replace(role.clone()).as_ref() != Some(role), keys::namespaces());
        is_new || applied.rows.iter().any(|row| row.key.path.starts_with(&*namespaces.path))
    }

    /// Opens the engine of `mounted` again on this node, which drops its caches and connections.
    pub fn reopen(&self, mounted: &MountedEngine) {
        self.cache.invalidate(&[&mounted.row_key()]);
    }

    fn pending(&self) -> MutexGuard<'_, PendingInvalidations> {
        self.cache.pending()
    }

    /// Returns the mounts that have left the table since the last call.
    pub(crate) fn take_removed(&self) -> RemovedMounts {
        std::mem::take(&mut self.pending().removed)
    }

    /// Waits for a change of mounts, namespaces or their tombstones. For one task only.
    pub(crate) async fn changed(&self) {
        self.cache.wake.notified().await;
    }

    /// Loads the table when this node becomes active. Creates missing default mounts first.
    ///
    /// # Errors
    /// If rows cannot be read or written.
    pub async fn load(&self) -> Result<(), WriteError> {
        // A table that this node had as a standby may list mounts as removed that a restored snapshot has brought back.
        self.clear();
        if !self.context.store.dr_role().is_secondary() {
            self.write_defaults().await?;
        }
        self.plugins.activate();
        self.load_cache().map_err(|error| match error {
            MountTableError::Sealed(sealed) => WriteError::Sealed(sealed),
            MountTableError::NotActive => WriteError::Sealed(SealedError),
            MountTableError::Barrier(error) => WriteError::Barrier(error),
        })
    }

    /// Loads the table on a standby, if it isn't loaded yet.
    ///
    /// # Errors
    /// While sealed, or if rows cannot be read.
    pub fn open_on_standby(&self) -> Result<(), MountTableError> {
        if self.cache.is_filled.load(Ordering::Acquire) { Ok(()) } else { self.load_cache() }
    }

    fn load_cache(&self) -> Result<(), MountTableError> {
        let replacing = self.replacing.lock();
        // Mark as stale first: a request that finds the flag set also refreshes the table.
        self.invalidate_all();
        self.cache.is_filled.store(true, Ordering::Release);
        drop(replacing);
        self.refresh()
    }

    /// Clears the table when this node is no longer active, or is sealed. Drops the engines with their caches.
    pub fn clear(&self) {
        let _replacing = self.replacing.lock();
        self.cache.is_filled.store(false, Ordering::Release);
        *self.pending() = PendingInvalidations::default();
        self.cache.is_stale.store(false, Ordering::Release);
        self.cache.router.store(Arc::new(Router::default()));
        self.plugins.deactivate();
        self.managed_keys.clear();
    }

    fn refresh(&self) -> Result<(), MountTableError> {
        let _replacing = self.replacing.lock();
        let (all, changed) = {
            let mut pending = self.pending();
            (std::mem::take(&mut pending.all), std::mem::take(&mut pending.keys))
        };
        if !all && changed.is_empty() {
            return Ok(());
        }
        let old = self.cache.router.load_full();
        let mut txn = self.context.begin()?;
        let replaced = if all { self.read_all(&mut txn) } else { self.read_changed(&mut txn, &old, &changed) };
        let table = match replaced {
            Ok(table) => table,
            Err(error) => {
                let mut pending = self.pending();
                pending.all |= all;
                pending.keys.extend(changed);
                return Err(error.into());
            }
        };
        let mut pending = self.pending();
        let is_gone = |mounted: &&Arc<MountedEngine>| table.by_id(mounted.mount.id.as_str()).is_none();
        let touched: Vec<&Arc<MountedEngine>> = match all {
            true => old.all().collect(),
            false => changed.iter().filter_map(MountLocation::of_row).filter_map(|at| old.at(&at.namespace, &at.full_path())).collect(),
        };
        for gone in touched.into_iter().filter(is_gone) {
            tracing::info!(path = gone.mount.path, uuid = %gone.mount.id, "mount was removed");
            pending.removed.insert(gone.mount.id.clone(), (gone.mount.namespace.id.clone(), gone.mount.path.clone()));
        }
        // Store the table before resetting the flag: a request that finds no flag finds the new table. Concurrent changes keep the flag
        // set.
        self.cache.router.store(Arc::new(table));
        self.plugins.reconcile(&self.cache.router.load());
        if !pending.all && pending.keys.is_empty() {
            self.cache.is_stale.store(false, Ordering::Release);
        }
        Ok(())
    }
}

/// Generates the identity of a row: UUID and accessor.
pub(crate) fn identify(row: &mut MountEntry, class: MountClass, entropy: &dyn Entropy) {
    let mut bytes = [0_u8; 16];
    entropy.fill(&mut bytes);
    row.uuid = uuid::Builder::from_random_bytes(bytes).into_uuid().to_string();
    let mut tail = [0_u8; 4];
    entropy.fill(&mut tail);
    let of_class = if class == MountClass::Auth { "auth_" } else { "" };
    row.accessor = format!("{of_class}{}_{}", row.kind, hex::encode(tail));
}

/// Reads all stored keys below `prefix`, page by page.
pub(crate) fn all_paths(txn: &Txn, prefix: &KeyPrefix) -> Result<Vec<RowKey>, BarrierError> {
    let mut paths: Vec<RowKey> = Vec::new();
    loop {
        let after = paths.last().map(|key| key.path.clone());
        let page = txn.stored_paths(prefix, after.as_deref(), PAGE_NAMES_MAX)?;
        let is_last = page.len() < PAGE_NAMES_MAX;
        paths.extend(page.into_iter().map(|path| RowKey::new(prefix.scope, path)));
        if is_last {
            return Ok(paths);
        }
    }
}

/// Returns the path of a mount within its namespace, with `auth/` and the final slash.
pub(crate) fn full_path(class: MountClass, path: &str) -> String {
    match class {
        MountClass::Secret => format!("{path}/"),
        MountClass::Auth => format!("auth/{path}/"),
    }
}

/// Reverses [`full_path`].
pub(crate) fn split_class(path: &str) -> (MountClass, &str) {
    let path = path.trim_matches('/');
    path.strip_prefix("auth/").map_or((MountClass::Secret, path), |path| (MountClass::Auth, path))
}

/// Returns the path that enables and disables a mount, within its namespace.
pub(crate) fn mount_api_path(class: MountClass, path: &str) -> String {
    match class {
        MountClass::Secret => format!("sys/mounts/{path}"),
        MountClass::Auth => format!("sys/auth/{path}"),
    }
}
