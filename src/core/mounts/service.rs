//! Mount table service of the active node.

use std::sync::Arc;

use async_trait::async_trait;

use super::MountTable;
use crate::base::{ActiveNodeService, StartError};

/// Loads the mount table.
pub struct MountTableService(pub Arc<MountTable>);

#[async_trait]
impl ActiveNodeService for MountTableService {
    fn name(&self) -> &'static str {
        "mounts"
    }

    fn runs_on_dr_secondary(&self) -> bool {
        true
    }

    async fn start(&self) -> Result<(), StartError> {
        self.0.load().await.map_err(|error| StartError::new("mounts", error))
    }

    fn on_seal(&self) {
        self.0.clear();
    }

    async fn stop(&self) {
        self.0.clear();
    }
}
