//! Hybrid public key encryption (HPKE, RFC 9180) with X25519 and ChaCha20-Poly1305: encrypts a message to a public key.

use rustls::crypto::aws_lc_rs::hpke::DH_KEM_X25519_HKDF_SHA256_CHACHA20_POLY1305 as SUITE;
use rustls::crypto::hpke::{EncapsulatedSecret, Hpke as _, HpkePrivateKey, HpkePublicKey};

use coffer_types::Secret;

/// Length of a public key, and of the encapsulated key in front of a ciphertext.
const PUBLIC_KEY_BYTES: usize = 32;

/// The message can't be encrypted or decrypted with this key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the key does not fit")]
pub struct HpkeError;

/// Generates a key pair: the public and the private key.
///
/// # Errors
/// If the system has no entropy.
pub fn generate_key_pair() -> Result<(Vec<u8>, Secret<Vec<u8>>), HpkeError> {
    let (public_key, private_key) = SUITE.generate_key_pair().map_err(|_| HpkeError)?;
    Ok((public_key.0, Secret::new(private_key.secret_bytes().to_vec())))
}

/// Encrypts `message` to `public_key`. Decryption requires the same `info`.
///
/// # Errors
/// If `public_key` is invalid.
pub fn encrypt(public_key: &[u8], info: &[u8], message: &[u8]) -> Result<Vec<u8>, HpkeError> {
    if public_key.len() != PUBLIC_KEY_BYTES {
        return Err(HpkeError);
    }
    let public_key = HpkePublicKey(public_key.to_vec());
    let (EncapsulatedSecret(mut encrypted), ciphertext) = SUITE.seal(info, &[], message, &public_key).map_err(|_| HpkeError)?;
    encrypted.extend(ciphertext);
    Ok(encrypted)
}

/// Decrypts the result of [`encrypt`].
///
/// # Errors
/// If it was changed, or encrypted to another key or with other `info`.
pub fn decrypt(private_key: &Secret<Vec<u8>>, info: &[u8], encrypted: &[u8]) -> Result<Secret<Vec<u8>>, HpkeError> {
    let (encapsulated, ciphertext) = encrypted.split_at_checked(PUBLIC_KEY_BYTES).ok_or(HpkeError)?;
    let (encapsulated, private_key) = (EncapsulatedSecret(encapsulated.to_vec()), HpkePrivateKey::from(private_key.expose().clone()));
    SUITE.open(&encapsulated, info, &[], ciphertext, &private_key).map(Secret::new).map_err(|_| HpkeError)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_private_key_decrypts_a_message() {
        let (public_key, private_key) = generate_key_pair().unwrap();
        let encrypted = encrypt(&public_key, b"info", b"message").unwrap();
        assert_eq!(decrypt(&private_key, b"info", &encrypted).unwrap().expose(), b"message");
        let (_, other_key) = generate_key_pair().unwrap();
        assert!(decrypt(&other_key, b"info", &encrypted).is_err());
        assert!(decrypt(&private_key, b"other", &encrypted).is_err());
        assert!(decrypt(&private_key, b"info", &encrypted[..PUBLIC_KEY_BYTES - 1]).is_err());
        let changed: Vec<u8> = encrypted.iter().enumerate().map(|(n, byte)| if n == 40 { byte ^ 1 } else { *byte }).collect();
        assert!(decrypt(&private_key, b"info", &changed).is_err());
        assert!(encrypt(b"short", b"info", b"message").is_err());
    }
}
