//! openraft's network over [`Transport`]: encodes messages, limits those in flight, and detects stalled streams.

pub(crate) mod addresses;
pub(crate) mod coalescing;
pub(crate) mod commit_limit;
pub(crate) mod contact;
pub(crate) mod receiver;
pub mod transport;
pub(crate) mod wire;

use std::collections::VecDeque;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt};
use openraft::base::BoxFuture;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable};
use openraft::network::{RPCOption, RPCTypes, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteRequest,
    VoteResponse,
};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use super::Member;
use super::apply::snapshot::SnapshotFiles;
use super::leader::lease::LeaderLease;
use super::metrics;
use super::release::ReleaseGate;
use super::types::{LogId, MemberInfo, Snapshot, Types, Vote};
use addresses::Addresses;
use coalescing::{AcknowledgedIndex, AppendCoalescer};
use coffer_types::NodeId;
use commit_limit::limit_commit;
use contact::{PeerHeartbeats, RoundTrips};
use transport::{RaftRpc, Transport, TransportError};
use wire::{REMOVED, SnapshotHead, decode, decode_append_response, encode, encode_append, encode_vote_request};

/// Maximum number of append messages in flight to one peer: enough for a connection with a long round trip, few enough to bound memory.
const WINDOW: usize = 64;

/// Slowest supported connection, in bytes per second. The timeout of a message grows with its size by this rate.
const BYTES_PER_SECOND_MIN: usize = 256 * 1024;

/// Creates the connections to peers.
#[derive(Clone)]
pub struct Network {
    pub transport: Arc<dyn Transport>,
    pub me: u64,
    /// Set when a peer reports that this node was removed from the group.
    pub removal_notice: Arc<watch::Sender<bool>>,
    /// A stream with unanswered messages is closed if nothing arrives for this time.
    pub stall: Duration,
    /// See [`crate::config::heartbeat_timeout`].
    pub heartbeat_timeout: Duration,
    /// Heartbeat statistics by peer.
    pub round_trips: RoundTrips,
    /// Records the messages that peers accepted.
    pub leader_lease: LeaderLease,
    /// Current addresses of the peers.
    pub addresses: Addresses,
    pub coalescer: AppendCoalescer,
    pub release_gate: Arc<ReleaseGate>,
    /// The last entry that this node has applied.
    pub applied: watch::Receiver<Option<LogId>>,
}

impl RaftNetworkFactory<Types> for Network {
    type Network = PeerNetwork;

    async fn new_client(&mut self, target: u64, node: &MemberInfo) -> PeerNetwork {
        PeerNetwork {
            network: self.clone(),
            target,
            seat: node.clone(),
            beats: None,
            metrics: metrics::PeerMetrics::new(&node.member.name),
        }
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &MemberInfo) -> PeerNetwork {
        let beats = Some(self.round_trips.begin(target));
        PeerNetwork { beats, ..self.new_client(target, node).await }
    }
}

/// Connection to one peer.
pub struct PeerNetwork {
    network: Network,
    target: u64,
    seat: MemberInfo,
    /// Statistics of heartbeats; only on connections for heartbeats.
    beats: Option<Arc<PeerHeartbeats>>,
    metrics: metrics::PeerMetrics,
}

/// A heartbeat in flight. Counts as missed if it is dropped before the response.
struct HeartbeatGuard<'a> {
    line: &'a PeerHeartbeats,
    at: Instant,
    missed_counts_as: Option<Duration>,
}

impl HeartbeatGuard<'_> {
    fn answered(mut self) {
        self.missed_counts_as = None;
        self.line.answered(self.at.elapsed());
    }
}

impl Drop for HeartbeatGuard<'_> {
    fn drop(&mut self) {
        self.missed_counts_as.into_iter().for_each(|time| self.line.record_missed(time));
    }
}

/// Messages of one stream that are not answered yet, oldest first. Their permits bound the number.
#[derive(Clone, Default)]
struct InFlightAppends(Arc<Mutex<VecDeque<InFlightAppend>>>);

struct InFlightAppend {
    /// See [`LeaderLease::round`].
    round: u64,
    at: Instant,
    term: u64,
    entries: usize,
    bytes: usize,
    _permit: OwnedSemaphorePermit,
}

impl InFlightAppends {
    fn queue(&self) -> MutexGuard<'_, VecDeque<InFlightAppend>> {
        self.0.lock()
    }
}

impl PeerNetwork {
    fn member(&self) -> Member {
        self.network.addresses.of(self.target).unwrap_or_else(|| self.seat.member.clone())
    }

    fn timed_out(&self, action: RPCTypes, timeout: Duration) -> Timeout<Types> {
        Timeout { action, id: self.network.me, target: self.target, timeout }
    }

    fn failed(&self, action: RPCTypes, ttl: Duration, error: &TransportError) -> RPCError<Types> {
        self.network.release_gate.record_failure(NodeId(self.target));
        match error {
            TransportError::Unreachable(_) => RPCError::Unreachable(Unreachable::new(error)),
            TransportError::Broken(_) => RPCError::Network(NetworkError::new(error)),
            TransportError::Timeout => RPCError::Timeout(self.timed_out(action, ttl)),
        }
    }

    async fn call(&self, action: RPCTypes, call: RaftRpc, message: Bytes, option: &RPCOption) -> Result<Bytes, RPCError<Types>> {
        // openraft's own limit is below the longest round trip that the settings allow. It accepts a late vote.
        let ttl = option.hard_ttl() * 4;
        let member = self.member();
        let sent = self.network.transport.call(NodeId(self.target), &member, call, message);
        match timeout(ttl, sent).await {
            Ok(response) => response.map_err(|error| self.failed(action, ttl, &error)),
            Err(_) => Err(RPCError::Timeout(self.timed_out(action, ttl))),
        }
    }
}

impl PeerNetwork {
    fn removal_notice(&self) -> RPCError<Types> {
        self.network.removal_notice.send_replace(true);
        malformed("this node was removed from the group")
    }

    async fn ask_for_vote(
        &self,
        call: RaftRpc,
        rpc: &VoteRequest<Types>,
        option: &RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let response = self.call(RPCTypes::Vote, call, encode_vote_request(rpc), option).await?;
        if response == REMOVED {
            return Err(self.removal_notice());
        }
        decode(&response).map_err(malformed)
    }
}

fn malformed(error: impl ToString) -> RPCError<Types> {
    RPCError::Unreachable(Unreachable::from_string(error))
}

impl RaftNetworkV2<Types> for PeerNetwork {
    type SnapshotData = SnapshotFiles;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        let mut responses = RaftNetworkV2::stream_append(self, futures::stream::iter([rpc]), option).await?;
        match responses.next().await {
            Some(response) => response,
            None => Err(RPCError::Network(NetworkError::from_string("the stream closed without a response"))),
        }
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult<Types>, RPCError<Types>>>, RPCError<Types>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    {
        Box::pin(async move {
            let this = &*self;
            // openraft opens a stream for each heartbeat.
            let stall = if self.beats.is_some() { self.network.heartbeat_timeout } else { self.network.stall };
            let beat =
                self.beats.as_ref().map(|line| HeartbeatGuard { line, at: Instant::now(), missed_counts_as: Some(self.network.stall) });
            let (unanswered, acknowledged) = (InFlightAppends::default(), AcknowledgedIndex::default());
            let window = Arc::new(Semaphore::new(WINDOW));
            let messages = {
                let (unanswered, lease) = (unanswered.clone(), this.network.leader_lease.clone());
                let coalesced = this.network.coalescer.coalesce(input, acknowledged.clone()).boxed();
                limit_commit(coalesced, this.network.applied.clone()).then(move |request| {
                    let (unanswered, window, round) = (unanswered.clone(), window.clone(), lease.round());
                    async move {
                        let permit = window.acquire_owned().await.expect("the window is never closed");
                        let (message, entries) = (encode_append(&request), request.entries.len());
                        let (term, bytes) = (request.vote.leader_id.term, message.len());
                        unanswered.queue().push_back(InFlightAppend { round, at: Instant::now(), term, entries, bytes, _permit: permit });
                        message
                    }
                })
            };
            // Dropping the responses also ends the stream of messages, which may be waiting for them.
            let until = CancellationToken::new();
            let messages = messages.take_until(until.clone().cancelled_owned());
            let until = until.drop_guard();
            let member = this.member();
            let opened = async {
                this.network.release_gate.admit(NodeId(this.target), &member).await?;
                this.network.transport.append(NodeId(this.target), &member, messages.boxed()).await
            };
            let responses = match timeout(stall, opened).await {
                Ok(opened) => opened.map_err(|error| this.failed(RPCTypes::AppendEntries, stall, &error))?,
                Err(_) => return Err(RPCError::Timeout(this.timed_out(RPCTypes::AppendEntries, stall))),
            };
            let first = Some((responses, unanswered, beat, until, Instant::now()));
            let results = futures::stream::unfold(first, move |state| async move {
                let (mut responses, unanswered, beat, until, last) = state?;
                let answer = loop {
                    match timeout(stall / 4, responses.next()).await {
                        Ok(answer) => break answer?,
                        Err(_) => {
                            let patience = |sent: &InFlightAppend| {
                                stall + Duration::from_secs(1).mul_f64(sent.bytes as f64 / BYTES_PER_SECOND_MIN as f64)
                            };
                            if unanswered.queue().front().is_some_and(|sent| sent.at.max(last).elapsed() > patience(sent)) {
                                break Err(TransportError::Timeout);
                            }
                        }
                    }
                };
                let sent = unanswered.queue().pop_front();
                if let Some(sent) = &sent
                    && answer.is_ok()
                {
                    let took = sent.at.elapsed();
                    beat.into_iter().for_each(HeartbeatGuard::answered);
                    this.metrics.answered(took, sent.entries);
                }
                let result = match answer {
                    Ok(bytes) if bytes == REMOVED => Err(this.removal_notice()),
                    Ok(bytes) => decode_append_response(bytes).map_err(malformed).map(|response| {
                        this.beats.iter().for_each(|beats| beats.record_sealed(response.is_sealed));
                        response.result
                    }),
                    Err(error) => Err(this.failed(RPCTypes::AppendEntries, stall, &error)),
                };
                // A follower that lacks earlier entries still accepts this node as its leader.
                if let (Some(sent), Ok(Ok(_) | Err(AppendError::Conflict { .. }))) = (&sent, &result) {
                    this.network.leader_lease.confirmed(this.target, sent.term, sent.round);
                    this.network.leader_lease.answered(this.target, sent.term, sent.at);
                }
                let goes_on = matches!(result, Ok(Ok(_)));
                Some((result, goes_on.then_some((responses, unanswered, None, until, Instant::now()))))
            });
            let results = results.inspect(move |result| {
                if let Ok(Ok(matched)) = result {
                    acknowledged.set(*matched);
                }
            });
            Ok(results.boxed())
        })
    }

    async fn vote(&mut self, rpc: VoteRequest<Types>, option: RPCOption) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.ask_for_vote(RaftRpc::Vote, &rpc, &option).await
    }

    async fn pre_vote(&mut self, rpc: VoteRequest<Types>, option: RPCOption) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.ask_for_vote(RaftRpc::PreVote, &rpc, &option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let began = Instant::now();
        let head = encode(&SnapshotHead { vote, meta: snapshot.meta });
        let folder = match &snapshot.snapshot {
            SnapshotFiles::StoredSnapshot(shelved) => shelved.state(),
            SnapshotFiles::Staged(folder) => folder.clone(),
        };
        let member = self.member();
        let sent = async {
            self.network.release_gate.admit(NodeId(self.target), &member).await?;
            self.network.transport.snapshot(NodeId(self.target), &member, head, folder).await
        };
        let response = tokio::select! {
            closed = cancel => return Err(StreamingError::Closed(closed)),
            // The transport limits silence. A limit of the whole transfer would keep a large state from ever arriving.
            response = sent => response.map_err(|error| self.failed(RPCTypes::InstallSnapshot, began.elapsed(), &error))?,
        };
        self.metrics.snapshot_sent(began.elapsed());
        decode(&response).map_err(|error| StreamingError::Unreachable(Unreachable::from_string(error)))
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        let response = self.call(RPCTypes::TransferLeader, RaftRpc::TransferLeader, encode(&req), &option).await?;
        decode(&response).map_err(malformed)
    }
}
