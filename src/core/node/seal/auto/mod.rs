//! Auto-unseal: the configured unsealer decrypts the auto-unseal key of a sealed node, which then unseals itself or joins its cluster.
//!
//! The root key is stored twice: encrypted by the key that the recovery shares combine to (`keys::root_key`, the same in all clusters of a
//! set), and by this cluster's auto-unseal key (`keys::auto_seal`). So shares and unsealer can be replaced independently, no data is lost
//! with the unsealer, and a cluster that becomes a secondary keeps its own unsealer.

mod snapshot;
mod stored;
#[cfg(test)]
mod tests;
mod unseal_loop;

pub use stored::auto_seal_for;
pub(super) use stored::{AutoSeal, WrappedUnsealKey, guard_root_key};

use std::sync::atomic::AtomicBool;

use parking_lot::Mutex;

use super::{Seal, SealError};

/// State of auto-unseal on this node.
#[derive(Debug, Default)]
pub(super) struct AutoState {
    /// An operator sealed this node, which stays sealed until people or a restart unseal it.
    pub(super) is_held: AtomicBool,
    /// This node was unsealed to migrate the cluster to the configured seal.
    pub(super) migrates: AtomicBool,
    /// Error of the last attempt.
    pub(super) trouble: Mutex<Option<String>>,
}

impl Seal {
    /// Describes for the operator what an unseal with `migrate` would change; `None` if the cluster has the configured seal.
    pub(super) fn migration(&self) -> Result<Option<String>, SealError> {
        let Some((kind, name)) = self.present_seal()? else { return Ok(None) };
        let configured = &self.seals.current;
        let text = || {
            format!(
                "the cluster has the seal {kind:?} ({name}) and the configuration of this node {:?} ({}): unseal with `operator unseal -migrate` to \
                 change the cluster, or correct the configuration",
                configured.kind(),
                configured.name()
            )
        };
        Ok((!self.seals.is_current(&kind, &name)).then(text))
    }
}
