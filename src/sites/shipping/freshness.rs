//! Replication lag of a secondary as time, also while nothing is written. Pure.
//!
//! A mark holds the position that the primary had at a certain time. Once the copy has reached the position, it has all data of that time.
//! Both clusters keep marks: the secondary for applied records, the primary for acknowledged ones.

use std::collections::VecDeque;

use coffer_types::{Timestamp, WalIndex};

/// Maximum number of marks that are not reached yet: one minute of heartbeats.
const MARKS_MAX: usize = 64;

/// The marks of one copy.
#[derive(Clone, Debug, Default)]
pub struct LagTracker {
    waiting: VecDeque<(Timestamp, WalIndex)>,
    fresh_at: Option<Timestamp>,
    primary_at: WalIndex,
    reached: WalIndex,
}

impl LagTracker {
    /// Adds a mark: at `now` of the primary's clock, the primary's position was `at`.
    pub fn mark(&mut self, now: Timestamp, at: WalIndex) {
        self.primary_at = at;
        if self.waiting.len() == MARKS_MAX {
            // Keep the oldest mark, which is reached next, and remove one from the middle.
            self.waiting.remove(MARKS_MAX / 2);
        }
        self.waiting.push_back((now, at));
        self.settle();
    }

    /// Updates the primary's position without a mark, because no copy is connected.
    pub fn set_primary_position(&mut self, at: WalIndex) {
        self.primary_at = self.primary_at.max(at);
    }

    /// Updates the copy's position.
    pub fn reach(&mut self, at: WalIndex) {
        self.reached = at;
        self.settle();
    }

    /// Updates the copy's position after a record that the primary committed at `time`: the copy has all data of that time. Records arrive
    /// more often than marks. `time` is zero before the first record.
    pub fn set_local_position_at(&mut self, at: WalIndex, time: Timestamp) {
        self.reach(at);
        self.fresh_at = self.fresh_at.max(Some(time).filter(|time| time.0 > 0));
    }

    fn settle(&mut self) {
        while let Some((time, _)) = self.waiting.pop_front_if(|(_, at)| *at <= self.reached) {
            self.fresh_at = self.fresh_at.max(Some(time));
        }
    }

    /// The primary's time up to which the copy is complete; `None` before the first mark was reached.
    pub fn fresh_at(&self) -> Option<Timestamp> {
        self.fresh_at
    }

    /// The copy's position.
    pub fn reached(&self) -> WalIndex {
        self.reached
    }

    /// Number of records that are known to be missing.
    pub fn records_behind(&self) -> u64 {
        self.primary_at.0.saturating_sub(self.reached.0)
    }

    /// Reports whether the primary has reported its position.
    pub fn has_primary_position(&self) -> bool {
        self.primary_at.0 > 0 || self.reached.0 == 0 && self.fresh_at.is_some()
    }

    /// Age of the copy in milliseconds; zero while it is complete.
    pub fn lag_ms(&self, now: Timestamp) -> Option<u64> {
        match self.fresh_at {
            _ if self.primary_at.0 > 0 && self.records_behind() == 0 => Some(0),
            Some(fresh_at) => Some(now.0.saturating_sub(fresh_at.0)),
            None => None,
        }
    }

    /// Age of the newest reached mark in milliseconds: Vault's canary age. Includes the difference of both clocks.
    pub fn age_ms(&self, now: Timestamp) -> Option<u64> {
        self.fresh_at.map(|fresh_at| now.0.saturating_sub(fresh_at.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lag_is_the_age_of_the_newest_reached_mark() {
        let mut copy = LagTracker::default();
        assert_eq!(copy.lag_ms(Timestamp(1)), None);
        copy.mark(Timestamp(1000), WalIndex(5));
        copy.mark(Timestamp(2000), WalIndex(9));
        assert_eq!((copy.fresh_at(), copy.records_behind()), (None, 9));
        copy.reach(WalIndex(6));
        assert_eq!((copy.fresh_at(), copy.records_behind()), (Some(Timestamp(1000)), 3));
        assert_eq!(copy.lag_ms(Timestamp(3500)), Some(2500));
        copy.reach(WalIndex(9));
        assert_eq!((copy.lag_ms(Timestamp(3500)), copy.age_ms(Timestamp(3500))), (Some(0), Some(1500)));
        copy.mark(Timestamp(4000), WalIndex(9));
        assert_eq!(copy.age_ms(Timestamp(4001)), Some(1));
    }

    /// A replaced primary that follows its successor returns to an earlier position.
    #[test]
    fn a_copy_that_returns_to_an_earlier_position_lags_again() {
        let mut copy = LagTracker::default();
        copy.reach(WalIndex(9));
        copy.mark(Timestamp(1000), WalIndex(8));
        copy.reach(WalIndex(6));
        assert_eq!(copy.records_behind(), 2);
    }

    #[test]
    fn records_update_the_lag_between_two_marks() {
        let mut copy = LagTracker::default();
        copy.mark(Timestamp(1000), WalIndex(5));
        copy.reach(WalIndex(5));
        // Three more records have arrived, and two are applied.
        copy.set_primary_position(WalIndex(8));
        copy.set_local_position_at(WalIndex(7), Timestamp(1900));
        assert_eq!((copy.records_behind(), copy.lag_ms(Timestamp(1980))), (1, Some(80)));
        // The clocks of two nodes may differ. The copy must not become older.
        copy.set_local_position_at(WalIndex(8), Timestamp(1850));
        assert_eq!((copy.lag_ms(Timestamp(1990)), copy.age_ms(Timestamp(1990))), (Some(0), Some(90)));
    }

    #[test]
    fn a_copy_has_no_lag_during_the_initial_sync() {
        let mut copy = LagTracker::default();
        copy.set_local_position_at(WalIndex(0), Timestamp(0));
        assert_eq!(copy.fresh_at(), None);
    }

    #[test]
    fn marks_are_bounded_and_the_oldest_is_kept() {
        let mut copy = LagTracker::default();
        for n in 1..1000 {
            copy.mark(Timestamp(n), WalIndex(n));
        }
        assert_eq!(copy.waiting.len(), MARKS_MAX);
        copy.reach(WalIndex(1));
        assert_eq!(copy.fresh_at(), Some(Timestamp(1)));
    }
}
