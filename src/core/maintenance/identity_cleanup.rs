//! Completes changes of groups and entities that were too large for one log entry. They are in effect already.

use super::Maintenance;
use crate::access::identity::members::{PendingWork, apply_staged, write_membership};
use crate::access::identity::rows::delete_dependents;
use crate::base::identity_keys as keys;
use crate::jobs::ProgressCounter;
use coffer_barrier::Txn;
use coffer_sdk::EngineError;
use coffer_types::{RowKey, Scope};

const ENTITIES_PER_ENTRY: usize = 32;

impl Maintenance {
    /// After a demotion, the next primary continues.
    pub(super) async fn clean_up_identity(&self, id: &str, progress: &ProgressCounter) -> Result<(), EngineError> {
        let key = keys::pending(id);
        while self.may_write(Scope::Shared) {
            let mut txn = self.begin()?;
            match txn.get_json(&key)? {
                Some(PendingWork::Group) => self.clean_up_group(id, progress).await?,
                Some(PendingWork::Entities(ids)) => self.clean_up_entities(&ids, progress).await?,
                None => break,
            }
            // Conflicts if a request has added work since the read.
            txn.delete(key.clone());
            self.ctx.commit(txn, self.ctx.now()).await?;
        }
        Ok(())
    }

    async fn clean_up_group(&self, group: &str, progress: &ProgressCounter) -> Result<(), EngineError> {
        let buckets = 0..=u8::MAX;
        progress.add_total(buckets.len());
        for bucket in buckets {
            self.ctx.write(|txn| Ok(apply_staged(txn, group, bucket)?)).await?;
            progress.advance(1);
        }
        if self.begin()?.exists(&keys::group(group))? {
            return Ok(());
        }
        let members = keys::members(group);
        let delete = |txn: &mut Txn, row: &RowKey| {
            write_membership(txn, group, &row.path[members.path.len()..], false);
            Ok(())
        };
        self.jobs.change_rows(&members, progress, delete).await
    }

    async fn clean_up_entities(&self, ids: &[String], progress: &ProgressCounter) -> Result<(), EngineError> {
        progress.add_total(ids.len());
        // A hand-over of diverged writes may have left some of the entities.
        let delete = |txn: &mut Txn, id: &String| if txn.exists(&keys::entity(id))? { Ok(()) } else { Ok(delete_dependents(txn, id)?) };
        for ids in ids.chunks(ENTITIES_PER_ENTRY) {
            self.ctx.write_each(ids, delete).await?;
            progress.advance(ids.len());
        }
        Ok(())
    }
}
