//! Nonces against replayed requests (RFC 8555, 6.5): counters with an HMAC whose key only this node has.
//!
//! Nothing is stored. The node keeps in memory which of the last nonces were used. After a failover, or for an old nonce, the response is
//! `badNonce` with a new one, and clients retry automatically, as the protocol requires.

use std::collections::HashMap;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use parking_lot::{Mutex, MutexGuard};

use coffer_crypto::Entropy;
use coffer_crypto::entropy::random;
use coffer_crypto::mac::MacKey;
use coffer_types::RequestId;

/// Number of the latest nonces that are valid.
const REMEMBERED: u64 = 65_536;

pub struct Nonces {
    key: MacKey,
    made: Mutex<IssuedNonces>,
}

#[derive(Default)]
struct IssuedNonces {
    next: u64,
    /// The request that used the nonce: its handler may run more than once.
    used: HashMap<u64, RequestId>,
}

impl Nonces {
    pub fn new(entropy: &dyn Entropy) -> Self {
        Self { key: MacKey::new(&random::<32>(entropy)), made: Mutex::default() }
    }

    fn made(&self) -> MutexGuard<'_, IssuedNonces> {
        self.made.lock()
    }

    /// Generates a nonce.
    pub fn next(&self) -> String {
        let mut made = self.made();
        let number = made.next;
        made.next += 1;
        if let Some(forgotten) = number.checked_sub(REMEMBERED) {
            made.used.remove(&forgotten);
        }
        drop(made);
        let number = number.to_be_bytes();
        URL_SAFE_NO_PAD.encode([&number[..], &self.key.sign(&number)].concat())
    }

    /// Uses up a nonce for `request`. Returns whether it was valid.
    pub fn take(&self, nonce: &str, request: &RequestId) -> bool {
        let bytes = URL_SAFE_NO_PAD.decode(nonce).unwrap_or_default();
        let parts = bytes.split_first_chunk::<8>().filter(|(number, code)| self.key.verify(*number, code));
        let Some((number, _)) = parts else { return false };
        let (number, mut made) = (u64::from_be_bytes(*number), self.made());
        made.next - number <= REMEMBERED && made.used.entry(number).or_insert_with(|| request.clone()) == request
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coffer_crypto::entropy::SeededEntropy;

    #[test]
    fn a_nonce_is_valid_for_one_request_and_expires() {
        let (nonces, others) = (Nonces::new(&SeededEntropy::new(1)), Nonces::new(&SeededEntropy::new(2)));
        let (first, second) = (RequestId::new("1"), RequestId::new("2"));
        let nonce = nonces.next();
        assert!(nonces.take(&nonce, &first) && nonces.take(&nonce, &first), "a request may run again");
        assert!(!nonces.take(&nonce, &second));
        for invalid in ["", "AAAA", &others.next()] {
            assert!(!nonces.take(invalid, &second), "{invalid}");
        }
        let old = nonces.next();
        (1..REMEMBERED).for_each(|_| drop(nonces.next()));
        assert!(nonces.take(&old, &second));
        nonces.next();
        assert!(!nonces.take(&old, &second));
        nonces.next();
        assert_eq!(nonces.made().used.len(), 0, "what can no longer be used is not remembered");
    }
}
