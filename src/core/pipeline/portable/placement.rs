//! Decides which leases, wrapping tokens and cubbyholes of a request are portable.

use crate::access::token::TokenType;
use crate::base::{Placement, Response, keys, portable};
use crate::pipeline::Pipeline;
use crate::pipeline::permit::AuthorizedRequest;
use coffer_barrier::{Storage, Txn};
use coffer_sdk::{Body, Caller, EngineError, EngineKind, Mount, Reply};

impl Pipeline {
    /// Returns the storage of an engine for a request. A cubbyhole has the scope of its token.
    pub(in crate::pipeline) fn engine_storage<'t>(
        &self,
        txn: &'t mut Txn,
        mount: &'t Mount,
        kind: &EngineKind,
        caller: &Caller,
    ) -> Storage<'t> {
        let scope = match &caller.token_key {
            Some(key) if mount.id.as_str() == keys::CUBBYHOLE_ID => portable::scope_of(key),
            _ => mount.scope,
        };
        let placement = if kind.local.is_empty() { Placement::Local } else { self.context.placement(txn, mount) };
        txn.storage(&mount.id, scope, kind.local)
            .with_placement(placement)
            .for_lease(kind.has_lease_rows && placement == Placement::Portable)
    }

    /// Another site can revoke a lease only if the engine needs no local row for that, and no write that only the primary may make.
    pub(in crate::pipeline) fn lease_placement(&self, request: &AuthorizedRequest<'_>, txn: &Txn) -> Placement {
        let mounted = &request.target.mounted;
        let is_supported =
            mounted.plugin.is_none() && mounted.engine().is_some_and(|(kind, _)| kind.local.is_empty() || kind.has_lease_rows);
        if is_supported && !portable::writes_primary_rows(txn) { self.context.placement(txn, &mounted.mount) } else { Placement::Local }
    }

    /// Reports whether `reply` is a login whose shared writes are committed together with its token.
    pub(in crate::pipeline) fn is_portable_login(&self, request: &AuthorizedRequest<'_>, reply: &Reply, txn: &Txn) -> bool {
        matches!(self.login_placement(request, reply, txn), Ok(Some(Placement::Portable)))
    }

    /// `None` unless `reply` is a login.
    pub(super) fn login_placement(
        &self,
        request: &AuthorizedRequest<'_>,
        reply: &Reply,
        txn: &Txn,
    ) -> Result<Option<Placement>, EngineError> {
        let Body::Login(grant) = &reply.body else { return Ok(None) };
        let mounted = &request.target.mounted;
        let kind = TokenType::parse(&mounted.row.config.token_type).unwrap_or_default().resolve(grant.kind);
        self.tokens.login_placement(txn, &mounted.mount, kind, grant.scope).map(Some)
    }

    /// Returns the home mount of the token that wraps `response`. A response goes only to sites that have its source.
    pub(in crate::pipeline) fn wrapping_home(&self, request: &AuthorizedRequest<'_>, response: &Response, txn: &Txn) -> Option<String> {
        if let Some(auth) = &response.auth {
            return portable::home_mount(auth.fields.get("accessor")?.as_str()?).map(str::to_owned);
        }
        let home_of_caller = portable::home_mount(&request.identity.token.as_ref()?.key)?;
        let mounted = &request.target.mounted;
        let source = match mounted.engine() {
            Some(_) => mounted.mount.id.as_str(),
            None if request.target.path == "wrapping/wrap" => home_of_caller,
            // Responses of the core may describe any mount.
            None => return None,
        };
        self.context.placement(txn, &mounted.mount).home_mount(source).map(str::to_owned)
    }
}
