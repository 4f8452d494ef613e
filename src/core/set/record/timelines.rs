//! Timelines show where a primary was rolled back, after the records from then have expired.
//!
//! A primary can't tell a restart from a rollback of its disks, so it begins a timeline after either. A secondary copies the list before
//! it applies a record. Two logs are then equal up to the first timeline that only one of them has, as with Kafka's leader epochs.

use serde::{Deserialize, Serialize};

use coffer_state_machine::DivergencePoint;
use coffer_types::{Timestamp, WalIndex};

const TIMELINES_MAX: usize = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Timeline {
    /// The last record of the preceding timeline.
    after: u64,
    /// Distinguishes timelines that begin after the same record. Only compared for equality.
    began_ms: u64,
}

/// The latest timelines of a log, the oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timelines(Vec<Timeline>);

impl Timelines {
    /// Begins a timeline after the record `end`. It replaces those of which this log has no record.
    pub fn begin(&mut self, end: WalIndex, now: Timestamp) {
        self.0.retain(|timeline| timeline.after < end.0);
        self.0.push(Timeline { after: end.0, began_ms: now.0 });
        let surplus = self.0.len().saturating_sub(TIMELINES_MAX);
        self.0.drain(..surplus);
    }

    /// Finds where this log, whose last record is `end`, has diverged from the log with the timelines `theirs`.
    pub fn divergence_from(&self, theirs: &Self, end: WalIndex) -> DivergencePoint {
        let horizon = self.horizon().max(theirs.horizon());
        if end.0 < horizon {
            // Nothing proves that the other log has the last record.
            return DivergencePoint::Before(end);
        }
        let forks = self.missing_in(theirs).chain(theirs.missing_in(self));
        match forks.filter(|after| (horizon..end.0).contains(after)).min() {
            Some(after) => DivergencePoint::After(WalIndex(after)),
            None => DivergencePoint::Unknown,
        }
    }

    /// Timelines that began before this record may have been dropped.
    fn horizon(&self) -> u64 {
        if self.0.len() < TIMELINES_MAX { 0 } else { self.0[0].after }
    }

    fn missing_in(&self, other: &Self) -> impl Iterator<Item = u64> {
        self.0.iter().filter(|timeline| !other.0.contains(timeline)).map(|timeline| timeline.after)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn restarted(mut timelines: Timelines, ends: impl IntoIterator<Item = u64>, now: u64) -> Timelines {
        ends.into_iter().for_each(|end| timelines.begin(WalIndex(end), Timestamp(now)));
        timelines
    }

    #[test]
    fn a_restart_is_a_rollback_only_for_a_secondary_with_later_records() {
        let secondary = restarted(Timelines::default(), [10, 20], 1);
        let check = |primary: &Timelines, end, expected| assert_eq!(secondary.divergence_from(primary, WalIndex(end)), expected);

        let later = restarted(secondary.clone(), [30, 90], 2);
        check(&later, 30, DivergencePoint::Unknown);
        check(&later, 31, DivergencePoint::After(WalIndex(30)));

        let at_the_same_record = restarted(secondary.clone(), [20], 2);
        check(&at_the_same_record, 20, DivergencePoint::Unknown);
        check(&at_the_same_record, 21, DivergencePoint::After(WalIndex(20)));

        let before_all = restarted(Timelines::default(), [5], 2);
        check(&before_all, 25, DivergencePoint::After(WalIndex(5)));
    }

    #[test]
    fn a_secondary_from_before_the_oldest_timeline_may_have_diverged() {
        let secondary = restarted(Timelines::default(), 1..=300, 1);
        let primary = restarted(secondary.clone(), 400..410, 2);
        assert_eq!(secondary.divergence_from(&primary, WalIndex(350)), DivergencePoint::Unknown);

        let primary = restarted(primary, 500..800, 3);
        assert_eq!(secondary.divergence_from(&primary, WalIndex(350)), DivergencePoint::Before(WalIndex(350)));
    }
}
