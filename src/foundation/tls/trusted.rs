//! Certificate verification: a peer is trusted if a configured authority has issued its certificate, or if that certificate itself is
//! configured.
//!
//! `openssl req -x509` creates certificates that are an authority's and a server's at once, and their owners configure them as the
//! authority. `webpki` rejects authorities as peers, so they are checked here.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, RootCertStore, SignatureScheme};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use x509_parser::prelude::{ExtendedKeyUsage, FromDer, X509Certificate};

use super::PROVIDER;
use coffer_authority::RemovalNote;

/// Verifies servers.
#[derive(Debug)]
pub(super) struct TrustedServer {
    authorities: Arc<WebPkiServerVerifier>,
    configured: Vec<CertificateDer<'static>>,
    removals: Vec<RemovalNote>,
}

/// Verifies clients, each of which must present a certificate.
#[derive(Debug)]
pub(super) struct TrustedClient {
    authorities: Arc<dyn ClientCertVerifier>,
    configured: Vec<CertificateDer<'static>>,
}

impl TrustedServer {
    /// # Errors
    /// If `configured` contains no usable certificate.
    pub(super) fn new(mut configured: Vec<CertificateDer<'static>>, removals: Vec<RemovalNote>) -> Result<Self, String> {
        configured.retain(|certificate| !removals.iter().any(|note| note.voids(certificate)));
        let authorities = WebPkiServerVerifier::builder_with_provider(roots(&configured)?, PROVIDER.clone()).build();
        Ok(Self { authorities: authorities.map_err(|error| error.to_string())?, configured, removals })
    }
}

impl TrustedClient {
    /// # Errors
    /// If `configured` contains no usable certificate.
    pub(super) fn new(configured: Vec<CertificateDer<'static>>) -> Result<Self, String> {
        let authorities = WebPkiClientVerifier::builder_with_provider(roots(&configured)?, PROVIDER.clone()).build();
        Ok(Self { authorities: authorities.map_err(|error| error.to_string())?, configured })
    }
}

impl ServerCertVerifier for TrustedServer {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if let Some(note) = self.removals.iter().find(|note| others.iter().chain([own]).any(|certificate| note.voids(certificate))) {
            return Err(rustls::Error::General(format!("the certificate is of the site {:?}, which was removed as stolen", note.site())));
        }
        match configured_authority(&self.configured, own) {
            Some(certificate) => {
                check_alone(&certificate, now, |usage| usage.server_auth)?;
                verify_server_name(&ParsedCertificate::try_from(own)?, name)?;
                Ok(ServerCertVerified::assertion())
            }
            None => self.authorities.verify_server_cert(own, others, name, ocsp, now),
        }
    }
    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.authorities.verify_tls12_signature(message, certificate, signed)
    }
    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.authorities.verify_tls13_signature(message, certificate, signed)
    }
    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.authorities.supported_verify_schemes()
    }
}

impl ClientCertVerifier for TrustedClient {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.authorities.root_hint_subjects()
    }
    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        match configured_authority(&self.configured, own) {
            Some(certificate) => {
                check_alone(&certificate, now, |usage| usage.client_auth)?;
                Ok(ClientCertVerified::assertion())
            }
            None => self.authorities.verify_client_cert(own, others, now),
        }
    }
    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.authorities.verify_tls12_signature(message, certificate, signed)
    }
    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.authorities.verify_tls13_signature(message, certificate, signed)
    }
    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.authorities.supported_verify_schemes()
    }
}

fn roots(configured: &[CertificateDer<'static>]) -> Result<Arc<RootCertStore>, String> {
    let mut roots = RootCertStore::empty();
    let (added, _) = roots.add_parsable_certificates(configured.iter().cloned());
    if added == 0 { Err("found no valid CA certificate".to_owned()) } else { Ok(Arc::new(roots)) }
}

/// The certificate of the peer, if it is an authority's and one of the configured ones.
fn configured_authority<'c>(configured: &[CertificateDer<'_>], own: &'c CertificateDer<'_>) -> Option<X509Certificate<'c>> {
    let (_, certificate) = X509Certificate::from_der(own).ok()?;
    (certificate.is_ca() && configured.iter().any(|configured| configured == own)).then_some(certificate)
}

/// Checks the validity period and the extended key usage, which `webpki` checks for all other certificates.
fn check_alone(
    certificate: &X509Certificate<'_>,
    now: UnixTime,
    is_allowed: fn(&ExtendedKeyUsage<'_>) -> bool,
) -> Result<(), CertificateError> {
    let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    if now < certificate.validity().not_before.timestamp() {
        return Err(CertificateError::NotValidYet);
    }
    if now > certificate.validity().not_after.timestamp() {
        return Err(CertificateError::Expired);
    }
    let usage = certificate.extended_key_usage().map_err(|_| CertificateError::BadEncoding)?;
    match usage.is_none_or(|usage| usage.value.any || is_allowed(usage.value)) {
        true => Ok(()),
        false => Err(CertificateError::InvalidPurpose),
    }
}
