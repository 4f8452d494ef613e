//! The core's side of a plugin's mount: its rows, and facts about the cluster.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use arc_swap::ArcSwap;
use async_trait::async_trait;

use super::catalog;
use crate::access::identity::resolve;
use crate::base::cluster_identity::ClusterIdentity;
use crate::base::row_locks::RowLockGuard;
use crate::base::{Combining, Commit, NodeContext, WriteError, keys};
use crate::mounts::{CachedTable, MountEntry};
use coffer_barrier::{Storage, Txn};
use coffer_plugin::wire::pb;
use coffer_plugin::{Epoch, MountServices, MountSetup, READ_ONLY};
use coffer_rules::Action;
use coffer_sdk::{EngineError, Mount, MountClass, Page};
use coffer_types::limits::CONFLICT_RETRIES_MAX;
use coffer_types::{KeyPrefix, MountId, NamespaceId, RowKey, Scope, Secret, Term};

// Bits of Vault's `ReplicationState`.
const PERFORMANCE_PRIMARY: i64 = 32;
const PERFORMANCE_SECONDARY: i64 = 64;
const PERFORMANCE_DISABLED: i64 = 4096;
const DR_PRIMARY: i64 = 256;
const DR_DISABLED: i64 = 8192;

const LOCALIZED_ROWS_MAX: usize = 256;

pub(super) struct Settings {
    pub class: MountClass,
    pub mount: Mount,
    pub key: RowKey,
    pub row: MountEntry,
}

pub(super) struct CoreServices {
    context: Arc<NodeContext>,
    table: Weak<CachedTable>,
    id: MountId,
    pub settings: ArcSwap<Settings>,
    pub reloads: AtomicU64,
    writes: [AtomicU64; 2],
}

impl CoreServices {
    pub fn new(context: Arc<NodeContext>, table: Weak<CachedTable>, settings: Arc<Settings>) -> Self {
        let id = settings.mount.id.clone();
        Self { context, table, id, settings: ArcSwap::new(settings), reloads: AtomicU64::new(0), writes: Default::default() }
    }

    pub fn write_count(&self, scope: Scope) -> &AtomicU64 {
        &self.writes[usize::from(scope == Scope::Local)]
    }

    fn begin(&self) -> Result<Txn, WriteError> {
        Ok(self.context.begin()?)
    }

    fn is_mounted(&self, txn: &mut Txn) -> Result<bool, EngineError> {
        let row: Option<MountEntry> = txn.get_json(&self.settings.load().key)?;
        Ok(row.is_some_and(|row| row.uuid == self.id.as_str()))
    }

    fn is_disabled(&self, txn: &mut Txn) -> Result<bool, EngineError> {
        let id = self.id.as_str();
        Ok(txn.exists(&keys::mount_tombstone(Scope::Shared, id))? || txn.exists(&keys::deletion(id))?)
    }

    /// Reports whether the plugin runs only to revoke its leases.
    fn is_retired(&self, txn: &mut Txn) -> Result<bool, EngineError> {
        Ok(txn.exists(&keys::retired_mount(self.id.as_str()))? && !self.is_mounted(txn)?)
    }

    fn storage<'t>(&'t self, txn: &'t mut Txn, scope: Scope) -> Result<Storage<'t>, EngineError> {
        let copies = self.is_retired(txn)?.then_some(keys::RETIRED_ROWS);
        Ok(txn.storage(&self.id, scope, &[]).with_local_copies(copies))
    }

    /// Reports whether the mount is retired, and not just moved.
    fn is_removed(&self) -> bool {
        let Some(router) = self.table.upgrade().map(|table| table.router.load_full()) else { return false };
        router.by_id(self.id.as_str()).is_none() && router.revoker(self.id.as_str()).is_some()
    }

    async fn commit(&self, term: Term, scope: Scope, key: &str, value: Option<Secret<Vec<u8>>>) -> Result<(), EngineError> {
        let is_read_only = || scope == Scope::Shared && self.context.store.role().is_secondary();
        let mut row_lock = RowLockGuard::default();
        for _ in 0..CONFLICT_RETRIES_MAX {
            let mut txn = self.begin()?;
            // The primary can't run a revocation for a mount that it has disabled, so the write goes to the copy.
            if is_read_only() && !self.is_disabled(&mut txn)? {
                return Err(EngineError::Unavailable(READ_ONLY.to_owned()));
            }
            let may_write = self.is_mounted(&mut txn)? || self.is_removed() && self.is_retired(&mut txn)?;
            if !may_write {
                return Err(EngineError::Unavailable("the mount was disabled or moved".to_owned()));
            }
            match value.clone() {
                Some(value) => self.storage(&mut txn, scope)?.put(key, value),
                None => self.storage(&mut txn, scope)?.delete(key),
            }
            match self.context.commit_in(Some(term), &Combining::Never, txn, self.context.now(), &mut row_lock).await {
                Ok(Commit::Done(_)) => {
                    self.write_count(scope).fetch_add(1, Ordering::Release);
                    return Ok(());
                }
                Ok(Commit::Retry(_)) => {}
                Err(WriteError::Refused(_)) if is_read_only() => {}
                Err(error) => return Err(error.into()),
            }
        }
        Err(WriteError::Conflict.into())
    }
}

#[async_trait]
impl MountServices for CoreServices {
    fn mount(&self) -> Mount {
        self.settings.load().mount.clone()
    }

    fn is_caching_disabled(&self) -> bool {
        self.settings.load().row.config.force_no_cache
    }

    fn epoch(&self) -> Option<Epoch> {
        let view = self.context.store.reader();
        let (term, role) = (self.context.raft.leading_term().filter(|_| view.capabilities().serves_clients)?, view.role());
        let performance = match role.set() {
            None => PERFORMANCE_DISABLED,
            // A replaced primary must leave rotations to its successor, as a secondary does.
            Some(_) if role.is_secondary() || role.fenced_by().is_some() => PERFORMANCE_SECONDARY,
            Some(_) => PERFORMANCE_PRIMARY,
        };
        let replication_state = performance | if view.dr_role().is_primary() { DR_PRIMARY } else { DR_DISABLED };
        Some(Epoch { term, replication_state, is_held: self.context.is_held().ok()?, reloads: self.reloads.load(Ordering::Acquire) })
    }

    async fn setup(&self) -> Result<MountSetup, EngineError> {
        self.context.permit_external_change(Scope::Local).await?;
        let Settings { class, row, .. } = &**self.settings.load();
        let plugin = row.plugin.clone().unwrap_or_default();
        let entry = catalog::resolve(&mut self.begin()?, (*class).into(), &row.kind, &plugin.version)?;
        Ok(MountSetup { entry, backend_uuid: plugin.backend_uuid })
    }

    async fn may_run_periodic(&self) -> bool {
        // The history retains the mounts of a deleted namespace.
        let has_namespace = self.context.namespaces().is_ok_and(|namespaces| namespaces.by_id(&self.mount().namespace.id).is_some());
        if self.is_removed() || !has_namespace {
            return false;
        }
        let scope = self.mount().scope;
        self.context.permits(Action::RunPluginPeriodic, scope).is_ok() && self.context.raft.read_barrier().await.is_ok()
    }

    fn get(&self, scope: Scope, key: &str) -> Result<Option<Secret<Vec<u8>>>, EngineError> {
        Ok(self.storage(&mut self.begin()?, scope)?.get(key)?)
    }

    fn list(&self, scope: Scope, prefix: &str, page: &Page) -> Result<Vec<String>, EngineError> {
        Ok(self.storage(&mut self.begin()?, scope)?.list(prefix, page)?)
    }

    /// Waits for secondaries at the mount's durability: the plugin may change an external system next.
    async fn write(&self, term: Term, scope: Scope, key: &str, value: Option<Secret<Vec<u8>>>) -> Result<(), EngineError> {
        let commit = Box::pin(self.commit(term, scope, key, value));
        match self.context.gate() {
            Some(gate) => gate.write_confirmed(&self.id, commit).await,
            None => commit.await,
        }
    }

    async fn localize(&self, prefix: &str) -> Result<(), EngineError> {
        let prefix = KeyPrefix::new(Scope::Shared, format!("{}/{prefix}", self.id));
        let move_page = |txn: &mut Txn| {
            for path in txn.stored_paths(&prefix, None, LOCALIZED_ROWS_MAX)? {
                if txn.is_half_full() {
                    break;
                }
                let shared = RowKey::shared(path.clone());
                if let Some(value) = txn.get(&shared)? {
                    txn.put(RowKey::local(path), value);
                    txn.delete(shared);
                }
            }
            Ok(!txn.is_read_only())
        };
        while self.context.store.capabilities().shared_writes && self.context.write(move_page).await? {}
        Ok(())
    }

    fn entity(&self, id: &str) -> Result<Option<(pb::Entity, Vec<pb::Group>)>, EngineError> {
        let namespace = self.mount().namespace;
        let is_visible = |id: &str| NamespaceId::in_suffix(id) == namespace.id;
        let Some(resolved) = resolve(&mut self.begin()?, id)?.filter(|resolved| is_visible(&resolved.entity.id)) else { return Ok(None) };
        let router = self.table.upgrade().map(|table| table.router.load_full()).unwrap_or_default();
        let entity = Arc::unwrap_or_clone(resolved.entity);
        let aliases = entity.aliases.into_iter().map(|alias| pb::Alias {
            mount_type: router.by_accessor(&alias.mount_accessor).map(|mounted| mounted.row.kind.clone()).unwrap_or_default(),
            mount_accessor: alias.mount_accessor,
            name: alias.name,
            metadata: alias.metadata,
            id: alias.id,
            custom_metadata: alias.custom_metadata,
        });
        let groups = entity.groups.into_iter().filter(|group| is_visible(&group.id));
        let groups = groups.map(|group| pb::Group { id: group.id, name: group.name, metadata: group.metadata }).collect();
        let (aliases, disabled, namespace_id) = (aliases.collect(), resolved.is_disabled, namespace.id.to_string());
        Ok(Some((pb::Entity { id: entity.id, name: entity.name, aliases, metadata: entity.metadata, disabled, namespace_id }, groups)))
    }

    fn cluster(&self) -> pb::ClusterReply {
        ClusterIdentity::of(&self.context).map(|ClusterIdentity { id, name }| pb::ClusterReply { name, id }).unwrap_or_default()
    }
}
