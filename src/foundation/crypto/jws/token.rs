//! JSON Web Tokens (RFC 7519): compact messages whose payload is a set of claims.

use serde::Deserialize;
use serde_json::{Map, Value};

use super::jwk::Jwk;
use super::message::{Jws, MalformedJws};
use super::public_key::{VerificationKey, is_algorithm};

/// Claims of a token by name.
pub type Claims = Map<String, Value>;

/// Maximum length of another issuer's token in bytes.
const TOKEN_BYTES_MAX: usize = 64 * 1024;

/// Error if a token is refused. The text never contains a complete token.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct JwtError(pub String);

impl JwtError {
    /// Creates an error with this reason.
    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }
}

/// Parsed token of another issuer, whose signature is not verified yet.
pub struct UnverifiedToken {
    jws: Jws,
    claims: Claims,
}

fn parse_compact(text: &str) -> Result<UnverifiedToken, MalformedJws> {
    let jws = Jws::compact(text)?;
    let claims = serde_json::from_slice(&jws.payload).map_err(|_| MalformedJws("the claims are not a JSON object"))?;
    Ok(UnverifiedToken { jws, claims })
}

impl UnverifiedToken {
    /// Parses a token that is signed with one of `algorithms`, or with any supported algorithm if the list is empty.
    ///
    /// # Errors
    /// If the token is malformed, or signed with another algorithm.
    pub fn parse(text: &str, algorithms: &[String]) -> Result<Self, JwtError> {
        let token = if text.len() > TOKEN_BYTES_MAX { Err(MalformedJws("it exceeds the maximum length")) } else { parse_compact(text) };
        let token = token.map_err(|error| JwtError(format!("it is not a signed token: {error}")))?;
        let algorithm = &token.jws.header.alg;
        if !is_algorithm(algorithm) || !(algorithms.is_empty() || algorithms.contains(algorithm)) {
            let name: String = algorithm.chars().take(16).collect();
            return Err(JwtError(format!("the algorithm {name:?} is not allowed")));
        }
        Ok(token)
    }

    /// Returns the claims without verifying the signature.
    pub fn unverified(self) -> Claims {
        self.claims
    }

    /// Returns the claims if one of `keys` signed the token.
    ///
    /// # Errors
    /// Returns the token, so that the caller can try other keys.
    pub fn verified(self, keys: &[VerificationKey]) -> Result<Claims, Box<Self>> {
        match keys.iter().any(|key| self.may_be_of(key) && self.jws.is_verified_by(&key.key)) {
            true => Ok(self.claims),
            false => Err(Box::new(self)),
        }
    }

    /// Explains why none of `keys` verified the token.
    pub fn no_matching_key(&self, keys: &[VerificationKey]) -> JwtError {
        match keys.iter().any(|key| self.may_be_of(key)) {
            true => JwtError::new("no known key verifies the signature"),
            false => JwtError::new("it is signed with an unknown key"),
        }
    }

    /// Compares the key ids. A key or token without one may match.
    fn may_be_of(&self, key: &VerificationKey) -> bool {
        self.jws.header.kid.is_none() || key.id.is_none() || self.jws.header.kid == key.id
    }
}

/// Verifies a token that Coffer has issued, and returns its claims. The token's `kid` and `alg` must be those of one of the public keys.
///
/// # Errors
/// With a text for the client.
pub fn verify(text: &str, keys: &[Map<String, Value>]) -> Result<Claims, &'static str> {
    let UnverifiedToken { jws, claims } = parse_compact(text).map_err(|error| error.0)?;
    let is_named = |key: &&Map<String, Value>| {
        let member = |name: &str| key.get(name).and_then(Value::as_str);
        jws.header.kid.is_some() && member("kid") == jws.header.kid.as_deref() && member("alg") == Some(&jws.header.alg)
    };
    let key = keys.iter().find(is_named).ok_or("unknown key id")?;
    match Jwk::deserialize(Value::Object(key.clone())).is_ok_and(|key| jws.is_signed_by(&key)) {
        true => Ok(claims),
        false => Err("invalid signature"),
    }
}
