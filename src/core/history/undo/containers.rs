//! Checks the mount and the namespace of an object before its undo.

use super::UndoRun;
use crate::base::history_keys::Stamp;
use crate::base::keys;
use crate::history::catalog::{Handler, Object};
use crate::mounts::{MountEntry, MountTombstone, split_class};
use coffer_barrier::Txn;
use coffer_sdk::EngineError;
use coffer_sdk::undo::if_retained;
use coffer_types::RowKey;

impl UndoRun<'_> {
    /// Reports whether the object is, or is in, a mount or namespace that the selected changes have both created and removed.
    pub(super) fn is_transient(&mut self, object: &Object, row: &RowKey) -> Result<bool, EngineError> {
        let mut tombstones = Vec::from_iter(object.is_tombstone().then(|| row.clone()));
        if let Handler::Engine(.., mounted) = &object.handler
            && object.is_in_disabled_mount
        {
            tombstones.push(keys::mount_tombstone(mounted.mount.scope, mounted.mount.id.as_str()));
        }
        if self.catalog.is_in_deleted_namespace(object) {
            tombstones.push(keys::namespace_tombstone(&object.namespace.id));
        }
        for tombstone in tombstones {
            let Some(deleted) = self.catalog.reader.stamps(&tombstone, Stamp(0))?.pop() else { continue };
            if let Some(row) = self.removed_row(object, &tombstone)?
                && self.timelines.is_creation_selected(&row, deleted)?
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the row that the mount or namespace of `tombstone` had.
    fn removed_row(&self, object: &Object, tombstone: &RowKey) -> Result<Option<RowKey>, EngineError> {
        let reader = &self.catalog.reader;
        if keys::namespace_tombstones().contains(tombstone) {
            return Ok(reader.get_json::<String>(tombstone)?.map(|path| keys::namespace(path.trim_end_matches('/'))));
        }
        Ok(reader.get_json::<MountTombstone>(tombstone)?.map(|disabled| {
            let (class, path) = split_class(object.namespace.relative(&disabled.path));
            keys::mount(tombstone.scope, &disabled.namespace, class, path)
        }))
    }

    /// Reports whether another mount had the path of the object's mount before the selected changes. Applications read that path.
    pub(super) fn is_in_replacement(&self, object: &Object, txn: &Txn) -> Result<bool, EngineError> {
        let Handler::Engine(.., mounted) = &object.handler else { return Ok(false) };
        let mount = &mounted.mount;
        let (class, path) = split_class(mount.local_path());
        let row = keys::mount(mount.scope, &mount.namespace.id, class, path);
        let initial = if_retained(self.begin_initial(txn, &row)?.get_json::<MountEntry>(&row))?;
        Ok(initial.is_some_and(|initial| initial.uuid != mounted.row.uuid))
    }
}
