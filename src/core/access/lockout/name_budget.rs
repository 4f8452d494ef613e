//! Limits the number of remembered user names: counted in storage from time to time, and decremented in between.
//!
//! Deleted rows are noticed only at the next count, so no failed login has to write a shared counter.

use parking_lot::Mutex;

use crate::base::keys;
use coffer_barrier::{BarrierError, Txn};
use coffer_types::Timestamp;

/// How long the result of a count without free slots is used, in milliseconds.
const COUNT_AGAIN_MS: u64 = 10_000;

/// Remaining number of names.
#[derive(Debug)]
pub(super) struct NameBudget(Mutex<BudgetState>);

#[derive(Debug)]
struct BudgetState {
    most: usize,
    left: usize,
    at: Option<Timestamp>,
}

impl NameBudget {
    pub(super) fn new(most: usize) -> Self {
        Self(Mutex::new(BudgetState { most, left: 0, at: None }))
    }

    /// Takes a slot for a new name. If the transaction isn't committed, the slot is lost until the next count.
    pub(super) fn take(&self, txn: &Txn, now: Timestamp) -> Result<bool, BarrierError> {
        let mut counted = self.0.lock();
        if counted.left == 0 && counted.at.is_none_or(|at| now.0.abs_diff(at.0) >= COUNT_AGAIN_MS) {
            let most = counted.most;
            counted.left = most.saturating_sub(txn.stored_paths(&keys::lockouts_seen(), None, most)?.len());
            counted.at = Some(now);
            if counted.left == 0 {
                tracing::warn!(most, "too many user names with failed logins, ignoring new names of unknown users");
            }
        }
        let has_room = counted.left > 0;
        counted.left = counted.left.saturating_sub(1);
        Ok(has_room)
    }

    /// Discards the count, because another node was active and may have written names.
    pub(super) fn reset(&self) {
        let mut counted = self.0.lock();
        (counted.left, counted.at) = (0, None);
    }

    #[cfg(test)]
    pub(super) fn shrink(&self, most: usize) {
        *self.0.lock() = BudgetState { most, left: 0, at: None };
    }
}
