//! Listeners: bind sockets, accept connections, and read complete HTTP requests.

use std::convert::Infallible;
use std::io;
use std::net::ToSocketAddrs;
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderName, HeaderValue, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use hyper_util::server::graceful::{GracefulShutdown, Watcher};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, UnixListener};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use super::tls::Identity;
use super::{HOP_BY_HOP, Proxy, ProxyRequest, agent_api, failure};
use crate::config::{ListenAddress, Listener};
use coffer_cli::ProxiedResponse;
use coffer_types::listening;

/// Most connections at a time. Clients are applications on the same machine.
const CONNECTIONS_MAX: usize = 4096;
/// Time limit for a TLS handshake, and for head and body of a request.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(30);
/// Time limit for open requests at shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// A bound listener.
pub struct BoundListener {
    socket: Socket,
    settings: Arc<Listener>,
    identity: Option<Arc<Identity>>,
    _file: Option<SocketFile>,
}

enum Socket {
    Tcp(TcpListener),
    Unix(UnixListener),
}

/// File of a Unix socket, removed on drop.
struct SocketFile(PathBuf);

impl Drop for SocketFile {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.0);
    }
}

impl BoundListener {
    /// Binds the socket.
    ///
    /// # Errors
    /// If the address is not available, or the certificate cannot be loaded.
    pub async fn bind(settings: Listener) -> Result<Self, String> {
        let identity = settings.tls.clone().map(Identity::load).transpose()?.map(Arc::new);
        let (socket, address_text) = match &settings.listen_address {
            ListenAddress::Tcp(address) => (tcp(address).await.map(Socket::Tcp), address.clone()),
            ListenAddress::Unix { path, mode, owner } => {
                let bound = unix(path, *mode).and_then(|socket| owner.take(path).map(|()| socket));
                (bound.map(Socket::Unix), path.display().to_string())
            }
        };
        let socket = socket.map_err(|error| format!("cannot listen at {address_text}: {error}"))?;
        tracing::info!(address = address_text, tls = identity.is_some(), "listening");
        let file = if let ListenAddress::Unix { path, .. } = &settings.listen_address { Some(SocketFile(path.clone())) } else { None };
        Ok(Self { socket, settings: Arc::new(settings), identity, _file: file })
    }

    /// Returns the TLS certificate.
    pub fn identity(&self) -> Option<Arc<Identity>> {
        self.identity.clone()
    }

    /// Serves until `stop`.
    pub async fn run(self, proxy: Arc<Proxy>, stop: CancellationToken) {
        let graceful = GracefulShutdown::new();
        let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        loop {
            let accepted = tokio::select! {
                () = stop.cancelled() => break,
                accepted = accept(&self.socket) => accepted,
            };
            let stream = match accepted {
                Ok(stream) => stream,
                Err(error) => {
                    tracing::warn!(%error, "failed to accept a connection");
                    // Wait: file descriptors may have run out.
                    tokio::time::sleep(Duration::from_millis(100)).await;
                    continue;
                }
            };
            let Ok(permit) = permits.clone().try_acquire_owned() else {
                tracing::warn!("rejected a connection: the limit is reached");
                continue;
            };
            let (proxy, settings, watcher) = (proxy.clone(), self.settings.clone(), graceful.watcher());
            let acceptor = self.identity.as_ref().map(|identity| identity.acceptor());
            tokio::spawn(async move {
                match acceptor {
                    None => serve(stream, proxy, settings, watcher).await,
                    Some(acceptor) => match tokio::time::timeout(ARRIVAL_TIMEOUT, acceptor.accept(stream)).await {
                        Ok(Ok(stream)) => serve(stream, proxy, settings, watcher).await,
                        Ok(Err(error)) => tracing::debug!(%error, "TLS handshake failed"),
                        Err(_) => {}
                    },
                }
                drop(permit);
            });
        }
        drop(self.socket);
        let _ = tokio::time::timeout(DRAIN_TIMEOUT, graceful.shutdown()).await;
    }
}

async fn tcp(address: &str) -> io::Result<TcpListener> {
    let address = listening(address.to_socket_addrs()?).ok_or_else(|| io::Error::other("the host has no address"))?;
    TcpListener::bind(address).await
}

fn unix(path: &Path, mode: Option<u32>) -> io::Result<UnixListener> {
    // Remove the socket of a killed agent. One that accepts connections belongs to a running agent.
    let exists = path.symlink_metadata().is_ok_and(|metadata| metadata.file_type().is_socket());
    if exists && std::os::unix::net::UnixStream::connect(path).is_err() {
        std::fs::remove_file(path)?;
    }
    let socket = UnixListener::bind(path)?;
    if let Some(mode) = mode {
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode))?;
    }
    Ok(socket)
}

trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}
impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

async fn accept(socket: &Socket) -> io::Result<Box<dyn Stream>> {
    match socket {
        Socket::Tcp(socket) => {
            let (stream, _) = socket.accept().await?;
            stream.set_nodelay(true)?;
            Ok(Box::new(stream))
        }
        Socket::Unix(socket) => Ok(Box::new(socket.accept().await?.0)),
    }
}

async fn serve(stream: impl Stream + 'static, proxy: Arc<Proxy>, settings: Arc<Listener>, watcher: Watcher) {
    let mut builder = Builder::new(TokioExecutor::new());
    builder.http1().timer(TokioTimer::new()).header_read_timeout(ARRIVAL_TIMEOUT).half_close(true);
    builder.http2().timer(TokioTimer::new()).keep_alive_interval(Duration::from_secs(30));
    let service = service_fn(move |request| {
        let (proxy, settings) = (proxy.clone(), settings.clone());
        async move { Ok::<_, Infallible>(into_http(respond(proxy, &settings, request).await)) }
    });
    let connection = builder.serve_connection(TokioIo::new(stream), service).into_owned();
    if let Err(error) = watcher.watch(connection).await {
        tracing::debug!(%error, "connection failed");
    }
}

async fn respond(proxy: Arc<Proxy>, settings: &Listener, request: Request<Incoming>) -> ProxiedResponse {
    let (head, body) = request.into_parts();
    let is_marked = head.headers.get("x-vault-request").is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"true"));
    if settings.requires_header && !settings.only_metrics && !is_marked {
        return failure(StatusCode::PRECONDITION_FAILED, "missing 'X-Vault-Request' header");
    }
    let mut tokens = ["x-vault-token", "authorization"].into_iter().flat_map(|name| head.headers.get_all(name));
    if settings.token_bytes_max.is_some_and(|limit| tokens.any(|token| token.len() > limit)) {
        return failure(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, "the token is longer than max_token_header_size");
    }
    let body = match tokio::time::timeout(ARRIVAL_TIMEOUT, Limited::new(body, settings.request_bytes_max).collect()).await {
        Ok(Ok(body)) => body.to_bytes(),
        Ok(Err(error)) if error.is::<LengthLimitError>() => return failure(StatusCode::PAYLOAD_TOO_LARGE, "http: request body too large"),
        Ok(Err(_)) => return failure(StatusCode::BAD_REQUEST, "the request body is incomplete"),
        Err(_) => return failure(StatusCode::REQUEST_TIMEOUT, "reading the request body timed out"),
    };
    let path = head.uri.path_and_query().map_or("/", |path| path.as_str()).to_owned();
    let proxy_request = ProxyRequest::new(head.method, path, &head.headers, body);
    if let Some(response) = agent_api::serve(&proxy, settings, &proxy_request) {
        return response;
    }
    let response = proxy.serve(proxy_request);
    let Some(limit) = settings.request_duration_max else { return response.await };
    let timed_out = |_| failure(StatusCode::GATEWAY_TIMEOUT, "the server has not responded within max_request_duration");
    tokio::time::timeout(limit, response).await.unwrap_or_else(timed_out)
}

fn into_http(proxied: ProxiedResponse) -> Response<Full<Bytes>> {
    let status = StatusCode::from_u16(proxied.status).unwrap_or(StatusCode::BAD_GATEWAY);
    let mut response = Response::new(Full::new(Bytes::from(proxied.body)));
    *response.status_mut() = status;
    for (name, value) in proxied.headers.iter().filter(|(name, _)| !HOP_BY_HOP.contains(&name.as_str())) {
        if let (Ok(name), Ok(value)) = (HeaderName::try_from(name.as_str()), HeaderValue::from_bytes(value)) {
            response.headers_mut().append(name, value);
        }
    }
    response
}
