//! Type parameters of openraft.
//!
//! The proposing node encodes a command once. The log, the network and the followers use the same bytes.

use std::fmt;

use bytes::Bytes;
use openraft::alias::{CommittedLeaderIdOf, EntryOf, LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf, VoteOf};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::Member;
use super::apply::snapshot::SnapshotFiles;
use coffer_state_machine::ApplyOutcome;

/// The bytes of a command (`state_machine::encode_command`).
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Payload(pub Bytes);

impl fmt::Debug for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

impl fmt::Display for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

// openraft requires serde for all its types. Entries don't use it: `entry` copies their bytes.
impl Serialize for Payload {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.as_ref().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Payload {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Self(Vec::<u8>::deserialize(deserializer)?.into()))
    }
}

/// Result of applying an entry. Never leaves the process.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ApplyResponse {
    /// Outcome of a command; `None` for an entry of Raft itself.
    #[serde(skip)]
    pub outcome: Option<ApplyOutcome>,
}

/// A member, and whether it should vote.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct MemberInfo {
    /// Name and addresses.
    pub member: Member,
    /// Whether the leader may make the member a voter. Stored in the membership, so it survives a change of leader.
    pub wants_vote: bool,
}

openraft::declare_raft_types!(
    /// A term has at most one leader, as in the Raft paper. openraft's default elects a second one with a greater id in the same term.
    pub Types:
        D = Payload,
        R = ApplyResponse,
        NodeId = u64,
        Node = MemberInfo,
        LeaderId = openraft::impls::leader_id_std::LeaderId<u64, u64>,
);

pub type LogId = LogIdOf<Types>;
pub type Entry = EntryOf<Types>;
pub type AppendRequest = openraft::raft::AppendEntriesRequest<Types>;
pub type Vote = VoteOf<Types>;
pub type Membership = StoredMembershipOf<Types>;
pub type SnapshotMeta = SnapshotMetaOf<Types>;
pub type Snapshot = SnapshotOf<Types, SnapshotFiles>;

/// Returns the id of entry `index`, appended by the leader of `term`.
pub fn log_id(term: u64, index: u64) -> LogId {
    LogId::new(CommittedLeaderIdOf::<Types>::new(term), index)
}

/// Returns the index of `id`, or zero.
pub fn index_of(id: Option<LogId>) -> u64 {
    id.map_or(0, |id| id.index)
}

/// Returns the last entry that a follower has once it has accepted `request`.
pub fn last_log_id(request: &AppendRequest) -> Option<LogId> {
    request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id)
}

/// Returns a message without entries that follows `request` and has its commit index.
pub fn commit_notice_after(request: &AppendRequest) -> AppendRequest {
    AppendRequest { vote: request.vote, prev_log_id: last_log_id(request), entries: Vec::new(), leader_commit: request.leader_commit }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_voter_votes_once_in_a_term() {
        let (one, other) = (Vote::new(3, 1), Vote::new(3, 2));
        assert!(one.partial_cmp(&other).is_none(), "neither is greater, so whoever voted for one refuses the other");
        assert!(Vote::new(4, 1) > other);
    }
}
