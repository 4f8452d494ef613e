//! Connections to external servers: databases, directories, identity providers. One trait, so that timeouts and trust are decided in one
//! place, and tests use in-memory servers.
//!
//! Not here: sockets and TLS (`server::connector`), protocols.

pub mod aws;
mod backoff;
pub mod credentials;
mod http;
pub mod json_api;
pub mod kubernetes;
pub mod ldap;
pub mod oauth;
pub mod okta;
pub mod rest;
#[allow(clippy::unwrap_used, reason = "tests")]
mod testing;
mod token_cache;
#[allow(clippy::unwrap_used, reason = "tests")]
pub mod web;
pub mod xml;

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use async_trait::async_trait;
use tokio::net::UdpSocket;

pub use self::backoff::{RetryAfter, RetryPolicy};
pub use self::http::{ExternalRequest, ExternalResponse, HttpRequest, HttpResponse, Idempotent, call, call_once, request_error};
pub use coffer_outbound::{AllowedNetworks, Stream as ConnectionStream};
pub use testing::TestConnector;
pub use token_cache::TokenCache;

use super::EngineError;
use coffer_types::Secret;

/// TLS trust settings for a server.
#[derive(Clone, Debug, Default)]
pub struct TlsTrust {
    /// Trusted certificate authorities as PEM; empty for the operating system's.
    pub authorities: String,
    /// Client certificate as PEM, and its private key.
    pub client_certificate: Option<(String, Secret<String>)>,
    /// Expected name in the server's certificate, if it differs from the host.
    pub name: String,
    /// Whether to accept any certificate. Operators can disable verification.
    pub insecure_skip_verify: bool,
    /// Allowed TLS versions.
    pub versions: TlsVersions,
}

/// Allowed TLS versions; older ones are insecure.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TlsVersions {
    /// TLS 1.2 and 1.3.
    #[default]
    All,
    /// TLS 1.2 only.
    Only12,
    /// TLS 1.3 only.
    Only13,
}

/// Error of a connection to an external server. The text is for operators and contains no secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ExternalError(pub String);

impl ExternalError {
    /// Creates an error with its text.
    pub fn new(text: impl fmt::Display) -> Self {
        Self(text.to_string())
    }
}

impl From<ExternalError> for EngineError {
    fn from(error: ExternalError) -> Self {
        Self::Unavailable(error.0)
    }
}

/// Reports whether a text can be a hostname, or a part of one.
pub fn is_of_hostname(text: &str) -> bool {
    text.chars().all(|c| c.is_ascii_alphanumeric() || ".-".contains(c)) && !text.starts_with('.')
}

/// Connects to servers that operators configured. The caller checks any other address first.
#[async_trait]
pub trait Connector: Send + Sync + 'static {
    /// Connects to `host`, with a timeout.
    ///
    /// # Errors
    /// If the server cannot be reached.
    async fn connect(&self, host: &str, port: u16) -> Result<Box<dyn ConnectionStream>, ExternalError>;
    /// Opens a UDP socket that sends to `host` and receives only from it.
    ///
    /// # Errors
    /// If `host` does not resolve.
    async fn connect_udp(&self, host: &str, port: u16) -> Result<UdpSocket, ExternalError> {
        Err(ExternalError::new(format!("{host}:{port}: there is no UDP here")))
    }
    /// Sends an HTTP request. An implementation may reuse connections, and use the proxy that the environment names for the URL.
    ///
    /// # Errors
    /// If the server or the proxy cannot be reached, or the connection breaks.
    async fn send_http(&self, request: HttpRequest, trust: &TlsTrust) -> Result<HttpResponse, ExternalError> {
        self::http::send_directly(self, None, request, trust).await
    }
    /// Starts TLS on a connection: immediately, or when the protocol requires it.
    ///
    /// # Errors
    /// If `host` has no trusted certificate, or does not support TLS.
    async fn secure(
        &self,
        stream: Box<dyn ConnectionStream>,
        host: &str,
        trust: &TlsTrust,
    ) -> Result<Box<dyn ConnectionStream>, ExternalError>;
    /// Returns the certificate, in DER, that a server presents for `host` to a client that offers only `protocol` (ALPN). The certificate
    /// is not verified.
    ///
    /// # Errors
    /// If the server does not support the protocol, or presents more than one certificate.
    async fn shown_certificate(&self, stream: Box<dyn ConnectionStream>, host: &str, protocol: &str) -> Result<Vec<u8>, ExternalError> {
        let (_, _) = (stream, protocol);
        Err(ExternalError::new(format!("TLS to {host}: there is none here")))
    }
    /// Resolves `host` to its addresses, with the operating system's resolver.
    ///
    /// # Errors
    /// If there are no addresses.
    async fn resolve(&self, host: &str) -> Result<Vec<IpAddr>, ExternalError> {
        Err(ExternalError::new(format!("{host}: there are no names here")))
    }
    /// Returns a connector that reaches only `networks`; `None` if this one opens no sockets.
    fn within(&self, _networks: AllowedNetworks) -> Option<Arc<dyn Connector>> {
        None
    }
    /// Returns the operating system's DNS servers.
    fn name_servers(&self) -> Vec<SocketAddr> {
        Vec::new()
    }
}
