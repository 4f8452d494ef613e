//! Messages to an external plugin that precede its handler: the existence check, and the role of a login.

use super::Preparer;
use super::audit_trail::AuditTrail;
use super::context::RequestContext;
use super::identify::IdentifiedRequest;
use super::route::RouteTarget;
use crate::access::policy::CallerPermissions;
use crate::base::RequestError;
use coffer_plugin::PluginRequest;
use coffer_sdk::{Caller, Operation, Request};

impl Preparer {
    /// Keeps callers who may neither create nor update away from the existence check.
    pub fn permitted_operation(&self, identified: &IdentifiedRequest<'_>, trail: &mut AuditTrail<'_>) -> Result<Operation, RequestError> {
        let check = |operation| self.check_policies(identified, operation).map(|_| operation);
        let requested = identified.ctx.request.operation;
        let permitted = match check(requested) {
            Err(error) if requested == Operation::Update => {
                check(Operation::Create).map_err(|other| if matches!(other, RequestError::Denied) { error } else { other })
            }
            result => result,
        };
        permitted.inspect_err(|_| trail.set_denied())
    }

    pub fn plugin_request(&self, ctx: RequestContext<'_>, target: &RouteTarget<'_>, caller: &Caller) -> PluginRequest {
        let permissions = CallerPermissions::new(&self.policies, caller, &ctx.request.data);
        let row = &target.mounted.row;
        let call = target.call(ctx, caller, &permissions, ctx.request.operation);
        PluginRequest::of_call(&call, &row.kind, row.config.list("passthrough_request_headers"))
    }

    /// Returns the role of a login at a plugin, for quotas.
    pub async fn plugin_role(&self, request: &Request, target: &RouteTarget<'_>) -> Option<String> {
        if !target.is_login() {
            return None;
        }
        let plugin = target.mounted.plugin.as_ref()?;
        let ctx = RequestContext::of_client(request, self.context.now());
        let message = self.plugin_request(ctx, target, &Caller::default()).with_operation("resolve-role");
        let reply = plugin.supervisor.enter().await.ok()?.handle(message).await.ok()?;
        reply.data().ok()??.get("role")?.as_str().map(str::to_owned)
    }
}
