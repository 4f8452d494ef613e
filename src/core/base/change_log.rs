//! The latest changes of a cache's rows. A cached value is checked against them when it is used, so the apply loop needs no index from
//! rows to the values that depend on them.

use std::cell::Cell;
use std::collections::BTreeMap;

/// A value that was not used during changes of this many rows counts as outdated.
const CHANGES_MAX: usize = 1024;

/// Numbered changes. Only the last of equal changes is retained, so a row that is rewritten in a loop displaces no other.
#[derive(Debug)]
pub struct ChangeLog<C> {
    latest: BTreeMap<u64, C>,
    /// Inverse of `latest`.
    versions: BTreeMap<C, u64>,
    /// Version of the last change that is no longer retained.
    truncated: u64,
    version: u64,
}

impl<C> Default for ChangeLog<C> {
    fn default() -> Self {
        Self { latest: BTreeMap::new(), versions: BTreeMap::new(), truncated: 0, version: 0 }
    }
}

impl<C: Clone + Ord> ChangeLog<C> {
    /// Returns the number of the last change.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Appends a change.
    pub fn push(&mut self, change: C) {
        self.version += 1;
        if let Some(earlier) = self.versions.insert(change.clone(), self.version) {
            self.latest.remove(&earlier);
        }
        self.latest.insert(self.version, change);
        if self.latest.len() > CHANGES_MAX
            && let Some((version, oldest)) = self.latest.pop_first()
        {
            self.versions.remove(&oldest);
            self.truncated = version;
        }
    }

    /// Appends a change of all rows.
    pub fn push_unknown(&mut self) {
        let version = self.version + 1;
        *self = Self { version, truncated: version, ..Self::default() };
    }

    /// Returns the changes after `version`; `None` if they are not retained.
    pub fn since(&self, version: u64) -> Option<impl Iterator<Item = &C>> {
        let is_retained = (self.truncated..=self.version).contains(&version);
        is_retained.then(|| self.latest.range(version + 1..).map(|(_, change)| change))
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

    const OWN: usize = usize::MAX;

    fn is_current(log: &ChangeLog<usize>, checked: &Cell<u64>) -> bool {
        log.revalidate(checked, |change| *change == OWN)
    }

    #[test]
    fn a_value_is_outdated_by_its_own_change_and_by_changes_that_are_not_retained() {
        let mut log = ChangeLog::default();
        let [used, unused] = [Cell::new(0), Cell::new(0)];
        for other in 0..=CHANGES_MAX {
            log.push(other);
            assert!(is_current(&log, &used));
        }
        assert!(!is_current(&log, &unused));
        for change in [OWN, 0, OWN].into_iter().chain(0..=CHANGES_MAX) {
            log.push(change);
            assert!(!is_current(&log, &used));
        }
        used.set(log.version());
        log.push_unknown();
        assert!(!is_current(&log, &used));
    }

    #[test]
    fn rows_that_are_rewritten_in_a_loop_outdate_no_other_value() {
        let mut log = ChangeLog::default();
        (0..10 * CHANGES_MAX).for_each(|number| log.push(number % 3));
        assert_eq!(log.since(0).unwrap().count(), 3);
        assert!(is_current(&log, &Cell::new(0)));
    }
}
