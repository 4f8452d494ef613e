//! Encrypt-then-MAC for modules without AES-GCM: AES-CBC with one key, and HMAC-SHA256 of the IV and the ciphertext with another.

use cryptoki::mechanism::Mechanism;
use cryptoki::object::ObjectHandle;
use cryptoki::session::Session;

use super::{CONTEXT, DAMAGED, failed};
use coffer_crypto::{OsEntropy, entropy};
use coffer_types::Secret;

const IV_BYTES: usize = 16;
const TAG_BYTES: usize = 32;

/// Returns the IV, the ciphertext and the tag.
pub(super) fn encrypt(session: &Session, aes: ObjectHandle, hmac: ObjectHandle, plain: &[u8]) -> Result<Vec<u8>, String> {
    let iv: [u8; IV_BYTES] = entropy::random(&OsEntropy);
    let ciphertext = session.encrypt(&Mechanism::AesCbcPad(iv), aes, plain).map_err(failed("failed to encrypt"))?;
    let signed = [&iv[..], &ciphertext].concat();
    let tag = session.sign(&Mechanism::Sha256Hmac, hmac, &[CONTEXT, &signed].concat()).map_err(failed("failed to sign"))?;
    Ok([signed, tag].concat())
}

/// Verifies the tag before it decrypts, so that errors of the padding disclose nothing.
pub(super) fn decrypt(session: &Session, aes: ObjectHandle, hmac: ObjectHandle, bytes: &[u8]) -> Result<Secret<Vec<u8>>, String> {
    let (signed, tag) = bytes.split_last_chunk::<TAG_BYTES>().ok_or(DAMAGED)?;
    let (iv, ciphertext) = signed.split_first_chunk::<IV_BYTES>().ok_or(DAMAGED)?;
    session.verify(&Mechanism::Sha256Hmac, hmac, &[CONTEXT, signed].concat(), tag).map_err(failed("failed to verify"))?;
    session.decrypt(&Mechanism::AesCbcPad(*iv), aes, ciphertext).map(Secret::new).map_err(failed("failed to decrypt"))
}
