//! Imports authorities: certificates, and with `issuers/import/bundle` also their keys.

use serde_json::{Map, Value, json};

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
    let list = |ids: Vec<String>| if ids.is_empty() { Value::Null } else { json!(ids) };
    let reply = Reply::json(json!({
        "existing_issuers": list(old_issuers),
        "existing_keys": list(old_keys),
        "imported_issuers": list(issuer_ids),
        "imported_keys": list(key_ids),
        "mapping": mapping,
    }));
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
        if let Some(id) = keys::find(storage, &public)? {
            old.push(id);
            continue;
        }
        let id = keys::add(call, storage, "", key)?;
        issuers::bind(storage, &id, &public)?;
        new.push(id);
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
        let id = issuers::add(call, storage, "", &key_id, &certificate)?;
        mapping.insert(id.clone(), key_id.into());
        new.push(id);
    }
    prefer_with_key(storage, &new)?;
    Ok((new, old, mapping))
}

/// The first issuer becomes the default. In a chain, it is the first one with a key.
fn prefer_with_key(storage: &mut Storage<'_>, new: &[String]) -> Result<(), EngineError> {
    let mut defaults = ISSUERS.defaults(storage)?;
    let has_key = |storage: &mut Storage<'_>, id: &String| {
        Ok::<_, EngineError>(issuers::load(storage, id)?.is_some_and(|issuer| !issuer.key_id.is_empty()))
    };
    if !new.contains(&defaults.default) || has_key(storage, &defaults.default.clone())? {
        return Ok(());
    }
    for id in new {
        if has_key(storage, id)? {
            defaults.default.clone_from(id);
            ISSUERS.set_defaults(storage, &defaults);
            break;
        }
    }
    Ok(())
}
