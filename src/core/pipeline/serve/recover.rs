//! Recovers single objects from a loaded snapshot.
//!
//! The current policies decide: a recovery is a read from the snapshot and then a write of the same data, and needs permission for both. If
//! the mount was replaced since, the mount of the snapshot is read.

use super::Pipeline;
use crate::base::{RequestError, Response};
use crate::pipeline::prepare::{ApprovalSource, RequestContext, RequestOrigin};
use coffer_sdk::{EngineError, Operation, Request, SnapshotSource};
use coffer_types::Timestamp;

impl Pipeline {
    /// Writes data of the loaded snapshot to the same path or another one.
    pub(super) async fn recover(&self, request: &Request, from: &SnapshotSource, now: Timestamp) -> Result<Response, RequestError> {
        let source = from.source.as_ref().unwrap_or(&request.path);
        let read = Request {
            operation: Operation::Read,
            path: source.clone(),
            data: coffer_sdk::FieldData::default(),
            wrap_ttl: None,
            snapshot: Some(SnapshotSource { id: from.id.clone(), source: None }),
            ..request.clone()
        };
        let secret = self
            .serve_audited(RequestContext { request: &read, origin: RequestOrigin::Client, now, approvals: ApprovalSource::Recovery })
            .await?;
        let missing = || EngineError::NotFound(format!("the snapshot has no data at {source}"));
        if secret.is_missing {
            return Err(missing().into());
        }
        let mut data = secret.data.ok_or_else(missing)?;
        let write = Request { snapshot: None, operation: Operation::Update, ..request.clone() };
        // A read returns more than the data, such as the version number, which is not written.
        if let Some(names) = self.preparer.route(&write)?.target()?.route.fields.names() {
            data.retain(|field, _| names.contains(&field.as_str()));
        }
        let write = Request { data: coffer_sdk::FieldData(data), ..write };
        self.serve_audited(RequestContext { request: &write, origin: RequestOrigin::Client, now, approvals: ApprovalSource::Recovery })
            .await
    }
}
