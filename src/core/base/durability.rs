//! Durability across sites: the gate that writes pass. Not here: the implementation (`set::gate`).

use std::time::Duration;

use async_trait::async_trait;
use futures::future::BoxFuture;

pub use coffer_rules::Durability;

use coffer_sdk::EngineError;
use coffer_types::{MountId, Scope};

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
    fn lacks_primary_lease(&self, scope: Scope) -> bool;

    /// Reports whether a majority of the voters has another time than this node.
    fn has_wrong_clock(&self) -> bool;

    /// Reports whether the voters have not yet confirmed a clock that has jumped `since_jump` ago. False if this node runs no voter.
    fn awaits_clock_vote(&self, since_jump: Duration) -> bool;

    /// Reports whether the set has a failover group in which this site doesn't vote.
    fn lacks_vote(&self) -> bool;

    /// Waits briefly until a secondary has all committed rows of `scope`, at any level. True if none has followed this primary.
    async fn is_replicated(&self, scope: Scope) -> bool;

    /// Runs `write` outside a request, and waits for secondaries at the level of `mount`.
    ///
    /// # Errors
    /// Those of `write`, and at [`Durability::SyncStrict`] if no secondary has confirmed it.
    async fn write_confirmed(&self, mount: &MountId, write: BoxFuture<'_, Result<(), EngineError>>) -> Result<(), EngineError>;

    /// Reports whether the set's level is `sync-strict`, and no secondary would confirm a write of `scope`.
    fn lacks_confirmation(&self, scope: Scope) -> bool;
}
