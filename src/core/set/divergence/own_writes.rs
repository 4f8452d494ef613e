//! Writes of a DR secondary that its primary lacks. They are set aside, and the cluster saves a snapshot of itself before its rows are
//! made equal to those of the primary.

use super::fork_point::LastCommonRecord;
use super::reconciler::Reconciler;
use super::{AbandonedHistory, OwnWrites};
use crate::base::keys;
use crate::set::record::{PromotionRecord, SavedWrites};
use coffer_barrier::BarrierError;
use coffer_sdk::EngineError;
use coffer_state_machine::{WalLog, decode_dr_record, decode_shipped_dr_record};
use coffer_storage::{StateStore, StorageError};
use coffer_types::limits::FRAME_BYTES_MAX;
use coffer_types::{Scope, WalIndex};

/// Reports whether a record contains more than rows about the cluster itself.
fn has_writes(record: &bytes::Bytes) -> bool {
    let shipped = decode_shipped_dr_record(record).unwrap_or_default();
    let own = decode_dr_record(&shipped.record).unwrap_or_default();
    !shipped.performance.is_empty()
        || own.ops.iter().any(|op| op.key().scope != Scope::Node && !keys::set_directories(WalLog::Dr).contains(op.key()))
}

/// Counts the entries with writes after the DR record `wal`. Expired records count as writes.
pub fn writes_after(store: &dyn StateStore, wal: WalIndex) -> Result<OwnWrites, StorageError> {
    let end = store.positions().dr.wal;
    let mut after = wal;
    let mut total = 0;
    while after < end {
        let records = store.records(WalLog::Dr, after, FRAME_BYTES_MAX)?.unwrap_or_default();
        if records.is_empty() {
            let expired = end.0 - after.0;
            return Ok(OwnWrites { total: total + expired, expired });
        }
        total += records.iter().filter(|record| has_writes(record)).count() as u64;
        after = WalIndex(after.0 + records.len() as u64);
    }
    Ok(OwnWrites { total, expired: 0 })
}

/// Returns the last DR record after `after` that gives the cluster a role as a performance primary, or else `after`. A demotion begins with
/// such a record.
fn last_as_primary(store: &dyn StateStore, mut after: WalIndex) -> Result<WalIndex, StorageError> {
    let mut last = after;
    while let Some(records) = store.records(WalLog::Dr, after, FRAME_BYTES_MAX)?.filter(|records| !records.is_empty()) {
        for record in records {
            after = after.next();
            let record = decode_shipped_dr_record(&record).and_then(|shipped| decode_dr_record(&shipped.record));
            if record.map_err(|_| StorageError::Corrupt("a kept DR record"))?.role.is_some_and(|role| role.is_primary()) {
                last = after;
            }
        }
    }
    Ok(last)
}

/// Warning about `writes` that the successor lacks. `saves`: whether this node saves snapshots.
pub fn text(writes: u64, saves: bool) -> String {
    let snapshot = if saves {
        "It also saves a snapshot of itself first."
    } else {
        "This node saves no snapshots: save one first (operator raft snapshot save)."
    };
    format!(
        "This cluster has {writes} writes that its successor lacks. It sets them aside when it follows the successor. Hand them over then \
         at sys/replication/dr/secondary/divergence, because they may include revocations. {snapshot}"
    )
}

impl Reconciler {
    /// The history that this DR secondary abandons for a primary that has it up to `common`. `None` if it has no later writes.
    pub(super) fn abandoned_in_dr_log(&self, common: LastCommonRecord) -> Result<Option<AbandonedHistory>, EngineError> {
        let store = self.ctx.store.as_ref();
        let after = WalIndex(common.at.wal);
        let end = store.positions().dr;
        let writes = writes_after(store, after).map_err(BarrierError::from)?;
        let is_secondary = self.site.copied_performance_role()?.is_secondary();
        let shared_upto = if is_secondary { last_as_primary(store, after).map_err(BarrierError::from)? } else { end.wal };
        Ok((writes.total > 0).then(|| AbandonedHistory::of_dr(common, end, writes, shared_upto)))
    }

    /// Sets aside and saves the writes of `abandoned`, and stores the promotions of the primary.
    pub(super) async fn save_own_writes(
        &self,
        abandoned: Option<AbandonedHistory>,
        theirs: Vec<PromotionRecord>,
    ) -> Result<(), EngineError> {
        if let Some(history) = abandoned {
            let snapshot = self.save_snapshot_once(history.writes.total).await?;
            self.divergence.preserve(&history, async { Ok(snapshot) }).await?;
        }
        self.site
            .change_record(|_, record| {
                record.promotions.clone_from(&theirs);
                Ok(())
            })
            .await
    }

    /// Returns the safety snapshot of the present history. A retry must not save another one, which would displace older snapshots.
    async fn save_snapshot_once(&self, writes: u64) -> Result<Option<String>, EngineError> {
        let history = hex::encode(self.ctx.store.positions().dr.history.0);
        if let Some(saved) = self.site.role_record()?.saved_writes.filter(|saved| saved.history == history) {
            return Ok(saved.snapshot);
        }
        let saved = SavedWrites { writes, snapshot: self.snapshots.save_safety_snapshot().await?, history };
        tracing::warn!(writes, snapshot = saved.snapshot, "this cluster has writes that its DR primary lacks, its rows are replaced now");
        self.site
            .change_record(|_, record| {
                record.saved_writes = Some(saved.clone());
                Ok(())
            })
            .await?;
        Ok(saved.snapshot)
    }
}
