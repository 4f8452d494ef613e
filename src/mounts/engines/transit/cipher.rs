//! Authenticated encryption (AEAD), and key derivation.
//!
//! A ciphertext consists of nonce, encrypted data and tag. The nonce is random; convergent keys use an HMAC of the plaintext.

use aws_lc_rs::aead::{self, AES_128_GCM, AES_256_GCM, Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::hkdf::{self, HKDF_SHA256};
use chacha20poly1305::aead::{Aead, KeyInit, Payload};
use chacha20poly1305::{XChaCha20Poly1305, XNonce};

use super::key_type::KeyType;
use super::transit_key::{Kdf, TransitKey};
use coffer_crypto::Entropy;
use coffer_crypto::mac::MacKey;
use coffer_sdk::EngineError;
use coffer_types::Secret;

/// Maximum length of a nonce, in bytes.
const NONCE_BYTES_MAX: usize = 24;
const TAG_BYTES: usize = 16;
/// Length of the second key that is derived for convergent encryption, which generates nonces.
const NONCE_KEY_BYTES: usize = 32;

/// A loaded symmetric key.
pub(super) enum Cipher {
    /// With nonces of 12 bytes.
    Short(LessSafeKey),
    /// XChaCha20-Poly1305, with nonces of 24 bytes. `aws-lc-rs` does not support it.
    Long(Box<XChaCha20Poly1305>),
}

/// Context and associated data of a plaintext or a ciphertext.
#[derive(Clone, Copy)]
pub(super) struct AeadInputs<'w> {
    /// The context of a derived key; empty for other keys.
    pub(super) context: &'w [u8],
    /// Authenticated but not encrypted.
    pub(super) associated: &'w [u8],
}

impl Cipher {
    pub(super) fn new(key_type: KeyType, key: &[u8]) -> Result<Self, EngineError> {
        let broken = || EngineError::Internal("a symmetric key has the wrong length".to_owned());
        let short = |algorithm: &'static aead::Algorithm| {
            UnboundKey::new(algorithm, key).map(|key| Self::Short(LessSafeKey::new(key))).map_err(|_| broken())
        };
        match key_type {
            KeyType::Aes128 => short(&AES_128_GCM),
            KeyType::ChaCha20 => short(&CHACHA20_POLY1305),
            KeyType::XChaCha20 => Ok(Self::Long(Box::new(XChaCha20Poly1305::new_from_slice(key).map_err(|_| broken())?))),
            _ => short(&AES_256_GCM),
        }
    }

    fn nonce_bytes(&self) -> usize {
        match self {
            Self::Short(_) => aead::NONCE_LEN,
            Self::Long(_) => NONCE_BYTES_MAX,
        }
    }

    fn seal(&self, nonce: &[u8], associated: &[u8], plaintext: &[u8]) -> Option<Vec<u8>> {
        let mut out = Vec::with_capacity(nonce.len() + plaintext.len() + TAG_BYTES);
        out.extend_from_slice(nonce);
        match self {
            Self::Short(key) => {
                out.extend_from_slice(plaintext);
                let unique = Nonce::try_assume_unique_for_key(nonce).ok()?;
                let tag = key.seal_in_place_separate_tag(unique, Aad::from(associated), &mut out[nonce.len()..]).ok()?;
                out.extend_from_slice(tag.as_ref());
            }
            Self::Long(key) => {
                let nonce = XNonce::try_from(nonce).ok()?;
                out.extend_from_slice(&key.encrypt(&nonce, Payload { msg: plaintext, aad: associated }).ok()?);
            }
        }
        Some(out)
    }

    fn open(&self, associated: &[u8], ciphertext: &[u8]) -> Result<Secret<Vec<u8>>, EngineError> {
        let error = || EngineError::invalid("cipher: message authentication failed");
        let has_all = ciphertext.len() >= self.nonce_bytes() + TAG_BYTES;
        let parts = ciphertext.split_at_checked(self.nonce_bytes()).filter(|_| has_all);
        let (nonce, sealed) = parts.ok_or_else(|| EngineError::invalid("invalid ciphertext length"))?;
        match self {
            Self::Short(key) => {
                let nonce = Nonce::try_assume_unique_for_key(nonce).map_err(|_| error())?;
                let mut out = sealed.to_vec();
                let len = key.open_in_place(nonce, Aad::from(associated), &mut out).map_err(|_| error())?.len();
                out.truncate(len);
                Ok(Secret::new(out))
            }
            Self::Long(key) => {
                let nonce = XNonce::try_from(nonce).map_err(|_| error())?;
                key.decrypt(&nonce, Payload { msg: sealed, aad: associated }).map(Secret::new).map_err(|_| error())
            }
        }
    }
}

/// Derives `len` bytes from a key for a context.
pub(super) fn derive(kdf: Kdf, key: &Secret<Vec<u8>>, context: &[u8], len: usize) -> Result<Secret<Vec<u8>>, EngineError> {
    let mut out = vec![0; len];
    match kdf {
        Kdf::Hkdf => {
            struct Len(usize);
            impl hkdf::KeyType for Len {
                fn len(&self) -> usize {
                    self.0
                }
            }
            let key = hkdf::Salt::new(HKDF_SHA256, &[]).extract(key.expose());
            let filled = key.expand(&[context], Len(len)).and_then(|derived| derived.fill(&mut out));
            filled.map_err(|_| EngineError::Internal("a key cannot be derived".to_owned()))?;
        }
        Kdf::HmacCounter => {
            // The first block has 256 bits, which is enough for all keys.
            let block = MacKey::new(key.expose()).sign(&[&0_u32.to_be_bytes(), context, &256_u32.to_be_bytes()].concat());
            let block = block.get(..len).ok_or_else(|| EngineError::Internal("a key of this kind is too short".to_owned()))?;
            out.copy_from_slice(block);
        }
    }
    Ok(Secret::new(out))
}

/// Encrypts with a version of `ring`. `cipher`: its loaded key; `key`: the same key as bytes.
pub(super) fn encrypt(
    ring: &TransitKey,
    (cipher, key): (&Cipher, &Secret<Vec<u8>>),
    has_context_nonces: bool,
    with: AeadInputs<'_>,
    plaintext: &[u8],
    entropy: &dyn Entropy,
) -> Result<Vec<u8>, EngineError> {
    let mut nonce = [0; NONCE_BYTES_MAX];
    let nonce = &mut nonce[..cipher.nonce_bytes()];
    let sealed = if ring.convergent {
        let key_bytes = ring.key_type.key_bytes(0);
        let nonce_key_bytes = if has_context_nonces { 0 } else { NONCE_KEY_BYTES };
        let derived = derive(ring.kdf, key, with.context, key_bytes + nonce_key_bytes)?;
        let (key, nonce_key) = derived.expose().split_at(key_bytes);
        let nonce_key = if has_context_nonces { with.context } else { nonce_key };
        nonce.copy_from_slice(&MacKey::new(nonce_key).sign(plaintext)[..nonce.len()]);
        Cipher::new(ring.key_type, key)?.seal(nonce, with.associated, plaintext)
    } else {
        entropy.fill(nonce);
        match of_context(ring, key, with.context)? {
            Some(derived) => derived.seal(nonce, with.associated, plaintext),
            None => cipher.seal(nonce, with.associated, plaintext),
        }
    };
    sealed.ok_or_else(|| EngineError::Internal("a symmetric key does not encrypt".to_owned()))
}

/// Decrypts the result of [`encrypt`].
pub(super) fn decrypt(
    ring: &TransitKey,
    (cipher, key): (&Cipher, &Secret<Vec<u8>>),
    with: AeadInputs<'_>,
    ciphertext: &[u8],
) -> Result<Secret<Vec<u8>>, EngineError> {
    match of_context(ring, key, with.context)? {
        Some(derived) => derived.open(with.associated, ciphertext),
        None => cipher.open(with.associated, ciphertext),
    }
}

/// Returns the key for a context; `None` if the key is not derived. Convergent keys derive more bytes, which begin with the same key.
fn of_context(ring: &TransitKey, key: &Secret<Vec<u8>>, context: &[u8]) -> Result<Option<Cipher>, EngineError> {
    if !ring.derived {
        return Ok(None);
    }
    let derived = derive(ring.kdf, key, context, ring.key_type.key_bytes(0))?;
    Cipher::new(ring.key_type, derived.expose()).map(Some)
}

#[cfg(test)]
mod tests {
    use super::*;
    use coffer_crypto::entropy::SeededEntropy;

    const AEAD: [KeyType; 4] = [KeyType::Aes128, KeyType::Aes256, KeyType::ChaCha20, KeyType::XChaCha20];
    const NOTHING: AeadInputs<'_> = AeadInputs { context: b"", associated: b"" };

    #[test]
    fn decryption_requires_the_same_associated_data() {
        let entropy = SeededEntropy::new(1);
        for key_type in AEAD {
            let key = Secret::new(vec![7; key_type.key_bytes(0)]);
            let cipher = Cipher::new(key_type, key.expose()).unwrap();
            for (derived, convergent) in [(false, false), (true, false), (true, true)] {
                let ring = TransitKey { derived, convergent, ..TransitKey::new(key_type) };
                let with = AeadInputs { context: b"c", associated: b"a" };
                let encrypt = || encrypt(&ring, (&cipher, &key), false, with, b"text", &entropy).unwrap();
                let (one, two) = (encrypt(), encrypt());
                assert_eq!(one == two, convergent, "{key_type:?}");
                let open = |with, ciphertext: &[u8]| decrypt(&ring, (&cipher, &key), with, ciphertext);
                assert_eq!(open(with, &one).unwrap().expose(), b"text");
                assert!(open(AeadInputs { associated: b"b", ..with }, &one).is_err());
                assert_eq!(open(AeadInputs { context: b"d", ..with }, &one).is_err(), derived);
                assert!(open(with, &one[..one.len() - 1]).is_err());
                assert_eq!(open(with, &one[..27]).unwrap_err().to_string(), "invalid ciphertext length");
            }
        }
    }

    #[test]
    fn derived_keys_match_the_test_vectors() {
        // RFC 5869, A.3: no salt and no info.
        let key = Secret::new(vec![0x0b; 22]);
        let expected = "8da4e775a563c18f715f802a063c5a31b8a11f5c5ee1879ec3454e5f3c738d2d9d201395faa4b61a96c8";
        assert_eq!(hex::encode(derive(Kdf::Hkdf, &key, b"", 42).unwrap().expose()), expected);
        assert!(derive(Kdf::HmacCounter, &key, b"", 33).is_err());
    }

    #[test]
    fn an_empty_text_can_be_encrypted() {
        let key = Secret::new(vec![1; 32]);
        let (cipher, ring) = (Cipher::new(KeyType::Aes256, key.expose()).unwrap(), TransitKey::new(KeyType::Aes256));
        let ciphertext = encrypt(&ring, (&cipher, &key), false, NOTHING, b"", &SeededEntropy::new(1)).unwrap();
        assert_eq!(ciphertext.len(), 28);
        assert!(decrypt(&ring, (&cipher, &key), NOTHING, &ciphertext).unwrap().expose().is_empty());
    }
}
