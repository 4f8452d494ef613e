//! Requests that a client repeats after an unknown outcome. Only the server knows which are safe: `GET database/creds/app` writes.

use super::Pipeline;
use super::permit::AuthorizedRequest;
use super::route::RouteTarget;
use crate::base::{RequestError, Response};
use coffer_barrier::Txn;
use coffer_sdk::{Access, EngineError, MountClass, Request, WriteScope};
use coffer_types::site_headers::REPEATED;

const RENEWALS: [&str; 3] = ["auth/token/renew", "sys/leases/renew", "sys/renew"];

pub(super) fn is_repeated(request: &Request) -> bool {
    request.headers.contains_key(REPEATED)
}

pub(super) fn is_login(target: &RouteTarget<'_>) -> bool {
    target.mounted.class == MountClass::Auth && target.route.access == Access::Unauthenticated
}

pub(super) fn not_repeatable() -> RequestError {
    let text = "the outcome of the request is not known: its site has failed, and a write is not repeated".to_owned();
    RequestError::UpstreamUnreachable { text, may_have_happened: true }
}

/// Reports whether a second run of the request has the same effect as the first.
pub(super) fn is_idempotent(request: &AuthorizedRequest<'_>) -> bool {
    let path = request.target.mounted.mount.namespace.relative(request.ctx.request.path.as_str());
    !has_own_writes(request) && (is_login(&request.target) || RENEWALS.iter().any(|renewal| path.starts_with(renewal)))
}

/// Reports whether the request writes whatever its handler does.
fn has_own_writes(request: &AuthorizedRequest<'_>) -> bool {
    request.ctx.request.wrap_ttl.is_some() || request.identity.token.as_ref().is_some_and(|token| token.entry.is_limited)
}

impl Pipeline {
    /// Runs a repeated request, unless it would write.
    pub(super) async fn repeat_read(&self, request: &AuthorizedRequest<'_>, txn: &mut Txn) -> Result<Response, RequestError> {
        let read: Result<_, EngineError> = match request.target.route.writes {
            _ if has_own_writes(request) => Ok(None),
            WriteScope::Nothing => self.run_read(request, txn).await,
            // The first run may have caused the error.
            WriteScope::Dynamic if request.target.mounted.engine().is_some() => Ok(self.run_read(request, txn).await.ok().flatten()),
            _ => Ok(None),
        };
        read?.ok_or_else(not_repeatable)
    }
}
