//! Handle of a running member of the Raft group, for the layers above: proposals, linearizable reads, membership.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, ForwardReason, InitializeError, RaftError};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

use super::apply::adapter::StateMachine;
use super::clocks::ClockReport;
use super::leader::read_index::FollowerReads;
use super::log::LogControl;
use super::log::writer::LogCounts;
use super::network::contact::{LeaderLastSeen, RoundTrips, contacts};
use super::network::receiver::GatedReceiver;
use super::network::transport::{Receiver, Transport};
use super::proposals::{Proposals, RaftStopped};
use super::types::{MemberInfo, Payload, Types};
use super::{
    ClockStanding, CommitError, Consensus, Echoes, Member, MembershipError, PeerContacts, RaftStatus, StaleReadError, VoterSettingsSource,
    membership, metrics,
};
use coffer_pool::run_blocking;
use coffer_state_machine::{ApplyOutcome, Command, DrCommand, encode_command};
use coffer_storage::StateStore;
use coffer_types::limits::{BATCH_BYTES_MAX, COMMIT_TIMEOUT, ENTRY_OVERHEAD_BYTES_MAX};
use coffer_types::release::Release;
use coffer_types::{NodeId, Term};

/// The only node of a new group is elected at once. The limit is for very slow disks.
const BOOTSTRAP_WAIT: Duration = Duration::from_secs(10);
/// How long a leader waits for its lease before it rejects a write.
const LEASE_WAIT: Duration = Duration::from_millis(500);
const LEASE_PAUSE: Duration = Duration::from_millis(10);

/// A running member of a Raft group.
pub struct Raft {
    raft: openraft::Raft<Types, StateMachine>,
    proposals: Proposals,
    log: LogControl,
    store: Arc<dyn StateStore>,
    receiver: Arc<GatedReceiver>,
    transport: Arc<dyn Transport>,
    round_trips: RoundTrips,
    leader_last_seen: Arc<LeaderLastSeen>,
    follower_reads: Arc<FollowerReads>,
    status: watch::Receiver<RaftStatus>,
    unrecovered_writes: watch::Receiver<Option<u64>>,
    clock_report: watch::Receiver<ClockReport>,
    voter_settings: Arc<OnceLock<VoterSettingsSource>>,
    closing: Arc<AtomicBool>,
    tasks: Mutex<Vec<JoinHandle<()>>>,
}

impl Raft {
    pub(super) fn new(
        raft: openraft::Raft<Types, StateMachine>,
        log: LogControl,
        store: Arc<dyn StateStore>,
        receiver: Arc<GatedReceiver>,
        transport: Arc<dyn Transport>,
        round_trips: RoundTrips,
        follower_reads: Arc<FollowerReads>,
        status: watch::Receiver<RaftStatus>,
        unrecovered_writes: watch::Receiver<Option<u64>>,
        clock_report: watch::Receiver<ClockReport>,
        voter_settings: Arc<OnceLock<VoterSettingsSource>>,
        closing: Arc<AtomicBool>,
        tasks: Vec<JoinHandle<()>>,
    ) -> Self {
        let leader_last_seen = receiver.leader_last_seen.clone();
        Self {
            proposals: Proposals::to(raft.clone()),
            raft,
            log,
            store,
            receiver,
            transport,
            round_trips,
            leader_last_seen,
            follower_reads,
            status,
            unrecovered_writes,
            clock_report,
            voter_settings,
            closing,
            tasks: Mutex::new(tasks),
        }
    }

    /// Returns the receiver for incoming Raft messages.
    pub fn receiver(&self) -> Arc<dyn Receiver> {
        self.receiver.clone()
    }

    /// Returns counters of writes and syncs.
    pub fn log_counts(&self) -> &LogCounts {
        &self.log.counts
    }

    /// Returns openraft's own metrics, for a checker.
    #[cfg(feature = "chaos")]
    pub fn format_metrics(&self) -> String {
        self.raft.metrics().borrow_watched().to_string()
    }

    /// Returns the first and last entries of the log and the state.
    #[cfg(feature = "sim")]
    pub fn indexes(&self) -> super::Indexes {
        use super::types::index_of;

        let metrics = self.raft.metrics();
        let now = metrics.borrow_watched();
        super::Indexes {
            purged: index_of(now.purged),
            snapshot: index_of(now.snapshot),
            applied: index_of(now.last_applied),
            last: now.last_log_index.unwrap_or(0),
        }
    }

    async fn transfer_leadership(&self, preferred: Option<NodeId>) -> Result<(), MembershipError> {
        membership::transfer_leadership(&self.raft, preferred, &self.round_trips, &self.receiver.reads.leader_lease).await
    }

    async fn end(&self) {
        self.closing.store(true, Ordering::Release);
        // Fails only if the core has stopped already.
        let _ = self.raft.shutdown().await;
        for task in self.tasks.lock().drain(..) {
            task.abort();
        }
    }

    /// Stops as if the machine had lost power: unsynced writes of the log are lost.
    #[cfg(test)]
    pub(super) async fn crash(&self) {
        self.log.simulate_power_loss();
        self.end().await;
    }

    #[cfg(test)]
    pub(super) async fn transfer_to(&self, target: NodeId) -> Result<(), MembershipError> {
        self.transfer_leadership(Some(target)).await
    }

    #[cfg(test)]
    pub(super) fn openraft(&self) -> &openraft::Raft<Types, StateMachine> {
        &self.raft
    }
}

impl Drop for Raft {
    fn drop(&mut self) {
        // The group isn't used any more, so the end of its core is no failure.
        self.closing.store(true, Ordering::Release);
    }
}

#[async_trait]
impl Consensus for Raft {
    async fn propose_in(&self, term: Option<Term>, command: &Command) -> Result<ApplyOutcome, CommitError> {
        self.log.space.check(command)?;
        let bytes = encode_command(command);
        let len = bytes.len();
        if len > BATCH_BYTES_MAX + ENTRY_OVERHEAD_BYTES_MAX {
            return Err(CommitError::TooLarge { bytes: len });
        }
        let is_batch = matches!(command, Command::Ship { .. } | Command::Dr(DrCommand::Ship { .. }));
        let began = Instant::now();
        let written = loop {
            let written = timeout(COMMIT_TIMEOUT, self.proposals.write(Payload(bytes.clone()), term, is_batch)).await;
            // A leader without a lease has appended nothing. It was just elected, and usually has a lease in a moment.
            match &written {
                Ok(Ok(Err(ClientWriteError::ForwardToLeader(to))))
                    if to.reason == ForwardReason::LeaseExpired && began.elapsed() < LEASE_WAIT =>
                {
                    tokio::time::sleep(LEASE_PAUSE).await;
                }
                _ => break written,
            }
        };
        match written {
            Ok(Ok(Ok(written))) => {
                metrics::committed(began.elapsed(), len);
                // A command of ours always has an outcome. "Unknown" is a safe answer in any case.
                written.data.outcome.ok_or(CommitError::Unknown)
            }
            // Rejected before it was appended. After any other error, or a timeout, the entry may still commit.
            Ok(Ok(Err(ClientWriteError::ForwardToLeader(to)))) => {
                let leader = to.leader_id.map(NodeId).filter(|leader| leader.0 != *self.raft.node_id());
                Err(CommitError::NotLeader { leader })
            }
            Ok(Ok(Err(error))) => {
                tracing::warn!(%error, "the outcome of an entry is unknown");
                Err(CommitError::Unknown)
            }
            Ok(Err(RaftStopped)) | Err(_) => Err(CommitError::Unknown),
        }
    }

    fn leading_term(&self) -> Option<Term> {
        self.receiver.reads.leading_term().map(Term)
    }

    async fn read_barrier(&self) -> Result<(), StaleReadError> {
        self.receiver.reads.barrier().await
    }

    async fn read_index(&self) -> Result<(), StaleReadError> {
        if self.status.borrow().is_leader { self.receiver.reads.barrier().await } else { self.follower_reads.barrier().await }
    }

    fn status(&self) -> watch::Receiver<RaftStatus> {
        self.status.clone()
    }

    fn contacts(&self) -> PeerContacts {
        contacts(&self.raft.metrics().borrow_watched(), &self.round_trips, &self.leader_last_seen)
    }

    fn unrecovered_writes(&self) -> Option<u64> {
        *self.unrecovered_writes.borrow()
    }

    fn set_voter_settings(&self, source: VoterSettingsSource) {
        self.voter_settings.get_or_init(|| source);
    }

    fn clock_standing(&self) -> ClockStanding {
        self.clock_report.borrow().standing
    }

    fn echoes(&self) -> Echoes {
        self.clock_report.borrow().echoes.clone()
    }

    fn set_sealed(&self, is_sealed: bool) {
        self.receiver.is_sealed.store(is_sealed, Ordering::Relaxed);
    }

    async fn bootstrap(&self, me: Member) -> Result<(), MembershipError> {
        let members = BTreeMap::from([(*self.raft.node_id(), MemberInfo { member: me, wants_vote: true })]);
        match self.raft.initialize(members).await {
            Ok(()) => {}
            Err(RaftError::APIError(InitializeError::NotAllowed(_))) => return Ok(()),
            Err(error) => return Err(MembershipError::Busy(error.to_string())),
        }
        let led = self.raft.wait(Some(BOOTSTRAP_WAIT));
        let led = led.state(openraft::ServerState::Leader, "the only node of a new cluster is the leader").await;
        led.map(|_| ()).map_err(|error| MembershipError::Busy(error.to_string()))
    }

    async fn add_peer(&self, id: NodeId, member: Member, voter: bool) -> Result<(), MembershipError> {
        membership::add(&self.raft, id, MemberInfo { member, wants_vote: voter }).await
    }

    async fn remove_peer(&self, id: NodeId) -> Result<(), MembershipError> {
        membership::remove(&self.raft, &*self.transport, id).await
    }

    async fn hand_over(&self) -> Result<(), MembershipError> {
        let transfer_target = self.status.borrow().transfer_target;
        self.transfer_leadership(transfer_target).await
    }

    async fn releases_of_others(&self, time_limit: Duration) -> Vec<(String, Option<Release>)> {
        let others: Vec<(u64, Member)> = {
            let metrics = self.raft.metrics();
            let now = metrics.borrow_watched();
            let nodes = now.membership_config.membership().nodes();
            nodes.filter(|(id, _)| **id != now.id).map(|(id, info)| (*id, info.member.clone())).collect()
        };
        let query = async |(id, member): (u64, Member)| {
            let release = self.receiver.release_gate.query(NodeId(id), &member, time_limit).await.ok();
            (member.name, release)
        };
        futures::future::join_all(others.into_iter().map(query)).await
    }

    async fn shutdown(&self) {
        self.end().await;
        self.log.stop().await;
        let store = self.store.clone();
        // So that the next start has nothing to replay. If it fails, the next start replays the log.
        if let Ok(Err(error)) = run_blocking(move || store.flush()).await {
            tracing::warn!(%error, "failed to flush the state");
        }
    }
}
