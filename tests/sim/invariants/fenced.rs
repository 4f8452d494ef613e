//! Fencing: a primary that knows of its successor accepts no shared writes, because they would be acknowledged and lost.

use coffer::state_machine::{ApplyOutcome, PrimaryState, ReplicationRole};
use coffer::types::Scope;

use super::{Commit, Invariant};

/// Checks the role in which each entry is applied.
#[derive(Default)]
pub struct FencedPrimariesRejectWrites;

impl Invariant for FencedPrimariesRejectWrites {
    fn name(&self) -> &'static str {
        "a replaced primary accepts no shared writes"
    }
    fn commits(&mut self, commit: &Commit<'_>) -> Result<(), String> {
        for (applied, role, _) in commit.with_roles().filter(|(applied, ..)| matches!(applied.outcome, ApplyOutcome::Committed(_))) {
            let shared = applied.rows.iter().find(|row| row.key.scope == Scope::Shared);
            if let (ReplicationRole::Primary { generation, state: PrimaryState::Demoting | PrimaryState::Fenced(_), .. }, Some(row)) =
                (&role, shared)
            {
                let by = role.latest();
                return Err(format!("{:?} was written in generation {generation}, although generation {by} is known", row.key));
            }
        }
        Ok(())
    }
}
