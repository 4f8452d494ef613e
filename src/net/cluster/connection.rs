//! One HTTP/2 connection to another node, over mutual TLS. The gRPC clients of this folder use it.
//!
//! A connection never reconnects by itself. Its errors tell whether a request was sent before the connection broke: only a request that was
//! not sent may be retried. Not here: which connection to use (`dialer`).

use std::task::{Context, Poll};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use http::{Request, Response, Uri};
use hyper::body::Incoming;
use hyper::client::conn::http2::{self, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use rustls::CertificateError;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tonic::body::Body;
use tonic::{Code, Status};

use super::tls;
use coffer_core::node::drill::Silence;
use coffer_crypto::cert::{PeerCredentials, PeerId};

/// Time limit for connecting, including the handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Interval of HTTP/2 pings on an idle connection, and time limit for their response.
pub(super) type KeepAlive = (Duration, Duration);
/// Keep-alive of most connections.
pub(super) const PATIENT: KeepAlive = (Duration::from_secs(5), Duration::from_secs(10));
/// Keep-alive of connections for Raft and forwarded requests. After a partition, TCP retransmits less and less often, so a new connection
/// is faster. Clients wait for forwarded requests, and an unresponsive node is replaced in the meantime.
pub(super) const BRISK: KeepAlive = (Duration::from_secs(1), Duration::from_secs(3));
/// Flow-control windows. A link to another continent needs large ones: 16 MiB fill 1 Gbit/s at a latency of 130 ms.
pub(super) const STREAM_WINDOW_BYTES: u32 = 16 * 1024 * 1024;
pub(super) const CONNECTION_WINDOW_BYTES: u32 = 32 * 1024 * 1024;
/// Frame size. Larger frames cost less, smaller ones share a connection more fairly.
pub(super) const FRAME_BYTES: u32 = 64 * 1024;

/// An error before a connection was open. No request was sent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DialError {
    /// This node has no identity yet.
    #[error("this node has no identity yet")]
    NoIdentity,
    /// The node did not respond in time.
    #[error("no response from {0} in time")]
    Timeout(String),
    /// TCP, TLS or HTTP/2 failed.
    #[error("{addr}: {why}")]
    Failed {
        /// The dialled address.
        addr: String,
        /// The error.
        why: String,
    },
}

/// An error of a call on an open connection.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// The request was not sent.
    #[error("the connection was closed before the request was sent")]
    NotSent(#[source] hyper::Error),
    /// The connection broke after the request was sent.
    #[error("the connection broke")]
    Broken(#[source] hyper::Error),
}

/// An open connection; clones share it.
#[derive(Clone, Debug)]
pub struct Connection(SendRequest<Body>);

impl Connection {
    /// Connects to `addr` as `identity`. The server must be a node of the identity's cluster, and must be called `expected` if that is
    /// given.
    ///
    /// # Errors
    /// See [`DialError`].
    pub async fn dial(addr: &str, identity: &PeerCredentials, expected: Option<&str>, keep_alive: KeepAlive) -> Result<Self, DialError> {
        // A drill doesn't separate the nodes of one cluster.
        let never = Silence::default();
        let open = async { Self::open(connect(addr).await?, identity, keep_alive, FRAME_BYTES, &never).await };
        let dialled = tokio::time::timeout(CONNECT_TIMEOUT, open).await;
        let result = match dialled {
            Ok(Ok((connection, name))) if expected.is_none_or(|expected| name == expected) => return Ok(connection),
            Ok(Ok(_)) => DialError::Failed { addr: addr.to_owned(), why: "another node responds at this address".to_owned() },
            Ok(Err(why)) => DialError::Failed { addr: addr.to_owned(), why },
            Err(_) => DialError::Timeout(addr.to_owned()),
        };
        ::metrics::counter!(super::metrics::DIALS_FAILED).increment(1);
        Err(result)
    }

    /// Runs the handshakes without a time limit, and returns the name of the node.
    pub(super) async fn open(
        tcp: TcpStream,
        identity: &PeerCredentials,
        keep_alive: KeepAlive,
        frame_bytes: u32,
        silence: &Silence,
    ) -> Result<(Self, String), String> {
        let config = tls::client_config(identity).map_err(|error| error.to_string())?;
        tcp.set_nodelay(true).map_err(|error| error.to_string())?;
        let stream =
            TlsConnector::from(config).connect(tls::server_name(), silence.wrap(tcp)).await.map_err(|error| handshake_error(&error))?;
        let Some(PeerId::Node(name)) = tls::peer_of(stream.get_ref().1).map(|described| described.peer) else {
            return Err("the server at this address is not a node of the cluster".to_owned());
        };
        let (sender, connection) = http2::Builder::new(TokioExecutor::new())
            .timer(TokioTimer::new())
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .max_frame_size(frame_bytes)
            .keep_alive_interval(keep_alive.0)
            .keep_alive_timeout(keep_alive.1)
            .keep_alive_while_idle(true)
            .handshake(TokioIo::new(stream))
            .await
            .map_err(|error| error.to_string())?;
        tokio::spawn(connection.map(|_| ()));
        Ok((Self(sender), name))
    }

    /// Reports whether the connection can no longer be used.
    pub fn is_closed(&self) -> bool {
        self.0.is_closed()
    }
}

pub(super) async fn connect(addr: &str) -> Result<TcpStream, String> {
    TcpStream::connect(addr).await.map_err(|error| error.to_string())
}

fn handshake_error(error: &std::io::Error) -> String {
    match error.get_ref().and_then(|cause| cause.downcast_ref()) {
        Some(rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature)) => {
            "another cluster responds at this address".to_owned()
        }
        _ => error.to_string(),
    }
}

/// The origin in requests: the name in the certificates, because addresses do not identify a node.
pub fn origin() -> Uri {
    Uri::from_static("https://coffer-cluster")
}

impl tower_service::Service<Request<Body>> for Connection {
    type Response = Response<Incoming>;
    type Error = CallError;
    type Future = BoxFuture<'static, Result<Response<Incoming>, CallError>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), CallError>> {
        self.0.poll_ready(cx).map_err(CallError::NotSent)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let response = self.0.try_send_request(request);
        async move {
            response.await.map_err(|failed| match failed.message() {
                Some(_) => CallError::NotSent(failed.into_error()),
                None => CallError::Broken(failed.into_error()),
            })
        }
        .boxed()
    }
}

/// Effect of a failed call on its request.
#[derive(Debug)]
pub enum Failure {
    /// The request was not sent, so it may be retried.
    NotSent(String),
    /// The request was sent, but may not have arrived.
    Broken(String),
    /// The server responded with an error.
    Answered(Code, String),
}

impl Failure {
    /// Classifies a gRPC status.
    pub fn of(status: &Status) -> Self {
        let mut source = std::error::Error::source(status);
        let has_source = source.is_some();
        while let Some(error) = source {
            if let Some(CallError::NotSent(why)) = error.downcast_ref() {
                return Self::NotSent(why.to_string());
            }
            source = error.source();
        }
        // Responses arrive in trailers. Only errors on this side have a source.
        if has_source { Self::Broken(status.message().to_owned()) } else { Self::Answered(status.code(), status.message().to_owned()) }
    }
}

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::NotSent(why) => write!(f, "not sent: {why}"),
            Self::Broken(why) => write!(f, "{why}"),
            Self::Answered(code, why) => write!(f, "{code:?}: {why}"),
        }
    }
}
