//! The cluster port: accepts connections, requires a certificate of this cluster, and serves the services for each class of peer.
//!
//! Rejected connections are counted and logged, and get no response. Handshakes have a time limit and a maximum number, so unauthenticated
//! clients cannot block the port. A connection ends when the peer's certificate expires. Not here: the services.

use std::convert::Infallible;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use http::Request;
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use rustls::ServerConfig;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::service::Routes;
use tower::ServiceExt;

use super::congestion::prefer_bbr;
use super::connection::{CONNECTION_WINDOW_BYTES, FRAME_BYTES, PATIENT, STREAM_WINDOW_BYTES};
use super::handshake_limit::{HandshakeGuard, HandshakeLimiter};
use super::member_verifier::Pins;
use super::metered::Metered;
use super::{link_encoder, metrics, tls};
use coffer_core::node::drill::Silence;
use coffer_crypto::cert::{PeerCertificate, PeerCredentials, PeerId};
use coffer_telemetry::LogRateLimit;
use coffer_types::Clock;

/// Time limit for a handshake.
const HANDSHAKE_TIMEOUT: Duration = if cfg!(test) { Duration::from_secs(2) } else { Duration::from_secs(5) };
/// Maximum number of connections. A cluster of a dozen nodes with all its secondaries needs fewer.
const CONNECTIONS_MAX: usize = 1024;
/// Maximum number of concurrent requests on a connection.
const STREAMS_MAX: u32 = 1024;
/// Time for running requests to finish on a closing connection.
pub(super) const GRACE: Duration = Duration::from_secs(2);

/// The bound port with its services.
pub(super) struct ClusterListener {
    pub listener: TcpListener,
    pub identity: watch::Receiver<Option<Arc<PeerCredentials>>>,
    pub clock: Arc<dyn Clock>,
    pub node_routes: Routes,
    pub secondary_routes: Routes,
    pub pins: Pins,
    pub silence: Silence,
    pub stop: CancellationToken,
    pub tasks: TaskTracker,
}

/// The certificate of the peer. It is in the extensions of every request.
#[derive(Clone, Debug)]
pub(super) struct PeerInfo(pub Arc<PeerCertificate>);

/// State that connections share.
struct Shared {
    node_routes: Routes,
    secondary_routes: Routes,
    clock: Arc<dyn Clock>,
    stop: CancellationToken,
    silence: Silence,
    open: Arc<Semaphore>,
    refusals: LogRateLimit,
}

impl ClusterListener {
    pub async fn run(self) {
        let shared = Arc::new(Shared {
            node_routes: self.node_routes,
            secondary_routes: self.secondary_routes,
            clock: self.clock,
            stop: self.stop.clone(),
            silence: self.silence,
            open: Arc::new(Semaphore::new(CONNECTIONS_MAX)),
            refusals: LogRateLimit::default(),
        });
        let half_open = HandshakeLimiter::default();
        let not_accepted = LogRateLimit::default();
        let mut configured: Option<(Arc<PeerCredentials>, Arc<ServerConfig>)> = None;
        loop {
            let accepted = tokio::select! {
                () = self.stop.cancelled() => return,
                accepted = self.listener.accept() => accepted,
            };
            let (tcp, remote) = match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    // The process is usually out of file descriptors. Retrying immediately would only use CPU time.
                    if let Some(unsaid) = not_accepted.check(Instant::now()) {
                        tracing::warn!(%error, unsaid, "failed to accept connections on the cluster port");
                    }
                    tokio::time::sleep(Duration::from_millis(100)).await;
                    continue;
                }
            };
            let Some(config) = current_config(&self.identity, &self.pins, &mut configured) else {
                // Expected until the node is initialized or has joined. Other nodes may already call it.
                tracing::debug!(%remote, "this node has no identity yet");
                continue;
            };
            let Some(handshaking) = half_open.enter(remote.ip()) else {
                refuse(&shared.refusals, remote, "too many handshakes");
                continue;
            };
            self.tasks.spawn(serve(shared.clone(), tcp, remote, config, handshaking));
        }
    }
}

/// The TLS configuration for the current identity. It is rebuilt when the identity changes.
fn current_config(
    identity: &watch::Receiver<Option<Arc<PeerCredentials>>>,
    pins: &Pins,
    configured: &mut Option<(Arc<PeerCredentials>, Arc<ServerConfig>)>,
) -> Option<Arc<ServerConfig>> {
    let now = identity.borrow();
    let now = now.as_ref()?;
    if let Some((of, config)) = configured
        && of == now
    {
        return Some(config.clone());
    }
    match tls::server_config(now, pins.clone()) {
        Ok(config) => {
            *configured = Some((now.clone(), config.clone()));
            Some(config)
        }
        Err(error) => {
            tracing::error!(%error, "this node's certificate is unusable");
            None
        }
    }
}

async fn serve(shared: Arc<Shared>, tcp: TcpStream, remote: SocketAddr, config: Arc<ServerConfig>, handshaking: HandshakeGuard) {
    let stop = shared.stop.clone();
    let greeted = tokio::select! {
        () = stop.cancelled() => return,
        greeted = tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake(tcp, config)) => greeted,
    };
    drop(handshaking);
    let (stream, described) = match greeted {
        Ok(Ok(greeted)) => greeted,
        Ok(Err(reason)) => return refuse(&shared.refusals, remote, reason),
        Err(_) => return refuse(&shared.refusals, remote, "the handshake timed out"),
    };
    let Ok(_open) = shared.open.clone().try_acquire_owned() else {
        return refuse(&shared.refusals, remote, "too many connections");
    };
    let (class, routes) = match &described.peer {
        PeerId::Node(_) => ("node", shared.node_routes.clone()),
        PeerId::Secondary(_) | PeerId::DrSecondary(_) | PeerId::Witness(_) => ("secondary", shared.secondary_routes.clone()),
    };
    tracing::debug!(%remote, peer = ?described.peer, "cluster connection opened");
    ::metrics::gauge!(metrics::OPEN, "class" => class).increment(1);
    if class == "secondary" {
        prefer_bbr(stream.get_ref().0);
        let (sent, received) = (::metrics::counter!(metrics::LINK_SENT_BYTES), ::metrics::counter!(metrics::LINK_RECEIVED_BYTES));
        converse(&shared, Metered::new(shared.silence.wrap(stream), sent, received), described, routes).await;
    } else {
        converse(&shared, stream, described, routes).await;
    }
    ::metrics::gauge!(metrics::OPEN, "class" => class).decrement(1);
}

async fn handshake(tcp: TcpStream, config: Arc<ServerConfig>) -> Result<(TlsStream<TcpStream>, PeerCertificate), &'static str> {
    tcp.set_nodelay(true).map_err(|_| "the connection is closed")?;
    let stream = TlsAcceptor::from(config).accept(tcp).await.map_err(|error| {
        tracing::debug!(%error, "handshake on the cluster port failed");
        let is_gone = matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe);
        if is_gone { CLOSED_BY_PEER } else { "the handshake failed" }
    })?;
    let described = tls::peer_of(stream.get_ref().1).ok_or("the certificate has no node name, or the protocol is unknown")?;
    Ok((stream, described))
}

async fn converse(
    shared: &Shared,
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    described: PeerCertificate,
    routes: Routes,
) {
    let expires_in = described.not_after.since(shared.clock.now());
    let caller = PeerInfo(Arc::new(described));
    let service = routes.map_request(move |mut request: Request<Incoming>| {
        request.extensions_mut().insert(caller.clone());
        request
    });
    let service = service.map_response(link_encoder::attach_body).map_err(|never: Infallible| match never {});
    let connection = http2::Builder::new(TokioExecutor::new())
        .timer(TokioTimer::new())
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_frame_size(FRAME_BYTES)
        .max_concurrent_streams(STREAMS_MAX)
        .keep_alive_interval(PATIENT.0)
        .keep_alive_timeout(PATIENT.1)
        .serve_connection(TokioIo::new(stream), TowerToHyperService::new(service));
    tokio::pin!(connection);
    let ended = tokio::select! {
        ended = connection.as_mut() => Some(ended),
        () = shared.stop.cancelled() => None,
        () = tokio::time::sleep(expires_in) => None,
    };
    match ended {
        Some(Ok(())) => {}
        Some(Err(error)) => tracing::debug!(%error, "cluster connection broken"),
        None => {
            connection.as_mut().graceful_shutdown();
            let _ = tokio::time::timeout(GRACE, connection).await;
        }
    }
}

/// The peer closed the connection during the handshake. This also happens when a client only checks whether the port is open.
const CLOSED_BY_PEER: &str = "the peer closed the connection";

fn refuse(log: &LogRateLimit, remote: SocketAddr, reason: &'static str) {
    ::metrics::counter!(metrics::REFUSED, "reason" => reason).increment(1);
    if reason == CLOSED_BY_PEER {
        tracing::debug!(%remote, reason, "rejected a connection on the cluster port");
    } else if let Some(unsaid) = log.check(Instant::now()) {
        tracing::warn!(%remote, reason, unsaid, "rejected a connection on the cluster port");
    }
}
