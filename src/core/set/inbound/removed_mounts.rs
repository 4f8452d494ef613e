//! Retires the mounts that a replicated change removes, while their rows still exist. Jobs revoke their leases afterwards.

use super::last_writes::{RowWrites, last_writes};
use crate::base::keys;
use crate::mounts::{MountEntry, MountTombstone, full_path};
use crate::set::Replication;
use coffer_barrier::decrypt_value;
use coffer_sdk::EngineError;
use coffer_state_machine::{Ciphertext, Command};
use coffer_types::{RowKey, Scope, Secret};

impl Replication {
    /// Handles mounts that `command` disables, moves, replaces or hides. `mount_rows`: its writes to the mount table.
    pub(super) async fn retire_removed_mounts(&self, command: &Command, mount_rows: RowWrites) -> Result<(), EngineError> {
        for (key, value) in mount_rows {
            let router = self.mounts.router()?;
            let mounted = keys::split_mount(&key.path).and_then(|(namespace, class, path)| router.at(&namespace, &full_path(class, path)));
            let Some(mounted) = mounted.filter(|mounted| !mounted.is_local()) else { continue };
            // A value with a key that is not here yet counts as a change of the same mount.
            let is_removed = value.is_none_or(|value| self.mount_id_in(&key, &value).is_some_and(|id| id != mounted.row.uuid));
            let mount = &mounted.mount;
            let last = MountTombstone { namespace: mount.namespace.id.clone(), path: mount.path.clone(), row: mounted.row.clone() };
            if is_removed && self.mounts.may_have_leases(&last)? {
                self.mounts.retire(Scope::Shared, &last, &self.pending_values(command, mount.id.as_str())).await?;
            }
        }
        Ok(())
    }

    /// Returns the values that `command` writes in a mount, such as a rotated root password.
    fn pending_values(&self, command: &Command, mount_id: &str) -> Vec<(RowKey, Secret<Vec<u8>>)> {
        let prefix = format!("{mount_id}/");
        let writes = last_writes(command, |op| op.value().is_some() && op.key().path.starts_with(&prefix));
        writes.into_iter().filter_map(|(key, value)| Some((key.clone(), self.decrypt(&key, &value?)?))).collect()
    }

    fn mount_id_in(&self, key: &RowKey, value: &Ciphertext) -> Option<String> {
        serde_json::from_slice::<MountEntry>(self.decrypt(key, value)?.expose()).ok().map(|entry| entry.uuid)
    }

    pub(super) fn decrypt(&self, key: &RowKey, value: &Ciphertext) -> Option<Secret<Vec<u8>>> {
        decrypt_value(&self.ctx.keys().ok()?.keyring, key, value).ok()
    }
}
