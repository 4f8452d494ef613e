//! Builds the write batch of a commit, and the version after it.

use bytes::Bytes;
use rocksdb::WriteBatch;

use super::families::{END, Family, encode_index_key, encode_position, encode_record, encode_row, meta_key, wal_key, wal_keys};
use super::pages::{PageChanges, TreeRow};
use super::records::RetainedRecords;
use super::version::{DR_ROLE, KEY_USES, POSITIONS, ROLE, StateVersion, positions_out};
use crate::{CommitMetadata, WalRetention, shared_log_change};
use coffer_state_machine::{AppliedEntry, ApplyOutcome, RowWrite, WalLog, encode_role};
use coffer_types::{Position, Revision, WalIndex};

const LOGS: [WalLog; 2] = [WalLog::Performance, WalLog::Dr];

/// Estimated overhead of a row in a batch: keys of two families, lengths, the sum of the page.
const ROW_OVERHEAD: usize = 300;
/// Estimated size of a batch without rows and records.
const BATCH_OVERHEAD: usize = 512;

/// Estimates the batch size of these entries, to allocate it once.
fn estimate_batch_bytes(applied: &[AppliedEntry]) -> usize {
    let rows = applied.iter().flat_map(|applied| &applied.rows).map(|row| row.value.as_ref().map_or(0, Bytes::len) + ROW_OVERHEAD);
    let records = applied.iter().flat_map(|applied| &applied.records).map(|(_, record)| record.len() + ROW_OVERHEAD);
    let dr_records = applied.iter().flat_map(|applied| &applied.dr_records).map(|(_, record)| record.len() + ROW_OVERHEAD);
    rows.chain(records).chain(dr_records).sum::<usize>() + BATCH_OVERHEAD
}

/// Collects the writes of entries on top of a version.
pub(super) struct CommitBuilder {
    batch: WriteBatch,
    next: StateVersion,
    pages: PageChanges,
    /// Rows of the DR log. Written together, because RocksDB inserts consecutive keys without a search.
    dr_rows: Vec<(WalIndex, Vec<u8>)>,
    /// For each of [`LOGS`], the position before its first retained record, before this commit.
    log_starts: [Position; 2],
    /// Reused to encode rows and keys.
    buffer: Vec<u8>,
}

impl CommitBuilder {
    /// Creates an empty batch on top of `now`, with capacity for `applied`.
    pub(super) fn on(now: &StateVersion, applied: &[AppliedEntry]) -> Self {
        let batch = WriteBatch::with_capacity_bytes(estimate_batch_bytes(applied));
        let pages = PageChanges::with_capacity(applied.iter().map(|applied| applied.pages.len()).sum());
        let next = StateVersion { commit: now.commit + 1, ..now.clone() };
        next.database.row_cache.begin_commit(next.commit);
        Self { batch, next, pages, dr_rows: Vec::new(), log_starts: LOGS.map(|log| now.records(log).after), buffer: Vec::new() }
    }

    /// Returns the batch, and the version that results from it.
    pub(super) fn finish(mut self) -> (WriteBatch, StateVersion) {
        self.write_pages();
        for (wal, row) in std::mem::take(&mut self.dr_rows) {
            self.put(Family::Wal, wal_key(WalLog::Dr, wal), row);
        }
        for (log, before) in LOGS.into_iter().zip(self.log_starts) {
            let start = self.next.records(log).after;
            if start != before {
                self.put(Family::Meta, RetainedRecords::names(log).0, encode_position(start));
            }
        }
        self.put(Family::Meta, POSITIONS, positions_out(&self.next.positions));
        self.put(Family::Meta, KEY_USES, self.next.key_uses.encode());
        self.put(Family::Meta, RetainedRecords::names(WalLog::Performance).1, self.next.shared_records.kept.bytes.to_be_bytes());
        if self.next.dr_records.kept.last.0 > 0 {
            self.put(Family::Meta, RetainedRecords::names(WalLog::Dr).1, self.next.dr_records.kept.bytes.to_be_bytes());
        }
        (self.batch, self.next)
    }

    /// Adds the effects of an entry.
    pub(super) fn add(&mut self, applied: &AppliedEntry) {
        if !matches!(applied.outcome, ApplyOutcome::Committed(_)) {
            return;
        }
        if applied.wipe {
            self.wipe();
        }
        for row in &applied.rows {
            self.row(row, Revision(applied.at.0));
        }
        for ((scope, page), sum) in &applied.pages {
            self.pages.push(*scope, *page, *sum);
        }
        let (restart, records) = shared_log_change(applied, [&self.next.role, &self.next.dr_role]);
        if let Some(after) = restart {
            self.forget_records(WalLog::Performance, after);
        }
        for (wal, record) in records {
            self.keep(WalLog::Performance, self.shared_position(*wal, record, applied), record);
        }
        if let Some(after) = applied.forget_dr_records {
            self.forget_records(WalLog::Dr, after);
        } else if self.next.dr_records.upto != self.next.positions.dr {
            // Stored by 0.1.0: the position of a DR secondary, without the records that lead to it.
            self.forget_records(WalLog::Dr, self.next.positions.dr);
        }
        for (position, record) in &applied.dr_records {
            self.keep(WalLog::Dr, *position, record);
        }
        self.next.positions = applied.positions;
        self.next.key_uses = applied.key_uses;
        if let Some(role) = &applied.role {
            self.put(Family::Meta, ROLE, encode_role(role));
            self.next.role = role.clone();
        }
        if let Some(role) = &applied.dr_role {
            self.put(Family::Meta, DR_ROLE, encode_role(role));
            self.next.dr_role = role.clone();
        }
    }

    /// Adds metadata of `raft`.
    pub(super) fn meta(&mut self, meta: &CommitMetadata) {
        for (name, bytes) in meta {
            self.put(Family::Meta, meta_key(name), bytes);
        }
    }

    /// Removes records of `log` up to and including `upto`, which have `bytes` bytes.
    pub(super) fn trim(&mut self, log: WalLog, upto: Position, bytes: u64) {
        let kept = &mut self.next.records_mut(log).kept;
        let from = wal_key(log, kept.first);
        *kept = if upto.wal >= kept.last {
            WalRetention::default()
        } else {
            WalRetention { first: upto.wal.next(), bytes: kept.bytes.saturating_sub(bytes), ..*kept }
        };
        self.delete_range(Family::Wal, from, wal_key(log, upto.wal.next()));
        self.next.records_mut(log).after = upto;
    }

    /// Returns the position after the next record of the shared log.
    fn shared_position(&self, wal: WalIndex, record: &[u8], applied: &AppliedEntry) -> Position {
        let (before, after) = (self.next.positions.performance, applied.positions.performance);
        let retained = &self.next.shared_records;
        // The position after an entry with one record has that record's hash already.
        let is_hashed = retained.upto == before && before.wal.next() == wal && after.wal == wal && applied.forget_records.is_none();
        let hash = || Position { wal, history: retained.upto.history.then(record) };
        debug_assert!(!is_hashed || hash() == after);
        if is_hashed { after } else { hash() }
    }

    fn keep(&mut self, log: WalLog, position: Position, record: &[u8]) {
        let RetainedRecords { kept, upto, .. } = self.next.records_mut(log);
        let Position { wal, history } = position;
        *upto = position;
        let first = if kept.last.0 == 0 { wal } else { kept.first };
        *kept = WalRetention { first, last: wal, bytes: kept.bytes + record.len() as u64 };
        match log {
            WalLog::Performance => self.put(Family::Wal, wal_key(log, wal), encode_record(history, record)),
            WalLog::Dr => self.dr_rows.push((wal, encode_record(history, record))),
        }
    }

    fn write_pages(&mut self) {
        let changes = std::mem::take(&mut self.pages);
        if changes.as_bytes().is_empty() {
            return;
        }
        self.put(Family::Tree, self.next.trees.next_key(), changes.as_bytes());
        self.next.trees.append(changes);
        if let Some((branches, [from, to])) = self.next.trees.compact() {
            self.delete_range(Family::Tree, from, to);
            branches.into_iter().for_each(|row| self.tree_row(row));
        }
    }

    fn tree_row(&mut self, (key, row): TreeRow) {
        match row {
            Some(row) => self.put(Family::Tree, key, row),
            None => self.delete(Family::Tree, key),
        }
    }

    fn wipe(&mut self) {
        self.next.database.row_cache.clear();
        self.next.database.listing_cache.invalidate_all(self.next.commit);
        for family in [Family::Shared, Family::Local, Family::Tree, Family::PageIndex] {
            self.delete_range(family, [], END);
        }
        self.next.trees.clear();
        self.pages = PageChanges::default();
    }

    fn forget_records(&mut self, log: WalLog, after: Position) {
        if log == WalLog::Dr {
            self.dr_rows.clear();
        }
        // A filtered secondary never keeps records, and each range deletion slows down later reads.
        if self.next.records(log).kept.last > WalIndex(0) {
            let (from, to) = wal_keys(log);
            self.delete_range(Family::Wal, from, to);
        }
        *self.next.records_mut(log) = RetainedRecords { kept: WalRetention::default(), after, upto: after };
    }

    /// Writes a row. The page index changes when a row is created or deleted, not when its value changes.
    fn row(&mut self, row: &RowWrite, at: Revision) {
        let Self { batch, next: StateVersion { database, commit, .. }, buffer, .. } = self;
        let (scope, path) = (row.key.scope, &*row.key.path);
        let family = Family::of(scope).handle(&database.db);
        match &row.value {
            Some(value) => {
                database.row_cache.update(&row.key, at, value, *commit);
                buffer.clear();
                encode_row(buffer, at, value);
                batch.put_cf(family, path, &buffer);
            }
            None => {
                database.row_cache.remove(&row.key);
                batch.delete_cf(family, path);
            }
        }
        if !row.existed || row.value.is_none() {
            database.listing_cache.invalidate(&row.key, *commit);
        }
        if let Some(page) = row.page.filter(|_| row.existed != row.value.is_some()) {
            let index = Family::PageIndex.handle(&database.db);
            buffer.clear();
            encode_index_key(buffer, scope, page, path);
            if row.existed { batch.delete_cf(index, &buffer) } else { batch.put_cf(index, &buffer, []) }
        }
    }

    fn put(&mut self, family: Family, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) {
        self.batch.put_cf(family.handle(&self.next.database.db), key, value);
    }
    fn delete(&mut self, family: Family, key: impl AsRef<[u8]>) {
        self.batch.delete_cf(family.handle(&self.next.database.db), key);
    }
    fn delete_range(&mut self, family: Family, from: impl AsRef<[u8]>, to: impl AsRef<[u8]>) {
        self.batch.delete_range_cf(family.handle(&self.next.database.db), from.as_ref(), to.as_ref());
    }
}
