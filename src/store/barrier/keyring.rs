//! Keyring: the current encryption key, and older keys for decryption.
//!
//! A keyring is immutable: a key rotation creates a new one. The keyring is one shared row, encrypted by the root key, so a rotation on the
//! primary is replicated like any other write.
//!
//! A secondary that changes its primary may have local rows with keys that the new primary lacks. So it stores its old keys in a node row
//! and continues to decrypt with them: *former* keys.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use coffer_crypto::aead::{AeadKey, DecryptError, KEY_BYTES};
use coffer_crypto::{Entropy, entropy};
use coffer_state_machine::KeyTerm;
use coffer_types::{Secret, Timestamp};

/// Error of reading a stored keyring.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyringError {
    /// The root key does not decrypt the keyring.
    #[error("failed to decrypt the keyring with this root key")]
    WrongRootKey,
    /// The decrypted keyring is invalid.
    #[error("the keyring is damaged")]
    Damaged,
}

impl From<DecryptError> for KeyringError {
    fn from(_: DecryptError) -> Self {
        Self::WrongRootKey
    }
}

/// Public details of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TermInfo {
    /// Number of the key.
    pub term: KeyTerm,
    /// Time of the rotation that created the key.
    pub installed: Timestamp,
}

#[derive(Clone)]
struct TermKey {
    key: Secret<Vec<u8>>,
    cipher: AeadKey,
    installed: Timestamp,
}

impl TermKey {
    fn new(key: Secret<Vec<u8>>, installed: Timestamp) -> Result<Self, DecryptError> {
        Ok(Self { cipher: AeadKey::new(key.expose())?, key, installed })
    }
}

impl PartialEq for TermKey {
    fn eq(&self, other: &Self) -> bool {
        self.key.ct_eq(other.key.expose())
    }
}

/// Data keys of a replication set, and former keys of this cluster. Keyrings are equal if they encrypt and decrypt equally.
#[derive(Clone, PartialEq)]
pub struct Keyring {
    terms: BTreeMap<KeyTerm, TermKey>,
    newest: KeyTerm,
    /// Former keys, for decryption only. Newer keys may have the same terms.
    former: Vec<(KeyTerm, TermKey)>,
}

impl fmt::Debug for Keyring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Keyring(newest {})", self.newest.0)
    }
}

#[derive(Serialize, Deserialize)]
struct StoredTerm {
    term: u32,
    key: String,
    installed_ms: u64,
}

const CONTEXT: &[u8] = b"coffer keyring v1";
const FORMER_CONTEXT: &[u8] = b"coffer former keys v1";

impl Keyring {
    /// Creates a keyring with a new key.
    pub fn first(source: &dyn Entropy, now: Timestamp) -> Self {
        Self { terms: BTreeMap::new(), newest: KeyTerm(0), former: Vec::new() }.rotated(source, now)
    }

    /// Returns a copy with an additional new key, which becomes the current one.
    #[must_use]
    pub fn rotated(&self, source: &dyn Entropy, now: Timestamp) -> Self {
        let mut rotated = self.clone();
        rotated.newest = KeyTerm(self.newest.0 + 1);
        let key = entropy::random_secret(source, KEY_BYTES);
        rotated.terms.insert(rotated.newest, TermKey::new(key, now).expect("a fresh key has the right length"));
        rotated
    }

    /// Returns the current key.
    pub fn active_key(&self) -> (KeyTerm, &AeadKey) {
        (self.newest, &self.terms[&self.newest].cipher)
    }

    /// Returns the keys of `term` for decryption: the key of the set, then former ones. Usually one.
    pub fn decryption_keys(&self, term: KeyTerm) -> impl Iterator<Item = &AeadKey> {
        let former = self.former.iter().filter(move |(of, _)| *of == term).map(|(_, key)| key);
        self.terms.get(&term).into_iter().chain(former).map(|key| &key.cipher)
    }

    /// Returns public details of the current key.
    pub fn info(&self) -> TermInfo {
        TermInfo { term: self.newest, installed: self.terms[&self.newest].installed }
    }

    /// Encodes the keyring without former keys, encrypted by the root key.
    pub fn encrypt(&self, root_key: &AeadKey, source: &dyn Entropy) -> Vec<u8> {
        stored(self.terms.iter(), CONTEXT, root_key, source)
    }

    /// Decrypts a keyring of [`Self::encrypt`].
    ///
    /// # Errors
    /// If the root key is wrong or the bytes were modified.
    pub fn decrypt(root_key: &AeadKey, stored: &[u8]) -> Result<Self, KeyringError> {
        let terms: BTreeMap<KeyTerm, TermKey> = read(stored, CONTEXT, root_key)?.into_iter().collect();
        let newest = terms.keys().next_back();
        let newest = *newest.ok_or(KeyringError::Damaged)?;
        Ok(Self { terms, newest, former: Vec::new() })
    }

    /// Reports whether this keyring has each key of `other`, apart from former keys.
    pub fn contains(&self, other: &Self) -> bool {
        other.terms.iter().all(|(term, key)| self.terms.get(term) == Some(key))
    }

    /// Returns a copy with the additional keys of `other` as former keys.
    #[must_use]
    pub fn with_former_keys_of(&self, other: &Self) -> Self {
        let mut all = self.clone();
        for (term, key) in other.terms.iter().chain(other.former.iter().map(|(term, key)| (term, key))) {
            if !self.terms.values().chain(self.former.iter().map(|(_, key)| key)).any(|ours| ours == key) {
                all.former.push((*term, key.clone()));
            }
        }
        all
    }

    /// Encodes all keys as former keys, encrypted by the root key.
    pub fn encrypt_with_former_keys(&self, root_key: &AeadKey, source: &dyn Entropy) -> Vec<u8> {
        stored(self.terms.iter().chain(self.former.iter().map(|(term, key)| (term, key))), FORMER_CONTEXT, root_key, source)
    }

    /// Adds missing keys of `former`, which [`Self::encrypt_with_former_keys`] has encoded.
    ///
    /// # Errors
    /// If the root key is wrong or the bytes were modified.
    pub fn with_former(mut self, root_key: &AeadKey, former: &[u8]) -> Result<Self, KeyringError> {
        self.former = read(former, FORMER_CONTEXT, root_key)?;
        self.former.retain(|(term, key)| self.terms.get(term).is_none_or(|ours| ours != key));
        Ok(self)
    }
}

fn stored<'k>(keys: impl Iterator<Item = (&'k KeyTerm, &'k TermKey)>, context: &[u8], root_key: &AeadKey, source: &dyn Entropy) -> Vec<u8> {
    let stored: Vec<StoredTerm> =
        keys.map(|(term, key)| StoredTerm { term: term.0, key: hex::encode(key.key.expose()), installed_ms: key.installed.0 }).collect();
    let plain = Secret::new(serde_json::to_vec(&stored).expect("numbers and hexadecimal text are JSON"));
    root_key.encrypt(source, context, plain.expose())
}

fn read(stored: &[u8], context: &[u8], root_key: &AeadKey) -> Result<Vec<(KeyTerm, TermKey)>, KeyringError> {
    let plain = root_key.decrypt(context, stored)?;
    let terms: Vec<StoredTerm> = serde_json::from_slice(plain.expose()).map_err(|_| KeyringError::Damaged)?;
    let read = |stored: StoredTerm| {
        let key = hex::decode(&stored.key).map(Secret::new).map_err(|_| KeyringError::Damaged)?;
        let key = TermKey::new(key, Timestamp(stored.installed_ms)).map_err(|_| KeyringError::Damaged)?;
        Ok((KeyTerm(stored.term), key))
    };
    terms.into_iter().map(read).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use coffer_crypto::entropy::SeededEntropy;

    #[test]
    fn a_keyring_needs_its_root_key() {
        let source = SeededEntropy::new(5);
        let root = AeadKey::new(&[1; 32]).unwrap();
        let keyring = Keyring::first(&source, Timestamp(7)).rotated(&source, Timestamp(8));
        let stored = keyring.encrypt(&root, &source);
        let opened = Keyring::decrypt(&root, &stored).unwrap();
        assert_eq!(opened.info(), TermInfo { term: KeyTerm(2), installed: Timestamp(8) });
        let other = AeadKey::new(&[2; 32]).unwrap();
        assert_eq!(Keyring::decrypt(&other, &stored).unwrap_err(), KeyringError::WrongRootKey);
        assert_eq!(Keyring::decrypt(&root, &keyring.encrypt_with_former_keys(&root, &source)).unwrap_err(), KeyringError::WrongRootKey);
    }

    #[test]
    fn merging_keyrings_adds_each_key_once() {
        let source = SeededEntropy::new(6);
        let root = AeadKey::new(&[1; 32]).unwrap();
        let old = Keyring::first(&source, Timestamp(1));
        let (one, other) = (old.rotated(&source, Timestamp(2)), old.rotated(&source, Timestamp(3)));
        let both = one.with_former_keys_of(&other);
        assert_eq!([1, 2].map(|term| both.decryption_keys(KeyTerm(term)).count()), [1, 2]);
        let again = old.with_former(&root, &both.encrypt_with_former_keys(&root, &source)).unwrap();
        assert_eq!([1, 2].map(|term| again.decryption_keys(KeyTerm(term)).count()), [1, 2]);
    }

    #[test]
    fn former_keys_are_kept_through_every_change_of_primaries() {
        let source = SeededEntropy::new(6);
        let root = AeadKey::new(&[1; 32]).unwrap();
        let shared = Keyring::first(&source, Timestamp(1));
        let of_set = |keyring: &Keyring| keyring.decryption_keys(KeyTerm(2)).count();
        // Each of these was promoted without the rotation of the one before.
        let mut held = shared.rotated(&source, Timestamp(2));
        for primaries in 2..5 {
            let theirs = shared.rotated(&source, Timestamp(2));
            held = theirs.with_former(&root, &held.encrypt_with_former_keys(&root, &source)).unwrap();
            assert_eq!(of_set(&held), primaries, "one key of term 2 for each primary");
            assert_eq!(held.decryption_keys(KeyTerm(1)).count(), 1, "what all have is not kept twice");
        }
        assert!(held != shared && held == held.clone());
        assert_eq!(of_set(&Keyring::decrypt(&root, &held.encrypt(&root, &source)).unwrap()), 1, "the set's row has the set's keys");
    }
}
