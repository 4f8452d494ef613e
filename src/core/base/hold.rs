//! Hold: after a move from another server, the cluster changes no accounts in external systems, because the old server may still use them.
//!
//! The row is replicated, so the hold outlasts restarts and failovers, and applies to secondaries too.
//! Not here: the API that ends the hold (`api::hold`), the rest of the move (`migrate`).

use serde::{Deserialize, Serialize};

use super::{NodeContext, keys};
use coffer_barrier::{BarrierError, Txn};
use coffer_sdk::EngineError;

/// Warning of `sys/seal-status`.
pub const HOLD_WARNING: &str = "this cluster is held after a move: it revokes no leases and rotates no credentials until \
                                coffer operator migrate -go-live";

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
        Ok(())
    }
}

impl NodeContext {
    /// Reports whether the cluster is held.
    ///
    /// # Errors
    /// If storage cannot be read.
    pub fn is_held(&self) -> Result<bool, BarrierError> {
        Ok(self.store.get(&keys::hold())?.is_some())
    }
}
