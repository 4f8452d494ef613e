//! Requests that a client repeats after an unknown outcome. Only the server knows which are safe: `GET database/creds/app` writes.

use super::Pipeline;
use crate::base::{RequestError, Response};
use crate::pipeline::prepare::AuthorizedRequest;
use coffer_barrier::Txn;
use coffer_sdk::{EngineError, Request, WriteScope};
use coffer_types::site_headers::REPEATED;

pub(super) fn is_repeated(request: &Request) -> bool {
    request.headers.contains_key(REPEATED)
}

pub(super) fn not_repeatable() -> RequestError {
    let text = "the outcome of the request is not known: its site has failed, and a write is not repeated".to_owned();
    RequestError::UpstreamUnreachable { text, may_have_happened: true }
}

/// Reports whether a second run of the request has the same effect as the first.
pub(super) fn is_idempotent(request: &AuthorizedRequest<'_>) -> bool {
    !has_own_writes(request) && (request.target.is_login() || request.target.route.is_idempotent)
}

/// Reports whether the request writes whatever its handler does.
fn has_own_writes(request: &AuthorizedRequest<'_>) -> bool {
    request.ctx.request.wrap_ttl.is_some() || request.has_limited_token()
}

impl Pipeline {
    /// Runs a repeated request, unless it would write.
    pub(super) async fn repeat_read(&self, request: &AuthorizedRequest<'_>, txn: &mut Txn) -> Result<Response, RequestError> {
        let read: Result<_, EngineError> = match request.target.route.writes {
            _ if has_own_writes(request) => Ok(None),
            WriteScope::Nothing => self.stages.run_read(request, txn).await,
            // The first run may have caused the error.
            WriteScope::Dynamic if request.target.mounted.engine().is_some() => Ok(self.stages.run_read(request, txn).await.ok().flatten()),
            _ => Ok(None),
        };
        read?.ok_or_else(not_repeatable)
    }
}
