//! Signed messages in the compact and the flattened JSON serialization.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::Deserialize;
use serde_json::{Map, Value};

use super::jwk::Jwk;
use super::public_key::PublicKey;
use crate::hash::Hash;
use coffer_types::Secret;

/// Protected header. Nothing in it is verified.
#[derive(Deserialize)]
pub struct Header {
    /// Signature algorithm.
    pub alg: String,
    /// Key id. In ACME, the URL of the account.
    pub kid: Option<String>,
    /// Key of the signer, in ACME requests without an account.
    pub jwk: Option<Value>,
    nonce: Option<Value>,
    url: Option<Value>,
    crit: Option<Value>,
}

impl Header {
    /// Returns ACME's `nonce`, which may have any type in other protocols.
    pub fn nonce(&self) -> Option<&Value> {
        self.nonce.as_ref()
    }

    /// Returns ACME's `url`.
    pub fn url(&self) -> Option<&str> {
        self.url.as_ref()?.as_str()
    }
}

/// Parsed message whose signature is not verified yet.
pub struct Jws {
    /// Protected header.
    pub header: Header,
    /// Decoded payload.
    pub payload: Vec<u8>,
    signing_input: String,
    signature: Vec<u8>,
}

/// Error if a message cannot be parsed. The text contains nothing of the message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct MalformedJws(pub(super) &'static str);

impl Jws {
    /// Parses the flattened JSON serialization (RFC 7515, 7.2.2).
    ///
    /// # Errors
    /// If the message is invalid, or has an unprotected header or several signatures.
    pub fn flattened(object: &Map<String, Value>) -> Result<Self, MalformedJws> {
        if object.contains_key("header") || object.contains_key("signatures") {
            return Err(MalformedJws("a request has one signature, and no header that is not protected"));
        }
        match ["protected", "payload", "signature"].map(|name| object.get(name).and_then(Value::as_str)) {
            [Some(header), Some(payload), Some(signature)] => Self::from_parts(header, payload, signature),
            _ => Err(MalformedJws("a flattened JWS requires protected, payload and signature")),
        }
    }

    /// Parses the compact serialization (RFC 7515, 7.1).
    pub(super) fn compact(text: &str) -> Result<Self, MalformedJws> {
        match text.splitn(4, '.').collect::<Vec<_>>()[..] {
            [header, payload, signature] => Self::from_parts(header, payload, signature),
            _ => Err(MalformedJws("compact JWS format must have three parts")),
        }
    }

    fn from_parts(header: &str, payload: &str, signature: &str) -> Result<Self, MalformedJws> {
        let decoded = |part: &str| URL_SAFE_NO_PAD.decode(part).map_err(|_| MalformedJws("a part is not base64 for URLs without padding"));
        let signing_input = format!("{header}.{payload}");
        let header: Header = serde_json::from_slice(&decoded(header)?).map_err(|_| MalformedJws("the header is invalid"))?;
        if header.crit.is_some() {
            return Err(MalformedJws("critical header parameters are not supported"));
        }
        Ok(Self { header, payload: decoded(payload)?, signing_input, signature: decoded(signature)? })
    }

    /// Reports whether the header's algorithm is one for `key`, and the signature is valid.
    pub fn is_signed_by(&self, key: &Jwk) -> bool {
        key.key().is_some_and(|key| self.is_verified_by(&key))
    }

    pub(super) fn is_verified_by(&self, key: &PublicKey) -> bool {
        key.verifies(&self.header.alg, self.signing_input.as_bytes(), &self.signature)
    }

    /// Reports whether the signature is the HMAC with `secret`. Returns `None` if the header's algorithm is not an HMAC.
    pub fn is_authenticated_by(&self, secret: &Secret<Vec<u8>>) -> Option<bool> {
        let hash = match self.header.alg.as_str() {
            "HS256" => Hash::Sha2_256,
            "HS384" => Hash::Sha2_384,
            "HS512" => Hash::Sha2_512,
            _ => return None,
        };
        Some(Secret::new(hash.hmac(secret, self.signing_input.as_bytes())).ct_eq(&self.signature))
    }
}
