//! Rejects handed-over rows that would destroy a mount or a namespace, or that belong to none. `force` overrides none of these checks.

use super::names::{api_path, identity_index};
use crate::base::{NamespaceRow, Namespaces, keys};
use crate::mounts::{MountEntry, Router, full_path};
use coffer_barrier::{BarrierError, Txn};
use coffer_types::{RowKey, Scope};

const NO_MOUNT: &str = "the mount does not exist on the primary: hand over its path below sys/mounts/ or sys/auth/ first";
const NO_NAMESPACE: &str = "the namespace does not exist on the primary: hand over its path below sys/namespaces/ first";
const REMOVAL: &str = "a hand-over removes no mount or namespace: disable, move or delete it on the primary, then discard this path";
const OCCUPIED: &str = "the primary has another mount or namespace at this path: move or remove that one first";
const ELSEWHERE: &str = "the primary has this mount at another path: move it with sys/remount, then discard this path";
const BEING_DELETED: &str = "the primary is deleting it, or retains it for an undo";
const NAME_TAKEN: &str =
    "another entity or group has this name or alias on the primary: merge what is needed into that one, then discard this path";

/// Reports whether a path was rejected because its mount or namespace is missing.
pub(super) fn lacks_container(reason: &str) -> bool {
    [NO_MOUNT, NO_NAMESPACE].contains(&reason)
}

/// A row with the values of both clusters.
pub(super) struct HandedRow<'r> {
    pub key: &'r RowKey,
    pub ours: Option<&'r [u8]>,
    pub theirs: Option<&'r [u8]>,
}

impl HandedRow<'_> {
    /// Of the row of a mount or a namespace: its id in `value`.
    fn id_in(&self, value: Option<&[u8]>) -> Option<String> {
        if keys::namespaces().contains(self.key) {
            return serde_json::from_slice::<NamespaceRow>(value?).ok().map(|row| row.id.to_string());
        }
        keys::split_mount(&self.key.path)?;
        serde_json::from_slice::<MountEntry>(value?).ok().map(|entry| entry.uuid)
    }

    /// Of a mount or a namespace that this cluster lacks: whether an operator has deleted it. `None` for other rows.
    pub fn was_deleted(&self, txn: &mut Txn) -> Result<Option<bool>, BarrierError> {
        if self.ours.is_some() {
            return Ok(None);
        }
        self.id_in(self.theirs).map(|id| txn.exists(&keys::deletion(&id))).transpose()
    }

    /// Returns the reason why the row is rejected, if there is one. `is_contested`: whether this cluster's value may still be in use.
    pub fn rejection(
        &self,
        txn: &mut Txn,
        mounts: &Router,
        namespaces: &Namespaces,
        is_contested: bool,
    ) -> Result<Option<&'static str>, BarrierError> {
        let path = &self.key.path;
        let mount = keys::split_mount(&self.key.path);
        let namespace = mount.clone().map(|(namespace, ..)| namespace).or(keys::split_namespace(path).map(|(namespace, _)| namespace));
        if namespace.is_some_and(|namespace| !namespace.is_root() && namespaces.by_id(&namespace).is_none()) {
            return Ok(Some(NO_NAMESPACE));
        }
        if api_path(path, mounts).is_none() {
            return Ok(Some(NO_MOUNT));
        }
        if identity_index(path).is_some() {
            return Ok((is_contested && self.ours.is_some() && self.ours != self.theirs).then_some(NAME_TAKEN));
        }
        let id = match (self.id_in(self.ours), self.id_in(self.theirs)) {
            (Some(_), None) => return Ok(Some(REMOVAL)),
            (Some(ours), Some(theirs)) => return Ok((ours != theirs).then_some(OCCUPIED)),
            (None, None) => return Ok(None),
            (None, Some(id)) => id,
        };
        let tombstones = [keys::mount_tombstone(Scope::Shared, &id), keys::namespace_tombstone(&coffer_types::NamespaceId::new(&id))];
        if txn.exists(&tombstones[0])? || txn.exists(&tombstones[1])? {
            return Ok(Some(BEING_DELETED));
        }
        let Some((namespace, class, path)) = mount else {
            let parent = path[keys::namespaces().path.len()..].rsplit_once('/').map(|(parent, _)| keys::namespace(parent));
            return Ok(parent.map(|parent| txn.exists(&parent)).transpose()?.is_some_and(|exists| !exists).then_some(NO_NAMESPACE));
        };
        let path = full_path(class, path);
        let is_occupied = mounts.in_namespace(&namespace).any(|other| {
            let other = other.mount.local_path();
            other.starts_with(&path) || path.starts_with(other)
        });
        Ok(if mounts.by_id(&id).is_some_and(|_| id != keys::CUBBYHOLE_ID) { Some(ELSEWHERE) } else { is_occupied.then_some(OCCUPIED) })
    }
}
