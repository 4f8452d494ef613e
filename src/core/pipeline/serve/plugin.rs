//! Requests to external plugins. A plugin commits its own writes and may change external systems, so its handler runs once.
//!
//! The token's use is committed before the handler. Token, lease and wrapping follow in one entry, and only they are repeated after a
//! conflict (`stages::plugin`).

use super::Pipeline;
use crate::base::{CommitError, Footprint, RequestError, Response, WriteError};
use crate::mounts::MountedPlugin;
use crate::pipeline::prepare::{AuditTrail, Authorization, AuthorizedRequest, Leadership, RequestContext, RequestOrigin};
use crate::pipeline::remote::{reply_in, response_for_secondary};
use crate::pipeline::stages::{Attempt, check_plugin_condition, record_handler};
use coffer_plugin::{CallGuard, PluginReply, PluginRequest};
use coffer_sdk::{EngineError, Operation};
use coffer_types::{KeyPrefix, Scope};

impl Pipeline {
    /// Returns a conflict if the mount was replaced before the plugin received the request.
    pub(super) async fn serve_plugin(
        &self,
        ctx: RequestContext<'_>,
        plugin: &MountedPlugin,
        trail: &mut AuditTrail<'_>,
    ) -> Result<Attempt<Response>, RequestError> {
        // Only a running instance knows which paths need no token.
        let instance = plugin.supervisor.enter().await;
        if instance.is_err() && self.context.raft.leading_term().is_none() {
            return Err(RequestError::NoActive);
        }
        let routed = self.preparer.route(ctx.request)?;
        if !routed.plugin().is_some_and(|current| std::ptr::eq(&**current, plugin)) {
            return Ok(Attempt::CONFLICT);
        }
        let identified = self.preparer.identify(ctx, routed, &mut self.context.begin().map_err(|_| RequestError::Sealed)?, trail)?;
        let candidate = self.preparer.permitted_operation(&identified, trail)?;
        let instance = instance?;
        if ctx.request.reads_past() {
            return Err(
                EngineError::invalid("mounts of external plugins cannot be read from a loaded snapshot or at an earlier time").into()
            );
        }
        let target = identified.routed.target()?;
        check_plugin_condition(ctx.request, target.mounted.row.config.list("passthrough_request_headers"))?;
        let message = self.preparer.plugin_request(ctx, target, &identified.identity.caller);
        let (operation, rejection) = match ctx.request.operation {
            Operation::Update => match instance.exists(&message).await? {
                Ok(exists) => (if exists == Some(false) { Operation::Create } else { Operation::Update }, None),
                Err(rejection) => (candidate, Some(rejection)),
            },
            other => (other, None),
        };
        let permit = match self.preparer.authorize(&identified, operation, trail)? {
            Authorization::Granted(permit) => permit,
            Authorization::NeedsApproval(factors) => {
                return Box::pin(self.stages.defer(&identified, operation, factors, trail)).await.map(Attempt::Done);
            }
        };
        trail.record_request(&permit).await?;
        self.context.permit_external_change(Scope::Local).await?;
        let leadership = Leadership::confirmed();
        let mut request = permit.into_request(identified, &leadership)?;
        if self.stages.quotas.rules().lease_counts.tell_roles(ctx.request.path.as_str()) {
            request.plugin_role = self.preparer.plugin_role(ctx.request, &request.target).await;
        }
        if let Some(token) = self.stages.commit_token_use(&request).await? {
            request.identity.token = Some(token);
        }
        trail.set_use_consumed();
        let message = match rejection {
            Some(rejection) => Err(rejection),
            None => Ok(message.with_operation(operation.name())),
        };
        match self.run_plugin(&request, plugin, instance, message).await {
            // Another node would run the handler again.
            Err(error) if self.must_run_elsewhere(&error) => Err(WriteError::Commit(CommitError::Unknown).into()),
            outcome => outcome.map(Attempt::Done),
        }
    }

    /// Also returns the position of the primary's writes, and its warnings.
    async fn run_plugin_on_primary(&self, request: &AuthorizedRequest<'_>) -> Result<(PluginReply, Response), RequestError> {
        let mut response = self.stages.send_to_primary(request, false).await?;
        let text = "the primary has run the request at a mount that has replaced this one".to_owned();
        Ok((reply_in(response.data.take()).ok_or(RequestError::UpstreamUnreachable { text, may_have_happened: true })?, response))
    }

    /// `message` is an error if the existence check has rejected the request.
    async fn run_plugin(
        &self,
        request: &AuthorizedRequest<'_>,
        plugin: &MountedPlugin,
        instance: CallGuard,
        message: Result<PluginRequest, PluginReply>,
    ) -> Result<Response, RequestError> {
        let mount = &request.target.mounted.mount;
        let counts = plugin.write_counts();
        let began = std::time::Instant::now();
        let reply = match message {
            Ok(message) => instance.handle(message).await?,
            Err(rejection) => rejection,
        };
        drop(instance);
        record_handler(&request.target, request.operation, began.elapsed());
        // Storage calls name no request, so this one depends on all rows of the mount, and on all writes while it ran.
        let changed = plugin.write_counts().into_iter().find(|count| !counts.contains(count));
        let written = changed.map(|(scope, _)| scope);
        let view = self.context.store.reader();
        if let Some(footprint) = Footprint::current() {
            let rows = [Scope::Shared, Scope::Local].map(|scope| KeyPrefix::new(scope, format!("{}/", mount.id)));
            let own_writes = if request.operation.is_write() { written } else { None };
            footprint.record_untracked(view.clone(), rows, own_writes);
        }
        if reply.needs_primary() && view.role().is_secondary() && mount.scope == Scope::Shared {
            let (reply, base) = self.run_plugin_on_primary(request).await?;
            return self.stages.complete_plugin(request, plugin, &reply, base).await;
        }
        // A plugin passes the refusal of a replaced primary on as a failure of its own.
        if written.is_none()
            && !view.role().is_secondary()
            && !view.capabilities().may_write(mount.scope)
            && let Err(EngineError::Plugin { status: 500, text, .. }) = reply.data()
        {
            return Err(EngineError::Unavailable(text).into());
        }
        let base = Response {
            written: written.map(|_| view.positions()),
            generation: (written == Some(Scope::Shared)).then(|| view.role().generation()).filter(|generation| generation.0 > 0),
            ..request.empty_response()
        };
        match request.ctx.origin {
            RequestOrigin::Secondary { .. } => Ok(response_for_secondary(&reply, base)?),
            _ => self.stages.complete_plugin(request, plugin, &reply, base).await,
        }
    }
}
