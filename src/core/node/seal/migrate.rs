//! Seal rows of a cluster that keeps the unseal key of a former server: its key shares unseal the new cluster.

use std::sync::Arc;

use super::stored::{SealConfig, UnsealKey};
use crate::base::{RootKey, keys};
use coffer_barrier::{Keyring, Txn};
use coffer_crypto::aead::{AeadKey, KEY_BYTES};
use coffer_crypto::{Entropy, entropy, kdf};
use coffer_types::{Secret, Timestamp};

const SEED_PURPOSE: &str = "coffer move-in seed v1";

/// New keys of a cluster.
pub struct NewKeys {
    /// Encrypts the keyring.
    pub root: RootKey,
    /// Encrypts all values.
    pub keyring: Arc<Keyring>,
    unseal_key: UnsealKey,
    config: SealConfig,
}

impl NewKeys {
    /// Generates the keys below `unseal_key`, of which `threshold` of `shares` shares exist.
    ///
    /// # Errors
    /// If the key or the numbers are invalid.
    pub fn new(
        entropy: &dyn Entropy,
        unseal_key: &Secret<Vec<u8>>,
        (shares, threshold): (usize, usize),
        now: Timestamp,
    ) -> Result<Self, &'static str> {
        let count = |count: usize| i64::try_from(count).unwrap_or(i64::MAX);
        let config = SealConfig { created_ms: now.0, ..SealConfig::checked(count(shares), count(threshold))? };
        let unseal_key = UnsealKey::new(unseal_key.clone()).ok_or("the unseal key must have 32 bytes")?;
        let root = RootKey::new(entropy::random_secret(entropy, KEY_BYTES)).map_err(|_| "the root key has another length")?;
        Ok(Self { root, keyring: Arc::new(Keyring::first(entropy, now)), unseal_key, config })
    }

    /// Writes the rows of the seal.
    pub fn write(&self, entropy: &dyn Entropy, txn: &mut Txn) {
        txn.put_raw(keys::seal_config(), self.config.row());
        txn.put_raw(keys::root_key(), self.unseal_key.root_key_row(entropy, &self.root));
        txn.put_raw(keys::keyring(), self.keyring.encrypt(&self.root.cipher, entropy).into());
        txn.put(keys::join_key(), self.unseal_key.join_key());
    }

    /// Returns a secret that depends on the unseal key only.
    pub fn seed(&self) -> Secret<Vec<u8>> {
        kdf::derive(self.unseal_key.expose(), SEED_PURPOSE)
    }

    /// Encrypts the keyring for a held cluster with the same unseal key: see [`open_held_keyring`].
    pub fn held_keyring(&self, entropy: &dyn Entropy) -> Vec<u8> {
        let join_key = AeadKey::new(self.unseal_key.join_key().expose()).expect("a derived key has the right length");
        self.keyring.encrypt(&join_key, entropy)
    }
}

/// Decrypts the keyring of a translated backup with the join key of a held cluster, which follows from the unseal key: an unsealed node doesn't
/// have the unseal key itself. `None` if the unseal keys differ.
pub fn open_held_keyring(join_key: &Secret<Vec<u8>>, encrypted: &[u8]) -> Option<Keyring> {
    Keyring::decrypt(&AeadKey::new(join_key.expose()).ok()?, encrypted).ok()
}
