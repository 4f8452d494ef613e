//! A secondary's history is a prefix of its primary's: a primary has been at every position that a secondary reaches.

use std::collections::BTreeSet;

use coffer::state_machine::{ApplyOutcome, ReplicationRole, SyncState};

use super::{Commit, Invariant};

/// Positions that primaries have reached.
#[derive(Default)]
pub struct SecondariesFollow(BTreeSet<(u64, [u8; 32])>);

impl Invariant for SecondariesFollow {
    fn name(&self) -> &'static str {
        "a secondary's history is a prefix of its primary's"
    }
    fn commits(&mut self, commit: &Commit<'_>) -> Result<(), String> {
        for (applied, _, role) in commit.with_roles() {
            if !matches!(applied.outcome, ApplyOutcome::Committed(_)) {
                continue;
            }
            let position = applied.positions.performance;
            let reached = (position.wal.0, position.history.0);
            match &role {
                // Positions don't match during the bootstrap, when counting starts from zero.
                ReplicationRole::Secondary { sync: SyncState::Initial, .. } => {}
                // Nor while a secondary switches to another history.
                ReplicationRole::Secondary { .. } if applied.forget_records.is_some() => drop(self.0.insert(reached)),
                ReplicationRole::Secondary { .. } if position.wal.0 > 0 && !self.0.contains(&reached) => {
                    return Err(format!("no primary has been at {position:?}"));
                }
                _ => drop(self.0.insert(reached)),
            }
        }
        Ok(())
    }
}
