//! Verifies client certificates: those of this cluster's authority, and those of the other members of its replication set.
//!
//! The authority of another cluster is never trusted, because it also issues certificates of nodes. A member's certificate is pinned by its
//! fingerprint, and is never accepted as that of a node.

use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use rustls_pki_types::{CertificateDer, UnixTime};

use super::Services;
use coffer_crypto::cert::{PeerCertificate, PeerId, describe};

/// Reports whether a certificate of another authority is pinned.
pub(super) type Pins = Arc<dyn Fn(&PeerCertificate) -> bool + Send + Sync>;

pub(super) struct MemberVerifier {
    /// Verifies against this cluster's authority.
    pub own: Arc<dyn ClientCertVerifier>,
    pub pins: Pins,
}

impl MemberVerifier {
    fn is_member(&self, certificate: &PeerCertificate) -> bool {
        !matches!(certificate.peer, PeerId::Node(_)) && (self.pins)(certificate)
    }
}

impl Services {
    pub(super) fn pins(&self) -> Pins {
        let services = self.clone();
        Arc::new(move |PeerCertificate { peer, fingerprint, .. }| match peer {
            PeerId::Secondary(id) if services.performance.secondaries.knows_certificate(id, fingerprint) => true,
            PeerId::DrSecondary(id) if services.dr.secondaries.knows_certificate(id, fingerprint) => true,
            _ => services.voter.knows_certificate(fingerprint),
        })
    }
}

impl std::fmt::Debug for MemberVerifier {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("MemberVerifier")
    }
}

impl ClientCertVerifier for MemberVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.own.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.own.verify_client_cert(leaf, chain, now).or_else(|error| match describe(leaf) {
            Ok(certificate) if now.as_secs() < certificate.not_after.secs() && self.is_member(&certificate) => {
                Ok(ClientCertVerified::assertion())
            }
            _ => Err(error),
        })
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.own.verify_tls12_signature(message, leaf, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.own.verify_tls13_signature(message, leaf, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.own.supported_verify_schemes()
    }
}
