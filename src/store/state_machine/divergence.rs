//! Finds the point where two histories of a replication set diverged, by comparing positions of the records that both clusters keep.
//!
//! A position holds the hash of all records up to it. So if two clusters agree on a position, they agree on everything before it, and if they
//! differ there, they differ everywhere after it: a search over few positions finds the last common one.
//!
//! Not here: requesting positions from another cluster (`core::set`), what happens to records after the point (`core::set::divergence`).

use coffer_types::{Position, WalIndex};

/// Number of positions that one request may name.
pub const HISTORY_PROBES_MAX: usize = 64;

/// Positions that the kept records of a cluster reach.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HistoryRange {
    /// The position before the oldest kept record.
    pub first: Position,
    /// The current position.
    pub last: Position,
}

/// Result of a search for the last common record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DivergencePoint {
    /// This record is the last common one.
    After(WalIndex),
    /// The histories differ at this record already. Older records are missing on at least one side.
    Before(WalIndex),
    /// The other cluster keeps no record as old as our newest one. We may only lag behind.
    Unknown,
}

/// A search for the last common position. The caller compares the positions in [`Self::probes`] until there are none.
#[derive(Clone, Copy, Debug)]
pub struct DivergenceSearch {
    /// The oldest record that both keep.
    first: u64,
    /// The newest record that is known to be common.
    common: Option<u64>,
    /// The oldest record that is known to differ, or that only one side has.
    differs: u64,
    is_behind: bool,
}

impl DivergenceSearch {
    /// Begins a search between our history and another one.
    pub fn new(ours: HistoryRange, theirs: HistoryRange) -> Self {
        let first = ours.first.wal.max(theirs.first.wal).0;
        let last = ours.last.wal.min(theirs.last.wal).0;
        Self { first, common: None, differs: last.saturating_add(1), is_behind: ours.last.wal < theirs.first.wal }
    }

    /// The records whose positions are to be compared next; empty once the search has ended.
    pub fn probes(&self) -> Vec<WalIndex> {
        let start = self.common.map_or(self.first, |common| common.saturating_add(1));
        let count = self.differs.saturating_sub(start);
        let steps = HISTORY_PROBES_MAX as u64;
        if count <= steps {
            return (start..start + count).map(WalIndex).collect();
        }
        // The first and the last candidate are among them: most histories differ in few records, or in none.
        let at = |step: u64| u128::from(count - 1) * u128::from(step) / u128::from(steps - 1);
        (0..steps).map(|step| WalIndex(start + u64::try_from(at(step)).unwrap_or(u64::MAX))).collect()
    }

    /// Takes the result of one comparison.
    pub fn compared(&mut self, wal: WalIndex, is_common: bool) {
        if is_common {
            self.common = self.common.max(Some(wal.0));
        } else {
            self.differs = self.differs.min(wal.0);
        }
    }

    /// The result, once there are no more probes.
    pub fn result(&self) -> DivergencePoint {
        match self.common {
            Some(common) => DivergencePoint::After(WalIndex(common)),
            None if self.is_behind => DivergencePoint::Unknown,
            None => DivergencePoint::Before(WalIndex(self.differs)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coffer_types::HistoryHash;

    /// A history that differs from the common one after `common`. Keeps records from `first` to `last`.
    #[derive(Clone, Copy)]
    struct History {
        common: u64,
        first: u64,
        last: u64,
        name: u8,
    }

    impl History {
        fn at(&self, wal: u64) -> Position {
            Position { wal: WalIndex(wal), history: HistoryHash([if wal <= self.common { 0 } else { self.name }; 32]) }
        }
        fn range(&self) -> HistoryRange {
            HistoryRange { first: self.at(self.first), last: self.at(self.last) }
        }
    }

    #[track_caller]
    fn check(common: u64, ours: (u64, u64), theirs: (u64, u64), expected: DivergencePoint) {
        let ours = History { common, first: ours.0, last: ours.1, name: 1 };
        let theirs = History { common, first: theirs.0, last: theirs.1, name: 2 };
        let mut search = DivergenceSearch::new(ours.range(), theirs.range());
        let mut rounds = 0;
        loop {
            let probes = search.probes();
            if probes.is_empty() {
                break;
            }
            assert!(probes.len() <= HISTORY_PROBES_MAX && rounds < 12, "{probes:?}");
            assert!(probes.iter().all(|wal| wal.0 >= ours.first.max(theirs.first) && wal.0 <= ours.last.min(theirs.last)), "{probes:?}");
            probes.into_iter().for_each(|wal| search.compared(wal, ours.at(wal.0) == theirs.at(wal.0)));
            rounds += 1;
        }
        assert_eq!(search.result(), expected);
    }

    #[test]
    fn the_last_common_record_is_found_if_both_keep_it() {
        let after = |wal| DivergencePoint::After(WalIndex(wal));
        check(5, (0, 9), (0, 7), after(5));
        check(0, (0, 9), (0, 7), after(0));
        // One side has nothing of its own: a primary that lost its newest records, and a secondary that lags behind.
        check(7, (0, 9), (0, 7), after(7));
        check(7, (0, 7), (0, 9), after(7));
        check(7, (3, 7), (7, 9), after(7));
        check(0, (0, 0), (0, 0), after(0));
        for common in [0, 1, 4_999, 1_000_000, 1_234_567, 5_000_000] {
            check(common, (0, 6_000_000), (0, 5_000_000), after(common));
        }
        check(u64::MAX / 3, (0, u64::MAX / 2), (0, u64::MAX / 2), after(u64::MAX / 3));
    }

    #[test]
    fn records_that_are_no_longer_kept_leave_a_bound() {
        check(2, (4, 9), (0, 7), DivergencePoint::Before(WalIndex(4)));
        check(2, (0, 9), (5, 7), DivergencePoint::Before(WalIndex(5)));
        // Ours begin after theirs end.
        check(2, (8, 9), (0, 5), DivergencePoint::Before(WalIndex(6)));
        check(2, (0, 4), (5, 9), DivergencePoint::Unknown);
    }
}
