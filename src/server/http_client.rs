//! HTTP clients for external servers, each with a pool of connections. Requests share a client only if they have the same TLS settings.

use std::collections::HashMap;
use std::error::Error;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Uri, header};
use http_body_util::Full;
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use parking_lot::Mutex;
use rustls::ClientConfig;
use tokio::time::Instant;

use super::connector::{Network, config, handshake, tls_error};
use super::http_proxy::HttpProxy;
use coffer_sdk::external::{
    ConnectionStream, Connector as _, ExternalError, HttpRequest, HttpResponse, TlsTrust, host_and_port, request_error,
};
use coffer_types::http_proxy::proxy_for;

/// Shorter than the idle timeouts of common load balancers.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
const IDLE_PER_HOST_MAX: usize = 16;
/// The next client reads the system's authorities again.
const CLIENT_LIFETIME: Duration = Duration::from_secs(300);
const CLIENTS_MAX: usize = 256;

type HttpClient = Client<Dialer, Full<Bytes>>;

/// Clients with their creation times, by the hash of their TLS settings.
#[derive(Default)]
pub(super) struct HttpClients(Mutex<HashMap<blake3::Hash, (Instant, HttpClient)>>);

impl HttpClients {
    pub(super) async fn send(&self, mut request: HttpRequest, trust: &TlsTrust) -> Result<HttpResponse, ExternalError> {
        let url = request.uri().clone();
        if let Some(credentials) = proxy(&url)?.filter(|_| !is_https(&url)).and_then(|proxy| proxy.credentials) {
            request.headers_mut().insert(header::PROXY_AUTHORIZATION, credentials);
        }
        self.client(trust).request(request).await.map_err(|error| {
            let cause = error.source().unwrap_or(&error);
            cause.downcast_ref::<ExternalError>().cloned().unwrap_or_else(|| request_error(&url, &cause))
        })
    }

    fn client(&self, trust: &TlsTrust) -> HttpClient {
        let key = hash(trust);
        let mut clients = self.0.lock();
        clients.retain(|_, (created, _)| created.elapsed() < CLIENT_LIFETIME);
        if let Some((_, client)) = clients.get(&key) {
            return client.clone();
        }
        let dialer = Dialer { trust: Arc::new(trust.clone()), config: Arc::default() };
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .pool_max_idle_per_host(IDLE_PER_HOST_MAX)
            .build(dialer);
        if clients.len() < CLIENTS_MAX {
            clients.insert(key, (Instant::now(), client.clone()));
        }
        client
    }
}

fn hash(trust: &TlsTrust) -> blake3::Hash {
    let TlsTrust { authorities, client_certificate, name, insecure_skip_verify, versions } = trust;
    let (chain, key) = client_certificate.as_ref().map_or(("", ""), |(chain, key)| (chain.as_str(), key.expose().as_str()));
    let mut hasher = blake3::Hasher::new();
    for text in [authorities.as_str(), chain, key, name.as_str()] {
        hasher.update(&text.len().to_be_bytes()).update(text.as_bytes());
    }
    hasher.update(&[u8::from(*insecure_skip_verify), *versions as u8]).finalize()
}

fn is_https(url: &Uri) -> bool {
    url.scheme_str() == Some("https")
}

fn proxy(url: &Uri) -> Result<Option<HttpProxy>, ExternalError> {
    proxy_for(url, &|name| std::env::var(name).ok()).map(|(variable, proxy)| HttpProxy::parse(variable, &proxy)).transpose()
}

/// Opens the connections of one client.
#[derive(Clone)]
struct Dialer {
    trust: Arc<TlsTrust>,
    /// Built for the first connection with TLS, because a system may have no authorities.
    config: Arc<OnceLock<Arc<ClientConfig>>>,
}

impl Dialer {
    async fn dial(self, url: Uri) -> Result<PooledStream, ExternalError> {
        let (network, (host, port)) = (Network::default(), host_and_port(&url));
        let (stream, has_proxy) = match proxy(&url)? {
            Some(proxy) => (proxy.connect(&network, &url).await?, true),
            None => (network.connect(&host, port).await?, false),
        };
        if !is_https(&url) {
            return Ok(PooledStream { io: TokioIo::new(stream), is_forwarded: has_proxy });
        }
        let config = self.tls_config().map_err(|error| tls_error(&host, &error))?;
        Ok(PooledStream { io: TokioIo::new(handshake(stream, &host, &self.trust.name, config).await?), is_forwarded: false })
    }

    fn tls_config(&self) -> Result<Arc<ClientConfig>, String> {
        if let Some(config) = self.config.get() {
            return Ok(config.clone());
        }
        let built = Arc::new(config(&self.trust)?);
        Ok(self.config.get_or_init(|| built).clone())
    }
}

impl tower::Service<Uri> for Dialer {
    type Response = PooledStream;
    type Error = ExternalError;
    type Future = BoxFuture<'static, Result<PooledStream, ExternalError>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), ExternalError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, url: Uri) -> Self::Future {
        Box::pin(self.clone().dial(url))
    }
}

struct PooledStream {
    io: TokioIo<Box<dyn ConnectionStream>>,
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

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::net::SocketAddr;

    use hyper::server::conn::http1;
    use hyper::service::service_fn;
    use tokio::net::TcpListener;

    use super::*;
    use coffer_sdk::external::{ExternalRequest, call_once};

    /// Starts a server that responds with the address of its client.
    async fn start_server() -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            while let Ok((stream, client)) = listener.accept().await {
                let respond = move |_| async move { Ok::<_, Infallible>(http::Response::new(client.to_string())) };
                tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service_fn(respond)));
            }
        });
        address
    }

    #[tokio::test]
    async fn a_connection_is_reused_only_with_the_same_settings_and_without_a_pinned_address() {
        let (network, server) = (Network::default(), start_server().await);
        let client_address = async |trust: &TlsTrust, at| {
            let request = ExternalRequest { url: format!("http://{server}/"), at, ..ExternalRequest::default() };
            let body = call_once(&network, request, trust).await.unwrap().body;
            // The connection returns to the pool in a task of its own.
            tokio::time::sleep(Duration::from_millis(20)).await;
            body
        };
        let (usual, insecure) = (TlsTrust::default(), TlsTrust { insecure_skip_verify: true, ..TlsTrust::default() });
        let first = client_address(&usual, None).await;
        assert_eq!(client_address(&usual, None).await, first);
        assert_ne!(client_address(&insecure, None).await, first);
        assert_ne!(client_address(&usual, Some(server.ip())).await, first);
    }
}
