//! Lease stage: builds the response from the handler's reply, with the lease of its secret, and stores the external task.

use super::Stages;
use super::external_task::{PendingTask, TaskMode};
use super::login::LoginToken;
use crate::access::lease::{NewLease, TaskOptions, TaskOwner};
use crate::base::{Hold, Placement, Response, portable};
use crate::pipeline::prepare::AuthorizedRequest;
use coffer_barrier::Txn;
use coffer_sdk::{Body, EngineError, MountClass, Reply, WriteScope};
use coffer_types::Scope;

impl Stages {
    /// Returns the response, and the external task that runs after the commit. `login`: see [`Logins::log_in`](super::Logins::log_in).
    pub(super) fn lease(
        &self,
        request: &AuthorizedRequest<'_>,
        mut reply: Reply,
        login: Option<LoginToken>,
        txn: &mut Txn,
    ) -> Result<(Response, Option<PendingTask>), EngineError> {
        let task = reply.intent.take();
        let mode = TaskMode::of(&reply);
        if reply.needs_identity_key {
            self.mounts.prepare_identity_key(txn, &request.target.mounted, &request.ctx.request.data)?;
        }
        let rotation = request.target.route.rotation;
        let is_rotation = task.is_some() && rotation.is_some();
        let needs_replica = is_rotation && request.ctx.request.data.flag("force")? != Some(true);
        let options = TaskOptions { timeout: reply.task_timeout, needs_replica };
        let response = self.build_response(request, reply, login, txn)?;
        let mounted = &request.target.mounted;
        let changes_accounts = mounted.class == MountClass::Secret || rotation.is_some();
        if task.is_some() && response.lease_id.is_empty() && changes_accounts {
            Hold::check(txn, "changing accounts of an external system")?;
        }
        let task = task.map(|task| {
            let lease_id = [mounted.mount.namespace.path.as_str(), &response.lease_id].concat();
            let is_shared = mounted.mount.scope == Scope::Shared && request.target.route.writes == WriteScope::Shared;
            let owner = match response.lease_id.is_empty() {
                false => TaskOwner::Lease(&lease_id),
                true if is_shared || portable::writes_primary_rows(txn) => TaskOwner::Primary,
                true => TaskOwner::Cluster,
            };
            let id = self.leases.add_task(txn, &mounted.mount, owner, task, options, request.ctx.now);
            PendingTask { id, mode }
        });
        Ok((response, task))
    }

    /// Another site can revoke a lease only if the engine needs no local row for that, and no write that only the primary may make.
    fn lease_placement(&self, request: &AuthorizedRequest<'_>, txn: &Txn) -> Placement {
        let mounted = &request.target.mounted;
        let is_supported =
            mounted.plugin.is_none() && mounted.engine().is_some_and(|(kind, _)| kind.local.is_empty() || kind.has_lease_rows);
        if is_supported && !portable::writes_primary_rows(txn) { self.context.placement(txn, &mounted.mount) } else { Placement::Local }
    }

    /// Returns the response for `reply`. Registers the lease of a leased secret.
    pub(super) fn build_response(
        &self,
        request: &AuthorizedRequest<'_>,
        reply: Reply,
        login: Option<LoginToken>,
        txn: &mut Txn,
    ) -> Result<Response, EngineError> {
        let Reply { body, exact_numbers, warnings, refresh, status, headers, .. } = reply;
        // An empty response stays empty: it has no body for warnings about fields.
        let is_empty = matches!(body, Body::Empty | Body::Accepted | Body::Missing(_)) && warnings.is_empty() && login.is_none();
        let mut response = Response { exact_numbers, warnings, status, headers, lease_duration: refresh.0, ..request.empty_response() };
        if let Some(LoginToken { auth, is_pending }) = login {
            response.auth = Some(auth);
            if is_pending {
                return Ok(response);
            }
        }
        match body {
            // `login` has the token. A secondary creates the tokens of its clients itself.
            Body::Empty | Body::Login(_) => {}
            Body::Accepted => response.is_accepted = true,
            Body::Data(data) | Body::Wrap { data, .. } => response.data = Some(data),
            Body::Partial { data, status } => {
                response.data = Some(data);
                response.status = Some(status);
            }
            Body::Bare(data) => {
                response.data = Some(data);
                response.is_bare = true;
            }
            Body::Missing(data) => {
                response.data = data;
                response.is_missing = true;
            }
            Body::Leased(data, spec) => {
                let token = request.identity.token.as_ref();
                let token = token.ok_or_else(|| EngineError::Internal("a lease needs the token of its request".to_owned()))?;
                let path = request.ctx.request.path.as_str();
                let mount = &request.target.mounted.mount;
                let placement = self.lease_placement(request, txn);
                let lease = self.leases.register(txn, NewLease { path, mount, spec: &spec, token, placement }, request.ctx.now)?;
                response.data = Some(data);
                response.lease_id = mount.namespace.relative(&lease.id).to_owned();
                response.lease_duration = lease.ttl.0;
                response.renewable = lease.renewable;
                response.warnings.extend(lease.warnings);
            }
            Body::Auth(auth) => response.auth = Some(*auth),
            Body::Renewed { lease_id, renewable, lease_duration, data } => {
                response.data = data;
                response.lease_id = lease_id;
                response.renewable = renewable;
                response.lease_duration = lease_duration;
            }
            Body::Wrapped(wrap) => response.wrap_info = Some(wrap),
            Body::Raw(raw) => response.raw = Some(raw),
            Body::Streamed(streamed) => response.streamed = Some(streamed),
        }
        if !is_empty {
            response.warnings.extend(request.target.warnings(request.ctx.request));
        }
        Ok(response)
    }
}
