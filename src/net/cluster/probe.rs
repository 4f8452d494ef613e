//! Checks the cluster port of another cluster's node before there is a certificate for it: TCP, TLS, protocol, and the server's
//! certificate.
//!
//! Only the handshake is sent, so the unverified authority does no harm. The server closes the connection, because the client has no
//! certificate.

use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::tls;
use coffer_core::set::PortCheckError;
use coffer_crypto::cert::PeerId;
use coffer_tls::AnyCertificate;
use coffer_types::host_and_port;

/// Time limit for TCP, and again for TLS.
const STEP_MAX: Duration = Duration::from_secs(3);

/// Checks whether a node listens at `addr`.
///
/// # Errors
/// `Unreachable` if there is no TCP connection, `NoNode` if the server's handshake is not that of a node.
pub async fn probe(addr: &str) -> Result<(), PortCheckError> {
    let dialled = tokio::time::timeout(STEP_MAX, TcpStream::connect(host_and_port(addr))).await;
    let tcp = dialled.map_err(|_| "no response in time".to_owned()).and_then(|tcp| tcp.map_err(|error| error.to_string()));
    let tcp = tcp.map_err(PortCheckError::Unreachable)?;
    let strange = |why: String| PortCheckError::NoNode(format!("{why}: proxies and load balancers in between must forward TCP unchanged"));
    let config = tls::anonymous_client_config(Arc::new(AnyCertificate)).map_err(|error| strange(error.to_string()))?;
    let greeted = tokio::time::timeout(STEP_MAX, TlsConnector::from(config).connect(tls::server_name(), tcp)).await;
    let greeted =
        greeted.map_err(|_| "the TLS handshake timed out".to_owned()).and_then(|stream| stream.map_err(|error| error.to_string()));
    let stream = greeted.map_err(strange)?;
    match tls::peer_of(stream.get_ref().1).map(|described| described.peer) {
        Some(PeerId::Node(_)) => Ok(()),
        _ => Err(strange("the server did not present the certificate of a node".to_owned())),
    }
}
