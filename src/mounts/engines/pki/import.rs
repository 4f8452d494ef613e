//! Imports authorities: certificates, and with `issuers/import/bundle` also their keys.

use serde_json::{Map, Value, json};

use super::issuers::Issuer;
use super::references::ISSUERS;
use super::x509::certificate::ParsedCertificate;
use super::x509::key_pair::KeyPair;
use super::x509::pem;
use super::{issuers, keys, urls};
use coffer_sdk::{Call, EngineError, Reply, Storage};

/// Shorter than any certificate or key: the client has sent a file name.
const LEN_MIN: usize = 75;

/// Maximum number of PEM blocks in a bundle. Each is compared with all others.
const BLOCKS_MAX: usize = 64;

/// Returns the blocks of PEM in `text`, with their labels.
///
/// # Errors
/// With a text for the client.
pub(super) fn blocks(text: &str) -> Result<Vec<(String, Vec<u8>)>, EngineError> {
    if text.len() < LEN_MIN {
        return Err(EngineError::invalid(
            "provided data for import was too short; perhaps a path was passed to the API rather than the contents of a PEM file",
        ));
    }
    let blocks = pem::blocks(text).filter(|blocks| !blocks.is_empty());
    let blocks = blocks.ok_or_else(|| EngineError::invalid("error when parsing block 1: invalid PEM data"))?;
    if blocks.iter().any(|(_, der)| der.is_empty()) {
        return Err(EngineError::invalid("provided PEM block contained no data"));
    }
    if blocks.len() > BLOCKS_MAX {
        return Err(EngineError::invalid(format!("a bundle holds at most {BLOCKS_MAX} certificates and keys")));
    }
    Ok(blocks)
}

/// `POST intermediate/set-signed`, `issuers/import/cert`, and with keys `issuers/import/bundle` and `config/ca`.
pub(super) fn import(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let takes_keys = ["issuers/import/bundle", "config/ca"].contains(&call.path);
    let of = |field| call.data().text(field).map(Option::unwrap_or_default);
    let text = match (of("pem_bundle")?, of("certificate")?) {
        (bundle, certificate) if bundle.is_empty() && certificate.is_empty() => {
            return Err(EngineError::invalid("'pem_bundle' and 'certificate' parameters were empty"));
        }
        (bundle, certificate) if !bundle.is_empty() && !certificate.is_empty() => {
            return Err(EngineError::invalid("'pem_bundle' and 'certificate' parameters were both provided"));
        }
        (bundle, certificate) => bundle + &certificate,
    };
    let (mut certificates, mut result) = (Vec::new(), Vec::new());
    for (label, der) in blocks(&text)? {
        match label.as_str() {
            pem::CERTIFICATE => certificates.push(certificate(der, certificates.len())?),
            // OpenSSL writes this block before EC keys.
            "EC PARAMETERS" => {}
            _ if label.ends_with("PRIVATE KEY") && !takes_keys => {
                return Err(EngineError::invalid(
                    "private keys found in the PEM bundle but not allowed by the path; use /issuers/import/bundle",
                ));
            }
            _ => {
                let failure =
                    || EngineError::invalid(format!("a block called {label:?} is neither a certificate nor a key that is supported"));
                result.push(KeyPair::of_pem(&label, &der).ok_or_else(failure)?);
            }
        }
    }
    let (key_ids, old_keys) = take_keys(call, storage, &result)?;
    let (issuer_ids, old_issuers, mapping) = take_certificates(call, storage, certificates)?;
    issuers::rechain(storage)?;
    let warnings = adopt(storage, &issuer_ids)?;
    let list = |ids: Vec<String>| if ids.is_empty() { Value::Null } else { json!(ids) };
    let mut reply = Reply::json(json!({
        "existing_issuers": list(old_issuers),
        "existing_keys": list(old_keys),
        "imported_issuers": list(issuer_ids),
        "imported_keys": list(key_ids),
        "mapping": mapping,
    }));
    reply.warnings.extend(warnings);
    Ok(if urls::load(storage)?.is_empty() { reply.warn(super::authority::NO_URLS) } else { reply })
}

fn certificate(der: Vec<u8>, at: usize) -> Result<ParsedCertificate, EngineError> {
    let failure = |why: String| EngineError::Invalid(format!("Error parsing issuer {at}: {why}"));
    let certificate = ParsedCertificate::new(der).map_err(|error| failure(error.to_string()))?;
    if certificate.is_ca() { Ok(certificate) } else { Err(failure("Refusing to import non-CA certificate".to_owned())) }
}

/// Returns the ids of new keys and of existing ones.
fn take_keys(call: &Call<'_>, storage: &mut Storage<'_>, result: &[KeyPair]) -> Result<(Vec<String>, Vec<String>), EngineError> {
    let (mut new, mut old) = (Vec::new(), Vec::new());
    for key in result {
        let public = key.public()?;
        let (id, ids) = match keys::find(storage, &public)? {
            Some(id) => (id, &mut old),
            None => (keys::add(call, storage, "", key)?, &mut new),
        };
        issuers::bind(storage, &id, &public)?;
        ids.push(id);
    }
    Ok((new, old))
}

/// Returns the ids of new issuers and of existing ones, and the key of each.
fn take_certificates(
    call: &Call<'_>,
    storage: &mut Storage<'_>,
    certificates: Vec<ParsedCertificate>,
) -> Result<(Vec<String>, Vec<String>, Map<String, Value>), EngineError> {
    let (mut new, mut old, mut mapping) = (Vec::new(), Vec::new(), Map::new());
    for certificate in certificates {
        let text = pem::encode(pem::CERTIFICATE, &certificate.der);
        if let Some(issuer) = issuers::all(storage)?.into_iter().find(|issuer| issuer.certificate == text) {
            mapping.insert(issuer.issuer_id.clone(), issuer.key_id.into());
            old.push(issuer.issuer_id);
            continue;
        }
        let key_id = keys::find(storage, certificate.key())?.unwrap_or_default();
        let id = issuers::add(call, storage, "", &key_id, &certificate, None)?;
        mapping.insert(id.clone(), key_id.into());
        new.push(id);
    }
    Ok((new, old, mapping))
}

/// Selects the default among the `new` issuers that have a key. Returns warnings about them.
fn adopt(storage: &mut Storage<'_>, new: &[String]) -> Result<Vec<String>, EngineError> {
    let all = issuers::all(storage)?;
    let with_key = |id: &String| all.iter().find(|issuer| issuer.issuer_id == *id && !issuer.key_id.is_empty());
    let signers: Vec<&Issuer> = new.iter().filter_map(with_key).collect();
    let mut warnings = Vec::new();
    match signers[..] {
        [] => {}
        [only] => ISSUERS.added(storage, &only.issuer_id)?,
        [first, ..] => {
            ISSUERS.set_if_unset(storage, &first.issuer_id)?;
            warnings.push("Several imported issuers have a key: check the default in config/issuers.".to_owned());
        }
    }
    for issuer in signers {
        if !issuers::has_list_signer(&all, &issuer.parsed()?)? {
            warnings.push(format!("The key usage of issuer {} lacks cRLSign, so it has no revocation list.", issuer.issuer_id));
        }
    }
    Ok(warnings)
}
