//! Lease renewal.

use std::time::Instant;

use serde_json::{Map, Value};

use super::{LeaseManager, metrics};
use crate::access::ttl;
use crate::access::{Lease, Renewed, StoredLease};
use crate::base::keys;
use coffer_barrier::Txn;
use coffer_sdk::EngineError;
use coffer_types::{Timestamp, Ttl};

impl LeaseManager {
    /// Renews a lease. Returns the renewed lease, warnings, and a plugin's data for the client.
    ///
    /// # Errors
    /// If it can't be renewed, with a text for the client.
    pub(crate) async fn renew(
        &self,
        txn: &mut Txn,
        mut lease: Lease,
        increment: Ttl,
        now: Timestamp,
    ) -> Result<(Lease, Vec<String>, Option<Map<String, Value>>), EngineError> {
        let now = self.ctx.renewal_time(&lease.id, lease.renewed_ms, now)?;
        if lease.is_irrevocable {
            return Err(EngineError::invalid("lease is expired and has failed previous revocation attempts"));
        }
        if lease.expires_ms <= now.0 || lease.is_revoking || self.mounts.is_retired(lease.origin()) {
            return Err(EngineError::invalid("lease expired"));
        }
        if !lease.renewable {
            return Err(EngineError::invalid("lease is not renewable"));
        }
        let limits = self.mounts.limits(&lease.mount_id, &lease.path).ok_or_else(|| EngineError::invalid("lease not found"))?;
        let data = self.mounts.renewal_terms(&lease, increment, txn).await?.and_then(|Renewed { spec, data }| {
            (lease.terms.default_secs, lease.terms.max_secs) = (spec.ttl.0, spec.max_ttl.0);
            (lease.renewable, lease.internal) = (spec.renewable, spec.internal);
            data
        });
        let given = ttl::grant(limits, &lease.terms, increment, Timestamp(lease.issued_ms), now)
            .map_err(|past| EngineError::invalid(past.to_string()))?;
        self.claim(txn, &mut lease)?;
        let began = Instant::now();
        self.mounts.renew(&lease, given.expires, txn).await?;
        txn.delete(keys::expiration(lease.due_ms, &lease.due_name()));
        lease.expires_ms = given.expires.0;
        lease.due_ms = given.expires.0;
        lease.renewed_ms = Some(now.0);
        txn.put_json(keys::expiration(lease.due_ms, &lease.due_name()), &true);
        txn.put_json(keys::lease(&lease.id), &StoredLease::Secret(Box::new(lease.clone())));
        metrics::renewed(began);
        Ok((lease, given.warnings, data))
    }
}
