//! Hashes and HMACs (FIPS 180-4, FIPS 202, RFC 2104) by their names in the API.
//!
//! From RustCrypto: RSA signatures use the same types, and `aws-lc-rs` lacks some algorithms.

use hmac::{KeyInit, Mac, SimpleHmac};
/// For [`with_digest`](crate::with_digest).
#[doc(hidden)]
pub use {sha1, sha2, sha3};

use coffer_types::Secret;

/// A hash algorithm.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Hash {
    /// SHA-1. Weak: for existing data only.
    Sha1,
    /// SHA-224.
    Sha2_224,
    /// SHA-256.
    Sha2_256,
    /// SHA-384.
    Sha2_384,
    /// SHA-512.
    Sha2_512,
    /// SHA3-224.
    Sha3_224,
    /// SHA3-256.
    Sha3_256,
    /// SHA3-384.
    Sha3_384,
    /// SHA3-512.
    Sha3_512,
}

/// Evaluates `$body` with `$digest` as the type of `$hash`.
#[macro_export]
macro_rules! with_digest {
    (@ $type:ty, $digest:ident => $body:expr) => {{
        type $digest = $type;
        $body
    }};
    ($hash:expr, $digest:ident => $body:expr) => {{
        use $crate::hash::Hash;
        match $hash {
            Hash::Sha1 => $crate::with_digest!(@ $crate::hash::sha1::Sha1, $digest => $body),
            Hash::Sha2_224 => $crate::with_digest!(@ $crate::hash::sha2::Sha224, $digest => $body),
            Hash::Sha2_256 => $crate::with_digest!(@ $crate::hash::sha2::Sha256, $digest => $body),
            Hash::Sha2_384 => $crate::with_digest!(@ $crate::hash::sha2::Sha384, $digest => $body),
            Hash::Sha2_512 => $crate::with_digest!(@ $crate::hash::sha2::Sha512, $digest => $body),
            Hash::Sha3_224 => $crate::with_digest!(@ $crate::hash::sha3::Sha3_224, $digest => $body),
            Hash::Sha3_256 => $crate::with_digest!(@ $crate::hash::sha3::Sha3_256, $digest => $body),
            Hash::Sha3_384 => $crate::with_digest!(@ $crate::hash::sha3::Sha3_384, $digest => $body),
            Hash::Sha3_512 => $crate::with_digest!(@ $crate::hash::sha3::Sha3_512, $digest => $body),
        }
    }};
}
impl Hash {
    /// The algorithm with this name, as in `sha2-256`.
    pub fn parse(name: &str) -> Option<Self> {
        Some(match name {
            "sha1" => Self::Sha1,
            "sha2-224" => Self::Sha2_224,
            "sha2-256" => Self::Sha2_256,
            "sha2-384" => Self::Sha2_384,
            "sha2-512" => Self::Sha2_512,
            "sha3-224" => Self::Sha3_224,
            "sha3-256" => Self::Sha3_256,
            "sha3-384" => Self::Sha3_384,
            "sha3-512" => Self::Sha3_512,
            _ => return None,
        })
    }

    /// Length of a hash, in bytes.
    pub fn output_len(self) -> usize {
        with_digest!(self, D => <D as hmac::digest::Digest>::output_size())
    }

    /// The hash of `input`.
    pub fn digest(self, input: &[u8]) -> Vec<u8> {
        with_digest!(self, D => <D as hmac::digest::Digest>::digest(input).to_vec())
    }

    /// The HMAC of `input`. Keys may have any length.
    pub fn hmac(self, key: &Secret<Vec<u8>>, input: &[u8]) -> Vec<u8> {
        with_digest!(self, D => {
            let mut mac = SimpleHmac::<D>::new_from_slice(key.expose()).expect("HMAC takes keys of any length");
            mac.update(input);
            mac.finalize().into_bytes().to_vec()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_match_the_standards() {
        // FIPS 180-4 and FIPS 202, of "abc".
        for (name, expected) in [
            ("sha1", "a9993e364706816aba3e25717850c26c9cd0d89d"),
            ("sha2-224", "23097d223405d8228642a477bda255b32aadbce4bda0b3f7e36c9da7"),
            ("sha2-256", "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"),
            ("sha3-224", "e642824c3f8cf24ad09234ee7d3c766fc9a3a5168d0c94ad73b46fdf"),
            ("sha3-256", "3a985da74fe225b2045c172d6bd390bd855f086e3e9d525b46bfe24511431532"),
        ] {
            assert_eq!(hex::encode(Hash::parse(name).unwrap().digest(b"abc")), expected, "{name}");
        }
        assert_eq!(Hash::parse("md5"), None);
    }

    #[test]
    fn hmacs_match_the_standard() {
        // RFC 4231, test case 2.
        let key = Secret::new(b"Jefe".to_vec());
        let expected = "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843";
        assert_eq!(hex::encode(Hash::Sha2_256.hmac(&key, b"what do ya want for nothing?")), expected);
    }
}
