//! The latest changes of a cache's rows. A cached value is checked against them when it is used, so the apply loop needs no index from
//! rows to the values that depend on them.

use std::cell::Cell;
use std::collections::VecDeque;

/// A value that was not used during this many changes counts as outdated.
const CHANGES_MAX: usize = 1024;

/// Numbered changes.
#[derive(Debug)]
pub struct ChangeLog<C> {
    latest: VecDeque<C>,
    version: u64,
}

impl<C> Default for ChangeLog<C> {
    fn default() -> Self {
        Self { latest: VecDeque::new(), version: 0 }
    }
}

impl<C> ChangeLog<C> {
    /// Returns the number of the last change.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Appends a change.
    pub fn push(&mut self, change: C) {
        if self.latest.len() == CHANGES_MAX {
            self.latest.pop_front();
        }
        self.latest.push_back(change);
        self.version += 1;
    }

    /// Appends a change of all rows.
    pub fn push_unknown(&mut self) {
        self.latest.clear();
        self.version += 1;
    }

    /// Returns the changes after `version`; `None` if they are not retained.
    pub fn since(&self, version: u64) -> Option<impl Iterator<Item = &C>> {
        let count = usize::try_from(self.version.checked_sub(version)?).ok()?;
        Some(self.latest.range(self.latest.len().checked_sub(count)?..))
    }

    /// Reports whether no change after the version `checked` affects a value, and advances that version if so.
    pub fn revalidate(&self, checked: &Cell<u64>, affects: impl FnMut(&C) -> bool) -> bool {
        let is_current = self.since(checked.get()).is_some_and(|mut changes| !changes.any(affects));
        if is_current {
            checked.set(self.version);
        }
        is_current
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_outdated_by_its_own_change_and_by_changes_that_are_not_retained() {
        let mut log = ChangeLog::default();
        let [used, unused] = [Cell::new(0), Cell::new(0)];
        let is_own = |change: &&str| *change == "own";
        for _ in 0..=CHANGES_MAX {
            log.push("other");
            assert!(log.revalidate(&used, is_own));
        }
        assert!(!log.revalidate(&unused, is_own));
        for change in ["own", "other"] {
            log.push(change);
            assert!(!log.revalidate(&used, is_own));
        }
    }
}
