//! Index of the rows that were written after the high watermark. It is built from the log when a read needs it, so any node can have one.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::base::{ReadSet, keys};
use coffer_state_machine::{Op, WalLog, decode_dr_record, decode_record, decode_shipped_dr_record};
use coffer_storage::StateStore;
use coffer_types::limits::FRAME_BYTES_MAX;
use coffer_types::{KeyPrefix, RowKey, Scope, WalIndex};

/// With more unconfirmed records, every row counts as unconfirmed.
const RECORDS_MAX: u64 = 50_000;

/// The last record that has written each row, of the records after `start` and up to `end`.
#[derive(Debug, Default)]
pub(super) struct UnconfirmedRows {
    start: WalIndex,
    end: WalIndex,
    rows: BTreeMap<RowKey, WalIndex>,
}

impl UnconfirmedRows {
    /// Returns the record that must be confirmed before `reads` of the view at `view` are disclosed. The log is confirmed up to `confirmed`.
    pub fn dependency(&mut self, store: &dyn StateStore, log: WalLog, confirmed: WalIndex, view: WalIndex, reads: &ReadSet) -> WalIndex {
        if view <= confirmed || reads.is_truncated() || self.extend(store, log, confirmed, view).is_none() {
            return view;
        }
        let rows = reads.rows.iter().filter_map(|key| self.rows.get(key));
        rows.chain(reads.prefixes.iter().flat_map(|prefix| self.below(prefix))).max().map_or(confirmed, |wal| view.min(*wal))
    }

    /// Reports whether the records up to `wal` are indexed.
    pub fn covers(&self, wal: WalIndex) -> bool {
        wal <= self.end
    }

    fn below<'a>(&'a self, prefix: &'a KeyPrefix) -> impl Iterator<Item = &'a WalIndex> {
        let first = RowKey::new(prefix.scope, prefix.path.as_str());
        self.rows.range(first..).take_while(|(key, _)| prefix.contains(key)).map(|(_, wal)| wal)
    }

    /// Returns `None` if the records are not retained, as after a restore.
    fn extend(&mut self, store: &dyn StateStore, log: WalLog, confirmed: WalIndex, view: WalIndex) -> Option<()> {
        if confirmed > self.start {
            self.rows.retain(|_, wal| *wal > confirmed);
            self.start = confirmed;
            self.end = self.end.max(confirmed);
        }
        if view.0 - confirmed.0 > RECORDS_MAX {
            return None;
        }
        while self.end < view {
            // A performance secondary has received its shared rows, so its DR secondary need not confirm them.
            let owns_shared = log == WalLog::Performance || !store.role().is_secondary();
            let is_own = |key: &&RowKey| match key.scope {
                Scope::Local => true,
                Scope::Shared => owns_shared,
                Scope::Node => false,
            };
            for record in store.records(log, self.end, FRAME_BYTES_MAX).ok()?.filter(|records| !records.is_empty())? {
                let ops = writes_of(log, &record)?;
                let wal = self.end.next();
                let written = ops.iter().map(Op::key).filter(is_own).filter(|key| !key.path.starts_with(keys::REPLICATION));
                self.rows.extend(written.map(|key| (key.clone(), wal)));
                self.end = wal;
            }
        }
        Some(())
    }
}

fn writes_of(log: WalLog, record: &Bytes) -> Option<Vec<Op>> {
    if log == WalLog::Performance {
        return Some(decode_record(record).ok()?.ops);
    }
    let shipped = decode_shipped_dr_record(record).ok()?;
    let mut ops = decode_dr_record(&shipped.record).ok()?.ops;
    for shared in &shipped.performance {
        ops.extend(decode_record(shared).ok()?.ops);
    }
    Some(ops)
}
