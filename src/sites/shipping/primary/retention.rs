//! WAL retention: limits the size and the age of the records that each node keeps for disconnected secondaries.
//!
//! The age is relative to the newest record, not to the current time. So a cluster that returns after a long outage still has its last
//! writes, which may exist nowhere else.
//!
//! A comparison pins the records after its read view until the stream has caught up. So the stream can continue from there, however long
//! the comparison takes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::metrics;
use coffer_state_machine::WalLog;
use coffer_storage::{StateStore, StorageError};
use coffer_types::WalIndex;
use coffer_types::limits::{WAL_KEEP_BYTES_DEFAULT, WAL_KEEP_DEFAULT};

/// Limits for kept records.
#[derive(Clone, Copy, Debug)]
pub struct RetentionPolicy {
    /// Approximate maximum size, in bytes.
    pub bytes: u64,
    /// Maximum age relative to the newest record.
    pub age: Duration,
}

impl Default for RetentionPolicy {
    fn default() -> Self {
        Self { bytes: WAL_KEEP_BYTES_DEFAULT, age: WAL_KEEP_DEFAULT }
    }
}

/// Positions whose later records must be kept.
#[derive(Clone, Debug, Default)]
pub struct Pins(Arc<Mutex<BTreeMap<u64, WalIndex>>>);

/// Keeps the records after a position until it is dropped.
#[derive(Debug)]
pub struct Pin {
    pins: Pins,
    id: u64,
}

impl Pins {
    /// Keeps the records after `after` until the pin is dropped.
    pub fn pin(&self, after: WalIndex) -> Pin {
        let mut pins = self.0.lock();
        let id = pins.last_key_value().map_or(0, |(id, _)| id + 1);
        pins.insert(id, after);
        Pin { pins: self.clone(), id }
    }

    fn first(&self) -> Option<WalIndex> {
        self.0.lock().values().min().copied()
    }
}

impl Pin {
    /// Releases the records up to `after`.
    pub fn move_to(&self, after: WalIndex) {
        let mut pins = self.pins.0.lock();
        pins.entry(self.id).and_modify(|pinned| *pinned = after.max(*pinned));
    }

    /// The position. Later records are kept.
    pub fn after(&self) -> WalIndex {
        self.pins.0.lock().get(&self.id).copied().unwrap_or_default()
    }
}

impl Drop for Pin {
    fn drop(&mut self) {
        self.pins.0.lock().remove(&self.id);
    }
}

/// Removes the records that exceed the limits and are not pinned.
///
/// # Errors
/// If the store cannot be read or written.
pub fn trim(store: &dyn StateStore, log: WalLog, keep: RetentionPolicy, pins: &Pins) -> Result<(), StorageError> {
    let records = store.records_kept(log);
    if records.last.0 == 0 {
        return Ok(());
    }
    let count = records.last.0 - records.first.0 + 1;
    let mut upto = records.first.0 - 1;
    if records.bytes > keep.bytes {
        // An estimate, as if all records had the same size. The next run corrects it.
        let surplus = u128::from(records.bytes - keep.bytes) * u128::from(count) / u128::from(records.bytes);
        upto += u64::try_from(surplus).unwrap_or(count).clamp(1, count);
    }
    upto = upto.max(last_older_than(store, log, (records.first.0, records.last.0), keep.age)?);
    if let Some(pinned) = pins.first() {
        upto = upto.min(pinned.0);
    }
    if upto >= records.first.0 {
        store.trim_records(log, WalIndex(upto))?;
        ::metrics::counter!(metrics::WAL_DELETED).increment(upto + 1 - records.first.0);
    }
    Ok(())
}

/// The last record that is older than `age` at the newest one, or the one before `first`. Records are in order of time.
fn last_older_than(store: &dyn StateStore, log: WalLog, (first, last): (u64, u64), age: Duration) -> Result<u64, StorageError> {
    let newest = store.positions().committed_at(log);
    let is_old = |wal: u64| -> Result<bool, StorageError> {
        let records = store.records(log, WalIndex(wal - 1), 1)?.unwrap_or_default();
        let Some(record) = records.first() else { return Ok(true) };
        let committed_at = log.committed_at(record).map_err(|_| StorageError::Corrupt("a kept record"))?;
        Ok(newest.since(committed_at) > age)
    };
    let (mut old, mut young) = (first - 1, last + 1);
    while old + 1 < young {
        let middle = old + (young - old) / 2;
        if is_old(middle)? { old = middle } else { young = middle }
    }
    Ok(old)
}

#[cfg(test)]
mod tests {
    use super::*;
    use coffer_state_machine::{Batch, Command, Op, PrimaryState, ReplicationRole, StateOverlay};
    use coffer_storage::{MemStore, StoreStateReader};
    use coffer_types::{Generation, Index, RowKey, SetId, Timestamp};

    /// A store with ten records of one row each, one second apart.
    fn store() -> MemStore {
        let store = MemStore::new();
        let view = StoreStateReader(&store);
        let mut stage = StateOverlay::new(&view);
        let role = ReplicationRole::Primary { set: SetId::new("set"), generation: Generation(1), state: PrimaryState::Active };
        stage.apply(Index(1), &Command::SetRole { role, batch: Batch::default() }).unwrap();
        for n in 1..=10 {
            let op = Op::Put { key: RowKey::shared("a"), value: vec![0; 100].into() };
            stage.apply(Index(1 + n), &Command::Write(Batch { ops: vec![op], at: Timestamp(n * 1000), ..Batch::default() })).unwrap();
        }
        store.commit(&stage.into_applied(), &Vec::new()).unwrap();
        store
    }

    #[track_caller]
    fn check(keep: RetentionPolicy, pinned: Option<u64>, first: u64) {
        let store = store();
        let pins = Pins::default();
        let pin = pinned.map(|after| pins.pin(WalIndex(after)));
        trim(&store, WalLog::Performance, keep, &pins).unwrap();
        assert_eq!(store.records_kept(WalLog::Performance).first, WalIndex(first));
        drop(pin);
        assert_eq!(pins.first(), None);
    }

    #[test]
    fn records_are_removed_by_age_and_size_unless_they_are_pinned() {
        let all = RetentionPolicy::default();
        let seconds = |secs| RetentionPolicy { age: Duration::from_secs(secs), ..all };
        let bytes = store().records_kept(WalLog::Performance).bytes;
        check(all, None, 1);
        check(seconds(5), None, 5);
        check(seconds(5), Some(2), 3);
        check(seconds(0), None, 10);
        check(RetentionPolicy { bytes: bytes / 2, ..all }, None, 6);
        check(RetentionPolicy { bytes: bytes / 2, ..all }, Some(0), 1);
        check(RetentionPolicy { bytes: bytes - 1, ..all }, None, 2);
    }

    #[test]
    fn each_pin_lasts_until_it_is_dropped() {
        let pins = Pins::default();
        let (first, second) = (pins.pin(WalIndex(1)), pins.pin(WalIndex(2)));
        second.move_to(WalIndex(3));
        second.move_to(WalIndex(2));
        assert_eq!((second.after(), pins.first()), (WalIndex(3), Some(WalIndex(1))));
        drop(first);
        let third = pins.pin(WalIndex(4));
        assert_eq!(pins.first(), Some(WalIndex(3)));
        drop(third);
        assert_eq!(pins.first(), Some(WalIndex(3)));
        drop(second);
        assert_eq!(pins.first(), None);
    }
}
