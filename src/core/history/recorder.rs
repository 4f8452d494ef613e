//! Adds former values and change records to transactions.
//!
//! History that doesn't fit into the entry of its change is written ahead. That is harmless if the change then fails: the rows did have
//! these values.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use super::config::NODE_BYTES_MAX;
use super::objects::kinds::row_kind;
use super::rows::{AuthorTag, ChangeKind, ChangeRecord, FormerState, FormerValue};
use super::{History, SCOPES};
use crate::base::ChangeRecorder;
use crate::base::history_keys::{self, Stamp};
use coffer_barrier::{BarrierError, HistoryNotes, Txn};
use coffer_sdk::EngineError;
use coffer_sdk::undo::RowKind;
use coffer_types::limits::BATCH_BYTES_MAX;
use coffer_types::{Generation, RowKey, Scope, Term, Timestamp, Ttl};

/// Size of an entry beyond which history is written ahead.
const ENTRY_BYTES: usize = BATCH_BYTES_MAX / 2;
/// Bytes that a former value adds to an entry, besides its ciphertext and its path.
const ROW_OVERHEAD_BYTES: usize = 160;
/// Most former values that one entry purges.
const PURGES_MAX: usize = 128;

/// Hybrid logical clock. It continues after the last stored stamp whenever another node or cluster may have written.
#[derive(Default)]
pub(super) struct StampClock(Mutex<ClockState>);

#[derive(Default)]
struct ClockState {
    leadership: Option<(Option<Term>, Generation)>,
    last: Stamp,
}

/// A write of a row with history.
struct RowChange {
    row: RowKey,
    former: FormerState,
    /// `None` unless the row is an object.
    kind: Option<ChangeKind>,
}

impl RowChange {
    fn bytes(&self) -> usize {
        let value_bytes = if let FormerState::Present(ciphertext) = &self.former { ciphertext.len() } else { 0 };
        // The path is in the key, in the record and in a precondition.
        3 * self.row.path.len() + value_bytes + ROW_OVERHEAD_BYTES
    }
}

impl ChangeRecorder for History {
    fn record(&self, txn: &mut Txn) -> Result<Vec<Txn>, EngineError> {
        #[cfg(test)]
        txn.written_rows().for_each(|(row, _)| super::objects::kinds::assert_declared(row));
        if !self.config().is_enabled() {
            return Ok(Vec::new());
        }
        let notes = txn.take_history_notes().map(|notes| *notes).unwrap_or_default();
        if notes.is_exempt {
            return Ok(Vec::new());
        }
        let changes = self.changes_of(txn, &notes)?;
        let mut write_ahead = self.purge_rows(txn, &notes)?;
        if changes.is_empty() {
            return Ok(write_ahead);
        }
        // Retention runs only every few seconds.
        if changes.iter().any(|change| change.row.scope == Scope::Node) && self.usage.bytes(Scope::Node) > 2 * NODE_BYTES_MAX {
            return Err(EngineError::Unavailable("this cluster's settings change too fast for their history, try again".to_owned()));
        }
        changes.iter().for_each(|change| self.usage.add(change.row.scope, change.bytes()));
        let writer = ChangeWriter { stamp: self.next_stamp()?, author: FormerValue::tag_of(&notes.author), notes };
        if txn.bytes_written() + changes.iter().map(RowChange::bytes).sum::<usize>() <= ENTRY_BYTES {
            writer.write_values(txn, &changes);
            writer.write_records(txn, 0, changes.iter());
        } else {
            write_ahead.extend(writer.write_ahead(txn, &changes)?);
            writer.write_records(txn, 0, changes.iter().filter(|change| change.kind.is_some()));
        }
        Ok(write_ahead)
    }
}

impl History {
    pub(super) fn next_stamp(&self) -> Result<Stamp, EngineError> {
        let leadership = Some((self.ctx.raft.leading_term(), self.ctx.store.role().generation()));
        let mut clock = self.clock.0.lock();
        clock.last = clock.last.next().max(Stamp::at(self.ctx.now()));
        if clock.leadership != leadership {
            let reader = self.reader(&self.begin()?)?;
            while let Some(stored) = reader.first_change(&SCOPES, clock.last)? {
                clock.last = stored.next();
            }
            clock.leadership = leadership;
        }
        Ok(clock.last)
    }

    /// Returns when the objects that `txn` deletes will leave the history; `None` if it deletes no object with a history.
    ///
    /// The deletion of a missing row counts too, because the caller may lack the permission to read it.
    pub(crate) fn retains_deletions_until(&self, txn: &mut Txn) -> Result<Option<Timestamp>, EngineError> {
        if txn.history_notes().is_exempt {
            return Ok(None);
        }
        let rows: Vec<RowKey> = txn.written_rows().map(|(row, _)| row.clone()).collect();
        for row in rows {
            if txn.exists(&row)? || !matches!(row_kind(&self.mounts, &row)?, Some(RowKind::Object(..))) {
                continue;
            }
            if txn.stored(&row)?.is_none_or(|stored| is_retained(&row, &stored.value, txn.history_notes())) {
                return Ok(Some(self.ctx.now().plus(Ttl(self.config().retention_secs))));
            }
        }
        Ok(None)
    }

    fn changes_of(&self, txn: &mut Txn, notes: &HistoryNotes) -> Result<Vec<RowChange>, EngineError> {
        let mut rows = Vec::new();
        // A DR secondary changes its own settings, but neither trims nor undoes.
        let is_in_service = txn.reader().capabilities().local_writes;
        for (row, _) in txn.written_rows().filter(|(row, _)| is_in_service || row.scope != Scope::Node) {
            rows.extend(row_kind(&self.mounts, row)?.map(|kind| (row.clone(), matches!(kind, RowKind::Object(..)))));
        }
        let mut changes = Vec::with_capacity(rows.len());
        for (row, is_object) in rows {
            // The precondition on an object orders the stamps of its changes, and covers its parts.
            let stored = if is_object { txn.stored(&row)? } else { txn.reader().get(&row).map_err(BarrierError::from)? };
            let kind = match (&stored, txn.exists(&row)?) {
                (None, false) => continue,
                (None, true) => ChangeKind::Create,
                (Some(_), true) => ChangeKind::Update,
                (Some(_), false) => ChangeKind::Delete,
            };
            let former = match stored {
                None => FormerState::Absent,
                Some(stored) if is_retained(&row, &stored.value, notes) => FormerState::Present(stored.value),
                Some(_) => FormerState::Removed,
            };
            changes.push(RowChange { row, former, kind: is_object.then_some(kind) });
        }
        Ok(changes)
    }

    /// Removes the former values that the notes name. Returns those that don't fit into `txn`.
    fn purge_rows(&self, txn: &mut Txn, notes: &HistoryNotes) -> Result<Vec<Txn>, EngineError> {
        let mut purges = Vec::new();
        for row in &notes.purged {
            let reader = self.reader(txn)?;
            for stamp in reader.stamps(row, Stamp(0))? {
                let former = reader.former_value(row, stamp)?.filter(|former| matches!(former.state, FormerState::Present(_)));
                purges.extend(former.map(|_| history_keys::former_value(row, stamp)));
            }
        }
        let mut parts = Vec::new();
        for keys in purges.chunks(PURGES_MAX) {
            let mut part = txn.fork();
            keys.iter().try_for_each(|key| FormerValue::replace(&mut part, key, FormerState::Removed))?;
            part.mark_critical();
            parts.push(part);
        }
        if let Some(last) = parts.pop() {
            txn.merge(last);
        }
        Ok(parts)
    }
}

fn is_retained(row: &RowKey, ciphertext: &[u8], notes: &HistoryNotes) -> bool {
    !notes.purged.contains(row) && ciphertext.len() <= BATCH_BYTES_MAX
}

struct ChangeWriter {
    stamp: Stamp,
    author: AuthorTag,
    notes: HistoryNotes,
}

impl ChangeWriter {
    fn write_values(&self, txn: &mut Txn, changes: &[RowChange]) {
        for change in changes {
            let value = FormerValue { state: change.former.clone(), author: self.author };
            txn.put(history_keys::former_value(&change.row, self.stamp), value.encode());
        }
    }

    fn write_records<'c>(&self, txn: &mut Txn, part: usize, changes: impl Iterator<Item = &'c RowChange>) {
        let new_record = || ChangeRecord { author: self.notes.author.clone(), undo_id: self.notes.undo_id, ..ChangeRecord::default() };
        let mut records: BTreeMap<(Scope, &str), ChangeRecord> = BTreeMap::new();
        for RowChange { row, kind, .. } in changes {
            let partition = history_keys::partition(&row.path);
            let record = records.entry((row.scope, partition)).or_insert_with(new_record);
            let path = row.path[partition.len()..].to_owned();
            match kind {
                Some(kind) if part == 0 => record.objects.push((path, *kind)),
                _ => record.parts.push(path),
            }
        }
        for ((scope, partition), record) in records {
            txn.put_json(history_keys::change(scope, self.stamp, part, partition), &record);
        }
    }

    fn write_ahead(&self, txn: &Txn, mut changes: &[RowChange]) -> Result<Vec<Txn>, BarrierError> {
        let mut parts = Vec::new();
        while !changes.is_empty() {
            let (chunk, rest) = changes.split_at(count_for_entry(changes));
            let mut part = txn.fork();
            for change in chunk {
                part.stored(&change.row)?;
            }
            self.write_values(&mut part, chunk);
            self.write_records(&mut part, parts.len() + 1, chunk.iter());
            parts.push(part);
            changes = rest;
        }
        Ok(parts)
    }
}

/// Returns how many of the first changes fit into one entry; at least one.
fn count_for_entry(changes: &[RowChange]) -> usize {
    let mut bytes = 0;
    for (count, change) in changes.iter().enumerate() {
        bytes += change.bytes();
        if bytes > ENTRY_BYTES {
            return count.max(1);
        }
    }
    changes.len()
}
