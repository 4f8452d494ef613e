//! Quotas: applies rate limits before a request is parsed further, and lease count quotas before leases are written.
//!
//! A request that a rate limit rejects is not in the audit log, unless an operator enables that: a flood must not fill the disk.
//! Not here: the rules and the counting (`access::quota`).

use std::net::IpAddr;

use super::audit_trail::AuditTrail;
use super::permit::AuthorizedRequest;
use super::route::{RouteTarget, TargetHandler};
use super::{Pipeline, RequestContext};
use crate::access::quota::clients::RateLimitResult;
use crate::access::quota::leases::LeaseReservation;
use crate::access::quota::metrics;
use crate::access::token::entry::{read_entry, write_entry};
use crate::base::{RequestError, Response, keys, portable};
use coffer_barrier::{BarrierError, Txn};
use coffer_sdk::{Access, EngineError, Request};
use coffer_types::RowKey;

/// Result of the rate limits for a request.
#[derive(Debug, Default)]
pub struct RateLimitDecision {
    /// State of the rate limit, for response headers, if an operator has enabled them.
    pub state: Option<RateLimitResult>,
    /// Reason of the rejection.
    pub rejection: Option<RequestError>,
}

impl Pipeline {
    /// Counts a request from `remote` to `path` for its rate limit. `request` is the parsed request; `None` if it is malformed.
    pub async fn admit(&self, path: &str, remote: Option<IpAddr>, request: Option<&Request>) -> RateLimitDecision {
        let (state, name, is_audited) = {
            let rules = self.quotas.rules();
            if rules.rate_limits.is_empty() {
                return RateLimitDecision::default();
            }
            // A request counts in the namespace that it runs in.
            let moved = request.and_then(|request| self.path_in_own_namespace(request));
            let path = moved.as_ref().map_or(path, |moved| moved.as_str());
            if rules.config.exempts(path) {
                return RateLimitDecision::default();
            }
            let role = match request {
                // Boxed: the future would make every request larger.
                Some(request) if rules.rate_limits.tell_roles(path) => Box::pin(self.role_of(request)).await,
                _ => None,
            };
            let Some(limit) = rules.rate_limits.find(&self.namespace_of(path), path, role.as_deref()) else {
                return RateLimitDecision::default();
            };
            let entity = match request {
                Some(request) if limit.rule.group_by.by_entity() => self.entity_of(request),
                _ => None,
            };
            let allowance = self.quotas.count(limit, remote, entity.as_deref(), self.context.now());
            let state = rules.config.tells.then_some(allowance);
            if allowance.retry_secs.is_none() {
                return RateLimitDecision { state, rejection: None };
            }
            (state, limit.name.clone(), rules.config.audits)
        };
        metrics::asked_too_often(&name);
        let mut rejection = RequestError::TooMany(format!("request path {path:?}: rate limit quota exceeded"));
        if let Some(request) = request
            && is_audited
        {
            let ctx = RequestContext::of_client(request, self.context.now());
            if let Ok(mut trail) = AuditTrail::open(self, ctx) {
                // Boxed: the future would make every request larger.
                rejection = Box::pin(trail.record_rejection(rejection)).await;
            }
        }
        RateLimitDecision { state, rejection: Some(rejection) }
    }

    /// Returns the role of a login; none if it cannot be read, which rejects no request here.
    async fn role_of(&self, request: &Request) -> Option<String> {
        let routed = self.route(request).ok()?;
        if routed.plugin().is_some() {
            return self.plugin_role(request, routed.known_target()?).await;
        }
        login_role(request, routed.known_target()?, &mut self.context.begin().ok()?).ok()?
    }

    fn entity_of(&self, request: &Request) -> Option<String> {
        let token = self.tokens.find(&mut self.context.begin().ok()?, request.token.as_ref()?, self.context.now());
        token.ok().map(|token| token.entry.entity_id.clone()).filter(|entity| !entity.is_empty())
    }

    /// Reserves quota for the leases that `txn` creates, until they are committed. Requests of root tokens are never rejected.
    ///
    /// # Errors
    /// If the quota is exhausted.
    pub(super) fn reserve_leases(
        &self,
        request: &AuthorizedRequest<'_>,
        response: &Response,
        txn: &mut Txn,
    ) -> Result<Option<LeaseReservation<'_>>, EngineError> {
        let rules = self.quotas.rules();
        if rules.lease_counts.is_empty() {
            return Ok(None);
        }
        let mut leases = portable::SCOPES.map(|scope| txn.created_rows(&keys::leases(scope, ""))).concat();
        let has_batch_token = response.auth.as_ref().is_some_and(|auth| auth.fields.get("token_type").is_some_and(|kind| kind == "batch"));
        if leases.is_empty() && !has_batch_token {
            return Ok(None);
        }
        let AuthorizedRequest { ctx, target, identity, .. } = request;
        let path = ctx.request.path.as_str();
        let role = if rules.lease_counts.tell_roles(path) { login_role(ctx.request, target, txn)? } else { None };
        let quota = rules.lease_counts.find(&target.mounted.mount.namespace.path, path, role.as_deref().or(request.plugin_role.as_deref()));
        if let Some(role) = quota.map(|quota| &quota.rule.place.role).filter(|role| !role.is_empty()) {
            leases.extend(count_for_role(txn, &leases, &format!("{}{role}", target.mounted.mount.path))?);
        }
        if identity.token.as_ref().is_some_and(|token| token.entry.is_root()) {
            return Ok(None);
        }
        let Some(quota) = quota else { return Ok(None) };
        if let Some(reservation) = self.quotas.leases.reserve(quota, leases).map_err(BarrierError::from)? {
            return Ok(Some(reservation));
        }
        metrics::too_many_leases(&quota.name);
        Err(EngineError::TooMany(format!("request path {path:?}: lease count quota exceeded")))
    }
}

/// Returns the role of a login; `None` for other requests.
fn login_role(request: &Request, target: &RouteTarget<'_>, txn: &mut Txn) -> Result<Option<String>, EngineError> {
    let TargetHandler::Engine(kind, _) = &target.handler else { return Ok(None) };
    let is_login = target.route.access == Access::Unauthenticated && target.route.pattern.starts_with("login");
    if !is_login {
        return Ok(None);
    }
    let Some(role) = kind.login_role else { return Ok(None) };
    let mount = &target.mounted.mount;
    role(&request.data, &mut txn.storage(&mount.id, mount.scope, kind.local))
}

/// Counts the tokens of the new `leases` for `role` until they expire. Returns the index rows.
fn count_for_role(txn: &mut Txn, leases: &[RowKey], role: &str) -> Result<Vec<RowKey>, EngineError> {
    let mut rows = Vec::new();
    for lease in leases {
        let Some((_, key)) = lease.path.rsplit_once("/h") else { continue };
        let Some(mut entry) = read_entry(txn, key)? else { continue };
        role.clone_into(&mut entry.counted_role);
        write_entry(txn, key, &entry);
        txn.put_json(keys::lease_of_role(role, key), &true);
        rows.push(keys::lease_of_role(role, key));
    }
    Ok(rows)
}
