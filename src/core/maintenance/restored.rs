//! Revokes the leases that precede an undone deletion. A cluster that was away sees neither the deletion nor the undo, only their result.

use std::collections::BTreeMap;

use super::Maintenance;
use crate::base::keys;
use crate::jobs::{JobKind, JobSpec};
use coffer_sdk::EngineError;
use coffer_types::{RowKey, Scope};

fn swept_row(id: &str) -> RowKey {
    RowKey::local([&keys::swept_restores().path, id].concat())
}

impl Maintenance {
    /// Submits one cleanup for each undo of a mount's or a namespace's deletion.
    pub(super) async fn submit_restored(&self) -> Result<(), EngineError> {
        if !self.may_write(Scope::Local) {
            return Ok(());
        }
        let restored = self.restored()?;
        let mut txn = self.begin()?;
        let mut obsolete_ids = txn.children(&keys::swept_restores(), None, usize::MAX)?;
        obsolete_ids.retain(|id| !restored.contains_key(id));
        let mut unswept = Vec::new();
        for (id, (restored_ms, spec)) in restored {
            if txn.get_json(&swept_row(&id))? != Some(restored_ms) {
                unswept.push((id, restored_ms, spec));
            }
        }
        drop(txn);
        let submitted = self.ctx.write_each(&unswept, |txn, (id, restored_ms, spec)| {
            txn.put_json(swept_row(id), restored_ms);
            Ok(self.jobs.submit(txn, spec)?)
        });
        submitted.await?;
        let deleted = self.ctx.write_each(&obsolete_ids, |txn, id| {
            txn.delete(swept_row(id));
            Ok(())
        });
        Ok(deleted.await?)
    }

    /// Returns the time of the undo and the cleanup, by the id of each restored mount and namespace.
    fn restored(&self) -> Result<BTreeMap<String, (u64, JobSpec)>, EngineError> {
        let mut restored = BTreeMap::new();
        for mounted in self.mounts.router()?.all() {
            let Some(restored_ms) = mounted.row.config.restored_ms else { continue };
            let kind = JobKind::CleanUpMount { mount_id: mounted.row.uuid.clone() };
            let spec = JobSpec::new(kind, mounted.mount.namespace.id.clone(), mounted.mount.path.clone());
            restored.insert(mounted.row.uuid.clone(), (restored_ms, spec));
        }
        let namespaces = self.ctx.namespaces()?;
        for entry in namespaces.below("") {
            let Some(restored_ms) = entry.row.restored_ms else { continue };
            let (id, path) = (&entry.namespace.id, &entry.namespace.path);
            let parent = namespaces.of_path(path.trim_end_matches('/')).id.clone();
            let spec = JobSpec::new(JobKind::CleanUpNamespace { id: id.clone() }, parent, path.clone());
            restored.insert(id.as_str().to_owned(), (restored_ms, spec));
        }
        Ok(restored)
    }
}
