//! Handle stage: runs the handler of the endpoint, on the present state or an earlier one.

use std::sync::Arc;
use std::time::Instant;

use super::mount_metrics::record_handler;
use crate::access::policy::{CallerPermissions, PolicyStore};
use crate::api::identity::check_ids;
use crate::base::NodeContext;
use crate::history::History;
use crate::mounts::{MountBackend, MountTable};
use crate::pipeline::prepare::{AuthorizedRequest, RouteTarget, TargetHandler, engine_storage};
use crate::set::SyncGate;
use crate::snapshots::LoadedSnapshots;
use coffer_barrier::Txn;
use coffer_sdk::{Call, EngineError, Reply};

/// Runs the handlers of engines and of the core.
pub struct Handlers {
    pub context: Arc<NodeContext>,
    pub mounts: Arc<MountTable>,
    pub policies: Arc<PolicyStore>,
    pub history: Arc<History>,
    pub gate: Arc<SyncGate>,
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
        if target.route.falls_back_to_confirmed
            && let Some(view) = self.gate.confirmed_view(txn.reader())
        {
            let mut confirmed = txn.fork_on(view);
            let reply = Box::pin(self.run(target, &call, &mut confirmed)).await;
            // A write must be based on the present state.
            if confirmed.is_read_only() {
                return reply.map(select_page);
            }
        }
        self.run(target, &call, txn).await.map(select_page)
    }

    pub(super) async fn run(&self, target: &RouteTarget<'_>, call: &Call<'_>, txn: &mut Txn) -> Result<Reply, EngineError> {
        let mount = &target.mounted.mount;
        let began = Instant::now();
        let reply = match &target.handler {
            TargetHandler::Engine(kind, engine) => {
                engine.handle(call, &mut engine_storage(&self.context, txn, mount, kind, call.caller)).await
            }
            TargetHandler::System(api) => api.handle(call, txn).await,
        };
        record_handler(target, call.operation, began.elapsed());
        reply
    }
}
