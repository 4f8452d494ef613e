//! Joint consensus: finishes changes of voters that stalled between their two entries.
//!
//! A change of several voters takes two entries. Only the leader that proposed the first one
//! proposes the second. If leadership moves in between, every commit needs majorities of both sets of voters: one node less may fail, and a
//! new node never votes. The next leader finishes the change.

use std::time::Duration;

use openraft::{RaftMetrics, ServerState};
use tokio::time::Instant;

use super::{is_committed, is_joint};
use crate::types::{LogId, Types};

/// A change whose second entry isn't proposed within this time has stalled.
const STALLED_AFTER: Duration = Duration::from_secs(2);

/// The first entry of the change, and when this node saw it.
#[derive(Default)]
pub(crate) struct StalledChangeDetector(Option<(Option<LogId>, Instant)>);

impl StalledChangeDetector {
    /// Reports whether this node leads and the present change of voters has stalled.
    pub(crate) fn is_stalled(&mut self, metrics: &RaftMetrics<Types>, now: Instant) -> bool {
        let membership = &metrics.membership_config;
        if metrics.state != ServerState::Leader || !is_committed(metrics) || !is_joint(metrics) {
            self.0 = None;
            return false;
        }
        match self.0 {
            Some((id, since)) if id == *membership.log_id() => now.duration_since(since) > STALLED_AFTER,
            _ => {
                self.0 = Some((*membership.log_id(), now));
                false
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};
    use std::sync::Arc;

    use openraft::{Membership, StoredMembership};

    use super::*;
    use crate::types::{MemberInfo, log_id};

    /// Metrics of a leader whose newest membership, of `entry`, has these sets of voters.
    fn leads(entry: u64, voters: &[&[u64]]) -> RaftMetrics<Types> {
        let sets: Vec<BTreeSet<u64>> = voters.iter().map(|set| set.iter().copied().collect()).collect();
        let seats: BTreeMap<u64, MemberInfo> = (1..=4).map(|id| (id, MemberInfo::default())).collect();
        let mut now = RaftMetrics::new_initial(1);
        now.state = ServerState::Leader;
        now.membership_config = Arc::new(StoredMembership::new(Some(log_id(2, entry)), Membership::new(sets, seats).unwrap()));
        now.committed_membership_config = now.membership_config.clone();
        now
    }

    #[test]
    fn a_change_without_its_second_entry_has_stalled() {
        let (halfway, start) = (leads(7, &[&[1, 2, 3], &[1, 2, 3, 4]]), Instant::now());
        let later = |times: u32| start + (STALLED_AFTER + Duration::from_millis(1)) * times;
        let mut left_over = StalledChangeDetector::default();
        assert!(!left_over.is_stalled(&halfway, start), "whoever began it may be about to finish it");
        assert!(!left_over.is_stalled(&halfway, start + STALLED_AFTER));
        assert!(left_over.is_stalled(&halfway, later(1)));
        assert!(left_over.is_stalled(&halfway, later(1)), "until it is finished");
        assert!(!left_over.is_stalled(&leads(9, &[&[1, 2, 3, 4], &[1, 2, 3]]), later(1)), "that is another change");
        assert!(!left_over.is_stalled(&leads(10, &[&[1, 2, 3]]), later(2)), "it was finished");
        assert!(!left_over.is_stalled(&halfway, later(2)), "time begins anew");
    }

    #[test]
    fn only_a_leader_finishes_a_committed_change() {
        let halfway = leads(7, &[&[1, 2, 3], &[1, 2, 3, 4]]);
        let (mut follows, mut under_way) = (halfway.clone(), halfway.clone());
        follows.state = ServerState::Follower;
        under_way.committed_membership_config = leads(6, &[&[1, 2, 3]]).committed_membership_config;
        let start = Instant::now();
        let later = start + STALLED_AFTER * 2;
        for other in [follows, under_way] {
            let mut left_over = StalledChangeDetector::default();
            left_over.is_stalled(&other, start);
            assert!(!left_over.is_stalled(&other, later));
            assert!(!left_over.is_stalled(&halfway, later), "time begins with that");
        }
    }
}
