//! Cleanup of a mount that was disabled, or that replication has moved or removed: revokes its leases, then deletes its rows.

use super::Maintenance;
use crate::access::MountDirectory as _;
use crate::access::identity::rows::delete_indexed_alias;
use crate::access::lease::OnFailure;
use crate::access::lease::lookup::LeaseRecord;
use crate::base::{identity_keys, keys};
use crate::history::Retention;
use crate::jobs::ProgressCounter;
use crate::mounts::{MountTombstone, RetiredMount, read_rows};
use coffer_barrier::{PORTABLE_ROWS, Txn};
use coffer_sdk::EngineError;
use coffer_types::{KeyPrefix, RowKey, Scope};

impl Maintenance {
    pub(super) async fn clean_up_mount(&self, id: &str, path: &str, progress: &ProgressCounter) -> Result<(), EngineError> {
        // Requests may have issued leases until the mount was disabled.
        if let Some((scope, tombstone)) = self.own_tombstone(id)?
            && self.mounts.may_have_leases(&tombstone)?
        {
            self.mounts.retire(scope, &tombstone, &[]).await?;
        }
        while let Some(retired) = self.begin()?.get_json::<RetiredMount>(&keys::retired_mount(id))? {
            let mut result = Ok(());
            for path in retired.left_paths.keys() {
                result = result.and(self.revoke_left_leases(id, path, progress).await);
            }
            result?;
            self.release(&retired).await?;
        }
        self.until_repaired().await;
        if !path.is_empty() {
            self.revoke_left_leases(id, path, progress).await?;
        }
        match self.own_tombstone(id)? {
            Some((scope, tombstone)) => self.delete_disabled_mount(scope, &tombstone, progress).await,
            None => self.delete_orphaned_rows(id, progress).await,
        }
    }

    /// Returns the tombstone of a mount, if this cluster deletes it.
    fn own_tombstone(&self, id: &str) -> Result<Option<(Scope, MountTombstone)>, EngineError> {
        let mut txn = self.begin()?;
        for scope in self.writable_scopes() {
            if let Some(tombstone) = txn.get_json(&keys::mount_tombstone(scope, id))? {
                return Ok(Some((scope, tombstone)));
            }
        }
        Ok(None)
    }

    /// Leases of another mount at `path` stay valid, and so do those that the mount has issued since it returned there.
    async fn revoke_left_leases(&self, id: &str, path: &str, progress: &ProgressCounter) -> Result<(), EngineError> {
        let has_left = || self.mounts.router().is_ok_and(|router| router.by_id(id).is_none_or(|mounted| mounted.mount.path != path));
        let is_selected = |lease: &LeaseRecord| lease.origin().mount_id == id && (has_left() || self.mounts.is_retired(lease.origin()));
        let spares_secrets = has_left() && self.secrets_survive_move(id)?;
        self.leases.bulk(OnFailure::Continue, progress).spare_secrets(spares_secrets).revoke_selected(path, is_selected).await
    }

    /// Deletes the copies and the row of a retired mount, unless it was retired again.
    async fn release(&self, retired: &RetiredMount) -> Result<(), EngineError> {
        let id = &retired.last.row.uuid;
        let key = keys::retired_mount(id);
        let delete = |txn: &mut Txn, row: &RowKey| {
            if txn.get_json::<RetiredMount>(&key)?.as_ref() == Some(retired) {
                txn.delete(row.clone());
            }
            Ok(())
        };
        let copies = KeyPrefix::new(Scope::Local, format!("{}{id}/", keys::RETIRED_ROWS));
        self.jobs.change_rows(&copies, &ProgressCounter::default(), delete).await?;
        Ok(self.ctx.write(|txn| delete(txn, &key)).await?)
    }

    async fn delete_disabled_mount(&self, scope: Scope, tombstone: &MountTombstone, progress: &ProgressCounter) -> Result<(), EngineError> {
        let MountTombstone { namespace, path, row } = tombstone;
        let key = keys::mount_tombstone(scope, &row.uuid);
        let mut txn = self.begin()?;
        let retention = self.retention(&txn, &key)?;
        if retention == Some(Retention::Data) || !txn.exists(&key)? || self.mounts.router()?.by_id(&row.uuid).is_some() {
            return Ok(());
        }
        drop(txn);
        for scope in self.writable_scopes() {
            self.delete_rows(&KeyPrefix::new(scope, format!("{}/", row.uuid)), progress).await?;
            let aliases = identity_keys::alias_names(scope, namespace, &row.accessor);
            self.jobs.change_rows(&aliases, progress, |txn, index_row| Ok(delete_indexed_alias(txn, index_row)?)).await?;
        }
        self.delete_rows(&KeyPrefix::new(scope, format!("{PORTABLE_ROWS}{}/", row.uuid)), progress).await?;
        if retention.is_none() {
            self.delete_tombstone(&key, &row.uuid).await?;
        }
        tracing::info!(path, uuid = row.uuid, "disabled mount is deleted");
        Ok(())
    }

    async fn delete_orphaned_rows(&self, id: &str, progress: &ProgressCounter) -> Result<(), EngineError> {
        let is_deleted = self.is_deleted(id, &keys::mount_tombstone(Scope::Shared, id))?;
        for scope in self.writable_scopes().into_iter().filter(|scope| is_deleted || *scope == Scope::Shared) {
            let rows = KeyPrefix::new(scope, format!("{id}/"));
            if self.ctx.has_rows(&rows)? && !self.is_mounted_or_retained(id)? {
                self.delete_rows(&rows, progress).await?;
            }
        }
        Ok(())
    }

    /// The router lacks a shared mount that a local one hides, and mounts of unknown types.
    fn is_mounted_or_retained(&self, id: &str) -> Result<bool, EngineError> {
        let mut txn = self.begin()?;
        for scope in [Scope::Shared, Scope::Local] {
            let is_retained = self.retention(&txn, &keys::mount_tombstone(scope, id))? == Some(Retention::Data);
            if is_retained || read_rows(&mut txn, &keys::all_mounts(scope))?.iter().any(|(_, row)| row.uuid == id) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
