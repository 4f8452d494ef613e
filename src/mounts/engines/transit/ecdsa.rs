//! ECDSA keys of the curves P-256, P-384 and P-521 (FIPS 186-5), for hashes of any length.

use aws_lc_rs::digest::{self, Digest};
use aws_lc_rs::encoding::{AsBigEndian, AsDer};
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_ASN1, ECDSA_P256_SHA256_ASN1_SIGNING, ECDSA_P256_SHA256_FIXED, ECDSA_P256_SHA256_FIXED_SIGNING,
    ECDSA_P384_SHA384_ASN1, ECDSA_P384_SHA384_ASN1_SIGNING, ECDSA_P384_SHA384_FIXED, ECDSA_P384_SHA384_FIXED_SIGNING,
    ECDSA_P521_SHA512_ASN1, ECDSA_P521_SHA512_ASN1_SIGNING, ECDSA_P521_SHA512_FIXED, ECDSA_P521_SHA512_FIXED_SIGNING, EcdsaKeyPair,
    EcdsaSigningAlgorithm, EcdsaVerificationAlgorithm, KeyPair, ParsedPublicKey,
};

use super::key_type::KeyType;
use super::material;
use super::material::Pair;
use coffer_sdk::EngineError;
use coffer_sdk::toolkit::der;
use coffer_types::Secret;

/// A curve. The library has one algorithm for each hash and signature encoding.
struct Curve {
    /// The name in JSON Web Keys.
    name: &'static str,
    /// The length of its numbers, in bytes.
    bytes: usize,
    hash: &'static digest::Algorithm,
    asn1: (&'static EcdsaSigningAlgorithm, &'static EcdsaVerificationAlgorithm),
    fixed: (&'static EcdsaSigningAlgorithm, &'static EcdsaVerificationAlgorithm),
}

static P256: Curve = Curve {
    name: "P-256",
    bytes: 32,
    hash: &digest::SHA256,
    asn1: (&ECDSA_P256_SHA256_ASN1_SIGNING, &ECDSA_P256_SHA256_ASN1),
    fixed: (&ECDSA_P256_SHA256_FIXED_SIGNING, &ECDSA_P256_SHA256_FIXED),
};
static P384: Curve = Curve {
    name: "P-384",
    bytes: 48,
    hash: &digest::SHA384,
    asn1: (&ECDSA_P384_SHA384_ASN1_SIGNING, &ECDSA_P384_SHA384_ASN1),
    fixed: (&ECDSA_P384_SHA384_FIXED_SIGNING, &ECDSA_P384_SHA384_FIXED),
};
static P521: Curve = Curve {
    name: "P-521",
    bytes: 66,
    hash: &digest::SHA512,
    asn1: (&ECDSA_P521_SHA512_ASN1_SIGNING, &ECDSA_P521_SHA512_ASN1),
    fixed: (&ECDSA_P521_SHA512_FIXED_SIGNING, &ECDSA_P521_SHA512_FIXED),
};

fn curve(key_type: KeyType) -> &'static Curve {
    match key_type {
        KeyType::P384 => &P384,
        KeyType::P521 => &P521,
        _ => &P256,
    }
}

/// Returns the name of the curve of a key.
pub(super) fn curve_name(key_type: KeyType) -> &'static str {
    curve(key_type).name
}

impl Curve {
    /// Adapts a hash to the length that the library expects for this curve. ECDSA signs a number from the first bits of the hash, as many
    /// as the order of the curve has. So leading zeros before a shorter hash, and truncating a longer one, do not change the signature.
    fn fit(&self, hash: &[u8]) -> Option<Digest> {
        let len = self.hash.output_len();
        let fitting = match hash.len() {
            longer if longer > len && self.bytes > len => return None,
            longer if longer >= len => hash[..len].to_vec(),
            shorter => [vec![0; len - shorter], hash.to_vec()].concat(),
        };
        Digest::import_less_safe(&fitting, self.hash).ok()
    }
}

pub(super) fn generate(key_type: KeyType) -> Result<Pair, EngineError> {
    let created =
        EcdsaKeyPair::generate(curve(key_type).asn1.0).map_err(|_| EngineError::Internal("no ECDSA key could be made".to_owned()))?;
    pair_of(&created)
}

fn pair_of(key: &EcdsaKeyPair) -> Result<Pair, EngineError> {
    let broken = |_| EngineError::Internal("an ECDSA key has no DER form".to_owned());
    let private = key.to_pkcs8v1().map_err(broken)?.as_ref().to_vec();
    Ok((Secret::new(private), key.public_key().as_der().map_err(broken)?.as_ref().to_vec()))
}

pub(super) fn of_pkcs8(key_type: KeyType, pkcs8: &[u8]) -> Result<Pair, EngineError> {
    pair_of(&EcdsaKeyPair::from_pkcs8(curve(key_type).asn1.0, pkcs8).map_err(|_| material::not_of(key_type))?)
}

pub(super) fn of_spki(key_type: KeyType, spki: &[u8]) -> Result<Vec<u8>, EngineError> {
    let parsed = ParsedPublicKey::new(curve(key_type).asn1.1, spki).map_err(|_| material::not_of(key_type))?;
    Ok(parsed.as_der().map_err(|_| material::not_of(key_type))?.as_ref().to_vec())
}

/// Returns the private key as a number.
pub(super) fn private_number(key_type: KeyType, pkcs8: &[u8]) -> Option<Secret<Vec<u8>>> {
    let key = EcdsaKeyPair::from_pkcs8(curve(key_type).asn1.0, pkcs8).ok()?;
    Some(Secret::new(key.private_key().as_be_bytes().ok()?.as_ref().to_vec()))
}

/// Returns the public key as numbers: `x` and `y`.
pub(super) fn public_numbers(key_type: KeyType, spki: &[u8]) -> Option<(Vec<u8>, Vec<u8>)> {
    point(&der::public_bits(spki)?, curve(key_type))
}

fn point(uncompressed: &[u8], curve: &Curve) -> Option<(Vec<u8>, Vec<u8>)> {
    let (x, y) = uncompressed.strip_prefix(&[4])?.split_at_checked(curve.bytes)?;
    Some((x.to_vec(), y.to_vec()))
}

/// Creates a key from its numbers.
pub(super) fn of_numbers(key_type: KeyType, private: &[u8], x: &[u8], y: &[u8]) -> Option<Pair> {
    let curve = curve(key_type);
    let padded = |number: &[u8]| Some([vec![0; curve.bytes.checked_sub(number.len())?], number.to_vec()].concat());
    let public = [vec![4], padded(x)?, padded(y)?].concat();
    if private.is_empty() {
        let parsed = ParsedPublicKey::new(curve.asn1.1, &public).ok()?;
        return Some((Secret::default(), parsed.as_der().ok()?.as_ref().to_vec()));
    }
    let private = Secret::new(padded(private)?);
    pair_of(&EcdsaKeyPair::from_private_key_and_public_key(curve.asn1.0, private.expose(), &public).ok()?).ok()
}

/// Returns the key as an `ECPrivateKey` (RFC 5915).
pub(super) fn sec1(key_type: KeyType, pkcs8: &[u8]) -> Option<Secret<Vec<u8>>> {
    let key = EcdsaKeyPair::from_pkcs8(curve(key_type).asn1.0, pkcs8).ok()?;
    Some(Secret::new(key.private_key().as_der().ok()?.as_ref().to_vec()))
}

/// The encoding of a signature.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum SignatureEncoding {
    /// A DER sequence of two numbers.
    Asn1,
    /// The two numbers with the length of the curve, as in JSON Web Signatures.
    Fixed,
}

/// A loaded key.
pub(super) struct EcdsaKey {
    curve: &'static Curve,
    /// For each [`SignatureEncoding`]; none if only the public key was imported.
    signing: Option<[EcdsaKeyPair; 2]>,
    verifying: [ParsedPublicKey; 2],
}

impl EcdsaKey {
    pub(super) fn open(key_type: KeyType, private: &Secret<Vec<u8>>, public: &[u8]) -> Result<Self, EngineError> {
        let broken = |_| EngineError::Internal("an ECDSA key does not open".to_owned());
        let curve = curve(key_type);
        let signing = |algorithm| EcdsaKeyPair::from_pkcs8(algorithm, private.expose()).map_err(broken);
        let has_private = !private.expose().is_empty();
        Ok(Self {
            curve,
            signing: if has_private { Some([signing(curve.asn1.0)?, signing(curve.fixed.0)?]) } else { None },
            verifying: [
                ParsedPublicKey::new(curve.asn1.1, public).map_err(broken)?,
                ParsedPublicKey::new(curve.fixed.1, public).map_err(broken)?,
            ],
        })
    }

    /// `None` if there is no private key.
    pub(super) fn sign(&self, form: SignatureEncoding, hash: &[u8]) -> Option<Result<Vec<u8>, EngineError>> {
        let key = &self.signing.as_ref()?[form as usize];
        Some(match self.curve.fit(hash) {
            None => Err(EngineError::invalid("the input is longer than any hash")),
            Some(hash) => match key.sign_digest(&hash) {
                Ok(signature) => Ok(signature.as_ref().to_vec()),
                Err(_) => Err(EngineError::Internal("an ECDSA key does not sign".to_owned())),
            },
        })
    }

    /// # Errors
    /// If the signature has an invalid encoding.
    pub(super) fn verify(&self, form: SignatureEncoding, hash: &[u8], signature: &[u8]) -> Result<bool, EngineError> {
        if form == SignatureEncoding::Asn1 {
            let (numbers, after) = der::numbers(signature).ok_or_else(|| EngineError::invalid("supplied signature is invalid"))?;
            if !after.is_empty() {
                return Err(EngineError::invalid("supplied signature contains extra data"));
            }
            if numbers.len() != 2 {
                return Err(EngineError::invalid("supplied signature is invalid"));
            }
        }
        let key = &self.verifying[form as usize];
        Ok(self.curve.fit(hash).is_some_and(|hash| key.verify_digest_sig(&hash, signature).is_ok()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coffer_crypto::hash::Hash;

    #[test]
    fn ecdsa_verifies_test_vectors_for_all_hash_lengths() {
        // RFC 6979, A.2.5: P-256, message "sample".
        let x = hex::decode("60fed4ba255a9d31c961eb74c6356d68c049b8923b61fa6ce669622e60f29fb6").unwrap();
        let y = hex::decode("7903fe1008b8bc99a41ae9e95628bc64f2f1b20c2d7e9f5177a3c294d4462299").unwrap();
        let (_, public) = of_numbers(KeyType::P256, &[], &x, &y).unwrap();
        let key = EcdsaKey::open(KeyType::P256, &Secret::default(), &public).unwrap();
        for (hash, r, s) in [
            (
                Hash::Sha1,
                "61340c88c3aaebeb4f6d667f672ca9759a6ccaa9fa8811313039ee4a35471d32",
                "6d7f147dac089441bb2e2fe8f7a3fa264b9c475098fdcf6e00d7c996e1b8b7eb",
            ),
            (
                Hash::Sha2_256,
                "efd48b2aacb6a8fd1140dd9cd45e81d69d2c877b56aaf991c34d0ea84eaf3716",
                "f7cb1c942d657c41d436c7a1b6e29f65f3e900dbb9aff4064dc4ab2f843acda8",
            ),
            (
                Hash::Sha2_512,
                "8496a60b5e9b47c825488827e0495b0e3fa109ec4568fd3f8d1097678eb97f00",
                "2362ab1adbe2b8adf9cb9edab740ea6049c028114f2460f96554f61fae3302fe",
            ),
        ] {
            let signature = hex::decode([r, s].concat()).unwrap();
            assert!(key.verify(SignatureEncoding::Fixed, &hash.digest(b"sample"), &signature).unwrap(), "{hash:?}");
            assert!(!key.verify(SignatureEncoding::Fixed, &hash.digest(b"simple"), &signature).unwrap(), "{hash:?}");
        }
        assert!(key.sign(SignatureEncoding::Fixed, &[1; 32]).is_none());
    }

    #[test]
    fn keys_of_all_curves_sign_hashes_of_any_length() {
        for key_type in [KeyType::P256, KeyType::P384, KeyType::P521] {
            let (private, public) = generate(key_type).unwrap();
            let d = private_number(key_type, private.expose()).unwrap();
            let (x, y) = public_numbers(key_type, &public).unwrap();
            let again = of_numbers(key_type, d.expose(), &x, &y).unwrap();
            assert_eq!((again.0.expose(), &again.1), (private.expose(), &public));
            let key = EcdsaKey::open(key_type, &private, &public).unwrap();
            for hash in [&[7; 20][..], &[7; 32], &[7; 48], &[7; 64]] {
                for form in [SignatureEncoding::Asn1, SignatureEncoding::Fixed] {
                    let signature = key.sign(form, hash).unwrap().unwrap();
                    assert!(key.verify(form, hash, &signature).unwrap(), "{key_type:?} {form:?} {}", hash.len());
                }
            }
        }
    }

    #[test]
    fn malformed_signatures_are_distinguished_from_invalid_ones() {
        let (private, public) = generate(KeyType::P256).unwrap();
        let key = EcdsaKey::open(KeyType::P256, &private, &public).unwrap();
        let signature = key.sign(SignatureEncoding::Asn1, &[1; 32]).unwrap().unwrap();
        let message = |signature: &[u8]| key.verify(SignatureEncoding::Asn1, &[1; 32], signature).unwrap_err().to_string();
        assert_eq!(message(&[0, 0, 0]), "supplied signature is invalid");
        assert_eq!(message(&[signature.as_slice(), &[0]].concat()), "supplied signature contains extra data");
    }
}
