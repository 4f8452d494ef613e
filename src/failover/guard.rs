//! Keeps a voter out of Raft's elections in two cases that Raft doesn't cover.
//!
//! - Behind a firewall that rejects inbound connections, a leader keeps its followers, but receives none of their proposals.
//! - A voter whose disks were rolled back may have lost a committed entry, and would elect a leader that lacks it.

use std::time::Duration;

use openraft::alias::LogIdOf;
use tokio::time::Instant;

use crate::Types;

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
}

impl ElectionGuard {
    pub fn new(failover_timeout: Duration) -> Self {
        Self { lead_timeout: SILENCE_MAX.max(failover_timeout / 2), last_request_at: Instant::now(), has_probed: false, committed: None }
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

    pub fn is_reachable(&self) -> bool {
        self.last_request_at.elapsed() < SILENCE_MAX
    }

    pub fn check_leadership(&self) -> Result<(), &'static str> {
        if self.last_request_at.elapsed() < self.lead_timeout { Ok(()) } else { Err("no other voter reaches this one") }
    }

    /// Checks a vote for a candidate whose log ends at `last`. That may be this voter.
    pub fn check_vote(&self, last: Option<LogIdOf<Types>>) -> Result<(), &'static str> {
        if !self.has_probed {
            return Err("this voter has just started");
        }
        if last < self.committed { Err("the candidate lacks a committed entry") } else { Ok(()) }
    }
}
