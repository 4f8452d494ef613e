//! Follows changes of the keys by other nodes or clusters: rotation, a new root key, and the adoption of a primary's keys.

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
                let has_new_root = keys.root != held.root;
                self.ctx.set_keys(keys);
                if has_new_root {
                    self.announce();
                }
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

    /// Returns the keys that open the stored keyring; `None` if they are those in memory.
    fn followed(&self, held: &UnsealedKeys) -> Result<Option<UnsealedKeys>, SealError> {
        for root in [Some(held.root.clone()), held.next_root.clone(), self.handed_over(&held.root)?].into_iter().flatten() {
            match self.open_keyring(&root)? {
                None => return Ok(None),
                Some(Ok(keys)) if keys.root != held.root => return Ok(Some(keys)),
                Some(Ok(keys)) if keys.keyring == held.keyring => return Ok(None),
                Some(Ok(keys)) => return Ok(Some(UnsealedKeys { next_root: held.next_root.clone(), ..keys })),
                Some(Err(KeyringError::Damaged)) => return Err(SealError::failed("the stored keyring is damaged")),
                Some(Err(KeyringError::WrongRootKey)) => {}
            }
        }
        Err(SealError::failed("the root key has changed and was not handed over"))
    }

    fn handed_over(&self, old: &RootKey) -> Result<Option<RootKey>, SealError> {
        let row = self.raw(&keys::root_key_handover())?;
        Ok(row.and_then(|row| RootKey::new(old.cipher.decrypt(HANDOVER_CONTEXT, &row).ok()?).ok()))
    }
}
