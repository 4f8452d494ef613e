//! The root key, and the keys of an unsealed node.
//!
//! A root key contains all keys that it has replaced, so it opens rows and snapshots of earlier *epochs*. An earlier key opens nothing of
//! a later epoch. The reasons are in docs/contributing/adr.

use std::sync::Arc;

use coffer_barrier::{Keyring, KeyringError};
use coffer_crypto::Entropy;
use coffer_crypto::aead::{AeadKey, DecryptError, KEY_BYTES};
use coffer_crypto::entropy::random_secret;
use coffer_types::Secret;

const TRANSFER_CONTEXT: &[u8] = b"coffer root key transfer v1";

/// The key that encrypts the keyring.
#[derive(Clone, Debug)]
pub struct RootKey {
    /// The key of each epoch, the newest first.
    pub secret: Secret<Vec<u8>>,
    /// Cipher with the newest key.
    pub cipher: AeadKey,
}

impl PartialEq for RootKey {
    fn eq(&self, other: &Self) -> bool {
        self.secret.ct_eq(other.secret.expose())
    }
}

impl RootKey {
    /// Creates the key from 32 bytes for each epoch.
    ///
    /// # Errors
    /// If `secret` has another length.
    pub fn new(secret: Secret<Vec<u8>>) -> Result<Self, DecryptError> {
        let (epochs, []) = secret.expose().as_chunks::<KEY_BYTES>() else { return Err(DecryptError) };
        let cipher = AeadKey::new(epochs.first().ok_or(DecryptError)?)?;
        Ok(Self { secret, cipher })
    }

    /// Returns the number of keys that this one has replaced.
    pub fn epoch(&self) -> usize {
        self.secret.expose().len() / KEY_BYTES - 1
    }

    /// Generates the key of the next epoch.
    #[must_use]
    pub fn replaced(&self, source: &dyn Entropy) -> Self {
        let newest = random_secret(source, KEY_BYTES);
        Self::new(Secret::new([newest.expose().as_slice(), self.secret.expose()].concat())).expect("both parts consist of keys")
    }

    /// Returns this key as it was in each epoch, the newest first.
    fn lineage(&self) -> impl Iterator<Item = Self> {
        (0..=self.epoch()).filter_map(|age| Self::new(Secret::new(self.secret.expose()[age * KEY_BYTES..].to_vec())).ok())
    }

    /// Returns the newest key that both contain; `None` if they belong to different sets.
    pub fn common_with(&self, other: &Self) -> Option<Self> {
        self.lineage().find(|ours| other.lineage().any(|theirs| theirs == *ours))
    }

    /// Decrypts a keyring of any epoch. Also returns the root key of that epoch.
    ///
    /// # Errors
    /// See [`KeyringError`].
    pub fn open_keyring(&self, row: &[u8]) -> Result<(Self, Keyring), KeyringError> {
        self.with_any_epoch(|root| Keyring::decrypt(&root.cipher, row).map(|keyring| (root, keyring)))
    }

    /// Returns `keyring` with the former keys in `row`, which may be of any epoch.
    ///
    /// # Errors
    /// See [`KeyringError`].
    pub fn add_former_keys(&self, keyring: &Keyring, row: &[u8]) -> Result<Keyring, KeyringError> {
        self.with_any_epoch(|root| keyring.clone().with_former(&root.cipher, row))
    }

    fn with_any_epoch<T>(&self, decrypt: impl Fn(Self) -> Result<T, KeyringError>) -> Result<T, KeyringError> {
        let result = self.lineage().map(decrypt).find(|result| !matches!(result, Err(KeyringError::WrongRootKey)));
        result.unwrap_or(Err(KeyringError::WrongRootKey))
    }

    /// Encodes the key for an unsealed node of the same set. A stolen site can decode it too, so it must only be sent over TLS to a member,
    /// and never be stored.
    pub fn encode_for_transfer(&self, source: &dyn Entropy) -> Vec<u8> {
        self.first_cipher().encrypt(source, TRANSFER_CONTEXT, self.secret.expose())
    }

    /// Decodes the key of [`Self::encode_for_transfer`]; `None` if it belongs to another set.
    pub fn decode_transfer(&self, encoded: &[u8]) -> Option<Self> {
        let root = Self::new(self.first_cipher().decrypt(TRANSFER_CONTEXT, encoded).ok()?).ok()?;
        self.common_with(&root).map(|_| root)
    }

    fn first_cipher(&self) -> AeadKey {
        self.lineage().last().map_or_else(|| self.cipher.clone(), |first| first.cipher)
    }
}

/// Keys of an unsealed node.
#[derive(Clone, Debug)]
pub struct UnsealedKeys {
    /// Root key: encrypts the stored keyring.
    pub root: RootKey,
    /// Keyring: encrypts values.
    pub keyring: Arc<Keyring>,
    /// The root key of a keyring that is about to be stored.
    pub next_root: Option<RootKey>,
}

impl UnsealedKeys {
    /// Encodes all keys of `keyring` for the row of former keys, so that it also opens once the next root key is in force.
    pub fn former_keys_row(&self, keyring: &Keyring, source: &dyn Entropy) -> Vec<u8> {
        let common = self.next_root.as_ref().and_then(|next| next.common_with(&self.root));
        keyring.encrypt_with_former_keys(&common.as_ref().unwrap_or(&self.root).cipher, source)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coffer_crypto::entropy::SeededEntropy;
    use coffer_types::Timestamp;

    fn first(byte: u8) -> RootKey {
        RootKey::new(Secret::new(vec![byte; KEY_BYTES])).unwrap()
    }

    #[test]
    fn a_later_epoch_opens_an_earlier_one_but_not_the_reverse() {
        let source = SeededEntropy::new(1);
        let (old, keyring) = (first(1), Keyring::first(&source, Timestamp(1)));
        let new = old.replaced(&source).replaced(&source);
        assert_eq!((old.epoch(), new.epoch()), (0, 2));
        assert_eq!(new.open_keyring(&keyring.encrypt(&old.cipher, &source)).unwrap(), (old.clone(), keyring.clone()));
        assert_eq!(old.open_keyring(&keyring.encrypt(&new.cipher, &source)).unwrap_err(), KeyringError::WrongRootKey);
    }

    #[test]
    fn former_keys_open_after_a_failover_has_lost_a_replacement() {
        let source = SeededEntropy::new(2);
        let (lost, successors) = (first(1).replaced(&source), first(1).replaced(&source));
        let keyring = Arc::new(Keyring::first(&source, Timestamp(1)));
        let keys = UnsealedKeys { root: lost, keyring: keyring.clone(), next_root: Some(successors.clone()) };
        assert!(successors.add_former_keys(&keyring, &keys.former_keys_row(&keyring, &source)).is_ok());
    }

    #[test]
    fn a_transfer_opens_only_within_its_set() {
        let source = SeededEntropy::new(3);
        let new = first(1).replaced(&source);
        let encoded = new.encode_for_transfer(&source);
        assert_eq!((first(1).decode_transfer(&encoded), first(2).decode_transfer(&encoded)), (Some(new), None));
    }

    #[test]
    fn a_key_consists_of_complete_epochs() {
        assert!([0, 31, 33].into_iter().all(|len| RootKey::new(Secret::new(vec![0; len])).is_err()));
    }
}
