//! Lease manager.
//!
//! A lease is a row, written in the transaction of the request that it belongs to, and an entry in the expiration queue. Nothing is loaded
//! into memory: [`ExpirationWorker`] reads the queue page by page, on the active node only. The lease row of a token only refers to the
//! token's own entry.
//!
//! Not here: how engines revoke secrets (behind [`MountDirectory`]).

mod backlog;
mod bulk;
mod expiration;
mod external_tasks;
mod held;
pub(crate) mod lookup;
mod metrics;
pub(crate) mod owners;
mod queue_reader;
mod register;
mod renew;
pub(crate) mod revoke;
mod shared;
mod successor;
mod sweep;
mod take_over;
#[cfg(test)]
mod tests;
mod token_watch;
mod workers;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::task::JoinSet;

pub(crate) use bulk::OnFailure;
pub use expiration::ExpirationWorker;
pub use external_tasks::{TaskOptions, TaskOwner};
pub use register::{NewLease, RegisteredLease};
pub(crate) use shared::{NOT_UPGRADED, SharedRevocation};

use super::MountDirectory;
use super::token::TokenStore;
use crate::base::{Namespaces, NodeContext, portable};
use coffer_barrier::Txn;
use coffer_sdk::{Caller, EngineError};
use coffer_types::NamespaceId;
use queue_reader::QueueReader;
use token_watch::TokenWatch;
use workers::RevocationWorkers;

/// Warning in the response to a tidy request.
pub(crate) const TIDY_STARTED: &str =
    "Tidy operation successfully started. Any information from the operation will be printed to Vault's server logs.";

/// Registers, renews and revokes the leases of this cluster.
pub struct LeaseManager {
    ctx: Arc<NodeContext>,
    tokens: Arc<TokenStore>,
    mounts: Arc<dyn MountDirectory>,
    /// The queues of local and of portable entries.
    pub(crate) queues: [Arc<QueueReader>; 2],
    pub(crate) token_watch: Arc<TokenWatch>,
    workers: RevocationWorkers,
    /// External tasks that run after their clients have received their responses.
    background: Mutex<JoinSet<()>>,
    /// Ids of revoked portable leases whose rows are being deleted.
    removals: Mutex<BTreeSet<String>>,
}

impl fmt::Debug for LeaseManager {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LeaseManager")
    }
}

impl LeaseManager {
    /// Creates a manager without reading anything.
    pub fn new(ctx: Arc<NodeContext>, tokens: Arc<TokenStore>, mounts: Arc<dyn MountDirectory>) -> Self {
        Self {
            queues: portable::SCOPES.map(|scope| QueueReader::new(&ctx, scope)),
            token_watch: TokenWatch::new(&ctx),
            workers: RevocationWorkers::default(),
            ctx,
            tokens,
            mounts,
            background: Mutex::default(),
            removals: Mutex::default(),
        }
    }

    /// Returns the complete id of the lease that clients call `id`: without the path of its namespace, which the suffix names.
    ///
    /// # Errors
    /// While sealed, or if storage cannot be read.
    pub fn complete_id(&self, id: &str) -> Result<String, EngineError> {
        let namespace = NamespaceId::in_suffix(id.rsplit('/').next().unwrap_or(id));
        let namespaces = self.ctx.namespaces()?;
        Ok([namespaces.by_id(&namespace).map_or("", |namespace| namespace.path.as_str()), id].concat())
    }

    /// Returns all namespaces.
    ///
    /// # Errors
    /// As [`Self::complete_id`].
    pub fn namespaces(&self) -> Result<Arc<Namespaces>, EngineError> {
        self.ctx.namespaces()
    }

    /// Reports whether the token of `caller` is revoked with the logins of this mount.
    ///
    /// # Errors
    /// If storage cannot be read.
    pub fn is_revoked_with_mount(&self, txn: &mut Txn, caller: &Caller, mount_id: &str) -> Result<bool, EngineError> {
        let Some(key) = &caller.token_key else { return Ok(false) };
        Ok(self.tokens.is_of_mount(txn, key, mount_id)?)
    }

    /// Creates the expiration worker, which runs on the active node only.
    pub fn expirer(self: &Arc<Self>) -> ExpirationWorker {
        ExpirationWorker::new(self.clone())
    }
}
