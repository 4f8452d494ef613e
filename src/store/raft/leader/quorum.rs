//! Quorum monitor: logs one line when a node reaches no majority, and one when a majority responds again.
//!
//! A group without a leader may just be electing one. So the monitor pings the voters before it logs anything, which also shows which of
//! them are missing. Not here: requests that fail without a quorum (`handle`), elections (openraft).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::network::transport::{RaftRpc, Transport};
use crate::{Peer, RaftStatus};

/// The monitor starts after this time: nodes that are started together come up one after the other.
const START_DELAY: Duration = Duration::from_secs(10);

/// Interval of pings while there is no leader. A voter counts as missing after two failures: one that restarts is back by then.
const PING_INTERVAL: Duration = Duration::from_secs(1);

/// Watches whether this node reaches a majority.
pub struct Quorum {
    pub transport: Arc<dyn Transport>,
    pub status: watch::Receiver<RaftStatus>,
    /// How long a voter may take to respond.
    pub patience: Duration,
}

impl Quorum {
    /// Runs until the group's status is dropped.
    pub async fn run(mut self) {
        sleep(START_DELAY).await;
        while self.status.wait_for(lacks_leader).await.is_ok() {
            let were_missing = self.missing().await.is_some();
            sleep(PING_INTERVAL).await;
            let Some(missing) = self.missing().await.filter(|_| were_missing) else { continue };
            tracing::error!(
                missing = missing.join(", "),
                "this node reaches no majority of its cluster: requests fail until more of the missing nodes respond. \
                 If they are lost for good: `coffer operator raft recover`"
            );
            let Ok(now) = self.status.wait_for(|now| !lacks_leader(now)).await.map(|now| now.clone()) else { return };
            let leader = now.leader_peer().map(|peer| peer.member.name.as_str());
            tracing::info!(leader, "a majority of the cluster responds again");
        }
    }

    /// Returns the names of the voters that don't respond, if there is no leader and the others are no majority.
    async fn missing(&self) -> Option<Vec<String>> {
        let now = self.status.borrow().clone();
        if !lacks_leader(&now) {
            return None;
        }
        let others: Vec<&Peer> = voters(&now).filter(|peer| peer.id != now.id).collect();
        let pings =
            others.iter().map(|peer| timeout(self.patience, self.transport.call(peer.id, &peer.member, RaftRpc::Ping, Bytes::new())));
        let responses = join_all(pings).await;
        let silent = others.iter().zip(responses).filter(|(_, response)| !matches!(response, Ok(Ok(_))));
        let missing: Vec<String> = silent.map(|(peer, _)| peer.member.name.clone()).collect();
        let all = voters(&now).count();
        (all - missing.len() <= all / 2).then_some(missing)
    }
}

fn voters(now: &RaftStatus) -> impl Iterator<Item = &Peer> {
    now.peers.iter().filter(|peer| peer.is_voter)
}

/// Reports whether this node belongs to a group in which it knows no leader with a majority.
fn lacks_leader(now: &RaftStatus) -> bool {
    now.leader.is_none() && !now.is_removed && voters(now).any(|peer| peer.id != now.id)
}
