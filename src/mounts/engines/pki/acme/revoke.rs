//! `POST acme/revoke-cert`: for the account of a certificate, or a client with its private key (RFC 8555, 7.6).

use serde::Deserialize;

use super::jws;
use super::order::ISSUED;
use super::problem::{ALREADY_REVOKED, AcmeError, BAD_REVOCATION_REASON, MALFORMED, UNAUTHORIZED, as_problem, refused};
use super::{JSON, RequestSigner, decode};
use crate::pki::x509::certificate::ParsedCertificate;
use crate::pki::{certs, fetch, revoke};
use coffer_crypto::jws::Jws;
use coffer_sdk::{Call, Reply, Storage};

pub fn revoke(call: &Call<'_>, storage: &mut Storage<'_>, request: &Jws, by: &RequestSigner) -> Result<Reply, AcmeError> {
    #[derive(Deserialize)]
    struct RevokePayload {
        certificate: String,
        reason: Option<i64>,
    }
    let message: RevokePayload = jws::read(&request.payload)?;
    let parsed = decode(&message.certificate).and_then(|der| ParsedCertificate::new(der).ok());
    let certificate = parsed.ok_or_else(|| refused(MALFORMED, "certificate is none, in base64 for URLs without padding"))?;
    let serial = certificate.serial();
    if certs::load(storage, &serial)?.as_ref() != Some(&certificate.der) {
        return Err(refused(MALFORMED, "the certificate is none of this mount"));
    }
    let may_revoke = match by {
        RequestSigner::Key(key) => jws::is_same_key(key, certificate.key()),
        RequestSigner::Account(id, _) => storage.get_json::<String>(&[ISSUED, &serial].concat())?.as_ref() == Some(id),
    };
    if !may_revoke {
        return Err(refused(UNAUTHORIZED, "a certificate is revoked by the account that it was made for, or with its key"));
    }
    // 1 to 10, without 7 (RFC 5280, 5.3.1). Revocation lists do not contain them.
    if message.reason.is_some_and(|reason| !(0..=10).contains(&reason) || reason == 7) {
        return Err(refused(BAD_REVOCATION_REASON, "there is no such reason"));
    }
    if revoke::find(storage, &serial)?.is_some() {
        return Err(refused(ALREADY_REVOKED, "the certificate was revoked before"));
    }
    if certificate.not_after() <= call.now.secs() {
        return Err(refused(MALFORMED, "the certificate has ended"));
    }
    revoke::revoke_now(storage, &certificate, true, call.now).map_err(as_problem(MALFORMED))?;
    Ok(fetch::raw(JSON, "").with_status(200))
}
