//! Revokes a secondary's leases before a replicated change removes their mount: the engine needs the configuration that goes with it.

use std::collections::BTreeMap;

use crate::base::keys;
use crate::mounts::{MountEntry, full_path};
use crate::replication::Replication;
use coffer_barrier::decrypt_value;
use coffer_sdk::EngineError;
use coffer_state_machine::{Ciphertext, Command, Op, decode_record};
use coffer_types::{RowKey, Scope};

/// The last value that `command` writes to each row and each tombstone of a shared mount.
fn mount_writes(command: &Command) -> BTreeMap<RowKey, Option<Ciphertext>> {
    let tombstones = keys::mount_tombstones(Scope::Shared);
    let is_of_mount = |key: &RowKey| keys::split_mount(&key.path).is_some() || key.path.starts_with(&*tombstones.path);
    let of_mount = |op: &Op| is_of_mount(op.key()).then(|| (op.key().clone(), op.value().cloned()));
    match command {
        // The state machine rejects invalid records.
        Command::Ship { records, .. } => records
            .iter()
            .filter_map(|record| decode_record(record).ok())
            .flat_map(|record| record.ops)
            .filter_map(|op| of_mount(&op))
            .collect(),
        Command::Repair { ops, .. } => ops.iter().filter_map(of_mount).collect(),
        _ => BTreeMap::new(),
    }
}

impl Replication {
    /// Handles mounts that `command` disables, moves, replaces or hides.
    pub(super) async fn revoke_leases_of_removed_mounts(&self, command: &Command) -> Result<(), EngineError> {
        let writes = mount_writes(command);
        for (key, value) in &writes {
            let router = self.mounts.router().map_err(|error| EngineError::Unavailable(error.to_string()))?;
            let mounted = keys::split_mount(&key.path).and_then(|(namespace, class, path)| router.at(&namespace, &full_path(class, path)));
            let Some(mounted) = mounted.filter(|mounted| !mounted.is_local()) else { continue };
            // A value with a key that is not here yet counts as a change of the same mount.
            if value.as_ref().is_none_or(|value| self.mount_id_in(key, value).is_some_and(|id| id != mounted.row.uuid)) {
                let is_disabled = writes.contains_key(&keys::mount_tombstone(Scope::Shared, &mounted.row.uuid));
                self.leases.revoke_before_removal(&mounted.mount.id, &mounted.mount.path, is_disabled).await?;
            }
        }
        Ok(())
    }

    fn mount_id_in(&self, key: &RowKey, value: &Ciphertext) -> Option<String> {
        let row = decrypt_value(&self.ctx.keys().ok()?.keyring, key, value).ok()?;
        serde_json::from_slice::<MountEntry>(row.expose()).ok().map(|entry| entry.uuid)
    }
}
