//! Writes of a replaced cluster that its successor lacks. They are set aside, and the cluster saves a snapshot of itself before its rows are
//! made equal to those of the successor.

use crate::base::keys;
use crate::replication::Replication;
use crate::replication::divergence::AbandonedHistory;
use crate::replication::divergence::OwnWrites;
use crate::replication::failover::promotions::{PromotionRecord, divergence_point};
use crate::replication::record::SavedWrites;
use coffer_sdk::EngineError;
use coffer_state_machine::{ReplicationRole, SyncState, WalLog, decode_dr_record, decode_shipped_dr_record};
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
    let (mut after, mut total) = (wal, 0);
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

impl Replication {
    /// Counts the writes of this DR secondary that a primary lacks, which knows the promotions `theirs`.
    pub(in crate::replication) fn own_writes(&self, theirs: &[PromotionRecord]) -> Result<OwnWrites, EngineError> {
        // A cluster that is being filled, or was interrupted during a comparison, has no history of its own.
        let ReplicationRole::Secondary { sync: SyncState::Streaming, .. } = self.role() else { return Ok(OwnWrites::default()) };
        let Some(parted) = divergence_point(&self.role_record()?.promotions, theirs) else { return Ok(OwnWrites::default()) };
        Ok(writes_after(self.ctx.store.as_ref(), WalIndex(parted.wal)).map_err(coffer_barrier::BarrierError::from)?)
    }

    /// Sets aside and saves the writes of this DR secondary that its primary lacks, and stores the promotions of the primary.
    pub(in crate::replication) async fn save_own_writes(&self, theirs: Vec<PromotionRecord>) -> Result<(), EngineError> {
        let own_writes = self.own_writes(&theirs)?;
        let writes = own_writes.total;
        let snapshot = if writes > 0 { self.save_snapshot_once(writes).await? } else { None };
        if let Some(parted) = divergence_point(&self.role_record()?.promotions, &theirs).filter(|_| writes > 0) {
            let history =
                AbandonedHistory::of_dr(parted, self.ctx.store.positions().dr, own_writes, !self.copied_performance_role()?.is_secondary());
            self.divergence.preserve(&history, async { Ok(snapshot) }).await?;
        }
        self.change_record(|_, record| {
            record.promotions.clone_from(&theirs);
            Ok(())
        })
        .await
    }

    /// Returns the safety snapshot of the present history. A retry must not save another one, which would displace older snapshots.
    async fn save_snapshot_once(&self, writes: u64) -> Result<Option<String>, EngineError> {
        let history = hex::encode(self.ctx.store.positions().dr.history.0);
        if let Some(saved) = self.role_record()?.saved_writes.filter(|saved| saved.history == history) {
            return Ok(saved.snapshot);
        }
        let saved = SavedWrites { writes, snapshot: self.snapshots.save_safety_snapshot().await?, history };
        tracing::warn!(writes, snapshot = saved.snapshot, "this cluster has writes that its DR primary lacks, its rows are replaced now");
        self.change_record(|_, record| {
            record.saved_writes = Some(saved.clone());
            Ok(())
        })
        .await?;
        Ok(saved.snapshot)
    }
}
