//! The failover group: a second Raft group, whose voters are clusters and witnesses. It replicates one small value, [`GroupState`], which
//! names the primary and the candidates that may succeed it.
//!
//! `detector` has the timing, and `group` runs a voter. Safety depends only on the rules of `coffer_rules`. Not here: promotions
//! (`core::set::auto_failover`), gRPC (`cluster`).

mod config;
mod detector;
mod group;
mod guard;
mod message;
mod network;
mod store;
#[cfg(test)]
mod tests;
mod witness;

pub use config::{GroupConfig, Voter, Voters};
pub use detector::{Preference, SiteReport};
pub use group::{Group, Host};
pub use message::{Envelope, Response, VoterClient, VoterService};
pub use store::StoredGroup;
pub use witness::{JoinToken, Witness, WitnessDisk, WitnessRecord, configure_witness};

use coffer_rules::{GroupState, Rank, SecondaryKind, VoterId};

openraft::declare_raft_types!(
    /// An entry is a compare-and-swap of the state. The response reports whether it was applied.
    pub(crate) Types:
        D = GroupState,
        R = bool,
        NodeId = VoterId,
        Node = Voter,
        LeaderId = openraft::impls::leader_id_std::LeaderId<u64, VoterId>,
);
