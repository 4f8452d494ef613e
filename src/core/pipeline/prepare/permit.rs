//! Authorizes requests. Only this module constructs a [`Permit`] and an [`AuthorizedRequest`], so holding one proves that the request is
//! authorized.

use serde_json::Value;

use super::Preparer;
use super::approval::ApprovalSource;
use super::audit_trail::AuditTrail;
use super::context::RequestContext;
use super::identify::{IdentifiedRequest, RequestIdentity};
use super::leadership::Leadership;
use super::route::{RouteTarget, TargetHandler, engine_storage};
use crate::access::policy::{Acl, CallerPermissions, Factor};
use crate::base::{RequestError, Response};
use coffer_barrier::Txn;
use coffer_sdk::{Access, Fields, Operation};

/// Proof that a request is authorized.
#[derive(Debug)]
pub struct Permit {
    operation: Operation,
    granting: Vec<String>,
    approval: Option<Box<Value>>,
}

/// Result for a request that policies don't deny.
pub enum Authorization {
    Granted(Permit),
    NeedsApproval(Vec<Factor>),
}

impl Permit {
    /// Details of a control group's approval, for the audit log.
    pub fn approval(&self) -> Option<&Value> {
        self.approval.as_deref()
    }

    /// Policies that allow the request; empty if the endpoint needs none.
    pub fn granting(&self) -> &[String] {
        &self.granting
    }

    /// Returns the request that this permit is for.
    ///
    /// # Errors
    /// If its path has no endpoint.
    pub fn into_request<'r>(
        self,
        IdentifiedRequest { ctx, routed, identity }: IdentifiedRequest<'r>,
        leadership: &'r Leadership,
    ) -> Result<AuthorizedRequest<'r>, RequestError> {
        let target = routed.into_target()?;
        Ok(AuthorizedRequest { ctx, target, identity, operation: self.operation, leadership, plugin_role: None, permit: self })
    }
}

/// Authorized request: the input of every stage that runs it.
pub struct AuthorizedRequest<'r> {
    pub ctx: RequestContext<'r>,
    /// The endpoint.
    pub target: RouteTarget<'r>,
    /// The caller.
    pub identity: RequestIdentity,
    /// Operation of the request, after the existence check.
    pub operation: Operation,
    pub leadership: &'r Leadership,
    /// Role of a login at an external plugin, if a lease count quota depends on it.
    pub plugin_role: Option<String>,
    permit: Permit,
}

impl AuthorizedRequest<'_> {
    /// Returns the proof that the request is authorized.
    pub fn permit(&self) -> &Permit {
        &self.permit
    }

    /// Reports whether the caller's token has a limited number of uses.
    pub fn has_limited_token(&self) -> bool {
        self.identity.token.as_ref().is_some_and(|token| token.entry.is_limited)
    }

    /// Returns a response without contents.
    pub fn empty_response(&self) -> Response {
        let request_id = self.ctx.request.id.as_str().to_owned();
        // Vault's proxy would cache a former value of the type `kv` as the present one.
        let mount_type = if self.ctx.request.read_time().is_some() { String::new() } else { self.target.mounted.row.kind.clone() };
        Response { request_id, mount_type, ..Response::default() }
    }
}

impl Preparer {
    /// Resolves an update to `Create` if the existence check reports that the object doesn't exist.
    pub fn resolve_operation(
        &self,
        IdentifiedRequest { ctx, routed, identity }: &IdentifiedRequest<'_>,
        txn: &mut Txn,
    ) -> Result<Operation, RequestError> {
        let operation = ctx.request.operation;
        let Some(target) = routed.known_target() else { return Ok(operation) };
        if operation != Operation::Update {
            return Ok(operation);
        }
        let mount = &target.mounted.mount;
        let permissions = CallerPermissions::new(&self.policies, &identity.caller, &ctx.request.data);
        let call = target.call(*ctx, &identity.caller, &permissions, operation);
        let exists = match &target.handler {
            TargetHandler::Engine(kind, engine) => {
                engine.exists(&call, &mut engine_storage(&self.context, txn, mount, kind, &identity.caller))?
            }
            TargetHandler::System(api) => api.exists(&call, txn)?,
        };
        Ok(if exists == Some(false) { Operation::Create } else { operation })
    }

    /// Checks the policies of the caller, and adds the result to the audit trail.
    ///
    /// # Errors
    /// If they don't allow the request.
    pub fn authorize(
        &self,
        identified: &IdentifiedRequest<'_>,
        operation: Operation,
        trail: &mut AuditTrail<'_>,
    ) -> Result<Authorization, RequestError> {
        trail.set_operation(operation);
        let authorization = self.check_policies(identified, operation);
        match &authorization {
            Ok(Authorization::Granted(permit)) => trail.set_permitted(permit),
            Ok(Authorization::NeedsApproval(_)) | Err(_) => trail.set_denied(),
        }
        authorization
    }

    pub(super) fn check_policies(&self, identified: &IdentifiedRequest<'_>, operation: Operation) -> Result<Authorization, RequestError> {
        let IdentifiedRequest { ctx, routed, identity } = identified;
        let access = routed.access();
        // The mount of an approved request may have been replaced by one whose endpoint needs no token.
        if access == Access::Unauthenticated && ctx.approvals.approval().is_none() {
            return Ok(Authorization::Granted(Permit { operation, granting: Vec::new(), approval: None }));
        }
        let request = ctx.request;
        if self.context.store.dr_role().is_secondary() {
            self.dr_tokens.authorize_as_client(request, ctx.now)?;
            return Ok(Authorization::Granted(Permit { operation, granting: Vec::new(), approval: None }));
        }
        let acl = self.policies.acl_for_caller(&identity.caller)?;
        let declared = routed.route().map_or(Fields::Any, |route| route.fields);
        let mut factors = Vec::new();
        let mut check = |acl: &Acl, path: &str| {
            let (decision, required) = acl.decide_with_factors(operation, path, &request.data, declared, request.wrap_ttl);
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
            Some(approval) => Some(Box::new(self.check_approval(identified, operation, approval, factors)?)),
            None if factors.is_empty() => None,
            None => return Ok(Authorization::NeedsApproval(factors)),
        };
        Ok(Authorization::Granted(Permit { operation, granting, approval }))
    }
}
