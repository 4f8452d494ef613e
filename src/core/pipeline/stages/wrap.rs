//! Wrap stage: stores the response and returns a wrapping token instead.

use super::Stages;
use crate::access::wrapping::WrapSource;
use crate::base::{Response, WriteError, portable};
use crate::pipeline::prepare::{AuthorizedRequest, RequestOrigin};
use coffer_barrier::Txn;
use coffer_sdk::{Body, EngineError, Reply};
use coffer_types::Ttl;

/// Response wrapping that the client or the handler requests.
#[derive(Clone, Copy, Debug)]
pub struct WrapRequest {
    ttl: Ttl,
    /// Whether the wrapping token is a JWT, which names its cluster.
    is_jwt: bool,
    /// Field of the response with the accessor of the wrapped object.
    accessor_field: Option<&'static str>,
}

impl WrapRequest {
    /// Returns how the response is wrapped; `None` if neither the client nor the handler requests it. The shorter TTL applies.
    pub fn of(request: &AuthorizedRequest<'_>, reply: &Reply) -> Option<Self> {
        let AuthorizedRequest { ctx, target, identity, .. } = request;
        // Don't wrap responses to requests without a token: anyone could fill the storage with wrapping tokens. Logins are exempt.
        if identity.token.is_none() && !matches!(reply.body, Body::Login(_) | Body::Wrap { .. }) {
            return None;
        }
        // A secondary wraps responses for its own clients: it must know the wrapping token.
        let is_client = matches!(ctx.origin, RequestOrigin::Client);
        // The wrapping token of a resumed request was its wrapping.
        let may_wrap =
            is_client && ctx.approvals.resumed().is_none() && !target.route.is_never_wrapped && !matches!(reply.body, Body::Bare(_));
        let requested = ctx.request.wrap_ttl.filter(|ttl| ttl.0 > 0 && may_wrap);
        let (ttl, is_jwt) = match &reply.body {
            Body::Wrap { ttl, jwt, .. } => (requested.map_or(*ttl, |requested| requested.min(*ttl)), *jwt),
            _ => (requested?, false),
        };
        let formats = ctx.request.headers.get("x-vault-wrap-format");
        let is_jwt = is_jwt || formats.is_some_and(|formats| formats.iter().any(|format| format == "jwt"));
        Some(Self { ttl, is_jwt, accessor_field: target.accessor_field() })
    }
}

impl Stages {
    /// Replaces `response` by a wrapping token, if `wrapping` requests that and the response has contents.
    pub(super) fn wrap(
        &self,
        request: &AuthorizedRequest<'_>,
        wrapping: Option<WrapRequest>,
        response: &mut Response,
        txn: &mut Txn,
    ) -> Result<(), EngineError> {
        let has_raw_body = response.status < Some(300) && response.raw.as_ref().is_some_and(|raw| !raw.bytes.is_empty());
        // The raw responses of built-in engines are public, such as certificates.
        let may_be_raw_secret = has_raw_body && request.target.mounted.plugin.is_some();
        let has_contents = may_be_raw_secret || response.data.is_some() || response.auth.is_some() || !response.warnings.is_empty();
        if !has_contents || response.wrap_info.is_some() {
            return Ok(());
        }
        let Some(WrapRequest { ttl, is_jwt, accessor_field }) = wrapping else { return Ok(()) };
        let home_mount = self.wrapping_home(request, response, txn);
        let source = WrapSource { namespace: &request.target.mounted.mount.namespace, path: request.ctx.request.path.as_str(), home_mount };
        let now = request.ctx.now;
        let request_id = response.request_id.clone();
        let mount_type = response.mount_type.clone();
        let wrap = self.wrapping.wrap(txn, std::mem::take(response), accessor_field, source, ttl, is_jwt, now)?;
        *response = Response { wrap_info: Some(wrap), request_id, mount_type, ..Response::default() };
        Ok(())
    }

    /// Returns the home mount of the token that wraps `response`. A response goes only to sites that have its source.
    fn wrapping_home(&self, request: &AuthorizedRequest<'_>, response: &Response, txn: &Txn) -> Option<String> {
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

    /// Wraps a response after the commit of its request, in a transaction of its own.
    pub(super) async fn wrap_committed(
        &self,
        request: &AuthorizedRequest<'_>,
        wrapping: Option<WrapRequest>,
        response: &mut Response,
    ) -> Result<(), WriteError> {
        if wrapping.is_none() {
            return Ok(());
        }
        let wrap = |txn: &mut Txn, allows_portable| {
            txn.set_allows_portable(allows_portable);
            let mut wrapped = response.clone();
            self.wrap(request, wrapping, &mut wrapped, txn)?;
            Ok(wrapped)
        };
        let has_portable_token = request.identity.token.as_ref().is_some_and(|token| portable::is_portable(&token.key));
        *response = match self.context.write(|txn| wrap(txn, true)).await {
            Err(_) if has_portable_token => self.context.write(|txn| wrap(txn, false)).await?,
            wrapped => wrapped?,
        };
        Ok(())
    }
}
