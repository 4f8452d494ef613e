//! Receiver of Raft messages, with the gate between appends and snapshots.
//!
//! While a snapshot is being installed, no entries are accepted, and while entries are unanswered, no snapshot is installed: openraft drops
//! log ids as soon as it accepts a snapshot, though an apply that needs them may still be running. A second snapshot is rejected at once,
//! so that they don't queue up. Empty appends pass, because they are the heartbeats. Not here: which senders are accepted (`fence`,
//! `release`).

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;
use futures::future::OptionFuture;
use futures::stream::{self, BoxStream};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::{AppendEntriesRequest, AppendError, SnapshotResponse, TransferLeaderRequest, VoteRequest};
use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, Notify, OwnedRwLockReadGuard, RwLock, watch};
use tokio::time::Instant;

use super::addresses::Addresses;
use super::contact::LeaderLastSeen;
use super::transport::{RaftRpc, Receiver};
use super::wire::{
    AppendResponse, CLOCK_REQUEST, LeaderClaim, RELEASE_REQUEST, REMOVED, SnapshotHead, decode, decode_append, decode_vote_request, encode,
    encode_append_response,
};
use crate::apply::adapter::StateMachine;
use crate::apply::snapshot::{SnapshotFiles, SnapshotStore};
use crate::leader::latency::LatencyMonitor;
use crate::leader::read_index::LeaderReads;
use crate::log::LogControl;
use crate::membership::announce::{self, Announcement};
use crate::membership::catch_up::CatchUp;
use crate::metrics;
use crate::recovery::fence::Fence;
use crate::recovery::unrecovered_writes::{self, RecoveryPoint, RecoveryPointRequest};
use crate::release::ReleaseGate;
use crate::types::{LogId, Snapshot, Types};
use coffer_types::{Clock, NodeId, release};

/// Size of the committed entries that may wait to be applied, in bytes. openraft reads all of them into memory at once.
pub const UNAPPLIED_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// Handles messages of the other nodes.
pub struct GatedReceiver {
    pub raft: openraft::Raft<Types, StateMachine>,
    pub log: LogControl,
    /// The last entry that this node has applied.
    pub applied: watch::Receiver<Option<LogId>>,
    pub addresses: Addresses,
    pub clock: Arc<dyn Clock>,
    pub fence: Arc<Fence>,
    pub release_gate: Arc<ReleaseGate>,
    pub catch_up: Arc<CatchUp>,
    pub snapshot_store: Arc<SnapshotStore>,
    /// Locked for reading by each append with entries until its response, for writing by an installation.
    pub gate: Arc<RwLock<()>>,
    /// Locked by an installation.
    pub installing: Arc<AsyncMutex<()>>,
    /// Time of the last message from a leader.
    pub leader_last_seen: Arc<LeaderLastSeen>,
    /// Notifies `fast_election` of a broken connection to a leader.
    pub leader_disconnected: Arc<Notify>,
    /// Measures round trips to the other nodes.
    pub latency_monitor: Arc<LatencyMonitor>,
    /// Reads while this node leads.
    pub reads: LeaderReads,
    /// For nodes that were left out when this one was recovered.
    pub recovery_points: Vec<RecoveryPoint>,
    /// Whether this node is sealed: reported to the leader with each append response.
    pub is_sealed: AtomicBool,
}

/// Appends without a response, oldest first, with the guards of those that have entries; `None` once the stream has ended.
type Guards = Arc<Mutex<Option<VecDeque<PendingAppend>>>>;

/// An append without a response.
struct PendingAppend {
    at: Instant,
    guard: Option<OwnedRwLockReadGuard<()>>,
}

/// Releases all guards when the stream of responses ends, for whatever reason.
struct Release(Guards);

impl Drop for Release {
    fn drop(&mut self) {
        self.0.lock().take();
    }
}

/// Back-pressure. Only committed entries count: the others can't be applied before further messages arrive.
async fn wait_for_capacity(log: LogControl, mut applied: watch::Receiver<Option<LogId>>) {
    let _ = applied.wait_for(|applied| log.unapplied_bytes(*applied) <= UNAPPLIED_BYTES_MAX).await;
}

impl GatedReceiver {
    /// Reports whether a candidate was removed by a committed entry that its log lacks. No node sends it that entry any more, so it can't
    /// know.
    fn was_removed(&self, request: &VoteRequest<Types>) -> bool {
        let metrics = self.raft.metrics();
        let now = metrics.borrow_watched();
        let members = &now.committed_membership_config;
        let is_member = members.membership().get_node(&request.vote.leader_id.voted_for).is_some();
        !is_member && members.log_id().is_some_and(|changed| Some(changed) > request.last_log_id)
    }

    fn may_vote(&self, request: &VoteRequest<Types>) -> Result<(), String> {
        if !self.catch_up.may_elect(request.last_log_id) {
            return Err("this node is new and does not vote for candidates that may lack committed entries".to_owned());
        }
        Ok(())
    }

    /// A candidate that this node doesn't know yet is a voter in a later membership, so a leader has admitted it.
    async fn check_release(&self, candidate: u64) -> Result<(), String> {
        let stored = || Some(self.raft.metrics().borrow_watched().membership_config.membership().get_node(&candidate)?.member.clone());
        let Some(member) = self.addresses.of(candidate).or_else(stored) else { return Ok(()) };
        self.release_gate.admit(NodeId(candidate), &member).await.map_err(|error| error.to_string())
    }

    async fn answer(&self, call: RaftRpc, message: Bytes) -> Result<Bytes, String> {
        match call {
            RaftRpc::Vote | RaftRpc::PreVote => {
                let (request, is_current_release) = decode_vote_request(&message)?;
                if self.was_removed(&request) {
                    return Ok(Bytes::from_static(REMOVED));
                }
                if let Some(refusal) = self.fence.refusal(&request.vote) {
                    return refusal;
                }
                self.may_vote(&request)?;
                if !is_current_release {
                    self.check_release(request.vote.leader_id.voted_for).await?;
                }
                let response = if call == RaftRpc::Vote { self.raft.vote(request).await } else { self.raft.pre_vote(request).await };
                Ok(encode(&response.map_err(|error| error.to_string())?))
            }
            RaftRpc::TransferLeader => {
                let request: TransferLeaderRequest<Types> = decode(&message)?;
                if request.to_node_id() == self.raft.node_id() {
                    self.latency_monitor.record_leadership_transfer();
                }
                let answer = self.raft.handle_transfer_leader(request).await;
                Ok(encode(&answer.map_err(|error| error.to_string())?))
            }
            RaftRpc::Reach => self.latency_monitor.measure_majority_latency().await,
            RaftRpc::Ping if message == RELEASE_REQUEST => Ok(encode(&release::NAMES)),
            RaftRpc::Ping if message == CLOCK_REQUEST => Ok(encode(&self.clock.now().0)),
            RaftRpc::Ping if message.is_empty() => Ok(Bytes::new()),
            RaftRpc::Ping => {
                let request: RecoveryPointRequest = decode(&message)?;
                let members = self.raft.metrics().borrow_watched().committed_membership_config.clone();
                let is_member = members.membership().get_node(&request.node).is_some();
                Ok(unrecovered_writes::respond(&request, &self.recovery_points, self.log.epoch(), is_member))
            }
            RaftRpc::Announce => {
                let announced: Announcement = decode(&message)?;
                if let Some(refusal) = self.fence.refusal(&announced.vote) {
                    return refusal;
                }
                announce::handle_address_change(&self.raft, &self.addresses, announced).await
            }
            RaftRpc::ReadIndex => Ok(encode(&self.reads.index_for(decode(&message)?).await?)),
            RaftRpc::ConfirmLeader => {
                let LeaderClaim { term, leader } = decode(&message)?;
                // A vote is in the log before its candidate can count it.
                Ok(encode(&self.log.vote().is_some_and(|vote| (vote.leader_id.term, vote.leader_id.voted_for) == (term, leader))))
            }
        }
    }
}

#[async_trait]
impl Receiver for GatedReceiver {
    async fn call(&self, call: RaftRpc, message: Bytes) -> Result<Bytes, String> {
        let began = Instant::now();
        let answered = self.answer(call, message).await;
        if matches!(call, RaftRpc::Vote | RaftRpc::PreVote) {
            metrics::served("vault.raft.rpc.requestVote", began.elapsed());
        }
        answered
    }

    async fn append(&self, messages: BoxStream<'static, Bytes>) -> Result<BoxStream<'static, Result<Bytes, String>>, String> {
        let guards: Guards = Arc::new(Mutex::new(Some(VecDeque::new())));
        let (gate, held, leader_last_seen) = (self.gate.clone(), guards.clone(), self.leader_last_seen.clone());
        let (fence, catch_up, refused) = (self.fence.clone(), self.catch_up.clone(), Arc::new(OnceLock::new()));
        let (refusal, mut admitted) = (refused.clone(), None);
        let (log, applied) = (self.log.clone(), self.applied.clone());
        let requests = messages
            .map(|message| {
                decode_append(message)
                    .inspect_err(|error| tracing::warn!(%error, "received a malformed append message, closing the stream"))
            })
            .take_while(|request| std::future::ready(request.is_ok()))
            .filter_map(|request| std::future::ready(request.ok()))
            .take_while(move |request| {
                if admitted != Some(request.vote) {
                    if let Some(response_item) = fence.refusal(&request.vote) {
                        drop(refused.set(response_item));
                        return std::future::ready(false);
                    }
                    admitted = Some(request.vote);
                }
                let contacted = catch_up.contacted(&request.vote, request.leader_commit);
                let is_stored = contacted.map_err(|error| refused.set(Err(format!("store the progress of joining: {error}")))).is_ok();
                std::future::ready(is_stored)
            })
            .then(move |request| {
                let (gate, held) = (gate.clone(), held.clone());
                let capacity = (!request.entries.is_empty()).then(|| wait_for_capacity(log.clone(), applied.clone()));
                leader_last_seen.touch();
                let at = Instant::now();
                async move {
                    OptionFuture::from(capacity).await;
                    let guard = if request.entries.is_empty() { None } else { Some(gate.read_owned().await) };
                    if let Some(guards) = &mut *held.lock() {
                        guards.push_back(PendingAppend { at, guard });
                    }
                    request
                }
            });
        let release = Release(guards);
        let served = metrics::AppendMetrics::new();
        let is_sealed = self.is_sealed.load(Ordering::Relaxed);
        let responses = self.raft.stream_append(requests).map(move |response_item| {
            let taken = release.0.lock().as_mut().and_then(VecDeque::pop_front);
            if let Some(taken) = taken {
                served.answered(taken.at.elapsed(), taken.guard.is_some());
            }
            let response = response_item.map(|result| encode_append_response(&AppendResponse { result, is_sealed }));
            response.map_err(|error| error.to_string())
        });
        let refusal = stream::once(async move { refusal.get().cloned() }).filter_map(std::future::ready);
        Ok(responses.chain(refusal).boxed())
    }

    fn leader_disconnected(&self) {
        self.leader_disconnected.notify_one();
    }

    async fn stage(&self) -> Result<PathBuf, String> {
        let _free = self.installing.try_lock().map_err(|_| "a snapshot is being installed".to_owned())?;
        self.snapshot_store.stage().map_err(|error| error.to_string())
    }

    async fn install(&self, head: Bytes, folder: PathBuf) -> Result<Bytes, String> {
        let SnapshotHead { vote, meta } = decode(&head)?;
        if let Some(refusal) = self.fence.refusal(&vote) {
            return refusal;
        }
        self.catch_up.contacted(&vote, None).map_err(|error| format!("store the progress of joining: {error}"))?;
        let one = self.installing.clone().try_lock_owned().map_err(|_| "a snapshot is being installed".to_owned())?;
        let (raft, log, gate) = (self.raft.clone(), self.log.clone(), self.gate.clone());
        // If the leader's connection breaks, openraft continues without a receiver for the response, so the gate must stay closed.
        let installed = tokio::spawn(async move {
            let (_one, _alone) = (one, gate.write_owned().await);
            if let Some(last) = meta.last_log_id
                && log.contains(&last)
            {
                // The entries are in the log: installing the snapshot would reset openraft's progress to before entries that it has
                // accepted.
                let request = AppendEntriesRequest { vote, prev_log_id: Some(last), entries: Vec::new(), leader_commit: Some(last) };
                let response = raft.append_entries(request).await.map_err(|error| error.to_string())?;
                let vote = if let Err(AppendError::HigherVote(higher)) = response { higher } else { vote };
                return Ok(encode(&SnapshotResponse::<Types>::new(vote)));
            }
            let snapshot = Snapshot { meta, snapshot: SnapshotFiles::Staged(folder) };
            let began = Instant::now();
            let response = raft.install_full_snapshot(vote, snapshot).await.map_err(|error| error.to_string())?;
            metrics::served("vault.raft.rpc.installSnapshot", began.elapsed());
            Ok(encode(&response))
        });
        installed.await.map_err(|error| error.to_string())?
    }
}
