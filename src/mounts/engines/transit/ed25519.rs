//! Ed25519 keys (RFC 8032), which sign the message itself instead of a hash.
//!
//! A private key is the seed followed by the public key, as in other servers: keys for contexts are derived from all 64 bytes.

use aws_lc_rs::encoding::AsBigEndian;
use aws_lc_rs::signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey};

use super::key_type::KeyType;
use super::material;
use super::material::Pair;
use coffer_crypto::Entropy;
use coffer_crypto::entropy::random_secret;
use coffer_sdk::EngineError;
use coffer_sdk::toolkit::der;
use coffer_types::Secret;

pub(super) const SEED_BYTES: usize = 32;
const PUBLIC_BYTES: usize = 32;

pub(super) fn generate(entropy: &dyn Entropy) -> Result<Pair, EngineError> {
    of_seed(random_secret(entropy, SEED_BYTES).expose())
}

/// Creates a key from its seed, and ignores bytes after it.
pub(super) fn of_seed(seed: &[u8]) -> Result<Pair, EngineError> {
    let broken = || EngineError::Internal("an Ed25519 seed is too short".to_owned());
    let seed = seed.get(..SEED_BYTES).ok_or_else(broken)?;
    let public = open_seed(seed)?.public_key().as_ref().to_vec();
    Ok((Secret::new([seed, public.as_slice()].concat()), public))
}

pub(super) fn of_pkcs8(pkcs8: &[u8]) -> Result<Pair, EngineError> {
    let refused = || material::not_of(KeyType::Ed25519);
    let seed = Ed25519KeyPair::from_pkcs8(pkcs8).ok().and_then(|pair| pair.seed().ok()).ok_or_else(refused)?;
    of_seed(seed.as_be_bytes().map_err(|_| refused())?.as_ref())
}

/// Returns the private key in PKCS#8.
pub(super) fn pkcs8(private: &Secret<Vec<u8>>) -> Result<Secret<Vec<u8>>, EngineError> {
    let broken = || EngineError::Internal("an Ed25519 key has no DER form".to_owned());
    let seed = private.expose().get(..SEED_BYTES).ok_or_else(broken)?;
    Ok(Secret::new(open_seed(seed)?.to_pkcs8v1().map_err(|_| broken())?.as_ref().to_vec()))
}

/// The beginning of every Ed25519 key's `SubjectPublicKeyInfo` (RFC 8410); the key follows.
const HEAD: [u8; 12] = [0x30, 0x2a, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x03, 0x21, 0x00];

/// Returns the `SubjectPublicKeyInfo` of a public key.
pub(super) fn spki(public: &[u8]) -> Vec<u8> {
    [&HEAD, public].concat()
}

pub(super) fn of_spki(spki: &[u8]) -> Result<Vec<u8>, EngineError> {
    let is_one = spki.len() == HEAD.len() + PUBLIC_BYTES && spki.starts_with(&HEAD);
    der::public_bits(spki).filter(|_| is_one).ok_or_else(|| material::not_of(KeyType::Ed25519))
}

/// A loaded key.
pub(super) struct Ed25519Key {
    /// `None` if only the public key was imported.
    pair: Option<Ed25519KeyPair>,
    public: Vec<u8>,
}

impl Ed25519Key {
    pub(super) fn open(private: &Secret<Vec<u8>>, public: &[u8]) -> Result<Self, EngineError> {
        let pair = private.expose().get(..SEED_BYTES).map(open_seed).transpose()?;
        Ok(Self { pair, public: public.to_vec() })
    }

    pub(super) fn sign(&self, input: &[u8]) -> Option<Vec<u8>> {
        Some(self.pair.as_ref()?.sign(input).as_ref().to_vec())
    }

    pub(super) fn verify(&self, input: &[u8], signature: &[u8]) -> bool {
        UnparsedPublicKey::new(&ED25519, &self.public).verify(input, signature).is_ok()
    }
}

fn open_seed(seed: &[u8]) -> Result<Ed25519KeyPair, EngineError> {
    Ed25519KeyPair::from_seed_unchecked(seed).map_err(|_| EngineError::Internal("an Ed25519 key does not open".to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signatures_match_the_test_vectors() {
        // RFC 8032, 7.1, test 2.
        let seed = hex::decode("4ccd089b28ff96da9db6c346ec114e0f5b8a319f35aba624da8cf6ed4fb8a6fb").unwrap();
        let (private, public) = of_seed(&seed).unwrap();
        assert_eq!(hex::encode(&public), "3d4017c3e843895a92b70aa74d1b7ebc9c982ccf2ec4968cc0cd55f12af4660c");
        let key = Ed25519Key::open(&private, &public).unwrap();
        let signature = key.sign(&[0x72]).unwrap();
        let expected = "92a009a9f0d4cab8720e820b5f642540a2b27b5416503f8fb3762223ebdb69da\
                        085ac1e43e15996e458f3613d0f11d8c387b2eaeb4302aeeb00d291612bb0c00";
        assert_eq!(hex::encode(&signature), expected);
        assert!(key.verify(&[0x72], &signature));
        assert!(!key.verify(&[0x73], &signature) && !key.verify(&[0x72], &signature[1..]));
        assert!(Ed25519Key::open(&Secret::default(), &public).unwrap().sign(&[0x72]).is_none());
    }
}
