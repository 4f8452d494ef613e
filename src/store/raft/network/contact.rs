//! Time of the last contact between nodes: on a leader of each peer, on a follower of the leader. Read on demand, and stored as one number
//! per peer.
//!
//! Not here: what is healthy (`core::autopilot`), leases and elections, which openraft measures for itself.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::time::Duration;

use openraft::{Instant as _, RaftMetrics};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::types::{LogId, Types, index_of};
use coffer_types::{Index, NodeId, Term};

/// Last contact of this leader with a peer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PeerContact {
    /// Time since the last message was sent that the peer answered; `None` if it has not answered any yet.
    pub answered: Option<Duration>,
    /// Round-trip time of the last heartbeat.
    pub round_trip: Option<Duration>,
    /// The last entry that the peer is known to have.
    pub matched: Index,
    /// The term of that entry.
    pub matched_term: Term,
    /// Whether the peer is sealed; `None` if it hasn't reported that.
    pub is_sealed: Option<bool>,
}

/// Last contact of this node with others.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PeerContacts {
    /// On a follower: time since the last message of the leader.
    pub leader: Option<Duration>,
    /// The last entry in the log of this node.
    pub last: Index,
    /// On a leader: the other nodes, including learners.
    pub peers: BTreeMap<NodeId, PeerContact>,
}

/// A duration that one task stores and others read; unset at first.
#[derive(Debug, Default)]
pub struct AtomicDuration(AtomicU64);

impl AtomicDuration {
    pub fn set(&self, time: Duration) {
        self.0.store(u64::try_from(time.as_micros()).unwrap_or(u64::MAX).max(1), Ordering::Relaxed);
    }

    pub fn get(&self) -> Option<Duration> {
        match self.0.load(Ordering::Relaxed) {
            0 => None,
            micros => Some(Duration::from_micros(micros)),
        }
    }
}

/// Responses of one peer to a leader's heartbeats: the round-trip time, and whether the peer is sealed.
#[derive(Debug, Default)]
pub struct PeerHeartbeats {
    last: AtomicDuration,
    mean: AtomicDuration,
    /// 0 if unknown, 1 if unsealed, 2 if sealed.
    sealed: AtomicU8,
}

/// Weight of a new sample in the moving average. At ten heartbeats a second, the average covers a second or two.
const WEIGHT: f64 = 1.0 / 8.0;

impl PeerHeartbeats {
    /// Records whether the peer is sealed.
    pub fn record_sealed(&self, is_sealed: bool) {
        self.sealed.store(1 + u8::from(is_sealed), Ordering::Relaxed);
    }

    /// Returns whether the peer is sealed, as it reported last.
    pub fn is_sealed(&self) -> Option<bool> {
        match self.sealed.load(Ordering::Relaxed) {
            0 => None,
            reported => Some(reported == 2),
        }
    }

    /// Records an answered heartbeat.
    pub fn answered(&self, took: Duration) {
        self.last.set(took);
        self.weigh(took);
    }

    /// Records a missed heartbeat as one that took `counts_as`. Ignored before the first answer: a peer that has just joined needs a
    /// connection first, which isn't the latency of the network.
    pub fn record_missed(&self, counts_as: Duration) {
        if self.mean.get().is_some() {
            self.weigh(counts_as);
        }
    }

    fn weigh(&self, sample: Duration) {
        let mean = self.mean.get().map_or(sample, |mean| mean.mul_f64(1.0 - WEIGHT) + sample.mul_f64(WEIGHT));
        self.mean.set(mean);
    }

    /// Returns the duration of the last answered heartbeat; `None` before the first.
    pub fn last(&self) -> Option<Duration> {
        self.last.get()
    }

    /// Returns the moving average, including missed heartbeats; `None` before the first answer.
    pub fn mean(&self) -> Option<Duration> {
        self.mean.get()
    }
}

/// Connections of a leader, by peer.
#[derive(Clone, Debug, Default)]
pub struct RoundTrips(Arc<Mutex<BTreeMap<u64, Arc<PeerHeartbeats>>>>);

impl RoundTrips {
    /// Resets the statistics of the connection to `peer`, and returns them.
    pub fn begin(&self, peer: u64) -> Arc<PeerHeartbeats> {
        let line = Arc::<PeerHeartbeats>::default();
        self.0.lock().insert(peer, line.clone());
        line
    }

    /// Returns the statistics of the connection to `peer`.
    pub fn of(&self, peer: u64) -> Arc<PeerHeartbeats> {
        self.0.lock().entry(peer).or_default().clone()
    }
}

/// Time of the last message from the leader.
#[derive(Debug)]
pub struct LeaderLastSeen {
    began: Instant,
    at: AtomicDuration,
}

impl Default for LeaderLastSeen {
    fn default() -> Self {
        Self { began: Instant::now(), at: AtomicDuration::default() }
    }
}

impl LeaderLastSeen {
    /// Records a message that has just arrived.
    pub fn touch(&self) {
        self.at.set(self.began.elapsed());
    }

    /// Returns the time since the last message.
    pub fn elapsed(&self) -> Option<Duration> {
        self.at.get().map(|at| self.began.elapsed().saturating_sub(at))
    }
}

/// The followers of a leader, with the time since the last message that each answered, and the last entry that each is known to have. Empty
/// on a node that doesn't lead.
pub fn followers(now: &RaftMetrics<Types>) -> impl Iterator<Item = (u64, Option<Duration>, Option<LogId>)> {
    let others = now.heartbeat.iter().flatten().filter(|(id, _)| **id != now.id);
    others.map(|(id, sent)| {
        let matched = now.replication.as_ref().and_then(|peers| peers.get(id).cloned().flatten());
        (*id, sent.as_ref().map(|sent| sent.elapsed()), matched)
    })
}

/// Combines the metrics of openraft and of the transport.
pub fn contacts(now: &RaftMetrics<Types>, round_trips: &RoundTrips, leader_last_seen: &LeaderLastSeen) -> PeerContacts {
    let peers = followers(now).map(|(id, answered, matched)| {
        let contact = PeerContact {
            answered,
            round_trip: round_trips.of(id).last(),
            matched: Index(index_of(matched)),
            matched_term: Term(matched.as_ref().map_or(0, |id| *id.leader_id)),
            is_sealed: round_trips.of(id).is_sealed(),
        };
        (NodeId(id), contact)
    });
    let is_leader = now.heartbeat.is_some();
    PeerContacts {
        leader: if is_leader { None } else { leader_last_seen.elapsed() },
        last: Index(now.last_log_index.unwrap_or(0)),
        peers: peers.collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A node that has just joined misses heartbeats while its connection is opened. That is no reason to transfer leadership.
    #[test]
    fn missed_heartbeats_count_after_the_first_response() {
        let (line, missed, fast) = (PeerHeartbeats::default(), Duration::from_secs(1), Duration::from_millis(2));
        line.record_missed(missed);
        line.record_missed(missed);
        assert_eq!(line.mean(), None);
        line.answered(fast);
        assert_eq!((line.last(), line.mean()), (Some(fast), Some(fast)));
        line.record_missed(missed);
        assert!(line.last() == Some(fast) && line.mean() > Some(missed / 10), "{line:?}");
    }
}
