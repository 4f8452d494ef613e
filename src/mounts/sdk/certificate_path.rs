//! Certification path from a client's certificate to a trusted one (RFC 5280, 6.1).
//!
//! `webpki` builds the path and checks signatures, validity, names and the client's purpose. It ignores `keyUsage`, and everything but the name
//! constraints of the trusted authority, so `check_authorities` and `may_certify` add these checks.
//!
//! Two cases need no path: the client's own certificate can be trusted, and a trusted authority can have signed a certificate of X.509 version 1,
//! which `webpki` does not parse.

use std::iter::once;
use std::sync::LazyLock;
use std::time::Duration;

use bytes::Bytes;
use rustls_pki_types::{CertificateDer, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer, TrustAnchor, UnixTime};
use webpki::{
    EndEntityCert, ExtendedKeyUsageValidator, KeyPurposeIdIter, KeyUsage, RawPublicKeyEntity, RequiredEkuNotFoundContext, VerifiedPath,
    anchor_from_trusted_cert,
};
use x509_parser::prelude::{ASN1Time, FromDer, ParsedExtension, X509Certificate, X509Version};

use coffer_types::Timestamp;

static ALGORITHMS: LazyLock<&[&dyn SignatureVerificationAlgorithm]> =
    LazyLock::new(|| rustls::crypto::aws_lc_rs::default_provider().signature_verification_algorithms.all);

/// DER certificates: the client's, then the issuer of each, up to the trusted one.
pub type Chain = Vec<Vec<u8>>;

/// Error if no chain is accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ChainError {
    /// The certificate has no path to a trusted authority, is not valid now, or is not meant for clients. The text is for the log.
    Unknown(String),
    /// The certificate is revoked, or an authority on each path is.
    Revoked,
}

/// Returns the first chain from the client's certificate, which comes first in `presented`, to a trusted one. Chains with a revoked certificate are
/// skipped.
///
/// # Errors
/// If no chain is accepted.
pub fn find(
    trusted: &[CertificateDer<'_>],
    presented: &[Bytes],
    now: Timestamp,
    is_revoked: &dyn Fn(&[u8]) -> bool,
) -> Result<Chain, ChainError> {
    let unknown = |why: &str| ChainError::Unknown(why.to_owned());
    let (own, others) = presented.split_first().ok_or_else(|| unknown("the client presented no certificate"))?;
    if trusted.iter().any(|trusted| trusted.as_ref() == own.as_ref()) {
        let (_, read) = X509Certificate::from_der(own).map_err(|_| unknown("the certificate cannot be parsed"))?;
        return match (is_valid_at(&read, now), is_for_clients(&read), is_revoked(own)) {
            (false, ..) => Err(unknown("the certificate has expired or is not valid yet")),
            (_, false, _) => Err(unknown("the certificate is not for clients")),
            (.., true) => Err(ChainError::Revoked),
            _ => Ok(vec![own.to_vec()]),
        };
    }
    let authorities: Vec<&CertificateDer<'_>> = trusted.iter().filter(|der| may_certify(der, now)).collect();
    let anchors: Vec<(TrustAnchor<'_>, &CertificateDer<'_>)> =
        authorities.iter().filter_map(|der| Some((anchor_from_trusted_cert(der).ok()?, *der))).collect();
    if anchors.is_empty() {
        return Err(unknown(
            "no trusted certificate is that of the client, or of an authority that may issue certificates for clients now",
        ));
    }
    let (anchors, authorities): (Vec<TrustAnchor<'_>>, Vec<&CertificateDer<'_>>) = anchors.into_iter().unzip();
    if let Ok((_, read)) = X509Certificate::from_der(own)
        && read.version() == X509Version::V1
    {
        let signer = authorities
            .iter()
            .find(|authority| has_signed(authority, &read))
            .ok_or_else(|| unknown("no trusted authority has signed the certificate"))?;
        return match (is_valid_at(&read, now), is_revoked(own) || is_revoked(signer)) {
            (false, _) => Err(unknown("the certificate has expired or is not valid yet")),
            (_, true) => Err(ChainError::Revoked),
            _ => Ok(vec![own.to_vec(), signer.to_vec()]),
        };
    }
    let own = CertificateDer::from(own.as_ref());
    let others: Vec<CertificateDer<'_>> = others.iter().map(|der| CertificateDer::from(der.as_ref())).collect();
    let whole = |path: &VerifiedPath<'_>| -> Chain {
        let between = path.intermediate_certificates().map(|certificate| certificate.der().to_vec());
        let last = anchors.iter().position(|anchor| anchor == path.anchor()).map(|at| authorities[at].to_vec());
        once(own.to_vec()).chain(between).chain(last).collect()
    };
    let check_path = |path: &VerifiedPath<'_>| {
        let chain = whole(path);
        check_authorities(&chain[1..])?;
        if chain.iter().any(|der| is_revoked(der)) { Err(webpki::Error::CertRevoked) } else { Ok(()) }
    };
    let distrust = |error| match error {
        webpki::Error::CertRevoked => ChainError::Revoked,
        other => ChainError::Unknown(other.to_string()),
    };
    let time = UnixTime::since_unix_epoch(Duration::from_secs(now.secs()));
    let client = EndEntityCert::try_from(&own).map_err(distrust)?;
    let found = client.verify_for_usage(&ALGORITHMS, &anchors, &others, time, ForClients, None, Some(&check_path));
    found.map(|path| whole(&path)).map_err(distrust)
}

/// Checks what `webpki` does not: that each authority may sign certificates, and that no path is longer than its authorities permit (RFC 5280,
/// 6.1.4, l to n). The issuer of the client's certificate comes first.
fn check_authorities(authorities: &[Vec<u8>]) -> Result<(), webpki::Error> {
    let mut authorities_below = 0;
    for der in authorities {
        let (_, authority) = X509Certificate::from_der(der).map_err(|_| webpki::Error::BadDer)?;
        if !signs_certificates(&authority) {
            return Err(webpki::Error::EndEntityUsedAsCa);
        }
        let constraints = authority.basic_constraints().map_err(|_| webpki::Error::BadDer)?;
        if constraints.and_then(|constraints| constraints.value.path_len_constraint).is_some_and(|limit| authorities_below > limit) {
            return Err(webpki::Error::PathLenConstraintViolated);
        }
        // A self-issued certificate, as authorities publish when they change their key, is not part of the length.
        authorities_below += u32::from(authority.subject().as_raw() != authority.issuer().as_raw());
    }
    Ok(())
}

/// Reports whether `authority` signed a certificate of version 1. An authority with name constraints is refused: only `webpki` checks these.
fn has_signed(authority: &CertificateDer<'_>, certificate: &X509Certificate<'_>) -> bool {
    let Ok((_, authority)) = X509Certificate::from_der(authority) else { return false };
    let key = SubjectPublicKeyInfoDer::from(authority.public_key().raw);
    let (signed, signature) = (certificate.tbs_certificate.as_ref(), certificate.signature_value.as_ref());
    authority.subject().as_raw() == certificate.issuer().as_raw()
        && authority.name_constraints().is_ok_and(|constraints| constraints.is_none())
        && certificate.extensions().is_empty()
        && RawPublicKeyEntity::try_from(&key)
            .is_ok_and(|key| ALGORITHMS.iter().any(|algorithm| key.verify_signature(*algorithm, signed, signature).is_ok()))
}

/// Accepts certificates for TLS clients: `id-kp-clientAuth`, `anyExtendedKeyUsage`, or no extended key usage at all.
struct ForClients;

impl ExtendedKeyUsageValidator for ForClients {
    fn validate(&self, purposes: KeyPurposeIdIter<'_, '_>) -> Result<(), webpki::Error> {
        let present = purposes.map(|purpose| Ok(purpose?.to_decoded_oid())).collect::<Result<Vec<_>, webpki::Error>>()?;
        let fits = |oid: &Vec<usize>| [KeyUsage::CLIENT_AUTH_REPR, &[2, 5, 29, 37, 0]].contains(&oid.as_slice());
        if present.is_empty() || present.iter().any(fits) {
            return Ok(());
        }
        let required = KeyUsage::client_auth();
        Err(webpki::Error::RequiredEkuNotFoundContext(RequiredEkuNotFoundContext { required, present }))
    }
}

/// Reports whether a certificate is for TLS clients, as `ForClients` does.
pub fn is_for_clients(certificate: &X509Certificate<'_>) -> bool {
    let usage = certificate.extended_key_usage();
    usage.is_ok_and(|usage| usage.is_none_or(|usage| usage.value.client_auth || usage.value.any))
}

/// Reports whether a certificate is within its validity period.
pub fn is_valid_at(certificate: &X509Certificate<'_>, now: Timestamp) -> bool {
    i64::try_from(now.secs())
        .ok()
        .and_then(|secs| ASN1Time::from_timestamp(secs).ok())
        .is_some_and(|now| certificate.validity().is_valid_at(now))
}

/// Reports whether a trusted certificate belongs to an authority that may issue certificates for clients now.
fn may_certify(der: &CertificateDer<'_>, now: Timestamp) -> bool {
    X509Certificate::from_der(der).is_ok_and(|(_, authority)| {
        authority.is_ca()
            && signs_certificates(&authority)
            && is_for_clients(&authority)
            && !has_unknown_critical_extension(&authority)
            && is_valid_at(&authority, now)
    })
}

fn signs_certificates(authority: &X509Certificate<'_>) -> bool {
    authority.key_usage().is_ok_and(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign()))
}

/// Reports whether an authority demands something that is not checked here (RFC 5280, 6.1.4, o). Policies are: without a policy that this side
/// requires, they restrict nothing.
fn has_unknown_critical_extension(authority: &X509Certificate<'_>) -> bool {
    authority.extensions().iter().any(|extension| {
        extension.critical
            && !matches!(
                extension.parsed_extension(),
                ParsedExtension::BasicConstraints(_)
                    | ParsedExtension::KeyUsage(_)
                    | ParsedExtension::ExtendedKeyUsage(_)
                    | ParsedExtension::NameConstraints(_)
                    | ParsedExtension::SubjectAlternativeName(_)
                    | ParsedExtension::CRLDistributionPoints(_)
                    | ParsedExtension::CertificatePolicies(_)
            )
    })
}
