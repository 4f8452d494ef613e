//! Writes that disable or move a mount, after its leases were revoked. A request commits them, or the job that has outlived it.

use std::sync::Arc;

use super::{MountEntry, MountTombstone, full_path, split_class};
use crate::access::quota;
use crate::base::{Namespaces, keys};
use coffer_barrier::Txn;
use coffer_sdk::{EngineError, MountClass};
use coffer_types::{Namespace, NamespaceId, RowKey, Scope};

/// A path that has or may get a mount.
pub(crate) struct MountPath<'a> {
    pub namespace: &'a Arc<Namespace>,
    pub class: MountClass,
    /// Without `auth/` and the final slash.
    pub path: &'a str,
}

impl<'a> MountPath<'a> {
    pub fn parse(namespaces: &'a Namespaces, complete: &'a str) -> Self {
        let namespace = namespaces.of_path(complete);
        let (class, path) = split_class(namespace.relative(complete));
        Self { namespace, class, path }
    }

    /// Returns the path within the namespace, with `auth/` and the final slash.
    pub fn full(&self) -> String {
        full_path(self.class, self.path)
    }

    pub fn complete(&self) -> String {
        self.namespace.path.clone() + &self.full()
    }

    fn key(&self, scope: Scope) -> RowKey {
        keys::mount(scope, &self.namespace.id, self.class, self.path)
    }

    pub fn find_row(&self, txn: &mut Txn) -> Result<Option<(Scope, MountEntry)>, EngineError> {
        find_row(txn, &self.namespace.id, self.class, self.path)
    }

    pub fn check_unprotected(&self, row: &MountEntry) -> Result<(), EngineError> {
        if row.config.is_protected() {
            return Err(EngineError::Invalid(format!(
                "{:?} has deletion protection: tune it with deletion_protection=false first",
                self.full()
            )));
        }
        Ok(())
    }

    /// Refuses to continue disabling the mount `id` if it has deletion protection by now.
    pub fn check_still_unprotected(&self, txn: &mut Txn, id: &str) -> Result<(), EngineError> {
        match self.find_row(txn)? {
            Some((_, row)) if row.uuid == id => self.check_unprotected(&row),
            _ => Ok(()),
        }
    }

    /// Replaces the row of the mount by a tombstone.
    pub fn disable(&self, txn: &mut Txn, scope: Scope, row: MountEntry) -> Result<(), EngineError> {
        self.check_unprotected(&row)?;
        change_epoch(txn, scope, &self.namespace.id)?;
        txn.delete(self.key(scope));
        quota::mount_moved(txn, &self.complete(), None)?;
        let tombstone = MountTombstone { namespace: self.namespace.id.clone(), path: self.complete(), row };
        txn.put_json(keys::mount_tombstone(scope, &tombstone.row.uuid), &tombstone);
        Ok(())
    }

    /// Moves the row of the mount to a free path.
    pub fn move_to(&self, txn: &mut Txn, to: &Self, scope: Scope, row: &MountEntry) -> Result<(), EngineError> {
        change_epoch(txn, scope, &self.namespace.id)?;
        change_epoch(txn, scope, &to.namespace.id)?;
        txn.delete(self.key(scope));
        txn.put_json(to.key(scope), row);
        quota::mount_moved(txn, &self.complete(), Some(&to.complete()))?;
        Ok(())
    }
}

/// Returns the row and the scope of the mount at `path`: the local one if there are two.
pub(crate) fn find_row(
    txn: &mut Txn,
    namespace: &NamespaceId,
    class: MountClass,
    path: &str,
) -> Result<Option<(Scope, MountEntry)>, EngineError> {
    for scope in [Scope::Local, Scope::Shared] {
        if let Some(row) = txn.get_json(&keys::mount(scope, namespace, class, path))? {
            return Ok(Some((scope, row)));
        }
    }
    Ok(None)
}

/// Makes this change of a namespace's mount table conflict with every concurrent one.
pub(crate) fn change_epoch(txn: &mut Txn, scope: Scope, namespace: &NamespaceId) -> Result<(), EngineError> {
    for read in [Scope::Shared, Scope::Local] {
        txn.exists(&keys::mount_epoch(read, namespace))?;
    }
    txn.put(keys::mount_epoch(scope, namespace), Vec::new().into());
    Ok(())
}
