//! Leader election after a broken connection: followers of a leader whose connection broke start an election as soon as its lease has
//! expired.
//!
//! openraft waits for the lease and then for an election timeout, because silence alone is weak evidence. A broken connection means that
//! the leader's process has most likely ended, so only the lease must expire, within which the leader may still serve reads. A node sends a
//! pre-vote first, so a leader that is still reachable is not disturbed. A node that led before it restarted does the same. Not here:
//! elections after silence (openraft), when a node may be elected (`service`).

use std::sync::Arc;
use std::time::Duration;

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use crate::apply::adapter::StateMachine;
use crate::membership::catch_up::CatchUp;
use crate::metrics;
use crate::network::contact::LeaderLastSeen;
use crate::types::Types;

/// Waits for a leader's connection to break.
pub struct FastElection {
    pub raft: openraft::Raft<Types, StateMachine>,
    pub catch_up: Arc<CatchUp>,
    /// Notified when a stream of appends breaks.
    pub leader_disconnected: Arc<Notify>,
    /// Time of the last message from a leader.
    pub leader_last_seen: Arc<LeaderLastSeen>,
    /// Leader lease: how long a leader may serve reads after a message that was answered.
    pub lease: Duration,
    /// Maximum duration of an undisturbed election: the delay between the turns of two voters, and between two pre-votes.
    pub step: Duration,
}

impl FastElection {
    pub async fn run(self) {
        loop {
            self.leader_disconnected.notified().await;
            self.campaign_after_lease().await;
        }
    }

    /// Starts an election once no message has arrived for the length of a lease. A leader that is alive reconnects before that.
    async fn campaign_after_lease(&self) {
        let give_up = Instant::now() + self.lease * 2;
        let Some(turn) = self.turn().filter(|_| self.catch_up.is_complete()) else { return };
        let patience = self.lease + turn;
        loop {
            let Some(quiet) = self.leader_last_seen.elapsed() else { return };
            if quiet >= patience {
                break;
            }
            if Instant::now() >= give_up {
                return;
            }
            sleep(patience - quiet).await;
        }
        if self.leads() {
            return;
        }
        tracing::info!("leader connection lost and lease expired, starting an election");
        metrics::fast_election_started();
        ask_for_votes(&self.raft, self.step * 2, give_up, || {
            self.leads() || self.leader_last_seen.elapsed().is_some_and(|ago| ago < patience)
        })
        .await;
    }

    fn leads(&self) -> bool {
        self.raft.metrics().borrow_watched().state == ServerState::Leader
    }

    /// Returns how long this node lets other voters go first: voters take turns in the order of their ids, so that votes aren't split.
    /// `None` if this node doesn't vote.
    fn turn(&self) -> Option<Duration> {
        let metrics = self.raft.metrics();
        let now = metrics.borrow_watched();
        let followers = now.membership_config.membership().voter_ids().filter(|id| Some(*id) != now.current_leader);
        let position = followers.enumerate().find_map(|(position, id)| (id == now.id).then_some(position))?;
        Some(self.step * u32::try_from(position).unwrap_or(u32::MAX))
    }
}

/// Requests votes until there is a leader. When a whole cluster restarts, the other nodes may start later than this one, and vote only
/// once the lease that they may have granted has expired.
pub async fn campaign_until_led(raft: &openraft::Raft<Types, StateMachine>, every: Duration, give_up: Instant) {
    ask_for_votes(raft, every, give_up, || raft.metrics().borrow_watched().current_leader.is_some()).await;
}

/// Sends pre-votes repeatedly, which disturb no leader, and starts an election once they succeed.
async fn ask_for_votes(raft: &openraft::Raft<Types, StateMachine>, every: Duration, give_up: Instant, is_led: impl Fn() -> bool) {
    while !is_led() && Instant::now() < give_up {
        if raft.trigger().elect(true).await.is_err() {
            return;
        }
        sleep(every).await;
    }
}
