//! Certificates of signing keys: `keys/:name/csr` signs certificate signing requests (PKCS#10), and `keys/:name/set-certificate` stores the chain
//! that an authority issued. The private key stays in the mount.

use serde_json::json;
use x509_cert::certificate::Certificate;
use x509_cert::der::asn1::{Any, BitString};
use x509_cert::der::oid::db::{rfc5912, rfc8410};
use x509_cert::der::{Decode, Encode};
use x509_cert::ext::pkix::BasicConstraints;
use x509_cert::name::Name;
use x509_cert::request::{CertReq, CertReqInfo, Version as RequestVersion};
use x509_cert::spki::{AlgorithmIdentifierOwned, SubjectPublicKeyInfoOwned};

use super::ecdsa::SignatureEncoding;
use super::key_type::KeyType;
use super::open_keys::{OpenVersion, VersionCipher};
use super::rsa::{MessageHash, Padding};
use super::transit_key::{self, TransitKey};
use super::{Transit, ed25519, key_name, material};
use coffer_crypto::hash::Hash;
use coffer_sdk::toolkit::{der, run_cpu_bound};
use coffer_sdk::{Call, EngineError, FieldData, Reply, Storage, base64};
use coffer_types::pem;

/// Maximum number of certificates in a chain.
const CHAIN_MAX: usize = 16;

/// `POST keys/:name/csr`: signs a new request, or one with the subject and attributes of another.
pub(super) async fn sign_request(engine: &Transit, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let (name, data) = (key_name(call)?, call.data());
    let key = engine.keys.open(storage, name)?.ok_or_else(|| unknown(name))?;
    let key_type = check(&key.ring)?;
    let template = data.text("csr")?.filter(|csr| !csr.is_empty()).map(|csr| template(&csr)).transpose()?;
    let version = key.version(storage, version_number(data, &key.ring, "could not create the csr")?)?;
    let signed = run_cpu_bound(key_type.is_slow(), move || sign(key_type, &version, template));
    let csr = der::pem("CERTIFICATE REQUEST", &signed.await??);
    Ok(Reply::json(json!({ "name": name, "type": key_type.name(), "csr": csr })))
}

/// `POST keys/:name/set-certificate`: stores the certificate chain of a version, in place of an earlier one.
pub(super) fn set_certificate(call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let (name, data) = (key_name(call)?, call.data());
    let ring = transit_key::load(storage, name)?.ok_or_else(|| unknown(name))?;
    let key_type = check(&ring)?;
    let chain = parse_chain(&data.text("certificate_chain")?.unwrap_or_default())?;
    let number = version_number(data, &ring, "failed to persist certificate chain")?;
    let mut version = transit_key::version(storage, name, number)?;
    let leaf_key = chain[0].tbs_certificate.subject_public_key_info.to_der()?;
    let leaf_key = material::public_of_spki(key_type, &leaf_key);
    let leaf_key = leaf_key.map_err(|_| not_stored(format!("the key of the leaf certificate is not of type {}", key_type.name())))?;
    if leaf_key != version.material.public {
        return Err(not_stored("leaf certificate public key does not match the selected key version"));
    }
    version.certificate_chain = chain.iter().map(|one| Ok(base64::encode(&one.to_der()?))).collect::<Result<_, EngineError>>()?;
    transit_key::put_version(storage, name, number, &version);
    transit_key::save(storage, name, Some(&ring), &ring);
    // As in Vault, the name of the field has a hyphen.
    Ok(Reply::json(json!({ "name": name, "type": key_type.name(), "certificate-chain": version.chain_pem() })))
}

fn unknown(name: &str) -> EngineError {
    EngineError::invalid(format!("key with provided name '{name}' not found"))
}

fn not_stored(why: impl std::fmt::Display) -> EngineError {
    EngineError::invalid(format!("failed to persist certificate chain: {why}"))
}

/// Returns the type of a key that can have certificates.
fn check(ring: &TransitKey) -> Result<KeyType, EngineError> {
    super::managed::refuse(ring.key_type, "certificates")?;
    if !ring.key_type.signs() {
        return Err(EngineError::invalid(format!("key type '{}' does not support signing", ring.key_type.name())));
    }
    if ring.derived {
        return Err(EngineError::invalid("operation not supported for keys with derivation enabled"));
    }
    Ok(ring.key_type)
}

/// Returns the version that a request names; 0 is the newest.
fn version_number(data: &FieldData, ring: &TransitKey, action: &str) -> Result<u32, EngineError> {
    match u32::try_from(data.integer("version")?.unwrap_or(0)) {
        Ok(0) => Ok(ring.latest),
        Ok(number) if (ring.first()..=ring.latest).contains(&number) => Ok(number),
        _ => Err(EngineError::invalid(format!("{action}: no such key version"))),
    }
}

/// Returns the request whose subject and attributes are used. Its key and its signature are replaced, so they are not checked.
fn template(csr: &str) -> Result<CertReqInfo, EngineError> {
    let block = pem::first_block(csr.as_bytes()).map_err(|_| EngineError::invalid("could not decode PEM CSR"))?;
    let request = CertReq::from_der(&block.der);
    request.map(|request| request.info).map_err(|error| EngineError::invalid(format!("could not parse the provided CSR: {error}")))
}

fn sign(key_type: KeyType, version: &OpenVersion, template: Option<CertReqInfo>) -> Result<Vec<u8>, EngineError> {
    let public = &version.material.public;
    let public = if key_type == KeyType::Ed25519 { ed25519::spki(public) } else { public.clone() };
    let public_key = SubjectPublicKeyInfoOwned::from_der(&public)?;
    let info = match template {
        Some(template) => CertReqInfo { public_key, ..template },
        None => CertReqInfo { version: RequestVersion::V1, subject: Name::default(), public_key, attributes: Default::default() },
    };
    let (message, (algorithm, hash)) = (info.to_der()?, algorithm(key_type));
    let signature = match &version.key {
        VersionCipher::Ed25519(key) => key.sign(&message).map(Ok),
        VersionCipher::Ecdsa(key) => key.sign(SignatureEncoding::Asn1, &hash.digest(&message)),
        VersionCipher::Rsa(key) => key.sign(Padding::Pkcs1, MessageHash { by: Some(hash), bytes: &hash.digest(&message) }),
        _ => None,
    };
    let signature = signature.ok_or_else(|| EngineError::invalid("the requested version has no private key"))??;
    Ok(CertReq { info, algorithm, signature: BitString::from_bytes(&signature)? }.to_der()?)
}

/// Returns the signature algorithm of a key, with the hash that is as long as its curve. Ed25519 signs the message itself.
fn algorithm(key_type: KeyType) -> (AlgorithmIdentifierOwned, Hash) {
    let (oid, hash) = match key_type {
        KeyType::Ed25519 => (rfc8410::ID_ED_25519, Hash::Sha2_512),
        KeyType::P256 => (rfc5912::ECDSA_WITH_SHA_256, Hash::Sha2_256),
        KeyType::P384 => (rfc5912::ECDSA_WITH_SHA_384, Hash::Sha2_384),
        KeyType::P521 => (rfc5912::ECDSA_WITH_SHA_512, Hash::Sha2_512),
        _ => (rfc5912::SHA_256_WITH_RSA_ENCRYPTION, Hash::Sha2_256),
    };
    (AlgorithmIdentifierOwned { oid, parameters: key_type.is_rsa().then(Any::null) }, hash)
}

/// Parses a chain in PEM: a leaf certificate, and those of the authorities above it.
fn parse_chain(text: &str) -> Result<Vec<Certificate>, EngineError> {
    let blocks = pem::blocks(text.as_bytes()).map_err(|_| EngineError::invalid("could not decode a PEM block in the certificate chain"))?;
    let blocks: Vec<_> = blocks.iter().filter(|block| block.label == "CERTIFICATE").collect();
    if blocks.len() > CHAIN_MAX {
        return Err(EngineError::invalid(format!("the certificate chain has {} certificates, the limit is {CHAIN_MAX}", blocks.len())));
    }
    let chain: Result<Vec<Certificate>, _> = blocks.iter().map(|block| Certificate::from_der(&block.der)).collect();
    let chain = chain.map_err(|error| EngineError::invalid(format!("failed to parse a certificate of the chain: {error}")))?;
    match &chain[..] {
        [] => Err(EngineError::invalid("provided certificate chain did not contain any valid PEM encoded certificate")),
        [leaf, ..] if is_ca(leaf) => Err(not_stored("certificate in the first element is not a valid leaf certificate")),
        [_, .., last] if !is_ca(last) => Err(not_stored("certificate in the last element is not a valid CA certificate")),
        _ => Ok(chain),
    }
}

fn is_ca(certificate: &Certificate) -> bool {
    matches!(certificate.tbs_certificate.get::<BasicConstraints>(), Ok(Some((_, constraints))) if constraints.ca)
}
