//! A site that is behind must not call a portable token, a lease or a secret ID unknown, nor report a removal that has found nothing:
//! another site may just have created the object.

use tokio::time::sleep;

use super::freshness::Freshness;
use crate::access::token::{TokenError, id};
use crate::base::{NodeState, Placement, RequestError, SiteSet as _, WaitCause, WaitTimer, keys, portable};
use crate::pipeline::prepare::{AuthorizedRequest, RequestContext, RequestOrigin, RouteTarget};
use coffer_barrier::Txn;
use coffer_sdk::{CatchUp, EngineError, Request, Revocation, Route};
use coffer_storage::ReadView;
use coffer_types::limits::FAILOVER_POLL_INTERVAL;
use coffer_types::{RowKey, Scope, Secret};

fn has_portable_token(request: &Request) -> bool {
    request.token.as_ref().is_some_and(|token| id::home_mount(token.expose()).is_some())
}

fn names_portable_id(request: &Request) -> bool {
    let fields = ["token", "accessor", "lease_id"].into_iter().filter_map(|name| request.data.get(name)?.as_str());
    fields.chain([request.path.as_str()]).any(portable::is_portable)
}

/// The point in a request at which a site catches up.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum CatchUpTime {
    Before,
    /// While the request runs. It revokes one token or lease that this site has, so the primary checks that row.
    During,
}

impl Freshness {
    /// Returns `None` unless this site must be current for the request.
    pub fn catch_up_time(&self, ctx: RequestContext<'_>, target: &RouteTarget<'_>) -> Option<CatchUpTime> {
        if target.route.catch_up != CatchUp::First {
            return None;
        }
        // A site that is cut off still revokes its local leases by prefix. It fails at the first portable one.
        if target.route.revocation == Some(Revocation::Prefix) && self.sites.uses_portable_rows() && !self.sites.is_cut_off() {
            return Some(CatchUpTime::Before);
        }
        let is_known = || self.has_revocation_target(ctx, target) == Some(true);
        names_portable_id(ctx.request).then(|| if is_known() { CatchUpTime::During } else { CatchUpTime::Before })
    }

    /// Returns `None` unless the request names a single token or lease to revoke.
    fn has_revocation_target(&self, ctx: RequestContext<'_>, target: &RouteTarget<'_>) -> Option<bool> {
        let mut txn = self.context.begin().ok()?;
        let namespace = &target.mounted.mount.namespace;
        let field = |name| target.handler_request(ctx.request).data.text(name).ok().flatten();
        match target.route.revocation? {
            Revocation::Token => match field("accessor") {
                Some(accessor) => Some(self.tokens.by_accessor(&mut txn, &namespace.id, &accessor, ctx.now).ok()?.is_some()),
                None => Some(self.tokens.find(&mut txn, &Secret::new(field("token")?), ctx.now).is_ok()),
            },
            Revocation::Lease => {
                let in_path = Some(target.captures.get("url_lease_id").to_owned()).filter(|id| !id.is_empty());
                let id = in_path.or_else(|| field("lease_id"))?;
                txn.exists(&keys::lease(&[namespace.path.as_str(), &id].concat())).ok()
            }
            Revocation::Prefix => None,
        }
    }

    /// Reports whether `error` may only mean that this site is behind.
    pub fn may_be_behind(&self, ctx: RequestContext<'_>, route: Option<&Route>, error: &RequestError) -> bool {
        let request = ctx.request;
        let is_about_portable_id = match (error, route.map(|route| route.catch_up)) {
            (RequestError::BadToken, _) => has_portable_token(request),
            (RequestError::Engine(_), Some(CatchUp::AfterError)) => has_portable_token(request) || names_portable_id(request),
            (RequestError::Engine(EngineError::Invalid(_) | EngineError::Forbidden(_)), Some(CatchUp::AfterRejection)) => {
                names_portable_id(request)
            }
            (RequestError::Engine(_), Some(CatchUp::First)) => names_portable_id(request),
            _ => false,
        };
        is_about_portable_id && matches!(ctx.origin, RequestOrigin::Client) && self.context.store.role().set().is_some()
    }

    /// Reports whether `error` has rejected a portable token that no current site accepts.
    pub fn is_final_rejection(&self, token: &Secret<String>, error: &RequestError) -> bool {
        let Some(home_mount) = id::home_mount(token.expose()) else { return false };
        // These errors follow a catch-up: see `may_be_behind`.
        let is_rejection = matches!(error, RequestError::BadToken | RequestError::Engine(EngineError::Denied | EngineError::Forbidden(_)));
        let is_member = self.context.store.role().set().is_some() && !self.sites.has_left();
        is_rejection
            && is_member
            && self.sites.receives_tokens_of(home_mount, &id::namespace(token.expose()))
            && self.is_unknown_token(token)
    }

    fn is_unknown_token(&self, token: &Secret<String>) -> bool {
        let Ok(mut txn) = self.context.begin() else { return false };
        matches!(self.tokens.find(&mut txn, token, self.context.now()), Err(TokenError::Unknown))
    }

    /// Catches up after a rejected login at a portable mount. Reports whether that has changed a shared row that `txn` has read.
    pub async fn was_login_behind(
        &self,
        request: &AuthorizedRequest<'_>,
        txn: &mut Txn,
        error: &RequestError,
    ) -> Result<bool, RequestError> {
        let is_rejection =
            matches!(error, RequestError::Engine(EngineError::BadLogin { .. } | EngineError::Invalid(_) | EngineError::Denied));
        let may_be_behind = is_rejection
            && txn.reader().role().is_secondary()
            && self.context.placement(txn, &request.target.mounted.mount) != Placement::Local;
        if !may_be_behind {
            return Ok(false);
        }
        if let Err(behind) = self.until_current().await {
            // A site that is cut off decides with the data that it has.
            return if self.sites.is_cut_off() { Ok(false) } else { Err(behind) };
        }
        let revision = |view: &dyn ReadView, key: &RowKey| view.get(key).ok().flatten().map(|stored| stored.revision);
        let current = self.context.store.reader();
        Ok(txn.take_shared().read.iter().any(|key| revision(&**txn.reader(), key) != revision(&*current, key)))
    }

    /// Reports whether `request` removes an object that only another site may have. A primary may have been replaced without notice.
    pub fn may_lack_removal_target(request: &AuthorizedRequest<'_>, txn: &Txn) -> bool {
        request.target.route.removes(request.operation)
            && request.target.mounted.mount.scope == Scope::Shared
            && (txn.reader().role().set().is_some() || txn.reader().dr_role().set().is_some())
    }

    /// Catches up after a removal has found nothing. Reports whether that has changed a row that `txn` has read.
    pub async fn was_removal_behind(&self, txn: &Txn) -> Result<bool, EngineError> {
        self.catch_up_with_primary().await.map_err(|reason| {
            EngineError::Unavailable(format!(
                "nothing was removed: this site lacks the object, and no primary has confirmed that it is current: {reason}. Try again, \
                 or use another site"
            ))
        })?;
        Ok(!txn.is_current_in(&*self.context.store.reader())?)
    }

    /// Waits until this site has all acknowledged writes, also across a failover.
    pub async fn until_current(&self) -> Result<(), RequestError> {
        let _wait = WaitTimer::start(WaitCause::OtherSites);
        let caught_up = async {
            while !self.sites.is_cut_off() {
                // A promotion restarts the services of this node. The request begins again afterwards.
                if self.lifecycle.node_state() != NodeState::Active {
                    return Err(RequestError::NoActive);
                }
                if self.catch_up_with_primary().await.is_ok() {
                    return Ok(());
                }
                sleep(FAILOVER_POLL_INTERVAL).await;
            }
            Err(RequestError::BehindSet)
        };
        tokio::time::timeout(self.gate.failover_time(), caught_up).await.unwrap_or(Err(RequestError::BehindSet))
    }
}
