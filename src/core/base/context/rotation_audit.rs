//! Connects rotations that run without a request to the audit devices.

use std::sync::{Arc, Weak};

use async_trait::async_trait;
use futures::future::BoxFuture;

use super::NodeContext;
use coffer_sdk::EngineError;
use coffer_sdk::root_rotation::Progress;

/// Writes the audit records of rotations.
#[async_trait]
pub trait RotationAuditor: Send + Sync {
    /// Records `rotation` before and after it runs. `path` names its object below the mount.
    ///
    /// # Errors
    /// Those of `rotation`. If no device accepts the first record, it doesn't run.
    async fn audit_rotation(
        &self,
        mount_id: &str,
        path: &str,
        rotation: BoxFuture<'_, Result<Progress, EngineError>>,
    ) -> Result<Progress, EngineError>;
}

impl NodeContext {
    /// Connects the audit devices, once.
    pub fn set_auditor(&self, auditor: &Arc<dyn RotationAuditor>) {
        self.auditor.get_or_init(|| Arc::downgrade(auditor));
    }

    pub(crate) fn auditor(&self) -> Result<Arc<dyn RotationAuditor>, EngineError> {
        self.auditor.get().and_then(Weak::upgrade).ok_or_else(|| EngineError::Unavailable("this node is stopping".to_owned()))
    }
}
