//! Serves secondaries on a primary: replication links, bootstrap, shared writes, positions of the history, and the address of the active
//! node.
//!
//! Each call checks whether the secondary is admitted. While a link is open, the check is repeated every second, so a revoked secondary is
//! disconnected. Not here: messages on the link (`shipping`), running a write (`core`).

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::{StreamExt, stream};
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::codec::CompressionEncoding;
use tonic::{Request, Response, Status, Streaming};

use super::forward_service::{FORWARD_MESSAGE_BYTES_MAX, not_active};
use super::link_encoder::{LinkBody, LinkEncoder};
use super::listener::PeerInfo;
use super::wire::replication::replication_server::{Replication, ReplicationServer};
use super::wire::replication::{
    BootstrapReply, BootstrapRequest, FenceReply, FenceRequest, FromPrimary, FromSecondary, HistoryReply, HistoryRequest, PrimaryCall,
    PrimaryReply, SiteState, WhoIsActiveReply, WhoIsActiveRequest,
};
use super::{NodeReport, ReplicationServices, Services, link_wire, metrics};
use coffer_core::PeerNodeService;
use coffer_core::set::CallError;
use coffer_crypto::cert::PeerId;
use coffer_raft::RaftStatus;
use coffer_shipping::link::{Duplex, LinkError};
use coffer_state_machine::HISTORY_PROBES_MAX;
use coffer_types::WalIndex;
use coffer_types::release::Release;
use prost::Message;

/// Number of messages of a link that may wait for the network in each direction. Then sending waits.
pub(super) const MESSAGES_AHEAD: usize = 8;
/// Interval of admission checks on an open link.
const ADMISSION_INTERVAL: Duration = Duration::from_secs(1);

/// The service for secondaries.
pub(super) fn replication_service(
    services: &Services,
    status: watch::Receiver<RaftStatus>,
    stop: CancellationToken,
    tasks: TaskTracker,
) -> ReplicationServer<LinkService> {
    let service = LinkService {
        node: services.node.clone(),
        performance: services.performance.clone(),
        dr: services.dr.clone(),
        encoder: Arc::default(),
        status,
        stop,
        tasks,
    };
    ReplicationServer::new(service)
        .send_compressed(CompressionEncoding::Zstd)
        .accept_compressed(CompressionEncoding::Zstd)
        .max_decoding_message_size(FORWARD_MESSAGE_BYTES_MAX)
        .max_encoding_message_size(FORWARD_MESSAGE_BYTES_MAX)
}

pub(super) struct LinkService {
    node: Arc<dyn PeerNodeService>,
    performance: ReplicationServices,
    dr: ReplicationServices,
    encoder: Arc<LinkEncoder>,
    status: watch::Receiver<RaftStatus>,
    stop: CancellationToken,
    tasks: TaskTracker,
}

/// The status of an active node that may not run the write. It has done nothing.
fn not_primary() -> Status {
    Status::failed_precondition("this cluster accepts no shared writes now: it is no longer a primary, or another node is becoming active")
}

fn status_of(error: CallError) -> Status {
    match error {
        CallError::NotSent(reason) => Status::failed_precondition(reason),
        CallError::Unknown(reason) => Status::unknown(reason),
        CallError::Rejected(error) => Status::permission_denied(error.to_string()),
    }
}

/// The calling secondary, as identified by its certificate.
#[derive(Clone)]
struct Secondary {
    id: String,
    certificate: String,
    node: Arc<dyn PeerNodeService>,
    services: ReplicationServices,
}

impl Secondary {
    fn admitted(&self) -> Result<(), Status> {
        if !self.node.is_active() {
            return Err(not_active());
        }
        self.services.secondaries.admits(&self.id, &self.certificate).map_err(Status::permission_denied)
    }

    /// Waits until the secondary is no longer admitted, and returns the reason.
    async fn until_not_admitted(&self) -> Status {
        loop {
            tokio::time::sleep(ADMISSION_INTERVAL).await;
            if let Err(why) = self.admitted() {
                return why;
            }
        }
    }
}

impl LinkService {
    /// Identifies the caller, without checking admission.
    fn caller<T>(&self, request: &Request<T>) -> Result<Secondary, Status> {
        let caller = request.extensions().get::<PeerInfo>().map(|caller| &*caller.0);
        let (id, services, described) = match caller.map(|described| (&described.peer, described)) {
            Some((PeerId::Secondary(id), described)) => (id, &self.performance, described),
            Some((PeerId::DrSecondary(id), described)) => (id, &self.dr, described),
            Some((PeerId::Node(_) | PeerId::Witness(_), _)) | None => return Err(Status::permission_denied("not a secondary")),
        };
        Ok(Secondary { id: id.clone(), certificate: described.fingerprint.clone(), node: self.node.clone(), services: services.clone() })
    }

    fn secondary<T>(&self, request: &Request<T>) -> Result<Secondary, Status> {
        let secondary = self.caller(request)?;
        secondary.admitted()?;
        Ok(secondary)
    }
}

#[async_trait::async_trait]
impl Replication for LinkService {
    type LinkStream = stream::Empty<Result<FromPrimary, Status>>;

    async fn link(&self, request: Request<Streaming<FromSecondary>>) -> Result<Response<Self::LinkStream>, Status> {
        let secondary = self.secondary(&request)?;
        secondary.services.secondaries.note_use(&secondary.id).await.map_err(Status::unavailable)?;
        let incoming = request.into_inner().map(|message| match message {
            Ok(message) => link_wire::read_from_secondary(message).map_err(|error| LinkError::Broken(error.to_string())),
            Err(status) => Err(LinkError::Broken(status.message().to_owned())),
        });
        let (out, rx) = mpsc::channel(MESSAGES_AHEAD);
        let gone = out.clone();
        let duplex = Duplex { out, incoming: incoming.boxed() };
        // Cancelling ends the response immediately, even with messages in the channel.
        let (cut, why_cut) = (CancellationToken::new(), Arc::new(OnceLock::new()));
        let (links, stop, cutting, reason) = (secondary.services.links.clone(), self.stop.clone(), cut.clone(), why_cut.clone());
        self.tasks.spawn(async move {
            let why = tokio::select! {
                () = links.accept(secondary.id.clone(), duplex) => return,
                () = gone.closed() => return,
                () = stop.cancelled() => Status::failed_precondition("this node is stopping"),
                why = secondary.until_not_admitted() => why,
            };
            tracing::info!(secondary = secondary.id, reason = why.message(), "closed a replication link");
            ::metrics::counter!(metrics::LINKS_CUT).increment(1);
            let _ = reason.set(why);
            cutting.cancel();
        });
        let last = stream::once(async move { why_cut.get().cloned() }).filter_map(|why| async move { why.map(Err) });
        let outgoing = ReceiverStream::new(rx).map(Ok).take_until(cut.cancelled_owned()).chain(last);
        let mut response = Response::new(stream::empty());
        response.extensions_mut().insert(LinkBody::new(self.encoder.clone(), outgoing.boxed()));
        Ok(response)
    }

    async fn bootstrap(&self, request: Request<BootstrapRequest>) -> Result<Response<BootstrapReply>, Status> {
        let secondary = self.secondary(&request)?;
        let package = secondary.services.secondaries.bootstrap(&secondary.id, Release::of(&request.get_ref().features)).await;
        let package = package.map_err(Status::failed_precondition)?;
        tracing::info!(secondary = secondary.id, "sent the bootstrap package to a secondary");
        Ok(Response::new(link_wire::package(package)))
    }

    async fn call(&self, request: Request<PrimaryCall>) -> Result<Response<PrimaryReply>, Status> {
        let secondary = self.caller(&request)?;
        if secondary.services.secondaries.is_secondary() {
            return Err(not_primary());
        }
        secondary.admitted()?;
        let call = link_wire::read_primary_call(request.into_inner()).map_err(|error| Status::invalid_argument(error.to_string()))?;
        let began = std::time::Instant::now();
        // The write completes even if the secondary disconnects, as with client requests.
        let (secondaries, id) = (secondary.services.secondaries, secondary.id);
        let served = tokio::spawn(async move { secondaries.serve_call(&id, call).await });
        let reply = served.await.map_err(|error| Status::unknown(error.to_string()))?.ok_or_else(not_primary)?;
        ::metrics::histogram!(metrics::SERVE_SHARED).record(coffer_telemetry::millis(began.elapsed()));
        let mut response = Response::new(link_wire::primary_reply(reply));
        if !link_wire::is_worth_compressing(response.get_ref().encoded_len()) {
            response.disable_compression();
        }
        Ok(response)
    }

    async fn fence(&self, request: Request<FenceRequest>) -> Result<Response<FenceReply>, Status> {
        let caller = self.caller(&request)?;
        if !self.node.is_active() {
            return Err(not_active());
        }
        let notice = link_wire::read_succession(request.into_inner());
        let acknowledgment = caller.services.secondaries.fence(&caller.id, &caller.certificate, notice).await.map_err(status_of)?;
        Ok(Response::new(link_wire::encode_promotion_ack(acknowledgment)))
    }

    async fn discover(&self, request: Request<SiteState>) -> Result<Response<SiteState>, Status> {
        let caller = self.caller(&request)?;
        if !self.node.is_active() {
            return Err(not_active());
        }
        let state = serde_json::from_slice(&request.into_inner().json).map_err(|error| Status::invalid_argument(error.to_string()))?;
        let state = caller.services.secondaries.discover(&caller.id, &caller.certificate, state).await.map_err(status_of)?;
        Ok(Response::new(link_wire::site_state(&state)))
    }

    async fn history(&self, request: Request<HistoryRequest>) -> Result<Response<HistoryReply>, Status> {
        let secondaries = self.secondary(&request)?.services.secondaries;
        let wals: Vec<WalIndex> = request.into_inner().wals.into_iter().map(WalIndex).collect();
        if wals.len() > HISTORY_PROBES_MAX {
            return Err(Status::invalid_argument(format!("the request names {} records, the limit is {HISTORY_PROBES_MAX}", wals.len())));
        }
        let response = secondaries.history(&wals).map_err(Status::unavailable)?;
        Ok(Response::new(link_wire::history_response(response)))
    }

    async fn who_is_active(&self, request: Request<WhoIsActiveRequest>) -> Result<Response<WhoIsActiveReply>, Status> {
        let secondaries = self.caller(&request)?.services.secondaries;
        let NodeReport { is_active, active, cluster_addrs } = NodeReport::of(self.node.as_ref(), secondaries.as_ref(), &self.status);
        Ok(Response::new(WhoIsActiveReply { is_active, active, cluster_addrs }))
    }
}
