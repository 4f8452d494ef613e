//! TLS configurations of clients.

use std::fmt;
use std::sync::Arc;

use rustls::client::danger::ServerCertVerifier;
use rustls::{ClientConfig, SupportedProtocolVersion};
use rustls_pki_types::{CertificateDer, PrivateKeyDer};

use super::PROVIDER;
use super::any_certificate::AnyCertificate;
use super::trusted::TrustedServer;
use coffer_authority::RemovalNote;

/// Servers that a client trusts.
#[derive(Clone, Debug)]
pub enum TrustedServers {
    /// Servers with one of these certificates, or with one that such an authority has issued.
    Certificates(Vec<CertificateDer<'static>>),
    /// As `Certificates`, except for the servers of removed sites.
    Without(Vec<CertificateDer<'static>>, Vec<RemovalNote>),
    /// Any server.
    Any,
}

/// The certificate that a client presents, its chain, and its private key.
pub struct ClientIdentity {
    /// The client's certificate comes first.
    pub chain: Vec<CertificateDer<'static>>,
    /// The private key of the first certificate.
    pub key: PrivateKeyDer<'static>,
}

impl fmt::Debug for ClientIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ClientIdentity({} certificates)", self.chain.len())
    }
}

/// The configuration of a client.
///
/// # Errors
/// With a text for the operator, if a certificate or the key can't be used.
pub fn client_config(
    servers: TrustedServers,
    identity: Option<ClientIdentity>,
    versions: &[&'static SupportedProtocolVersion],
) -> Result<ClientConfig, String> {
    let verifier: Arc<dyn ServerCertVerifier> = match servers {
        TrustedServers::Certificates(certificates) => Arc::new(TrustedServer::new(certificates, Vec::new())?),
        TrustedServers::Without(certificates, removals) => Arc::new(TrustedServer::new(certificates, removals)?),
        TrustedServers::Any => Arc::new(AnyCertificate),
    };
    let builder = ClientConfig::builder_with_provider(PROVIDER.clone()).with_protocol_versions(versions);
    let builder = builder.map_err(|error| error.to_string())?.dangerous().with_custom_certificate_verifier(verifier);
    match identity {
        None => Ok(builder.with_no_client_auth()),
        Some(ClientIdentity { chain, key }) => {
            builder.with_client_auth_cert(chain, key).map_err(|error| format!("invalid client certificate or key: {error}"))
        }
    }
}
