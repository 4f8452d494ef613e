//! Linearizable reads of the state. Through the leader, a read takes two round trips.
//!
//! A quorum read takes one at any voter. The first entry after the last one that a voter has applied is committed only on a majority of
//! that entry's membership. So if a majority reports no later entry, none was committed before the probes were sent.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use openraft::alias::LogIdOf;
use tokio::time::{Instant, sleep};

use super::Group;
use crate::detector::VoterStatus;
use crate::message::Operation;
use crate::{GroupState, Types, VoterId};

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The entry that a quorum read tries to prove the last committed one.
struct QuorumRead {
    applied: LogIdOf<Types>,
    voters: BTreeSet<VoterId>,
}

impl QuorumRead {
    fn is_supported_by(&self, status: &VoterStatus) -> bool {
        status.log_end.is_some_and(|end| end <= self.applied)
    }

    fn is_majority(&self, count: usize) -> bool {
        count * 2 > self.voters.len()
    }

    fn has_majority<'s>(&self, response_of: impl Fn(&str) -> Option<&'s VoterStatus>) -> bool {
        self.is_majority(self.voters.iter().filter_map(|id| response_of(id)).filter(|status| self.is_supported_by(status)).count())
    }
}

impl Group {
    /// Linearizable read of the state.
    ///
    /// # Errors
    /// Without a quorum.
    pub async fn read(&self) -> Result<GroupState, String> {
        let is_current = match self.begin_quorum_read() {
            Some(read) => self.probe_majority(&read).await,
            None => false,
        };
        if !is_current {
            self.submit(Operation::Read).await?;
        }
        Ok(self.state())
    }

    /// As [`Self::read`], but waits for the periodic probes, and so usually sends no message.
    ///
    /// # Errors
    /// Without a quorum.
    pub async fn read_in_background(&self) -> Result<GroupState, String> {
        let began = Instant::now();
        let deadline = began + self.probe_timeout();
        while let Some(read) = self.begin_quorum_read().filter(|_| Instant::now() < deadline) {
            let is_current = {
                let detector = self.detector.lock();
                read.has_majority(|id| detector.response_since(id, began))
            };
            if is_current {
                return Ok(self.state());
            }
            sleep(POLL_INTERVAL).await;
        }
        self.read().await
    }

    /// Returns `None` if the latest probes predict a failure, or the membership is changing.
    fn begin_quorum_read(&self) -> Option<QuorumRead> {
        let applied = self.store.applied();
        let [voters] = &applied.last_membership.get_joint_config()[..] else { return None };
        let read = QuorumRead { applied: applied.last_log_id?, voters: voters.clone() };
        let detector = self.detector.lock();
        read.has_majority(|id| detector.response_of(id)).then_some(read)
    }

    /// Reports whether a majority supports `read`. Stops at the first voter with a later entry, which is about to be committed.
    async fn probe_majority(&self, read: &QuorumRead) -> bool {
        let mut probes = FuturesUnordered::new();
        for id in read.voters.iter().filter(|id| self.reaches(id)) {
            probes.push(self.status_of(id));
        }
        let mut supporters = 0;
        while let Some(response) = probes.next().await {
            match response {
                Ok(status) if read.is_supported_by(&status) => supporters += 1,
                Ok(status) if status.log_end.is_some() => return false,
                Ok(_) | Err(_) => {}
            }
            if read.is_majority(supporters) {
                return true;
            }
        }
        false
    }
}
