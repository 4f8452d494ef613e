//! Keeps a voter out of Raft's elections in four cases that Raft doesn't cover.
//!
//! - Behind a firewall that rejects inbound connections, a leader keeps its followers, but receives none of their proposals.
//! - A voter whose disks were rolled back may have lost a committed entry, and would elect a leader that lacks it.
//! - Between regions, two pre-votes often cross on the way. Both would succeed, and split the vote.
//! - With slow disks, a vote takes longer than the election timeout. Each election would replace the one before.

use std::time::Duration;

use openraft::alias::LogIdOf;
use openraft::raft::VoteRequest;
use tokio::time::Instant;

use crate::{GroupConfig, Types, VoterId};

/// Three times the longest interval between probes.
const SILENCE_MAX: Duration = Duration::from_millis(1500);

pub(crate) struct ElectionGuard {
    /// Time without a request after which this voter stops leading.
    lead_timeout: Duration,
    last_request_at: Instant,
    /// Whether each voter's first probe has returned or failed.
    has_probed: bool,
    /// The last entry that any voter has reported as committed.
    committed: Option<LogIdOf<Types>>,
    /// The longest round trip that fits the failover timeout.
    round_trip_max: Duration,
    /// This voter's last pre-vote, and when it was sent.
    candidacy: Option<(Candidate, Instant)>,
    /// How long the commits of a vote or an entry take at the slowest voter.
    pub vote_time: Duration,
    /// When this voter last sent or received a vote, an entry or a heartbeat.
    progress_at: Instant,
}

/// Of two candidates, the greater one prevails.
type Candidate = (Option<LogIdOf<Types>>, VoterId);

fn candidate(request: &VoteRequest<Types>) -> Candidate {
    (request.last_log_id, request.vote.leader_id.voted_for.clone())
}

impl ElectionGuard {
    pub fn new(failover_timeout: Duration) -> Self {
        Self {
            lead_timeout: SILENCE_MAX.max(failover_timeout / 2),
            last_request_at: Instant::now(),
            has_probed: false,
            committed: None,
            round_trip_max: failover_timeout / GroupConfig::ROUND_TRIPS_PER_TIMEOUT,
            candidacy: None,
            vote_time: Duration::ZERO,
            progress_at: Instant::now(),
        }
    }

    pub fn record_request(&mut self) {
        self.last_request_at = Instant::now();
    }

    pub fn record_commit(&mut self, committed: Option<LogIdOf<Types>>) {
        self.committed = self.committed.max(committed);
    }

    pub fn record_first_probes(&mut self) {
        self.has_probed = true;
    }

    pub fn record_pre_vote(&mut self, own: &VoteRequest<Types>) {
        self.candidacy = Some((candidate(own), Instant::now()));
    }

    pub fn record_progress(&mut self) {
        self.progress_at = Instant::now();
    }

    /// Rejects this voter's own pre-vote while a candidate or a leader may still wait for commits.
    pub fn check_back_off(&self) -> Result<(), &'static str> {
        if self.progress_at.elapsed() < self.vote_time { Err("a vote or an entry may still be in progress") } else { Ok(()) }
    }

    /// Rejects the pre-vote of a lesser candidate that has crossed this voter's.
    pub fn check_rival(&self, theirs: &VoteRequest<Types>) -> Result<(), &'static str> {
        match &self.candidacy {
            Some((own, sent)) if sent.elapsed() < self.round_trip_max && *own > candidate(theirs) => Err("this voter is a candidate too"),
            _ => Ok(()),
        }
    }

    pub fn is_reachable(&self) -> bool {
        self.last_request_at.elapsed() < SILENCE_MAX
    }

    pub fn check_leadership(&self) -> Result<(), &'static str> {
        if self.last_request_at.elapsed() < self.lead_timeout { Ok(()) } else { Err("no other voter reaches this one") }
    }

    /// Returns the end that this voter reports to quorum reads, for a log that ends at `stored`. A rollback may have shortened that log.
    pub fn log_end(&self, stored: LogIdOf<Types>) -> Option<LogIdOf<Types>> {
        self.committed.max(Some(stored)).filter(|_| self.has_probed)
    }

    /// Checks a vote for a candidate whose log ends at `last`. That may be this voter.
    pub fn check_vote(&self, last: Option<LogIdOf<Types>>) -> Result<(), &'static str> {
        if !self.has_probed {
            return Err("this voter has just started");
        }
        if last < self.committed { Err("the candidate lacks a committed entry") } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use openraft::alias::VoteOf;

    use super::*;

    #[test]
    fn elections_wait_only_for_slow_votes() {
        let mut guard = ElectionGuard::new(Duration::from_secs(5));
        guard.record_progress();
        assert_eq!(guard.check_back_off(), Ok(()));
        guard.vote_time = Duration::from_secs(3600);
        assert!(guard.check_back_off().is_err());
    }

    #[test]
    fn of_two_crossing_pre_votes_exactly_one_passes() {
        let requests = ["a", "b"].map(|id| VoteRequest::<Types>::new(VoteOf::<Types>::new(2, id.to_owned()), None));
        let passes = |own, theirs| {
            let mut guard = ElectionGuard::new(Duration::from_secs(600));
            assert_eq!(guard.check_rival(theirs), Ok(()));
            guard.record_pre_vote(own);
            guard.check_rival(theirs).is_ok()
        };
        assert_eq!((passes(&requests[0], &requests[1]), passes(&requests[1], &requests[0])), (true, false));
    }
}
