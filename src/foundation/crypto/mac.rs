//! HMAC-SHA-256 (RFC 2104) for token lookups, audit records and index headers; plain SHA-256 for public values.

use aws_lc_rs::digest;
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;

/// A key for [`MacKey::sign`], prepared once. Not of AWS-LC, which copies and clears a large context for each message.
#[derive(Clone)]
pub struct MacKey(Hmac<Sha256>);

impl std::fmt::Debug for MacKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("MacKey(***)")
    }
}

impl MacKey {
    /// Prepares a key of any length.
    pub fn new(key: &[u8]) -> Self {
        Self(Hmac::new_from_slice(key).expect("HMAC accepts keys of any length"))
    }
    /// The code of `message`.
    pub fn sign(&self, message: &[u8]) -> [u8; 32] {
        self.0.clone().chain_update(message).finalize().into_bytes().into()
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
        self.0.clone().chain_update(message).verify_slice(code).is_ok()
    }
}

/// SHA-256, as a name for public values.
pub fn sha256(bytes: &[u8]) -> [u8; 32] {
    let mut out = [0; 32];
    out.copy_from_slice(digest::digest(&digest::SHA256, bytes).as_ref());
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    /// RFC 4231, test case 2.
    #[test]
    fn only_the_complete_code_is_valid() {
        let (key, message) = (MacKey::new(b"Jefe"), b"what do ya want for nothing?");
        assert_eq!(key.sign_hex(message), "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843");
        assert_eq!([32, 31, 0].map(|len| key.verify(message, &key.sign(message)[..len])), [true, false, false]);
    }
}
