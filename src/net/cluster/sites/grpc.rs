//! Connections to other sites over mutual TLS and gRPC.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use futures::StreamExt;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::body::Body;
use tonic::codec::CompressionEncoding;
use tonic::{Code, Status};
use tower::ServiceExt;
use tower::util::BoxCloneSyncService;

use super::connection::{Lane, NodeReport, SiteConnection, SiteDialer, SiteError};
use crate::congestion::prefer_bbr;
use crate::connection::{CallError, Connection, Failure, KeepAlive, PATIENT, connect, origin};
use crate::forward_service::FORWARD_MESSAGE_BYTES_MAX;
use crate::link_service::MESSAGES_AHEAD;
use crate::wire::replication::failover_client::FailoverClient;
use crate::wire::replication::replication_client::ReplicationClient;
use crate::wire::replication::{BootstrapRequest, HistoryRequest, WhoIsActiveReply, WhoIsActiveRequest};
use crate::{link_wire, metrics, probe, voter};
use coffer_core::node::drill::Silence;
use coffer_core::set::{HistoryResponse, PortCheckError, PromotionAck, PromotionNotice, SiteState};
use coffer_core::{BootstrapPackage, PrimaryWriteRequest, PrimaryWriteResponse};
use coffer_crypto::cert::PeerCredentials;
use coffer_failover::{Envelope, Response};
use coffer_shipping::link::{Duplex, FromPrimary, FromSecondary, LinkError};
use coffer_state_machine::WalLog;
use coffer_types::{WalIndex, release};
use prost::Message;

/// On a thin line, the response to a ping queues behind records. The link has heartbeats of its own.
const STREAM_KEEP_ALIVE: KeepAlive = (Duration::from_secs(30), Duration::from_secs(600));

/// A frame is a sign of life once it is complete. At 256 kbit/s, that takes half a second.
const FRAME_BYTES: u32 = 16 * 1024;

type Service = BoxCloneSyncService<http::Request<Body>, http::Response<Body>, CallError>;

/// Dials cluster ports.
#[derive(Clone, Debug, Default)]
pub struct GrpcDialer {
    /// Interrupts the connections during a drill.
    pub silence: Silence,
}

#[async_trait]
impl SiteDialer for GrpcDialer {
    async fn dial(&self, addr: &str, identity: &PeerCredentials, lane: Lane) -> Result<Arc<dyn SiteConnection>, String> {
        let keep_alive = if lane == Lane::Stream { STREAM_KEEP_ALIVE } else { PATIENT };
        let open =
            async { Connection::open(connect(addr).await.inspect(prefer_bbr)?, identity, keep_alive, FRAME_BYTES, &self.silence).await };
        let (connection, node_name) = open.await.inspect_err(|_| ::metrics::counter!(metrics::DIALS_FAILED).increment(1))?;
        let received_bytes = Arc::<AtomicU64>::default();
        let service = count_responses(connection.clone(), received_bytes.clone());
        Ok(Arc::new(GrpcConnection { connection, service, node_name, received_bytes }))
    }

    async fn probe(&self, addr: &str) -> Result<(), PortCheckError> {
        probe::probe(addr).await
    }
}

fn count_responses(connection: Connection, received_bytes: Arc<AtomicU64>) -> Service {
    let count_body = move |body: Incoming| {
        Body::new(body.map_frame(move |frame| {
            received_bytes.fetch_add(frame.data_ref().map_or(0, |data| data.len() as u64), Ordering::Relaxed);
            frame
        }))
    };
    Service::new(connection.map_response(|response: http::Response<Incoming>| response.map(count_body)))
}

struct GrpcConnection {
    connection: Connection,
    service: Service,
    node_name: String,
    received_bytes: Arc<AtomicU64>,
}

impl GrpcConnection {
    fn uncompressed_client(&self) -> ReplicationClient<Service> {
        ReplicationClient::with_origin(self.service.clone(), origin())
            .max_decoding_message_size(FORWARD_MESSAGE_BYTES_MAX)
            .max_encoding_message_size(FORWARD_MESSAGE_BYTES_MAX)
    }

    fn client_for_small_request(&self) -> ReplicationClient<Service> {
        self.uncompressed_client().accept_compressed(CompressionEncoding::Zstd)
    }

    fn client(&self) -> ReplicationClient<Service> {
        self.client_for_small_request().send_compressed(CompressionEncoding::Zstd)
    }
}

#[async_trait]
impl SiteConnection for GrpcConnection {
    fn node_name(&self) -> &str {
        &self.node_name
    }

    fn is_closed(&self) -> bool {
        self.connection.is_closed()
    }

    fn received_bytes(&self) -> u64 {
        self.received_bytes.load(Ordering::Relaxed)
    }

    async fn who_is_active(&self) -> Result<NodeReport, SiteError> {
        let response = self.uncompressed_client().who_is_active(WhoIsActiveRequest {}).await?;
        let WhoIsActiveReply { is_active, active, cluster_addrs } = response.into_inner();
        Ok(NodeReport { is_active, active, cluster_addrs })
    }

    async fn link(&self, log: WalLog) -> Result<Duplex<FromSecondary, FromPrimary>, SiteError> {
        let mut client = match log {
            // Only the paths of rows compress. Small sites on slow lines need those bytes; a DR primary needs the CPU time.
            WalLog::Performance => self.client_for_small_request(),
            WalLog::Dr => self.uncompressed_client(),
        };
        let (out, outgoing) = mpsc::channel(MESSAGES_AHEAD);
        let response = client.link(ReceiverStream::new(outgoing).map(link_wire::from_secondary)).await?;
        let incoming = response.into_inner().map(|message| match message {
            Ok(message) => link_wire::read_from_primary(message).map_err(|error| LinkError::Broken(error.to_string())),
            Err(status) => Err(SiteError::from(status).into()),
        });
        Ok(Duplex { out, incoming: incoming.boxed() })
    }

    async fn bootstrap(&self) -> Result<BootstrapPackage, SiteError> {
        let request = BootstrapRequest { features: release::NAMES.map(str::to_owned).into() };
        Ok(link_wire::read_package(self.client().bootstrap(request).await?.into_inner()))
    }

    async fn write(&self, request: &PrimaryWriteRequest) -> Result<PrimaryWriteResponse, SiteError> {
        let call = link_wire::primary_call(request.clone());
        let mut client = if link_wire::is_worth_compressing(call.encoded_len()) { self.client() } else { self.client_for_small_request() };
        let response = client.call(call).await?;
        link_wire::read_primary_reply(response.into_inner()).map_err(invalid_response)
    }

    async fn fence(&self, notice: &PromotionNotice) -> Result<PromotionAck, SiteError> {
        let response = self.client().fence(link_wire::encode_promotion_notice(notice)).await?;
        link_wire::read_heard(response.into_inner()).map_err(invalid_response)
    }

    async fn history(&self, wals: &[WalIndex]) -> Result<HistoryResponse, SiteError> {
        let response = self.client().history(HistoryRequest { wals: wals.iter().map(|wal| wal.0).collect() }).await?;
        link_wire::read_history_response(response.into_inner()).map_err(invalid_response)
    }

    async fn discover(&self, state: &SiteState) -> Result<SiteState, SiteError> {
        let response = self.client().discover(link_wire::site_state(state)).await.map_err(|status| match Failure::of(&status) {
            Failure::Answered(Code::InvalidArgument | Code::Unimplemented, _) => SiteError::Unreadable,
            _ => status.into(),
        })?;
        serde_json::from_slice(&response.into_inner().json).map_err(invalid_response)
    }

    async fn deliver(&self, envelope: &Envelope) -> Result<Response, SiteError> {
        let response = FailoverClient::with_origin(self.service.clone(), origin()).deliver(voter::encode(envelope)).await?;
        serde_json::from_slice(&response.into_inner().json).map_err(invalid_response)
    }
}

/// The call has run, with an unknown outcome.
fn invalid_response(error: impl ToString) -> SiteError {
    SiteError::Unknown(error.to_string())
}

impl From<Status> for SiteError {
    fn from(status: Status) -> Self {
        match Failure::of(&status) {
            Failure::NotSent(reason) | Failure::Answered(Code::FailedPrecondition | Code::InvalidArgument, reason) => {
                Self::Unreachable(reason)
            }
            Failure::Answered(Code::PermissionDenied, reason) => Self::Refused(reason),
            failure => Self::Unknown(failure.to_string()),
        }
    }
}
