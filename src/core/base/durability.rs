//! Durability across sites: the levels, and the gate that writes pass. Not here: the implementation (`replication::sync`).

use std::fmt;
use std::str::FromStr;

use async_trait::async_trait;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};

use coffer_sdk::EngineError;
use coffer_types::{MountId, Scope};

/// Durability level of a write, ordered from weakest to strongest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Durability {
    /// Once this cluster has committed it.
    #[default]
    Async,
    /// Once a secondary has committed it too. Without a secondary in sync, with a warning.
    Sync,
    /// Once a secondary has committed it too. Without a secondary in sync, the write is refused.
    SyncStrict,
}

impl fmt::Display for Durability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

impl FromStr for Durability {
    type Err = EngineError;

    fn from_str(text: &str) -> Result<Self, EngineError> {
        serde_json::from_value(text.into()).map_err(|_| EngineError::invalid("durability must be async, sync or sync-strict"))
    }
}

/// Decides whether writes and external tasks may proceed, from the acknowledgements of secondaries.
#[async_trait]
pub trait DurabilityGate: Send + Sync + 'static {
    /// Admits a write of `scope`. Waits briefly for the lease of automatic failover, and if the write `is_strict`, for a secondary.
    ///
    /// # Errors
    /// If this primary may have been replaced, or no secondary could confirm a strict write.
    async fn admit(&self, scope: Scope, is_strict: bool) -> Result<(), EngineError>;

    /// Waits until secondaries have the committed rows of `scope`, before an external system is changed for them.
    ///
    /// # Errors
    /// If this primary may have been replaced, and at [`Durability::SyncStrict`], if none has confirmed them in time.
    async fn confirm_task(&self, scope: Scope, is_critical: bool) -> Result<(), EngineError>;

    /// Establishes without a clock that no automatic failover has given the rows of `scope` to another site.
    ///
    /// # Errors
    /// If one has, or the failover group does not respond.
    async fn confirm_ownership(&self, scope: Scope) -> Result<(), EngineError>;

    /// Reports whether an automatic failover may have done so, because this primary has no lease.
    fn may_be_replaced(&self, scope: Scope) -> bool;

    /// Waits briefly until a secondary has all committed rows of `scope`, at any level. True if none has followed this primary.
    async fn is_replicated(&self, scope: Scope) -> bool;

    /// Runs `write` outside a request, and waits for secondaries at the level of `mount`.
    ///
    /// # Errors
    /// Those of `write`, and at [`Durability::SyncStrict`] if no secondary has confirmed it.
    async fn write_confirmed(&self, mount: &MountId, write: BoxFuture<'_, Result<(), EngineError>>) -> Result<(), EngineError>;

    /// Reports whether the set's level refuses writes of `scope` now.
    fn is_refusing(&self, scope: Scope) -> bool;
}
