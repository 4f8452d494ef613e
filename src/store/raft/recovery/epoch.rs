//! Epoch: the terms since the last recovery from quorum loss. Nodes of different epochs reject each other's messages.
//!
//! Each term contains its epoch, so each message and each entry does. Elections raise the term by one and never reach the end of an epoch;
//! only `recovery` begins the next one. The entry that it appends has the term of the log's last entry, moved into the first half of the
//! new epoch, and elections use the second half. So survivors that are recovered with the same members keep the order of their logs, and
//! entries with equal ids follow equal entries.

/// Number of terms in half an epoch: more than a group can elect leaders.
const HALF_EPOCH_TERMS: u64 = 1 << 32;

/// Returns the epoch of a term. Groups that never lost a majority are in epoch 0.
pub fn of(term: u64) -> u64 {
    (term / HALF_EPOCH_TERMS).div_ceil(2)
}

/// Returns the first two terms of the next epoch for a log whose last entry has term `last`: the term of the entry that recovers the group,
/// and the term that the recovered node votes in. `led` is the term of the last leader: the log of a node that was still joining may end in
/// an earlier epoch.
pub fn next(last: u64, led: u64) -> (u64, u64) {
    let begins = (of(last.max(led)) * 2 + 1) * HALF_EPOCH_TERMS;
    (begins + last % HALF_EPOCH_TERMS, begins + HALF_EPOCH_TERMS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elections_stay_in_their_epoch() {
        for (term, epoch) in [
            (0, 0),
            (1, 0),
            (HALF_EPOCH_TERMS - 1, 0),
            (HALF_EPOCH_TERMS, 1),
            (2 * HALF_EPOCH_TERMS, 1),
            (3 * HALF_EPOCH_TERMS - 1, 1),
            (3 * HALF_EPOCH_TERMS, 2),
            (4 * HALF_EPOCH_TERMS, 2),
        ] {
            assert_eq!(of(term), epoch, "{term}");
        }
    }

    #[test]
    fn a_recovery_begins_an_epoch_and_keeps_the_order_of_logs() {
        let (entry, voted) = next(7, 7);
        assert_eq!((of(entry), of(voted)), (1, 1));
        assert!(entry < voted, "no leader is ever elected in the term of that entry");
        assert!(next(6, 7).0 < entry && next(6, 7).1 == voted, "whoever has more goes on having more");
        let (again, later) = next(voted + 1, voted + 1);
        assert_eq!((of(again), of(later)), (2, 2));
        assert_eq!(of(next(entry, 7).0), 2, "also when nobody was elected in between");
        assert_eq!(of(next(7, entry).0), 2, "also for a log that ends before that epoch");
    }
}
