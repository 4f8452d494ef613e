//! Role changes. Not here: when a promotion is safe (`promotion`), what a role allows (`permits`).

use coffer_state_machine::{PrimaryState, ReplicationRole, SyncState};
use coffer_types::{Generation, SetId};

/// A reason to change the role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RoleEvent {
    /// An operator creates a replication set.
    EnablePrimary(SetId),
    /// An operator disables replication on a primary.
    DisablePrimary,
    /// An operator disables replication on a secondary, which keeps its data.
    DisableSecondary,
    /// An operator demotes a primary. It rejects writes first, so that its secondaries receive all acknowledged ones.
    BeginDemotion,
    /// The secondaries have caught up, or the time limit has passed.
    CompleteDemotion,
    /// A switchover is cancelled before its target may take over.
    CancelDemotion,
    /// A secondary begins exactly this generation, which a handoff, an election or the in-sync list has reserved for it.
    BeginReservedGeneration(Generation),
    /// The target of this primary's switchover has begun this generation.
    FollowSuccessor(Generation),
    /// A secondary becomes the primary of this generation, or of a later one if it has accepted this one since the request.
    BeginGeneration(Generation),
    /// A primary begins the next generation itself: it has won a tie, or has taken over from the cluster whose DR secondary it was.
    RaiseGeneration,
    /// Another cluster has begun this generation.
    PromotedElsewhere(Generation),
    /// Another cluster has begun the generation of this primary too, and prevails.
    LoseTie,
}

/// The reason why a role doesn't change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RoleRejection {
    /// The event doesn't apply to this role, or the cluster has handled it before.
    WrongRole,
    /// The initial sync is in progress.
    InitialSync,
}

/// Returns the role after `event`.
///
/// # Errors
/// If the role must stay as it is.
pub fn transition(role: &ReplicationRole, event: &RoleEvent) -> Result<ReplicationRole, RoleRejection> {
    use PrimaryState::{Active, Demoting, Fenced};
    use ReplicationRole::{Alone, Primary, Secondary};
    use RoleEvent as Event;

    let primary = |set: &SetId, generation, state| Primary { set: set.clone(), generation, state };
    let next_generation = Generation(role.generation().0 + 1);
    let next = match (role, event) {
        (Alone, Event::EnablePrimary(set)) => primary(set, Generation(1), Active),

        (Primary { .. }, Event::DisablePrimary) => Alone,
        (Primary { state: Fenced(_), .. }, Event::BeginDemotion) => role.clone(),
        (Primary { set, generation, .. }, Event::BeginDemotion) => primary(set, *generation, Demoting),
        (Primary { set, state: Demoting | Fenced(_), .. }, Event::CompleteDemotion) => {
            Secondary { set: set.clone(), generation: role.latest(), sync: SyncState::Streaming }
        }
        (Primary { set, generation, state: Demoting }, Event::CancelDemotion) => primary(set, *generation, Active),
        (Primary { set, state: Demoting | Fenced(_), .. }, Event::FollowSuccessor(by)) if *by >= role.latest() => {
            Secondary { set: set.clone(), generation: *by, sync: SyncState::Streaming }
        }
        (Primary { set, state: Active, .. }, Event::RaiseGeneration) => primary(set, next_generation, Active),
        (Primary { set, generation, .. }, Event::PromotedElsewhere(by)) if *by > role.latest() => primary(set, *generation, Fenced(*by)),
        (Primary { set, generation, state: Active }, Event::LoseTie) => primary(set, *generation, Fenced(*generation)),

        (Secondary { set, generation, sync }, Event::PromotedElsewhere(by)) if by > generation => {
            Secondary { set: set.clone(), generation: *by, sync: *sync }
        }
        (Secondary { sync: SyncState::Initial, .. }, Event::DisableSecondary | Event::BeginGeneration(_)) => {
            return Err(RoleRejection::InitialSync);
        }
        (Secondary { .. }, Event::DisableSecondary) => Alone,
        (Secondary { set, .. }, Event::BeginGeneration(announced)) => primary(set, next_generation.max(*announced), Active),
        (Secondary { set, generation, sync: SyncState::Streaming }, Event::BeginReservedGeneration(next)) if next > generation => {
            primary(set, *next, Active)
        }

        _ => return Err(RoleRejection::WrongRole),
    };
    debug_assert!(next == Alone || next.latest() >= role.latest(), "a generation never decreases");
    debug_assert!(!next.is_active_primary() || role.fenced_by().is_none(), "a fenced primary never resumes");
    debug_assert!(!next.is_primary() || !role.is_secondary() || next.generation() > role.latest(), "a promotion begins a generation");
    Ok(next)
}

#[cfg(test)]
pub mod tests {
    use super::*;
    use PrimaryState::{Active, Demoting, Fenced};
    use RoleEvent::{
        BeginDemotion, BeginGeneration, BeginReservedGeneration, CancelDemotion, CompleteDemotion, FollowSuccessor, LoseTie,
        PromotedElsewhere, RaiseGeneration,
    };
    use SyncState::{Repairing, Streaming};

    pub fn primary(generation: u64, state: PrimaryState) -> ReplicationRole {
        ReplicationRole::Primary { set: SetId::new("s"), generation: Generation(generation), state }
    }

    pub fn secondary(generation: u64, sync: SyncState) -> ReplicationRole {
        ReplicationRole::Secondary { set: SetId::new("s"), generation: Generation(generation), sync }
    }

    #[test]
    fn a_cluster_never_returns_to_an_earlier_generation() {
        let fenced = |by| primary(5, Fenced(Generation(by)));
        for (role, event, expected) in [
            (primary(5, Active), BeginDemotion, Some(primary(5, Demoting))),
            (primary(5, Active), CompleteDemotion, None),
            (primary(5, Active), PromotedElsewhere(Generation(5)), None),
            (primary(5, Active), LoseTie, Some(fenced(5))),
            (primary(5, Active), RaiseGeneration, Some(primary(6, Active))),
            (primary(5, Demoting), PromotedElsewhere(Generation(6)), Some(fenced(6))),
            (primary(5, Demoting), CompleteDemotion, Some(secondary(5, Streaming))),
            (primary(5, Demoting), CancelDemotion, Some(primary(5, Active))),
            (primary(5, Demoting), FollowSuccessor(Generation(6)), Some(secondary(6, Streaming))),
            (primary(5, Active), FollowSuccessor(Generation(6)), None),
            (fenced(8), CancelDemotion, None),
            (fenced(8), FollowSuccessor(Generation(6)), None),
            (secondary(5, Streaming), BeginReservedGeneration(Generation(6)), Some(primary(6, Active))),
            (secondary(6, Streaming), BeginReservedGeneration(Generation(6)), None),
            (secondary(5, Repairing), BeginReservedGeneration(Generation(6)), None),
            (fenced(8), BeginDemotion, Some(fenced(8))),
            (fenced(8), CompleteDemotion, Some(secondary(8, Streaming))),
            (fenced(8), PromotedElsewhere(Generation(7)), None),
            (fenced(8), RaiseGeneration, None),
            (secondary(5, Repairing), PromotedElsewhere(Generation(7)), Some(secondary(7, Repairing))),
            (secondary(5, Streaming), BeginGeneration(Generation(7)), Some(primary(7, Active))),
            (secondary(7, Streaming), BeginGeneration(Generation(7)), Some(primary(8, Active))),
        ] {
            let next = transition(&role, &event).ok();
            assert_eq!(next, expected, "{role:?} {event:?}");
        }
    }
}
