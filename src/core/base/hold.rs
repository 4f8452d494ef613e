//! Hold: a cluster with the data of another server changes no accounts in external systems, because that server may still use them.
//!
//! The row of a move is shared, so it applies to secondaries too. A restore has no key for the new data, and writes a row of its cluster.
//! Not here: the API that ends the hold (`api::hold`), the rest of the move (`migrate`).

use serde::{Deserialize, Serialize};

use super::{NodeContext, keys};
use coffer_barrier::{BarrierError, Txn};
use coffer_sdk::EngineError;
use coffer_types::{RowKey, Timestamp};

/// Warning after `restore -hold`.
pub const RESTORE_HOLD_WARNING: &str = "this cluster is held after a restore: it revokes no leases and rotates no credentials until \
    coffer delete sys/hold";
/// Warning after the restore of another cluster's snapshot.
pub const ROTATION_HOLD_WARNING: &str = "scheduled rotations wait, because they would lock out the cluster that the snapshot came from. \
    Once that cluster is gone, run coffer delete sys/hold";
/// Warning after the restore of another cluster's snapshot with leases.
pub const EXPIRY_HOLD_WARNING: &str = "the leases of the snapshot don't expire, and scheduled rotations wait, because the cluster that the \
    snapshot came from may still use those credentials. Once that cluster is gone, run coffer delete sys/hold";
const MOVE_HOLD_WARNING: &str = "this cluster is held after a move: it revokes no leases and rotates no credentials until \
                                coffer operator migrate -go-live";

/// Reads a raw row with a time, which a restore has written without a key.
///
/// # Errors
/// If storage cannot be read.
pub fn stored_time(txn: &mut Txn, key: &RowKey) -> Result<Option<Timestamp>, BarrierError> {
    Ok(txn.get_raw(key)?.and_then(|bytes| bytes[..].try_into().ok()).map(u64::from_be_bytes).map(Timestamp))
}

/// Row of a held cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Hold {
    /// Time of the move, in milliseconds since the epoch.
    pub since_ms: u64,
}

impl Hold {
    /// Rejects an operation that would change an external system while the cluster is held.
    ///
    /// # Errors
    /// If the cluster is held, or storage cannot be read.
    pub fn check(txn: &mut Txn, operation: &str) -> Result<(), EngineError> {
        if txn.exists(&keys::hold())? {
            return Err(EngineError::Unavailable(format!(
                "{operation} must wait: this cluster is held after a move until coffer operator migrate -go-live"
            )));
        }
        if txn.exists(&keys::restore_hold())? {
            return Err(EngineError::Unavailable(format!("{operation} must wait: {RESTORE_HOLD_WARNING}")));
        }
        Ok(())
    }
}

impl NodeContext {
    /// Reports whether the cluster is held.
    ///
    /// # Errors
    /// If storage cannot be read.
    pub fn is_held(&self) -> Result<bool, BarrierError> {
        Ok(self.store.get(&keys::hold())?.is_some() || self.store.get(&keys::restore_hold())?.is_some())
    }

    /// Returns the reason why scheduled rotations wait for an operator.
    ///
    /// # Errors
    /// If storage cannot be read.
    pub fn hold_warning(&self) -> Result<Option<&'static str>, BarrierError> {
        let holds = [
            (keys::hold(), MOVE_HOLD_WARNING),
            (keys::restore_hold(), RESTORE_HOLD_WARNING),
            (keys::expiry_hold(), EXPIRY_HOLD_WARNING),
            (keys::rotation_hold(), ROTATION_HOLD_WARNING),
        ];
        for (key, warning) in holds {
            if self.store.get(&key)?.is_some() {
                return Ok(Some(warning));
            }
        }
        Ok(None)
    }

    /// Reports whether scheduled rotations wait for an operator. True if that is unknown.
    pub fn are_rotations_held(&self) -> bool {
        !matches!(self.hold_warning(), Ok(None))
    }
}
