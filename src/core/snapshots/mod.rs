//! Backups of this cluster: all shared and local rows at one revision, encrypted as they are stored.
//!
//! Not here: the file format (`snapshot`), Raft's snapshots (`raft`), replacing the state of all nodes (`storage::restore`).

pub mod auto;
mod comparison;
mod credentials;
mod ended_tokens;
mod loaded;
mod overlay;
mod present_rows;
mod report;
mod restore;
#[cfg(test)]
mod revocation_tests;
mod row_rules;
mod safety_snapshot;
mod save;
#[cfg(test)]
mod tests;
pub(crate) mod upload;
mod verify;

use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use tokio::sync::Semaphore;

pub use loaded::{LoadedSnapshots, LoadedSnapshotsPart};
pub use restore::{RestoreHold, RestoreOptions};
pub use safety_snapshot::SafetySnapshotConfig;
pub use save::REACHED_HEADER;
pub use verify::{Verified, VerifyError, verify_with_shares};

use crate::access::token::TokenStore;
use crate::base::{ActiveNodeService, BackgroundTask, NodeContext, StartError};
use crate::mounts::MountTable;
use crate::node::seal::UnsealerSet;

/// Most snapshots that a node sends at one time: each prevents old rows from being removed.
const SNAPSHOTS_MAX: usize = 2;
/// The purpose in the encryption of checksums.
pub(crate) const SEALED_CONTEXT: &[u8] = b"coffer snapshot v1";

/// The snapshots that this node sends and receives.
pub struct Snapshots {
    ctx: Arc<NodeContext>,
    mounts: Arc<MountTable>,
    tokens: Arc<TokenStore>,
    keep: Option<SafetySnapshotConfig>,
    seals: UnsealerSet,
    room: Arc<Semaphore>,
    /// Held while a snapshot is received, or the rest of one is removed.
    restoring: tokio::sync::Mutex<()>,
    clearing: BackgroundTask,
}

impl fmt::Debug for Snapshots {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Snapshots")
    }
}

impl Snapshots {
    /// Creates the service. `keep` configures the safety snapshots.
    pub fn new(
        ctx: Arc<NodeContext>,
        mounts: Arc<MountTable>,
        tokens: Arc<TokenStore>,
        keep: Option<SafetySnapshotConfig>,
        seals: UnsealerSet,
    ) -> Arc<Self> {
        let room = Arc::new(Semaphore::new(SNAPSHOTS_MAX));
        Arc::new(Self {
            ctx,
            mounts,
            tokens,
            keep,
            seals,
            room,
            restoring: tokio::sync::Mutex::default(),
            clearing: BackgroundTask::default(),
        })
    }
}

/// Runs on the active node: removes the parts of a snapshot that a former active node was receiving.
pub struct SnapshotsPart(pub Arc<Snapshots>);

#[async_trait]
impl ActiveNodeService for SnapshotsPart {
    fn name(&self) -> &'static str {
        "snapshots"
    }

    fn runs_on_dr_secondary(&self) -> bool {
        true
    }

    async fn start(&self) -> Result<(), StartError> {
        let snapshots = self.0.clone();
        self.0.clearing.start(async move {
            let Ok(_one) = snapshots.restoring.try_lock() else { return };
            if let Err(error) = snapshots.clear().await {
                tracing::warn!(%error, "failed to remove parts of a snapshot that was not restored, the next restore removes them");
            }
        });
        Ok(())
    }

    async fn stop(&self) {
        self.0.clearing.stop().await;
    }
}
