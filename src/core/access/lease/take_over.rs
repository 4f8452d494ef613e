//! Leases that a replaced cluster hands over.

use super::LeaseManager;
use crate::access::stored_lease::{Lease, StoredLease};
use crate::base::keys;
use coffer_barrier::{BarrierError, Txn};
use coffer_types::Timestamp;

impl LeaseManager {
    /// Takes over what a replaced cluster did with the lease `id`: it issued or renewed `theirs`, or it revoked the lease.
    ///
    /// # Errors
    /// If storage cannot be read.
    pub(crate) fn take_over(txn: &mut Txn, id: &str, theirs: Option<Lease>, now: Timestamp) -> Result<(), BarrierError> {
        let Some(theirs) = theirs else { return Self::expire_now(txn, id, now) };
        match txn.get_json(&keys::lease(id))? {
            Some(StoredLease::Secret(ours)) if ours.expires_ms < theirs.expires_ms && !ours.is_revoking => Self::remove(txn, &ours),
            Some(_) => return Ok(()),
            None => {}
        }
        // If this cluster lacks the lease's token, the lease ends when it expires.
        if txn.exists(&keys::token(&theirs.token_key))? {
            txn.put_json(keys::token_lease(&theirs.token_key, id), &true);
        }
        let lease = Lease { is_irrevocable: false, ..theirs };
        txn.put_json(keys::expiration(lease.due_ms, &lease.due_name()), &true);
        txn.put_json(keys::lease(id), &StoredLease::Secret(Box::new(lease)));
        Ok(())
    }
}
