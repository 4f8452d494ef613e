//! An HTTP/1 client with a pool of connections.

use std::error::Error;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use http::{Request, Response, Uri, header};
use hyper::body::{Body, Incoming};
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use rustls::ClientConfig;
use tokio::net::UnixStream;

use crate::dial::{DialError, Stream, check_for_proxy, connect, secure};
use crate::networks::AllowedNetworks;
use crate::proxy::HttpProxy;

/// Maximum number of headers in a response. Gateways and browsers' cookies exceed hyper's default of 100.
pub const HEADERS_MAX: usize = 1000;
/// The header `User-Agent` of the server's requests.
pub const USER_AGENT: &str = concat!("coffer/", env!("CARGO_PKG_VERSION"));

/// The destination of a client's connections.
pub enum Route {
    /// To the server of each URL.
    Direct,
    /// To a proxy.
    Proxy(HttpProxy),
    /// To the Unix socket at this path.
    Socket(String),
}

/// Settings of an [`HttpClient`].
pub struct ClientSettings {
    /// Where connections lead.
    pub route: Route,
    /// The addresses that the host of a URL may have.
    pub networks: AllowedNetworks,
    /// Without it, `https` URLs are refused.
    pub tls: Option<Arc<ClientConfig>>,
    /// The name in the server's certificate; empty for the host of the URL.
    pub server_name: String,
    /// Time limit for each step of opening a connection.
    pub connect_timeout: Duration,
    /// Time after which an unused connection is closed.
    pub idle_timeout: Duration,
    /// Maximum number of unused connections to one server.
    pub idle_max: usize,
}

/// An error of a request.
#[derive(Clone, Debug, thiserror::Error)]
pub enum SendError {
    /// The request has not been sent.
    #[error(transparent)]
    Dial(DialError),
    /// The request may have run.
    #[error("{0}")]
    Broken(String),
}

impl SendError {
    /// Describes an error of an open connection, with its causes.
    pub fn broken(error: &(dyn Error + 'static)) -> Self {
        let causes = std::iter::successors(Some(error), |error| (*error).source());
        Self::Broken(Vec::from_iter(causes.map(ToString::to_string)).join(": "))
    }
}

/// Sends requests with bodies of type `B`. Clones share the connections.
pub struct HttpClient<B> {
    pools: Arc<Pools<B>>,
    settings: Arc<ClientSettings>,
}

struct Pools<B> {
    reused: Client<Dialer, B>,
    /// Keeps no connections.
    fresh: OnceLock<Client<Dialer, B>>,
}

impl<B> Clone for HttpClient<B> {
    fn clone(&self) -> Self {
        Self { pools: self.pools.clone(), settings: self.settings.clone() }
    }
}

impl<B> HttpClient<B>
where
    B: Body<Data: Send, Error: Into<Box<dyn Error + Send + Sync>>> + Send + Unpin + 'static,
{
    /// Creates a client without connections.
    pub fn new(settings: ClientSettings) -> Self {
        let settings = Arc::new(settings);
        Self { pools: Arc::new(Pools { reused: Self::pool(&settings, settings.idle_max), fresh: OnceLock::new() }), settings }
    }

    fn pool(settings: &Arc<ClientSettings>, idle_max: usize) -> Client<Dialer, B> {
        Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(settings.idle_timeout)
            .pool_max_idle_per_host(idle_max)
            .http1_max_headers(HEADERS_MAX)
            .build(Dialer(settings.clone()))
    }

    /// Returns where the connections lead.
    pub fn route(&self) -> &Route {
        &self.settings.route
    }

    /// Returns the head of the response. The caller sets the time limit.
    ///
    /// # Errors
    /// See [`SendError`].
    pub async fn send(&self, request: Request<B>) -> Result<Response<Incoming>, SendError> {
        self.send_with(&self.pools.reused, request).await
    }

    /// Sends a request that may run twice. Repeats it once on a new connection if the first one breaks before the response: a server may
    /// close an idle connection just as a request arrives (RFC 9112, 9.3.1).
    ///
    /// # Errors
    /// See [`SendError`].
    pub async fn send_idempotent(&self, request: Request<B>) -> Result<Response<Incoming>, SendError>
    where
        B: Clone,
    {
        match self.send(request.clone()).await {
            Err(first @ SendError::Broken(_)) => {
                let result = self.send_with(self.pools.fresh.get_or_init(|| Self::pool(&self.settings, 0)), request).await;
                // The first request may have run, even if the second was not sent.
                result.map_err(|second| if matches!(second, SendError::Dial(_)) { first } else { second })
            }
            result => result,
        }
    }

    async fn send_with(&self, pool: &Client<Dialer, B>, mut request: Request<B>) -> Result<Response<Incoming>, SendError> {
        if let Some(credentials) = self.settings.forwarder(request.uri()).and_then(HttpProxy::credentials) {
            request.headers_mut().insert(header::PROXY_AUTHORIZATION, credentials.clone());
        }
        pool.request(request).await.map_err(|error| {
            let cause = error.source().unwrap_or(&error);
            cause.downcast_ref::<DialError>().map_or_else(|| SendError::broken(cause), |error| SendError::Dial(error.clone()))
        })
    }
}

/// Reports whether requests to `url` use TLS.
pub fn is_https(url: &Uri) -> bool {
    url.scheme_str() == Some("https")
}

/// Returns the host of a URL, without the brackets of an IPv6 address, and its port or that of its scheme.
pub fn host_and_port(url: &Uri) -> (&str, u16) {
    (url.host().unwrap_or_default().trim_matches(['[', ']']), url.port_u16().unwrap_or(if is_https(url) { 443 } else { 80 }))
}

impl ClientSettings {
    /// Returns the settings of a client that uses no proxy, and keeps no connections.
    pub fn direct(tls: Option<ClientConfig>, connect_timeout: Duration) -> Self {
        Self {
            route: Route::Direct,
            networks: AllowedNetworks::All,
            tls: tls.map(Arc::new),
            server_name: String::new(),
            connect_timeout,
            idle_timeout: Duration::ZERO,
            idle_max: 0,
        }
    }

    /// Returns the proxy that receives the requests for `url` itself. Those with TLS pass through a tunnel.
    fn forwarder(&self, url: &Uri) -> Option<&HttpProxy> {
        match &self.route {
            Route::Proxy(proxy) if !is_https(url) => Some(proxy),
            _ => None,
        }
    }

    async fn dial(self: Arc<Self>, url: Uri) -> Result<PooledStream, DialError> {
        let ((host, port), limit) = (host_and_port(&url), self.connect_timeout);
        if let Route::Proxy(_) = self.route {
            check_for_proxy(host, &self.networks, limit).await?;
        }
        let mut stream: Box<dyn Stream> = match &self.route {
            Route::Direct => Box::new(connect(host, port, &self.networks, limit).await?),
            Route::Proxy(proxy) if is_https(&url) => proxy.tunnel(host, port, limit).await?,
            Route::Proxy(proxy) => proxy.connect(limit).await?,
            Route::Socket(path) => Box::new(UnixStream::connect(path).await.map_err(|error| DialError::connect(path.clone(), &error))?),
        };
        if is_https(&url) {
            let missing = || DialError::Tls { host: host.to_owned(), reason: "this client has no TLS configuration".to_owned() };
            stream = secure(stream, host, &self.server_name, self.tls.clone().ok_or_else(missing)?, limit).await?;
        }
        Ok(PooledStream { io: TokioIo::new(stream), is_forwarded: self.forwarder(&url).is_some() })
    }
}

/// Opens the connections of one client.
#[derive(Clone)]
struct Dialer(Arc<ClientSettings>);

impl tower::Service<Uri> for Dialer {
    type Response = PooledStream;
    type Error = DialError;
    type Future = BoxFuture<'static, Result<PooledStream, DialError>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), DialError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, url: Uri) -> Self::Future {
        Box::pin(self.0.clone().dial(url))
    }
}

struct PooledStream {
    io: TokioIo<Box<dyn Stream>>,
    /// Whether a proxy receives the requests, which then name their complete URLs.
    is_forwarded: bool,
}

impl Connection for PooledStream {
    fn connected(&self) -> Connected {
        Connected::new().proxy(self.is_forwarded)
    }
}

impl Read for PooledStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: ReadBufCursor<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(cx, buf)
    }
}

impl Write for PooledStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}
