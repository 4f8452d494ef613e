//! Signature algorithms: which one a key signs with, the names in the API and in certificates, and verification.

use std::sync::LazyLock;

use aws_lc_rs::signature::{
    ECDSA_P256_SHA1_ASN1, ECDSA_P521_SHA1_ASN1, RSA_PKCS1_2048_8192_SHA1_FOR_LEGACY_USE_ONLY, RSA_PKCS1_SHA256, RSA_PKCS1_SHA384,
    RSA_PKCS1_SHA512, RSA_PSS_SHA256, RSA_PSS_SHA384, RSA_PSS_SHA512, RsaSignatureEncoding, UnparsedPublicKey, VerificationAlgorithm,
};
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls_pki_types::{AlgorithmIdentifier, alg_id};
use x509_cert::der::asn1::{AnyRef, BitStringRef, ObjectIdentifier};
use x509_cert::der::oid::db::rfc5912::SHA_1_WITH_RSA_ENCRYPTION;
use x509_cert::der::{self, Decode, Encode};
use x509_cert::spki::{AlgorithmIdentifierOwned, SubjectPublicKeyInfoOwned};

use super::key_type::{Curve, KeyType};
use coffer_crypto::hash::Hash;

/// A signature algorithm. Curves use the hash of their length.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Algorithm {
    RsaSha256,
    RsaSha384,
    RsaSha512,
    PssSha256,
    PssSha384,
    PssSha512,
    Ecdsa(Curve),
    Ed25519,
}

/// The names in `revocation_signature_algorithm`.
const NAMES: [(&str, Algorithm); 10] = [
    ("SHA256WithRSA", Algorithm::RsaSha256),
    ("SHA384WithRSA", Algorithm::RsaSha384),
    ("SHA512WithRSA", Algorithm::RsaSha512),
    ("SHA256WithRSAPSS", Algorithm::PssSha256),
    ("SHA384WithRSAPSS", Algorithm::PssSha384),
    ("SHA512WithRSAPSS", Algorithm::PssSha512),
    ("ECDSAWithSHA256", Algorithm::Ecdsa(Curve::P256)),
    ("ECDSAWithSHA384", Algorithm::Ecdsa(Curve::P384)),
    ("ECDSAWithSHA512", Algorithm::Ecdsa(Curve::P521)),
    ("Ed25519", Algorithm::Ed25519),
];

impl Algorithm {
    /// Returns the algorithm of a key. `signature_bits` and `use_pss` are for RSA keys only.
    pub fn of(key: KeyType, signature_bits: i64, use_pss: bool) -> Self {
        match (key, signature_bits, use_pss) {
            (KeyType::Rsa(_), 384, false) => Self::RsaSha384,
            (KeyType::Rsa(_), 512, false) => Self::RsaSha512,
            (KeyType::Rsa(_), _, false) => Self::RsaSha256,
            (KeyType::Rsa(_), 384, true) => Self::PssSha384,
            (KeyType::Rsa(_), 512, true) => Self::PssSha512,
            (KeyType::Rsa(_), _, true) => Self::PssSha256,
            (KeyType::Ec(curve), ..) => Self::Ecdsa(curve),
            (KeyType::Ed25519, ..) => Self::Ed25519,
        }
    }

    /// Parses a name of the API, case-insensitively.
    pub fn parse(name: &str) -> Option<Self> {
        NAMES.into_iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, algorithm)| algorithm)
    }

    /// Returns the name in the API.
    pub fn name(self) -> &'static str {
        NAMES.into_iter().find(|(_, algorithm)| *algorithm == self).map_or("", |(name, _)| name)
    }

    /// Reports whether a key of this type supports the algorithm.
    pub fn is_of(self, key: KeyType) -> bool {
        match key {
            KeyType::Rsa(_) => self.rsa_encoding().is_some(),
            _ => self == Self::of(key, 0, false),
        }
    }

    pub fn hash(self) -> Hash {
        match self {
            Self::RsaSha256 | Self::PssSha256 | Self::Ecdsa(Curve::P256) => Hash::Sha2_256,
            Self::RsaSha384 | Self::PssSha384 | Self::Ecdsa(Curve::P384) => Hash::Sha2_384,
            Self::RsaSha512 | Self::PssSha512 | Self::Ecdsa(Curve::P521) | Self::Ed25519 => Hash::Sha2_512,
        }
    }

    /// Returns the length of the hash, as in `signature_bits`.
    pub fn hash_bits(self) -> i64 {
        match self.hash() {
            Hash::Sha2_384 => 384,
            Hash::Sha2_512 => 512,
            _ => 256,
        }
    }

    pub fn is_pss(self) -> bool {
        matches!(self, Self::PssSha256 | Self::PssSha384 | Self::PssSha512)
    }

    /// Returns the sequence of `tbs`, this algorithm and `signature`.
    pub fn append_signature(self, tbs: &[u8], signature: &[u8]) -> der::Result<Vec<u8>> {
        let content = [tbs, &self.identifier()?.to_der()?, &BitStringRef::from_bytes(signature)?.to_der()?].concat();
        AnyRef::new(der::Tag::Sequence, &content)?.to_der()
    }

    /// Returns the encoding of RSA signatures; `None` for other algorithms.
    pub(super) fn rsa_encoding(self) -> Option<&'static RsaSignatureEncoding> {
        match self {
            Self::RsaSha256 => Some(&RSA_PKCS1_SHA256),
            Self::RsaSha384 => Some(&RSA_PKCS1_SHA384),
            Self::RsaSha512 => Some(&RSA_PKCS1_SHA512),
            Self::PssSha256 => Some(&RSA_PSS_SHA256),
            Self::PssSha384 => Some(&RSA_PSS_SHA384),
            Self::PssSha512 => Some(&RSA_PSS_SHA512),
            Self::Ecdsa(_) | Self::Ed25519 => None,
        }
    }

    /// Returns the algorithm identifier in certificates.
    ///
    /// # Errors
    /// Never: these are constants.
    pub fn identifier(self) -> der::Result<AlgorithmIdentifierOwned> {
        let known: AlgorithmIdentifier = match self {
            Self::RsaSha256 => alg_id::RSA_PKCS1_SHA256,
            Self::RsaSha384 => alg_id::RSA_PKCS1_SHA384,
            Self::RsaSha512 => alg_id::RSA_PKCS1_SHA512,
            Self::PssSha256 => alg_id::RSA_PSS_SHA256,
            Self::PssSha384 => alg_id::RSA_PSS_SHA384,
            Self::PssSha512 => alg_id::RSA_PSS_SHA512,
            Self::Ecdsa(Curve::P256) => alg_id::ECDSA_SHA256,
            Self::Ecdsa(Curve::P384) => alg_id::ECDSA_SHA384,
            Self::Ecdsa(Curve::P521) => alg_id::ECDSA_SHA512,
            Self::Ed25519 => alg_id::ED25519,
        };
        // The constants are the content of the sequence, and shorter than 128 bytes.
        let len = u8::try_from(known.len()).unwrap_or(0);
        AlgorithmIdentifierOwned::from_der(&[&[0x30, len], known.as_ref()].concat())
    }
}

/// Verifies a signature of `key` for `message`. Broken algorithms, such as those with SHA-1, are not accepted.
pub fn is_signed_by(
    key: &SubjectPublicKeyInfoOwned,
    algorithm: &AlgorithmIdentifierOwned,
    message: &[u8],
    signature: &[u8],
) -> der::Result<bool> {
    static KNOWN: LazyLock<WebPkiSupportedAlgorithms> =
        LazyLock::new(|| rustls::crypto::aws_lc_rs::default_provider().signature_verification_algorithms);
    let (of_key, of_signature) = (key.algorithm.to_der()?, algorithm.to_der()?);
    // The constants have no sequence header. It has two bytes in short identifiers.
    let is = |known: AlgorithmIdentifier, der: &[u8]| der.get(2..) == Some(known.as_ref());
    let mut fitting =
        KNOWN.all.iter().filter(|known| is(known.public_key_alg_id(), &of_key) && is(known.signature_alg_id(), &of_signature));
    Ok(fitting.any(|known| known.verify_signature(key.subject_public_key.raw_bytes(), message, signature).is_ok()))
}

/// Verifies the signature of a certificate signing request, which proves possession of the private key. Unlike in certificates, SHA-1 is
/// accepted: a collision is useless to a client that signs with its own key, and old devices support no other hash.
pub fn proves_possession(
    key: &SubjectPublicKeyInfoOwned,
    algorithm: &AlgorithmIdentifierOwned,
    message: &[u8],
    signature: &[u8],
) -> der::Result<bool> {
    let is_signed_with = |sha1: &'static dyn VerificationAlgorithm| {
        UnparsedPublicKey::new(sha1, key.subject_public_key.raw_bytes()).verify(message, signature).is_ok()
    };
    match sha1_algorithm(algorithm.oid, KeyType::of(key)) {
        Some(sha1) => Ok(is_signed_with(sha1)),
        None => is_signed_by(key, algorithm, message, signature),
    }
}

/// `ecdsa-with-SHA1` (RFC 3279, 2.2.3).
const ECDSA_WITH_SHA_1: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.4.1");

fn sha1_algorithm(algorithm: ObjectIdentifier, key: Option<KeyType>) -> Option<&'static dyn VerificationAlgorithm> {
    match (algorithm, key?) {
        (SHA_1_WITH_RSA_ENCRYPTION, KeyType::Rsa(_)) => Some(&RSA_PKCS1_2048_8192_SHA1_FOR_LEGACY_USE_ONLY),
        (ECDSA_WITH_SHA_1, KeyType::Ec(Curve::P256)) => Some(&ECDSA_P256_SHA1_ASN1),
        (ECDSA_WITH_SHA_1, KeyType::Ec(Curve::P521)) => Some(&ECDSA_P521_SHA1_ASN1),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::super::key_pair::KeyPair;
    use super::*;

    #[test]
    fn signatures_verify_with_the_declared_algorithm() {
        let types = [KeyType::Rsa(2048), KeyType::Ec(Curve::P256), KeyType::Ec(Curve::P384), KeyType::Ec(Curve::P521), KeyType::Ed25519];
        for key_type in types {
            let key = KeyPair::generate(key_type).unwrap();
            let public = key.public().unwrap();
            assert_eq!(KeyType::of(&public), Some(key_type));
            for (name, algorithm) in NAMES {
                assert_eq!((Algorithm::parse(name), algorithm.name()), (Some(algorithm), name));
                assert_eq!(key.sign(algorithm, b"message").is_some(), algorithm.is_of(key_type), "{key_type:?} {name}");
                let Some(signature) = key.sign(algorithm, b"message") else { continue };
                let identifier = algorithm.identifier().unwrap();
                assert!(is_signed_by(&public, &identifier, b"message", &signature).unwrap(), "{key_type:?} {name}");
                assert!(!is_signed_by(&public, &identifier, b"other", &signature).unwrap(), "{key_type:?} {name}");
            }
        }
    }
}
