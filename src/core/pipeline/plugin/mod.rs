//! Requests to external plugins. A plugin commits its own writes and may change external systems, so its handler runs once.
//!
//! The token's use is committed before the handler. Token, lease and wrapping follow in one entry, and only they are repeated after a
//! conflict (`complete`).

mod complete;
mod forward;

pub(super) use forward::LEASE_OPERATION;

use super::audit_trail::AuditTrail;
use super::identify::RequestIdentity;
use super::leadership::Leadership;
use super::permit::{Authorization, AuthorizedRequest};
use super::route::{RouteTarget, RoutedRequest};
use super::{Pipeline, RequestContext, RequestOrigin};
use crate::base::{CommitError, Footprint, RequestError, Response, WriteError};
use crate::mounts::MountedPlugin;
use crate::pipeline::attempt::Attempt;
use coffer_plugin::{CallGuard, PluginReply, PluginRequest};
use coffer_sdk::{Access, EngineError, MountClass, Operation, Request};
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
        let routed = self.route(ctx.request)?;
        if !routed.plugin().is_some_and(|current| std::ptr::eq(&**current, plugin)) {
            return Ok(Attempt::Conflict);
        }
        trail.set_mount(&routed);
        self.record_route(ctx, &routed);
        self.check_origin(ctx, &routed)?;
        let identity = self.identify(&mut self.context.begin().map_err(|_| RequestError::Sealed)?, ctx, &routed)?;
        trail.set_identity(&identity);
        let candidate = self.permitted_operation(ctx, &routed, &identity).inspect_err(|_| trail.set_denied())?;
        let instance = instance?;
        if ctx.request.reads_past() {
            return Err(
                EngineError::invalid("mounts of external plugins cannot be read from a loaded snapshot or at an earlier time").into()
            );
        }
        let message = self.plugin_request(ctx, routed.target()?, &identity);
        let (operation, rejection) = match ctx.request.operation {
            Operation::Update => match instance.exists(&message).await? {
                Ok(exists) => (if exists == Some(false) { Operation::Create } else { Operation::Update }, None),
                Err(rejection) => (candidate, Some(rejection)),
            },
            other => (other, None),
        };
        trail.set_operation(operation);
        let permit = match self.authorize(ctx, &routed, &identity, operation).inspect_err(|_| trail.set_denied())? {
            Authorization::Granted(permit) => permit,
            Authorization::NeedsApproval(factors) => {
                return Box::pin(self.defer(ctx, (&routed, operation), &identity.caller, factors, trail)).await.map(Attempt::Done);
            }
        };
        trail.set_permitted(&permit);
        trail.record_request(&permit).await?;
        self.context.permit_external_change(Scope::Local).await?;
        let leadership = Leadership::confirmed();
        let mut request = permit.into_request(ctx, routed.into_target()?, identity, operation, &leadership);
        if self.quotas.rules().lease_counts.tell_roles(ctx.request.path.as_str()) {
            request.plugin_role = self.plugin_role(ctx.request, &request.target).await;
        }
        if let Some(token) = self.commit_token_use(&request).await? {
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

    /// Keeps callers who may neither create nor update away from the existence check.
    fn permitted_operation(
        &self,
        ctx: RequestContext<'_>,
        routed: &RoutedRequest<'_>,
        identity: &RequestIdentity,
    ) -> Result<Operation, RequestError> {
        let check = |operation| self.authorize(ctx, routed, identity, operation).map(|_| operation);
        match check(ctx.request.operation) {
            Err(error) if ctx.request.operation == Operation::Update => {
                check(Operation::Create).map_err(|other| if matches!(other, RequestError::Denied) { error } else { other })
            }
            result => result,
        }
    }

    fn plugin_request(&self, ctx: RequestContext<'_>, target: &RouteTarget<'_>, identity: &RequestIdentity) -> PluginRequest {
        let permissions = self.permissions(identity);
        let row = &target.mounted.row;
        let call = target.call(ctx, &identity.caller, &permissions, ctx.request.operation);
        PluginRequest::of_call(&call, &row.kind, row.config.list("passthrough_request_headers"))
    }

    /// Returns the role of a login at a plugin, for quotas.
    pub(super) async fn plugin_role(&self, request: &Request, target: &RouteTarget<'_>) -> Option<String> {
        let is_login = target.mounted.class == MountClass::Auth && target.route.access == Access::Unauthenticated;
        if !is_login {
            return None;
        }
        let plugin = target.mounted.plugin.as_ref()?;
        let ctx = RequestContext::of_client(request, self.context.now());
        let message = self.plugin_request(ctx, target, &RequestIdentity::default()).with_operation("resolve-role");
        let reply = plugin.supervisor.enter().await.ok()?.handle(message).await.ok()?;
        reply.data().ok()??.get("role")?.as_str().map(str::to_owned)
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
        super::mount_metrics::record_handler(&request.target, request.operation, began.elapsed());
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
            return self.complete(request, plugin, &reply, base).await;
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
            RequestOrigin::Secondary { .. } => Ok(forward::response_for_secondary(&reply, base)?),
            _ => self.complete(request, plugin, &reply, base).await,
        }
    }
}
