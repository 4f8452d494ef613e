//! The replication set, as far as portable rows and checks of nodes depend on it. Not here: the implementation (`pipeline::remote`).

use std::time::Duration;

use async_trait::async_trait;

use super::WriteError;
use coffer_barrier::SharedPart;
use coffer_sdk::EngineError;
use coffer_storage::ReadView;
use coffer_types::Position;

/// The result of a commit on the primary that has not failed.
#[derive(Clone, Copy, Debug)]
pub enum RemoteCommit {
    /// This site has received the record at this position.
    Done(Position),
    /// Rows that the transaction has read have changed. This site has received them.
    Conflict,
    /// This cluster has become the primary before any other has received the writes.
    Promoted,
}

/// The set that this cluster is a site of.
#[async_trait]
pub trait SiteSet: Send + Sync + 'static {
    /// Reports whether the settings make the credentials of a shared mount portable.
    fn issues_portable(&self, mount_id: &str) -> bool;

    /// Reports whether this site has been without a working primary for longer than a failover takes.
    fn is_cut_off(&self) -> bool;

    /// Returns the reason why this site accepts no portable token: it may have missed revocations for too long.
    fn staleness(&self) -> Option<String>;

    /// Reports whether this cluster shares data with another one that serves clients.
    fn has_other_sites(&self) -> bool;

    /// Reports whether this cluster was a secondary, and still has portable rows that belong to its former set.
    fn has_left(&self) -> bool;

    /// Reports whether all portable tokens are being revoked, because a stolen site may have them.
    fn has_exposed_tokens(&self) -> bool;

    /// Of a secondary: the difference between its clock and the primary's.
    fn clock_skew(&self) -> Duration;

    /// Returns the id of this site in the set.
    fn own_id(&self) -> String;

    /// Of a primary: whether one that it has replaced may still act as a primary.
    fn has_unfenced_primary(&self) -> bool;

    /// Of a primary: whether the site `id` receives its records.
    fn is_streaming(&self, id: &str) -> bool;

    /// Of a performance or DR primary: runs `check` at its secondaries.
    ///
    /// # Errors
    /// With a text for the operator that names the secondary.
    async fn require_of_secondaries(&self, check: super::NodeCheck) -> Result<(), EngineError>;

    /// Of a primary: checks that no stolen site could fetch a new root key in the name of a member.
    ///
    /// # Errors
    /// With a text for the operator that names the member.
    async fn check_certificates(&self) -> Result<(), EngineError>;

    /// Of a primary: waits until no successor can lack the committed rows.
    ///
    /// # Errors
    /// If neither a secondary nor the failover group confirms that.
    async fn confirm(&self) -> Result<(), EngineError>;

    /// Of a secondary: has the primary commit `part`, if its reads from `view` are unchanged there, and waits until it is replicated.
    ///
    /// # Errors
    /// See [`WriteError`]; mind an unknown outcome.
    async fn commit_on_primary(&self, part: SharedPart, view: &dyn ReadView, needs_confirmation: bool) -> Result<RemoteCommit, WriteError>;
}
