//! Rejects nodes of another [`epoch`]: openraft would follow any leader with a greater term, whatever its log.
//!
//! A node that was left out of a recovery from quorum loss is notified that it was removed, and seals itself.

use std::time::Instant;

use bytes::Bytes;
use openraft::async_runtime::watch::WatchReceiver;

use super::epoch;
use crate::apply::adapter::StateMachine;
use crate::log::LogControl;
use crate::network::wire::REMOVED;
use crate::types::{Types, Vote};
use coffer_telemetry::LogRateLimit;
use coffer_types::NodeId;

const QUORUM_LOST: &str =
    "the cluster lost its majority and was recovered without this node: check its status, then erase its data and let it join again";
const RECOVERED_WITHOUT: &str = "the cluster was recovered without this node: check its status, then erase its data and let it join again";

/// Checks the epoch of each sender.
pub struct Fence {
    pub raft: openraft::Raft<Types, StateMachine>,
    pub log: LogControl,
    pub said: LogRateLimit,
}

impl Fence {
    /// Returns the response to the sender of `vote` if that node is of another epoch. A node that belongs to no group accepts any sender.
    pub fn refusal(&self, vote: &Vote) -> Option<Result<Bytes, String>> {
        let ours = epoch::of(self.log.vote()?.leader_id.term);
        let theirs = epoch::of(vote.leader_id.term);
        if ours == theirs {
            return None;
        }
        let peer = vote.leader_id.voted_for;
        let is_member = self.raft.metrics().borrow_watched().committed_membership_config.membership().get_node(&peer).is_some();
        let refusal = match theirs < ours {
            true if !is_member => Ok(Bytes::from_static(REMOVED)),
            true => Err(QUORUM_LOST.to_owned()),
            false => Err(RECOVERED_WITHOUT.to_owned()),
        };
        if let Some(unsaid) = self.said.check(Instant::now()) {
            let why = refusal.as_ref().map_or_else(String::as_str, |_| "the recovered cluster does not contain this node");
            tracing::warn!(peer = %NodeId(peer), why, unsaid, "rejected a node of another epoch");
        }
        Some(refusal)
    }
}
