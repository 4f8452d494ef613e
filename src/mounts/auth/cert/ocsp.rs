//! OCSP client (RFC 6960): requests the revocation status of a certificate. Responses are cached until they expire.
//!
//! Only servers that the role names are called, or those in a certificate whose issuer the role trusts.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use http::{HeaderValue, Method, header};
use quick_cache::sync::Cache;
use x509_cert::Certificate;
use x509_cert::der::asn1::{AnyRef, OctetString};
use x509_cert::der::oid::db::rfc5912::ID_SHA_1;
use x509_cert::der::{self, Decode, Encode, Reader, SliceReader};
use x509_cert::spki::AlgorithmIdentifierOwned;
use x509_ocsp::{BasicOcspResponse, CertId, CertStatus, OcspRequest, OcspResponse, OcspResponseStatus, Request, TbsRequest, Version};
use x509_parser::asn1_rs::BitString;
use x509_parser::prelude::{FromDer, GeneralName, ParsedExtension, X509Certificate};
use x509_parser::verify::verify_signature;
use x509_parser::x509::AlgorithmIdentifier;

use super::Cert;
use super::config::Config;
use super::login::LoginRejection;
use super::role::{Role, certificates};
use coffer_crypto::hash::Hash;
use coffer_sdk::certificate_path::is_valid_at;
use coffer_sdk::external::rest::RestError;
use coffer_sdk::external::{ExternalRequest, RetryPolicy, TlsTrust, call_once as send};
use coffer_sdk::{EngineError, Storage};
use coffer_types::Timestamp;

/// Maximum number of servers that a login calls, because the client waits.
pub(super) const SERVERS_MAX: usize = 4;
const PATIENCE: Duration = Duration::from_secs(5);
/// Accepted difference between clocks in seconds.
const AHEAD_MAX: u64 = 300;
/// OID of OCSP servers in the extension authorityInfoAccess.
const OCSP_SERVER: &str = "1.3.6.1.5.5.7.48.1";

/// Cached responses by request.
pub(super) struct OcspCache {
    kept: Cache<Vec<u8>, OcspStatus>,
    size: AtomicUsize,
}

impl Default for OcspCache {
    fn default() -> Self {
        Self { kept: Cache::new(0), size: AtomicUsize::new(0) }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct OcspStatus {
    is_revoked: bool,
    /// `thisUpdate`, in seconds since 1970.
    since: u64,
    /// Expiration, in seconds since 1970.
    until: u64,
}

impl OcspStatus {
    /// Roles with different limits share the cache, so the age is checked at each use. A revocation never gets too old.
    fn is_recent(&self, role: &Role, now: Timestamp) -> bool {
        self.is_revoked || role.ocsp.max_age == 0 || now.secs().saturating_sub(self.since) <= role.ocsp.max_age
    }
}

/// Reason why a certificate has no status.
#[derive(Debug, thiserror::Error)]
enum StatusError {
    /// No server has reported one. A role may fail open.
    #[error("{0}")]
    Unavailable(String),
    /// A response can't be verified. No role fails open: it would ignore all revocations of a responder with the wrong key.
    #[error("{0}")]
    Unverified(&'static str),
}

impl StatusError {
    fn unavailable(reason: impl ToString) -> Self {
        Self::Unavailable(reason.to_string())
    }
}

/// Checks the revocation status if the role requires OCSP.
pub(super) async fn check(
    engine: &Cert,
    storage: &mut Storage<'_>,
    role: &Role,
    chain: &[Vec<u8>],
    now: Timestamp,
) -> Result<Result<(), LoginRejection>, EngineError> {
    if !role.ocsp.is_enabled {
        return Ok(Ok(()));
    }
    let size = Config::load(storage)?.ocsp_cache_size;
    if engine.answers.size.swap(size, Ordering::Relaxed) != size {
        engine.answers.kept.set_capacity(size as u64);
    }
    Ok(match status(engine, role, chain, now).await {
        Ok(false) => Ok(()),
        Ok(true) => Err(LoginRejection::unmet(chain, "the certificate is revoked (OCSP)")),
        Err(StatusError::Unavailable(_)) if role.ocsp.fails_open => Ok(()),
        Err(why) => Err(LoginRejection::unmet(chain, format!("no OCSP server confirmed the certificate: {why}"))),
    })
}

/// Reports whether the first certificate of `chain` is revoked.
async fn status(engine: &Cert, role: &Role, chain: &[Vec<u8>], now: Timestamp) -> Result<bool, StatusError> {
    let issuer = issuer(role, chain).ok_or_else(|| StatusError::unavailable("the role does not contain the certificate of the issuer"))?;
    let question = question(&chain[0], &issuer).map_err(StatusError::unavailable)?;
    let key = question.to_der().map_err(StatusError::unavailable)?;
    if let Some(kept) = engine.answers.kept.get(&key).filter(|kept| kept.until > now.secs() && kept.is_recent(role, now)) {
        return Ok(kept.is_revoked);
    }
    let servers = if role.ocsp.servers.is_empty() { servers_of(&chain[0]) } else { role.ocsp.servers.clone() };
    let (mut failure, mut latest): (Option<StatusError>, Option<OcspStatus>) = (None, None);
    for url in servers.iter().take(SERVERS_MAX) {
        match ask_one(engine, role, url, &question, &issuer, now).await {
            Err(error @ StatusError::Unverified(_)) => return Err(error),
            // A later server may report a revocation, which also stops a role that fails open.
            Err(error) => failure = Some(error),
            Ok(reply) => {
                latest = Some(reply);
                if reply.is_revoked || !role.ocsp.asks_all {
                    break;
                }
            }
        }
    }
    let is_complete = failure.is_none() || !role.ocsp.asks_all;
    let Some(reply) = latest.filter(|reply| reply.is_revoked || is_complete) else {
        return Err(failure.unwrap_or_else(|| StatusError::unavailable("the certificate names none")));
    };
    engine.answers.kept.insert(key, reply);
    Ok(reply.is_revoked)
}

/// Returns the issuer of the first certificate of `chain`. A role that names a client's certificate can contain the issuer as well.
fn issuer(role: &Role, chain: &[Vec<u8>]) -> Option<Vec<u8>> {
    let (_, own) = X509Certificate::from_der(&chain[0]).ok()?;
    let has_issued = |der: &[u8]| {
        X509Certificate::from_der(der)
            .is_ok_and(|(_, by)| by.subject() == own.issuer() && own.verify_signature(Some(by.public_key())).is_ok())
    };
    let others = certificates(&role.certificate).unwrap_or_default();
    chain.get(1).cloned().or_else(|| others.into_iter().find(|der| has_issued(der)).map(|der| der.to_vec()))
}

/// Returns the OCSP servers in a certificate.
fn servers_of(certificate: &[u8]) -> Vec<String> {
    let Ok((_, read)) = X509Certificate::from_der(certificate) else { return Vec::new() };
    let mut urls = Vec::new();
    for extension in read.extensions() {
        let ParsedExtension::AuthorityInfoAccess(access) = extension.parsed_extension() else { continue };
        for described in &access.accessdescs {
            if let GeneralName::URI(url) = &described.access_location
                && described.access_method.to_id_string() == OCSP_SERVER
            {
                urls.push((*url).to_owned());
            }
        }
    }
    urls
}

fn question(certificate: &[u8], issuer: &[u8]) -> der::Result<CertId> {
    let (certificate, issuer) = (Certificate::from_der(certificate)?.tbs_certificate, Certificate::from_der(issuer)?.tbs_certificate);
    // All servers support SHA-1, which only identifies the issuer here.
    let hash = |bytes: &[u8]| OctetString::new(Hash::Sha1.digest(bytes));
    Ok(CertId {
        hash_algorithm: AlgorithmIdentifierOwned { oid: ID_SHA_1, parameters: Some(AnyRef::NULL.into()) },
        issuer_name_hash: hash(&issuer.subject.to_der()?)?,
        issuer_key_hash: hash(issuer.subject_public_key_info.subject_public_key.raw_bytes())?,
        serial_number: certificate.serial_number,
    })
}

async fn ask_one(
    engine: &Cert,
    role: &Role,
    url: &str,
    question: &CertId,
    issuer: &[u8],
    now: Timestamp,
) -> Result<OcspStatus, StatusError> {
    let request = Request { req_cert: question.clone(), single_request_extensions: None };
    let tbs_request = TbsRequest { version: Version::V1, requestor_name: None, request_list: vec![request], request_extensions: None };
    let body = OcspRequest { tbs_request, optional_signature: None }.to_der().map_err(StatusError::unavailable)?;
    let requested = ExternalRequest {
        method: Method::POST,
        url: url.to_owned(),
        headers: vec![(header::CONTENT_TYPE, HeaderValue::from_static("application/ocsp-request"))],
        body: body.into(),
        patience: PATIENCE,
        ..ExternalRequest::default()
    };
    let trust = TlsTrust { authorities: role.ocsp.authorities.clone(), ..TlsTrust::default() };
    let attempt = || async {
        let reply = send(engine.connector.as_ref(), requested.clone(), &trust).await?;
        if reply.status < 500 { Ok(reply) } else { Err(RestError::of(url, &reply)) }
    };
    let reply = RetryPolicy::new(role.ocsp.max_retries).retry(|_| true, attempt).await.map_err(StatusError::unavailable)?;
    let status = read(&reply.body, question, issuer, now)?;
    if !status.is_recent(role, now) {
        return Err(StatusError::unavailable("the response is older than ocsp_this_update_max_age"));
    }
    Ok(status)
}

/// Verifies a response, which the issuer or a delegated responder must have signed, and returns the status.
fn read(body: &[u8], question: &CertId, issuer: &[u8], now: Timestamp) -> Result<OcspStatus, StatusError> {
    let response = OcspResponse::from_der(body).map_err(|_| StatusError::unavailable("the response is not OCSP"))?;
    let bytes = response.response_bytes.filter(|_| response.response_status == OcspResponseStatus::Successful);
    let bytes = bytes.ok_or_else(|| StatusError::unavailable("the server does not know the issuer"))?;
    let basic = bytes.response.as_bytes();
    let reply = BasicOcspResponse::from_der(basic).map_err(|_| StatusError::unavailable("the response cannot be parsed"))?;
    let signed = first_part(basic).map_err(|_| StatusError::unavailable("the response cannot be parsed"))?;
    let (_, issuer) =
        X509Certificate::from_der(issuer).map_err(|_| StatusError::unavailable("the issuer's certificate cannot be parsed"))?;
    let appointed: Vec<Vec<u8>> = reply.certs.iter().flatten().filter_map(|certificate| certificate.to_der().ok()).collect();
    let appointed = appointed.iter().filter_map(|der| X509Certificate::from_der(der).ok()).map(|(_, read)| read);
    let mut signers = std::iter::once(issuer.clone()).chain(appointed.filter(|other| is_appointed(other, &issuer, now)));
    if !signers.any(|by| has_signed(&by, &reply.signature_algorithm, signed, reply.signature.raw_bytes())) {
        return Err(StatusError::Unverified("the response is not signed by the issuer"));
    }
    let result = reply.tbs_response_data.responses.iter().find(|result| {
        let requested = &result.cert_id;
        let is_as_requested =
            requested.issuer_key_hash == question.issuer_key_hash && requested.issuer_name_hash == question.issuer_name_hash;
        requested.serial_number == question.serial_number && (is_as_requested || has_sha256_of(requested, &issuer))
    });
    let result = result.ok_or(StatusError::Unverified("the response is for another certificate"))?;
    let since = result.this_update.0.to_unix_duration().as_secs();
    let until = result.next_update.map_or(now.secs() + 1, |until| until.0.to_unix_duration().as_secs());
    if since > now.secs() + AHEAD_MAX || until <= now.secs() {
        return Err(StatusError::unavailable("the response has expired or is not valid yet"));
    }
    match result.cert_status {
        CertStatus::Good(_) => Ok(OcspStatus { is_revoked: false, since, until }),
        CertStatus::Revoked(_) => Ok(OcspStatus { is_revoked: true, since, until }),
        CertStatus::Unknown(_) => Err(StatusError::unavailable("the server does not know the certificate")),
    }
}

/// Reports whether `id` identifies `issuer` with SHA-256. A server that signs its responses in advance ignores the hash of the request.
fn has_sha256_of(id: &CertId, issuer: &X509Certificate<'_>) -> bool {
    let name = Hash::Sha2_256.digest(issuer.subject().as_raw());
    let key = Hash::Sha2_256.digest(&issuer.public_key().subject_public_key.data);
    id.issuer_name_hash.as_bytes() == name.as_slice() && id.issuer_key_hash.as_bytes() == key.as_slice()
}

/// Returns the signed bytes: the first element of a signed structure.
fn first_part(der: &[u8]) -> der::Result<&[u8]> {
    SliceReader::new(AnyRef::from_der(der)?.value())?.tlv_bytes()
}

/// Reports whether `issuer` delegated OCSP responses to `other` (RFC 6960, 4.2.2.2).
fn is_appointed(other: &X509Certificate<'_>, issuer: &X509Certificate<'_>, now: Timestamp) -> bool {
    let is_for_it = other.extended_key_usage().is_ok_and(|usage| usage.is_some_and(|usage| usage.value.ocsp_signing));
    is_for_it && is_valid_at(other, now) && other.issuer() == issuer.subject() && other.verify_signature(Some(issuer.public_key())).is_ok()
}

fn has_signed(by: &X509Certificate<'_>, algorithm: &AlgorithmIdentifierOwned, signed: &[u8], signature: &[u8]) -> bool {
    let Ok(algorithm) = algorithm.to_der() else { return false };
    let Ok((_, algorithm)) = AlgorithmIdentifier::from_der(&algorithm) else { return false };
    verify_signature(by.public_key(), &algorithm, &BitString::new(0, signature), signed).is_ok()
}
