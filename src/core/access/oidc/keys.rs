//! Signing keys of identity tokens. The next key is published before it signs, so verifiers that cache keys already have it.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use coffer_crypto::Entropy;
use coffer_crypto::entropy::random_uuid;
use coffer_crypto::jws::{Algorithm, SigningKey, SigningKeyError};
use coffer_pool::run_blocking_in_place;
use coffer_sdk::{EngineError, base64};
use coffer_types::{Secret, Timestamp, Ttl};

/// Maximum number of previous public keys that requests can add to a key. They are part of the key's row, which each rotation writes.
/// Scheduled rotations add at most ten, because of the limit of `verification_ttl`.
const FORMER_MAX: usize = 256;

/// Key pair.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Pair {
    /// Id of the key, in the header of signed tokens.
    pub kid: String,
    /// Private key.
    #[serde(with = "base64::secret")]
    pkcs8: Secret<Vec<u8>>,
    /// Public key as a JWK.
    pub public: Map<String, Value>,
}

/// Named key: the key pair that signs, the next one, and previous public keys.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct NamedKey {
    /// Signing algorithm.
    pub algorithm: Algorithm,
    /// How long a key pair signs, in seconds.
    pub rotation_period: u64,
    /// How long a public key stays published after its key pair stopped signing, in seconds.
    pub verification_ttl: u64,
    /// Ids of clients whose tokens it may sign; `*` for all.
    pub allowed_client_ids: Vec<String>,
    current: Pair,
    next: Pair,
    /// Previous public keys, each with the time in milliseconds until which it is published.
    former: Vec<(Map<String, Value>, u64)>,
    /// Time of the next rotation, in milliseconds.
    pub rotates_ms: u64,
}

/// Settings of a key that another server has generated.
#[derive(Clone, Debug)]
pub(crate) struct KeySettings {
    /// Signing algorithm.
    pub(crate) algorithm: Algorithm,
    /// In seconds.
    pub(crate) rotation_period: u64,
    /// In seconds.
    pub(crate) verification_ttl: u64,
    /// Ids of clients whose tokens it may sign; `*` for all.
    pub(crate) allowed_client_ids: Vec<String>,
    /// Time of the next rotation.
    pub(crate) rotates: Timestamp,
}

fn failed(_: SigningKeyError) -> EngineError {
    EngineError::Internal("a signing key of identity tokens cannot be generated or used".to_owned())
}

impl Pair {
    /// Generates a key pair on this thread, which takes a tenth of a second for RSA.
    fn generate(algorithm: Algorithm, entropy: &dyn Entropy) -> Result<Self, EngineError> {
        let (key, pkcs8) = run_blocking_in_place(|| SigningKey::generate(algorithm)).map_err(failed)?;
        Self::new(random_uuid(entropy), &key, pkcs8).map_err(failed)
    }

    fn new(kid: String, key: &SigningKey, pkcs8: Secret<Vec<u8>>) -> Result<Self, SigningKeyError> {
        let mut public = key.public()?;
        public.insert("kid".to_owned(), json!(kid));
        Ok(Self { kid, pkcs8, public })
    }

    /// Parses a private JWK with its `kid`.
    fn of_jwk(algorithm: Algorithm, jwk: &Map<String, Value>) -> Option<Self> {
        let (key, pkcs8) = SigningKey::of_jwk(algorithm, jwk).ok()?;
        Self::new(jwk.get("kid")?.as_str()?.to_owned(), &key, pkcs8).ok()
    }
}

impl NamedKey {
    /// Generates a key with default settings.
    ///
    /// # Errors
    /// If no key pair can be generated.
    pub fn generate(algorithm: Algorithm, entropy: &dyn Entropy, now: Timestamp) -> Result<Self, EngineError> {
        const DAY: u64 = 24 * 3600;
        Ok(Self {
            algorithm,
            rotation_period: DAY,
            verification_ttl: DAY,
            allowed_client_ids: Vec::new(),
            current: Pair::generate(algorithm, entropy)?,
            next: Pair::generate(algorithm, entropy)?,
            former: Vec::new(),
            rotates_ms: now.plus(Ttl(DAY)).0,
        })
    }

    /// Returns a key that another server has generated: private JWKs of the current and the next key pair, and previous public keys, each
    /// with the time in milliseconds until which it is published. `None` if a JWK is invalid.
    pub(crate) fn import(
        settings: KeySettings,
        current: &Map<String, Value>,
        next: &Map<String, Value>,
        former: Vec<(Map<String, Value>, u64)>,
    ) -> Option<Self> {
        let KeySettings { algorithm, rotation_period, verification_ttl, allowed_client_ids, rotates } = settings;
        let (current, next) = (Pair::of_jwk(algorithm, current)?, Pair::of_jwk(algorithm, next)?);
        Some(Self { algorithm, rotation_period, verification_ttl, allowed_client_ids, current, next, former, rotates_ms: rotates.0 })
    }

    /// Signs with new key pairs of another algorithm from now on. The previous public key stays published for `verification_ttl`.
    ///
    /// # Errors
    /// If no key pair can be generated.
    pub fn change_algorithm(&mut self, algorithm: Algorithm, entropy: &dyn Entropy, now: Timestamp) -> Result<(), EngineError> {
        self.next = Pair::generate(algorithm, entropy)?;
        self.algorithm = algorithm;
        self.rotate(entropy, self.verification_ttl, now)
    }

    /// Takes the settings of `former`, and keeps the key pairs unless they are of another algorithm.
    ///
    /// # Errors
    /// If no key pair can be generated.
    pub(crate) fn restore_settings(&mut self, former: &Self, entropy: &dyn Entropy, now: Timestamp) -> Result<(), EngineError> {
        if self.algorithm != former.algorithm {
            self.change_algorithm(former.algorithm, entropy, now)?;
        }
        self.rotates_ms = self.rotates_ms.min(now.plus(Ttl(former.rotation_period)).0);
        self.rotation_period = former.rotation_period;
        self.verification_ttl = former.verification_ttl;
        self.allowed_client_ids.clone_from(&former.allowed_client_ids);
        Ok(())
    }

    /// Rotates to the next key pair at the request of a client. The previous public key stays published for `verification` seconds.
    ///
    /// # Errors
    /// If too many previous public keys are published, or no key pair can be generated.
    pub fn rotate(&mut self, entropy: &dyn Entropy, verification: u64, now: Timestamp) -> Result<(), EngineError> {
        self.former.retain(|(_, until)| *until > now.0);
        if verification > 0 && self.former.len() >= FORMER_MAX {
            let next = self.former.iter().map(|(_, until)| *until).min().unwrap_or_default();
            return Err(EngineError::Invalid(format!(
                "the key has {FORMER_MAX} previous public keys that are still published: rotate it after {}, when the next one expires",
                Timestamp(next).rfc3339()
            )));
        }
        self.rotate_scheduled(entropy, verification, now)
    }

    /// Rotates to the next key pair on schedule.
    ///
    /// # Errors
    /// If no key pair can be generated.
    pub(super) fn rotate_scheduled(&mut self, entropy: &dyn Entropy, verification: u64, now: Timestamp) -> Result<(), EngineError> {
        let next = Pair::generate(self.algorithm, entropy)?;
        let former = std::mem::replace(&mut self.current, std::mem::replace(&mut self.next, next));
        self.former.retain(|(_, until)| *until > now.0);
        if verification > 0 {
            self.former.push((former.public, now.plus(Ttl(verification)).0));
        }
        self.rotates_ms = now.plus(Ttl(self.rotation_period)).0;
        Ok(())
    }

    /// Reports whether the key may sign tokens for this client.
    pub fn allows(&self, client_id: &str) -> bool {
        self.allowed_client_ids.iter().any(|allowed| allowed == "*" || allowed == client_id)
    }

    /// Returns all public keys that are published at `now`.
    pub fn published(&self, now: Timestamp) -> Vec<Map<String, Value>> {
        let former = self.former.iter().filter(|(_, until)| *until > now.0).map(|(public, _)| public.clone());
        [self.current.public.clone(), self.next.public.clone()].into_iter().chain(former).collect()
    }

    /// Signs a token with these claims.
    ///
    /// # Errors
    /// If the key cannot be used.
    pub fn sign(&self, claims: &Map<String, Value>) -> Result<Secret<String>, EngineError> {
        let key = SigningKey::of_pkcs8(self.algorithm, &self.current.pkcs8).map_err(failed)?;
        key.sign(&self.current.kid, claims).map_err(failed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coffer_crypto::entropy::SeededEntropy;
    use coffer_crypto::jws::verify;

    #[test]
    fn a_pair_is_published_before_it_signs_and_for_a_while_after() {
        let entropy = SeededEntropy::new(1);
        let now = Timestamp(1_000_000);
        let mut key = NamedKey::generate(Algorithm::Es256, &entropy, now).unwrap();
        let claims = Map::new();
        let known = key.published(now);
        let first = key.sign(&claims).unwrap();
        key.rotate(&entropy, 60, now).unwrap();
        let second = key.sign(&claims).unwrap();
        assert!(verify(second.expose(), &known).is_ok(), "cached keys verify it");
        assert!(verify(first.expose(), &key.published(now)).is_ok());
        assert!(verify(first.expose(), &key.published(now.plus(Ttl(61)))).is_err());
        let last = key.sign(&claims).unwrap();
        key.change_algorithm(Algorithm::EdDsa, &entropy, now).unwrap();
        let changed = key.sign(&claims).unwrap();
        for token in [&last, &changed] {
            assert!(verify(token.expose(), &key.published(now)).is_ok());
        }
        let later = key.published(now.plus(Ttl(key.verification_ttl + 1)));
        assert!(verify(last.expose(), &later).is_err() && verify(changed.expose(), &later).is_ok());
        assert!(key.allowed_client_ids.is_empty() && !key.allows("a"));
        key.allowed_client_ids = vec!["a".to_owned()];
        assert!(key.allows("a") && !key.allows("b"));
    }

    #[test]
    fn requests_cannot_add_public_keys_without_limit() {
        let entropy = SeededEntropy::new(1);
        let now = Timestamp(1_000_000);
        let mut key = NamedKey::generate(Algorithm::EdDsa, &entropy, now).unwrap();
        for _ in 0..FORMER_MAX {
            key.rotate(&entropy, 60, now).unwrap();
        }
        let published = key.published(now);
        let refused = key.rotate(&entropy, 60, now).unwrap_err().to_string();
        assert!(refused.contains("after 1970-01-01T00:17:40.000Z"), "{refused}");
        assert_eq!(key.published(now), published, "nothing has changed");
        key.rotate(&entropy, 0, now).unwrap();
        key.rotate_scheduled(&entropy, 60, now).unwrap();
        key.rotate(&entropy, 60, now.plus(Ttl(60))).unwrap();
        assert_eq!(key.published(now.plus(Ttl(60))).len(), 3);
    }
}
