//! A site that is behind must not call a portable token, a lease or a secret ID unknown: another site may just have issued or renewed it.

use tokio::time::sleep;

use crate::access::token::{TokenError, id};
use crate::base::{NodeState, Placement, RequestError, SiteSet as _, keys, portable};
use crate::pipeline::permit::AuthorizedRequest;
use crate::pipeline::repetition::is_login;
use crate::pipeline::{Pipeline, RequestContext, RequestOrigin};
use coffer_barrier::{PORTABLE_ROWS, Txn};
use coffer_sdk::{EngineError, Request};
use coffer_storage::ReadView;
use coffer_types::limits::FAILOVER_POLL_INTERVAL;
use coffer_types::{KeyPrefix, NamespaceId, RowKey, Scope, Secret};

/// Endpoints that report success for an unknown token or lease, or call an external system before their commit.
const BLIND_PATHS: [&str; 5] = ["auth/token/revoke", "sys/leases/revoke", "sys/leases/renew", "sys/revoke", "sys/renew"];
/// Other endpoints whose fields name a token or a lease.
const NAMING_PATHS: [&str; 3] = ["auth/token/", "sys/capabilities", "sys/leases/lookup"];
/// Endpoints that treat an unknown token like none.
const OPEN_PATHS: [&str; 2] = ["sys/internal/ui/", "sys/wrapping/"];

fn has_portable_token(request: &Request) -> bool {
    request.token.as_ref().is_some_and(|token| id::home_mount(token.expose()).is_some())
}

fn names_portable_id(request: &Request) -> bool {
    let fields = ["token", "accessor", "lease_id"].into_iter().filter_map(|name| request.data.get(name)?.as_str());
    fields.chain([request.path.as_str()]).any(portable::is_portable)
}

impl Pipeline {
    /// Reports whether the set issues portable credentials, or still has some.
    pub(in crate::pipeline) fn uses_portable_rows(&self) -> bool {
        let has_rows = |folder| self.context.store.reader().list(&folder, None, 1).is_ok_and(|paths| !paths.is_empty());
        let folders = || [keys::leases(Scope::Shared, ""), KeyPrefix::new(Scope::Shared, PORTABLE_ROWS)];
        self.gate.policy().config.portable.is_in_use() || folders().into_iter().any(has_rows)
    }

    pub(in crate::pipeline) fn is_at(&self, request: &Request, prefixes: &[&str]) -> bool {
        let path = request.path.as_str();
        let relative = path.get(self.namespace_of(path).len()..).unwrap_or_default();
        prefixes.iter().any(|prefix| relative.starts_with(prefix))
    }

    /// Reports whether this site must be current before it runs the request.
    pub(in crate::pipeline) fn must_be_current(&self, ctx: RequestContext<'_>) -> bool {
        let path = ctx.request.path.as_str();
        if !path.contains("/revoke") && !path.contains("/renew") {
            return false;
        }
        // A site that is cut off still revokes its local leases by prefix. It fails at the first portable one.
        let is_bulk =
            (path.contains("/revoke-prefix/") || path.contains("/revoke-force/")) && self.uses_portable_rows() && !self.is_cut_off();
        (is_bulk || names_portable_id(ctx.request)) && self.is_at(ctx.request, &BLIND_PATHS)
    }

    /// Reports whether `error` may only mean that this site is behind.
    pub(in crate::pipeline) fn may_be_behind(&self, ctx: RequestContext<'_>, error: &RequestError) -> bool {
        let request = ctx.request;
        let is_about_portable_id = match error {
            RequestError::BadToken => has_portable_token(request),
            RequestError::Engine(_) if self.is_at(request, &OPEN_PATHS) => has_portable_token(request) || names_portable_id(request),
            RequestError::Engine(EngineError::Invalid(_) | EngineError::Forbidden(_)) => {
                names_portable_id(request) && self.is_at(request, &NAMING_PATHS)
            }
            _ => false,
        };
        is_about_portable_id && matches!(ctx.origin, RequestOrigin::Client) && self.context.store.role().set().is_some()
    }

    /// Reports whether `error` has rejected a portable token that no current site accepts.
    pub fn is_final_rejection(&self, token: &Secret<String>, error: &RequestError) -> bool {
        let Some(home_mount) = id::home_mount(token.expose()) else { return false };
        // These errors follow a catch-up: see `may_be_behind`.
        let is_rejection = matches!(error, RequestError::BadToken | RequestError::Engine(EngineError::Denied | EngineError::Forbidden(_)));
        let is_member = self.context.store.role().set().is_some() && !self.has_left();
        is_rejection && is_member && self.receives_tokens_of(home_mount, &id::namespace(token.expose())) && self.is_unknown_token(token)
    }

    fn is_unknown_token(&self, token: &Secret<String>) -> bool {
        let Ok(mut txn) = self.context.begin() else { return false };
        matches!(self.tokens.find(&mut txn, token, self.context.now()), Err(TokenError::Unknown))
    }

    pub(super) fn receives_tokens_of(&self, home_mount: &str, namespace: &NamespaceId) -> bool {
        let store = &self.context.store;
        if !store.role().is_secondary() || !store.positions().performance.is_filtered() {
            return true;
        }
        if home_mount == portable::NO_MOUNT {
            return self.mounts.namespaces().is_ok_and(|namespaces| namespaces.by_id(namespace).is_some());
        }
        self.mounts.router().is_ok_and(|router| router.by_id(home_mount).is_some())
    }

    /// Catches up after a rejected login at a portable mount. Reports whether that has changed a shared row that `txn` has read.
    pub(in crate::pipeline) async fn was_login_behind(
        &self,
        request: &AuthorizedRequest<'_>,
        mut txn: Txn,
        error: &RequestError,
    ) -> Result<bool, RequestError> {
        let is_rejection =
            matches!(error, RequestError::Engine(EngineError::BadLogin { .. } | EngineError::Invalid(_) | EngineError::Denied));
        let may_be_behind = is_rejection
            && is_login(&request.target)
            && txn.reader().role().is_secondary()
            && self.context.placement(&txn, &request.target.mounted.mount) != Placement::Local;
        if !may_be_behind {
            return Ok(false);
        }
        if let Err(behind) = self.until_current().await {
            // A site that is cut off decides with the data that it has.
            return if self.is_cut_off() { Ok(false) } else { Err(behind) };
        }
        let revision = |view: &dyn ReadView, key: &RowKey| view.get(key).ok().flatten().map(|stored| stored.revision);
        let current = self.context.store.reader();
        Ok(txn.take_shared().read.iter().any(|key| revision(&**txn.reader(), key) != revision(&*current, key)))
    }

    /// Waits until this site has all acknowledged writes, also across a failover.
    pub(in crate::pipeline) async fn until_current(&self) -> Result<(), RequestError> {
        let caught_up = async {
            while !self.is_cut_off() {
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
