//! Removes the latest creations of a script that fills a partition with new names, so that it doesn't evict the values before it.
//!
//! A creation has replaced no value. Without it, an undo leaves the new name in place, and reads of earlier times fail.

use std::collections::BTreeMap;

use super::trim::{Removal, begins_before, store_omission, stored_omission};
use crate::base::history_keys::{self, Stamp};
use crate::history::rows::{ChangeKind, FormerState, Omission};
use crate::history::{History, HistoryReader};
use crate::jobs::PagedScan;
use coffer_barrier::{BarrierError, Txn};
use coffer_sdk::EngineError;
use coffer_types::{RowKey, Scope};

struct ClassifiedChange {
    removal: Removal,
    /// Whether the change has only created rows that the history has never seen.
    is_creation: bool,
}

impl History {
    /// Removes about `bytes` of a partition that has `size`, and returns how many. Does nothing unless the creations of one display name
    /// fill half of it, and an eviction would lose a value.
    pub(super) async fn omit_creations(&self, scope: Scope, partition: &str, bytes: u64, size: u64) -> Result<u64, EngineError> {
        let end = self.next_stamp()?;
        let creators = self.count_creations(scope, partition, end, bytes).await?;
        let Some((creator, created_bytes)) = creators.into_iter().find(|(_, created_bytes)| *created_bytes > size / 2) else {
            return Ok(0);
        };
        let retained_bytes = created_bytes.saturating_sub(bytes);

        let changes = history_keys::changes(scope);
        let mut scan = PagedScan::new(&self.ctx, &changes);
        let mut passed_bytes = 0;
        let mut freed = 0;
        while let Some(page) = scan.next_page().await?.filter(|page| begins_before(page, end)) {
            let mut removals = Vec::new();
            for ClassifiedChange { removal, is_creation } in self.classify(&page, partition, end)? {
                if !is_creation || removal.record.author.display_name != creator {
                    continue;
                }
                passed_bytes += removal.bytes;
                if passed_bytes > retained_bytes {
                    freed += removal.bytes;
                    removals.push(removal);
                }
            }
            self.ctx.write_each(&removals, |txn, removal| omit(txn, scope, partition, removal)).await?;
        }
        self.usage.subtract(scope, freed);
        Ok(freed)
    }

    /// Returns the bytes of creations by display name; nothing if the oldest `evicted_bytes` are all creations.
    async fn count_creations(
        &self,
        scope: Scope,
        partition: &str,
        end: Stamp,
        evicted_bytes: u64,
    ) -> Result<BTreeMap<String, u64>, EngineError> {
        let changes = history_keys::changes(scope);
        let mut scan = PagedScan::new(&self.ctx, &changes);
        let mut creators = BTreeMap::new();
        let mut passed_bytes = 0;
        let mut has_values = false;
        while let Some(page) = scan.next_page().await?.filter(|page| begins_before(page, end)) {
            for ClassifiedChange { removal, is_creation } in self.classify(&page, partition, end)? {
                if passed_bytes >= evicted_bytes && !has_values {
                    return Ok(BTreeMap::new());
                }
                passed_bytes += removal.bytes;
                has_values |= !is_creation;
                if is_creation {
                    *creators.entry(removal.record.author.display_name).or_default() += removal.bytes;
                }
            }
        }
        Ok(creators)
    }

    /// Returns the changes of `page` that belong to `partition`.
    fn classify(&self, page: &[RowKey], partition: &str, end: Stamp) -> Result<Vec<ClassifiedChange>, EngineError> {
        let reader = self.reader(&self.begin()?)?;
        let mut changes = Vec::new();
        for key in page {
            if let Some((stamp, _)) = history_keys::split_change(&key.path).filter(|(stamp, own)| *own == partition && *stamp < end) {
                let removal = self.plan_removal(key, stamp, partition)?;
                let is_creation = is_first_creation(&reader, key.scope, partition, &removal)?;
                changes.push(ClassifiedChange { removal, is_creation });
            }
        }
        Ok(changes)
    }
}

/// A creation after a deletion stays: without it, an undo would take the new object for the deleted one.
fn is_first_creation(reader: &HistoryReader, scope: Scope, partition: &str, change: &Removal) -> Result<bool, BarrierError> {
    let objects = &change.record.objects;
    if objects.is_empty() || objects.iter().any(|(_, kind)| *kind != ChangeKind::Create) {
        return Ok(false);
    }
    for row in change.record.rows(scope, partition) {
        let was_absent = reader.former_value(&row, change.stamp)?.is_some_and(|former| former.state == FormerState::Absent);
        if !was_absent || reader.first_stamp(&row, Stamp(0))? != Some(change.stamp) {
            return Ok(false);
        }
    }
    Ok(true)
}

fn omit(txn: &mut Txn, scope: Scope, partition: &str, creation: &Removal) -> Result<(), EngineError> {
    creation.rows.iter().for_each(|row| txn.delete(row.clone()));
    let stored = stored_omission(txn, scope, partition)?;
    // The whole millisecond, because gaps are compared with the times of a selection.
    let horizon = stored.horizon.max(Stamp::after(creation.stamp.time()));
    store_omission(txn, scope, partition, Omission { horizon, ..stored });
    Ok(())
}
