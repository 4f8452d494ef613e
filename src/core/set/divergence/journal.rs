//! The journal of a filtered secondary: which rows its last entries have written. It keeps no records, so this is how it finds the writes
//! that a new primary lacks.
//!
//! The journal is a ring, indexed by the position after each entry. Entries link to each other by position and history hash, so an
//! overwritten or missing slot ends the chain. A snapshot covers what the chain doesn't reach.

use serde::{Deserialize, Serialize};

use super::fork_point::LastCommonRecord;
use super::{AbandonedHistory, Divergence, OwnWrites, WriteSource};
use crate::base::{WriteError, keys};
use coffer_sdk::EngineError;
use coffer_state_machine::Command;
use coffer_types::{HistoryHash, Position, WalIndex};

/// Number of records that the journal covers at least.
const SLOTS: u64 = 2048;

/// One entry of the secondary's Raft log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct JournalEntry {
    after_wal: u64,
    after_history: String,
    pub wal: u64,
    history: String,
    pub at_ms: u64,
    /// Paths of the shared rows that it has written.
    pub rows: Vec<String>,
}

impl JournalEntry {
    fn after(&self) -> Option<Position> {
        Some(Position { wal: WalIndex(self.after_wal), history: HistoryHash(hex::decode(&self.after_history).ok()?.try_into().ok()?) })
    }
}

impl Divergence {
    /// Stores which rows `command` writes after the position `after`.
    pub(in crate::set) async fn journal(&self, after: Position, command: &Command) -> Result<(), WriteError> {
        let Command::Repair { ops, done: Some(upto), at, .. } = command else { return Ok(()) };
        let entry = JournalEntry {
            after_wal: after.wal.0,
            after_history: hex::encode(after.history.0),
            wal: upto.wal.0,
            history: hex::encode(upto.history.0),
            at_ms: at.0,
            rows: ops.iter().map(|op| op.key().path.to_string()).collect(),
        };
        let stored = self.ctx.write(|txn| {
            txn.put_json(keys::journal_slot(entry.wal % SLOTS), &entry);
            Ok(())
        });
        stored.await
    }

    /// The current position, and the entries that have led to it, the newest first.
    fn chain(&self) -> Result<(Position, Vec<JournalEntry>), EngineError> {
        let mut txn = self.begin()?;
        let end = txn.reader().positions().performance;
        let mut position = Some(end);
        let mut entries = Vec::new();
        while let Some(Position { wal, history }) = position {
            let entry: Option<JournalEntry> = txn.get_json(&keys::journal_slot(wal.0 % SLOTS))?;
            let entry = entry.filter(|entry| entry.history == hex::encode(history.0) && entry.after_wal < wal.0);
            position = entry.as_ref().and_then(JournalEntry::after);
            entries.extend(entry);
        }
        Ok((end, entries))
    }

    /// The positions that this copy has had, as far as the journal reaches, the newest first.
    pub(in crate::set) fn journal_positions(&self) -> Result<Vec<Position>, EngineError> {
        let (end, entries) = self.chain()?;
        Ok([end].into_iter().chain(entries.iter().filter_map(JournalEntry::after)).collect())
    }

    /// As [`Self::abandoned_after`], on a filtered secondary.
    pub(in crate::set) fn abandoned_in_journal(&self, common: LastCommonRecord) -> Result<Option<AbandonedHistory>, EngineError> {
        let (end, mut entries) = self.chain()?;
        entries.retain(|entry| entry.wal > common.at.wal);
        let total = self.writes_after(&mut self.begin()?, WalIndex(common.at.wal))?.total;
        let expired = entries.last().map_or(end.wal.0, |oldest| oldest.after_wal).saturating_sub(common.at.wal).min(total);
        let source = WriteSource::Journal(entries);
        Ok((common.at.wal < end.wal.0).then_some(AbandonedHistory { common, end, writes: OwnWrites { total, expired }, source }))
    }
}
