//! Authentication: the token of a request, and the identity behind it.

use std::sync::Arc;

use crate::access::token::{TokenError, ValidToken};
use crate::base::RequestError;
use coffer_barrier::Txn;
use coffer_sdk::{Access, Caller, EngineError};

use super::audit_trail::AuditTrail;
use super::durability::is_operational;
use super::permit::AuthorizedRequest;
use super::route::RoutedRequest;
use super::{Pipeline, RequestContext, RequestOrigin};

/// Authenticated identity of a request.
#[derive(Clone, Debug, Default)]
pub(super) struct RequestIdentity {
    /// The token, if the endpoint needs one. Unauthenticated endpoints consume no use.
    pub(super) token: Option<ValidToken>,
    /// The token of a request to an unauthenticated endpoint, for the audit log.
    pub(super) optional_token: Option<ValidToken>,
    /// The caller, as engines and audit records see it.
    pub(super) caller: Arc<Caller>,
}

impl Pipeline {
    /// Returns the identity of the caller.
    ///
    /// # Errors
    /// If the endpoint needs a token, and the request has no valid one.
    pub(super) fn identify(
        &self,
        txn: &mut Txn,
        ctx: RequestContext<'_>,
        routed: &RoutedRequest<'_>,
    ) -> Result<RequestIdentity, RequestError> {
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
            Err(TokenError::Barrier(error)) => Err(EngineError::Barrier(error).into()),
            Err(TokenError::Sealed(_)) => Err(RequestError::Sealed),
            Err(TokenError::Stale(_)) if is_open && is_operational(ctx.request.path.as_str()) => Ok(RequestIdentity::default()),
            Err(TokenError::Stale(reason)) => Err(EngineError::Unavailable(reason).into()),
            Err(_) if is_open => Ok(RequestIdentity::default()),
            Err(TokenError::Unknown) => Err(RequestError::BadToken),
            Err(TokenError::WrongAddress) => Err(RequestError::Denied),
        }
    }

    /// Consumes a use of the request's token, in the request's own transaction. A resumed request spends its wrapping token instead.
    pub(super) fn consume_use(&self, request: &mut AuthorizedRequest<'_>, txn: &mut Txn) -> Result<(), EngineError> {
        let now = request.ctx.now;
        if let Some(resumed) = request.ctx.approvals.resumed() {
            return resumed.spend(txn, now);
        }
        match &mut request.identity.token {
            Some(token) => Ok(self.tokens.consume_use(txn, token, now)?),
            None => Ok(()),
        }
    }

    /// Consumes a use of the request's token in a transaction of its own. Returns the token afterwards; `None` if its uses are unlimited.
    pub(super) async fn commit_token_use(&self, request: &AuthorizedRequest<'_>) -> Result<Option<ValidToken>, RequestError> {
        let ctx = request.ctx;
        let is_limited = request.identity.token.as_ref().is_some_and(|token| token.entry.is_limited);
        if let Some(resumed) = ctx.approvals.resumed() {
            resumed.commit_spend(&self.context, ctx.now).await?;
            return Ok(None);
        }
        if !is_limited {
            return Ok(None);
        }
        let Some(token) = ctx.request.token.as_ref() else { return Ok(None) };
        let consumed = self.context.write(|txn| {
            let mut token = self.tokens.identify(txn, token, &ctx.request.connection, ctx.now)?;
            self.tokens.consume_use(txn, &mut token, ctx.now)?;
            Ok(Some(token))
        });
        Ok(consumed.await?)
    }

    /// Consumes a use of the token of a rejected request, in a transaction of its own: the transaction of the request was dropped.
    ///
    /// # Errors
    /// If the use could not be stored, or another request has taken the last one. The client doesn't learn the reason of the rejection
    /// then.
    pub(super) async fn consume_token_use(&self, ctx: RequestContext<'_>, trail: &AuditTrail<'_>) -> Result<(), RequestError> {
        if !trail.has_limited_token() {
            return Ok(());
        }
        let Some(token) = ctx.request.token.as_ref() else { return Ok(()) };
        let is_consumed = self
            .context
            .write(|txn| match self.tokens.identify(txn, token, &ctx.request.connection, ctx.now) {
                Ok(mut identified) => Ok(self.tokens.consume_use(txn, &mut identified, ctx.now).map(|()| true)?),
                Err(TokenError::Unknown) => Ok(false),
                Err(error) => Err(error.into()),
            })
            .await?;
        if is_consumed { Ok(()) } else { Err(RequestError::BadToken) }
    }
}
