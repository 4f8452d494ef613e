//! Notice that this node was removed from the group. It is stored, because no other node sends a removed node the entry that removes it.

use std::path::Path;
use std::time::Duration;

use openraft::RaftMetrics;
use openraft::alias::LogIdOf;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::VoteRequest;
use tokio::time::{sleep, timeout};

use super::{CONTACT_TIMEOUT, Core};
use crate::network::transport::{RaftRpc, Transport};
use crate::network::wire::{REMOVED, encode_vote_request};
use crate::types::{Types, Vote};
use coffer_types::NodeId;

const QUERY_INTERVAL: Duration = Duration::from_millis(100);

/// Exists once another node has reported the removal. Contains the log id of the membership that this node knew then.
const FILE: &str = "removed";

/// The log id of the membership that this node knew when it was notified, if it was.
pub struct RemovalNotice(Option<Option<LogIdOf<Types>>>);

impl RemovalNotice {
    /// Reads the stored notice.
    pub fn load(folder: &Path) -> Self {
        Self(std::fs::read(folder.join(FILE)).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok()))
    }

    /// Stores that another node has reported the removal.
    pub fn record(&mut self, folder: &Path, now: &RaftMetrics<Types>) {
        if self.is_in_force(now) {
            return;
        }
        let at = *now.membership_config.log_id();
        self.0 = Some(at);
        let bytes = serde_json::to_vec(&at).expect("a log id consists of numbers");
        if let Err(error) = std::fs::write(folder.join(FILE), bytes) {
            tracing::warn!(%error, "failed to store that this node was removed");
        }
    }

    /// Reports whether the notice is valid. If the membership has changed since, this node has joined again.
    pub fn is_in_force(&self, now: &RaftMetrics<Types>) -> bool {
        self.0.is_some_and(|at| at == *now.membership_config.log_id())
    }
}

/// Waits until a member reports that the removal of this former leader is committed.
///
/// A leader that is deposed during its own removal receives no more entries, and so no result. That is likely with two voters: the other
/// one needs no vote once it has the entry.
pub async fn until_reported(raft: &Core, transport: &dyn Transport) {
    loop {
        sleep(QUERY_INTERVAL).await;
        let now = raft.metrics().borrow_watched().clone();
        if now.membership_config.membership().get_node(&now.id).is_some() {
            continue;
        }
        // A pre-vote changes nothing, and all releases respond to that of a removed node with the notice.
        let request = encode_vote_request(&VoteRequest::<Types>::new(Vote::new(now.current_term, now.id), None));
        for (id, seat) in now.membership_config.nodes() {
            let call = transport.call(NodeId(*id), &seat.member, RaftRpc::PreVote, request.clone());
            if matches!(timeout(CONTACT_TIMEOUT, call).await, Ok(Ok(response)) if response == REMOVED) {
                return;
            }
        }
    }
}
