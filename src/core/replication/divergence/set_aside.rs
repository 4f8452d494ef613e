//! Sets aside the writes that only this cluster has: copies them from the kept records to rows of its own.

use std::sync::Arc;

use super::names::api_path;
use super::{AbandonedHistory, Divergence, LeftRow};
use crate::base::keys;
use crate::mounts::router::Router;
use crate::snapshots::Snapshots;
use coffer_barrier::BarrierError;
use coffer_pool::run_blocking;
use coffer_sdk::EngineError;
use coffer_state_machine::{ApplyOutcome, Batch, Command, Op, WalLog, WalRecord, decode_record, encode_record};
use coffer_storage::{StateStore, StorageError};
use coffer_types::WalIndex;
use coffer_types::limits::{BATCH_OPS_MAX, FRAME_BYTES_MAX};

/// Rows to be written, each with a path of the API, and the record that they were read up to.
struct Part {
    ops: Vec<Op>,
    upto: WalIndex,
}

impl Divergence {
    /// Sets aside the writes of `left`. To be called before the copy is made equal to the primary's. Idempotent.
    ///
    /// # Errors
    /// If something could not be set aside: then nothing may be changed yet.
    pub(in crate::replication) async fn preserve(&self, left: &AbandonedHistory, snapshots: &Snapshots) -> Result<(), EngineError> {
        let history = hex::encode(&left.end.history.0[..8]);
        let is_done = self.ctx.store.get(&keys::abandoned_history(&history)).map_err(BarrierError::from)?.is_some();
        if is_done {
            return Ok(());
        }
        let mounts = self.mounts.router().map_err(|error| EngineError::Unavailable(error.to_string()))?;
        let rows = self.copy(left, &history, &mounts).await?;
        let is_minimum = !left.common.is_exact;
        let has_expired = left.writes.expired > 0 || is_minimum;
        if rows == 0 && !has_expired {
            return Ok(());
        }
        let snapshot = if has_expired { snapshots.take_safety_snapshot().await? } else { None };
        let parted_at = self.ctx.store.position_at(WalLog::Performance, WalIndex(left.common.at.wal)).map_err(BarrierError::from)?;
        let row = LeftRow {
            parted: left.common.at.clone(),
            parted_history: parted_at.map(|at| hex::encode(at.history.0)).unwrap_or_default(),
            writes: left.writes.total,
            lost: left.writes.expired,
            at_ms: self.ctx.now().0,
            snapshot: snapshot.map(|snapshot| snapshot.told),
            is_minimum,
        };
        let remembered = self.ctx.write(|txn| {
            txn.put_json(keys::abandoned_history(&history), &row);
            Ok(())
        });
        remembered.await.map_err(|error| EngineError::Unavailable(error.to_string()))?;
        tracing::warn!(
            writes = row.writes,
            expired = row.lost,
            snapshot = row.snapshot,
            "set aside writes that the primary lacks, see sys/replication/performance/divergence"
        );
        Ok(())
    }

    /// Copies the last write of each row, in parts. Returns the number of writes that clients made.
    async fn copy(&self, left: &AbandonedHistory, history: &str, mounts: &Arc<Router>) -> Result<usize, EngineError> {
        let oldest = self.ctx.store.history_range().map_err(BarrierError::from)?.first.wal;
        let (mut after, mut rows) = (oldest.max(WalIndex(left.common.at.wal)), 0);
        while after < left.end.wal {
            let (store, mounts, history) = (self.ctx.store.clone(), mounts.clone(), history.to_owned());
            let read = run_blocking(move || read(store.as_ref(), after, &history, &mounts)).await;
            match read.map_err(|error| EngineError::Internal(error.to_string()))?.map_err(BarrierError::from)? {
                Some(part) => {
                    after = part.upto;
                    rows += part.ops.len();
                    self.write(part.ops).await?;
                }
                // The next attempt counts again.
                None => return Err(EngineError::Unavailable("records have expired since they were counted".to_owned())),
            }
        }
        Ok(rows)
    }

    async fn write(&self, mut ops: Vec<Op>) -> Result<(), EngineError> {
        while !ops.is_empty() {
            let rest = ops.split_off(ops.len().min(BATCH_OPS_MAX));
            let command = Command::Write(Batch { ops, at: self.ctx.now(), ..Batch::default() });
            match self.ctx.raft.propose(&command).await {
                Ok(ApplyOutcome::Committed(_)) => {}
                Ok(other) => return Err(EngineError::Internal(format!("own writes were not set aside: {other:?}"))),
                Err(error) => return Err(EngineError::Unavailable(error.to_string())),
            }
            ops = rest;
        }
        Ok(())
    }
}

/// The next records; `None` if they are not kept any longer.
fn read(store: &dyn StateStore, after: WalIndex, history: &str, mounts: &Router) -> Result<Option<Part>, StorageError> {
    let Some(records) = store.records(WalLog::Performance, after, FRAME_BYTES_MAX)?.filter(|records| !records.is_empty()) else {
        return Ok(None);
    };
    let mut part = Part { ops: Vec::new(), upto: after };
    for bytes in records {
        let WalRecord { wal, at, ops } = decode_record(&bytes).map_err(|_| StorageError::Corrupt("a kept record"))?;
        for op in ops {
            if let Some(path) = api_path(&op.key().path, mounts) {
                let key = keys::diverged_row(&path, &op.key().path, history);
                part.ops.push(Op::Put { key, value: encode_record(&WalRecord { wal, at, ops: vec![op] }) });
            }
        }
        part.upto = wal;
    }
    Ok(Some(part))
}
