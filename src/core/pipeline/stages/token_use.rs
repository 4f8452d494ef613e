//! Counts the uses of a limited token: in the request's transaction, or in one of their own if that is not committed.

use super::Stages;
use crate::access::token::{TokenError, ValidToken};
use crate::base::{CommitError, RequestError, WriteError};
use crate::pipeline::prepare::{AuditTrail, AuthorizedRequest, RequestContext};
use coffer_barrier::Txn;
use coffer_sdk::EngineError;

impl Stages {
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
    pub async fn commit_token_use(&self, request: &AuthorizedRequest<'_>) -> Result<Option<ValidToken>, RequestError> {
        let ctx = request.ctx;
        if let Some(resumed) = ctx.approvals.resumed() {
            resumed.commit_spend(&self.context, ctx.now).await?;
            return Ok(None);
        }
        if !request.has_limited_token() {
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
    pub async fn consume_token_use(&self, ctx: RequestContext<'_>, trail: &AuditTrail<'_>) -> Result<(), RequestError> {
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

/// Reports whether a rejected request must still consume a use of its token. False if that use may be committed, was committed before the
/// request was forwarded, or will be committed by the next leader, which receives the request again.
pub fn consumes_token_use(error: &RequestError) -> bool {
    let is_counted = matches!(
        error,
        RequestError::External(_)
            | RequestError::Unconfirmed(_)
            | RequestError::Write(WriteError::Commit(CommitError::Unknown))
            | RequestError::Upstream { .. }
            | RequestError::UpstreamUnreachable { .. }
    );
    !is_counted && !error.is_leadership_lost()
}
