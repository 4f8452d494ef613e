//! The side of this cluster: the secrets to send, and the permission to send them.

use std::sync::Arc;

use tokio::sync::Semaphore;

use super::index::AssociationIndex;
use super::rows::{Config, Destination, MountState, SecretId};
use crate::base::{NamespaceRow, NodeContext, WriteError, keys};
use crate::mounts::{MountTable, MountedEngine};
use coffer_barrier::Txn;
use coffer_rules::Action;
use coffer_sdk::{CurrentSecret, EngineError, SECRET_ROWS};
use coffer_types::{KeyPrefix, RowKey, Scope};

/// Reports whether a mount is a shared KV of version 2.
pub fn is_syncable(mounted: &MountedEngine) -> bool {
    let is_kv = mounted.plugin.is_none() && mounted.engine().is_some_and(|(kind, _)| kind.name == "kv");
    is_kv && mounted.mount.scope == Scope::Shared && mounted.mount.options.get("version").is_some_and(|version| version == "2")
}

/// The state that the workers of all destinations share.
pub(super) struct Source {
    pub ctx: Arc<NodeContext>,
    pub mounts: Arc<MountTable>,
    pub index: Arc<AssociationIndex>,
    pub transfer_slots: Semaphore,
}

impl Source {
    pub fn begin(&self) -> Result<Txn, EngineError> {
        Ok(self.ctx.begin().map_err(WriteError::from)?)
    }

    /// Reports whether the role of this cluster makes it the sender.
    pub fn is_responsible(&self) -> bool {
        !self.ctx.permits(Action::SyncSecrets, Scope::Shared).is_err_and(|refusal| refusal.is_of_role())
    }

    /// Reports whether a replaced primary may still send.
    pub fn has_rival(&self) -> bool {
        self.ctx.sites().is_ok_and(|sites| sites.has_unfenced_primary())
    }

    /// Checks that this node may call destinations now.
    pub fn permit(&self) -> Result<(), EngineError> {
        self.ctx.permits(Action::SyncSecrets, Scope::Shared).map_err(|refusal| EngineError::Unavailable(refusal.to_string()))?;
        match Config::read(&mut self.begin()?)?.disabled {
            true => Err(EngineError::Unavailable("secrets sync is disabled in sys/sync/config".to_owned())),
            false => Ok(()),
        }
    }

    /// Returns a mount, if clients can read it in the namespace of `destination`.
    pub fn mounted(&self, destination: &Destination, mount_id: &str) -> Result<Option<Arc<MountedEngine>>, EngineError> {
        let has_namespace = self.ctx.namespaces()?.by_id(&destination.namespace_id).is_some();
        let mounted = self.mounts.router()?.by_id(mount_id).cloned();
        Ok(mounted.filter(|mounted| has_namespace && mounted.mount.namespace.id == destination.namespace_id && is_syncable(mounted)))
    }

    pub fn mount_state(&self, destination: &Destination, mount_id: &str) -> Result<MountState, EngineError> {
        if self.mounted(destination, mount_id)?.is_some() {
            return Ok(MountState::Enabled);
        }
        let is_retained = self.mounts.router()?.by_id(mount_id).is_some()
            || self.begin()?.exists(&keys::mount_tombstone(Scope::Shared, mount_id))?
            || self.ctx.has_rows(&KeyPrefix::new(Scope::Shared, format!("{mount_id}/")))?;
        Ok(if is_retained { MountState::Disabled } else { MountState::Gone })
    }

    /// Reports whether the namespace of `destination` is deleted, and no undo can bring it back.
    pub fn is_orphaned(&self, destination: &Destination) -> Result<bool, EngineError> {
        let (id, mut txn) = (&destination.namespace_id, self.begin()?);
        let row = keys::namespace(destination.namespace_path.trim_end_matches('/'));
        let exists = id.is_root() || txn.get_json::<NamespaceRow>(&row)?.is_some_and(|row| row.id == *id);
        Ok(!exists && !txn.exists(&keys::namespace_tombstone(id))?)
    }

    /// Returns what a client would read.
    pub fn read(&self, destination: &Destination, secret: &SecretId) -> Result<Option<CurrentSecret>, EngineError> {
        let Some(mounted) = self.mounted(destination, secret.mount_id())? else { return Ok(None) };
        let Some((kind, backend)) = mounted.engine() else { return Ok(None) };
        backend.engine().current_secret(
            secret.path(),
            self.ctx.now(),
            &mut self.begin()?.storage(&mounted.mount.id, Scope::Shared, kind.local),
        )
    }

    /// Returns the next secrets of a folder that have one kind of [`SECRET_ROWS`]. They include deleted ones.
    pub fn page(&self, rows: &str, folder: &SecretId, after: Option<&SecretId>, limit: usize) -> Result<Vec<SecretId>, EngineError> {
        let (start, after) = ([folder.mount_id(), "/", rows].concat(), after.map(|secret| row_path(rows, secret)));
        let paths = self.begin()?.stored_paths(&KeyPrefix::new(Scope::Shared, row_path(rows, folder)), after.as_deref(), limit)?;
        Ok(paths.iter().map(|path| SecretId::new(folder.mount_id(), &path[start.len()..])).collect())
    }

    /// Reports whether [`Self::page`] returns `secret`.
    pub fn is_stored(&self, secret: &SecretId) -> Result<bool, EngineError> {
        let mut txn = self.begin()?;
        for rows in SECRET_ROWS {
            if txn.exists(&RowKey::shared(row_path(rows, secret)))? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

fn row_path(rows: &str, secret: &SecretId) -> String {
    [secret.mount_id(), "/", rows, secret.path()].concat()
}
