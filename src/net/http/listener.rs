//! A listener on TCP or a Unix socket: TLS or plain, HTTP/1.1 and HTTP/2, with limits for sizes, times and connections, and with graceful shutdown.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use http_body_util::{Either, Full, StreamBody};
use hyper::body::{Body, Frame, Incoming};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use hyper_util::server::graceful::GracefulShutdown;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio::sync::OwnedSemaphorePermit;
use tokio_util::sync::CancellationToken;

use super::body_budget::{self, ReadBody};
use super::client_certs;
use super::connection_limit::{ConnectionLimit, Slot};
use super::custom_headers::CustomHeaders;
use super::forward;
use super::forwarded_for::ForwardedFor;
use super::metrics_access::{self, MetricsAccess};
use super::namespace_header::{self, NAMESPACE_HEADER};
use super::proxy_protocol::ProxyProtocol;
use super::redaction::Redaction;
use super::response::HttpResponse;
use super::serve::{Api, RequestSource};
use super::shape_limits::ShapeLimits;
use super::timeout_stream::{ConnectionTimeouts, TimeoutStream};
use super::tls::TlsIdentity;
use super::websocket::WebSocketUpgrade;
use coffer_core::{RawRequest, RawResponse};
use coffer_telemetry::LogRateLimit;
use coffer_types::limits::{API_CONNECTIONS_MAX, BODY_BYTES_MAX};
use coffer_types::listening;

/// Longest a TLS handshake may take.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Deadline for running requests at shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// Largest head of a request, in bytes, and so the memory of a connection without a body. More than enough for a path, a token and the
/// headers of proxies.
const HEAD_BYTES_MAX: u32 = 64 * 1024;

/// Most streams of one HTTP/2 connection: each may hold a body.
const STREAMS_MAX: u32 = 128;

/// Limits of a listener.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Most connections.
    pub connections: usize,
    /// Largest body, in bytes.
    pub body_bytes: usize,
    /// Limits for tokens and JSON.
    pub shape: ShapeLimits,
    /// Time limit for receiving the headers.
    pub header_timeout: Duration,
    /// Time limit for receiving the body.
    pub body_timeout: Duration,
    /// Idle timeout between requests.
    pub idle_timeout: Duration,
    /// Longest time without progress while sending a response.
    pub write_timeout: Duration,
    /// Whether `sys/metrics` is available without a token.
    pub unauthenticated_metrics: bool,
    /// Whether metrics, other paths or both are served.
    pub metrics_access: MetricsAccess,
    /// Time limit for a request. Default: that of the API.
    pub request_duration: Option<Duration>,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connections: API_CONNECTIONS_MAX,
            body_bytes: BODY_BYTES_MAX,
            shape: ShapeLimits::default(),
            header_timeout: Duration::from_secs(10),
            body_timeout: Duration::from_secs(30),
            idle_timeout: Duration::from_secs(300),
            write_timeout: Duration::from_secs(300),
            unauthenticated_metrics: false,
            metrics_access: MetricsAccess::default(),
            request_duration: None,
        }
    }
}

/// A listener could not be bound.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen on {address}")]
pub struct ListenError {
    address: String,
    source: io::Error,
}

#[derive(Debug)]
enum Socket {
    Tcp(TcpListener, SocketAddr),
    Unix(UnixListener),
}

enum Accepted {
    Tcp(TcpStream, SocketAddr),
    Unix(UnixStream),
}

impl Socket {
    async fn accept(&self) -> io::Result<Accepted> {
        match self {
            Self::Tcp(socket, _) => {
                let (stream, remote) = socket.accept().await?;
                // IPv6 sockets report IPv4 addresses in another form than operators, policies and audit records use.
                Ok(Accepted::Tcp(stream, SocketAddr::new(remote.ip().to_canonical(), remote.port())))
            }
            Self::Unix(socket) => Ok(Accepted::Unix(socket.accept().await?.0)),
        }
    }
}

/// A bound listener that isn't serving yet.
#[derive(Debug)]
pub struct BoundListener {
    socket: Socket,
    tls: Option<Arc<TlsIdentity>>,
    limits: Limits,
    forwarded_for: Arc<ForwardedFor>,
    chroot_namespace: Arc<str>,
    redactions: Vec<Redaction>,
    proxy_protocol: Arc<ProxyProtocol>,
    custom_headers: Arc<CustomHeaders>,
    metrics_path: Option<Arc<str>>,
}

/// Binds one address of `host:port`, without falling back to others, which clients would not use.
///
/// # Errors
/// If the address is in use, or isn't one of this machine.
pub async fn bind(address: &str) -> io::Result<TcpListener> {
    let addresses = tokio::net::lookup_host(address).await?;
    TcpListener::bind(listening(addresses).ok_or(io::ErrorKind::AddrNotAvailable)?).await
}

impl BoundListener {
    /// Binds `address`, `host:port`.
    ///
    /// # Errors
    /// If the address is in use, or isn't one of this machine.
    pub async fn bind(address: &str, tls: Option<Arc<TlsIdentity>>, limits: Limits) -> Result<Self, ListenError> {
        let wrong = |source| ListenError { address: address.to_owned(), source };
        let socket = bind(address).await.map_err(wrong)?;
        let address = socket.local_addr().map_err(wrong)?;
        Ok(Self::new(Socket::Tcp(socket, address), tls, limits))
    }

    /// Serves plain HTTP on a Unix socket. Its clients have no address, so they are outside of all CIDR blocks.
    pub fn unix(socket: UnixListener, limits: Limits) -> Self {
        Self::new(Socket::Unix(socket), None, limits)
    }

    fn new(socket: Socket, tls: Option<Arc<TlsIdentity>>, limits: Limits) -> Self {
        Self {
            socket,
            tls,
            limits,
            forwarded_for: Arc::default(),
            chroot_namespace: Arc::default(),
            redactions: Vec::new(),
            proxy_protocol: Arc::default(),
            custom_headers: Arc::default(),
            metrics_path: None,
        }
    }

    /// Sets these headers in responses.
    #[must_use]
    pub fn with_custom_headers(self, headers: CustomHeaders) -> Self {
        Self { custom_headers: Arc::new(headers), ..self }
    }

    /// Serves `sys/metrics` at this path too.
    #[must_use]
    pub fn with_metrics_path(self, path: Option<&str>) -> Self {
        Self { metrics_path: path.map(Arc::from), ..self }
    }

    /// Uses the client addresses that load balancers report.
    #[must_use]
    pub fn with_forwarded_for(self, balancers: ForwardedFor) -> Self {
        Self { forwarded_for: Arc::new(balancers), ..self }
    }

    /// Uses the client addresses that TCP load balancers report.
    #[must_use]
    pub fn with_proxy_protocol(self, behavior: ProxyProtocol) -> Self {
        Self { proxy_protocol: Arc::new(behavior), ..self }
    }

    /// Serves only the namespace at this path and those below it. An empty path serves all.
    #[must_use]
    pub fn with_chroot_namespace(self, path: &str) -> Self {
        Self { chroot_namespace: path.into(), ..self }
    }

    /// Hides this from clients without a valid token.
    #[must_use]
    pub fn with_redactions(self, redactions: Vec<Redaction>) -> Self {
        Self { redactions, ..self }
    }

    /// The bound address; `None` for a Unix socket.
    pub fn address(&self) -> Option<SocketAddr> {
        if let Socket::Tcp(_, address) = self.socket { Some(address) } else { None }
    }

    /// Serves until `stop`, then waits for running requests.
    pub async fn run(self, api: Api, stop: CancellationToken) {
        let silence = api.core.options().silence.clone();
        let api = api.with_redactions(&self.redactions).with_limits(&self.limits);
        let connection_limit = ConnectionLimit::new(self.limits.connections);
        let not_accepted = LogRateLimit::default();
        let graceful = GracefulShutdown::new();
        loop {
            let accepted = tokio::select! {
                () = stop.cancelled() => break,
                accepted = self.socket.accept() => match accepted {
                    Ok(accepted) => accepted,
                    Err(error) => {
                        // Out of file descriptors, or the peer has disconnected: continuing at once would spin.
                        if let Some(unsaid) = not_accepted.check(Instant::now()) {
                            tracing::warn!(%error, unsaid, "a connection could not be accepted");
                        }
                        tokio::time::sleep(Duration::from_millis(50)).await;
                        continue;
                    }
                },
            };
            let slot = tokio::select! {
                () = stop.cancelled() => break,
                slot = connection_limit.enter() => slot,
            };
            let Some(slot) = slot else { break };
            let slot = Arc::new(slot);
            let remote = if let Accepted::Tcp(_, remote) = accepted { Some(remote) } else { None };
            let context = ConnectionContext {
                api: Arc::new(api.clone()),
                limits: self.limits,
                remote,
                certificates: Arc::default(),
                forwarded_for: self.forwarded_for.clone(),
                chroot_namespace: self.chroot_namespace.clone(),
                custom_headers: self.custom_headers.clone(),
                metrics_path: self.metrics_path.clone(),
                slot: slot.clone(),
            };
            let (tls, proxy_protocol) = (self.tls.clone(), self.proxy_protocol.clone());
            let watcher = graceful.watcher();
            let silence = silence.clone();
            tokio::spawn(async move {
                let served = async {
                    if silence.is_on() {
                        return silence.ended().await;
                    }
                    let (mut stream, remote) = match accepted {
                        Accepted::Tcp(stream, remote) => (stream, remote),
                        Accepted::Unix(stream) => return serve(silence.wrap(stream), context, watcher).await,
                    };
                    let _ = stream.set_nodelay(true);
                    let client = tokio::time::timeout(HANDSHAKE_TIMEOUT, proxy_protocol.client(&mut stream, remote)).await;
                    let Ok(Some(remote)) = client else { return tracing::debug!(%remote, "the PROXY protocol has rejected a connection") };
                    let context = ConnectionContext { remote: Some(remote), ..context };
                    match tls {
                        None => serve(silence.wrap(stream), context, watcher).await,
                        Some(tls) => {
                            if let Some(stream) = handshake(&tls, stream).await {
                                let certificates = client_certs::peer_certificates(stream.get_ref().1);
                                serve(silence.wrap(stream), ConnectionContext { certificates, ..context }, watcher).await;
                            }
                        }
                    }
                };
                tokio::select! {
                    () = served => {}
                    () = slot.member.evicted() => tracing::debug!(?remote, "closed an idle or slow connection for a new one"),
                }
            });
        }
        drop(self.socket);
        if tokio::time::timeout(DRAIN_TIMEOUT, graceful.shutdown()).await.is_err() {
            tracing::warn!("requests were still under way when the listener ended");
        }
    }
}

/// Response to plain HTTP on a TLS port, with the text of Go's servers.
const PLAIN_HTTP: &[u8] = b"HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n";

async fn handshake(tls: &TlsIdentity, mut stream: TcpStream) -> Option<tokio_rustls::server::TlsStream<TcpStream>> {
    let accepted = async {
        // HTTP methods begin with a letter, TLS records don't.
        let mut first = [0];
        if stream.peek(&mut first).await? == 1 && first[0].is_ascii_uppercase() {
            stream.write_all(PLAIN_HTTP).await?;
            stream.shutdown().await?;
            // Closing the connection before the request is read would discard the response.
            let mut unread = [0; 4096];
            while stream.read(&mut unread).await? > 0 {}
            return Err(io::Error::other("plain HTTP"));
        }
        tls.acceptor().accept(stream).await
    };
    match tokio::time::timeout(HANDSHAKE_TIMEOUT, accepted).await {
        Ok(Ok(stream)) => Some(stream),
        Ok(Err(error)) => {
            tracing::debug!(%error, "a TLS handshake failed");
            None
        }
        Err(_) => None,
    }
}

async fn serve<S>(stream: S, context: ConnectionContext, watcher: hyper_util::server::graceful::Watcher)
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let mut builder = auto::Builder::new(TokioExecutor::new());
    // The stream has its own timeouts. A client may close its sending side and still receive the response.
    builder.http1().timer(TokioTimer::new()).header_read_timeout(None).max_buf_size(HEAD_BYTES_MAX as usize).half_close(true);
    builder
        .http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(STREAMS_MAX)
        .max_header_list_size(HEAD_BYTES_MAX)
        .keep_alive_interval(Duration::from_secs(30))
        .keep_alive_timeout(Duration::from_secs(20));
    let Limits { header_timeout, idle_timeout, write_timeout, .. } = context.limits;
    let times = ConnectionTimeouts { head: header_timeout, idle: idle_timeout, stall: write_timeout };
    let stream = TimeoutStream::new(stream, context.slot.member.activity.clone(), times);
    let context = Arc::new(context);
    let service = service_fn(move |request| {
        let context = context.clone();
        async move {
            let is_http1 = request.version() < http::Version::HTTP_2;
            let mut response = accept(&context, request).await;
            // A client must not reuse a connection that the shutdown is about to close. HTTP/2 has GOAWAY for that.
            if is_http1 && context.api.core.lifecycle().is_draining() {
                response.headers_mut().entry(http::header::CONNECTION).or_insert(http::HeaderValue::from_static("close"));
            }
            Ok::<_, Infallible>(response)
        }
    });
    let connection = builder.serve_connection_with_upgrades(TokioIo::new(stream), service).into_owned();
    if let Err(error) = watcher.watch(connection).await {
        tracing::debug!(%error, "connection failed");
    }
}

/// Context of one connection.
struct ConnectionContext {
    /// One for each connection, so that cores don't contend for its reference count.
    api: Arc<Api>,
    limits: Limits,
    remote: Option<SocketAddr>,
    certificates: Arc<[Bytes]>,
    forwarded_for: Arc<ForwardedFor>,
    chroot_namespace: Arc<str>,
    custom_headers: Arc<CustomHeaders>,
    metrics_path: Option<Arc<str>>,
    slot: Arc<Slot>,
}

type Request = http::Request<Incoming>;
type Response = http::Response<Either<Full<Bytes>, StreamBody<BoxStream<'static, io::Result<Frame<Bytes>>>>>>;

async fn accept(context: &ConnectionContext, mut request: Request) -> Response {
    let websocket = WebSocketUpgrade::of(&mut request);
    let is_head = request.method() == http::Method::HEAD;
    let mut serving = context.slot.member.activity.serve();
    let namespace = request.headers().get(NAMESPACE_HEADER).cloned();
    let asks_first = request.headers().contains_key(http::header::EXPECT);
    let received = receive(context, request).await;
    serving.arrived();
    let mut response = match received {
        Ok((raw, room)) => {
            let origin = RequestSource::Client { unauthenticated_metrics: context.limits.unauthenticated_metrics };
            let held = Arc::new((room, serving, context.slot.clone()));
            let upload = raw.upload.clone();
            let response = context.api.respond(raw, origin, held.clone()).await;
            // Rejected before the body was requested.
            if let Some(unread) = upload.filter(|_| !asks_first).and_then(|upload| upload.take()) {
                body_budget::discard(unread).await;
            }
            let lines = websocket.is_some().then(|| response.streamed.as_ref()?.body.take()).flatten();
            match (websocket, lines) {
                (Some(websocket), Some(lines)) => websocket.start(lines, held).map(|()| Either::Left(Full::default())),
                _ => into_http(response, held),
            }
        }
        Err(response) => into_http(response.into_raw(), ()),
    };
    if let Some(namespace) = namespace {
        response.headers_mut().insert(NAMESPACE_HEADER, namespace);
    }
    context.custom_headers.apply(response.status(), response.headers_mut());
    if is_head { without_body(response) } else { response }
}

/// Over HTTP/2, hyper would send the body of a response to `HEAD`.
fn without_body(mut response: Response) -> Response {
    if let Some(bytes) = response.body().size_hint().exact().filter(|bytes| *bytes > 0) {
        response.headers_mut().insert(http::header::CONTENT_LENGTH, bytes.into());
    }
    response.map(|_| Either::Left(Full::default()))
}

/// Receives the complete request within the limits. The result holds the body's share of the memory budget.
async fn receive(context: &ConnectionContext, request: Request) -> Result<(RawRequest, Option<OwnedSemaphorePermit>), HttpResponse> {
    let (head, body) = request.into_parts();
    let Limits { body_bytes, body_timeout, .. } = context.limits;
    let forwarded = context.remote.map(|peer| context.forwarded_for.client(peer, &head.headers)).transpose()?.flatten();
    let (remote, certificates) = match forwarded {
        None => (context.remote, context.certificates.clone()),
        Some(client) => (Some(client), context.forwarded_for.certificates(&head.headers)?),
    };
    let mut uri = head.uri.path_and_query().map_or_else(|| "/".to_owned(), |uri| uri.as_str().to_owned());
    if let Some(path) = &context.metrics_path {
        metrics_access::resolve_alias(&mut uri, path);
    }
    let chroot = namespace_header::take_chroot(&mut uri, &context.chroot_namespace);
    let (ReadBody { bytes, room }, upload) = if forward::is_upload(head.method.as_str(), &uri) {
        (ReadBody { bytes: Bytes::new(), room: None }, Some(body_budget::parts(body, body_timeout)))
    } else {
        (context.api.body_budget().take(&head.headers, body, body_bytes, body_timeout).await?, None)
    };
    let mut headers = head.headers.iter().map(|(name, value)| (name.as_str().to_owned(), value.as_bytes().to_vec())).collect();
    namespace_header::enter(&chroot, &mut headers);
    let remote = remote.map(|remote| remote.to_string()).unwrap_or_default();
    let raw = RawRequest { method: head.method.as_str().to_owned(), uri, headers, body: bytes, remote, certificates, upload };
    context.limits.shape.check(&raw)?;
    Ok((raw, room))
}

/// `held` is dropped with the last part of the response.
fn into_http(raw: RawResponse, held: impl Send + 'static) -> Response {
    let status = http::StatusCode::from_u16(raw.status).unwrap_or(http::StatusCode::INTERNAL_SERVER_ERROR);
    // These responses have no body by definition (RFC 9110, 15.3.5 and 15.4.5). Over HTTP/2 a body would reset the stream, and the client
    // would receive nothing.
    let is_bodiless = matches!(status, http::StatusCode::NO_CONTENT | http::StatusCode::NOT_MODIFIED);
    let body = match raw.streamed.and_then(|streamed| streamed.body.take()) {
        _ if is_bodiless => Either::Left(Full::default()),
        None => Either::Left(Full::new(raw.body)),
        Some(parts) => {
            let parts = parts.inspect(move |_| {
                let _held = &held;
            });
            Either::Right(StreamBody::new(parts.map_ok(Frame::data).boxed()))
        }
    };
    let mut response = Response::new(body);
    *response.status_mut() = status;
    for (name, value) in raw.headers {
        if let (Ok(name), Ok(value)) = (http::HeaderName::try_from(name), http::HeaderValue::try_from(value)) {
            response.headers_mut().append(name, value);
        }
    }
    response
}

#[cfg(test)]
mod tests {
    use http_body_util::{BodyExt, Empty};
    use hyper_util::client::legacy::Client;

    use super::*;
    use crate::Options;
    use coffer_core::testing::TestCore;

    /// A listener of an active node, until it is dropped.
    struct TestServer {
        test: TestCore,
        address: SocketAddr,
        stop: tokio_util::sync::DropGuard,
    }

    async fn serve(address: &str, limits: Limits) -> TestServer {
        let test = TestCore::new(&[]).await;
        let bound = BoundListener::bind(address, None, limits).await.unwrap();
        let (address, stop) = (bound.address().unwrap(), CancellationToken::new());
        tokio::spawn(bound.run(Api::new(test.core.clone(), Options::default()), stop.clone()));
        TestServer { test, address, stop: stop.drop_guard() }
    }

    impl TestServer {
        async fn call(&self, is_h2: bool, request: http::request::Builder, path: &str) -> (u16, String) {
            let client = Client::builder(TokioExecutor::new()).http2_only(is_h2).build_http::<Empty<Bytes>>();
            let uri = format!("http://127.0.0.1:{}/v1/{path}", self.address.port());
            let response = client.request(request.uri(uri).body(Empty::new()).unwrap()).await.unwrap();
            let status = response.status().as_u16();
            (status, String::from_utf8(response.into_body().collect().await.unwrap().to_bytes().to_vec()).unwrap())
        }

        /// Sends a request and returns everything that the server sends.
        async fn send(&self, parts: &[&[u8]], closes: bool) -> String {
            let mut stream = TcpStream::connect(self.address).await.unwrap();
            for part in parts {
                stream.write_all(part).await.unwrap();
            }
            if closes {
                stream.shutdown().await.unwrap();
            }
            let mut received = Vec::new();
            stream.read_to_end(&mut received).await.unwrap();
            String::from_utf8(received).unwrap()
        }
    }

    /// Probes may choose any status, and some proxies use HTTP/2.
    #[tokio::test]
    async fn an_answer_whose_status_has_no_body_has_none() {
        let served = serve("127.0.0.1:0", Limits::default()).await;
        for is_h2 in [false, true] {
            for (method, code, has_body) in [("GET", 200, true), ("GET", 204, false), ("GET", 304, false), ("HEAD", 200, false)] {
                let request = http::Request::builder().method(method);
                let (status, body) = served.call(is_h2, request, &format!("sys/health?activecode={code}")).await;
                assert_eq!((status, !body.is_empty()), (code, has_body), "{method} {code}, HTTP/2: {is_h2}: {body:?}");
            }
        }
        drop(served.stop);
    }

    #[tokio::test]
    async fn a_head_may_be_as_large_whatever_the_version_of_http() {
        let served = serve("127.0.0.1:0", Limits::default()).await;
        for is_h2 in [false, true] {
            let request = http::Request::builder().header("x-large", "x".repeat(HEAD_BYTES_MAX as usize / 2));
            assert_eq!(served.call(is_h2, request, "sys/health").await.0, 200, "HTTP/2: {is_h2}");
        }
    }

    #[tokio::test]
    async fn whoever_has_said_all_may_close_their_side_and_is_answered() {
        let served = serve("127.0.0.1:0", Limits::default()).await;
        let received = served.send(&[b"GET /v1/sys/health HTTP/1.1\r\nhost: x\r\n\r\n"], true).await;
        assert!(received.starts_with("HTTP/1.1 200") && received.contains("initialized"), "{received}");
    }

    /// More than the buffers between two processes on one machine: the sender waits until the client reads.
    #[tokio::test]
    async fn whoever_sends_too_much_hears_so() {
        let served = serve("127.0.0.1:0", Limits { body_bytes: 1000, ..Limits::default() }).await;
        let body = vec![b'x'; 32 * 1024 * 1024];
        for path in ["sys/tools/hash", "sys/storage/raft/snapshot"] {
            let head = format!("POST /v1/{path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\ncontent-length: {}\r\n\r\n", body.len());
            let received = served.send(&[head.as_bytes(), &body], false).await;
            let status = if path == "sys/tools/hash" { "HTTP/1.1 413" } else { "HTTP/1.1 403" };
            assert!(received.starts_with(status), "{path}: {received}");
        }
    }

    #[tokio::test]
    async fn a_listener_has_its_own_request_duration() {
        let served = serve("127.0.0.1:0", Limits { request_duration: Some(Duration::from_millis(20)), ..Limits::default() }).await;
        // The request waits for an election.
        served.test.node.raft.lead(false);
        let (status, body) = served.call(false, http::Request::builder(), "sys/mounts").await;
        assert!(status == 500 && body.contains("took too long"), "{status} {body}");
    }

    #[tokio::test]
    async fn a_client_of_ipv4_has_that_address_on_a_socket_of_both() {
        if TcpListener::bind("[::]:0").await.is_err() {
            return;
        }
        let served = serve("[::]:0", Limits::default()).await;
        let request = http::Request::builder().header("x-vault-token", served.test.root.expose().as_str());
        let (status, body) = served.call(false, request, "sys/in-flight-req").await;
        assert!(status == 200 && body.contains("\"127.0.0.1:"), "{body}");
    }
}
