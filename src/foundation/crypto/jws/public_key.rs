//! Public keys, and the algorithms that they verify.

use aws_lc_rs::signature::{self, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm};
use serde::Deserialize;
use serde_json::Value;
use x509_parser::prelude::{FromDer, SubjectPublicKeyInfo, X509Certificate};
use x509_parser::public_key::PublicKey as Parsed;

use super::jwk::Jwk;
use coffer_types::pem;

/// Elliptic curve, with the only algorithm of its keys.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct Curve {
    /// Name in `crv`.
    pub(super) name: &'static str,
    pub(super) algorithm: &'static str,
    /// Length of a coordinate in bytes.
    pub(super) width: usize,
    oid: &'static str,
}

pub(super) static NIST_CURVES: [Curve; 3] = [
    Curve { name: "P-256", algorithm: "ES256", width: 32, oid: "1.2.840.10045.3.1.7" },
    Curve { name: "P-384", algorithm: "ES384", width: 48, oid: "1.3.132.0.34" },
    Curve { name: "P-521", algorithm: "ES512", width: 66, oid: "1.3.132.0.35" },
];
pub(super) static ED25519: Curve = Curve { name: "Ed25519", algorithm: "EdDSA", width: 32, oid: "1.3.101.112" };

enum Verifier {
    Rsa(&'static RsaParameters),
    Curve(&'static dyn VerificationAlgorithm),
}

/// Returns the verifier of an algorithm of RFC 7518 or RFC 8037.
fn verifier(algorithm: &str) -> Option<Verifier> {
    Some(match algorithm {
        "RS256" => Verifier::Rsa(&signature::RSA_PKCS1_2048_8192_SHA256),
        "RS384" => Verifier::Rsa(&signature::RSA_PKCS1_2048_8192_SHA384),
        "RS512" => Verifier::Rsa(&signature::RSA_PKCS1_2048_8192_SHA512),
        "PS256" => Verifier::Rsa(&signature::RSA_PSS_2048_8192_SHA256),
        "PS384" => Verifier::Rsa(&signature::RSA_PSS_2048_8192_SHA384),
        "PS512" => Verifier::Rsa(&signature::RSA_PSS_2048_8192_SHA512),
        "ES256" => Verifier::Curve(&signature::ECDSA_P256_SHA256_FIXED),
        "ES384" => Verifier::Curve(&signature::ECDSA_P384_SHA384_FIXED),
        "ES512" => Verifier::Curve(&signature::ECDSA_P521_SHA512_FIXED),
        "EdDSA" => Verifier::Curve(&signature::ED25519),
        _ => return None,
    })
}

/// Reports whether signatures of the algorithm can be verified.
pub fn is_algorithm(name: &str) -> bool {
    verifier(name).is_some()
}

/// Numbers of a public key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum PublicKey {
    /// Neither number has leading zeros.
    Rsa { modulus: Vec<u8>, exponent: Vec<u8> },
    /// Point on the curve, encoded as in SEC 1 or RFC 8032.
    Curve(&'static Curve, Vec<u8>),
}

impl PublicKey {
    pub(super) fn rsa(modulus: &[u8], exponent: &[u8]) -> Self {
        let trimmed = |number: &[u8]| number.iter().copied().skip_while(|byte| *byte == 0).collect();
        Self::Rsa { modulus: trimmed(modulus), exponent: trimmed(exponent) }
    }

    /// Parses a `SubjectPublicKeyInfo`.
    pub(super) fn from_spki(der: &[u8]) -> Option<Self> {
        let (_, info) = SubjectPublicKeyInfo::from_der(der).ok()?;
        match info.parsed().ok()? {
            Parsed::RSA(key) => Some(Self::rsa(key.modulus, key.exponent)),
            Parsed::EC(point) => {
                let oid = info.algorithm.parameters.as_ref()?.as_oid().ok()?.to_id_string();
                Some(Self::Curve(NIST_CURVES.iter().find(|curve| curve.oid == oid)?, point.data().to_vec()))
            }
            Parsed::Unknown(key) if info.algorithm.algorithm.to_id_string() == ED25519.oid => Some(Self::Curve(&ED25519, key.to_vec())),
            _ => None,
        }
    }

    /// Reports whether `algorithm` is one for this key, and the signature is valid.
    pub(super) fn verifies(&self, algorithm: &str, message: &[u8], signature: &[u8]) -> bool {
        match (self, verifier(algorithm)) {
            (Self::Rsa { modulus, exponent }, Some(Verifier::Rsa(parameters))) => {
                RsaPublicKeyComponents { n: modulus, e: exponent }.verify(parameters, message, signature).is_ok()
            }
            (Self::Curve(curve, point), Some(Verifier::Curve(verifier))) if curve.algorithm == algorithm => {
                UnparsedPublicKey::new(verifier, point).verify(message, signature).is_ok()
            }
            _ => false,
        }
    }
}

/// Public key of an issuer of tokens.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VerificationKey {
    /// Key id (`kid`), if the key has one.
    pub id: Option<String>,
    pub(super) key: PublicKey,
}

impl VerificationKey {
    /// Reads a key of a JSON Web Key Set. Returns `None` if the key is not for signatures, or its type is not supported.
    pub fn from_jwk(jwk: &Value) -> Option<Self> {
        #[derive(Deserialize)]
        struct Member {
            kid: Option<String>,
            #[serde(rename = "use")]
            used_for: Option<String>,
        }
        let member = Member::deserialize(jwk).ok().filter(|member| member.used_for.as_ref().is_none_or(|used_for| used_for == "sig"))?;
        Some(Self { id: member.kid, key: Jwk::deserialize(jwk).ok()?.key()? })
    }

    /// Reads a PEM public key, or the key of a PEM certificate.
    pub fn from_pem(text: &str) -> Option<Self> {
        let der = pem::first_block(text.as_bytes()).ok()?.der;
        let key = PublicKey::from_spki(&der).or_else(|| PublicKey::from_spki(X509Certificate::from_der(&der).ok()?.1.public_key().raw))?;
        Some(Self { id: None, key })
    }
}
