//! Sets aside the writes that only this cluster has: copies them to rows of its own.

use std::sync::Arc;

use super::journal::JournalEntry;
use super::names::name_writes;
use super::{AbandonedHistory, Divergence, LeftRow, WriteSource};
use crate::base::keys;
use crate::mounts::Router;
use coffer_barrier::BarrierError;
use coffer_pool::run_blocking;
use coffer_sdk::EngineError;
use coffer_state_machine::{
    ApplyOutcome, Batch, CodecError, Command, Op, WalLog, WalRecord, decode_dr_record, decode_record, decode_shipped_dr_record,
    encode_record,
};
use coffer_storage::StorageError;
use coffer_types::limits::{BATCH_OPS_MAX, FRAME_BYTES_MAX};
use coffer_types::{RowKey, Scope, Timestamp, WalIndex};

/// The row that keeps `op` under the API path `path`.
pub(super) fn diverged_row(path: &str, history: &str, wal: WalIndex, at: Timestamp, op: Op) -> (RowKey, bytes::Bytes) {
    let history = if op.key().scope == Scope::Local { &format!("{history}-local") } else { history };
    (keys::diverged_row(path, &op.key().path, history), encode_record(&WalRecord { wal, at, ops: vec![op] }))
}

impl Divergence {
    /// Sets aside the writes of `left`. To be called before the copy is made equal to the primary's. Idempotent. `snapshot` is awaited if some
    /// writes cannot be found any more.
    ///
    /// # Errors
    /// If something could not be set aside: then nothing may be changed yet.
    pub(in crate::set) async fn preserve(
        &self,
        left: &AbandonedHistory,
        snapshot: impl Future<Output = Result<Option<String>, EngineError>>,
    ) -> Result<(), EngineError> {
        let history = left.name();
        if self.ctx.store.get(&keys::abandoned_history(&history)).map_err(BarrierError::from)?.is_some() {
            return Ok(());
        }
        let mounts = self.mounts.router().map_err(|error| EngineError::Unavailable(error.to_string()))?;
        let rows = match &left.source {
            WriteSource::Journal(entries) => self.copy_rows(entries, &history, &mounts).await?,
            WriteSource::Records | WriteSource::DrRecords { .. } => self.copy_records(left, &history, &mounts).await?,
        };
        let is_minimum = !left.common.is_exact;
        let has_expired = left.writes.expired > 0 || is_minimum;
        if rows == 0 && !has_expired {
            return Ok(());
        }
        let snapshot = if has_expired { snapshot.await? } else { None };
        let parted_at = self.ctx.store.position_at(left.log(), WalIndex(left.common.at.wal)).map_err(BarrierError::from)?;
        let row = LeftRow {
            parted: left.common.at.clone(),
            parted_history: parted_at.filter(|at| !at.is_filtered()).map(|at| hex::encode(at.history.0)).unwrap_or_default(),
            writes: left.writes.total,
            lost: left.writes.expired,
            at_ms: self.ctx.now().0,
            snapshot,
            is_minimum,
            is_dr: left.log() == WalLog::Dr,
        };
        let stored = self.ctx.write(|txn| {
            txn.put_json(keys::abandoned_history(&history), &row);
            Ok(())
        });
        stored.await.map_err(|error| EngineError::Unavailable(error.to_string()))?;
        let see = if row.is_dr { "sys/replication/dr/secondary/divergence" } else { "sys/replication/performance/divergence" };
        tracing::warn!(
            writes = row.writes,
            expired = row.lost,
            snapshot = row.snapshot,
            "set aside writes that the primary lacks, see {see}"
        );
        Ok(())
    }

    /// Copies the writes in the kept records, in parts. Returns the number of rows.
    async fn copy_records(&self, left: &AbandonedHistory, history: &str, mounts: &Router) -> Result<usize, EngineError> {
        let log = left.log();
        let oldest = self.ctx.store.history_range(log).map_err(BarrierError::from)?.first.wal;
        let mut after = oldest.max(WalIndex(left.common.at.wal));
        let mut rows = 0;
        while after < left.end.wal {
            let store = Arc::clone(&self.ctx.store);
            let read = run_blocking(move || store.records(log, after, FRAME_BYTES_MAX)).await;
            let read = read.map_err(|error| EngineError::Internal(error.to_string()))?.map_err(BarrierError::from)?;
            let Some(read) = read.filter(|read| !read.is_empty()) else {
                // A DR record outlives the shared records that it refers to. If that was counted, a snapshot has its writes.
                if log == WalLog::Dr && left.writes.expired > 0 {
                    after = after.next();
                    continue;
                }
                // The next attempt counts again.
                return Err(EngineError::Unavailable("records have expired since they were counted".to_owned()));
            };
            let mut records = Vec::new();
            for bytes in read {
                after = after.next();
                let decoded = decode(&left.source, &bytes, after);
                records.extend(decoded.map_err(|_| BarrierError::from(StorageError::Corrupt("a kept record")))?);
            }
            rows += self.store_records(records, history, mounts).await?;
        }
        Ok(rows)
    }

    /// Copies the present values of the rows that `entries` name. Returns the number of rows.
    async fn copy_rows(&self, entries: &[JournalEntry], history: &str, mounts: &Router) -> Result<usize, EngineError> {
        let mut rows = 0;
        for entries in entries.rchunks(64) {
            let mut records = Vec::new();
            for entry in entries.iter().rev() {
                let present = entry.rows.iter().map(|path| RowKey::shared(path.as_str())).map(|key| {
                    Ok(match self.ctx.store.get(&key)? {
                        Some(stored) => Op::Put { key, value: stored.value },
                        None => Op::Delete { key },
                    })
                });
                let ops = present.collect::<Result<_, BarrierError>>()?;
                records.push(WalRecord { wal: WalIndex(entry.wal), at: Timestamp(entry.at_ms), ops });
            }
            rows += self.store_records(records, history, mounts).await?;
        }
        Ok(rows)
    }

    async fn store_records(&self, records: Vec<WalRecord>, history: &str, mounts: &Router) -> Result<usize, EngineError> {
        let keyring = self.held()?;
        let mut batch = Vec::new();
        let mut bytes = 0;
        let mut rows = 0;
        for WalRecord { wal, at, ops } in records {
            for (path, op) in name_writes(ops, at, mounts, &keyring) {
                let (key, value) = diverged_row(&path, history, wal, at, op);
                let size = key.path.len() + value.len();
                if batch.len() == BATCH_OPS_MAX || bytes + size > FRAME_BYTES_MAX {
                    self.write(std::mem::take(&mut batch)).await?;
                    bytes = 0;
                }
                bytes += size;
                rows += 1;
                batch.push(Op::Put { key, value });
            }
        }
        self.write(batch).await.map(|()| rows)
    }

    async fn write(&self, ops: Vec<Op>) -> Result<(), EngineError> {
        if ops.is_empty() {
            return Ok(());
        }
        match self.ctx.raft.propose(&Command::Write(Batch { ops, at: self.ctx.now(), ..Batch::default() })).await {
            Ok(ApplyOutcome::Committed(_)) => Ok(()),
            Ok(other) => Err(EngineError::Internal(format!("own writes were not set aside: {other:?}"))),
            Err(error) => Err(EngineError::Unavailable(error.to_string())),
        }
    }
}

/// Decodes the record `wal`. One of the DR log may contain several.
fn decode(source: &WriteSource, bytes: &bytes::Bytes, wal: WalIndex) -> Result<Vec<WalRecord>, CodecError> {
    let WriteSource::DrRecords { shared_upto } = source else { return Ok(vec![decode_record(bytes)?]) };
    let shipped = decode_shipped_dr_record(bytes)?;
    let own = decode_dr_record(&shipped.record)?;
    let local = WalRecord { wal, at: own.at, ops: own.ops.into_iter().filter(|op| op.key().scope == Scope::Local).collect() };
    if wal > *shared_upto {
        return Ok(vec![local]);
    }
    shipped.performance.iter().map(decode_record).chain([Ok(local)]).collect()
}
