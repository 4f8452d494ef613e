//! The stages after a plugin's handler: login, lease, wrap and commit.

use super::Stages;
use super::complete::Completion;
use super::wrap::WrapRequest;
use crate::access::Lease;
use crate::access::policy::CallerPermissions;
use crate::base::{RequestError, Response};
use crate::mounts::{MountEntry, MountedPlugin};
use crate::pipeline::prepare::AuthorizedRequest;
use coffer_barrier::Txn;
use coffer_plugin::{PluginReply, PluginResponse};
use coffer_sdk::{Body, EngineError, Reply};

impl Stages {
    /// Returns the client's response. `base` has the position of the plugin's writes. A secret that gets no lease is revoked.
    pub async fn complete_plugin(
        &self,
        request: &AuthorizedRequest<'_>,
        plugin: &MountedPlugin,
        reply: &PluginReply,
        base: Response,
    ) -> Result<Response, RequestError> {
        let result = self.commit_reply(request, reply).await;
        if let Some(spec) = result.as_ref().err().and_then(|_| reply.lease(request.target.path)) {
            let lease = Lease { internal: spec.internal, issued_ms: request.ctx.now.0, ..Lease::default() };
            if let Err(error) = self.mounts.plugins().revoke(plugin, &lease).await {
                tracing::error!(%error, path = request.target.mounted.mount.path, "failed to revoke a plugin's secret that has no lease");
            }
        }
        let mut response = result?;
        response.warnings.extend(base.warnings);
        // A secondary may not have reached the position of the primary's write.
        let written = base.written.into_iter().chain(response.written).max_by_key(|positions| positions.performance.wal);
        Ok(Response { written, generation: response.generation.or(base.generation), ..response })
    }

    async fn commit_reply(&self, request: &AuthorizedRequest<'_>, reply: &PluginReply) -> Result<Response, RequestError> {
        let AuthorizedRequest { ctx, target, identity, operation, .. } = request;
        let permissions = CallerPermissions::new(&self.handlers.policies, &identity.caller, &ctx.request.data);
        let mounted = &target.mounted;
        let call = target.call(*ctx, &identity.caller, &permissions, *operation);
        let PluginResponse { reply, login_data, headers, wrapping } =
            reply.to_response(&call, mounted.class, mounted.row.config.list("allowed_response_headers"))?;
        let reply = without_kv_lease(&mounted.row, reply);
        let demanded = wrapping.map(|(ttl, jwt)| Reply::from(Body::Wrap { data: Default::default(), ttl, jwt }));
        let wrapping = WrapRequest::of(request, demanded.as_ref().unwrap_or(&reply));
        let amend = |response: &mut Response| {
            // A login that awaits its second factor has no token yet.
            let has_token = response.auth.as_ref().is_some_and(|auth| !auth.client_token.expose().is_empty());
            if has_token && response.data.is_none() {
                response.data.clone_from(&login_data);
            }
            response.plugin_headers = headers.clone();
        };
        let has_owners = matches!(reply.body, Body::Leased(..) | Body::Login(_));
        let prepare = |txn: &mut Txn| if has_owners { self.require_owners(request, txn) } else { Ok(()) };
        self.complete_after_handler(request, &reply, &Completion { wrapping, amend: &amend }, prepare).await
    }

    /// Makes the mount and the token preconditions: a lease would outlive one that was removed while the handler ran.
    fn require_owners(&self, request: &AuthorizedRequest<'_>, txn: &mut Txn) -> Result<(), EngineError> {
        let ctx = request.ctx;
        let mounted = &request.target.mounted;
        if txn.get_json::<MountEntry>(&mounted.row_key())?.is_none_or(|row| row.uuid != mounted.row.uuid) {
            return Err(EngineError::Unavailable("the mount was disabled or moved during the request".to_owned()));
        }
        // After the token's last use, the lease stage has a better error.
        let was_valid = request.identity.token.as_ref().is_some_and(|token| !token.entry.is_revoked);
        if let Some(token) = ctx.request.token.as_ref()
            && was_valid
        {
            self.tokens.authenticate(txn, token, &ctx.request.connection, self.context.now())?;
        }
        Ok(())
    }
}

/// As in Vault, the TTL of a plugin called `kv` only advises the client when to read again.
fn without_kv_lease(row: &MountEntry, reply: Reply) -> Reply {
    let wants_leases = row.options.as_ref().and_then(|options| options.get("leased_passthrough")).is_some_and(|flag| flag == "true");
    match reply.body {
        Body::Leased(data, lease) if row.kind == "kv" && !wants_leases => Reply { body: Body::Data(data), refresh: lease.ttl, ..reply },
        _ => reply,
    }
}
