//! Secrets sync: keeps copies of KV secrets up to date in other systems, one way.
//!
//! A write of an associated secret sets a *mark* in its transaction. The primary's active node has a worker for each destination, which
//! sends the *current* secret for each mark. A mark is deleted when no worker needs it, so a successor sends all that remain. A *check*
//! compares a whole association, whenever marks can't account for the state of its copies.
//!
//! Not here: the API (`api::sync`), row keys (`base::sync_keys`).

mod checks;
mod connection;
mod error;
mod index;
mod marker;
mod metrics;
mod named;
mod queue;
mod remote_kv;
mod rows;
mod sender;
mod settings;
mod source;
mod status;
mod transfer;
mod worker;

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Semaphore;

pub use connection::Connection;
pub use named::{AWS_FIELDS, KUBERNETES_FIELDS};
pub use remote_kv::FIELDS as VAULT_FIELDS;
pub use rows::{Association, Config, Destination, Ending, SecretId};
pub use settings::{KINDS, Settings};
pub use source::is_syncable;
pub use status::{AssociationStatus, SyncStatus};

use crate::base::{ChangeRecorder, LoopService, NodeContext};
use crate::mounts::MountTable;
use coffer_sdk::EngineError;
use index::AssociationIndex;
use sender::Sender;
use source::Source;

/// Maximum number of transfers to all destinations that are making progress.
const TRANSFERS_MAX: usize = 256;

/// Secrets sync on one node.
pub struct SecretsSync {
    source: Arc<Source>,
    sender: Mutex<Sender>,
}

impl SecretsSync {
    /// Marks changes at once. Sends them once its [service](Self::service) runs.
    pub fn new(ctx: Arc<NodeContext>, mounts: Arc<MountTable>) -> Arc<Self> {
        let index = Arc::new(AssociationIndex::new(ctx.clone()));
        ctx.set_marker(&(index.clone() as Arc<dyn ChangeRecorder>));
        let source = Arc::new(Source { ctx, mounts, index, transfer_slots: Semaphore::new(TRANSFERS_MAX) });
        Arc::new(Self { sender: Mutex::new(Sender::new(source.clone())), source })
    }

    /// Returns the service of the active node.
    pub fn service(self: &Arc<Self>) -> LoopService {
        let sync = self.clone();
        LoopService::new("secrets sync", move || {
            let sync = sync.clone();
            async move { sender::run(&sync.source, &sync.sender).await }
        })
    }

    /// Reports whether a secret of the mount is associated with a destination.
    pub fn has_associations(&self, mount_id: &str) -> Result<bool, EngineError> {
        Ok(self.source.index.get()?.has_mount(mount_id))
    }

    /// Returns the ids of the destinations whose associations cover `secret`, each with the secret or folder of its association.
    pub fn associations_of(&self, secret: &SecretId) -> Result<Vec<(String, SecretId)>, EngineError> {
        self.source.index.associations_of(secret)
    }

    /// Reports whether a read of `secret` in the namespace of `destination` returns data.
    pub fn exists(&self, destination: &Destination, secret: &SecretId) -> Result<bool, EngineError> {
        Ok(self.source.read(destination, secret)?.is_some())
    }
}
