//! Token revocation: marks tokens in the caller's transaction. The sweep deletes their rows, leases and children later (`access::lease`).

use super::TokenStore;
use super::entry::{TokenEntry, read_entry, write_entry};
use crate::base::keys;
use coffer_barrier::{BarrierError, Txn};
use coffer_types::{KeyPrefix, Timestamp};

/// Maximum number of tokens that one transaction marks: five rows each, well below the maximum batch. The sweep continues with the rest of
/// a larger tree.
const MARKED_MAX: usize = 400;

impl TokenStore {
    /// Returns the time at which a revocation looks its token up. By a clock that is ahead, a valid token would look expired.
    pub fn revocation_time(&self, now: Timestamp) -> Timestamp {
        if self.ctx.is_clock_in_doubt() { Timestamp(0) } else { now }
    }

    /// Revokes the token `key` with its descendants. Does nothing if it doesn't exist.
    ///
    /// # Errors
    /// If storage cannot be read.
    pub fn revoke(&self, txn: &mut Txn, key: &str, now: Timestamp) -> Result<(), BarrierError> {
        self.revoke_tree(txn, key, now, MARKED_MAX)
    }

    /// Like [`TokenStore::revoke`], but marks at most `budget` tokens now. The sweep continues from the lowest marked ones.
    pub(crate) fn revoke_tree(&self, txn: &mut Txn, key: &str, now: Timestamp, mut budget: usize) -> Result<(), BarrierError> {
        let mut waiting = vec![key.to_owned()];
        while let Some(key) = waiting.pop() {
            let Some(mut entry) = read_entry(txn, &key)?.filter(|entry| !entry.is_revoked) else { continue };
            Self::mark(txn, &key, &mut entry, now);
            budget -= 1;
            if budget == 0 || txn.is_half_full() {
                return Ok(());
            }
            let room = budget.saturating_sub(waiting.len());
            if room > 0 && !entry.is_limited {
                waiting.extend(children(txn, &keys::token_children(&key), room)?);
            }
        }
        Ok(())
    }

    /// Revokes only the token `key`: its children become orphans. Does nothing if it doesn't exist.
    ///
    /// # Errors
    /// If storage cannot be read.
    pub fn revoke_orphan(&self, txn: &mut Txn, key: &str, now: Timestamp) -> Result<(), BarrierError> {
        let Some(mut entry) = read_entry(txn, key)?.filter(|entry| !entry.is_revoked) else { return Ok(()) };
        entry.spares_children = true;
        Self::mark(txn, key, &mut entry, now);
        for child in children(txn, &keys::token_children(key), MARKED_MAX)? {
            if txn.is_half_full() {
                break;
            }
            orphan(txn, key, &child)?;
        }
        Ok(())
    }

    /// Marks a token as revoked, removes it from the indexes that clients see, and queues it for the sweep.
    pub(crate) fn mark(txn: &mut Txn, key: &str, entry: &mut TokenEntry, now: Timestamp) {
        entry.is_revoked = true;
        write_entry(txn, key, entry);
        super::metrics::UPDATED.increment(1);
        txn.delete(keys::token_accessor(&entry.accessor));
        if let Some(expires) = entry.expires_ms {
            txn.delete(keys::lease(&entry.lease_id(key)));
            txn.delete(keys::expiration(expires, &format!("token/{key}")));
        }
        if !entry.counted_role.is_empty() {
            txn.delete(keys::lease_of_role(&entry.counted_role, key));
        }
        txn.put_json(keys::expiration(now.0, &format!("token/{key}")), &true);
        txn.mark_critical();
    }
}

/// Removes `child` from its parent's index.
pub(crate) fn orphan(txn: &mut Txn, parent: &str, child: &str) -> Result<(), BarrierError> {
    txn.delete(keys::token_child(parent, child));
    if let Some(mut entry) = read_entry(txn, child)? {
        entry.parent.clear();
        write_entry(txn, child, &entry);
        super::metrics::UPDATED.increment(1);
    }
    Ok(())
}

/// Returns the names below `index`.
pub(crate) fn children(txn: &Txn, index: &KeyPrefix, limit: usize) -> Result<Vec<String>, BarrierError> {
    txn.children(index, None, limit)
}
