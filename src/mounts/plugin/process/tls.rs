//! Mutual TLS between a host and a plugin. Both certificates are self-signed and exchanged at the start, so they are pinned.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::service::TowerToHyperService;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, aws_lc_rs, verify_tls12_signature, verify_tls13_signature};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error, ServerConfig, SignatureScheme};
use rustls_pki_types::{CertificateDer, PrivatePkcs8KeyDer, ServerName, UnixTime};
use tokio::net::{UnixListener, UnixStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_rustls::{TlsAcceptor, TlsConnector};
use tonic::service::Routes;
use tonic::transport::{Channel, Endpoint};

const NAME: &str = "localhost";
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(10);
const CONNECTIONS_MAX: usize = 4;
const STREAMS_MAX: u32 = 128;

/// A key with its self-signed certificate.
pub type Identity = rcgen::CertifiedKey<rcgen::KeyPair>;

/// Generates the identity of one process.
///
/// # Errors
/// Without random numbers.
pub fn generate_identity() -> Result<Identity, rcgen::Error> {
    rcgen::generate_simple_self_signed([NAME.to_owned()])
}

/// Connects to one peer, and accepts only its connections.
#[derive(Clone)]
pub struct MutualTls {
    connector: TlsConnector,
    acceptor: TlsAcceptor,
}

impl MutualTls {
    /// Pins the certificate `peer`.
    ///
    /// # Errors
    /// If the key of `own` is unusable.
    pub fn new(own: &Identity, peer: CertificateDer<'static>) -> Result<Self, Error> {
        let provider = Arc::new(aws_lc_rs::default_provider());
        let pinned = Arc::new(Pinned { peer, algorithms: provider.signature_verification_algorithms });
        let (chain, key) = (vec![own.cert.der().clone()], PrivatePkcs8KeyDer::from(own.signing_key.serialize_der()));
        let client = ClientConfig::builder_with_provider(provider.clone()).with_safe_default_protocol_versions()?.dangerous();
        let mut client =
            client.with_custom_certificate_verifier(pinned.clone()).with_client_auth_cert(chain.clone(), key.clone_key().into())?;
        let server = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
        let mut server = server.with_client_cert_verifier(pinned).with_single_cert(chain, key.into())?;
        (client.alpn_protocols, server.alpn_protocols) = (vec![b"h2".to_vec()], vec![b"h2".to_vec()]);
        Ok(Self { connector: Arc::new(client).into(), acceptor: Arc::new(server).into() })
    }

    /// Returns a channel to `socket`, which connects at its first call.
    pub fn channel(&self, socket: PathBuf) -> Channel {
        let connector = self.connector.clone();
        Endpoint::from_static("http://localhost").connect_with_connector_lazy(tower::service_fn(move |_| {
            let (connector, socket) = (connector.clone(), socket.clone());
            async move {
                let name = ServerName::try_from(NAME).map_err(io::Error::other)?;
                connector.connect(name, UnixStream::connect(socket).await?).await.map(TokioIo::new)
            }
        }))
    }

    /// Serves `routes` until the future is dropped.
    pub async fn serve(self, listener: UnixListener, routes: Routes) {
        let (mut connections, routes) = (JoinSet::new(), routes.prepare());
        loop {
            if connections.len() >= CONNECTIONS_MAX {
                connections.join_next().await;
            }
            let Ok((stream, _)) = listener.accept().await else {
                // Out of descriptors.
                sleep(Duration::from_secs(1)).await;
                continue;
            };
            let (handshake, service) = (self.acceptor.accept(stream), TowerToHyperService::new(routes.clone()));
            connections.spawn(async move {
                let stream = TokioIo::new(timeout(ACCEPT_TIMEOUT, handshake).await.ok()?.ok()?);
                let mut http = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
                http.max_concurrent_streams(STREAMS_MAX).serve_connection(stream, service).await.ok()
            });
        }
    }
}

#[derive(Debug)]
struct Pinned {
    peer: CertificateDer<'static>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Pinned {
    fn check(&self, leaf: &CertificateDer<'_>) -> Result<(), Error> {
        if *leaf == self.peer { Ok(()) } else { Err(CertificateError::UnknownIssuer.into()) }
    }
}

type Verified = Result<HandshakeSignatureValid, Error>;

impl ServerCertVerifier for Pinned {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check(leaf).map(|()| ServerCertVerified::assertion())
    }
    fn verify_tls12_signature(&self, message: &[u8], leaf: &CertificateDer<'_>, signed: &DigitallySignedStruct) -> Verified {
        verify_tls12_signature(message, leaf, signed, &self.algorithms)
    }
    fn verify_tls13_signature(&self, message: &[u8], leaf: &CertificateDer<'_>, signed: &DigitallySignedStruct) -> Verified {
        verify_tls13_signature(message, leaf, signed, &self.algorithms)
    }
    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl ClientCertVerifier for Pinned {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }
    fn verify_client_cert(&self, leaf: &CertificateDer<'_>, _: &[CertificateDer<'_>], _: UnixTime) -> Result<ClientCertVerified, Error> {
        self.check(leaf).map(|()| ClientCertVerified::assertion())
    }
    fn verify_tls12_signature(&self, message: &[u8], leaf: &CertificateDer<'_>, signed: &DigitallySignedStruct) -> Verified {
        verify_tls12_signature(message, leaf, signed, &self.algorithms)
    }
    fn verify_tls13_signature(&self, message: &[u8], leaf: &CertificateDer<'_>, signed: &DigitallySignedStruct) -> Verified {
        verify_tls13_signature(message, leaf, signed, &self.algorithms)
    }
    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::version::Empty;
    use crate::wire::version::plugin_version_client::PluginVersionClient;

    #[tokio::test]
    async fn both_sides_reject_other_certificates() {
        let [host, plugin, other] = [(); 3].map(|()| generate_identity().unwrap());
        let tls = |own: &Identity, peer: &Identity| MutualTls::new(own, peer.cert.der().clone()).unwrap();
        let folder = tempfile::tempdir().unwrap();
        let socket = folder.path().join("socket");
        tokio::spawn(tls(&host, &plugin).serve(UnixListener::bind(&socket).unwrap(), Routes::default()));
        for (own, peer, is_served) in [(&plugin, &host, true), (&other, &host, false), (&plugin, &other, false)] {
            let status = PluginVersionClient::new(tls(own, peer).channel(socket.clone())).version(Empty {}).await.unwrap_err();
            assert_eq!(status.code() == tonic::Code::Unimplemented, is_served, "{status}");
        }
    }
}
