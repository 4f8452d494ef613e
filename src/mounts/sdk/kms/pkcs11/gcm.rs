//! AES-GCM in a module, for seals and managed keys. The nonce precedes the ciphertext.

use cryptoki::mechanism::Mechanism;
use cryptoki::mechanism::aead::GcmParams;
use cryptoki::object::ObjectHandle;
use cryptoki::session::Session;

use super::failed;
use coffer_crypto::{OsEntropy, entropy};

/// Length of a nonce.
pub const NONCE_BYTES: usize = 12;
pub(super) const TAG_BYTES: usize = 16;

/// Returns the mechanism of one operation.
///
/// # Errors
/// If a parameter is too long.
pub fn mechanism<'p>(nonce: &'p mut [u8], associated: &'p [u8]) -> Result<Mechanism<'p>, String> {
    GcmParams::new(nonce, associated, (8 * TAG_BYTES as u64).into()).map(Mechanism::AesGcm).map_err(failed("invalid parameters"))
}

/// Encrypts with a new nonce. A module that generates it requires a zeroed buffer.
///
/// # Errors
/// If the module fails, or leaves the nonce zeroed: a constant one would break AES-GCM.
pub fn encrypt(
    session: &Session,
    key: ObjectHandle,
    plaintext: &[u8],
    associated: &[u8],
    module_generates_iv: bool,
) -> Result<Vec<u8>, String> {
    let mut nonce: [u8; NONCE_BYTES] = if module_generates_iv { [0; NONCE_BYTES] } else { entropy::random(&OsEntropy) };
    let ciphertext = session.encrypt(&mechanism(&mut nonce, associated)?, key, plaintext).map_err(failed("failed to encrypt"))?;
    if nonce == [0; NONCE_BYTES] {
        return Err("the module has not generated an IV: remove module_generates_iv".to_owned());
    }
    Ok([&nonce[..], &ciphertext].concat())
}
