//! Lease count quotas, which apply before leases are written. Not here: the rules and the counting (`access::quota`).

use super::Stages;
use crate::access::quota::leases::{LeaseReservation, count_for_role};
use crate::access::quota::metrics;
use crate::base::{Response, keys, portable};
use crate::pipeline::prepare::AuthorizedRequest;
use coffer_barrier::Txn;
use coffer_sdk::EngineError;

impl Stages {
    /// Reserves quota for the leases that `txn` creates, until they are committed. Requests of root tokens are never rejected.
    ///
    /// # Errors
    /// If the quota is exhausted.
    pub(super) async fn reserve_leases(
        &self,
        request: &AuthorizedRequest<'_>,
        response: &Response,
        txn: &mut Txn,
    ) -> Result<Option<LeaseReservation<'_>>, EngineError> {
        let rules = self.quotas.rules();
        if rules.lease_counts.is_empty() {
            return Ok(None);
        }
        let mut leases = portable::SCOPES.map(|scope| txn.created_rows(&keys::leases(scope, ""))).concat();
        let has_batch_token = response.auth.as_ref().is_some_and(|auth| auth.fields.get("token_type").is_some_and(|kind| kind == "batch"));
        if leases.is_empty() && !has_batch_token {
            return Ok(None);
        }
        let AuthorizedRequest { ctx, target, identity, .. } = request;
        let path = ctx.request.path.as_str();
        let role = if rules.lease_counts.tell_roles(path) { target.login_role(&ctx.request.data, txn)? } else { None };
        let quota = rules.lease_counts.find(&target.mounted.mount.namespace.path, path, role.as_deref().or(request.plugin_role.as_deref()));
        if let Some(role) = quota.map(|quota| &quota.rule.place.role).filter(|role| !role.is_empty()) {
            let role = format!("{}{role}", target.mounted.mount.path);
            for lease in leases.clone() {
                leases.extend(count_for_role(txn, &lease.path, &role, |_| true)?);
            }
        }
        if identity.token.as_ref().is_some_and(|token| token.entry.is_root()) {
            return Ok(None);
        }
        let Some(quota) = quota else { return Ok(None) };
        if let Some(reservation) = self.quotas.leases.reserve(quota, leases).await? {
            return Ok(Some(reservation));
        }
        metrics::too_many_leases(&quota.name);
        Err(EngineError::TooMany(format!("request path {path:?}: lease count quota exceeded")))
    }
}
