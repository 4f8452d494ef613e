//! Opens TCP connections, and starts TLS on them.

use std::error::Error as _;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use http::Uri;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::dns::Name;
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls_pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tower::{ServiceExt as _, service_fn};

use crate::networks::AllowedNetworks;
use crate::tls_stream::LenientTlsStream;

/// Byte stream to and from a server.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// An error of opening a connection. No request has been sent on it.
#[derive(Clone, Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum DialError {
    #[error("{host}: {reason}")]
    Lookup { host: String, reason: String },
    #[error("{host}: this namespace may not connect to {address}: see the stanza egress of the server's configuration")]
    Forbidden { host: String, address: IpAddr },
    #[error("{address}: {reason}")]
    Connect { address: String, reason: String, kind: io::ErrorKind },
    #[error("TLS to {host}: {reason}")]
    Tls { host: String, reason: String },
    #[error("proxy {address}: {reason}")]
    Tunnel { address: String, reason: String },
}

impl DialError {
    pub(crate) fn connect(address: String, error: &io::Error) -> Self {
        Self::Connect { address, reason: error.to_string(), kind: error.kind() }
    }
}

/// Returns `host:port`, with the brackets of an IPv6 address.
pub(crate) fn authority(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// Returns the addresses of `host` that are in `networks`.
///
/// # Errors
/// If the name is unknown or has no such address, or after `limit`.
pub async fn resolve(host: &str, networks: &AllowedNetworks, limit: Duration) -> Result<Vec<IpAddr>, DialError> {
    let failed = |reason: String| DialError::Lookup { host: host.to_owned(), reason };
    let addresses = timeout(limit, lookup_host((host, 0))).await.map_err(|_| failed("name resolution timed out".to_owned()))?;
    let addresses = addresses.map_err(|error| failed(error.to_string()))?.map(|address| address.ip());
    let (allowed, forbidden): (Vec<_>, Vec<_>) = addresses.partition(|address| networks.contains(*address));
    match forbidden.first() {
        Some(&address) if allowed.is_empty() => Err(DialError::Forbidden { host: host.to_owned(), address }),
        _ => Ok(allowed),
    }
}

/// Checks a host that a proxy will resolve. Only a list needs a lookup: behind a proxy, a machine may have no DNS for other networks.
pub(crate) async fn check_for_proxy(host: &str, networks: &AllowedNetworks, limit: Duration) -> Result<(), DialError> {
    let addresses = match host.parse() {
        Ok(address) => vec![address],
        Err(_) if networks.is_list() => resolve(host, &AllowedNetworks::All, limit).await?,
        Err(_) => Vec::new(),
    };
    let forbidden = addresses.into_iter().find(|address| !networks.contains(*address));
    forbidden.map_or(Ok(()), |address| Err(DialError::Forbidden { host: host.to_owned(), address }))
}

/// Connects to the first address of `host` in `networks` that responds.
///
/// # Errors
/// If the lookup or the connection fails, or takes longer than `limit`.
pub async fn connect(host: &str, port: u16, networks: &AllowedNetworks, limit: Duration) -> Result<TcpStream, DialError> {
    let addresses = resolve(host, networks, limit).await?.into_iter().map(|address| SocketAddr::new(address, port));
    connect_to_any(addresses.collect(), limit).await.map_err(|error| DialError::connect(authority(host, port), &error))
}

/// The addresses share `limit`, and IPv4 doesn't wait for IPv6 (RFC 8305).
async fn connect_to_any(addresses: Vec<SocketAddr>, limit: Duration) -> io::Result<TcpStream> {
    let resolver = service_fn(move |_: Name| std::future::ready(Ok::<_, io::Error>(addresses.clone().into_iter())));
    let mut connector = HttpConnector::new_with_resolver(resolver);
    connector.set_connect_timeout(Some(limit));
    connector.set_nodelay(true);
    // A URL without a port keeps those of the addresses.
    connector.oneshot(Uri::from_static("http://resolved")).await.map(TokioIo::into_inner).map_err(|error| {
        match error.source().and_then(|cause| cause.downcast_ref::<io::Error>()) {
            Some(cause) if cause.kind() == io::ErrorKind::TimedOut => io::Error::new(cause.kind(), "connection timed out"),
            Some(cause) => io::Error::new(cause.kind(), cause.to_string()),
            None => io::Error::other(error.to_string()),
        }
    })
}

/// Starts TLS with a server that has a certificate for `name`, or for `host` if that is empty.
///
/// # Errors
/// If the handshake fails, or takes longer than `limit`.
pub async fn secure(
    stream: Box<dyn Stream>,
    host: &str,
    name: &str,
    config: Arc<ClientConfig>,
    limit: Duration,
) -> Result<Box<dyn Stream>, DialError> {
    Ok(Box::new(LenientTlsStream(handshake(stream, host, name, config, limit).await?)))
}

/// Starts TLS as [`secure`] does, for callers that inspect the session.
///
/// # Errors
/// As [`secure`].
pub async fn handshake<S: AsyncRead + AsyncWrite + Unpin>(
    stream: S,
    host: &str,
    name: &str,
    config: Arc<ClientConfig>,
    limit: Duration,
) -> Result<TlsStream<S>, DialError> {
    let failed = |reason: String| DialError::Tls { host: host.to_owned(), reason };
    let name = ServerName::try_from(if name.is_empty() { host } else { name }.to_owned()).map_err(|error| failed(error.to_string()))?;
    let secured = timeout(limit, TlsConnector::from(config).connect(name, stream)).await;
    secured.map_err(|_| failed("handshake timed out".to_owned()))?.map_err(|error| failed(error.to_string()))
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn the_second_address_is_tried_if_the_first_drops_packets() {
        // A listener whose queue is full ignores further connections.
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let full = socket.listen(0).unwrap();
        let silent = full.local_addr().unwrap();
        let _queued = TcpStream::connect(silent).await.unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let working = listener.local_addr().unwrap();
        assert_eq!(connect_to_any(vec![silent], Duration::from_millis(200)).await.unwrap_err().to_string(), "connection timed out");
        assert_eq!(connect_to_any(vec![silent, working], Duration::from_secs(2)).await.unwrap().peer_addr().unwrap(), working);
    }
}
