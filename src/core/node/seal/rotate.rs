//! Key rotation of the keyring, and the stored settings of automatic rotation.

use serde::{Deserialize, Serialize};

use super::stored::internal;
use crate::base::{NodeContext, SealedError, keys};
use coffer_barrier::{Keyring, TermInfo, Txn};
use coffer_sdk::EngineError;
use coffer_state_machine::KeyTerm;
use coffer_types::{Secret, Timestamp, Ttl};

/// Vault's bounds.
const OPERATIONS_MIN: i64 = 1_000_000;
const OPERATIONS_MAX: i64 = 3_865_470_566;
const INTERVAL_MIN: Ttl = Ttl(24 * 3600);

/// `sys/rotate/config`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct RotateConfig {
    /// Whether automatic rotation is enabled.
    pub enabled: bool,
    /// Number of encryptions after which the key is rotated. Coffer's long nonces need no such limit; it is for compliance rules.
    pub max_operations: i64,
    /// Maximum age of a key in seconds; zero for no limit.
    pub interval: u64,
}

impl Default for RotateConfig {
    fn default() -> Self {
        Self { enabled: true, max_operations: OPERATIONS_MAX, interval: 0 }
    }
}

impl RotateConfig {
    /// Checks requested settings. Texts are Vault's.
    ///
    /// # Errors
    /// If a number is out of range.
    pub fn check(&self) -> Result<(), EngineError> {
        if !(OPERATIONS_MIN..=OPERATIONS_MAX).contains(&self.max_operations) {
            return Err(EngineError::Invalid(format!("max_operations must be in the range [{OPERATIONS_MIN},{OPERATIONS_MAX}]")));
        }
        if self.interval != 0 && self.interval < INTERVAL_MIN.0 {
            return Err(EngineError::Invalid(format!("interval must be greater or equal to {INTERVAL_MIN}")));
        }
        Ok(())
    }

    /// Returns the stored settings, or the defaults.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn read(txn: &mut Txn) -> Result<Self, EngineError> {
        match txn.get(&keys::rotate_config())? {
            None => Ok(Self::default()),
            Some(row) => serde_json::from_slice(row.expose()).map_err(|_| internal("the stored rotation settings are damaged")),
        }
    }

    /// Writes the settings.
    pub fn write(&self, txn: &mut Txn) {
        let row = serde_json::to_vec(self).expect("numbers are JSON");
        txn.put(keys::rotate_config(), Secret::new(row));
    }

    /// Reports whether the newest key has reached its maximum age or number of uses.
    pub(super) fn is_due(&self, newest: &KeyStatus, now: Timestamp) -> bool {
        let is_old = self.interval != 0 && newest.installed.plus(Ttl(self.interval)) <= now;
        let is_used = u64::try_from(self.max_operations).is_ok_and(|max| newest.encryptions >= max);
        self.enabled && (is_old || is_used)
    }
}

/// `sys/key-status`: status of the newest key.
#[derive(Clone, Copy, Debug)]
pub struct KeyStatus {
    /// Number of the key.
    pub term: KeyTerm,
    /// Time of its creation.
    pub installed: Timestamp,
    /// Number of values that this cluster has encrypted with it. A secondary counts only its own rows.
    pub encryptions: u64,
    /// Number of times that the root key was replaced.
    pub root_key_epoch: usize,
}

impl KeyStatus {
    /// Returns the current status.
    ///
    /// # Errors
    /// While sealed.
    pub fn of(context: &NodeContext) -> Result<Self, SealedError> {
        let held = context.keys()?;
        let TermInfo { term, installed } = held.keyring.info();
        Ok(Self { term, installed, encryptions: context.store.key_uses().of(term), root_key_epoch: held.root.epoch() })
    }
}

/// Adds a new key to the stored keyring. All nodes follow the change. Existing values stay readable.
///
/// # Errors
/// If this cluster is a secondary, or the stored keyring cannot be decrypted.
pub(crate) fn rotate(context: &NodeContext, txn: &mut Txn, now: Timestamp) -> Result<(), EngineError> {
    if txn.reader().role().is_secondary() {
        return Err(EngineError::invalid("cannot rotate on a replication secondary"));
    }
    let held = context.keys().map_err(internal)?;
    let row = txn.get_raw(&keys::keyring())?.ok_or_else(|| internal("there is no stored keyring"))?;
    let keyring = Keyring::decrypt(&held.root.cipher, &row).map_err(internal)?;
    let source = context.entropy.as_ref();
    let rotated = keyring.rotated(source, now);
    txn.put_raw(keys::keyring(), rotated.encrypt(&held.root.cipher, source).into());
    txn.mark_critical();
    Ok(())
}
