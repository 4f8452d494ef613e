//! Revocation of certificates. Each cluster revokes the ones that it has issued. Revoked issuers are shared.
//!
//! Rows: `revoked/SERIAL`, the time and the authority; `listed/AUTHORITY/MILLISECONDS.SERIAL`, whose names alone are enough for a
//! revocation list; and `revoked-issuers/SERIAL`, which is shared. An authority is a subject with a key; it may have several certificates.
//! `cluster/listed-count/AUTHORITY` caches the length of a list for `max_crl_entries`. Other changes of the list delete it.

use serde::{Deserialize, Serialize};
use serde_json::json;
use x509_cert::der::Encode;

use super::issue::SERIAL;
use super::issuers::{self, Issuer, Usage};
use super::x509::certificate::ParsedCertificate;
use super::x509::key_pair::KeyPair;
use super::x509::{pem, serial};
use super::{certs, crl, portable, revocation_queue};
use coffer_crypto::hash::Hash;
use coffer_sdk::{BarrierError, Call, EngineError, LeaseSpec, Placement, Reply, Storage};
use coffer_types::{Secret, Timestamp};

pub(super) const REVOKED: &str = "revoked/";
pub(super) const LISTED: &str = "listed/";
pub(super) const ISSUERS: &str = "revoked-issuers/";
pub(super) const LISTED_COUNT: &str = "cluster/listed-count/";
/// The authority of certificates whose issuer is deleted. They are on its list if the issuer is imported again.
pub(super) const DELETED_ISSUER: &str = "00";

const UNSHARED: &str = "Only this site has the revocation. The others receive it when this site reaches a primary again.";
const UNLISTED: &str = "No revocation list has this certificate: its issuer is deleted, or lacks its key or the usage crl-signing.";

/// The revocation of a certificate.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(super) struct RevocationEntry {
    pub(super) at_ms: u64,
    pub(super) authority: String,
}

/// Returns the id of an authority in rows.
///
/// # Errors
/// If the subject has no encoding.
pub(super) fn authority(certificate: &ParsedCertificate) -> Result<String, EngineError> {
    let named = [certificate.subject().to_der()?, certificate.key().to_der()?].concat();
    Ok(hex::encode(&Hash::Sha2_256.digest(&named)[..16]))
}

/// Returns the row that adds a certificate to the list of its authority.
fn listed(serial: &str, revoked: &RevocationEntry) -> String {
    format!("{LISTED}{}/{:015}.{serial}", revoked.authority, revoked.at_ms)
}

/// Stores the revocation of a certificate.
pub(super) fn put(storage: &mut Storage<'_>, serial: &str, revoked: &RevocationEntry) {
    storage.put(&listed(serial, revoked), Secret::default());
    storage.put_json(&[REVOKED, serial].concat(), revoked);
    storage.mark_critical();
}

/// Returns the revocation of a certificate; `None` if it is not revoked.
pub(super) fn find(storage: &mut Storage<'_>, serial: &str) -> Result<Option<RevocationEntry>, BarrierError> {
    for folder in [REVOKED, ISSUERS] {
        if let Some(revoked) = storage.get_json(&[folder, serial].concat())? {
            return Ok(Some(revoked));
        }
    }
    storage.portable().get_json(&[REVOKED, serial].concat())
}

/// Deletes the revocation of a certificate. Returns whether there was one.
pub(super) fn forget(storage: &mut Storage<'_>, serial: &str) -> Result<bool, BarrierError> {
    let row = [REVOKED, serial].concat();
    let Some(revoked) = storage.get_json::<RevocationEntry>(&row)? else { return Ok(false) };
    storage.delete(&listed(serial, &revoked));
    storage.delete(&[LISTED_COUNT, &revoked.authority].concat());
    storage.delete(&row);
    Ok(true)
}

/// Returns the certificate of the issuer that signed a certificate.
fn issuer_of(issuers: &[Issuer], certificate: &ParsedCertificate) -> Result<Option<ParsedCertificate>, EngineError> {
    for issuer in issuers {
        let parsed = issuer.parsed()?;
        if certificate.is_issued_by(&parsed) {
            return Ok(Some(parsed));
        }
    }
    Ok(None)
}

/// `POST revoke`.
pub(super) fn revoke(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    if let Some(serial) = elsewhere(call, storage)? {
        return Ok(revocation_queue::ask(storage, &serial, call.now));
    }
    let (certificate, is_stored) = named(call, storage)?;
    Ok(warn_of_outage(call, revoke_now(storage, &certificate, is_stored, call.now)?))
}

fn warn_of_outage(call: &Call<'_>, reply: Reply) -> Reply {
    let unavailable = call.mount.managed_keys.0.iter().flat_map(|keys| keys.unavailable());
    unavailable
        .fold(reply, |reply, name| reply.warn(format!("Managed key {name:?} is unavailable: its CRL follows when the device returns.")))
}

/// Returns the serial number in a request, if no certificate of this cluster has it and other clusters may revoke it.
fn elsewhere(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Option<String>, EngineError> {
    let of = |field| call.data().text(field).map(Option::unwrap_or_default);
    let serial = serial::parse(&of(SERIAL)?).filter(|_| of("certificate").is_ok_and(|input| input.is_empty()));
    let Some(serial) = serial else { return Ok(None) };
    let is_elsewhere = certs::load(storage, &serial)?.is_none() && crl::Config::load(storage)?.cross_cluster_revocation;
    Ok(is_elsewhere.then_some(serial))
}

/// `POST revoke-with-key`: for clients that have the private key of the certificate.
pub(super) fn revoke_with_key(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let (certificate, is_stored) = named(call, storage)?;
    let text = Secret::new(call.data().text("private_key")?.unwrap_or_default());
    if text.expose().is_empty() {
        return Err(EngineError::invalid("Must have private key to revoke via the /revoke-with-key path."));
    }
    let blocks = pem::blocks(text.expose()).unwrap_or_default();
    let key = blocks.iter().find_map(|(label, der)| KeyPair::of_pem(label, der));
    let key = key.ok_or_else(|| EngineError::invalid("private_key holds no private key in PEM that is supported"))?;
    if key.public()? != *certificate.key() {
        return Err(EngineError::invalid("provided private key does not match certificate's public key"));
    }
    Ok(warn_of_outage(call, revoke_now(storage, &certificate, is_stored, call.now)?))
}

/// Returns the certificate in a request, and whether this cluster has stored it.
fn named(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<(ParsedCertificate, bool), EngineError> {
    let of = |field| call.data().text(field).map(Option::unwrap_or_default);
    let (written, input) = (of(SERIAL)?, of("certificate")?);
    match (written.is_empty(), input.is_empty()) {
        (true, true) => Err(EngineError::invalid("The serial number or certificate to revoke must be provided.")),
        (false, false) => Err(EngineError::invalid("Must provide either the certificate or the serial to revoke; not both.")),
        (false, true) => {
            let serial =
                serial::parse(&written).ok_or_else(|| EngineError::invalid(format!("{written:?} is not a valid serial number")))?;
            let result = certs::parsed(storage, &serial)?;
            result.map(|result| (result, true)).ok_or_else(|| EngineError::invalid(format!("certificate with serial {serial} not found.")))
        }
        (true, false) => {
            let der = pem::find(pem::CERTIFICATE, &input).ok_or_else(|| EngineError::invalid("certificate could not be PEM-decoded"))?;
            let input = ParsedCertificate::new(der).map_err(|error| EngineError::invalid(format!("error parsing certificate: {error}")))?;
            let stored = certs::load(storage, &input.serial())?;
            let is_stored = stored.as_ref() == Some(&input.der);
            Ok((input, is_stored))
        }
    }
}

/// Revokes a certificate. `is_stored`: whether this cluster has stored it.
///
/// # Errors
/// If no issuer of this mount signed it, or it is one of them.
pub(super) fn revoke_now(
    storage: &mut Storage<'_>,
    certificate: &ParsedCertificate,
    is_stored: bool,
    now: Timestamp,
) -> Result<Reply, EngineError> {
    let serial = certificate.serial();
    let text = pem::encode(pem::CERTIFICATE, &certificate.der);
    let is_itself = |issuer: &&Issuer| issuer.certificate == text && certificate.is_self_issued();
    let all = issuers::all(storage)?;
    if let Some(issuer) = all.iter().find(is_itself) {
        return Err(EngineError::invalid(format!("adding issuer (id: {}) to its own CRL is not allowed", issuer.issuer_id)));
    }
    if let Some(revoked) = find(storage, &serial)? {
        // After an unknown outcome, the copy for other sites may be unconfirmed, or lost in a failover.
        let has_copy = storage.portable().exists(&[REVOKED, &serial].concat())?;
        let at = Timestamp(revoked.at_ms);
        return if has_copy { Ok(answer(at)) } else { share(storage, &serial, at) };
    }
    let (authority, is_listed) = match issuer_of(&all, certificate)? {
        Some(issuer) => (authority(&issuer)?, issuers::has_list_signer(&all, &issuer)?),
        None if is_stored => (DELETED_ISSUER.to_owned(), false),
        None => {
            return Err(EngineError::invalid(format!("the certificate with serial {serial} was not issued by an issuer of this mount")));
        }
    };
    if certificate.not_after() <= now.secs() {
        return Ok(Reply::empty().warn(format!("certificate with serial {serial} already expired; refusing to add to CRL")));
    }
    reserve_entry(storage, &authority)?;
    if !is_stored || storage.portable().exists(&[certs::CERTS, &serial].concat())? {
        certs::store(storage, &serial, &certificate.der, certificate.not_after());
    }
    let revoked = RevocationEntry { at_ms: now.0, authority };
    put(storage, &serial, &revoked);
    crl::changed(storage, now)?;
    let reply = share(storage, &serial, now)?;
    Ok(if is_listed { reply } else { reply.warn(UNLISTED) })
}

/// Passes a stored revocation on to the other sites, and returns its response.
fn share(storage: &mut Storage<'_>, serial: &str, at: Timestamp) -> Result<Reply, EngineError> {
    portable::share(storage, serial)?;
    Ok(if storage.placement() == Placement::Fallback { answer(at).warn(UNSHARED) } else { answer(at) })
}

/// Counts a new entry of a list, and enforces `max_crl_entries`.
fn reserve_entry(storage: &mut Storage<'_>, authority: &str) -> Result<(), EngineError> {
    let row = [LISTED_COUNT, authority].concat();
    let cached = storage.get_json::<usize>(&row)?;
    let Ok(limit @ 1..) = usize::try_from(crl::Config::load(storage)?.max_crl_entries) else {
        if cached.is_some() {
            storage.delete(&row);
        }
        return Ok(());
    };
    let count = cached.map_or_else(|| storage.list_all(&format!("{LISTED}{authority}/")).map(|entries| entries.len()), Ok)?;
    if count < limit {
        storage.put_json(&row, &(count + 1));
        return Ok(());
    }
    Err(EngineError::invalid_as_failure(format!("the revocation list has {limit} entries: tidy it, or raise max_crl_entries")))
}

fn answer(at: Timestamp) -> Reply {
    Reply::json(json!({ "revocation_time": at.secs(), "revocation_time_rfc3339": at.rfc3339(), "state": "revoked" }))
}

/// Revokes the certificate of a lease.
pub(super) fn end(storage: &mut Storage<'_>, lease: &LeaseSpec, now: Timestamp) -> Result<(), EngineError> {
    let serial = lease.internal.get(SERIAL).and_then(|serial| serial.as_str()).unwrap_or_default();
    revoke_if_stored(storage, serial, now).map(drop)
}

/// Revokes a certificate that this cluster has stored and that is valid. Returns whether it was revoked.
///
/// # Errors
/// If a row is damaged.
pub(super) fn revoke_if_stored(storage: &mut Storage<'_>, serial: &str, now: Timestamp) -> Result<bool, EngineError> {
    // A deleted certificate cannot be revoked.
    let Some(certificate) = certs::parsed(storage, serial)? else { return Ok(false) };
    if certificate.not_after() <= now.secs() || find(storage, serial)?.is_some() {
        return Ok(false);
    }
    match revoke_now(storage, &certificate, true, now) {
        // A root does not revoke itself.
        Err(EngineError::Invalid(_)) => Ok(false),
        revoked => revoked.map(|_| true),
    }
}

/// Stores the revocation of an issuer. A root is on no list.
pub(super) fn put_of_issuer(storage: &mut Storage<'_>, certificate: &ParsedCertificate, at: Timestamp) -> Result<(), EngineError> {
    let above = if certificate.is_self_issued() { None } else { issuer_of(&issuers::all(storage)?, certificate)? };
    let authority = above.map(|above| authority(&above)).transpose()?.unwrap_or_else(|| DELETED_ISSUER.to_owned());
    storage.put_json(&[ISSUERS, &certificate.serial()].concat(), &RevocationEntry { at_ms: at.0, authority });
    Ok(())
}

/// `POST issuer/:ref/revoke`: the issuer can no longer issue certificates, and is on the revocation list of the authority above it.
pub(super) fn revoke_issuer(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let mut issuer = issuers::find(storage, call.captures.get("ref"))?;
    let certificate = issuer.parsed()?;
    if issuer.revoked_ms == 0 {
        issuer.revoked_ms = call.now.0;
        issuer.usage.remove(&Usage::IssuingCertificates);
        issuers::save(storage, &issuer);
        put_of_issuer(storage, &certificate, call.now)?;
    }
    let reply = issuers::read(call, storage)?;
    Ok(if certificate.is_self_issued() {
        reply.warn(
            "This issuer is a self-signed (potentially root) certificate. This means it may not be considered revoked if there is not an \
             external, cross-signed variant of this certificate. This issuer's serial number will not appear on its own CRL.",
        )
    } else {
        reply
    })
}

/// `LIST certs/revoked`.
pub(super) fn list(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let of_issuers = storage.list_all(ISSUERS)?;
    certs::serials(call, storage, REVOKED, of_issuers)
}
