//! Public keys of devices: their encodings, and the operations that need no private key.

use aws_lc_rs::digest::{self, Digest};
use aws_lc_rs::rsa::{OAEP_SHA1_MGF1SHA1, OAEP_SHA256_MGF1SHA256, OaepPublicEncryptingKey, PublicEncryptingKey};
use aws_lc_rs::signature::{self, UnparsedPublicKey, VerificationAlgorithm};
use x509_cert::der::asn1::{Any, BitString, ObjectIdentifier, UintRef};
use x509_cert::der::oid::db::rfc5912::{ID_EC_PUBLIC_KEY, RSA_ENCRYPTION, SECP_256_R_1, SECP_384_R_1, SECP_521_R_1};
use x509_cert::der::{Decode, Encode};
use x509_cert::spki::{AlgorithmIdentifierOwned, SubjectPublicKeyInfoOwned};

use super::{Mechanism, SignInput};
use crate::toolkit::der;
use coffer_crypto::hash::Hash;

/// Type and size of a key pair.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeySpec {
    /// RSA with 2048, 3072 or 4096 bits.
    Rsa(usize),
    /// The NIST curve with 256, 384 or 521 bits.
    Ec(usize),
}

pub(super) const CURVES: [(usize, ObjectIdentifier); 3] = [(256, SECP_256_R_1), (384, SECP_384_R_1), (521, SECP_521_R_1)];

impl KeySpec {
    /// Parses a `SubjectPublicKeyInfo`; `None` for other types and sizes.
    pub fn of(spki: &[u8]) -> Option<Self> {
        if let Some((modulus, _)) = der::rsa_public(spki) {
            return [2048, 3072, 4096].into_iter().find(|bits| *bits == modulus.len() * 8).map(Self::Rsa);
        }
        let curve: ObjectIdentifier = SubjectPublicKeyInfoOwned::from_der(spki).ok()?.algorithm.parameters?.decode_as().ok()?;
        CURVES.into_iter().find(|(_, oid)| *oid == curve).map(|(bits, _)| Self::Ec(bits))
    }

    /// Returns the hash that belongs to a curve, or SHA-256.
    pub fn hash(self) -> Hash {
        match self {
            Self::Ec(384) => Hash::Sha2_384,
            Self::Ec(521) => Hash::Sha2_512,
            _ => Hash::Sha2_256,
        }
    }

    /// Key services accept only digests as long as the curve's hash. ECDSA reads the leftmost bits of a digest as a number, so a
    /// truncated or zero-padded digest has the same signatures.
    pub(super) fn fit(self, input: SignInput) -> SignInput {
        if matches!(self, Self::Rsa(_)) || input.hash == self.hash() {
            return input;
        }
        let digest = left_pad(&input.digest, self.hash().output_len());
        SignInput { hash: self.hash(), use_pss: false, digest, message: None }
    }
}

/// Also truncates to `len` bytes.
fn left_pad(bytes: &[u8], len: usize) -> Vec<u8> {
    std::iter::repeat_n(0, len.saturating_sub(bytes.len())).chain(bytes.iter().copied()).take(len).collect()
}

fn integer_pair(first: &[u8], second: &[u8]) -> Option<Vec<u8>> {
    vec![UintRef::new(first).ok()?, UintRef::new(second).ok()?].to_der().ok()
}

fn spki(oid: ObjectIdentifier, parameters: Any, key: &[u8]) -> Option<Vec<u8>> {
    let algorithm = AlgorithmIdentifierOwned { oid, parameters: Some(parameters) };
    SubjectPublicKeyInfoOwned { algorithm, subject_public_key: BitString::from_bytes(key).ok()? }.to_der().ok()
}

pub(super) fn rsa_spki(modulus: &[u8], exponent: &[u8]) -> Option<Vec<u8>> {
    spki(RSA_ENCRYPTION, Any::null(), &integer_pair(modulus, exponent)?)
}

pub(super) fn ec_spki(parameters: &[u8], point: &[u8]) -> Option<Vec<u8>> {
    spki(ID_EC_PUBLIC_KEY, Any::from_der(parameters).ok()?, point)
}

/// Converts an ECDSA signature from `r‖s` to DER.
pub(super) fn der_signature(fixed: &[u8]) -> Option<Vec<u8>> {
    let (r, s) = fixed.split_at(fixed.len() / 2);
    integer_pair(r, s)
}

/// Converts an ECDSA signature from DER to `r‖s`.
pub fn fixed_signature(signature: &[u8], curve_bits: usize) -> Option<Vec<u8>> {
    Some(der::numbers(signature)?.0.iter().flat_map(|number| left_pad(number.expose(), curve_bits.div_ceil(8))).collect())
}

/// `input` fits the key.
pub(super) fn verify(spki: &[u8], spec: KeySpec, input: &SignInput, signed: &[u8]) -> bool {
    let (hash, [ecdsa, pkcs1, pss]): (_, [&'static dyn VerificationAlgorithm; 3]) = match input.hash {
        Hash::Sha2_256 => (
            &digest::SHA256,
            [&signature::ECDSA_P256_SHA256_ASN1, &signature::RSA_PKCS1_2048_8192_SHA256, &signature::RSA_PSS_2048_8192_SHA256],
        ),
        Hash::Sha2_384 => (
            &digest::SHA384,
            [&signature::ECDSA_P384_SHA384_ASN1, &signature::RSA_PKCS1_2048_8192_SHA384, &signature::RSA_PSS_2048_8192_SHA384],
        ),
        Hash::Sha2_512 => (
            &digest::SHA512,
            [&signature::ECDSA_P521_SHA512_ASN1, &signature::RSA_PKCS1_2048_8192_SHA512, &signature::RSA_PSS_2048_8192_SHA512],
        ),
        _ => return false,
    };
    let algorithm = match spec {
        KeySpec::Ec(_) => ecdsa,
        KeySpec::Rsa(_) if input.use_pss => pss,
        KeySpec::Rsa(_) => pkcs1,
    };
    let parsed = der::public_bits(spki).zip(Digest::import_less_safe(&input.digest, hash).ok());
    parsed.is_some_and(|(key, digest)| UnparsedPublicKey::new(algorithm, key).verify_digest(&digest, signed).is_ok())
}

/// `None` if the plaintext is too long for the key.
pub(super) fn encrypt_oaep(spki: &[u8], mechanism: Mechanism, plaintext: &[u8]) -> Option<Vec<u8>> {
    let key = OaepPublicEncryptingKey::new(PublicEncryptingKey::from_der(spki).ok()?).ok()?;
    let algorithm = if mechanism == Mechanism::RsaOaepSha1 { &OAEP_SHA1_MGF1SHA1 } else { &OAEP_SHA256_MGF1SHA256 };
    Some(key.encrypt(algorithm, plaintext, &mut vec![0; key.ciphertext_size()], None).ok()?.to_vec())
}
