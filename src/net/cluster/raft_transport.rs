//! The sending side of the Raft transport, over gRPC.
//!
//! Votes, append streams and snapshots have separate connections. An append stream uses the less busy one of two, so that the short stream
//! of a heartbeat does not queue behind the entries of a long one. Not here: the meaning of messages (`raft`).

use std::collections::HashMap;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tonic::{Code, Status};

use super::call_stream::CallStream;
use super::connection::{Connection, DialError, Failure, origin};
use super::dialer::{ConnectionLane, Dialer};
use super::snapshot;
use super::wire::raft::raft_client::RaftClient;
use super::wire::raft::{AppendFrame, CallRequest, call_request::Kind};
use coffer_raft::Member;
use coffer_raft::transport::{RaftRpc, Transport, TransportError};
use coffer_types::NodeId;
use coffer_types::limits::RPC_MESSAGE_BYTES_MAX;

/// Time limit for a response. `raft` has shorter ones; this one is for a peer that is connected and never responds.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// Delay after a stream of appends has failed to connect. openraft backs off only in an open stream, and reconnects at once otherwise.
const RECONNECT_DELAY: Duration = Duration::from_millis(50);

/// Number of connections for append streams to one node.
const APPEND_LANES: usize = 2;

type Load = Arc<[AtomicUsize; APPEND_LANES]>;

/// Sends Raft messages to other nodes of this cluster.
#[derive(Debug)]
pub struct RaftTransport {
    dialer: Dialer,
    load: Mutex<HashMap<NodeId, Load>>,
    idle_streams: Mutex<HashMap<NodeId, CallStream>>,
}

/// An open append stream. Its lane counts it until it is dropped.
struct OnLane(Load, usize);

impl Drop for OnLane {
    fn drop(&mut self) {
        self.0[self.1].fetch_sub(1, Ordering::Relaxed);
    }
}

/// Messages for gRPC. The type needs a name: the compiler cannot prove that a future which holds a mapped, boxed stream across the call is
/// `Send`.
struct Frames(BoxStream<'static, Bytes>);

impl Stream for Frames {
    type Item = AppendFrame;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<AppendFrame>> {
        self.0.poll_next_unpin(cx).map(|message| message.map(|message| AppendFrame { message }))
    }
}

impl RaftTransport {
    /// Sends through `dialer`.
    pub fn new(dialer: Dialer) -> Self {
        Self { dialer, load: Mutex::default(), idle_streams: Mutex::default() }
    }

    async fn client(&self, member: &Member, lane: ConnectionLane) -> Result<RaftClient<Connection>, TransportError> {
        let connection = self.dialer.connect(&member.cluster_addr, Some(&member.name), lane).await.map_err(unreachable)?;
        Ok(RaftClient::with_origin(connection, origin())
            .max_decoding_message_size(RPC_MESSAGE_BYTES_MAX)
            .max_encoding_message_size(RPC_MESSAGE_BYTES_MAX))
    }

    async fn call_on_stream(&self, to: NodeId, member: &Member, request: CallRequest) -> Result<Bytes, TransportError> {
        let idle_streams = || self.idle_streams.lock();
        let idle = idle_streams().remove(&to);
        let result = match idle {
            Some(stream) => stream.call(request).await,
            None => CallStream::open(self.client(member, ConnectionLane::Control).await?, request).await,
        };
        let (stream, response) = result.map_err(failed)?;
        idle_streams().insert(to, stream);
        Ok(response)
    }

    /// Picks the lane with the fewest streams, and counts the new one.
    fn append_lane(&self, to: NodeId) -> (ConnectionLane, OnLane) {
        let mut load = self.load.lock();
        let load = load.entry(to).or_default().clone();
        let lane = (0..APPEND_LANES).min_by_key(|lane| load[*lane].load(Ordering::Relaxed)).unwrap_or(0);
        load[lane].fetch_add(1, Ordering::Relaxed);
        (ConnectionLane::Append(u8::try_from(lane).unwrap_or(0)), OnLane(load, lane))
    }
}

#[async_trait]
impl Transport for RaftTransport {
    async fn call(&self, to: NodeId, member: &Member, call: RaftRpc, message: Bytes) -> Result<Bytes, TransportError> {
        let kind = match call {
            RaftRpc::Vote => Kind::Vote,
            RaftRpc::PreVote => Kind::PreVote,
            RaftRpc::TransferLeader => Kind::TransferLeader,
            RaftRpc::Reach => Kind::Reach,
            RaftRpc::Ping => Kind::Ping,
            RaftRpc::Announce => Kind::Announce,
            RaftRpc::ReadIndex => Kind::ReadIndex,
            RaftRpc::ConfirmLeader => Kind::ConfirmLeader,
        };
        let request = CallRequest { kind: kind.into(), message };
        if call == RaftRpc::ConfirmLeader {
            return tokio::time::timeout(CALL_TIMEOUT, self.call_on_stream(to, member, request))
                .await
                .map_err(|_| TransportError::Timeout)?;
        }
        let mut client = self.client(member, lane_of(call)).await?;
        let response = tokio::time::timeout(CALL_TIMEOUT, client.call(request)).await.map_err(|_| TransportError::Timeout)?;
        Ok(response.map_err(failed)?.into_inner().message)
    }

    async fn append(
        &self,
        to: NodeId,
        member: &Member,
        messages: BoxStream<'static, Bytes>,
    ) -> Result<BoxStream<'static, Result<Bytes, TransportError>>, TransportError> {
        let (lane, on_lane) = self.append_lane(to);
        let mut client = match self.client(member, lane).await {
            Ok(client) => client,
            Err(error) => {
                tokio::time::sleep(RECONNECT_DELAY).await;
                return Err(error);
            }
        };
        let responses = tokio::time::timeout(CALL_TIMEOUT, client.append(Frames(messages))).await.map_err(|_| TransportError::Timeout)?;
        let responses = responses.map_err(failed)?.into_inner().map(move |response| {
            let _counted = &on_lane;
            response.map(|frame| frame.message).map_err(failed)
        });
        Ok(responses.boxed())
    }

    async fn snapshot(&self, _to: NodeId, member: &Member, head: Bytes, folder: PathBuf) -> Result<Bytes, TransportError> {
        let mut client = self.client(member, ConnectionLane::Bulk).await?;
        let (parts, failure) = snapshot::send(head, folder);
        let progress = Arc::new(Notify::new());
        let sending = progress.clone();
        let sent = client.snapshot(parts.inspect(move |_| sending.notify_one()));
        let response = unless_silent(sent, &progress, SNAPSHOT_SILENCE_MAX).await;
        let response = response.ok_or_else(|| TransportError::Broken(SNAPSHOT_SILENT.to_owned()))?;
        if let Some(why) = failure.take() {
            return Err(TransportError::Broken(why));
        }
        Ok(response.map_err(failed)?.into_inner().message)
    }
}

/// Longest time in which no part of a snapshot is accepted. It also covers the installation after the last part.
const SNAPSHOT_SILENCE_MAX: Duration = Duration::from_secs(600);
const SNAPSHOT_SILENT: &str = "the node has accepted no part of the snapshot for ten minutes";

/// Runs `transfer` for as long as it reports `progress`.
async fn unless_silent<T>(transfer: impl Future<Output = T>, progress: &Notify, limit: Duration) -> Option<T> {
    let silence = async { while tokio::time::timeout(limit, progress.notified()).await.is_ok() {} };
    tokio::select! {
        biased;
        result = transfer => Some(result),
        () = silence => None,
    }
}

/// Pings measure a slow connection, so they use an open one: opening another would take several more round trips.
fn lane_of(call: RaftRpc) -> ConnectionLane {
    match call {
        RaftRpc::Reach | RaftRpc::TransferLeader => ConnectionLane::Append(0),
        RaftRpc::Vote | RaftRpc::PreVote | RaftRpc::Ping | RaftRpc::Announce | RaftRpc::ReadIndex | RaftRpc::ConfirmLeader => {
            ConnectionLane::Control
        }
    }
}

#[expect(clippy::needless_pass_by_value, reason = "used as a function for map_err")]
fn unreachable(error: DialError) -> TransportError {
    TransportError::Unreachable(error.to_string())
}

/// Maps a failed call to an error of `raft`. Peers return `Unavailable` for "not now".
#[expect(clippy::needless_pass_by_value, reason = "used as a function for map_err")]
fn failed(status: Status) -> TransportError {
    match Failure::of(&status) {
        Failure::NotSent(why) | Failure::Answered(Code::Unavailable, why) => TransportError::Unreachable(why),
        failure => TransportError::Broken(failure.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_transfer_ends_by_its_silence_and_not_by_its_length() {
        let (progress, limit) = (Notify::new(), Duration::from_millis(50));
        let transfer = async {
            for _ in 0..20 {
                progress.notify_one();
                tokio::time::sleep(limit / 5).await;
            }
        };
        assert_eq!(unless_silent(transfer, &progress, limit).await, Some(()));
        assert_eq!(unless_silent(std::future::pending::<()>(), &progress, limit).await, None);
    }
}
