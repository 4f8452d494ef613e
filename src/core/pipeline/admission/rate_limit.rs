//! Rate limits, which apply before a request is parsed further.
//!
//! A request that a rate limit rejects is not in the audit log, unless an operator enables that: a flood must not fill the disk.
//! Not here: the rules and the counting (`access::quota`).

use std::net::IpAddr;

use super::Admission;
use crate::access::quota::clients::RateLimitResult;
use crate::access::quota::metrics;
use crate::base::RequestError;
use crate::pipeline::prepare::{AuditTrail, RequestContext};
use coffer_sdk::Request;

/// Result of the rate limits for a request.
#[derive(Debug, Default)]
pub struct RateLimitDecision {
    /// State of the rate limit, for response headers, if an operator has enabled them.
    pub state: Option<RateLimitResult>,
    /// Reason of the rejection.
    pub rejection: Option<RequestError>,
}

impl Admission {
    /// Counts a request from `remote` to `path` for its rate limit. `request` is the parsed request; `None` if it is malformed.
    pub async fn admit(&self, path: &str, remote: Option<IpAddr>, request: Option<&Request>) -> RateLimitDecision {
        let (state, name, is_audited) = {
            let rules = self.quotas.rules();
            if rules.rate_limits.is_empty() {
                return RateLimitDecision::default();
            }
            // A request counts in the namespace that it runs in.
            let moved = request.and_then(|request| self.preparer.path_in_own_namespace(request));
            let path = moved.as_ref().map_or(path, |moved| moved.as_str());
            if rules.config.exempts(path) {
                return RateLimitDecision::default();
            }
            let role = match request {
                // Boxed: the future would make every request larger.
                Some(request) if rules.rate_limits.tell_roles(path) => Box::pin(self.role_of(request)).await,
                _ => None,
            };
            let Some(limit) = rules.rate_limits.find(&self.preparer.namespace_of(path), path, role.as_deref()) else {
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
            if let Ok(mut trail) = AuditTrail::open(&self.auditor, ctx) {
                // Boxed: the future would make every request larger.
                rejection = Box::pin(trail.record_rejection(rejection)).await;
            }
        }
        RateLimitDecision { state, rejection: Some(rejection) }
    }

    /// Reports whether a rate limit applies, which holds for all nodes together.
    pub fn has_rate_limit(&self, path: &str) -> bool {
        let rules = self.quotas.rules();
        !rules.rate_limits.is_empty()
            && !rules.config.exempts(path)
            && rules.rate_limits.find(&self.preparer.namespace_of(path), path, None).is_some()
    }

    /// Returns the role of a login; none if it cannot be read, which rejects no request here.
    async fn role_of(&self, request: &Request) -> Option<String> {
        let routed = self.preparer.route(request).ok()?;
        if routed.plugin().is_some() {
            return self.preparer.plugin_role(request, routed.known_target()?).await;
        }
        routed.known_target()?.login_role(&request.data, &mut self.context.begin().ok()?).ok()?
    }

    fn entity_of(&self, request: &Request) -> Option<String> {
        let token = self.tokens.find(&mut self.context.begin().ok()?, request.token.as_ref()?, self.context.now());
        token.ok().map(|token| token.entry.entity_id.clone()).filter(|entity| !entity.is_empty())
    }
}
