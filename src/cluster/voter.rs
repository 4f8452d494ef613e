//! Transport of the failover group: the client, the service, and the port of a witness. Not here: the messages (`failover`).

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use serde::Serialize;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tonic::service::Routes;
use tonic::{Request, Status};

use super::connection::origin;
use super::listener::{ClusterListener, PeerInfo};
use super::wire::replication::VoterMessage;
use super::wire::replication::failover_client::FailoverClient;
use super::wire::replication::failover_server::{Failover, FailoverServer};
use super::{Dialer, Handle};
use coffer_crypto::cert::PeerCredentials;
use coffer_failover::{Envelope, Response, VoterClient, VoterService};
use coffer_types::{Clock, host_and_port};

/// A connection that returns errors is replaced at this interval: behind a load balancer, the next one may reach the active node.
const REDIAL_INTERVAL: Duration = Duration::from_secs(1);

/// Sends messages to voters on pooled connections.
#[derive(Debug)]
pub struct VoterTransport {
    dialer: Dialer,
}

impl Default for VoterTransport {
    fn default() -> Self {
        Self { dialer: Dialer::new(watch::channel(None).1) }
    }
}

#[async_trait]
impl VoterClient for VoterTransport {
    async fn send(&self, addr: &str, identity: &PeerCredentials, envelope: &Envelope) -> Result<Response, String> {
        let addr = host_and_port(addr);
        let connection = self.dialer.connect_as(addr, identity).await.map_err(|error| error.to_string())?;
        let response = FailoverClient::with_origin(connection, origin()).deliver(encode(envelope)).await.map_err(|status| {
            self.dialer.evict(addr, REDIAL_INTERVAL);
            format!("{addr}: {}", status.message())
        })?;
        serde_json::from_slice(&response.into_inner().json).map_err(|error| error.to_string())
    }
}

fn encode(message: &impl Serialize) -> VoterMessage {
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
        stop: handle.stop.clone(),
        tasks: handle.tasks.clone(),
    };
    handle.tasks.spawn(port.run());
    Ok(handle)
}
