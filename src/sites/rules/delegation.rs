//! Delegated confirmation: a secondary that forwards a write confirms it by its own commit, instead of acknowledging it to the primary
//! first. That saves a round trip.

use serde::{Deserialize, Serialize};

use crate::{Durability, GroupState, Rank, VoterId};
use coffer_state_machine::ReplicationRole;
use coffer_types::{HistoryHash, Position, WalIndex};

/// A primary's claim that no automatic failover has replaced it. Any voter can check it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Primacy {
    /// The primary's id in the failover group.
    pub voter: VoterId,
    /// The primary's generations.
    pub rank: Rank,
}

impl Primacy {
    /// `group` is the result of a linearizable read that began after the request arrived.
    pub fn holds_in(&self, group: Option<&GroupState>) -> bool {
        group.is_some_and(|group| group.is_led_by(&self.voter, self.rank))
    }
}

/// The confirmation that a primary has left to a member of its in-sync list. The response must not leave that secondary without it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delegation {
    /// The generation of the primary.
    pub generation: u64,
    /// The last record that the response depends on.
    pub wal: u64,
    /// The hash of the log up to that record.
    pub history: [u8; 32],
    /// The level of the request.
    pub durability: Durability,
    /// Whether an external system will act on the write.
    pub is_lease_change: bool,
    /// Of a lease change with automatic failover: the claim that the secondary must check too.
    pub primacy: Option<Primacy>,
}

impl Delegation {
    /// The position that the secondary's log must contain.
    pub fn position(&self) -> Position {
        Position { wal: WalIndex(self.wal), history: HistoryHash(self.history) }
    }

    /// Reports whether a site whose unfiltered log has [`Self::position`] may respond. `role` must be read after the log.
    ///
    /// A site that has accepted a later generation has reported the end of its log to a candidate, and may have fetched the record since.
    pub fn is_confirmed_by(&self, role: &ReplicationRole, group: Option<&GroupState>) -> bool {
        let is_unfenced = role.is_secondary() && role.latest().0 == self.generation;
        is_unfenced && self.primacy.as_ref().is_none_or(|primacy| primacy.holds_in(group))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Registrant;
    use crate::role::tests::secondary;
    use coffer_state_machine::SyncState;

    #[test]
    fn a_lease_change_also_needs_a_group_that_has_not_replaced_the_primary() {
        let rank = Rank { performance: 1, dr: 0 };
        let delegation = Delegation { generation: 1, primacy: Some(Primacy { voter: "a".to_owned(), rank }), ..Delegation::default() };
        let led = GroupState::default().register("a", rank, Registrant::Incumbent).unwrap();
        let replaced = led.register("b", Rank { dr: 2, ..rank }, Registrant::Overriding).unwrap();
        let confirms = |group| delegation.is_confirmed_by(&secondary(1, SyncState::Streaming), group);
        assert_eq!([Some(&led), Some(&replaced), None].map(confirms), [true, false, false]);
    }
}
