//! Mutual TLS 1.3 between peers: creates configurations from [`PeerCredentials`], and reads the peer's verified certificate.
//!
//! Both sides present a certificate of the cluster's own authority, and trust no other authority (but see `member_verifier`). Sessions are never resumed, so every
//! connection verifies the certificate. Not here: which class may reach which services (`listener`), issuing certificates (`crypto::cert`).

use std::sync::Arc;

use rustls::client::Resumption;
use rustls::client::danger::ServerCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use rustls_pki_types::{PrivateKeyDer, ServerName};

use super::member_verifier::{MemberVerifier, Pins};
use coffer_crypto::cert::{CLUSTER_DNS, CertError, PeerCertificate, PeerCredentials, describe};
use coffer_tls::PROVIDER;
use coffer_types::pem::{self, PemError};

/// The only protocol on the cluster port.
const ALPN: &[u8] = b"h2";

/// An error of an identity that cannot be used for TLS.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// Invalid PEM.
    #[error("malformed node identity: {0}")]
    Pem(#[from] PemError),
    /// Invalid certificate.
    #[error(transparent)]
    Cert(#[from] CertError),
    /// Certificate and key do not match.
    #[error("invalid node identity: {0}")]
    Rustls(#[from] rustls::Error),
    /// The authority's certificate cannot be a trust anchor.
    #[error("invalid certificate authority of the node identity: {0}")]
    Verifier(#[from] rustls::server::VerifierBuilderError),
}

/// The configuration of the listener.
///
/// # Errors
/// If the identity is invalid.
pub(super) fn server_config(identity: &PeerCredentials, pins: Pins) -> Result<Arc<ServerConfig>, TlsError> {
    let own = WebPkiClientVerifier::builder_with_provider(Arc::new(roots(identity)?), PROVIDER.clone()).build()?;
    let mut config = ServerConfig::builder_with_provider(PROVIDER.clone())
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .with_client_cert_verifier(Arc::new(MemberVerifier { own, pins }))
        .with_single_cert(vec![identity.certificate()?], key(identity)?)?;
    config.alpn_protocols = vec![ALPN.to_vec()];
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}

/// The configuration of a client.
///
/// # Errors
/// If the identity is invalid.
pub fn client_config(identity: &PeerCredentials) -> Result<Arc<ClientConfig>, TlsError> {
    let mut config = ClientConfig::builder_with_provider(PROVIDER.clone())
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .with_root_certificates(roots(identity)?)
        .with_client_auth_cert(vec![identity.certificate()?], key(identity)?)?;
    config.alpn_protocols = vec![ALPN.to_vec()];
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config))
}

/// The configuration of a client without a certificate. `verifier` decides which servers to accept.
///
/// # Errors
/// If this build has no TLS 1.3.
pub(super) fn anonymous_client_config(verifier: Arc<dyn ServerCertVerifier>) -> Result<Arc<ClientConfig>, TlsError> {
    let mut config = ClientConfig::builder_with_provider(PROVIDER.clone())
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_no_client_auth();
    config.alpn_protocols = vec![ALPN.to_vec()];
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config))
}

/// The name in every node's certificate, independent of its address.
pub fn server_name() -> ServerName<'static> {
    ServerName::try_from(CLUSTER_DNS).expect("the constant is a DNS name")
}

/// Identifies the peer after the handshake. `None` if its certificate names no peer, or the protocol is not HTTP/2.
pub fn peer_of(connection: &rustls::CommonState) -> Option<PeerCertificate> {
    if connection.alpn_protocol() != Some(ALPN) {
        return None;
    }
    let leaf = connection.peer_certificates()?.first()?;
    describe(leaf).ok()
}

fn roots(identity: &PeerCredentials) -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    for authority in pem::certificates(identity.ca_pem.as_bytes())? {
        roots.add(authority)?;
    }
    Ok(roots)
}

fn key(identity: &PeerCredentials) -> Result<PrivateKeyDer<'static>, TlsError> {
    Ok(pem::private_key(identity.key_pem.expose().as_bytes())?)
}
