//! Removes the oldest changes. Each entry that does so also moves the beginning of the history past them.

use crate::base::history_keys::{self, Stamp};
use crate::history::History;
use crate::history::rows::{ChangeRecord, Omission, Window};
use crate::jobs::PagedScan;
use coffer_barrier::{BarrierError, Txn};
use coffer_sdk::EngineError;
use coffer_types::{RowKey, Scope};

/// A change record and its former values.
pub(super) struct Removal {
    pub stamp: Stamp,
    pub record: ChangeRecord,
    pub rows: Vec<RowKey>,
    pub bytes: u64,
}

impl History {
    /// Removes the changes before `before`.
    pub(super) async fn expire(&self, scope: Scope, before: Stamp) -> Result<(), EngineError> {
        let window_key = history_keys::window(scope);
        let advance = |txn: &mut Txn, start: Stamp| {
            if let Some(window) = txn.get_json::<Window>(&window_key)?.filter(|window| window.start < start) {
                txn.put_json(window_key.clone(), &Window { start, ..window });
            }
            Ok(())
        };
        let mut horizons = self.reader(&self.begin()?)?.horizons(scope)?;
        horizons.retain(|(_, horizon)| *horizon <= before);
        let deleted = self.ctx.write_each(&horizons, |txn, (partition, horizon)| {
            txn.delete(history_keys::horizon(scope, partition));
            txn.delete(history_keys::omission(scope, partition));
            Ok(advance(txn, *horizon)?)
        });
        deleted.await?;
        self.trim(scope, None, before, u64::MAX, advance).await.map(drop)
    }

    /// Removes about `bytes` of a partition. Returns how many.
    pub(super) async fn evict(&self, scope: Scope, partition: &str, bytes: u64) -> Result<u64, EngineError> {
        let advance = |txn: &mut Txn, start: Stamp| {
            let horizon = stored_omission(txn, scope, partition)?.horizon;
            store_omission(txn, scope, partition, Omission { values_start: start, horizon: horizon.max(start) });
            Ok(())
        };
        self.trim(scope, Some(partition), self.next_stamp()?, bytes, advance).await
    }

    async fn trim(
        &self,
        scope: Scope,
        only_partition: Option<&str>,
        before: Stamp,
        bytes_max: u64,
        advance: impl Fn(&mut Txn, Stamp) -> Result<(), BarrierError> + Sync,
    ) -> Result<u64, EngineError> {
        let changes = history_keys::changes(scope);
        let mut scan = PagedScan::new(&self.ctx, &changes);
        let mut freed = 0;
        let mut is_done = false;
        while !is_done && let Some(page) = scan.next_page().await? {
            let mut removals = Vec::new();
            for key in &page {
                let Some((stamp, partition)) = history_keys::split_change(&key.path) else { continue };
                is_done = stamp >= before || freed >= bytes_max;
                if !is_done && only_partition.is_none_or(|only| only == partition) {
                    let removal = self.plan_removal(key, stamp, partition)?;
                    freed += removal.bytes;
                    removals.push(removal);
                }
            }
            let removed = self.ctx.write_each(&removals, |txn, removal| {
                removal.rows.iter().for_each(|row| txn.delete(row.clone()));
                Ok(advance(txn, removal.stamp.next())?)
            });
            removed.await?;
        }
        self.usage.subtract(scope, freed);
        Ok(freed)
    }

    pub(super) fn plan_removal(&self, key: &RowKey, stamp: Stamp, partition: &str) -> Result<Removal, EngineError> {
        let mut txn = self.begin()?;
        let record: ChangeRecord = txn.get_json(key)?.unwrap_or_default();
        let values = record.rows(key.scope, partition).map(|row| history_keys::former_value(&row, stamp));
        let mut rows = Vec::new();
        let mut bytes = 0;
        for row in values.chain([key.clone()]) {
            if let Some(stored) = txn.stored(&row)? {
                bytes += (row.path.len() + stored.value.len()) as u64;
                rows.push(row);
            }
        }
        Ok(Removal { stamp, record, rows, bytes })
    }
}

/// Reports whether a page of change records has any before `end`.
pub(super) fn begins_before(page: &[RowKey], end: Stamp) -> bool {
    page.first().is_some_and(|first| *first.path < *history_keys::changes_from(end))
}

/// Returns the horizon of a partition, and the start of its values.
pub(super) fn stored_omission(txn: &mut Txn, scope: Scope, partition: &str) -> Result<Omission, BarrierError> {
    let horizon = txn.get_json(&history_keys::horizon(scope, partition))?.unwrap_or_default();
    Ok(Omission::at(horizon, txn.get_json(&history_keys::omission(scope, partition))?))
}

pub(super) fn store_omission(txn: &mut Txn, scope: Scope, partition: &str, omission: Omission) {
    txn.put_json(history_keys::horizon(scope, partition), &omission.horizon);
    let key = history_keys::omission(scope, partition);
    if omission.values_start < omission.horizon {
        txn.put_json(key, &omission);
    } else {
        txn.delete(key);
    }
}
