//! The receiving side of the Raft transport: passes messages of other nodes to `raft::transport::Receiver`.
//!
//! Not here: the meaning of messages (`raft`), files of a snapshot (`snapshot`).

use std::sync::Arc;

use futures::StreamExt;
use futures::stream::BoxStream;
use tonic::{Request, Response, Status, Streaming};

use super::wire::raft::raft_server::{Raft, RaftServer};
use super::wire::raft::{AppendFrame, CallReply, CallRequest, SnapshotPart, SnapshotReply, call_request::Kind};
use super::{Services, snapshot};
use coffer_raft::transport::{IncomingAppends, RaftRpc, Receiver};
use coffer_types::limits::RPC_MESSAGE_BYTES_MAX;

/// The service for other nodes.
pub(super) fn raft_service(services: &Services) -> RaftServer<RaftService> {
    RaftServer::new(RaftService { receiver: services.raft.clone() })
        .max_decoding_message_size(RPC_MESSAGE_BYTES_MAX)
        .max_encoding_message_size(RPC_MESSAGE_BYTES_MAX)
}

pub(super) struct RaftService {
    receiver: Arc<dyn Receiver>,
}

#[async_trait::async_trait]
impl Raft for RaftService {
    type CallsStream = BoxStream<'static, Result<CallReply, Status>>;
    type AppendStream = BoxStream<'static, Result<AppendFrame, Status>>;

    async fn call(&self, request: Request<CallRequest>) -> Result<Response<CallReply>, Status> {
        respond(&*self.receiver, request.into_inner()).await.map(Response::new)
    }

    async fn calls(&self, request: Request<Streaming<CallRequest>>) -> Result<Response<Self::CallsStream>, Status> {
        let receiver = self.receiver.clone();
        let responses = request.into_inner().then(move |request| {
            let receiver = receiver.clone();
            async move { respond(&*receiver, request?).await }
        });
        Ok(Response::new(responses.boxed()))
    }

    async fn append(&self, request: Request<Streaming<AppendFrame>>) -> Result<Response<Self::AppendStream>, Status> {
        let messages = request.into_inner().map(|frame| frame.map(|frame| frame.message));
        let messages = IncomingAppends::new(messages, self.receiver.clone());
        let responses = self.receiver.append(messages.boxed()).await.map_err(Status::unavailable)?;
        let responses = responses.map(|response| response.map(|message| AppendFrame { message }).map_err(Status::internal));
        Ok(Response::new(responses.boxed()))
    }

    async fn snapshot(&self, request: Request<Streaming<SnapshotPart>>) -> Result<Response<SnapshotReply>, Status> {
        let folder = self.receiver.stage().await.map_err(Status::unavailable)?;
        let received = snapshot::receive(request.into_inner(), &folder).await;
        let installed = match received {
            Ok(head) => self.receiver.install(head, folder.clone()).await.map_err(Status::unavailable),
            Err(error) => Err(error),
        };
        match installed {
            Ok(message) => Ok(Response::new(SnapshotReply { message })),
            Err(status) => {
                tracing::warn!(error = status.message(), "failed to receive a snapshot");
                // Best effort: `raft` clears its staging area when it starts.
                let _ = tokio::fs::remove_dir_all(&folder).await;
                Err(status)
            }
        }
    }
}

async fn respond(receiver: &dyn Receiver, request: CallRequest) -> Result<CallReply, Status> {
    let call = match request.kind() {
        Kind::Vote => RaftRpc::Vote,
        Kind::PreVote => RaftRpc::PreVote,
        Kind::TransferLeader => RaftRpc::TransferLeader,
        Kind::Reach => RaftRpc::Reach,
        Kind::Ping => RaftRpc::Ping,
        Kind::Announce => RaftRpc::Announce,
        Kind::ReadIndex => RaftRpc::ReadIndex,
        Kind::ConfirmLeader => RaftRpc::ConfirmLeader,
        Kind::Unspecified => return Err(Status::invalid_argument("unknown kind of message")),
    };
    let message = receiver.call(call, request.message).await.map_err(Status::internal)?;
    Ok(CallReply { message })
}
