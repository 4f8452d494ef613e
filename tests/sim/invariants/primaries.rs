//! A replication set has at most one primary in each generation (docs/concepts/replication.md: generations and fencing).

use std::collections::BTreeMap;

use coffer::state_machine::ReplicationRole;

use super::{Commit, Invariant};

/// The primary of each generation, by replication set.
#[derive(Default)]
pub struct OnePrimaryPerGeneration(BTreeMap<(String, u64), usize>);

impl Invariant for OnePrimaryPerGeneration {
    fn name(&self) -> &'static str {
        "one primary per generation"
    }
    fn commits(&mut self, commit: &Commit<'_>) -> Result<(), String> {
        for role in commit.applied.iter().filter_map(|applied| applied.role.as_ref()) {
            let ReplicationRole::Primary { set, generation, .. } = role else { continue };
            let known = *self.0.entry((set.as_str().to_owned(), generation.0)).or_insert(commit.cluster);
            if known != commit.cluster {
                return Err(format!("clusters {known} and {} are both primaries in generation {generation}", commit.cluster));
            }
        }
        Ok(())
    }
}
