//! Accounting of a move: each row of a backup is carried, bookkeeping of the old server, or in the report.
//!
//! The ledger has one byte for each row. Not here: rows that no translation has read or skipped (`read_rows`).

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU8, AtomicUsize};

const UNMARKED: u8 = 0;
const NO_ROW: usize = usize::MAX;

/// Result of a move for one row. Of two results for the same row, the greater one is valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowOutcome {
    /// The content is in the new cluster.
    Carried = 1,
    /// The new cluster doesn't need the row: an index, a key of the barrier, a counter, an expired token.
    Bookkeeping = 2,
    /// The report names the row, or the part of it that is not carried.
    Reported = 3,
}

/// Number of rows with each [`RowOutcome`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RowCounts {
    /// Carried rows.
    pub carried: u64,
    /// Bookkeeping of the old server.
    pub bookkeeping: u64,
    /// Rows in the report.
    pub reported: u64,
}

/// Outcomes by the position of the row. Clones share them.
#[derive(Clone, Default)]
pub(super) struct Ledger {
    outcomes: Arc<[AtomicU8]>,
    /// Position of the row that is being translated.
    current: Arc<AtomicUsize>,
}

impl std::fmt::Debug for Ledger {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Ledger({} rows)", self.outcomes.len())
    }
}

impl Ledger {
    pub(super) fn new(rows: u64) -> Self {
        Self { outcomes: (0..rows).map(|_| AtomicU8::new(UNMARKED)).collect(), current: Arc::new(AtomicUsize::new(NO_ROW)) }
    }

    pub(super) fn clear(&self) {
        self.outcomes.iter().for_each(|outcome| outcome.store(UNMARKED, Relaxed));
        self.end_row();
    }

    pub(super) fn mark(&self, position: usize, outcome: RowOutcome) {
        if let Some(stored) = self.outcomes.get(position) {
            stored.fetch_max(outcome as u8, Relaxed);
        }
    }

    /// Begins the translation of a row, which is carried unless a loss follows.
    pub(super) fn begin_row(&self, position: usize) {
        self.mark(position, RowOutcome::Carried);
        self.current.store(position, Relaxed);
    }

    pub(super) fn end_row(&self) {
        self.current.store(NO_ROW, Relaxed);
    }

    /// Attributes a loss to the row that was decrypted last.
    pub(super) fn report_current(&self) {
        self.mark(self.current.load(Relaxed), RowOutcome::Reported);
    }

    pub(super) fn outcome(&self, position: usize) -> Option<RowOutcome> {
        let stored = self.outcomes.get(position)?.load(Relaxed);
        [RowOutcome::Carried, RowOutcome::Bookkeeping, RowOutcome::Reported].into_iter().find(|outcome| *outcome as u8 == stored)
    }
}
