//! HMAC-SHA-256 (RFC 2104) for token lookups, audit records and index headers; plain SHA-256 for public values.

use aws_lc_rs::{digest, hmac};

/// A key for [`MacKey::sign`], prepared once.
#[derive(Clone)]
pub struct MacKey(hmac::Key);

impl std::fmt::Debug for MacKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("MacKey(***)")
    }
}

impl MacKey {
    /// Prepares a key of any length.
    pub fn new(key: &[u8]) -> Self {
        Self(hmac::Key::new(hmac::HMAC_SHA256, key))
    }
    /// The code of `message`.
    pub fn sign(&self, message: &[u8]) -> [u8; 32] {
        let mut out = [0; 32];
        out.copy_from_slice(hmac::sign(&self.0, message).as_ref());
        out
    }
    /// The code of `message` in lower-case hexadecimal.
    pub fn sign_hex(&self, message: &[u8]) -> String {
        String::from_utf8_lossy(&self.sign_hex_digits(message)).into_owned()
    }
    /// As [`Self::sign_hex`], without an allocation.
    pub fn sign_hex_digits(&self, message: &[u8]) -> [u8; 64] {
        let mut digits = [0; 64];
        hex::encode_to_slice(self.sign(message), &mut digits).expect("two digits for each byte");
        digits
    }
    /// Verifies `code` in constant time.
    pub fn verify(&self, message: &[u8], code: &[u8]) -> bool {
        hmac::verify(&self.0, message, code).is_ok()
    }
}

/// SHA-256, as a name for public values.
pub fn sha256(bytes: &[u8]) -> [u8; 32] {
    let mut out = [0; 32];
    out.copy_from_slice(digest::digest(&digest::SHA256, bytes).as_ref());
    out
}
