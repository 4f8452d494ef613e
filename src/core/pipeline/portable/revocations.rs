//! Revocations that this site can't complete: a paths filter withholds the rows, or the site is cut off. An absent row proves nothing then.

use crate::access::token::id;
use crate::base::{SiteSet as _, portable};
use crate::pipeline::Pipeline;
use coffer_sdk::{EngineError, Request};
use coffer_types::{NamespaceId, Scope};

const REVOCATIONS: [&str; 3] = ["auth/token/revoke", "sys/leases/revoke", "sys/revoke"];
const BULK_REVOCATIONS: [&str; 4] = ["sys/leases/revoke-prefix/", "sys/leases/revoke-force/", "sys/revoke-prefix/", "sys/revoke-force/"];

const FILTERED: &str = "a paths filter keeps this mount from this site, so nothing was revoked: send the request to the primary";
const PARTLY_FILTERED: &str = "This site has a paths filter, and has revoked only the leases of the mounts that it has. Repeat the request \
                               at the primary.";
const CUT_OFF: &str = "This site has no primary, and has revoked only its local leases. Other sites may have issued portable ones since. \
                       Repeat the request at the primary.";

impl Pipeline {
    /// Returns a warning if `request` revokes by prefix, and may miss portable leases.
    ///
    /// # Errors
    /// If its target is of a mount that this site doesn't receive.
    pub(in crate::pipeline) fn check_revocation(&self, request: &Request) -> Result<Option<&'static str>, EngineError> {
        if !request.path.as_str().contains("/revoke") || !self.is_at(request, &REVOCATIONS) {
            return Ok(None);
        }
        let namespaces = self.context.namespaces()?;
        let namespace = namespaces.of_path(request.path.as_str());
        let path = namespace.relative(request.path.as_str());
        if let Some(prefix) = BULK_REVOCATIONS.iter().find_map(|endpoint| path.strip_prefix(endpoint)) {
            return self.check_prefix(&namespace.id, &format!("{}/", prefix.trim_end_matches('/')));
        }

        let field = |name| request.data.get(name)?.as_str();
        let of_ids = [field("accessor"), field("lease_id"), Some(path)].into_iter().flatten().filter_map(portable::home_mount);
        let mut home_mounts = of_ids.chain(field("token").and_then(id::home_mount));
        if home_mounts.all(|home_mount| self.receives_tokens_of(home_mount, &namespace.id)) {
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
}
