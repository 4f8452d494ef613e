//! Authorizes requests. Only this module constructs a [`Permit`] and an [`AuthorizedRequest`], so holding one proves that the request is
//! authorized.

use serde_json::Value;

use crate::access::policy::{Acl, Factor, PolicyStore};
use crate::base::{RequestError, Response};
use coffer_barrier::Txn;
use coffer_sdk::{Access, Call, Caller, FieldData, Operation, Permissions};

use super::control_group::ApprovalSource;
use super::identify::RequestIdentity;
use super::leadership::Leadership;
use super::route::{RouteTarget, RoutedRequest, TargetHandler};
use super::{Pipeline, RequestContext};

/// Proof that a request is authorized.
#[derive(Debug)]
pub(super) struct Permit {
    granting: Vec<String>,
    approval: Option<Box<Value>>,
}

/// Result for a request that policies don't deny.
pub(super) enum Authorization {
    Granted(Permit),
    NeedsApproval(Vec<Factor>),
}

impl Permit {
    /// Details of a control group's approval, for the audit log.
    pub(super) fn approval(&self) -> Option<&Value> {
        self.approval.as_deref()
    }

    /// Policies that allow the request; empty if the endpoint needs none.
    pub(super) fn granting(&self) -> &[String] {
        &self.granting
    }

    /// Returns the request that this permit is for.
    pub(super) fn into_request<'r>(
        self,
        ctx: RequestContext<'r>,
        target: RouteTarget<'r>,
        identity: RequestIdentity,
        operation: Operation,
        leadership: &'r Leadership,
    ) -> AuthorizedRequest<'r> {
        AuthorizedRequest { ctx, target, identity, operation, leadership, plugin_role: None, permit: self }
    }
}

/// Authorized request: the input of every stage that runs it.
pub(super) struct AuthorizedRequest<'r> {
    pub(super) ctx: RequestContext<'r>,
    /// The endpoint.
    pub(super) target: RouteTarget<'r>,
    /// The caller.
    pub(super) identity: RequestIdentity,
    /// Operation of the request, after the existence check.
    pub(super) operation: Operation,
    pub(super) leadership: &'r Leadership,
    /// Role of a login at an external plugin, if a lease count quota depends on it.
    pub(super) plugin_role: Option<String>,
    permit: Permit,
}

impl AuthorizedRequest<'_> {
    /// Returns the proof that the request is authorized.
    pub(super) fn permit(&self) -> &Permit {
        &self.permit
    }

    /// Returns a response without contents.
    pub(super) fn empty_response(&self) -> Response {
        let request_id = self.ctx.request.id.as_str().to_owned();
        // Vault's proxy would cache a former value of the type `kv` as the present one.
        let mount_type = if self.ctx.request.read_time().is_some() { String::new() } else { self.target.mounted.row.kind.clone() };
        Response { request_id, mount_type, ..Response::default() }
    }
}

/// Further permissions of a caller, evaluated when an engine queries them.
#[derive(Debug)]
pub(super) struct CallerPermissions<'a> {
    policies: &'a PolicyStore,
    caller: &'a Caller,
}

impl Permissions for CallerPermissions<'_> {
    fn allow(&self, operation: Operation, path: &str) -> bool {
        self.policies.acl_for_caller(self.caller).is_ok_and(|acl| acl.decide(operation, path, &FieldData::default(), None).is_allowed)
    }

    fn has_sudo(&self, call: &Call<'_>) -> bool {
        self.policies.acl_for_caller(self.caller).is_ok_and(|acl| acl.has_sudo(call))
    }
}

impl Pipeline {
    /// Returns the further permissions of a caller.
    pub(super) fn permissions<'a>(&'a self, identity: &'a RequestIdentity) -> CallerPermissions<'a> {
        CallerPermissions { policies: &self.policies, caller: &identity.caller }
    }

    /// Resolves an update to `Create` if the existence check reports that the object doesn't exist.
    pub(super) fn resolve_operation(
        &self,
        txn: &mut Txn,
        ctx: RequestContext<'_>,
        routed: &RoutedRequest<'_>,
        identity: &RequestIdentity,
    ) -> Result<Operation, RequestError> {
        let operation = ctx.request.operation;
        let Some(target) = routed.known_target() else { return Ok(operation) };
        if operation != Operation::Update {
            return Ok(operation);
        }
        let mount = &target.mounted.mount;
        let permissions = self.permissions(identity);
        let call = target.call(ctx, &identity.caller, &permissions, operation);
        let exists = match &target.handler {
            TargetHandler::Engine(kind, engine) => engine.exists(&call, &mut self.engine_storage(txn, mount, kind, &identity.caller))?,
            TargetHandler::System(api) => api.exists(&call, txn)?,
        };
        Ok(if exists == Some(false) { Operation::Create } else { operation })
    }

    /// Checks the policies of the caller.
    ///
    /// # Errors
    /// If they don't allow the request.
    pub(super) fn authorize(
        &self,
        ctx: RequestContext<'_>,
        routed: &RoutedRequest<'_>,
        identity: &RequestIdentity,
        operation: Operation,
    ) -> Result<Authorization, RequestError> {
        let access = routed.access();
        // The mount of an approved request may have been replaced by one whose endpoint needs no token.
        if access == Access::Unauthenticated && ctx.approvals.approval().is_none() {
            return Ok(Authorization::Granted(Permit { granting: Vec::new(), approval: None }));
        }
        let request = ctx.request;
        if self.context.store.dr_role().is_secondary() {
            self.dr_tokens.authorize_as_client(request, ctx.now)?;
            return Ok(Authorization::Granted(Permit { granting: Vec::new(), approval: None }));
        }
        let acl = self.policies.acl_for_caller(&identity.caller)?;
        let mut factors = Vec::new();
        let mut check = |acl: &Acl, path: &str| {
            let (decision, required) = acl.decide_with_factors(operation, path, &request.data, request.wrap_ttl);
            for factor in required {
                if !factors.contains(factor) {
                    factors.push(factor.clone());
                }
            }
            let is_enough = decision.is_allowed && (access != Access::Sudo || decision.is_sudo || operation == Operation::Help);
            let is_controlled_recovery = matches!(ctx.approvals, ApprovalSource::Recovery) && acl.controls_recovery(path);
            if is_enough && !is_controlled_recovery { Ok(decision.granting.to_vec()) } else { Err(RequestError::Denied) }
        };
        let granting = check(&acl, request.path.as_str())?;
        // Names are case-insensitive here: check the lower-case path too, or capitals would bypass a policy rule.
        if let Some(path) = routed.lower_case_path() {
            check(acl.ignoring_case(), &path)?;
        }
        let approval = match ctx.approvals.approval() {
            Some(approval) => Some(Box::new(self.check_approval(ctx, (routed, operation), &identity.caller, approval, factors)?)),
            None if factors.is_empty() => None,
            None => return Ok(Authorization::NeedsApproval(factors)),
        };
        Ok(Authorization::Granted(Permit { granting, approval }))
    }
}
