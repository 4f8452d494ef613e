//! Revocations of portable credentials that are incomplete: a paths filter withholds the rows, this site is cut off, or another one is.

use tokio::time::timeout;

use super::call::{AbsentSites, GetAbsentSites};
use super::sites::{CURRENT_AGE_MAX, Sites};
use crate::access::token::id;
use crate::base::{SiteSet as _, portable};
use crate::pipeline::prepare::RouteTarget;
use coffer_sdk::{EngineError, Request, Revocation};
use coffer_types::{NamespaceId, Scope, go_duration};

const FILTERED: &str = "a paths filter keeps this mount from this site, so nothing was revoked: send the request to the primary";
const PARTLY_FILTERED: &str = "This site has a paths filter, and has revoked only the leases of the mounts that it has. Repeat the request \
                               at the primary.";
const CUT_OFF: &str = "This site has no primary, and has revoked only its local leases. Other sites may have issued portable ones since. \
                       Repeat the request at the primary.";

impl Sites {
    /// Returns a warning if `request` revokes by prefix, and may miss portable leases.
    ///
    /// # Errors
    /// If its target is of a mount that this site doesn't receive: an absent row proves nothing then.
    pub fn check_revocation(&self, request: &Request, target: &RouteTarget<'_>) -> Result<Option<&'static str>, EngineError> {
        let Some(revocation) = target.route.revocation else { return Ok(None) };
        let namespace = &target.mounted.mount.namespace.id;
        if revocation == Revocation::Prefix {
            return self.check_prefix(namespace, &format!("{}/", target.captures.get("prefix").trim_end_matches('/')));
        }

        let field = |name| request.data.get(name)?.as_str();
        let of_ids = [field("accessor"), field("lease_id"), Some(target.path)].into_iter().flatten().filter_map(portable::home_mount);
        let mut home_mounts = of_ids.chain(field("token").and_then(id::home_mount));
        if home_mounts.all(|home_mount| self.receives_tokens_of(home_mount, namespace)) {
            Ok(None)
        } else {
            Err(EngineError::invalid(FILTERED))
        }
    }

    fn check_prefix(&self, namespace: &NamespaceId, prefix: &str) -> Result<Option<&'static str>, EngineError> {
        let store = &self.context.store;
        if store.role().set().is_none() || !self.uses_portable_rows() {
            return Ok(None);
        }
        let is_filtered = store.role().is_secondary() && store.positions().performance.is_filtered();
        let router = self.mounts.router()?;
        match router.find(namespace, prefix) {
            Some((mounted, _)) if mounted.mount.scope != Scope::Shared => Ok(None),
            None if is_filtered && router.first_below(namespace, prefix).is_none() => Err(EngineError::invalid(FILTERED)),
            None if is_filtered => Ok(Some(PARTLY_FILTERED)),
            _ => Ok(self.is_cut_off().then_some(CUT_OFF)),
        }
    }

    /// A token's revocation is acknowledged once it is stored. Returns a warning that names the sites that don't receive it.
    pub async fn warn_of_absent_sites(&self) -> Option<String> {
        let AbsentSites { sites } = if self.context.store.role().is_secondary() {
            timeout(CURRENT_AGE_MAX, self.primary.call(&GetAbsentSites {})).await.ok()?.ok()?.reply
        } else {
            self.absent_sites()
        };
        let limit = go_duration(self.gate.policy().config.portable.max_staleness());
        (!sites.is_empty())
            .then(|| format!("These sites are not connected, and may accept the token for up to {limit}: {}.", sites.join(", ")))
    }

    /// Must run on the primary.
    pub fn absent_sites(&self) -> AbsentSites {
        AbsentSites { sites: self.replication.site.activated_secondaries().into_iter().filter(|id| !self.is_streaming(id)).collect() }
    }
}
