//! Cleanup of disabled mounts and deleted namespaces: revokes their leases and deletes their rows, page by page, in the background of the active node.
//!
//! Disabling deletes the row of a mount and writes a tombstone in the same transaction, so that a restart continues the cleanup. Every
//! cluster of a replication set deletes its own rows: the primary deletes shared rows, a secondary the local rows of a shared mount.
//!
//! In a replication set, local rows are deleted only for a tombstone or a [`keys::deletion`], which prove an operator's call.
//!
//! Not here: revocation of leases and tokens (`lease`), which happens before the rows are deleted.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use super::load::read_rows;
use super::{MountTable, MountTombstone, all_paths};
use crate::access::identity::IdentityStore;
use crate::access::lease::LeaseManager;
use crate::access::oidc;
use crate::base::{Namespaces, NodeContext, WriteError, keys};
use coffer_barrier::Txn;
use coffer_sdk::MountClass;
use coffer_state_machine::SyncState;
use coffer_types::{KeyPrefix, MountId, Namespace, NamespaceId, RowKey, Scope};

/// Rows deleted in one entry: few enough that requests don't wait for them.
const PAGE_ROWS: usize = 256;

/// Delay after a failure, and interval without changes.
const PAUSE: Duration = Duration::from_secs(30);

/// Cleanup task of the active node.
pub struct Sweeper {
    context: Arc<NodeContext>,
    mounts: Arc<MountTable>,
    leases: Arc<LeaseManager>,
    identities: Arc<IdentityStore>,
}

impl Sweeper {
    /// Creates the task, which doesn't run yet.
    pub fn new(context: Arc<NodeContext>, mounts: Arc<MountTable>, leases: Arc<LeaseManager>, identities: Arc<IdentityStore>) -> Self {
        Self { context, mounts, leases, identities }
    }

    /// Runs until the task is aborted, which is safe at any point.
    pub async fn run(self) {
        if let Err(error) = self.adopt_orphans() {
            tracing::warn!(%error, "search for orphaned rows failed");
        }
        let mut namespaces = None;
        loop {
            // During a comparison, the rows of mounts and namespaces may be missing for a moment.
            if self.context.store.role().sync() == Some(SyncState::Repairing) {
                let _ = tokio::time::timeout(PAUSE, self.mounts.cache.wake.notified()).await;
                continue;
            }
            // Apply replicated removals without waiting for the next request.
            let swept = match self.mounts.router() {
                Ok(table) if MountTable::lacks_defaults(&table) => match self.mounts.write_defaults().await {
                    Ok(()) => self.sweep_all().await,
                    Err(error) => Err(error),
                },
                Ok(_) => self.sweep_all().await,
                Err(error) => {
                    tracing::warn!(%error, "refresh of the mount table failed");
                    Ok(())
                }
            };
            let swept = match swept {
                Ok(()) => self.sweep_namespaces(&mut namespaces).await,
                failed => failed,
            };
            if let Err(error) = swept {
                tracing::warn!(%error, "cleanup of a disabled mount or a deleted namespace failed and is retried");
                tokio::time::sleep(PAUSE).await;
                continue;
            }
            let _ = tokio::time::timeout(PAUSE, self.mounts.cache.wake.notified()).await;
        }
    }

    /// Cleans up all disabled mounts.
    ///
    /// # Errors
    /// See [`WriteError`].
    pub async fn sweep_all(&self) -> Result<(), WriteError> {
        for scope in [Scope::Shared, Scope::Local] {
            let doomed = {
                let mut txn = self.context.begin()?;
                let mut doomed = Vec::new();
                for key in all_paths(&txn, &keys::mount_tombstones(scope))? {
                    if let Some(row) = txn.get_json::<MountTombstone>(&key)? {
                        doomed.push((key, row));
                    }
                }
                doomed
            };
            for (key, row) in doomed {
                self.sweep(&MountId::new(&row.row.uuid), Some(&row.path), true).await?;
                self.identities.delete_mount_aliases(&row.namespace, &row.row.accessor).await?;
                if self.context.store.capabilities().may_write(scope) {
                    self.context
                        .write(|txn| {
                            txn.delete(key.clone());
                            if scope == Scope::Shared {
                                record_deletion(txn, &row.row.uuid);
                            }
                            Ok(())
                        })
                        .await?;
                    tracing::info!(path = row.path, uuid = row.row.uuid, "disabled mount is deleted");
                }
            }
        }
        let removed = std::mem::take(&mut self.mounts.pending().removed);
        for (id, path) in removed {
            if self.mounts.router().is_ok_and(|table| table.by_id(id.as_str()).is_some()) {
                continue;
            }
            let is_deleted = self.is_deleted(id.as_str(), &keys::mount_tombstone(Scope::Shared, id.as_str()))?;
            self.sweep(&id, path.as_deref(), is_deleted).await?;
        }
        Ok(())
    }

    /// Reports whether the local rows of the missing mount or namespace `id` may be deleted.
    fn is_deleted(&self, id: &str, tombstone: &RowKey) -> Result<bool, WriteError> {
        let mut txn = self.context.begin()?;
        Ok(txn.reader().role().set().is_none() || txn.exists(tombstone)? || txn.exists(&keys::deletion(id))?)
    }

    async fn sweep(&self, id: &MountId, path: Option<&str>, is_deleted: bool) -> Result<(), WriteError> {
        if let Some(path) = path {
            self.leases.revoke_of_mount(id, path).await?;
        }
        for scope in [Scope::Shared, Scope::Local].into_iter().filter(|scope| is_deleted || *scope == Scope::Shared) {
            while self.context.store.capabilities().may_write(scope) && self.delete_page(&KeyPrefix::new(scope, format!("{id}/"))).await? {}
        }
        Ok(())
    }

    /// Cleans up all deleted namespaces. `known` is the table of namespaces at the last call, if there was one.
    ///
    /// # Errors
    /// See [`WriteError`].
    pub async fn sweep_namespaces(&self, known: &mut Option<Arc<Namespaces>>) -> Result<(), WriteError> {
        let present = self.context.namespaces()?;
        // Local mounts that were opened while their namespace was missing lack its path.
        let lacks_path =
            |namespace: &Namespace| namespace.path.is_empty() && !namespace.id.is_root() && present.by_id(&namespace.id).is_some();
        let has_changed = !known.as_ref().is_some_and(|known| Arc::ptr_eq(known, &present));
        if has_changed && self.mounts.cached_router().all().any(|mounted| lacks_path(&mounted.mount.namespace)) {
            self.mounts.invalidate_all();
        }
        let mut txn = self.context.begin()?;
        let before: Vec<Namespace> = match known {
            Some(known) => known.below("").map(|entry| Namespace::clone(&entry.namespace)).collect(),
            None => namespaces_with_local_rows(&txn)?,
        };
        let mut gone: BTreeMap<NamespaceId, String> = before
            .into_iter()
            .filter(|namespace| present.by_id(&namespace.id).is_none())
            .map(|namespace| (namespace.id, namespace.path))
            .collect();
        // A tombstone stays until the primary has finished. A secondary, which may finish earlier or later, doesn't rely on it.
        let is_primary = self.context.store.capabilities().may_write(Scope::Shared);
        for key in all_paths(&txn, &keys::namespace_tombstones())? {
            let id = NamespaceId::new(&key.path[keys::namespace_tombstones().path.len()..]);
            if is_primary || gone.contains_key(&id) {
                gone.insert(id, txn.get_json(&key)?.unwrap_or_default());
            }
        }
        // A namespace whose cleanup fails must not delay the others.
        let mut result = Ok(());
        for (id, path) in gone {
            result = result.and(self.sweep_namespace(&Namespace { id, path }).await);
        }
        result?;
        *known = Some(present);
        Ok(())
    }

    async fn sweep_namespace(&self, namespace: &Namespace) -> Result<(), WriteError> {
        // Its mounts are still open, so that their engines revoke what they have issued.
        self.leases.revoke_of_namespace(namespace).await?;
        if !self.is_deleted(namespace.id.as_str(), &keys::namespace_tombstone(&namespace.id))? {
            tracing::warn!(path = namespace.path, id = %namespace.id, "a namespace is no longer replicated here, keeping its local data");
            return Ok(());
        }
        if self.context.store.capabilities().may_write(Scope::Shared) {
            oidc::delete_keys(&self.context, &namespace.id).await?;
        }
        for scope in [Scope::Shared, Scope::Local].into_iter().filter(|scope| self.context.store.capabilities().may_write(*scope)) {
            self.bury_mounts(scope, namespace).await?;
            while self.delete_page(&keys::of_namespace(scope, &namespace.id)).await? {}
        }
        self.sweep_all().await?;
        if self.context.store.capabilities().may_write(Scope::Shared) {
            let forget = self.context.write(|txn| {
                txn.delete(keys::namespace_tombstone(&namespace.id));
                record_deletion(txn, namespace.id.as_str());
                Ok(())
            });
            forget.await?;
        }
        tracing::info!(path = namespace.path, id = %namespace.id, "deleted namespace is cleaned up");
        Ok(())
    }

    /// Writes a tombstone for each mount of a deleted namespace.
    async fn bury_mounts(&self, scope: Scope, namespace: &Namespace) -> Result<(), WriteError> {
        for class in [MountClass::Secret, MountClass::Auth] {
            for (location, row) in read_rows(&mut self.context.begin()?, &keys::mounts(scope, &namespace.id, class))? {
                let path = [namespace.path.as_str(), &location.full_path()].concat();
                let bury = self.context.write(|txn| {
                    txn.delete(location.row(scope));
                    let tombstone = MountTombstone { namespace: namespace.id.clone(), path: path.clone(), row: row.clone() };
                    txn.put_json(keys::mount_tombstone(scope, &row.uuid), &tombstone);
                    Ok(())
                });
                bury.await?;
            }
        }
        Ok(())
    }

    /// Deletes a page of rows. Returns `false` if there are none.
    async fn delete_page(&self, under: &KeyPrefix) -> Result<bool, WriteError> {
        self.context
            .write(|txn| {
                let page = txn.stored_paths(under, None, PAGE_ROWS)?;
                for path in &page {
                    txn.delete(RowKey::new(under.scope, path.clone()));
                }
                Ok(!page.is_empty())
            })
            .await
    }

    /// Finds rows without a mount: the primary deleted the mount while this cluster had no active node, or a request wrote them after it
    /// was routed to the mount and before it was committed.
    fn adopt_orphans(&self) -> Result<(), WriteError> {
        let txn = self.context.begin()?;
        let mut known: HashSet<String> = ["sys".to_owned(), keys::CUBBYHOLE_ID.to_owned()].into();
        for scope in [Scope::Shared, Scope::Local] {
            let mounts = read_rows(&mut self.context.begin()?, &keys::all_mounts(scope))?;
            known.extend(mounts.into_iter().map(|(_, row)| row.uuid));
        }
        // A new secondary may receive rows before the row of their mount.
        let scopes = [Scope::Shared, Scope::Local].into_iter().filter(|scope| self.context.store.capabilities().may_write(*scope));
        for scope in scopes {
            for folder in txn.children(&KeyPrefix::new(scope, ""), None, usize::MAX)? {
                let id = folder.trim_end_matches('/');
                if !known.contains(id) {
                    self.mounts.pending().removed.insert(MountId::new(id), None);
                }
            }
        }
        Ok(())
    }
}

/// Replaces a tombstone for secondaries, which may never see that.
fn record_deletion(txn: &mut Txn, id: &str) {
    if txn.reader().role().is_primary() {
        txn.put_json(keys::deletion(id), &true);
    }
}

/// Returns the namespaces in which this cluster has rows of its own, without their paths.
fn namespaces_with_local_rows(txn: &Txn) -> Result<Vec<Namespace>, WriteError> {
    let mut folders = txn.children(&keys::in_namespaces(Scope::Local), None, usize::MAX)?;
    folders.extend(txn.children(&keys::mounts_in_namespaces(Scope::Local), None, usize::MAX)?);
    Ok(folders.iter().map(|folder| Namespace { id: NamespaceId::new(folder.trim_end_matches('/')), path: String::new() }).collect())
}

#[cfg(test)]
mod tests {
    use super::super::{MountEntry, SystemTtls, default_row};
    use super::*;
    use crate::access::token::testing::TokenFixture;
    use coffer_barrier::Txn;
    use coffer_sdk::{Grant, Mount, MountClass};
    use coffer_types::{Secret, Ttl};

    /// Reports whether a login of the mount `of` at `auth/up/` stays valid after the cleanup of the disabled mount `old`. The mount `new` has
    /// the same path.
    async fn login_outlives_the_sweep(of: &str) -> bool {
        let world = TokenFixture::new().await;
        let mount = Mount { id: MountId::new(of), ..world.mount("auth/up/") };
        let login = |txn: &mut Txn| world.tokens.login(txn, &mount, "auth/up/login/a", Grant::default(), "", world.now());
        let token = world.write(login).await.unwrap().token;
        let row = |uuid: &str| MountEntry { uuid: uuid.to_owned(), ..default_row("userpass") };
        let disable = |txn: &mut Txn| {
            let (namespace, path) = (NamespaceId::ROOT, mount.path.clone());
            txn.put_json(keys::mount_tombstone(Scope::Shared, "old"), &MountTombstone { namespace, path, row: row("old") });
            txn.put_json(keys::mount(Scope::Shared, &NamespaceId::ROOT, MountClass::Auth, "up"), &row("new"));
            Ok(())
        };
        world.write(disable).await.unwrap();
        let system = SystemTtls { default: mount.default_ttl, max: mount.max_ttl };
        let mounts =
            Arc::new(MountTable::new(world.node.context.clone(), coffer_auth::ALL, system, None, coffer_plugin::HostConfig::default()));
        mounts.load().await.unwrap();
        Sweeper::new(world.node.context.clone(), mounts, world.leases.clone(), world.identities.clone()).sweep_all().await.unwrap();
        world.find(&token).is_some()
    }

    #[tokio::test]
    async fn a_login_concurrent_with_disabling_its_mount_is_revoked() {
        assert!(!login_outlives_the_sweep("old").await);
    }

    /// Written by requests that had been routed before their mount was disabled or their namespace deleted.
    #[tokio::test]
    async fn orphaned_rows_are_deleted_when_a_node_becomes_active() {
        let world = TokenFixture::new().await;
        let of_namespace = keys::of_namespace(Scope::Local, &NamespaceId::new("gone")).path;
        let rows = [RowKey::shared("gone/a"), RowKey::local("gone/b"), RowKey::local(format!("{of_namespace}a")), RowKey::shared("old/a")];
        let write = |txn: &mut Txn| {
            txn.put_json(
                keys::mount(Scope::Shared, &NamespaceId::ROOT, MountClass::Secret, "old"),
                &MountEntry { uuid: "old".to_owned(), ..default_row("kv") },
            );
            rows.iter().for_each(|row| txn.put(row.clone(), Secret::new(vec![1])));
            Ok(())
        };
        world.write(write).await.unwrap();
        let system = SystemTtls { default: Ttl(3600), max: Ttl(3600) };
        let mounts =
            Arc::new(MountTable::new(world.node.context.clone(), coffer_engines::ALL, system, None, coffer_plugin::HostConfig::default()));
        let sweeper = Sweeper::new(world.node.context.clone(), mounts, world.leases.clone(), world.identities.clone());
        sweeper.adopt_orphans().unwrap();
        sweeper.sweep_all().await.unwrap();
        sweeper.sweep_namespaces(&mut None).await.unwrap();
        assert_eq!(rows.map(|row| world.node.store.get(&row).unwrap().is_some()), [false, false, false, true]);
    }

    #[tokio::test]
    async fn cleanup_keeps_logins_of_a_new_mount_at_the_same_path() {
        assert!(login_outlives_the_sweep("new").await);
    }
}
