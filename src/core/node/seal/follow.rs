//! Follows changes of the keys by other nodes or clusters: rotation, and the adoption of a primary's keys.

use std::sync::Arc;

use parking_lot::MutexGuard;

use super::{Seal, SealError};
use crate::base::{DerivedState, RootKey, RowSet, UnsealedKeys, keys};
use coffer_barrier::KeyringError;
use coffer_crypto::Entropy;
use coffer_state_machine::Ciphertext;
use coffer_types::RowKey;

const HANDOVER_CONTEXT: &[u8] = b"coffer root key handover v1";

/// Returns the row at `keys::root_key_handover`, which lets nodes that hold `old` follow to `new`. Delete it soon after.
pub fn root_key_handover_row(source: &dyn Entropy, old: &RootKey, new: &RootKey) -> Ciphertext {
    old.cipher.encrypt(source, HANDOVER_CONTEXT, new.secret.expose()).into()
}

/// Takes a changed keyring, follows to another root key, or seals this node if it can't. Decrypts a few hundred bytes in the apply loop, so
/// that the values of later entries can be read.
impl DerivedState for Seal {
    fn invalidate(&self, changed: &[&RowKey]) {
        let of_keys = [keys::keyring(), keys::former_keys(), keys::copied(&keys::former_keys()), keys::root_key_handover()];
        let is_of_keys = |key: &RowKey| of_keys.contains(key);
        if changed.iter().any(|key| is_of_keys(key)) {
            self.follow();
        }
        if changed.iter().any(|key| !is_of_keys(key)) {
            self.announce();
        }
    }

    fn invalidate_all(&self) {
        self.follow();
        self.announce();
    }
}

impl Seal {
    /// Rows that [`Seal`] depends on.
    pub(super) fn rows() -> [RowSet; 6] {
        let copied = keys::copied(&keys::former_keys());
        [keys::seal_config(), keys::auto_seal(), keys::keyring(), keys::former_keys(), copied, keys::root_key_handover()].map(RowSet::from)
    }

    /// Updates the keys in memory from the rows.
    pub(in crate::node) fn follow(&self) {
        let taking = self.taking();
        self.follow_while(&taking);
    }

    /// Updates the keys while the caller holds the lock.
    pub(super) fn follow_while(&self, taking: &MutexGuard<'_, ()>) {
        let Ok(held) = self.ctx.keys() else { return };
        match self.followed(&held) {
            Ok(Some(keys)) => {
                tracing::info!(term = keys.keyring.info().term.0, "took a changed keyring");
                self.ctx.set_keys(keys);
            }
            Ok(None) => {}
            Err(error) => {
                tracing::error!(
                    %error,
                    "encryption keys have changed out from underneath us (possibly due to replication enabling), must be unsealed again"
                );
                self.drop_keys(taking);
            }
        }
    }

    fn followed(&self, held: &UnsealedKeys) -> Result<Option<UnsealedKeys>, SealError> {
        match self.open_keyring(&held.root)? {
            None => Ok(None),
            Some(Ok(keyring)) => {
                let is_new = keyring != *held.keyring;
                Ok(is_new.then(|| UnsealedKeys { root: held.root.clone(), keyring: Arc::new(keyring) }))
            }
            Some(Err(KeyringError::Damaged)) => Err(SealError::failed("the stored keyring is damaged")),
            Some(Err(KeyringError::WrongRootKey)) => {
                let wrong = || SealError::failed("the root key has changed and was not handed over");
                let row = self.raw(&keys::root_key_handover())?.ok_or_else(wrong)?;
                let root = held.root.cipher.decrypt(HANDOVER_CONTEXT, &row).map_err(|_| wrong())?;
                let root = RootKey::new(root).map_err(|_| wrong())?;
                match self.open_keyring(&root)? {
                    Some(Ok(keyring)) => Ok(Some(UnsealedKeys { root, keyring: Arc::new(keyring) })),
                    _ => Err(wrong()),
                }
            }
        }
    }
}
