//! Confirms leadership with a quorum, as etcd does: one round of messages at a time, shared by all reads that began before it.
//!
//! A round asks the nearest majority whether it has voted in a later term. A later leader needs the vote of one of these nodes, so if none
//! has, no other node led when the round began. If one of them is slow or away, heartbeats to all nodes follow.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, Shared, try_join_all};
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use tokio::sync::Mutex as AsyncMutex;
use tokio::time::{Instant, timeout};

use super::lease::is_quorum;
use super::read_index::READ_WAIT;
use crate::apply::adapter::StateMachine;
use crate::network::Network;
use crate::network::transport::RaftRpc;
use crate::network::wire::{LeaderClaim, decode, encode};
use crate::types::Types;
use crate::{StaleReadError, metrics};
use coffer_types::NodeId;

/// Interval at which a round without responses checks whether this node still leads.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// Added to twice the usual round trip, before a round falls back to heartbeats.
const RESPONSE_SLACK: Duration = Duration::from_millis(10);

/// Most turns of the runtime for which a round waits while reads keep arriving.
const TURNS_MAX: usize = 16;

type Round = Shared<BoxFuture<'static, Result<u64, StaleReadError>>>;

/// The rounds of one node.
pub struct QuorumRounds {
    raft: openraft::Raft<Types, StateMachine>,
    network: Network,
    /// The round that has not begun yet.
    next: Mutex<Option<Round>>,
    /// Held during a round.
    running: AsyncMutex<()>,
    /// Number of reads that have asked for a round.
    arrivals: AtomicU64,
}

impl QuorumRounds {
    pub fn new(raft: openraft::Raft<Types, StateMachine>, network: Network) -> Arc<Self> {
        Arc::new(Self { raft, network, next: Mutex::default(), running: AsyncMutex::default(), arrivals: AtomicU64::new(0) })
    }

    /// Returns the term in which a quorum has accepted this node as its leader, after this call began.
    ///
    /// # Errors
    /// If this node doesn't lead, or no quorum responds in time.
    pub async fn confirm(self: &Arc<Self>) -> Result<u64, StaleReadError> {
        // A task of its own: the waiting reads are woken once, not by each response.
        let spawn = || tokio::spawn(self.clone().run()).map(|done| done.unwrap_or(Err(StaleReadError))).boxed().shared();
        let round = self.next.lock().get_or_insert_with(spawn).clone();
        self.arrivals.fetch_add(1, Ordering::Relaxed);
        round.await
    }

    /// Lets requests that are ready to run join the next round. An idle node doesn't wait.
    async fn gather(&self) {
        for _ in 0..TURNS_MAX {
            let arrivals = self.arrivals.load(Ordering::Relaxed);
            tokio::task::yield_now().await;
            if self.arrivals.load(Ordering::Relaxed) == arrivals {
                return;
            }
        }
    }

    async fn run(self: Arc<Self>) -> Result<u64, StaleReadError> {
        let deadline = Instant::now() + READ_WAIT;
        let _running = self.running.lock().await;
        self.gather().await;
        *self.next.lock() = None;
        metrics::quorum_round();
        let lease = &self.network.leader_lease;
        let round = lease.begin_round();
        let term = self.leading_term().ok_or(StaleReadError)?;
        self.ask_nearest_quorum(round, term).await;
        if self.has_quorum(round, term) {
            return Ok(term);
        }
        self.raft.trigger().heartbeat().await.map_err(|_| StaleReadError)?;
        while timeout(CHECK_INTERVAL, lease.until(|| self.has_quorum(round, term))).await.is_err() {
            if self.leading_term() != Some(term) || Instant::now() >= deadline {
                return Err(StaleReadError);
            }
        }
        Ok(term)
    }

    /// Records the confirmations in the lease. Returns at the first failure.
    async fn ask_nearest_quorum(&self, round: u64, term: u64) {
        let Network { transport, addresses, leader_lease, round_trips, me, .. } = &self.network;
        let round_trip = |peer| round_trips.of(peer).mean();
        let membership = self.raft.metrics().borrow_watched().membership_config.clone();
        let peers = nearest_quorum(*me, membership.get_joint_config(), round_trip);
        let patience = peers.last().and_then(|farthest| round_trip(*farthest)).unwrap_or_default() * 2 + RESPONSE_SLACK;
        let ask = async |peer: u64| {
            let (member, claim) = (addresses.of(peer).ok_or(StaleReadError)?, encode(&LeaderClaim { term, leader: *me }));
            let response = transport.call(NodeId(peer), &member, RaftRpc::ConfirmLeader, claim).await.map_err(|_| StaleReadError)?;
            (decode(&response) == Ok(true)).then(|| leader_lease.confirmed(peer, term, round)).ok_or(StaleReadError)
        };
        let _ = timeout(patience, try_join_all(peers.iter().map(|peer| ask(*peer)))).await;
    }

    fn leading_term(&self) -> Option<u64> {
        let metrics = self.raft.metrics();
        let now = metrics.borrow_watched();
        now.state.is_leader().then_some(now.current_term)
    }

    fn has_quorum(&self, round: u64, term: u64) -> bool {
        let metrics = self.raft.metrics();
        let now = metrics.borrow_watched();
        self.network.leader_lease.has_quorum_in(round, term, now.id, now.membership_config.get_joint_config())
    }
}

/// Returns the nearest peers that form a quorum with `me`, the farthest last.
fn nearest_quorum(me: u64, voters: &[BTreeSet<u64>], round_trip: impl Fn(u64) -> Option<Duration>) -> Vec<u64> {
    let mut peers: Vec<u64> = voters.iter().flatten().copied().filter(|id| *id != me).collect();
    peers.sort_by_cached_key(|id| (round_trip(*id).unwrap_or(Duration::MAX), *id));
    peers.dedup();
    let needed = (0..peers.len()).find(|count| is_quorum(voters, |id| id == me || peers[..*count].contains(&id)));
    peers.truncate(needed.unwrap_or(peers.len()));
    peers
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nearest_peers_that_complete_each_majority_are_asked() {
        // Node 2 has never responded. Otherwise, a greater id is farther away.
        let round_trip = |id| (id != 2).then(|| Duration::from_millis(id));
        let cases: [(&[&[u64]], &[u64]); 5] = [
            (&[&[1]], &[]),
            (&[&[1, 2]], &[2]),
            (&[&[1, 2, 3]], &[3]),
            (&[&[1, 2, 3, 4, 5]], &[3, 4]),
            (&[&[1, 2, 3], &[3, 4, 5]], &[3, 4]),
        ];
        for (voters, expected) in cases {
            let voters: Vec<BTreeSet<u64>> = voters.iter().map(|ids| ids.iter().copied().collect()).collect();
            assert_eq!(nearest_quorum(1, &voters, round_trip), expected, "{voters:?}");
        }
    }
}
