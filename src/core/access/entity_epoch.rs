//! Revocation of all that an entity holds, in every cluster of a set.
//!
//! A token or a lease stores the epoch of its entity, and a revocation raises that epoch in a shared row. So a cluster rejects all that it
//! had issued before it received the row, whatever its clock and its lag are.

use crate::base::identity_keys;
use coffer_barrier::{BarrierError, Txn};
use coffer_types::Timestamp;

/// Returns the current epoch; zero without an entity, or before its first revocation.
pub(crate) fn current(txn: &mut Txn, entity_id: &str) -> Result<u64, BarrierError> {
    if entity_id.is_empty() {
        return Ok(0);
    }
    Ok(txn.get_json(&identity_keys::epoch(entity_id))?.unwrap_or(0))
}

/// Raises the epoch to at least the time, so that it also exceeds one that a failover or a restore has lost.
pub(crate) fn raise(txn: &mut Txn, entity_id: &str, now: Timestamp) -> Result<(), BarrierError> {
    let epoch = (current(txn, entity_id)? + 1).max(now.0);
    txn.put_json(identity_keys::epoch(entity_id), &epoch);
    txn.mark_critical();
    Ok(())
}
