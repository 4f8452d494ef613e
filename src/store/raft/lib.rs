//! Consensus: one Raft group per cluster, over openraft, with four conditions without which openraft loses acknowledged writes (leader
//! restore off, an install gate, fail-stop, snapshots and purges controlled here).
//!
//! The layers above use [`Consensus`]. The layer that owns the network implements [`transport::Transport`]. Not here: the meaning of
//! entries (`state_machine`), keys (`barrier`), gRPC (`cluster`).

mod apply;
mod clocks;
mod config;
mod fatal;
mod handle;
mod leader;
mod log;
mod membership;
mod metrics;
mod network;
#[cfg(any(test, fuzzing))]
pub mod properties;
mod proposals;
mod recovery;
mod release;
mod service;
#[allow(clippy::unwrap_used, reason = "tests")]
mod single_node;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
mod types;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use tokio::sync::watch;

pub use apply::adapter::last_applied;
pub use clocks::{ClockStanding, Echo, Echoes};
pub use fatal::install_panic_abort;
#[cfg(feature = "sim")]
pub use fatal::simulated;
pub use handle::Raft;
pub use log::disk;
pub use log::writer::LogCounts;
pub use membership::promotion::{VoterSettings, VoterSettingsSource};
pub use membership::voters::{Placement, UpgradePhase, Voting};
pub use network::contact::{PeerContact, PeerContacts};
pub use network::transport;
pub use recovery::{StoppedNodeState, inspect, recover_as_only_member};
pub use service::{RaftConfig, StartError, start};
pub use single_node::SingleNodeLog;

use coffer_state_machine::{AppliedEntry, ApplyOutcome, Command};
use coffer_types::limits::BATCH_BYTES_MAX;
use coffer_types::release::Release;
use coffer_types::{Index, NodeId, Term};

/// A node of the Raft group.
#[derive(Clone, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize)]
pub struct Member {
    /// The operator's `node_id`.
    pub name: String,
    /// `host:port` of its cluster listener.
    pub cluster_addr: String,
    /// URL of its API listener.
    pub api_addr: String,
    /// The node's zone and upgrade version.
    #[serde(default, skip_serializing_if = "Placement::is_empty")]
    pub placement: Placement,
}

/// One row of `operator raft list-peers`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Peer {
    /// Id of the node in Raft messages.
    pub id: NodeId,
    /// Name and addresses.
    pub member: Member,
    /// Whether the node votes. A learner doesn't.
    pub is_voter: bool,
}

/// Status of the Raft group, as this node knows it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RaftStatus {
    /// This node.
    pub id: NodeId,
    /// The leader of the current term, as far as this node knows.
    pub leader: Option<NodeId>,
    /// Whether this node leads.
    pub is_leader: bool,
    /// The current term.
    pub term: Term,
    /// The last entry known to be committed.
    pub committed: Index,
    /// The last entry applied here.
    pub applied: Index,
    /// All members, ordered by name; empty before the group exists.
    pub peers: Vec<Peer>,
    /// Whether this node was removed from the group.
    pub is_removed: bool,
    /// While this node leads with slow connections, a full disk, a wrong clock or a former upgrade version: the voter that should lead instead.
    pub transfer_target: Option<NodeId>,
    /// Whether a change of voters is between its two entries. Then only voters of both sets are shown as voters, and others may still be
    /// part of one quorum.
    pub is_halfway: bool,
    /// Whether this node belongs to no group yet, or still lacks entries that were committed when it joined. Until then, the other fields
    /// may describe an earlier member with the same name.
    pub is_joining: bool,
    /// While this node leads members with a [`Placement`]: the state of the choice of voters.
    pub voting: Option<Voting>,
}

/// First and last entries of the log and the state, from one version of openraft's metrics.
#[cfg(feature = "sim")]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Indexes {
    /// The last entry that was purged.
    pub purged: u64,
    /// The last entry of the current snapshot.
    pub snapshot: u64,
    /// The last entry applied.
    pub applied: u64,
    /// The last entry of the log.
    pub last: u64,
}

impl RaftStatus {
    /// Returns the leader, if it is known.
    pub fn leader_peer(&self) -> Option<&Peer> {
        let leader = self.leader?;
        self.peers.iter().find(|peer| peer.id == leader)
    }
}

/// Error of proposing a command.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CommitError {
    /// Rejected without any effect, because this node doesn't lead. The command may be sent to the leader.
    #[error("this node is not the leader")]
    NotLeader {
        /// The leader, if it is known.
        leader: Option<NodeId>,
    },
    /// Larger than [`coffer_types::limits::BATCH_BYTES_MAX`].
    #[error("the request writes {bytes} bytes: a secret, or whatever else one request writes, may have {}", BATCH_BYTES_MAX)]
    TooLarge {
        /// Size of the command.
        bytes: usize,
    },
    /// Refused before anything happened: the disk of this node is full.
    #[error("the data disk of the active node is full: writes are refused until there is free space, reads are served")]
    DiskFull,
    /// Leadership was lost or the timeout expired while the entry was in flight. **It may still commit.** Never retry it blindly.
    #[error("the outcome of the write is not known: it may or may not happen")]
    Unknown,
}

/// Error of a linearizable read: this node can't prove that it leads.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this node cannot prove that it leads")]
pub struct StaleReadError;

/// Error of a membership change.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MembershipError {
    /// Only the leader can change the membership.
    #[error("this node is not the leader")]
    NotLeader,
    /// The group has no such node.
    #[error("no such peer")]
    Unknown,
    /// Another change is in progress, or the change isn't possible now.
    #[error("{0}")]
    Busy(String),
}

/// The replicated log, for the layers above. If a call returns an [`ApplyOutcome`], the entry is committed and applied on this node.
#[async_trait]
pub trait Consensus: Send + Sync + 'static {
    /// Proposes `command` and waits until it is applied on this node.
    ///
    /// # Errors
    /// See [`CommitError`]; mind `Unknown`.
    async fn propose(&self, command: &Command) -> Result<ApplyOutcome, CommitError> {
        self.propose_in(None, command).await
    }
    /// As [`Self::propose`]. With a `term`, the command is appended only if this node leads in that term.
    ///
    /// # Errors
    /// See [`CommitError`]; mind `Unknown`.
    async fn propose_in(&self, term: Option<Term>, command: &Command) -> Result<ApplyOutcome, CommitError>;
    /// Returns the term in which this node leads and has applied the entries of all earlier terms. Sends no message, so another node may
    /// lead by now.
    fn leading_term(&self) -> Option<Term>;
    /// Read index: returns once this node has applied everything that was committed before the call, and has proved that it still leads.
    ///
    /// # Errors
    /// If it can't prove that.
    async fn read_barrier(&self) -> Result<(), StaleReadError>;
    /// Read index on any node: returns once this node has applied everything that was acknowledged before the call. A follower requests the
    /// index from the leader, with one message for all calls that wait at that time.
    ///
    /// # Errors
    /// If the leader can't be reached, or this node is too far behind.
    async fn read_index(&self) -> Result<(), StaleReadError>;
    /// Returns the status of the group. The receiver is notified of changes.
    fn status(&self) -> watch::Receiver<RaftStatus>;
    /// Returns the last contacts with the other nodes. Costs a lock and a copy, so don't call it for each request.
    fn contacts(&self) -> PeerContacts {
        PeerContacts::default()
    }
    /// Returns the number of writes that this node accepted and that its group lacks, because the group was recovered without this node.
    /// `None` while that is unknown.
    fn unrecovered_writes(&self) -> Option<u64> {
        None
    }
    /// Returns how the wall clock of this node compared with those of the voters, when a majority last responded.
    fn clock_standing(&self) -> ClockStanding {
        ClockStanding::Agreed
    }
    /// Returns the latest comparison of this node's wall clock with that of each voter that responds.
    fn echoes(&self) -> Echoes {
        Echoes::new()
    }
    /// Reports to the leader whether this node is sealed, and so can't become active.
    fn set_sealed(&self, is_sealed: bool) {
        let _ = is_sealed;
    }
    /// Sets the source of the settings by which a leader chooses the voters. Only the first call has an effect.
    fn set_voter_settings(&self, source: VoterSettingsSource) {
        drop(source);
    }

    /// Starts a new group with this node as its only member. Does nothing if the group exists.
    ///
    /// # Errors
    /// If the log cannot be written.
    async fn bootstrap(&self, me: Member) -> Result<(), MembershipError>;
    /// Adds a node, first as a learner, and as a voter once it has caught up; or updates its addresses.
    ///
    /// # Errors
    /// If this node does not lead or another change is under way.
    async fn add_peer(&self, id: NodeId, member: Member, voter: bool) -> Result<(), MembershipError>;
    /// Removes a node.
    ///
    /// # Errors
    /// If this node does not lead, the node is unknown, or it is the last one.
    async fn remove_peer(&self, id: NodeId) -> Result<(), MembershipError>;
    /// Transfers leadership to the transfer target in the status, or else to a voter that is up to date, and waits until another node
    /// leads.
    ///
    /// # Errors
    /// If no other voter can take over.
    async fn hand_over(&self) -> Result<(), MembershipError>;
    /// Queries all other nodes, and waits at most `time_limit`. Returns their names and releases: `None` if a node doesn't respond.
    async fn releases_of_others(&self, time_limit: Duration) -> Vec<(String, Option<Release>)>;
    /// Leaves the group's communication cleanly. The node stays a member.
    async fn shutdown(&self);
}

/// Receives every applied entry, on every node, after the entry is committed to the store and before its caller gets a response.
///
/// Called in order, one entry at a time, from the apply loop: implementations must be quick and must not block.
pub trait ApplyObserver: Send + Sync + 'static {
    /// An entry was applied.
    fn applied(&self, applied: &AppliedEntry);
    /// The whole state was replaced by a snapshot: any row may have changed.
    fn replaced(&self);
}

/// An observer that does nothing.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoObserver;

impl ApplyObserver for NoObserver {
    fn applied(&self, _: &AppliedEntry) {}
    fn replaced(&self) {}
}

/// Shared handle to the replicated log.
pub type ConsensusHandle = Arc<dyn Consensus>;
