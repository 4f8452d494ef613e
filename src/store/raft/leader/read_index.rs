//! Read index: how far a node must have applied the log so that its state reflects every acknowledged write and every earlier read.
//!
//! The leader only proves that it leads: it has applied all acknowledged writes, and no follower is ahead of it (`commit_limit`). The proof
//! is one quorum round for all reads that wait, or, with lease reads, a recent heartbeat. A follower requests the leader's commit
//! index, with one message for all reads that wait at that time, and waits until it has applied as much itself.
//!
//! Not here: how the lease is measured (`leader::lease`).

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::{RaftMetrics, ReadPolicy};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Mutex as AsyncMutex, watch};
use tokio::time::{Instant, timeout, timeout_at};

use super::lease::LeaderLease;
use super::quorum_rounds::QuorumRounds;
use crate::apply::adapter::StateMachine;
use crate::log::LogControl;
use crate::network::coalescing::AppendCoalescer;
use crate::network::transport::{RaftRpc, Transport};
use crate::network::wire::{decode, encode};
use crate::types::{LogId, Types, index_of};
use crate::{StaleReadError, metrics};
use coffer_types::NodeId;

/// Timeout of a linearizable read on the leader: a leader that can't reach its followers for this time can't prove that it leads.
pub(super) const READ_WAIT: Duration = Duration::from_secs(5);
/// Timeout of a linearizable read on a follower. It is short, because the leader can serve the read instead.
const FOLLOWER_READ_WAIT: Duration = Duration::from_secs(1);
/// After a failure, a follower rejects reads at once for this time: it may have to catch up, or its connection to the leader may be broken.
const FOLLOWER_PAUSE: Duration = Duration::from_secs(1);

/// Reads of the leader.
pub struct LeaderReads {
    pub raft: openraft::Raft<Types, StateMachine>,
    pub leader_lease: LeaderLease,
    /// The last entry that is applied here, with all caches invalidated.
    pub applied: watch::Receiver<Option<LogId>>,
    pub log: LogControl,
    pub coalescer: AppendCoalescer,
    /// Whether a valid lease replaces the quorum round.
    pub lease_reads: bool,
    pub rounds: Arc<QuorumRounds>,
}

impl LeaderReads {
    /// Returns the term in which this node leads and has applied an entry of its own. Unless another node leads by now, the state has every
    /// acknowledged write: the leader responds after it has applied an entry, and its first own entry follows those of earlier leaders.
    pub fn leading_term(&self) -> Option<u64> {
        leading_term(&self.raft.metrics().borrow_watched())
    }

    /// Reports whether this node leads for certain without a message: it is the only voter, or it may rely on its lease.
    fn is_proved(&self) -> bool {
        let metrics = self.raft.metrics();
        let now = metrics.borrow_watched();
        let Some(term) = leading_term(&now) else { return false };
        let (lease, voters) = (&self.leader_lease, now.membership_config.get_joint_config());
        if self.lease_reads {
            Instant::now().checked_sub(lease.lease).is_some_and(|since| lease.has_quorum_since(since, term, now.id, voters))
        } else {
            voters.iter().flatten().all(|id| *id == now.id)
        }
    }

    /// Returns once this node has proved that it leads, and its state reflects every write and read that completed before the call.
    ///
    /// # Errors
    /// If it can't prove that.
    pub async fn barrier(&self) -> Result<(), StaleReadError> {
        metrics::verified();
        if self.is_proved() {
            return Ok(());
        }
        // The usual case needs no timer: a round has a deadline.
        let deadline = Instant::now() + READ_WAIT;
        if self.leading_term().is_some() && Some(self.rounds.confirm().await?) == self.leading_term() {
            return Ok(());
        }
        let confirmed = async {
            loop {
                if self.leading_term().is_none() {
                    self.raft.ensure_linearizable(ReadPolicy::ReadIndex).await.map_err(|_| StaleReadError)?;
                }
                let term = self.rounds.confirm().await?;
                if self.leading_term() == Some(term) {
                    return Ok(());
                }
                // The metrics lag behind the state for a moment.
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        Box::pin(timeout_at(deadline, confirmed)).await.unwrap_or(Err(StaleReadError))
    }

    /// Returns the read index for a follower in `term`. In another term, the follower may still lack a change of leadership, or belong to a
    /// group that was recovered without it.
    ///
    /// # Errors
    /// If this node doesn't lead in that term. The text is for the log.
    pub async fn index_for(&self, term: u64) -> Result<u64, String> {
        self.barrier().await.map_err(|error| error.to_string())?;
        // Reads on this node see an entry shortly before it counts as applied, but never before the log has recorded its commit.
        let applied = *self.applied.borrow();
        let index = index_of(self.log.committed().max(applied));
        self.coalescer.release(index);
        let own = self.raft.metrics().borrow_watched().current_term;
        if own == term { Ok(index) } else { Err(format!("this node is in term {own}, not in {term}")) }
    }
}

fn leading_term(now: &RaftMetrics<Types>) -> Option<u64> {
    let has_applied_own_entry = now.last_applied.is_some_and(|applied| *applied.leader_id == now.current_term);
    (now.state.is_leader() && has_applied_own_entry).then_some(now.current_term)
}

type Batch = Shared<BoxFuture<'static, Result<u64, StaleReadError>>>;

/// Reads of a follower.
pub struct FollowerReads {
    pub raft: openraft::Raft<Types, StateMachine>,
    pub transport: Arc<dyn Transport>,
    pub applied: watch::Receiver<Option<LogId>>,
    state: Mutex<FollowerState>,
    /// Held while a message is under way: reads that arrive then share the next one.
    sending: AsyncMutex<()>,
}

#[derive(Default)]
struct FollowerState {
    /// The reads whose message was not sent yet.
    waiting: Option<Batch>,
    /// No reads before this time.
    paused_until: Option<Instant>,
}

impl FollowerReads {
    /// Creates the reads of a node that is not paused.
    pub fn new(
        raft: openraft::Raft<Types, StateMachine>,
        transport: Arc<dyn Transport>,
        applied: watch::Receiver<Option<LogId>>,
    ) -> Arc<Self> {
        Arc::new(Self { raft, transport, applied, state: Mutex::default(), sending: AsyncMutex::default() })
    }

    fn state(&self) -> MutexGuard<'_, FollowerState> {
        self.state.lock()
    }

    /// Returns once the state of this node reflects every write that was acknowledged before the call.
    ///
    /// # Errors
    /// If the leader doesn't respond, or this node is too far behind.
    pub async fn barrier(self: &Arc<Self>) -> Result<(), StaleReadError> {
        if self.state().paused_until.is_some_and(|until| Instant::now() < until) {
            return Err(StaleReadError);
        }
        let wait = async {
            let index = self.join_batch().await?;
            self.applied.clone().wait_for(|applied| index_of(*applied) >= index).await.map(|_| ()).map_err(|_| StaleReadError)
        };
        let result = timeout(FOLLOWER_READ_WAIT, wait).await.unwrap_or(Err(StaleReadError));
        if result.is_err() {
            self.state().paused_until = Some(Instant::now() + FOLLOWER_PAUSE);
        }
        result
    }

    /// Returns the read index of the next message, which is sent after this call.
    fn join_batch(self: &Arc<Self>) -> Batch {
        let new_batch = || {
            let reads = self.clone();
            let batch = async move {
                let _sending = reads.sending.lock().await;
                reads.state().waiting = None;
                reads.request().await
            };
            batch.boxed().shared()
        };
        self.state().waiting.get_or_insert_with(new_batch).clone()
    }

    async fn request(&self) -> Result<u64, StaleReadError> {
        let (term, leader, member) = {
            let metrics = self.raft.metrics();
            let now = metrics.borrow_watched();
            let leader = now.current_leader.filter(|leader| *leader != now.id).ok_or(StaleReadError)?;
            let info = now.membership_config.membership().get_node(&leader).ok_or(StaleReadError)?;
            (now.current_term, leader, info.member.clone())
        };
        metrics::read_index_requested();
        let response = self.transport.call(NodeId(leader), &member, RaftRpc::ReadIndex, encode(&term)).await;
        decode(&response.map_err(|_| StaleReadError)?).map_err(|_| StaleReadError)
    }
}
