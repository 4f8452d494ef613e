//! Mount table service of the active node.

use std::sync::Arc;

use async_trait::async_trait;

use super::{MountTable, Sweeper};
use crate::access::identity::IdentityStore;
use crate::access::lease::LeaseManager;
use crate::base::{ActiveNodeService, BackgroundTask, NodeContext, StartError};

/// Loads the mount table and runs the cleanup of disabled mounts.
pub struct MountTableService {
    pub(crate) context: Arc<NodeContext>,
    pub(crate) mounts: Arc<MountTable>,
    pub(crate) leases: Arc<LeaseManager>,
    pub(crate) identities: Arc<IdentityStore>,
    pub(crate) sweep: BackgroundTask,
}

#[async_trait]
impl ActiveNodeService for MountTableService {
    fn name(&self) -> &'static str {
        "mounts"
    }

    fn runs_on_dr_secondary(&self) -> bool {
        true
    }

    async fn start(&self) -> Result<(), StartError> {
        self.mounts.load().await.map_err(|error| StartError::new("mounts", error))?;
        if self.context.store.dr_role().is_secondary() {
            return Ok(());
        }
        let sweeper = Sweeper::new(self.context.clone(), self.mounts.clone(), self.leases.clone(), self.identities.clone());
        self.sweep.start(sweeper.run());
        Ok(())
    }

    fn on_seal(&self) {
        self.mounts.clear();
    }

    async fn stop(&self) {
        self.sweep.stop().await;
        self.mounts.clear();
    }
}
