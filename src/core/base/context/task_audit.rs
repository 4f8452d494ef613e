//! Connects work that runs without a request to the audit devices.

use std::sync::{Arc, Weak};

use async_trait::async_trait;
use futures::future::BoxFuture;

use super::NodeContext;
use coffer_sdk::root_rotation::Progress;
use coffer_sdk::{EngineError, Request};

/// Writes the audit records of rotations and transfers.
#[async_trait]
pub trait TaskAuditor: Send + Sync {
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

    /// Records `request` before and after `transfer` runs, which returns its error.
    ///
    /// # Errors
    /// If no device accepts the first record. The transfer doesn't run then.
    async fn audit_transfer(&self, request: Request, transfer: BoxFuture<'_, Option<String>>) -> Result<(), EngineError>;
}

impl NodeContext {
    /// Connects the audit devices, once.
    pub fn set_auditor(&self, auditor: &Arc<dyn TaskAuditor>) {
        self.auditor.get_or_init(|| Arc::downgrade(auditor));
    }

    pub(crate) fn auditor(&self) -> Result<Arc<dyn TaskAuditor>, EngineError> {
        self.auditor.get().and_then(Weak::upgrade).ok_or_else(|| EngineError::Unavailable("this node is stopping".to_owned()))
    }
}
