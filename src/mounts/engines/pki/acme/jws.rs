//! ACME's rules for signed requests (RFC 8555, 6.2), and the problems that it reports for them.

use serde::de::DeserializeOwned;
use serde_json::{Map, Value};
use x509_cert::der::Encode;
use x509_cert::spki::SubjectPublicKeyInfoOwned;

use super::problem::{BAD_PUBLIC_KEY, BAD_SIGNATURE_ALGORITHM, MALFORMED, Problem, UNAUTHORIZED};
use coffer_crypto::jws::{Jwk, Jws};
use coffer_types::Secret;

/// Algorithms of account keys: one for each type of key.
const ALGORITHMS: [&str; 5] = ["ES256", "ES384", "ES512", "RS256", "EdDSA"];

/// Parses JSON.
///
/// # Errors
/// If it is invalid.
pub fn read<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Problem> {
    serde_json::from_slice(bytes).map_err(|error| Problem::new(MALFORMED, format!("the payload is not what is expected here: {error}")))
}

/// Parses a request without verifying it.
///
/// # Errors
/// If it is invalid, or has parts that ACME does not allow.
pub fn read_request(object: &Map<String, Value>) -> Result<Jws, Problem> {
    Jws::flattened(object).map_err(|error| Problem::new(MALFORMED, error.to_string()))
}

/// Parses the key of an account.
///
/// # Errors
/// If the key is invalid or its type is not supported.
pub fn read_key(value: &Value) -> Result<Jwk, Problem> {
    const EXPECTED: &str = "jwk is no key that is taken here: EC (P-256, P-384, P-521), RSA of 2048 bits or more, or Ed25519";
    Jwk::canonical(value).ok_or_else(|| Problem::new(BAD_PUBLIC_KEY, EXPECTED))
}

/// Verifies the signature of `key`.
///
/// # Errors
/// If the algorithm is not that of the key, or the signature is invalid.
pub fn check_signature(request: &Jws, key: &Jwk) -> Result<(), Problem> {
    let expected = key.default_algorithm();
    if request.header.alg != expected {
        let algorithm: String = request.header.alg.chars().take(16).collect();
        let text = format!("a key of this type signs with {expected}, and not with {algorithm:?}");
        return Err(Problem::new(BAD_SIGNATURE_ALGORITHM, text).with_algorithms(&ALGORITHMS));
    }
    if request.is_signed_by(key) { Ok(()) } else { Err(Problem::new(MALFORMED, "the signature is not that of the key")) }
}

/// Verifies the HMAC of an external account binding.
///
/// # Errors
/// If the signature is invalid.
pub fn check_binding(binding: &Jws, secret: &Secret<Vec<u8>>) -> Result<(), Problem> {
    match binding.is_authenticated_by(secret) {
        Some(true) => Ok(()),
        Some(false) => Err(Problem::new(UNAUTHORIZED, "the external account is bound with another key")),
        None => Err(Problem::new(MALFORMED, "an external account is bound with HS256, HS384 or HS512")),
    }
}

/// Compares with the key of a certificate or a certificate signing request.
pub fn is_same_key(key: &Jwk, other: &SubjectPublicKeyInfoOwned) -> bool {
    other.to_der().is_ok_and(|der| key.matches_spki(&der))
}
