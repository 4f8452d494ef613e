//! TLS client certificates: whether a listener requests or requires them, and those that a client presented.
//!
//! The handshake proves that the client has the private key. Not here: logins (`auth::cert`).

use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{CryptoProvider, verify_tls13_signature_with_raw_key};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, ServerConnection, SignatureScheme};
use rustls_pki_types::{CertificateDer, SubjectPublicKeyInfoDer, UnixTime};
use webpki::RawPublicKeyEntity;
use x509_parser::prelude::{FromDer, X509Certificate};

use coffer_sdk::certificate_path;
use coffer_types::Timestamp;

/// Maximum size in bytes of a client's certificates, because each connection stores them. Four authorities with large keys fit.
const CHAIN_BYTES_MAX: usize = 32 * 1024;

/// Client certificates on a listener.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ClientCerts {
    /// Not requested.
    Unasked,
    /// Requested. Clients can present any certificate, or none.
    #[default]
    Asked,
    /// Required. Must be issued by an authority in this PEM file.
    Required(PathBuf),
}

/// Verifies client certificates in the handshake.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    provider: Arc<CryptoProvider>,
    /// Empty: any certificate is accepted, or none.
    trusted: Vec<CertificateDer<'static>>,
    /// Subjects of the trusted certificates, by which clients choose a certificate.
    subjects: Vec<DistinguishedName>,
}

impl ClientVerifier {
    /// Accepts any certificate, or none.
    pub(super) fn optional(provider: Arc<CryptoProvider>) -> Self {
        Self { provider, trusted: Vec::new(), subjects: Vec::new() }
    }

    /// Requires a certificate that one of `trusted` has issued, or that is one of them.
    ///
    /// # Errors
    /// If a certificate cannot be parsed.
    pub(super) fn required(provider: Arc<CryptoProvider>, trusted: Vec<CertificateDer<'static>>) -> Result<Self, rustls::Error> {
        let subject = |der: &CertificateDer<'_>| match X509Certificate::from_der(der) {
            Ok((_, certificate)) => Ok(DistinguishedName::from(certificate.subject().as_raw().to_vec())),
            Err(_) => Err(CertificateError::BadEncoding.into()),
        };
        let subjects = trusted.iter().map(subject).collect::<Result<_, rustls::Error>>()?;
        Ok(Self { provider, trusted, subjects })
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        !self.trusted.is_empty()
    }
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }
    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        let length = own.len() + others.iter().map(|other| other.len()).sum::<usize>();
        if length > CHAIN_BYTES_MAX {
            return Err(CertificateError::ApplicationVerificationFailure.into());
        }
        if !self.trusted.is_empty() {
            let presented: Vec<Bytes> = [own].into_iter().chain(others).map(|der| Bytes::copy_from_slice(der)).collect();
            certificate_path::find(&self.trusted, &presented, Timestamp::from_secs(now.as_secs()), &|_| false)
                .map_err(|_| CertificateError::UnknownIssuer)?;
        }
        Ok(ClientCertVerified::assertion())
    }
    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let key = key_of(cert)?;
        let key = RawPublicKeyEntity::try_from(&key).map_err(|_| CertificateError::BadEncoding)?;
        // A signature scheme of TLS 1.2 does not specify the curve, so try each one.
        let meant = self.provider.signature_verification_algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
        match meant.flat_map(|(_, meant)| *meant).any(|one| key.verify_signature(*one, message, signed.signature()).is_ok()) {
            true => Ok(HandshakeSignatureValid::assertion()),
            false => Err(CertificateError::BadSignature.into()),
        }
    }
    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature_with_raw_key(message, &key_of(cert)?, signed, &self.provider.signature_verification_algorithms)
    }
    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

/// Returns the public key of a certificate. Also supports X.509 version 1, which `openssl x509 -req` writes without extensions and `webpki` does not
/// parse.
fn key_of<'c>(certificate: &'c CertificateDer<'_>) -> Result<SubjectPublicKeyInfoDer<'c>, rustls::Error> {
    let (_, read) = X509Certificate::from_der(certificate).map_err(|_| CertificateError::BadEncoding)?;
    Ok(SubjectPublicKeyInfoDer::from(read.tbs_certificate.subject_pki.raw))
}

/// Returns the certificates that the client presented.
pub(super) fn peer_certificates(connection: &ServerConnection) -> Arc<[Bytes]> {
    connection.peer_certificates().unwrap_or_default().iter().map(|der| Bytes::copy_from_slice(der)).collect()
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, CertifiedKey, CustomExtension, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair};
    use rustls::sign::{self, SingleCertAndKey};
    use rustls::{ClientConfig, RootCertStore};
    use rustls_pki_types::{PrivateKeyDer, ServerName};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio_rustls::TlsConnector;

    use super::super::{TlsFiles, TlsIdentity};
    use super::*;
    use coffer_sdk::x509_v1::as_x509_v1;

    /// Creates a self-signed certificate with an extension of this size.
    fn made(padding: usize) -> CertifiedKey<KeyPair> {
        let mut params = CertificateParams::new(vec!["node.test".to_owned()]).unwrap();
        params.custom_extensions = vec![CustomExtension::from_oid_content(&[1, 2, 3, 4], vec![0; padding])];
        let signing_key = KeyPair::generate().unwrap();
        CertifiedKey { cert: params.self_signed(&signing_key).unwrap(), signing_key }
    }

    #[tokio::test]
    async fn any_certificate_is_accepted_unless_one_is_required() {
        let folder = tempfile::tempdir().unwrap();
        let file = |name: &str, text: String| {
            std::fs::write(folder.path().join(name), text).unwrap();
            folder.path().join(name)
        };
        let (server, known, stranger, endless) = (made(0), made(0), made(0), made(CHAIN_BYTES_MAX));
        let old = CertificateDer::from(as_x509_v1(stranger.cert.der(), &stranger.signing_key));
        let (cert_file, key_file) = (file("cert", server.cert.pem()), file("key", server.signing_key.serialize_pem()));
        // May issue certificates for servers only.
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        let signing_key = KeyPair::generate().unwrap();
        let of_servers = params.self_signed(&signing_key).unwrap();
        let of_servers = (of_servers.pem(), Issuer::new(params, signing_key));
        let signing_key = KeyPair::generate().unwrap();
        let cert = CertificateParams::new(vec!["a".to_owned()]).unwrap().signed_by(&signing_key, &of_servers.1).unwrap();
        let issued = CertifiedKey { cert, signing_key };
        let authorities = file("authorities", [known.cert.pem(), of_servers.0].concat());
        let mut roots = RootCertStore::empty();
        roots.add(server.cert.der().clone()).unwrap();
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let by = |shows: &CertifiedKey<KeyPair>| Some((shows.cert.der().clone(), shows.signing_key.serialize_der()));
        for (client_certs, shows, expected) in [
            (ClientCerts::Asked, None, Some(0)),
            (ClientCerts::Asked, by(&stranger), Some(1)),
            (ClientCerts::Asked, Some((old, stranger.signing_key.serialize_der())), Some(1)),
            (ClientCerts::Asked, Some((stranger.cert.der().clone(), known.signing_key.serialize_der())), None),
            (ClientCerts::Asked, by(&endless), None),
            (ClientCerts::Unasked, by(&stranger), Some(0)),
            (ClientCerts::Required(authorities.clone()), by(&known), Some(1)),
            (ClientCerts::Required(authorities.clone()), by(&stranger), None),
            (ClientCerts::Required(authorities.clone()), by(&issued), None),
            (ClientCerts::Required(authorities), None, None),
        ] {
            let files = TlsFiles { cert_file: cert_file.clone(), key_file: key_file.clone(), client_certs, suites: Default::default() };
            let acceptor = TlsIdentity::load(files.clone()).unwrap().acceptor();
            for version in [&rustls::version::TLS13, &rustls::version::TLS12] {
                let said = format!("{:?} {:?} {version:?}", files.client_certs, shows.as_ref().map(|(der, _)| der.len()));
                let config = ClientConfig::builder_with_provider(provider.clone()).with_protocol_versions(&[version]).unwrap();
                let config = config.with_root_certificates(roots.clone());
                let config = match shows.clone() {
                    None => config.with_no_client_auth(),
                    Some((der, key)) => {
                        // Without checks on the client's side, as in other TLS libraries.
                        let key = provider.key_provider.load_private_key(PrivateKeyDer::try_from(key).unwrap()).unwrap();
                        config.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(sign::CertifiedKey::new(vec![der], key))))
                    }
                };
                let (near, far) = tokio::io::duplex(64 * 1024);
                let asking = tokio::spawn(async move {
                    // A refused certificate fails the handshake in TLS 1.2, and the first read in TLS 1.3.
                    let connecting = TlsConnector::from(Arc::new(config)).connect(ServerName::try_from("node.test").unwrap(), near);
                    let Ok(mut stream) = connecting.await else { return };
                    let _ = stream.write_all(b"a").await;
                    let _ = stream.read(&mut [0]).await;
                });
                let accepted = acceptor.accept(far).await.ok().map(|stream| peer_certificates(stream.get_ref().1));
                assert_eq!(accepted.as_ref().map(|shown| shown.len()), expected, "{said}");
                assert!(accepted.unwrap_or_default().iter().all(|der| der == shows.as_ref().unwrap().0.as_ref()), "{said}");
                asking.await.unwrap();
            }
        }
    }
}
