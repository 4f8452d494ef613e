//! Public JSON Web Keys (RFC 7517, RFC 8037) and their thumbprints (RFC 7638).

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::public_key::{ED25519, NIST_CURVES, PublicKey};
use crate::mac::sha256;

/// Lengths of an RSA modulus that can verify a signature.
const MODULUS_BYTES: std::ops::RangeInclusive<usize> = 256..=1024;

/// The members of a JWK that define the public key. ACME accounts store this type.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Jwk(Members);

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "kty")]
enum Members {
    #[serde(rename = "EC")]
    Ec { crv: String, x: String, y: String },
    #[serde(rename = "RSA")]
    Rsa { e: String, n: String },
    #[serde(rename = "OKP")]
    Okp { crv: String, x: String },
}

impl Jwk {
    /// Parses a key in its canonical encoding, so that it has only one thumbprint. An RSA key needs 2048 to 8192 bits.
    pub fn canonical(value: &Value) -> Option<Self> {
        let jwk = Self::deserialize(value).ok()?;
        let key = jwk.key()?;
        let is_usable = match &key {
            PublicKey::Rsa { modulus, exponent } => MODULUS_BYTES.contains(&modulus.len()) && !exponent.is_empty(),
            PublicKey::Curve(..) => true,
        };
        (is_usable && Self::of(&key)? == jwk).then_some(jwk)
    }

    /// Returns the thumbprint.
    pub fn thumbprint(&self) -> String {
        let canonical = match &self.0 {
            Members::Ec { crv, x, y } => format!(r#"{{"crv":"{crv}","kty":"EC","x":"{x}","y":"{y}"}}"#),
            Members::Rsa { e, n } => format!(r#"{{"e":"{e}","kty":"RSA","n":"{n}"}}"#),
            Members::Okp { crv, x } => format!(r#"{{"crv":"{crv}","kty":"OKP","x":"{x}"}}"#),
        };
        URL_SAFE_NO_PAD.encode(sha256(canonical.as_bytes()))
    }

    /// Returns the algorithm of the key's curve, or `RS256` for RSA.
    pub fn default_algorithm(&self) -> &'static str {
        match self.key() {
            Some(PublicKey::Curve(curve, _)) => curve.algorithm,
            _ => "RS256",
        }
    }

    /// Reports whether a DER `SubjectPublicKeyInfo` contains this key.
    pub fn matches_spki(&self, der: &[u8]) -> bool {
        self.key().is_some_and(|key| PublicKey::from_spki(der) == Some(key))
    }

    /// Encodes a key. Returns `None` for a compressed point.
    pub(super) fn of(key: &PublicKey) -> Option<Self> {
        let encoded = |number: &[u8]| URL_SAFE_NO_PAD.encode(number);
        Some(Self(match key {
            PublicKey::Rsa { modulus, exponent } => Members::Rsa { e: encoded(exponent), n: encoded(modulus) },
            PublicKey::Curve(curve, point) if **curve == ED25519 => Members::Okp { crv: curve.name.to_owned(), x: encoded(point) },
            PublicKey::Curve(curve, point) => {
                let (x, y) = point.strip_prefix(&[4])?.split_at_checked(curve.width)?;
                Members::Ec { crv: curve.name.to_owned(), x: encoded(x), y: encoded(y) }
            }
        }))
    }

    /// Decodes the key. Accepts padding, and leading zeros in RSA numbers, because some providers publish them.
    pub(super) fn key(&self) -> Option<PublicKey> {
        let number = |text: &str| URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok();
        let coordinate = |text: &str, width: usize| number(text).filter(|bytes| bytes.len() == width);
        match &self.0 {
            Members::Rsa { e, n } => Some(PublicKey::rsa(&number(n)?, &number(e)?)),
            Members::Okp { crv, x } => Some(PublicKey::Curve(&ED25519, coordinate(x, ED25519.width).filter(|_| crv == ED25519.name)?)),
            Members::Ec { crv, x, y } => {
                let curve = NIST_CURVES.iter().find(|curve| curve.name == crv)?;
                Some(PublicKey::Curve(curve, [vec![4], coordinate(x, curve.width)?, coordinate(y, curve.width)?].concat()))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Examples of RFC 7638, 3.1, and of RFC 8037, A.3.
    #[test]
    fn thumbprints_match_the_test_vectors() {
        let n = "0vx7agoebGcQSuuPiLJXZptN9nndrQmbXEps2aiAFbWhM78LhWx4cbbfAAtVT86zwu1RK7aPFFxuhDR1L6tSoc_BJECPebWKRXjBZCiFV4n3oknjhMstn64tZ_2W-5JsGY4Hc5n9yBXArwl93lqt7_RN5w6Cf0h4QyQ5v-65YGjQR0_FDW2QvzqY368QQMicAtaSqzs8KJZgnYb9c7d0zgdAZHzu6qMQvRL5hajrn1n91CbOpbISD08qNLyrdkt-bFTWhAI4vMQFh6WeZu0fM4lFd2NcRwr3XPksINHaQ-G_xBniIqbw0Ls1jF44-csFCur-kEgU8awapJzKnqDKgw";
        let ed25519 = "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo";
        for (key, expected) in [
            (
                json!({ "kty": "RSA", "n": n, "e": "AQAB", "alg": "RS256", "kid": "2011-04-29" }),
                "NzbLsXh8uDCcd-6MNwXF4W_7noWXFZAfHkxZsRGC9Xs",
            ),
            (json!({ "kty": "OKP", "crv": "Ed25519", "x": ed25519 }), "kPrK_qmxVWaYVA9wwBF6Iuo3vVzz7TxHCTwXBygrS4k"),
        ] {
            assert_eq!(Jwk::canonical(&key).unwrap().thumbprint(), expected);
        }
    }

    #[test]
    fn the_stored_form_has_only_the_members_of_the_key() {
        let x = URL_SAFE_NO_PAD.encode([7; 32]);
        let key = Jwk::canonical(&json!({ "kty": "EC", "crv": "P-256", "x": x, "y": x, "kid": "k" })).unwrap();
        assert_eq!(json!(key), json!({ "kty": "EC", "crv": "P-256", "x": x, "y": x }));
    }

    #[test]
    fn ambiguous_key_encodings_are_rejected() {
        let x = URL_SAFE_NO_PAD.encode([7; 32]);
        for invalid in [
            json!({}),
            json!({ "kty": "oct", "k": x }),
            json!({ "kty": "EC", "crv": "P-256", "x": x, "y": URL_SAFE_NO_PAD.encode([7; 31]) }),
            json!({ "kty": "EC", "crv": "secp256k1", "x": x, "y": x }),
            json!({ "kty": "RSA", "e": "AQAB", "n": URL_SAFE_NO_PAD.encode([7; 128]) }),
            json!({ "kty": "RSA", "e": "AQAB", "n": URL_SAFE_NO_PAD.encode([&[0][..], &[7; 256]].concat()) }),
            json!({ "kty": "OKP", "crv": "Ed25519", "x": format!("{x}=") }),
        ] {
            assert!(Jwk::canonical(&invalid).is_none(), "{invalid}");
        }
    }
}
