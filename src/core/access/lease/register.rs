//! Lease registration, in the transaction of the request that issues the secret.

use super::LeaseManager;
use crate::access::token::ValidToken;
use crate::access::ttl;
use crate::access::ttl::{TtlLimits, TtlTerms};
use crate::access::{Lease, StoredLease};
use crate::base::{Placement, keys, portable};
use coffer_barrier::Txn;
use coffer_crypto::entropy::random_base62;
use coffer_sdk::{EngineError, LeaseSpec, Mount};
use coffer_types::{Timestamp, Ttl};

/// Lease to register.
#[derive(Clone, Copy, Debug)]
pub struct NewLease<'a> {
    /// Complete path of the request.
    pub path: &'a str,
    /// Mount that issues the secret.
    pub mount: &'a Mount,
    /// Settings from the engine.
    pub spec: &'a LeaseSpec,
    /// Token that the lease belongs to: revoking the token revokes the lease.
    pub token: &'a ValidToken,
    /// Whether the lease is portable.
    pub placement: Placement,
}

/// Registered lease. It exists once its transaction is committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegisteredLease {
    /// Complete lease id.
    pub id: String,
    /// TTL from now on.
    pub ttl: Ttl,
    /// Whether the lease can be renewed.
    pub renewable: bool,
    /// Warnings for the client.
    pub warnings: Vec<String>,
}

const RANDOM_CHARS: usize = 24;

impl LeaseManager {
    /// Registers a lease.
    ///
    /// # Errors
    /// If this was the last use of the token, because the lease would be revoked at once.
    pub fn register(&self, txn: &mut Txn, new: NewLease<'_>, now: Timestamp) -> Result<RegisteredLease, EngineError> {
        let token = &new.token.entry;
        if token.is_revoked {
            return Err(EngineError::invalid(
                "Secret cannot be returned; token had one use left, so leased credentials were immediately revoked.",
            ));
        }
        let mut terms = TtlTerms { default_secs: new.spec.ttl.0, max_secs: new.spec.max_ttl.0, ..TtlTerms::default() };
        let mut given = ttl::grant(TtlLimits::from(new.mount), &terms, new.spec.ttl, now, now)
            .map_err(|past| EngineError::invalid(past.to_string()))?;
        // A secret of a batch token must not outlive the token, because no revocation of the token would revoke it (CVE-2020-25816).
        if let Some(end) = token.expires_ms.filter(|_| token.is_batch) {
            let remaining = Ttl(end.saturating_sub(now.0) / 1000);
            given.expires = given.expires.min(Timestamp(end));
            given.ttl = given.ttl.min(remaining);
            // Zero would be no limit.
            terms.explicit_max_secs = remaining.0.max(1);
        }
        let home_mount = new.placement.home_mount(new.mount.id.as_str());
        let random = portable::new_id(&random_base62(self.ctx.entropy.as_ref(), RANDOM_CHARS), home_mount, &new.mount.namespace.id);
        let id = format!("{}/{random}", new.path.trim_end_matches('/'));
        let mut lease = Lease {
            id: id.clone(),
            path: new.path.to_owned(),
            mount_id: new.mount.id.to_string(),
            mount_accessor: new.mount.accessor.clone(),
            token_key: new.token.key.clone(),
            entity: (!token.entity_id.is_empty()).then(|| (token.entity_id.clone(), token.entity_epoch)),
            issued_ms: now.0,
            expires_ms: given.expires.0,
            due_ms: given.expires.0,
            terms,
            renewable: new.spec.renewable,
            internal: new.spec.internal.clone(),
            ..Lease::default()
        };
        self.claim(txn, &mut lease)?;
        given.warnings.extend(new.placement.warning("lease"));
        let renewable = lease.renewable;
        Self::write_new(txn, lease);
        Ok(RegisteredLease { id, ttl: given.ttl, renewable, warnings: given.warnings })
    }

    /// Writes all rows of a new lease.
    pub(crate) fn write_new(txn: &mut Txn, lease: Lease) {
        txn.put_json(keys::token_lease(&lease.token_key, &lease.id), &true);
        if lease.is_irrevocable {
            txn.put_json(keys::irrevocable_lease(&lease.id), &true);
        } else {
            txn.put_json(keys::expiration(lease.due_ms, &lease.due_name()), &true);
        }
        txn.put_json(keys::lease(&lease.id), &StoredLease::Secret(Box::new(lease)));
    }
}
