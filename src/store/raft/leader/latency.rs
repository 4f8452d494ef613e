//! Leadership transfer from a leader with slow connections to a follower with faster ones.
//!
//! A commit takes as long as the round trip from the leader to a majority. Raft replaces a leader that is silent, but not one whose packets
//! are late or lost now and then: every write is slow as long as that lasts. So a leader measures its heartbeats. If they stay slow, each
//! voter sends some pings to all others and reports the round trip to a majority. If a follower is much faster than the leader, it becomes
//! the transfer target in the status, and `core::node` transfers leadership to it. The leader's pings must be slow too: a heartbeat can
//! also wait for the follower's Raft core, which no transfer speeds up.
//!
//! If all connections are long (nodes on three continents), no follower is faster, and nothing happens. Nor does it if the leader is slow
//! because of its load, which would move with leadership: a leader whose timers are late doesn't measure, and a node that received
//! leadership keeps it for a while. Not here: leaders that died (`fast_election`).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::{Mutex as AsyncMutex, watch};
use tokio::time::{Instant, sleep, timeout};

use crate::apply::adapter::StateMachine;
use crate::log::space::DiskSpace;
use crate::metrics;
use crate::network::contact::RoundTrips;
use crate::network::transport::{RaftRpc, Transport};
use crate::network::wire::{decode, encode};
use crate::types::{MemberInfo, Types};
use coffer_types::{Backoff, NodeId};

/// Number of heartbeats between two checks of a leader.
const CHECK_BEATS: u32 = 5;
/// Number of consecutive slow checks before the leader queries its followers: a busy moment isn't enough.
const SLOW_CHECKS_MIN: u32 = 3;
/// A follower must be faster by this factor: an election interrupts all writes, and the next leader must not come to the same conclusion.
const SPEEDUP_MIN: u32 = 4;
/// Number of pings that a follower sends to each other voter.
const PINGS: u32 = 10;
/// A leader whose timer is late by this part of a heartbeat interval is overloaded.
const BUSY: u32 = 10;
/// Number of heartbeats for which a node keeps leadership that it received.
const TENURE_BEATS: u32 = 300;
/// Number of heartbeats for which a transfer target is published. Then the leader, if it still leads, checks again,
const TRANSFER_BEATS: u32 = 50;
/// after a pause of this many heartbeats, which doubles after each attempt,
const PAUSE_BEATS: u32 = 20;
/// up to this limit.
const PAUSE_BEATS_MAX: u32 = 1280;

/// Response of a follower.
#[derive(Serialize, Deserialize)]
struct LatencyReport {
    micros: u64,
    /// The follower refuses writes itself: it must not lead.
    #[serde(default)]
    is_disk_full: bool,
}

/// Returns the round trip from a voter to a majority, from its round trips to the other voters; `None` if it can't reach a majority.
fn of_majority(mut others: Vec<Option<Duration>>) -> Option<Duration> {
    let voters = others.len() + 1;
    // The voter itself is part of the majority.
    let needed = voters / 2;
    others.sort_by_key(|line| line.unwrap_or(Duration::MAX));
    if needed == 0 { Some(Duration::ZERO) } else { others[needed - 1] }
}

/// Returns the fastest of these nodes, if it is much faster than this leader, which takes `mine`.
fn much_faster(measured: &[(NodeId, Duration)], mine: Duration) -> Option<NodeId> {
    let (id, took) = measured.iter().min_by_key(|(_, took)| *took)?;
    took.checked_mul(SPEEDUP_MIN).is_some_and(|least| least <= mine).then_some(*id)
}

/// Measures round trips from this node, and requests measurements of other nodes.
pub struct LatencyMonitor {
    pub raft: openraft::Raft<Types, StateMachine>,
    pub transport: Arc<dyn Transport>,
    /// A leader without disk space transfers leadership to a node with space.
    pub space: Arc<DiskSpace>,
    /// Interval of heartbeats, and timeout of a ping.
    pub beat: Duration,
    /// Duration that a missed ping counts as.
    pub missed: Duration,
    /// Held while this node measures.
    pub measuring: AsyncMutex<()>,
    /// When this node last received leadership by a transfer.
    pub handed: Mutex<Option<Instant>>,
}

impl LatencyMonitor {
    /// Records that this node received leadership by a transfer.
    pub fn record_leadership_transfer(&self) {
        *self.handed.lock() = Some(Instant::now());
    }

    fn received_leadership_recently(&self) -> bool {
        let handed = *self.handed.lock();
        handed.is_some_and(|at| at.elapsed() < self.beat * TENURE_BEATS)
    }

    /// Returns the other voters, and whether this node leads.
    fn others(&self) -> (Vec<(u64, MemberInfo)>, bool) {
        let metrics = self.raft.metrics();
        let now = metrics.borrow_watched();
        let membership = now.membership_config.membership();
        let others = membership.voter_ids().filter(|id| *id != now.id);
        let seats = others.filter_map(|id| membership.get_node(&id).map(|seat| (id, seat.clone())));
        (seats.collect(), now.state == ServerState::Leader)
    }

    /// Measures the round trips to the other voters, and returns that to a majority.
    ///
    /// # Errors
    /// If a measurement is running, or no majority responds.
    pub async fn measure_majority_latency(&self) -> Result<Bytes, String> {
        let _one = self.measuring.try_lock().map_err(|_| "another latency measurement is running".to_owned())?;
        let (others, _) = self.others();
        let took = self.ping_majority(&others).await.ok_or("no majority answers")?;
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        Ok(encode(&LatencyReport { micros, is_disk_full: self.space.is_low() }))
    }

    async fn ping_majority(&self, others: &[(u64, MemberInfo)]) -> Option<Duration> {
        let round_trips = join_all(others.iter().map(|(id, seat)| self.measure(*id, seat))).await;
        of_majority(round_trips.into_iter().map(Some).collect())
    }

    /// Reports whether a timer of `length` has fired late, because this node is overloaded.
    fn is_late(&self, began: Instant, length: Duration) -> bool {
        began.elapsed() > length + self.beat / BUSY
    }

    async fn measure(&self, to: u64, seat: &MemberInfo) -> Duration {
        let ping = |life: Duration| timeout(life, self.transport.call(NodeId(to), &seat.member, RaftRpc::Ping, Bytes::new()));
        // The first ping may have to open a connection, which isn't part of the latency.
        let _ = ping(self.missed).await;
        let mut sum = Duration::ZERO;
        for _ in 0..PINGS {
            let began = Instant::now();
            sum += match ping(self.beat).await {
                // The response may have arrived in time.
                _ if self.is_late(began, self.beat) => self.beat,
                Ok(Ok(_)) => began.elapsed(),
                _ => self.missed,
            };
            sleep(self.beat / 2).await;
        }
        sum / PINGS
    }

    /// Requests the round trip to a majority from each follower. Leaves out followers that don't respond, and those whose disk is full.
    async fn ask(&self, others: &[(u64, MemberInfo)]) -> Vec<(NodeId, Duration)> {
        // Missed pings take twice as long as answered ones, and the connection to this leader is slow.
        let patience = self.missed * 2 + self.beat * PINGS * 2;
        let measurements = others.iter().map(|(id, seat)| async move {
            let response = timeout(patience, self.transport.call(NodeId(*id), &seat.member, RaftRpc::Reach, Bytes::new())).await;
            let measured: LatencyReport = decode(&response.ok()?.ok()?).ok()?;
            (!measured.is_disk_full).then_some((NodeId(*id), Duration::from_micros(measured.micros)))
        });
        join_all(measurements).await.into_iter().flatten().collect()
    }

    /// Watches the round trips while this node leads, and publishes a transfer target if another node is much faster.
    pub async fn watch(self: Arc<Self>, lines: RoundTrips, transfer_target: watch::Sender<Option<NodeId>>) {
        let (mut bad_looks, mut backoff) = (0, Backoff::new(self.beat * PAUSE_BEATS, self.beat * PAUSE_BEATS_MAX));
        loop {
            let began = Instant::now();
            sleep(self.beat * CHECK_BEATS).await;
            let is_busy = self.is_late(began, self.beat * CHECK_BEATS);
            let (others, is_leader) = self.others();
            if !is_leader {
                bad_looks = 0;
                backoff.reset();
                metrics::reaches_majority(None);
                continue;
            }
            let mine = of_majority(others.iter().map(|(id, _)| lines.of(*id).mean()).collect());
            metrics::reaches_majority(mine);
            let is_full = self.space.is_low() && !others.is_empty();
            let is_slow = |mine: &Duration| *mine >= self.beat / 2 && !is_busy && !self.received_leadership_recently();
            // A leader without a majority was just elected, or doesn't lead for long.
            if !mine.is_some_and(|mine| is_full || is_slow(&mine)) {
                bad_looks = 0;
                continue;
            }
            bad_looks += 1;
            if bad_looks < SLOW_CHECKS_MIN {
                continue;
            }
            bad_looks = 0;
            // A sealed node can't become active.
            let unsealed: Vec<_> = others.iter().filter(|(id, _)| lines.of(*id).is_sealed() != Some(true)).cloned().collect();
            let (pings, measured) = tokio::join!(self.ping_majority(&others), self.ask(&unsealed));
            // Both can overestimate: a ping times out earlier than a heartbeat, and then counts as missed.
            let Some(mine) = mine.min(pings).filter(|mine| is_full || is_slow(mine)) else {
                tracing::debug!("heartbeats are slow and pings are fast, keeping leadership");
                continue;
            };
            if let Some((other, _)) = measured.iter().min_by_key(|(_, took)| *took).filter(|_| is_full) {
                tracing::warn!(transfer_target = %other, "data disk is full, transferring leadership");
                transfer_target.send_replace(Some(*other));
                sleep(self.beat * TRANSFER_BEATS).await;
                transfer_target.send_replace(None);
            } else if is_full {
                tracing::debug!("data disk is full, and no other node can become the leader");
            } else if let Some(faster) = much_faster(&measured, mine) {
                tracing::warn!(?mine, ?measured, transfer_target = %faster, "connections to this leader are slow, transferring leadership to a better connected node");
                metrics::slow_leader_detected();
                transfer_target.send_replace(Some(faster));
                sleep(self.beat * TRANSFER_BEATS).await;
                transfer_target.send_replace(None);
            } else {
                tracing::info!(?mine, ?measured, "connections to this leader are slow, but no responding node has better ones");
            }
            if is_full {
                sleep(self.beat * PAUSE_BEATS).await;
                continue;
            }
            sleep(backoff.next_delay()).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_round_trip_to_a_majority_is_that_of_its_slowest_member() {
        let check = |others: &[Option<u64>], expected: Option<u64>| {
            let lines = others.iter().map(|line| line.map(Duration::from_millis)).collect();
            assert_eq!(of_majority(lines), expected.map(Duration::from_millis), "{others:?}");
        };
        check(&[], Some(0));
        check(&[Some(7)], Some(7));
        check(&[None], None);
        check(&[Some(300), Some(2)], Some(2));
        check(&[None, Some(2)], Some(2));
        check(&[None, None], None);
        check(&[Some(9), Some(2), Some(5)], Some(5));
        check(&[Some(9), Some(2), None, Some(5)], Some(5));
        check(&[Some(9), None, None, None], None);
    }

    #[test]
    fn only_a_much_faster_node_becomes_the_transfer_target() {
        let transfer_target = |measured: &[(u64, u64)], mine: u64| {
            let measured: Vec<_> = measured.iter().map(|(id, millis)| (NodeId(*id), Duration::from_millis(*millis))).collect();
            much_faster(&measured, Duration::from_millis(mine)).map(|id| id.0)
        };
        assert_eq!(transfer_target(&[], 500), None);
        assert_eq!(transfer_target(&[(2, 150), (3, 400)], 500), None);
        assert_eq!(transfer_target(&[(2, 150), (3, 2)], 500), Some(3));
        assert_eq!(transfer_target(&[(2, 20)], 80), Some(2));
        assert_eq!(transfer_target(&[(2, 20)], 79), None);
        assert_eq!(transfer_target(&[(2, u64::MAX)], 80), None);
    }
}
