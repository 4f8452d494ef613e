//! Sources of randomness: the operating system, a secret, or a seed in tests.

use std::convert::Infallible;

use parking_lot::Mutex;
use rand_core::{TryCryptoRng, TryRng};

use coffer_types::Secret;

/// A source of random bytes.
pub trait Entropy: Send + Sync + 'static {
    /// Fills `out` with unpredictable bytes.
    fn fill(&self, out: &mut [u8]);
}

/// The operating system's generator.
#[derive(Clone, Copy, Debug, Default)]
pub struct OsEntropy;

impl Entropy for OsEntropy {
    fn fill(&self, out: &mut [u8]) {
        getrandom::fill(out).expect("the operating system's random generator works");
    }
}

/// A deterministic stream of bytes (BLAKE3 in counter mode), for tests and simulation only.
#[derive(Debug)]
pub struct SeededEntropy(Mutex<blake3::OutputReader>);

impl SeededEntropy {
    /// The stream of `seed`.
    pub fn new(seed: u64) -> Self {
        let mut hasher = blake3::Hasher::new();
        hasher.update(&seed.to_be_bytes());
        Self(Mutex::new(hasher.finalize_xof()))
    }
}

impl Entropy for SeededEntropy {
    fn fill(&self, out: &mut [u8]) {
        self.0.lock().fill(out);
    }
}

/// Random bytes that depend only on a secret and a name (BLAKE3 as a key derivation function), so that a repeated operation generates equal
/// ids and keys.
#[derive(Debug)]
pub struct DerivedEntropy(Mutex<blake3::OutputReader>);

impl DerivedEntropy {
    /// The stream of `name`, which is unpredictable without `secret`: 32 random bytes.
    pub fn new(secret: &Secret<Vec<u8>>, name: &str) -> Self {
        let mut hasher = blake3::Hasher::new_derive_key("coffer derived entropy v1");
        hasher.update(secret.expose()).update(name.as_bytes());
        Self(Mutex::new(hasher.finalize_xof()))
    }
}

impl Entropy for DerivedEntropy {
    fn fill(&self, out: &mut [u8]) {
        self.0.lock().fill(out);
    }
}

/// Adapter for libraries that use `rand_core`.
pub struct EntropyRng<'a>(pub &'a dyn Entropy);

impl TryRng for EntropyRng<'_> {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        Ok(u32::from_be_bytes(random(self.0)))
    }
    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        Ok(u64::from_be_bytes(random(self.0)))
    }
    fn try_fill_bytes(&mut self, out: &mut [u8]) -> Result<(), Infallible> {
        self.0.fill(out);
        Ok(())
    }
}

impl TryCryptoRng for EntropyRng<'_> {}

/// `N` random bytes, as a secret.
pub fn random_secret(entropy: &dyn Entropy, len: usize) -> Secret<Vec<u8>> {
    let mut bytes = vec![0; len];
    entropy.fill(&mut bytes);
    Secret::new(bytes)
}

/// `N` random bytes that need no protection: nonces, salts, ids.
pub fn random<const N: usize>(entropy: &dyn Entropy) -> [u8; N] {
    let mut bytes = [0; N];
    entropy.fill(&mut bytes);
    bytes
}

/// `len` random characters out of `[0-9A-Za-z]`, without bias: the form of tokens and one-time passwords.
pub fn random_base62(entropy: &dyn Entropy, len: usize) -> String {
    const CHARACTERS: &[u8; 62] = b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
    let mut text = String::with_capacity(len);
    let mut bytes = [0; 32];
    while text.len() < len {
        entropy.fill(&mut bytes);
        // 248 = 4 · 62: bytes above it would favour the first letters.
        text.extend(
            bytes.iter().filter(|byte| **byte < 248).map(|byte| char::from(CHARACTERS[usize::from(*byte) % 62])).take(len - text.len()),
        );
    }
    text
}

/// A random UUID (version 4, RFC 9562).
pub fn random_uuid(entropy: &dyn Entropy) -> String {
    uuid::Builder::from_random_bytes(random(entropy)).into_uuid().to_string()
}
