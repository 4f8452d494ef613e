//! Authentication: the token of a request, and the identity behind it.

use std::sync::Arc;

use super::Preparer;
use super::audit_trail::AuditTrail;
use super::context::{RequestContext, RequestOrigin};
use super::path_rules::is_operational;
use super::route::{RoutedRequest, TargetHandler};
use crate::access::token::{TokenEntry, TokenError, ValidToken, id};
use crate::base::RequestError;
use crate::set::{SecondaryFilter, TAKE_OVER, check_hand_over};
use coffer_barrier::Txn;
use coffer_sdk::{Access, Caller, EngineError, Request, WriteScope};
use coffer_types::{Scope, Timestamp};

const WRONG_CLOCK: &str = "the token looks expired, but the clock of a site has jumped or differs from the others: use another site";

/// Authenticated identity of a request.
#[derive(Clone, Debug, Default)]
pub struct RequestIdentity {
    /// The token, if the endpoint needs one. Unauthenticated endpoints consume no use.
    pub token: Option<ValidToken>,
    /// The token of a request to an unauthenticated endpoint, for the audit log.
    pub optional_token: Option<ValidToken>,
    /// The caller, as engines and audit records see it.
    pub caller: Arc<Caller>,
}

/// A routed request with its caller.
pub struct IdentifiedRequest<'r> {
    pub ctx: RequestContext<'r>,
    pub routed: RoutedRequest<'r>,
    pub identity: RequestIdentity,
}

impl Preparer {
    /// Begins an attempt: reads the caller's token in `txn`, and adds route and caller to the audit trail.
    ///
    /// # Errors
    /// If the caller is unknown, or is a secondary that may not call the endpoint.
    pub fn identify<'r>(
        &self,
        ctx: RequestContext<'r>,
        routed: RoutedRequest<'r>,
        txn: &mut Txn,
        trail: &mut AuditTrail<'_>,
    ) -> Result<IdentifiedRequest<'r>, RequestError> {
        trail.set_mount(&routed);
        self.record_route(ctx.request, &routed);
        if let RequestOrigin::Secondary { id, .. } = ctx.origin {
            self.check_forwarded(id, ctx.request, &routed)?;
        }
        let identity = Self::record_caller_tokens(|| self.authenticate(txn, ctx, &routed))?;
        trail.set_identity(&identity);
        // A secondary that is behind accepts revoked tokens.
        if matches!(ctx.origin, RequestOrigin::Secondary { .. }) {
            Self::record_caller_tokens(|| self.tokens.check_caller(txn, &identity.caller, ctx.now))
                .map_err(|error| self.rejection(error, true))?;
        }
        Ok(IdentifiedRequest { ctx, routed, identity })
    }

    /// Rejects requests of the secondary `id` that don't need the primary.
    fn check_forwarded(&self, id: &str, request: &Request, routed: &RoutedRequest<'_>) -> Result<(), RequestError> {
        if !self.context.store.role().is_primary() {
            return Err(RequestError::NoActive);
        }
        if let Some(filter) = self.replication.filters.filter_of(id).map_err(EngineError::Unavailable)? {
            check_filter(&filter, request, routed)?;
        }
        let is_shared = routed.scope() == Scope::Shared
            && routed.route().is_none_or(|route| route.needs_primary() || route.writes == WriteScope::Dynamic);
        if is_shared { Ok(()) } else { Err(RequestError::Denied) }
    }

    /// Reports whether the active node counts no more for `token`: it has no limited uses, and its client was counted this month.
    fn is_counted(&self, token: &TokenEntry, now: Timestamp) -> bool {
        let term = self.context.raft.status().borrow().term;
        !token.is_limited && token.num_uses == 0 && self.tokens.activity().is_counted(token, now, term)
    }

    /// Returns the identity of the caller.
    ///
    /// # Errors
    /// If the endpoint needs a token, and the request has no valid one.
    fn authenticate(&self, txn: &mut Txn, ctx: RequestContext<'_>, routed: &RoutedRequest<'_>) -> Result<RequestIdentity, RequestError> {
        if let RequestOrigin::Secondary { caller, .. } = ctx.origin {
            return Ok(RequestIdentity { caller: Arc::new(self.identities.resolve_caller(caller.clone())?), ..RequestIdentity::default() });
        }
        let is_open = routed.access() == Access::Unauthenticated;
        // Tokens are copied rows of the primary there, and complete only after the first comparison: see `authorize`.
        if self.context.store.dr_role().is_secondary() {
            return Ok(RequestIdentity::default());
        }
        let Some(token) = &ctx.request.token else {
            return if is_open { Ok(RequestIdentity::default()) } else { Err(RequestError::Denied) };
        };
        // An unauthenticated endpoint of the core may return more to clients with a token. Engines ignore the token there.
        let is_core_endpoint = routed.mounted.as_ref().is_some_and(|mounted| mounted.engine().is_none());
        if is_open && !is_core_endpoint {
            return Ok(RequestIdentity::default());
        }
        let identified = match ctx.origin {
            RequestOrigin::ClientOfStandby => self.tokens.authenticate(txn, token, &ctx.request.connection, ctx.now),
            _ => self.tokens.identify(txn, token, &ctx.request.connection, ctx.now),
        };
        match identified {
            Ok(identified) if matches!(ctx.origin, RequestOrigin::ClientOfStandby) && !self.is_counted(&identified.entry, ctx.now) => {
                Err(RequestError::NoActive)
            }
            Ok(identified) => match self.identities.resolve_caller(identified.caller()) {
                Ok(caller) if is_open => Ok(RequestIdentity { token: None, optional_token: Some(identified), caller: Arc::new(caller) }),
                Ok(caller) => Ok(RequestIdentity { token: Some(identified), optional_token: None, caller: Arc::new(caller) }),
                Err(EngineError::Denied) if is_open => Ok(RequestIdentity::default()),
                Err(EngineError::Denied) => Err(RequestError::Denied),
                Err(error) => Err(error.into()),
            },
            Err(TokenError::Stale(_)) if is_open && is_operational(ctx.request.path.as_str()) => Ok(RequestIdentity::default()),
            Err(TokenError::Unknown | TokenError::WrongAddress) if is_open => Ok(RequestIdentity::default()),
            Err(error) => Err(self.rejection(error, id::home_mount(token.expose()).is_some())),
        }
    }

    /// `is_portable`: whether another site can judge the token.
    fn rejection(&self, error: TokenError, is_portable: bool) -> RequestError {
        match error {
            TokenError::Unknown if is_portable && self.context.may_have_wrong_clock() => {
                EngineError::Unavailable(WRONG_CLOCK.to_owned()).into()
            }
            TokenError::Unknown => RequestError::BadToken,
            TokenError::WrongAddress => RequestError::Denied,
            TokenError::Sealed(_) => RequestError::Sealed,
            TokenError::Stale(_) | TokenError::Barrier(_) => EngineError::from(error).into(),
        }
    }
}

/// A filtered site names its callers itself, so the primary limits its requests to the data that it receives.
fn check_filter(filter: &SecondaryFilter, request: &Request, routed: &RoutedRequest<'_>) -> Result<(), RequestError> {
    let Some(target) = routed.known_target() else { return Ok(()) };
    if target.route.spans_mounts {
        return Err(EngineError::invalid("this site has a paths filter: undo and purge shared data at a site without one").into());
    }
    let mount = &target.mounted.mount;
    let is_selected = match target.handler {
        TargetHandler::Engine(..) => filter.filter.selects_mount(&mount.path),
        TargetHandler::System(_) => filter.filter.selects_namespace(&mount.namespace.path),
    };
    if !is_selected {
        return Err(EngineError::Invalid(format!("the paths filter of this site excludes {}", mount.path)).into());
    }
    if target.route.pattern == TAKE_OVER {
        check_hand_over(filter, &request.data)?;
    }
    Ok(())
}
