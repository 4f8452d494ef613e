//! Compares the wall clock of this node with those of the voters.
//!
//! Raft needs no wall clock, but the layers above destroy what has expired. Each node compares for itself, so that it knows the result
//! before it leads. Not here: the clocks of other sites (`coffer_failover`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::network::contact::RoundTrips;
use crate::network::transport::{RaftRpc, Transport};
use crate::network::wire::{CLOCK_REQUEST, decode};
use crate::release::is_unknown_request;
use crate::{Peer, RaftStatus};
use coffer_types::limits::CLOCK_TOLERANCE;
use coffer_types::{Clock, NodeId};

const INTERVAL: Duration = Duration::from_secs(2);
/// Interval until a majority has responded for the first time.
const FIRST_INTERVAL: Duration = Duration::from_millis(250);

/// How the wall clock of a node compares with those of the voters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClockStanding {
    /// No majority has responded since the node has started.
    #[default]
    Unknown,
    /// A majority has the time of this node.
    Agreed,
    /// No time has a majority.
    Disputed,
    /// A majority has another time.
    Outvoted,
}

/// The latest response of a voter to a request for its time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Echo {
    /// Duration of the request.
    pub round_trip: Duration,
    /// Milliseconds by which the voter's clock is ahead of this node's.
    pub skew_ms: i64,
}

/// The voters that have responded in the latest comparison.
pub type Echoes = BTreeMap<NodeId, Echo>;

/// The result of the comparisons so far.
#[derive(Clone, Debug, Default)]
pub struct ClockReport {
    pub standing: ClockStanding,
    pub echoes: Echoes,
}

fn agree(one: i64, other: i64) -> bool {
    Duration::from_millis(one.abs_diff(other)) <= CLOCK_TOLERANCE
}

/// `skews` has the time of each voter that responds, minus that of this node. Returns `None` if those are no majority.
fn standing_of(skews: &[i64], voters: usize) -> Option<ClockStanding> {
    let has_majority = |time: i64| skews.iter().filter(|skew| agree(**skew, time)).count() * 2 > voters;
    if has_majority(0) {
        Some(ClockStanding::Agreed)
    } else if skews.iter().any(|skew| !agree(*skew, 0) && has_majority(*skew)) {
        Some(ClockStanding::Outvoted)
    } else {
        (skews.len() * 2 > voters).then_some(ClockStanding::Disputed)
    }
}

/// Publishes the standing of this node's clock. While that is outvoted, it names a transfer target.
pub struct ClockComparison {
    pub clock: Arc<dyn Clock>,
    pub transport: Arc<dyn Transport>,
    pub status: watch::Receiver<RaftStatus>,
    pub round_trips: RoundTrips,
    /// How long a voter may take to respond.
    pub patience: Duration,
    pub report: watch::Sender<ClockReport>,
    pub transfer_target: watch::Sender<Option<NodeId>>,
}

impl ClockComparison {
    /// Runs until the group's status is dropped.
    pub async fn run(mut self) {
        while let Ok(status) = self.status.wait_for(|status| !status.peers.is_empty()).await.map(|status| status.clone()) {
            self.compare(&status).await;
            let is_first = self.report.borrow().standing == ClockStanding::Unknown;
            sleep(if is_first { FIRST_INTERVAL } else { INTERVAL }).await;
        }
    }

    async fn compare(&self, status: &RaftStatus) {
        let voters = Vec::from_iter(status.peers.iter().filter(|peer| peer.is_voter));
        let measure = async |peer: &&Peer| Some((peer.id, if peer.id == status.id { Echo::default() } else { self.echo_of(peer).await? }));
        let echoes = Echoes::from_iter(join_all(voters.iter().map(measure)).await.into_iter().flatten());
        let skews_ms = Vec::from_iter(echoes.values().map(|echo| echo.skew_ms));
        let previous = self.report.borrow().standing;
        let decided = standing_of(&skews_ms, voters.len());
        self.report.send_replace(ClockReport { standing: decided.unwrap_or(previous), echoes: echoes.clone() });
        let Some(standing) = decided else { return };
        if standing == ClockStanding::Outvoted {
            // A sealed node can't become active.
            let is_fit = |(id, echo): &(&NodeId, &Echo)| !agree(echo.skew_ms, 0) && self.round_trips.of(id.0).is_sealed() != Some(true);
            self.transfer_target.send_replace(echoes.iter().find(is_fit).map(|(id, _)| *id));
        } else if previous == ClockStanding::Outvoted {
            self.transfer_target.send_replace(None);
        }
        match (previous, standing) {
            (ClockStanding::Disputed | ClockStanding::Outvoted, ClockStanding::Agreed) => {
                tracing::info!("the clock of this node agrees with a majority of its cluster again");
            }
            (_, ClockStanding::Disputed | ClockStanding::Outvoted) if previous != standing => {
                tracing::error!(
                    ?skews_ms,
                    "no majority of the cluster has the time of this node, so it expires nothing: correct the clocks"
                );
            }
            _ => {}
        }
    }

    async fn echo_of(&self, peer: &Peer) -> Option<Echo> {
        let sent = Instant::now();
        let request = self.transport.call(peer.id, &peer.member, RaftRpc::Ping, Bytes::from_static(CLOCK_REQUEST));
        let response = timeout(self.patience, request).await.ok()?;
        let round_trip = sent.elapsed();
        // The peer has read its clock in the middle of the round trip.
        let own_time = self.clock.now().0.saturating_sub(u64::try_from(round_trip.as_millis() / 2).ok()?);
        let skew_ms = match response {
            Ok(response) => decode::<u64>(&response).ok()?.checked_signed_diff(own_time)?,
            Err(error) => is_unknown_request(&error).then_some(0)?,
        };
        Some(Echo { round_trip, skew_ms })
    }
}

#[cfg(test)]
mod tests {
    use super::ClockStanding::{Agreed, Disputed, Outvoted};
    use super::*;

    #[test]
    fn only_a_majority_decides() {
        for (seconds, voters, expected) in [
            (&[0][..], 1, Some(Agreed)),
            (&[0], 3, None),
            (&[0, 300], 2, Some(Agreed)),
            (&[0, -301], 2, Some(Disputed)),
            (&[0, 7200], 3, Some(Disputed)),
            (&[0, 7200, 1], 3, Some(Agreed)),
            (&[0, 7200, -7200], 3, Some(Disputed)),
            (&[0, 7200, 7201], 3, Some(Outvoted)),
            (&[0, 7200, 7201], 5, Some(Disputed)),
            // A learner.
            (&[-7200], 1, Some(Outvoted)),
        ] {
            assert_eq!(standing_of(&Vec::from_iter(seconds.iter().map(|skew| skew * 1000)), voters), expected, "{seconds:?} of {voters}");
        }
    }
}
