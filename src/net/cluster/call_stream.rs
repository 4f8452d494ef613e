//! Stream for frequent Raft messages, one at a time. A message costs one HTTP/2 frame in each direction, where a call costs a new stream,
//! headers, trailers and a task on each side.

use bytes::Bytes;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::connection::Connection;
use super::wire::raft::raft_client::RaftClient;
use super::wire::raft::{CallReply, CallRequest};

/// An open stream without a pending response. A call consumes it, so a late response can't be taken for that of the next call.
#[derive(Debug)]
pub(super) struct CallStream {
    requests: mpsc::Sender<CallRequest>,
    responses: Streaming<CallReply>,
}

impl CallStream {
    /// Opens a stream with its first message.
    pub(super) async fn open(mut client: RaftClient<Connection>, request: CallRequest) -> Result<(Self, Bytes), Status> {
        let (requests, queue) = mpsc::channel(1);
        requests.send(request).await.map_err(|_| closed())?;
        let responses = client.calls(ReceiverStream::new(queue)).await?.into_inner();
        Self { requests, responses }.receive().await
    }

    pub(super) async fn call(self, request: CallRequest) -> Result<(Self, Bytes), Status> {
        self.requests.send(request).await.map_err(|_| closed())?;
        self.receive().await
    }

    async fn receive(mut self) -> Result<(Self, Bytes), Status> {
        let response = self.responses.message().await?.ok_or_else(closed)?;
        Ok((self, response.message))
    }
}

fn closed() -> Status {
    Status::aborted("the stream is closed")
}
