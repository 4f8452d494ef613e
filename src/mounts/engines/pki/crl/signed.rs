//! Revocation lists with entries from the request: `issuer/:ref/resign-crls` combines lists of one issuer, usually of separate clusters, and
//! `issuer/:ref/sign-revocation-list` signs any entries.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use x509_cert::crl::{CertificateList, RevokedCert};
use x509_cert::der::Decode;
use x509_cert::der::asn1::OctetString;
use x509_cert::der::oid::AssociatedOid;
use x509_cert::ext::Extension;
use x509_cert::ext::pkix::{AuthorityKeyIdentifier, BaseCrlNumber, CrlNumber};

use super::super::Pki;
use super::super::issuers::Usage;
use super::super::validity::parse_time;
use super::super::x509::algorithm::is_signed_by;
use super::super::x509::certificate::{ParsedCertificate, signed_part, time};
use super::super::x509::revocation_list::RevocationList;
use super::super::x509::{oid, pem, serial};
use coffer_sdk::{Call, EngineError, FieldData, Reply, Storage, base64};

/// How long a list is valid by default.
const NEXT_UPDATE: Duration = Duration::from_secs(72 * 3600);

/// `POST issuer/:ref/resign-crls`.
pub(in super::super) async fn resign(engine: &Pki, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let signer = engine.signers.open(storage, call.captures.get("ref"))?;
    let revoked = combined(&call.data().texts("crls")?.unwrap_or_default(), &signer.certificate)?;
    sign(engine, call, storage, revoked, Vec::new()).await
}

/// `POST issuer/:ref/sign-revocation-list`.
pub(in super::super) async fn sign_entries(engine: &Pki, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let entries = list(call.data(), "revoked_certs")?.into_iter().enumerate();
    let revoked = entries.map(|(index, entry)| {
        parse_entry(entry).map_err(|why| EngineError::Invalid(format!("entry {index} of revoked_certs is invalid: {why}")))
    });
    let extensions = parse_extensions(list(call.data(), "extensions")?);
    let extensions = extensions.map_err(|why| EngineError::Invalid(format!("extensions are invalid: {why}")))?;
    sign(engine, call, storage, revoked.collect::<Result<_, _>>()?, extensions).await
}

async fn sign(
    engine: &Pki,
    call: &Call<'_>,
    storage: &mut Storage<'_>,
    revoked: Vec<RevokedCert>,
    extensions: Vec<Extension>,
) -> Result<Reply, EngineError> {
    let data = call.data();
    let number = u64::try_from(data.integer("crl_number")?.unwrap_or(0));
    let number = number.map_err(|_| EngineError::invalid("crl_number parameter must be 0 or greater"))?;
    let format = data.text("format")?.filter(|format| !format.is_empty()).unwrap_or_else(|| "pem".to_owned());
    if !["pem", "der"].contains(&format.as_str()) {
        return Err(EngineError::invalid(format!("unknown format value of {format}")));
    }
    let signer = engine.signers.open(storage, call.captures.get("ref"))?;
    let (key, algorithm) = signer.revocation_signer(Usage::CrlSigning)?;
    let created = call.now.secs();
    let list = RevocationList {
        issuer: signer.certificate.subject().clone(),
        key_identifier: signer.key_identifier.clone(),
        number,
        // A negative number stands for a complete list.
        base: data.integer("delta_crl_base_number")?.and_then(|base| u64::try_from(base).ok()),
        created,
        next: created.saturating_add(next_update(data)?),
        revoked,
        extensions,
    };
    let der = key.sign(algorithm, &list.into_tbs(algorithm)?).await?;
    let text = if format == "der" { base64::encode(&der) } else { pem::encode(pem::REVOCATION_LIST, &der) };
    Ok(Reply::json(json!({ "crl": text })))
}

fn next_update(data: &FieldData) -> Result<u64, EngineError> {
    let secs = if data.is_negative("next_update") { 0 } else { data.ttl("next_update")?.map_or(NEXT_UPDATE.as_secs(), |ttl| ttl.0) };
    if secs == 0 { Err(EngineError::invalid("next_update parameter must be greater than 0")) } else { Ok(secs) }
}

/// Returns the entries of all `lists`, which `issuer` must have signed. Of several with one serial number, the earliest is kept.
fn combined(lists: &[String], issuer: &ParsedCertificate) -> Result<Vec<RevokedCert>, EngineError> {
    let mut all: BTreeMap<Vec<u8>, RevokedCert> = BTreeMap::new();
    for (index, text) in lists.iter().enumerate() {
        let invalid = |why: &str| EngineError::Invalid(format!("failed decoding crl {index}: {why}"));
        let blocks = pem::blocks(text).unwrap_or_default();
        let [(_, der)] = &blocks[..] else { return Err(invalid("invalid crl; should be one PEM block only")) };
        let list = CertificateList::from_der(der).map_err(|error| invalid(&error.to_string()))?;
        let is_signed = |signed: &[u8]| is_signed_by(issuer.key(), &list.signature_algorithm, signed, list.signature.raw_bytes());
        let is_of_issuer = list.tbs_cert_list.issuer == *issuer.subject() && signed_part(der).and_then(is_signed).unwrap_or(false);
        if !is_of_issuer {
            return Err(EngineError::Invalid(format!("CRL index: {index} was not signed by requested issuer")));
        }
        for entry in list.tbs_cert_list.revoked_certificates.unwrap_or_default() {
            let known = all.entry(entry.serial_number.as_bytes().to_vec()).or_insert_with(|| entry.clone());
            if entry.revocation_date.to_unix_duration() < known.revocation_date.to_unix_duration() {
                *known = entry;
            }
        }
    }
    Ok(all.into_values().collect())
}

#[derive(Deserialize)]
struct EntryInput {
    serial_number: String,
    /// RFC 3339, or seconds since 1970.
    revocation_time: Value,
    extensions: Option<Vec<ExtensionInput>>,
}

#[derive(Deserialize)]
struct ExtensionInput {
    id: String,
    #[serde(default)]
    critical: bool,
    /// DER in base64.
    value: String,
}

/// Returns a list of objects, which the command line sends as JSON text.
fn list<T: DeserializeOwned>(data: &FieldData, field: &str) -> Result<Vec<T>, EngineError> {
    let parsed = match data.get(field) {
        None | Some(Value::Null) => Ok(Vec::new()),
        Some(Value::String(text)) => serde_json::from_str(text),
        Some(value) => serde_json::from_value(value.clone()),
    };
    parsed.map_err(|error| EngineError::Invalid(format!("{field} must be a list of objects: {error}")))
}

fn parse_entry(entry: EntryInput) -> Result<RevokedCert, String> {
    let EntryInput { serial_number, revocation_time, extensions } = entry;
    let number = serial::parse(&serial_number).and_then(|text| serial::number(&text));
    let secs = revocation_time.as_str().map_or(revocation_time.as_u64(), |text| text.parse().ok().or_else(|| parse_time(text)));
    let date = secs.and_then(|secs| time(secs).ok());
    let extensions = parse_extensions(extensions.unwrap_or_default())?;
    Ok(RevokedCert {
        serial_number: number.ok_or_else(|| format!("serial_number {serial_number:?} is not of the form 1a:2b:3c"))?,
        revocation_date: date
            .ok_or_else(|| format!("revocation_time {revocation_time} is not of the form 2030-01-31T00:00:00Z or 1896048000"))?,
        crl_entry_extensions: (!extensions.is_empty()).then_some(extensions),
    })
}

fn parse_extensions(inputs: Vec<ExtensionInput>) -> Result<Vec<Extension>, String> {
    let parse = |ExtensionInput { id, critical, value }| {
        let extn_id = oid::parse(&id).ok_or_else(|| format!("{id:?} is no OID"))?;
        if [AuthorityKeyIdentifier::OID, CrlNumber::OID, BaseCrlNumber::OID].contains(&extn_id) {
            return Err(format!("the extension {id} is set by the engine"));
        }
        let value = base64::decode(&value).ok().and_then(|der| OctetString::new(der).ok());
        Ok(Extension { extn_id, critical, extn_value: value.ok_or_else(|| format!("the value of {id} is not base64"))? })
    };
    inputs.into_iter().map(parse).collect()
}
