//! OCSP (RFC 6960): the revocation status of certificates. Responses are signed by the issuer itself.

use std::sync::Arc;

use x509_cert::der::asn1::{BitString, GeneralizedTime, ObjectIdentifier};
use x509_cert::der::oid::db::{rfc5912, rfc6960};
use x509_cert::der::{self, Decode, Encode};
use x509_cert::ext::Extension;
use x509_ocsp::{
    BasicOcspResponse, CertId, CertStatus, OcspGeneralizedTime, OcspRequest, OcspResponse, ResponderId, ResponseData, RevokedInfo,
    SingleResponse, Version,
};

use super::crl::Config;
use super::fetch::raw;
use super::issuer_cache::LoadedIssuer;
use super::issuers::Usage;
use super::references::ISSUERS;
use super::x509::serial;
use super::{Pki, revoke, unified};
use coffer_crypto::hash::Hash;
use coffer_sdk::{Call, EngineError, Reply, Storage, base64};
use coffer_types::Timestamp;

const CONTENT_TYPE: &str = "application/ocsp-response";

/// Maximum number of certificates in one request, which is unauthenticated.
const ASKED_MAX: usize = 16;
/// Maximum length of a nonce, in bytes (RFC 9654).
const NONCE_BYTES_MAX: usize = 128;

/// `GET ocsp/:request` and `POST ocsp`, and `unified-ocsp` for the revocations of all clusters. The HTTP layer has encoded binary requests
/// in base64.
pub(super) async fn answer(engine: &Pki, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let response = match read(call)? {
        None => OcspResponse::malformed_request(),
        Some(request) => respond(engine, call, storage, request).await?,
    };
    Ok(raw(CONTENT_TYPE, response.to_der()?))
}

fn read(call: &Call<'_>) -> Result<Option<OcspRequest>, EngineError> {
    let input = match call.captures.get("request") {
        "" => call.data().text("request")?.unwrap_or_default(),
        in_path => in_path.to_owned(),
    };
    // Paths may have URL-safe base64, and no padding.
    let text = input.replace('-', "+").replace('_', "/").replace(' ', "+");
    let text = format!("{}{}", text.trim_end_matches('='), &"==="[..(4 - text.trim_end_matches('=').len() % 4) % 4]);
    let der = base64::decode(&text).ok();
    let request = der.and_then(|der| OcspRequest::from_der(&der).ok());
    Ok(request.filter(|request| (1..=ASKED_MAX).contains(&request.tbs_request.request_list.len())))
}

async fn respond(engine: &Pki, call: &Call<'_>, storage: &mut Storage<'_>, request: OcspRequest) -> Result<OcspResponse, EngineError> {
    let config = Config::load(storage)?;
    let requested: Vec<CertId> = request.tbs_request.request_list.into_iter().map(|request| request.req_cert).collect();
    let signer = requested.first().map(|first| issuer(engine, storage, first)).transpose()?.flatten();
    // The response for certificates of unknown issuers (RFC 5019, 2.2.3).
    let is_unified_path = call.path.starts_with("unified-");
    let is_answered = !config.ocsp_disable && (config.unified_crl || !is_unified_path);
    let Some(signer) = signer.filter(|_| is_answered) else { return Ok(OcspResponse::unauthorized()) };
    let authority = revoke::authority(&signer.certificate)?;
    let is_unified = is_unified_path || config.unifies_existing_paths();
    let this_update = time(call.now)?;
    let next_update = (config.ocsp_expiry().0 > 0).then(|| time(call.now.plus(config.ocsp_expiry()))).transpose()?;
    let mut responses = Vec::new();
    for cert_id in requested {
        let cert_status = status(storage, (&signer, &authority), &cert_id, is_unified)?;
        responses.push(SingleResponse { cert_id, cert_status, this_update, next_update, single_extensions: None });
    }
    let nonce = |extension: &Extension| {
        extension.extn_id == rfc6960::ID_PKIX_OCSP_NONCE && extension.extn_value.as_bytes().len() <= NONCE_BYTES_MAX
    };
    let echoed: Vec<Extension> = request.tbs_request.request_extensions.unwrap_or_default().into_iter().filter(nonce).collect();
    let data = ResponseData {
        version: Version::V1,
        responder_id: ResponderId::ByName(signer.certificate.subject().clone()),
        produced_at: this_update,
        responses,
        response_extensions: (!echoed.is_empty()).then_some(echoed),
    };
    let (key, algorithm) = signer.revocation_signer(Usage::OcspSigning)?;
    let signature = key.signature(algorithm, &data.to_der()?).await?;
    let signed = BasicOcspResponse {
        tbs_response_data: data,
        signature_algorithm: algorithm.identifier()?,
        signature: BitString::from_bytes(&signature)?,
        certs: None,
    };
    Ok(OcspResponse::successful(signed)?)
}

fn time(at: Timestamp) -> der::Result<OcspGeneralizedTime> {
    GeneralizedTime::from_unix_duration(std::time::Duration::from_secs(at.secs())).map(OcspGeneralizedTime)
}

/// Returns the issuer of a certificate id, if it may sign OCSP responses.
fn issuer(engine: &Pki, storage: &mut Storage<'_>, requested: &CertId) -> Result<Option<Arc<LoadedIssuer>>, EngineError> {
    let Some(hash) = hash(requested.hash_algorithm.oid) else { return Ok(None) };
    for id in storage.list_all(ISSUERS.rows)? {
        let signer = engine.signers.open(storage, &id)?;
        if signer.key(Usage::OcspSigning).is_ok() && is_asked(&signer, hash, requested)? {
            return Ok(Some(signer));
        }
    }
    Ok(None)
}

fn is_asked(signer: &LoadedIssuer, hash: Hash, requested: &CertId) -> der::Result<bool> {
    let certificate = &signer.certificate;
    Ok(hash.digest(certificate.key().subject_public_key.raw_bytes()) == requested.issuer_key_hash.as_bytes()
        && hash.digest(&certificate.subject().to_der()?) == requested.issuer_name_hash.as_bytes())
}

fn hash(oid: ObjectIdentifier) -> Option<Hash> {
    let known = [(rfc5912::ID_SHA_1, Hash::Sha1), (rfc5912::ID_SHA_256, Hash::Sha2_256), (rfc5912::ID_SHA_512, Hash::Sha2_512)];
    known.into_iter().find(|(known, _)| *known == oid).map(|(_, hash)| hash)
}

/// Returns the revocation status. Unknown certificates have the status "good": with `no_store`, they are not stored.
fn status(
    storage: &mut Storage<'_>,
    (signer, authority): (&LoadedIssuer, &str),
    requested: &CertId,
    is_unified: bool,
) -> Result<CertStatus, EngineError> {
    let is_of_signer = hash(requested.hash_algorithm.oid).is_some_and(|hash| is_asked(signer, hash, requested).unwrap_or(false));
    if !is_of_signer {
        return Ok(CertStatus::unknown());
    }
    let serial = serial::text(&requested.serial_number);
    let revoked = match revoke::find(storage, &serial)? {
        None if is_unified => unified::find(storage, &serial)?,
        revoked => revoked,
    };
    let Some(revoked) = revoked.filter(|revoked| [authority, revoke::DELETED_ISSUER].contains(&revoked.authority.as_str())) else {
        return Ok(CertStatus::good());
    };
    Ok(CertStatus::revoked(RevokedInfo { revocation_time: time(Timestamp(revoked.at_ms))?, revocation_reason: None }))
}
