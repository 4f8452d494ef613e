//! Decides from the voters' comparisons whether a site's wall clock is wrong.

use std::collections::{BTreeMap, BTreeSet};

use crate::VoterId;

/// Reports whether a majority of all `voters` agree with each other on a time that `id` doesn't have. `disagreements` has the voters that
/// respond, each with those whose clocks differ from its own.
pub fn is_outvoted(id: &str, voters: usize, disagreements: &BTreeMap<&VoterId, &BTreeSet<VoterId>>) -> bool {
    let opponents = || disagreements.iter().filter(|(_, others)| others.contains(id));
    opponents().any(|(one, of_one)| {
        let allies = opponents().filter(|(other, of_other)| !of_one.contains(**other) && !of_other.contains(*one));
        allies.count() * 2 > voters
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is the time of a voter, and `-` a voter that doesn't respond. Returns the outvoted ones.
    fn outvoted(times: &str) -> Vec<usize> {
        let responding =
            Vec::from_iter(times.chars().enumerate().filter(|(_, time)| *time != '-').map(|(id, time)| (id.to_string(), time)));
        let others = |own| BTreeSet::from_iter(responding.iter().filter(|(_, time)| *time != own).map(|(id, _)| id.clone()));
        let sets = Vec::from_iter(responding.iter().map(|(id, time)| (id, others(*time))));
        let disagreements = sets.iter().map(|(id, others)| (*id, others)).collect();
        (0..times.len()).filter(|id| is_outvoted(&id.to_string(), times.len(), &disagreements)).collect()
    }

    #[test]
    fn only_a_majority_with_one_time_outvotes_a_clock() {
        assert_eq!(outvoted("baa"), [0]);
        assert_eq!(outvoted("aabca"), [2, 3]);
        for times in ["a", "ab", "aaa", "abc", "ab-", "aabb", "aab--"] {
            assert_eq!(outvoted(times), [0; 0], "{times}");
        }
    }
}
