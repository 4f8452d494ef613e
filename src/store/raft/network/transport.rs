//! Transport of Raft messages. `cluster` implements it with gRPC, the simulator with its own network.
//!
//! Messages are opaque here: each side encodes and decodes openraft's own types in `raft::wire`.

use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt};

use crate::Member;
use coffer_types::NodeId;

/// Kinds of messages.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RaftRpc {
    /// A vote request.
    Vote,
    /// A pre-vote request.
    PreVote,
    /// A request to take over leadership.
    TransferLeader,
    /// Measures the round trip to a majority.
    Reach,
    /// Ping. With a body, it requests a node's release, its time, or the recovery point of the group (`raft::unrecovered_writes`).
    Ping,
    /// Announces another address of the sender.
    Announce,
    /// Requests the read index from the leader.
    ReadIndex,
    /// Asks whether the receiver still follows the sender.
    ConfirmLeader,
}

/// Error of sending a message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransportError {
    /// The node is unreachable, or rejects messages for now: back off.
    #[error("failed to connect to the node: {0}")]
    Unreachable(String),
    /// The connection broke. The message may have arrived.
    #[error("connection lost: {0}")]
    Broken(String),
    /// The timeout expired.
    #[error("no response in time")]
    Timeout,
}

/// Sends Raft messages over one connection per peer, which is opened when needed. Heartbeats must not queue behind entries.
#[async_trait]
pub trait Transport: Send + Sync + 'static {
    /// Sends one message and waits for the response.
    ///
    /// # Errors
    /// See [`TransportError`].
    async fn call(&self, to: NodeId, member: &Member, call: RaftRpc, message: Bytes) -> Result<Bytes, TransportError>;
    /// Opens a stream of append messages. Responses arrive in order, one per message.
    ///
    /// # Errors
    /// If the stream can't be opened. Later errors are items of the stream and end it.
    async fn append(
        &self,
        to: NodeId,
        member: &Member,
        messages: BoxStream<'static, Bytes>,
    ) -> Result<BoxStream<'static, Result<Bytes, TransportError>>, TransportError>;
    /// Sends a snapshot: a head that `raft` encodes, and the folder of its checkpoint, streamed file by file.
    ///
    /// # Errors
    /// See [`TransportError`]; `Unreachable` when the peer refuses because it is installing one.
    async fn snapshot(&self, to: NodeId, member: &Member, head: Bytes, folder: PathBuf) -> Result<Bytes, TransportError>;
}

/// Receiver of Raft messages. `raft` implements it, and the service in `cluster` calls it.
#[async_trait]
pub trait Receiver: Send + Sync + 'static {
    /// Handles one message.
    ///
    /// # Errors
    /// With a text for the log, if the message is malformed or Raft has stopped.
    async fn call(&self, call: RaftRpc, message: Bytes) -> Result<Bytes, String>;
    /// Handles a stream of append messages, in order.
    ///
    /// # Errors
    /// With a text for the log, if Raft has stopped.
    async fn append(&self, messages: BoxStream<'static, Bytes>) -> Result<BoxStream<'static, Result<Bytes, String>>, String>;
    /// Called when a stream of append messages breaks before its end: the sender has died, or the connection is broken.
    fn leader_disconnected(&self);
    /// Creates an empty folder for the files of an incoming snapshot, before [`Receiver::install`].
    ///
    /// # Errors
    /// With a text for the log, if the folder can't be created or a snapshot is being installed: the sender backs off.
    async fn stage(&self) -> Result<PathBuf, String>;
    /// Installs the snapshot that was staged in `folder`.
    ///
    /// # Errors
    /// With a text for the log.
    async fn install(&self, head: Bytes, folder: PathBuf) -> Result<Bytes, String>;
}

/// A stream of incoming append messages. A broken connection ends the stream like its regular end, and the sender notices the break itself.
/// [`Receiver::leader_disconnected`] reports it, because most streams are dropped at that point, together with their responses.
pub struct IncomingAppends<S> {
    messages: S,
    has_ended: bool,
    receiver: Arc<dyn Receiver>,
}

impl<S> IncomingAppends<S> {
    /// Wraps the messages of one stream for `receiver`.
    pub fn new(messages: S, receiver: Arc<dyn Receiver>) -> Self {
        Self { messages, has_ended: false, receiver }
    }
}

impl<S: Stream<Item = Result<Bytes, E>> + Unpin, E> Stream for IncomingAppends<S> {
    type Item = Bytes;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Bytes>> {
        let message = ready!(self.messages.poll_next_unpin(cx));
        self.has_ended = message.is_none();
        Poll::Ready(message.and_then(Result::ok))
    }
}

impl<S> Drop for IncomingAppends<S> {
    fn drop(&mut self) {
        if !self.has_ended {
            self.receiver.leader_disconnected();
        }
    }
}
