//! The services that audit records need. A rotation that runs without a request is audited as a write of its object by the server.

use std::sync::Arc;

use async_trait::async_trait;
use futures::future::BoxFuture;

use super::audit_trail::AuditTrail;
use super::context::RequestContext;
use crate::audit::AuditTable;
use crate::base::{ErrorStatus, NodeContext, TaskAuditor, prove_sync};
use crate::mounts::{MountTable, RuntimeSettings};
use coffer_crypto::entropy::random_uuid;
use coffer_sdk::root_rotation::Progress;
use coffer_sdk::{Caller, EngineError, Request};
use coffer_types::{ApiPath, RequestId};

const DISPLAY_NAME: &str = "automatic-rotation";
const UNAUDITED: &str = "no audit device has accepted the record of this rotation: see sys/audit";

/// Writes the records of each [`AuditTrail`].
pub struct Auditor {
    pub context: Arc<NodeContext>,
    pub mounts: Arc<MountTable>,
    pub audit: Arc<AuditTable>,
    pub settings: Arc<RuntimeSettings>,
    pub error_status: ErrorStatus,
}

prove_sync!(Auditor: context, mounts, audit, settings, error_status);

#[async_trait]
impl TaskAuditor for Auditor {
    async fn audit_rotation(
        &self,
        mount_id: &str,
        path: &str,
        rotation: BoxFuture<'_, Result<Progress, EngineError>>,
    ) -> Result<Progress, EngineError> {
        let mounted = self.mounts.router()?.by_id(mount_id).cloned();
        let mounted = mounted.ok_or_else(|| EngineError::Unavailable("the mount was disabled".to_owned()))?;
        let path = ApiPath::parse(&format!("{}{path}", mounted.mount.path)).map_err(|error| EngineError::Internal(error.to_string()))?;
        let request = Request::internal(RequestId::new(random_uuid(self.context.entropy.as_ref())), path);
        let caller = Caller { display_name: DISPLAY_NAME.to_owned(), ..Caller::default() };

        let unaudited = |_| EngineError::Unavailable(UNAUDITED.to_owned());
        let mut trail = AuditTrail::open(self, RequestContext::of_client(&request, self.context.now())).map_err(unaudited)?;
        trail.record_task(mounted, caller).await.map_err(unaudited)?;
        let outcome = rotation.await;
        let error = match &outcome {
            Ok(Progress::Rotated) => None,
            Ok(Progress::MissedWindow) => Some("the rotation window has passed".to_owned()),
            Ok(Progress::NotDue | Progress::Started) => Some("the rotation is no longer due".to_owned()),
            Err(error) => Some(error.to_string()),
        };
        trail.record_task_outcome(error.as_deref()).await;
        outcome
    }

    async fn audit_transfer(&self, request: Request, transfer: BoxFuture<'_, Option<String>>) -> Result<(), EngineError> {
        let unaudited = || EngineError::Unavailable("no audit device has accepted the record of this transfer: see sys/audit".to_owned());
        let namespace = self.context.namespaces()?.of_path(request.path.as_str()).clone();
        let system = match self.mounts.built_in_at(&namespace, "sys/") {
            Some((system, _)) => system,
            None => self.mounts.router()?.at(&namespace.id, "sys/").cloned().ok_or_else(unaudited)?,
        };
        let mut trail = AuditTrail::open(self, RequestContext::of_client(&request, self.context.now())).map_err(|_| unaudited())?;
        trail
            .record_task(system, Caller { display_name: "secrets-sync".to_owned(), ..Caller::default() })
            .await
            .map_err(|_| unaudited())?;
        trail.record_task_outcome(transfer.await.as_deref()).await;
        Ok(())
    }
}
