//! Leader lease: a majority that followed this node recently proves that no other node leads, so this node may serve reads for a while.
//!
//! openraft measures the same, but assigns a response to the last message that ends with the same entry. While a process is suspended,
//! responses to its last entry queue up. The first of them commits the entry; the message that announces this ends with the same entry, and
//! the next old response counts as one to the new message. By then another node may lead. Here each response belongs to its own message,
//! because responses arrive in the order of the messages.
//!
//! The clock used here stops while the machine is suspended, and those of the other nodes don't: so messages from before a suspension prove
//! nothing afterwards.
//!
//! A leader that transfers its leadership ends the lease first, because the other nodes then elect another leader at once.
//!
//! Every message also carries a *round* in memory. A majority that accepted a message of a round proves that this node led after the round
//! began, without any clock.
//!
//! Not here: what else a read waits for (`read_index`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use nix::time::{ClockId, clock_gettime};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::Instant;

/// Terms and send times of the last messages that each peer accepted.
#[derive(Clone, Debug)]
pub struct LeaderLease {
    /// Length of the lease: no other node can lead this long after a message that a majority accepted.
    pub lease: Duration,
    proofs: Arc<Mutex<LeaseState>>,
    round: Arc<AtomicU64>,
    changed: Arc<Notify>,
    /// Returns how long the machine has been suspended since it booted.
    suspended: fn() -> Duration,
}

#[derive(Debug)]
struct LeaseState {
    /// Term and send time by peer.
    sent: BTreeMap<u64, (u64, Instant)>,
    /// Term and round by peer.
    rounds: BTreeMap<u64, (u64, u64)>,
    /// The last term in which this node transferred its leadership.
    transferred_in: Option<u64>,
    /// Total suspension at the last check, and when that check was.
    slept: Duration,
    awake_since: Instant,
}

/// Shorter differences of the clocks are noise.
const SLEEP_MIN: Duration = Duration::from_millis(1);

/// A clock that continues while the machine is suspended, and one that stops.
#[cfg(not(target_os = "macos"))]
const CLOCKS: [ClockId; 2] = [ClockId::CLOCK_BOOTTIME, ClockId::CLOCK_MONOTONIC];
#[cfg(target_os = "macos")]
const CLOCKS: [ClockId; 2] = [ClockId::from_raw(nix::libc::CLOCK_MONOTONIC_RAW), ClockId::from_raw(nix::libc::CLOCK_UPTIME_RAW)];

fn suspended() -> Duration {
    // Simulated machines are never suspended, and have other clocks than the real one.
    if cfg!(feature = "sim") {
        return Duration::ZERO;
    }
    let read = |clock| clock_gettime(clock).map_or(Duration::ZERO, Duration::from);
    // In this order, a pause between the two calls shortens the measured suspension and never lengthens it.
    let [with_sleep, without_sleep] = CLOCKS.map(read);
    with_sleep.saturating_sub(without_sleep)
}

pub(super) fn is_quorum(voters: &[BTreeSet<u64>], follows: impl Fn(u64) -> bool) -> bool {
    voters.iter().all(|voters| voters.iter().filter(|id| follows(**id)).count() > voters.len() / 2)
}

impl LeaderLease {
    /// Creates a lease that no peer has granted yet.
    pub fn new(lease: Duration) -> Self {
        Self::with(lease, suspended)
    }

    fn with(lease: Duration, suspended: fn() -> Duration) -> Self {
        let proofs = LeaseState {
            sent: BTreeMap::new(),
            rounds: BTreeMap::new(),
            transferred_in: None,
            slept: suspended(),
            awake_since: Instant::now(),
        };
        Self { lease, proofs: Arc::new(Mutex::new(proofs)), round: Arc::default(), changed: Arc::default(), suspended }
    }

    /// Returns the proofs from after the last suspension.
    fn proofs(&self) -> MutexGuard<'_, LeaseState> {
        let slept = (self.suspended)();
        let mut proofs = self.proofs.lock();
        if slept > proofs.slept + SLEEP_MIN {
            (proofs.sent, proofs.slept, proofs.awake_since) = (BTreeMap::new(), slept, Instant::now());
        }
        proofs
    }

    /// Records that `peer` accepted this node as the leader of `term` in response to a message that was sent at `sent`.
    pub fn answered(&self, peer: u64, term: u64, sent: Instant) {
        let mut proofs = self.proofs();
        if sent >= proofs.awake_since {
            let last = proofs.sent.entry(peer).or_insert((term, sent));
            *last = (*last).max((term, sent));
        }
        drop(proofs);
        self.changed.notify_waiters();
    }

    /// The round of a message that is sent now.
    pub fn round(&self) -> u64 {
        self.round.load(Ordering::SeqCst)
    }

    /// Begins a round that no earlier message has.
    pub fn begin_round(&self) -> u64 {
        self.round.fetch_add(1, Ordering::SeqCst) + 1
    }

    /// Records that `peer` accepted this node as the leader of `term` in response to a message of `round`. Only [`Self::answered`] notifies.
    pub fn confirmed(&self, peer: u64, term: u64, round: u64) {
        let mut proofs = self.proofs();
        let last = proofs.rounds.entry(peer).or_default();
        *last = (*last).max((term, round));
    }

    /// As [`Self::has_quorum_since`], for messages of `round` or a later one.
    pub fn has_quorum_in(&self, round: u64, term: u64, me: u64, voters: &[BTreeSet<u64>]) -> bool {
        let proofs = self.proofs();
        let follows = |id: u64| id == me || proofs.rounds.get(&id).is_some_and(|last| last.0 == term && last.1 >= round);
        proofs.transferred_in != Some(term) && is_quorum(voters, follows)
    }

    /// Ends the lease in `term`. Must be called before other nodes learn of the transfer.
    pub fn end_for_transfer(&self, term: u64) {
        self.proofs().transferred_in = Some(term);
    }

    /// Reports whether a majority of each of these sets of voters, including `me`, accepted a message of `term` that was sent at `since` or
    /// later.
    pub fn has_quorum_since(&self, since: Instant, term: u64, me: u64, voters: &[BTreeSet<u64>]) -> bool {
        let proofs = self.proofs();
        if proofs.transferred_in == Some(term) {
            return false;
        }
        let follows = |id: u64| id == me || proofs.sent.get(&id).is_some_and(|sent| *sent >= (term, since));
        is_quorum(voters, follows)
    }

    /// Waits until `holds` returns true. It is called after each response.
    pub async fn until(&self, holds: impl Fn() -> bool) {
        loop {
            let changed = self.changed.notified();
            if holds() {
                return;
            }
            changed.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TERM: u64 = 4;

    #[test]
    fn a_lease_needs_a_majority_of_each_set_of_voters() {
        let (leader_lease, then) = (LeaderLease::new(Duration::ZERO), Instant::now());
        let later = then + Duration::from_secs(1);
        let (three, other) = (BTreeSet::from([1, 2, 3]), BTreeSet::from([1, 4, 5]));
        assert!(leader_lease.has_quorum_since(then, TERM, 1, &[BTreeSet::from([1])]));
        assert!(!leader_lease.has_quorum_since(then, TERM, 1, std::slice::from_ref(&three)));
        leader_lease.answered(2, TERM, later);
        leader_lease.answered(2, TERM, then);
        assert!(leader_lease.has_quorum_since(later, TERM, 1, std::slice::from_ref(&three)));
        assert!(!leader_lease.has_quorum_since(later + Duration::from_millis(1), TERM, 1, std::slice::from_ref(&three)));
        assert!(
            !leader_lease.has_quorum_since(then, TERM, 4, std::slice::from_ref(&three)),
            "one that has no vote is none of the majority"
        );
        assert!(!leader_lease.has_quorum_since(then, TERM, 1, &[three.clone(), other.clone()]));
        leader_lease.answered(5, TERM, then);
        assert!(leader_lease.has_quorum_since(then, TERM, 1, &[three, other]));
    }

    #[test]
    fn only_a_message_from_after_its_start_confirms_a_round() {
        let (leader_lease, three) = (LeaderLease::new(Duration::from_secs(3600)), [BTreeSet::from([1, 2, 3])]);
        let before = leader_lease.round();
        let round = leader_lease.begin_round();
        leader_lease.confirmed(2, TERM, before);
        assert!(!leader_lease.has_quorum_in(round, TERM, 1, &three));
        leader_lease.confirmed(2, TERM, leader_lease.round());
        assert!(leader_lease.has_quorum_in(round, TERM, 1, &three));
        assert!(!leader_lease.has_quorum_in(round, TERM + 1, 1, &three));
    }

    #[test]
    fn a_lease_ends_with_the_term_and_before_a_transfer() {
        let (leader_lease, then) = (LeaderLease::new(Duration::ZERO), Instant::now());
        let three = [BTreeSet::from([1, 2, 3])];
        leader_lease.answered(2, TERM, then);
        assert!(!leader_lease.has_quorum_since(then, TERM + 1, 1, &three));
        leader_lease.end_for_transfer(TERM);
        leader_lease.answered(2, TERM, then);
        assert!(!leader_lease.has_quorum_since(then, TERM, 1, &three));
        leader_lease.answered(2, TERM + 2, then);
        assert!(leader_lease.has_quorum_since(then, TERM + 2, 1, &three), "it leads again");
    }

    #[test]
    fn responses_from_before_a_suspension_are_ignored() {
        static SLEPT_MS: AtomicU64 = AtomicU64::new(7_000);
        let leader_lease = LeaderLease::with(Duration::from_secs(1), || Duration::from_millis(SLEPT_MS.load(Ordering::Relaxed)));
        let three = [BTreeSet::from([1, 2, 3])];
        let then = Instant::now();
        leader_lease.answered(2, TERM, then);
        assert!(leader_lease.has_quorum_since(then, TERM, 1, &three));
        SLEPT_MS.store(60_000, Ordering::Relaxed);
        assert!(!leader_lease.has_quorum_since(then, TERM, 1, &three));
        leader_lease.answered(2, TERM, then);
        assert!(!leader_lease.has_quorum_since(then, TERM, 1, &three), "the answer was under way meanwhile");
        let now = Instant::now();
        leader_lease.answered(2, TERM, now);
        assert!(leader_lease.has_quorum_since(now, TERM, 1, &three));
    }
}
