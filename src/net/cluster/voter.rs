//! Serves the voters of the failover group, on a cluster or a witness. Not here: the messages (`failover`), sending them (`sites`).

use std::sync::Arc;

use async_trait::async_trait;
use serde::Serialize;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tonic::service::Routes;
use tonic::{Request, Status};

use super::Handle;
use super::listener::{ClusterListener, PeerInfo};
use super::wire::replication::VoterMessage;
use super::wire::replication::failover_server::{Failover, FailoverServer};
use coffer_crypto::cert::PeerCredentials;
use coffer_failover::VoterService;
use coffer_types::Clock;

pub(super) fn encode(message: &impl Serialize) -> VoterMessage {
    VoterMessage { json: serde_json::to_vec(message).expect("texts and numbers are JSON").into() }
}

pub(super) struct VoterEndpoint(Arc<dyn VoterService>);

pub(super) fn voter_service(voter: Arc<dyn VoterService>) -> FailoverServer<VoterEndpoint> {
    FailoverServer::new(VoterEndpoint(voter))
}

#[async_trait]
impl Failover for VoterEndpoint {
    async fn deliver(&self, request: Request<VoterMessage>) -> Result<tonic::Response<VoterMessage>, Status> {
        let PeerInfo(caller) = request.extensions().get().ok_or_else(|| Status::permission_denied("not a voter"))?;
        let envelope = serde_json::from_slice(&request.get_ref().json).map_err(|_| Status::invalid_argument("invalid message"))?;
        let response = self.0.handle(&caller.fingerprint, envelope).await.map_err(Status::failed_precondition)?;
        Ok(tonic::Response::new(encode(&response)))
    }
}

/// Serves the port of `witness` until [`Handle::shutdown`].
///
/// # Errors
/// If the listener is not bound.
pub fn start_witness(
    listener: TcpListener,
    identity: PeerCredentials,
    clock: Arc<dyn Clock>,
    witness: Arc<dyn VoterService>,
) -> std::io::Result<Handle> {
    let handle = Handle { addr: listener.local_addr()?, stop: Default::default(), tasks: Default::default() };
    let port = ClusterListener {
        listener,
        identity: watch::channel(Some(Arc::new(identity))).1,
        clock,
        node_routes: Routes::default(),
        secondary_routes: Routes::new(voter_service(witness.clone())),
        pins: Arc::new(move |certificate| witness.knows_certificate(&certificate.fingerprint)),
        silence: Default::default(),
        stop: handle.stop.clone(),
        tasks: handle.tasks.clone(),
    };
    handle.tasks.spawn(port.run());
    Ok(handle)
}
