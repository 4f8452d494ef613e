//! Confirms leadership with a quorum, as etcd does: one round of heartbeats at a time, shared by all reads that began before it.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::Mutex as AsyncMutex;
use tokio::time::{Instant, timeout};

use super::lease::LeaderLease;
use super::read_index::READ_WAIT;
use crate::StaleReadError;
use crate::apply::adapter::StateMachine;
use crate::types::Types;

/// Interval at which a round without responses checks whether this node still leads.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// Most turns of the runtime for which a round waits while reads keep arriving.
const TURNS_MAX: usize = 16;

type Round = Shared<BoxFuture<'static, Result<u64, StaleReadError>>>;

/// The rounds of one node.
pub struct QuorumRounds {
    raft: openraft::Raft<Types, StateMachine>,
    lease: LeaderLease,
    /// The round that has not begun yet.
    next: Mutex<Option<Round>>,
    /// Held during a round.
    running: AsyncMutex<()>,
    /// Number of reads that have asked for a round.
    arrivals: AtomicU64,
}

impl QuorumRounds {
    pub fn new(raft: openraft::Raft<Types, StateMachine>, lease: LeaderLease) -> Arc<Self> {
        Arc::new(Self { raft, lease, next: Mutex::default(), running: AsyncMutex::default(), arrivals: AtomicU64::new(0) })
    }

    fn next(&self) -> MutexGuard<'_, Option<Round>> {
        self.next.lock().expect("no holder of this lock panics")
    }

    /// Reports whether this node is a quorum by itself.
    pub fn is_only_voter(&self) -> bool {
        self.leading_term().is_some_and(|term| self.has_quorum(u64::MAX, term))
    }

    /// Returns the term in which a quorum has accepted this node as its leader, after this call began.
    ///
    /// # Errors
    /// If this node doesn't lead, or no quorum responds in time.
    pub async fn confirm(self: &Arc<Self>) -> Result<u64, StaleReadError> {
        // A task of its own: the waiting reads are woken once, not by each response.
        let spawn = || tokio::spawn(self.clone().run()).map(|done| done.unwrap_or(Err(StaleReadError))).boxed().shared();
        let round = self.next().get_or_insert_with(spawn).clone();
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
        let _running = self.running.lock().await;
        self.gather().await;
        *self.next() = None;
        let (round, deadline) = (self.lease.begin_round(), Instant::now() + READ_WAIT);
        let term = self.leading_term().ok_or(StaleReadError)?;
        self.raft.trigger().heartbeat().await.map_err(|_| StaleReadError)?;
        while timeout(CHECK_INTERVAL, self.lease.until(|| self.has_quorum(round, term))).await.is_err() {
            if self.leading_term() != Some(term) || Instant::now() >= deadline {
                return Err(StaleReadError);
            }
        }
        Ok(term)
    }

    fn leading_term(&self) -> Option<u64> {
        let metrics = self.raft.metrics();
        let now = metrics.borrow_watched();
        now.state.is_leader().then_some(now.current_term)
    }

    fn has_quorum(&self, round: u64, term: u64) -> bool {
        let metrics = self.raft.metrics();
        let now = metrics.borrow_watched();
        self.lease.has_quorum_in(round, term, now.id, now.membership_config.get_joint_config())
    }
}
