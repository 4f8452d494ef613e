//! Unauthenticated reads of certificates and revocation lists, as bytes or in JSON.

use bytes::Bytes;
use serde_json::{Value, json};

use super::crl::{self, CrlSelector};
use super::x509::certificate::ParsedCertificate;
use super::x509::{pem, serial};
use super::{Pki, certs, issuers, revoke};
use coffer_sdk::{Body, Call, EngineError, RawBody, Reply, Storage};
use coffer_types::Timestamp;

const DER_CERTIFICATE: &str = "application/pkix-cert";
const PEM_CERTIFICATE: &str = "application/pem-certificate-chain";
const DER_LIST: &str = "application/pkix-crl";
const PEM_LIST: &str = "application/x-pem-file";

/// Returns a response with these bytes as its body.
pub(super) fn raw(content_type: &'static str, bytes: impl Into<Bytes>) -> Reply {
    Body::Raw(RawBody { content_type, bytes: bytes.into(), is_missing: false }).into()
}

/// Returns the certificate chain of the default issuer; empty if there is no default.
fn default_chain(engine: &Pki, storage: &mut Storage<'_>) -> Result<Vec<Vec<u8>>, EngineError> {
    match engine.signers.open(storage, "") {
        Ok(signer) => Ok(signer.chain.clone()),
        Err(EngineError::Invalid(_)) => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}

fn pem_chain(chain: &[Vec<u8>]) -> String {
    chain.iter().map(|der| pem::encode(pem::CERTIFICATE, der)).collect::<Vec<_>>().join("\n")
}

/// `GET ca`, `ca/pem` and `ca_chain`.
pub(super) fn authority(engine: &Pki, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let chain = default_chain(engine, storage)?;
    Ok(match call.path.trim_end_matches('/') {
        "ca/pem" => raw(PEM_CERTIFICATE, pem_chain(&chain[..1.min(chain.len())])),
        "ca_chain" => raw(DER_CERTIFICATE, pem_chain(&chain)),
        _ => raw(DER_CERTIFICATE, chain.into_iter().next().unwrap_or_default()),
    })
}

/// `GET issuer/:ref/der` and `issuer/:ref/pem`.
pub(super) fn issuer(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let issuer = issuers::find(storage, call.captures.get("ref"))?;
    Ok(match call.path.ends_with("pem") {
        true => raw(PEM_CERTIFICATE, format!("{}\n", issuer.certificate)),
        false => raw(DER_CERTIFICATE, issuer.parsed()?.der),
    })
}

/// Returns a revocation list of an issuer; empty if there is none.
async fn list(
    engine: &Pki,
    storage: &mut Storage<'_>,
    reference: &str,
    which: CrlSelector,
    now: Timestamp,
) -> Result<(Bytes, Timestamp), EngineError> {
    match crl::get(engine, storage, reference, which, now).await {
        Ok(list) => Ok(list.unwrap_or_default()),
        // There is no default issuer yet.
        Err(EngineError::Invalid(_)) if reference.is_empty() => Ok(Default::default()),
        Err(error) => Err(error),
    }
}

fn in_pem(list: &Bytes) -> String {
    if list.is_empty() { String::new() } else { pem::encode(pem::REVOCATION_LIST, list) }
}

/// `GET crl`, `unified-crl` and the same below `issuer/:ref/`, with `/delta`, `/pem` and `/der` after them.
pub(super) async fn revocation_list(engine: &Pki, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let path = call.path.trim_end_matches('/');
    let which = CrlSelector { is_delta: path.contains("/delta"), is_unified: path.contains("unified-crl") };
    let reference = call.captures.get("ref");
    let (list, created) = list(engine, storage, reference, which, call.now).await?;
    let is_there = !list.is_empty();
    let reply = match path {
        _ if path.ends_with("/pem") => raw(PEM_LIST, in_pem(&list)),
        _ if reference.is_empty() || path.ends_with("/der") => raw(DER_LIST, list),
        // `vault pki health-check` expects a list in every response.
        _ if list.is_empty() => Reply::not_found(),
        _ => Reply::json(json!({ "crl": format!("{}\n", in_pem(&list)) })),
    };
    Ok(if is_there { reply.modified(call, created) } else { reply })
}

/// Returns the fields of `cert/:serial` for a text in PEM. `subject`: its first certificate, if it has one.
fn envelope(text: &str, subject: Option<&ParsedCertificate>) -> Value {
    let mut fields = json!({ "certificate": text, "revocation_time": 0, "revocation_time_rfc3339": "" });
    if let Some(key_id) = subject.and_then(ParsedCertificate::authority_key_id) {
        fields["authority_key_id"] = key_id.into();
    }
    fields
}

/// `GET cert/:serial`, with names such as `ca` and `crl` instead of a serial number.
pub(super) async fn certificate(engine: &Pki, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    match call.captures.get("serial") {
        "ca" => {
            let signer = engine.signers.open(storage, "")?;
            Ok(Reply::json(envelope(&pem::encode(pem::CERTIFICATE, &signer.certificate.der), Some(&signer.certificate))))
        }
        "ca_chain" => {
            let signer = engine.signers.open(storage, "")?;
            let chain = pem_chain(&signer.chain);
            let mut fields = envelope(&chain, Some(&signer.certificate));
            fields["ca_chain"] = chain.into();
            Ok(Reply::json(fields))
        }
        name @ ("crl" | "delta-crl" | "unified-crl" | "unified-delta-crl") => {
            let which = CrlSelector { is_delta: name.contains("delta"), is_unified: name.contains("unified") };
            Ok(Reply::json(envelope(&in_pem(&crl::get(engine, storage, "", which, call.now).await?.unwrap_or_default().0), None)))
        }
        written => issued(written, storage),
    }
}

fn unknown_path() -> EngineError {
    EngineError::NotFound("unsupported path".to_owned())
}

fn issued(written: &str, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let serial = serial::parse(written).ok_or_else(unknown_path)?;
    let Some(der) = certs::load(storage, &serial)? else { return Ok(Reply::not_found()) };
    let mut fields = envelope(&pem::encode(pem::CERTIFICATE, &der), ParsedCertificate::new(der.clone()).ok().as_ref());
    if let Some(revoked) = revoke::find(storage, &serial)? {
        let at = Timestamp(revoked.at_ms);
        fields["revocation_time"] = at.secs().into();
        fields["revocation_time_rfc3339"] = at.rfc3339().into();
        for issuer in issuers::all(storage)? {
            if revoke::authority(&issuer.parsed()?)? == revoked.authority {
                fields["issuer_id"] = issuer.issuer_id.into();
                break;
            }
        }
    }
    Ok(Reply::json(fields))
}

/// `GET cert/:serial/raw` and `cert/:serial/raw/pem`.
pub(super) async fn raw_certificate(engine: &Pki, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let is_pem = call.path.trim_end_matches('/').ends_with("/pem");
    let chain = match call.captures.get("serial") {
        "ca" => default_chain(engine, storage)?.into_iter().take(1).collect(),
        "ca_chain" => return Ok(raw(DER_CERTIFICATE, pem_chain(&default_chain(engine, storage)?))),
        "crl" => {
            let (list, _) = list(engine, storage, "", CrlSelector::default(), call.now).await?;
            return Ok(if is_pem { raw(PEM_LIST, in_pem(&list)) } else { raw(DER_LIST, list) });
        }
        written => certs::load(storage, &serial::parse(written).ok_or_else(unknown_path)?)?.into_iter().collect::<Vec<_>>(),
    };
    Ok(if is_pem { raw(PEM_CERTIFICATE, pem_chain(&chain)) } else { raw(DER_CERTIFICATE, chain.concat()) })
}
