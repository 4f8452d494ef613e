//! RSA keys: encryption with OAEP, signatures with PSS and PKCS #1 v1.5 (RFC 8017).
//!
//! Private keys use `aws-lc-rs`. It signs only SHA-2 hashes of at least 256 bits, with two salt lengths, and verifies signatures only with
//! a known salt length. The crate `rsa` supports the other cases.

use aws_lc_rs::digest::{self, Digest};
use aws_lc_rs::encoding::AsDer;
use aws_lc_rs::rsa::{
    KeyPair, KeyPairComponents, KeySize, OAEP_SHA256_MGF1SHA256, OaepAlgorithm, OaepPrivateDecryptingKey, OaepPublicEncryptingKey,
    Pkcs1PrivateDecryptingKey, Pkcs1PublicEncryptingKey, PrivateDecryptingKey, PublicEncryptingKey, PublicKeyComponents,
};
use aws_lc_rs::signature::{
    KeyPair as _, RSA_PKCS1_SHA256, RSA_PKCS1_SHA384, RSA_PKCS1_SHA512, RSA_PSS_SHA256, RSA_PSS_SHA384, RSA_PSS_SHA512, RsaPssSaltLength,
    RsaSignatureEncoding,
};
use rsa::{BoxedUint, Pkcs1v15Sign, Pss};

use super::key_type::KeyType;
use super::material;
use super::material::Pair;
use coffer_crypto::hash::Hash;
use coffer_crypto::with_digest;
use coffer_sdk::EngineError;
use coffer_sdk::toolkit::der;
use coffer_types::Secret;

fn size(key_type: KeyType) -> (KeySize, usize) {
    match key_type {
        KeyType::Rsa3072 => (KeySize::Rsa3072, 3072),
        KeyType::Rsa4096 => (KeySize::Rsa4096, 4096),
        _ => (KeySize::Rsa2048, 2048),
    }
}

/// Generates a key. One of 4096 bits takes about a second.
pub(super) fn generate(key_type: KeyType) -> Result<Pair, EngineError> {
    pair_of(&KeyPair::generate(size(key_type).0).map_err(|_| EngineError::Internal("no RSA key could be made".to_owned()))?)
}

fn pair_of(key: &KeyPair) -> Result<Pair, EngineError> {
    let broken = |_| EngineError::Internal("an RSA key has no DER form".to_owned());
    let private = key.as_der().map_err(broken)?.as_ref().to_vec();
    Ok((Secret::new(private), key.public_key().as_der().map_err(broken)?.as_ref().to_vec()))
}

pub(super) fn of_pkcs8(key_type: KeyType, pkcs8: &[u8]) -> Result<Pair, EngineError> {
    let key = KeyPair::from_pkcs8(pkcs8).ok().filter(|key| key.public_modulus_len() * 8 == size(key_type).1);
    pair_of(&key.ok_or_else(|| material::not_of(key_type))?)
}

pub(super) fn of_spki(key_type: KeyType, spki: &[u8]) -> Result<Vec<u8>, EngineError> {
    let is_one = PublicEncryptingKey::from_der(spki).is_ok_and(|key| key.key_size_bits() == size(key_type).1);
    if is_one { Ok(spki.to_vec()) } else { Err(material::not_of(key_type)) }
}

/// Returns the private key as numbers: `n`, `e`, `d`, `p`, `q`, `dP`, `dQ`, `qInv`.
pub(super) fn numbers(pkcs8: &[u8]) -> Option<[Secret<Vec<u8>>; 8]> {
    let pkcs1 = der::inner_key(pkcs8)?;
    let (numbers, _) = der::numbers(pkcs1.expose())?;
    numbers.into_iter().skip(1).collect::<Vec<_>>().try_into().ok()
}

/// Creates a key from its numbers, in the same order.
pub(super) fn of_numbers(key_type: KeyType, numbers: &[Secret<Vec<u8>>; 8]) -> Result<Pair, EngineError> {
    let [n, e, d, p, q, dp, dq, qinv] = numbers.each_ref().map(|number| number.expose().as_slice());
    let components = KeyPairComponents { public_key: PublicKeyComponents { n, e }, d, p, q, dP: dp, dQ: dq, qInv: qinv };
    let key = KeyPair::from_components(&components).ok().filter(|key| key.public_modulus_len() * 8 == size(key_type).1);
    pair_of(&key.ok_or_else(|| material::not_of(key_type))?)
}

/// Creates a public key from its numbers.
pub(super) fn of_public_numbers(key_type: KeyType, n: &[u8], e: &[u8]) -> Result<Vec<u8>, EngineError> {
    let spki = PublicKeyComponents { n, e }.as_der().map_err(|_| material::not_of(key_type))?;
    of_spki(key_type, spki.as_ref())
}

/// The padding of a signature.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Padding {
    Pkcs1,
    Pss(Salt),
}

/// The salt length of PSS.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Salt {
    /// The maximum length; for verification, any length.
    Auto,
    AsHash,
    Bytes(usize),
}

/// The message to sign.
#[derive(Clone, Copy)]
pub(super) struct MessageHash<'h> {
    /// The hash algorithm; `None` if `bytes` contain it, which only PKCS #1 v1.5 supports.
    pub(super) by: Option<Hash>,
    pub(super) bytes: &'h [u8],
}

/// Padding of ciphertexts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum PaddingScheme {
    /// With SHA-256 and no label.
    Oaep,
    Pkcs1,
}

/// A loaded key.
pub(super) struct RsaKey {
    private: Option<Private>,
    encrypting: OaepPublicEncryptingKey,
    encrypting_pkcs1: Pkcs1PublicEncryptingKey,
    public: rsa::PublicKey,
}

struct Private {
    pkcs8: Secret<Vec<u8>>,
    signing: KeyPair,
    decrypting: OaepPrivateDecryptingKey,
    decrypting_pkcs1: Pkcs1PrivateDecryptingKey,
}

impl RsaKey {
    pub(super) fn open(private: &Secret<Vec<u8>>, public: &[u8]) -> Result<Self, EngineError> {
        let broken = || EngineError::Internal("an RSA key does not open".to_owned());
        let encrypting = PublicEncryptingKey::from_der(public).map_err(|_| broken())?;
        let (n, e) = der::rsa_public(public).ok_or_else(broken)?;
        let has_private = !private.expose().is_empty();
        Ok(Self {
            private: has_private.then(|| Private::open(private).ok_or_else(broken)).transpose()?,
            encrypting_pkcs1: Pkcs1PublicEncryptingKey::new(encrypting.clone()).map_err(|_| broken())?,
            encrypting: OaepPublicEncryptingKey::new(encrypting).map_err(|_| broken())?,
            public: rsa::PublicKey::new(number(&n), number(&e)).map_err(|_| broken())?,
        })
    }

    pub(super) fn encrypt(&self, scheme: PaddingScheme, plaintext: &[u8]) -> Result<Vec<u8>, EngineError> {
        let mut out = vec![0; self.encrypting.ciphertext_size()];
        let too_long = "failed to RSA encrypt the plaintext: crypto/rsa: message too long for RSA key size";
        let encrypted = match scheme {
            PaddingScheme::Oaep => self.encrypting.encrypt(&OAEP_SHA256_MGF1SHA256, plaintext, &mut out, None),
            PaddingScheme::Pkcs1 => self.encrypting_pkcs1.encrypt(plaintext, &mut out),
        };
        encrypted.map_err(|_| EngineError::invalid_as_failure(too_long))?;
        Ok(out)
    }

    /// `None` if there is no private key.
    pub(super) fn decrypt(&self, scheme: PaddingScheme, ciphertext: &[u8]) -> Option<Result<Secret<Vec<u8>>, EngineError>> {
        let failure = "failed to RSA decrypt the ciphertext: crypto/rsa: decryption error";
        let opened = match scheme {
            PaddingScheme::Oaep => self.private.as_ref()?.decrypt(&OAEP_SHA256_MGF1SHA256, ciphertext),
            PaddingScheme::Pkcs1 => self.private.as_ref()?.decrypt_pkcs1(ciphertext),
        };
        Some(opened.ok_or_else(|| EngineError::invalid_as_failure(failure)))
    }

    /// Decrypts with the OAEP hash that the client has chosen.
    pub(super) fn unwrap(&self, algorithm: &'static OaepAlgorithm, ciphertext: &[u8]) -> Option<Secret<Vec<u8>>> {
        self.private.as_ref()?.decrypt(algorithm, ciphertext)
    }

    /// `None` if there is no private key.
    pub(super) fn sign(&self, padding: Padding, hashed: MessageHash<'_>) -> Option<Result<Vec<u8>, EngineError>> {
        let private = self.private.as_ref()?;
        let salt = match self.salt_len(padding, hashed.by) {
            Ok(salt) => salt,
            Err(error) => return Some(Err(error)),
        };
        let signed = match aws_lc(padding, hashed.by) {
            Some((encoding, algorithm)) => private.sign(encoding, algorithm, hashed.bytes),
            None => private.sign_otherwise(padding, hashed, salt),
        };
        Some(signed.ok_or_else(|| EngineError::invalid("the prehashed input does not have the length of the hash algorithm")))
    }

    /// Returns the salt length, if it fits into the key.
    fn salt_len(&self, padding: Padding, by: Option<Hash>) -> Result<usize, EngineError> {
        let (Padding::Pss(salt), Some(hash)) = (padding, by) else { return Ok(0) };
        let longest = self.encrypting.key_size_bytes().saturating_sub(hash.output_len() + 2);
        match salt {
            Salt::Auto => Ok(longest),
            Salt::AsHash => Ok(hash.output_len()),
            Salt::Bytes(len) if len <= longest => Ok(len),
            Salt::Bytes(len) => Err(EngineError::invalid_as_failure(format!("requested salt length {len} is invalid"))),
        }
    }

    pub(super) fn verify(&self, padding: Padding, hashed: MessageHash<'_>, signature: &[u8]) -> bool {
        let verified = match (padding, hashed.by) {
            (Padding::Pkcs1, None) => self.public.verify(Pkcs1v15Sign::new_unprefixed(), hashed.bytes, signature),
            (Padding::Pkcs1, Some(hash)) => {
                with_digest!(hash, D => self.public.verify(Pkcs1v15Sign::new::<D>(), hashed.bytes, signature))
            }
            (Padding::Pss(_), None) => return false,
            (Padding::Pss(salt), Some(hash)) => {
                let salt_len = match salt {
                    Salt::Auto => None,
                    Salt::AsHash => Some(hash.output_len()),
                    Salt::Bytes(len) => Some(len),
                };
                with_digest!(hash, D => self.public.verify(Pss::<D> { salt_len, ..Pss::new() }, hashed.bytes, signature))
            }
        };
        verified.is_ok()
    }
}

impl Private {
    fn open(pkcs8: &Secret<Vec<u8>>) -> Option<Self> {
        let decrypting = PrivateDecryptingKey::from_pkcs8(pkcs8.expose()).ok()?;
        Some(Self {
            pkcs8: pkcs8.clone(),
            signing: KeyPair::from_pkcs8(pkcs8.expose()).ok()?,
            decrypting_pkcs1: Pkcs1PrivateDecryptingKey::new(decrypting.clone()).ok()?,
            decrypting: OaepPrivateDecryptingKey::new(decrypting).ok()?,
        })
    }

    fn decrypt(&self, algorithm: &'static OaepAlgorithm, ciphertext: &[u8]) -> Option<Secret<Vec<u8>>> {
        let mut out = vec![0; self.decrypting.min_output_size()];
        let len = self.decrypting.decrypt(algorithm, ciphertext, &mut out, None).ok()?.len();
        out.truncate(len);
        Some(Secret::new(out))
    }

    fn decrypt_pkcs1(&self, ciphertext: &[u8]) -> Option<Secret<Vec<u8>>> {
        let mut out = vec![0; self.decrypting_pkcs1.min_output_size()];
        let len = self.decrypting_pkcs1.decrypt(ciphertext, &mut out).ok()?.len();
        out.truncate(len);
        Some(Secret::new(out))
    }

    fn sign(&self, encoding: &'static RsaSignatureEncoding, algorithm: &'static digest::Algorithm, hash: &[u8]) -> Option<Vec<u8>> {
        let digest = Digest::import_less_safe(hash, algorithm).ok()?;
        let mut signature = vec![0; self.signing.public_modulus_len()];
        self.signing.sign_digest(encoding, &digest, &mut signature).ok()?;
        Some(signature)
    }

    fn sign_otherwise(&self, padding: Padding, hashed: MessageHash<'_>, salt: usize) -> Option<Vec<u8>> {
        let [n, e, d, p, q, ..] = numbers(self.pkcs8.expose())?;
        let of = |secret: &Secret<Vec<u8>>| number(secret.expose());
        let key = rsa::PrivateKey::from_components(of(&n), of(&e), of(&d), vec![of(&p), of(&q)]).ok()?;
        let signed = match (padding, hashed.by) {
            (Padding::Pkcs1, None) => key.sign(Pkcs1v15Sign::new_unprefixed(), hashed.bytes),
            (Padding::Pkcs1, Some(hash)) => with_digest!(hash, D => key.sign(Pkcs1v15Sign::new::<D>(), hashed.bytes)),
            (Padding::Pss(_), None) => return None,
            (Padding::Pss(_), Some(hash)) => with_digest!(hash, D => key.sign(Pss::<D>::new_with_salt(salt), hashed.bytes)),
        };
        signed.ok()
    }
}

fn number(bytes: &[u8]) -> BoxedUint {
    BoxedUint::from_be_slice_vartime(bytes)
}

/// Returns the algorithm in `aws-lc-rs`; `None` if it is not supported.
fn aws_lc(padding: Padding, by: Option<Hash>) -> Option<(&'static RsaSignatureEncoding, &'static digest::Algorithm)> {
    static LONG_256: RsaSignatureEncoding = RSA_PSS_SHA256.with_pss_salt_length(RsaPssSaltLength::Max);
    static LONG_384: RsaSignatureEncoding = RSA_PSS_SHA384.with_pss_salt_length(RsaPssSaltLength::Max);
    static LONG_512: RsaSignatureEncoding = RSA_PSS_SHA512.with_pss_salt_length(RsaPssSaltLength::Max);
    Some(match (padding, by?) {
        (Padding::Pkcs1, Hash::Sha2_256) => (&RSA_PKCS1_SHA256, &digest::SHA256),
        (Padding::Pkcs1, Hash::Sha2_384) => (&RSA_PKCS1_SHA384, &digest::SHA384),
        (Padding::Pkcs1, Hash::Sha2_512) => (&RSA_PKCS1_SHA512, &digest::SHA512),
        (Padding::Pss(Salt::Auto), Hash::Sha2_256) => (&LONG_256, &digest::SHA256),
        (Padding::Pss(Salt::Auto), Hash::Sha2_384) => (&LONG_384, &digest::SHA384),
        (Padding::Pss(Salt::Auto), Hash::Sha2_512) => (&LONG_512, &digest::SHA512),
        (Padding::Pss(Salt::AsHash), Hash::Sha2_256) => (&RSA_PSS_SHA256, &digest::SHA256),
        (Padding::Pss(Salt::AsHash), Hash::Sha2_384) => (&RSA_PSS_SHA384, &digest::SHA384),
        (Padding::Pss(Salt::AsHash), Hash::Sha2_512) => (&RSA_PSS_SHA512, &digest::SHA512),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL: [Hash; 9] = [
        Hash::Sha1,
        Hash::Sha2_224,
        Hash::Sha2_256,
        Hash::Sha2_384,
        Hash::Sha2_512,
        Hash::Sha3_224,
        Hash::Sha3_256,
        Hash::Sha3_384,
        Hash::Sha3_512,
    ];

    #[test]
    fn signatures_verify_with_another_library() {
        let (private, public) = generate(KeyType::Rsa2048).unwrap();
        let key = RsaKey::open(&private, &public).unwrap();
        for hash in ALL {
            let bytes = hash.digest(b"message");
            let (hashed, other) =
                (MessageHash { by: Some(hash), bytes: &bytes }, MessageHash { by: Some(hash), bytes: &hash.digest(b"other") });
            for padding in [Padding::Pkcs1, Padding::Pss(Salt::Auto), Padding::Pss(Salt::AsHash), Padding::Pss(Salt::Bytes(7))] {
                let signature = key.sign(padding, hashed).unwrap().unwrap();
                assert!(key.verify(padding, hashed, &signature), "{hash:?} {padding:?}");
                assert!(!key.verify(padding, other, &signature), "{hash:?} {padding:?}");
                let has_any_salt = key.verify(Padding::Pss(Salt::Auto), hashed, &signature);
                assert_eq!(has_any_salt, padding != Padding::Pkcs1, "{hash:?} {padding:?}");
            }
        }
        let unhashed = MessageHash { by: None, bytes: b"as it is" };
        let signature = key.sign(Padding::Pkcs1, unhashed).unwrap().unwrap();
        assert!(key.verify(Padding::Pkcs1, unhashed, &signature));
        let too_short = MessageHash { by: Some(Hash::Sha2_256), bytes: &[1; 31] };
        assert!(key.sign(Padding::Pkcs1, too_short).unwrap().is_err());
        let too_long = Padding::Pss(Salt::Bytes(223));
        assert!(key.sign(too_long, MessageHash { by: Some(Hash::Sha2_256), bytes: &[1; 32] }).unwrap().is_err());
    }

    #[test]
    fn a_key_that_is_rebuilt_from_its_numbers_decrypts() {
        let (private, public) = generate(KeyType::Rsa2048).unwrap();
        let numbers = numbers(private.expose()).unwrap();
        let again = of_numbers(KeyType::Rsa2048, &numbers).unwrap();
        assert_eq!((again.0.expose(), &again.1), (private.expose(), &public));
        assert!(of_numbers(KeyType::Rsa4096, &numbers).is_err(), "it has another size");
        assert_eq!(of_public_numbers(KeyType::Rsa2048, numbers[0].expose(), numbers[1].expose()).unwrap(), public);
        let (whole, half) = (RsaKey::open(&private, &public).unwrap(), RsaKey::open(&Secret::default(), &public).unwrap());
        let ciphertext = half.encrypt(PaddingScheme::Oaep, b"secret").unwrap();
        assert_eq!(whole.decrypt(PaddingScheme::Oaep, &ciphertext).unwrap().unwrap().expose(), b"secret");
        assert!(
            half.decrypt(PaddingScheme::Oaep, &ciphertext).is_none()
                && half.sign(Padding::Pkcs1, MessageHash { by: None, bytes: b"a" }).is_none()
        );
        assert!(whole.decrypt(PaddingScheme::Oaep, &ciphertext[1..]).unwrap().is_err());
        assert!(half.encrypt(PaddingScheme::Oaep, &[0; 191]).is_err() && half.encrypt(PaddingScheme::Oaep, &[0; 190]).is_ok());
    }
}
