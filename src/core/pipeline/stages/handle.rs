//! Handle stage: runs the handler of the endpoint, on the present state or an earlier one.

use std::sync::Arc;
use std::time::Instant;

use super::features::required_feature;
use super::mount_metrics::record_handler;
use crate::access::policy::{CallerPermissions, PolicyStore};
use crate::api::identity::check_ids;
use crate::base::NodeContext;
use crate::history::History;
use crate::mounts::{MountBackend, MountTable};
use crate::pipeline::prepare::{AuthorizedRequest, TargetHandler, engine_storage};
use crate::snapshots::LoadedSnapshots;
use coffer_barrier::Txn;
use coffer_sdk::{EngineError, Reply};

/// Runs the handlers of engines and of the core.
pub struct Handlers {
    pub context: Arc<NodeContext>,
    pub mounts: Arc<MountTable>,
    pub policies: Arc<PolicyStore>,
    pub history: Arc<History>,
    pub loaded_snapshots: Arc<LoadedSnapshots>,
}

impl Handlers {
    /// Returns the handler's reply. Its writes are in `txn`.
    pub async fn handle(&self, request: &AuthorizedRequest<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        let AuthorizedRequest { ctx, target, identity, operation, .. } = request;
        let permissions = CallerPermissions::new(&self.policies, &identity.caller, &ctx.request.data);
        let call = target.call(*ctx, &identity.caller, &permissions, *operation);
        let page = target.is_paged_by_core(*operation).then(|| call.page()).transpose()?;
        let select_page = |reply: Reply| match &page {
            Some(page) => reply.into_page(page),
            None => reply,
        };
        if ctx.request.reads_past() {
            return Box::pin(self.read_past(target, call, txn)).await.map(select_page);
        }
        if matches!(target.mounted.opened, MountBackend::Identity)
            && let Some(reply) = check_ids(&call)?
        {
            return Ok(reply);
        }
        if let Some(feature) = required_feature(request) {
            Box::pin(self.context.require_feature(feature)).await?;
        }
        let mount = &target.mounted.mount;
        let began = Instant::now();
        let reply = match &target.handler {
            TargetHandler::Engine(kind, engine) => {
                engine.handle(&call, &mut engine_storage(&self.context, txn, mount, kind, &identity.caller)).await
            }
            TargetHandler::System(api) => api.handle(&call, txn).await,
        };
        record_handler(target, *operation, began.elapsed());
        reply.map(select_page)
    }
}
