//! Revocation of one lease, and irrevocable leases.

use std::time::Instant;

use super::lookup::{LeaseRecord, find};
use super::{LeaseManager, metrics};
use crate::access::{Lease, StoredLease};
use crate::base::{Hold, keys, portable};
use coffer_barrier::{BarrierError, Txn};
use coffer_sdk::EngineError;

pub(crate) const MOUNT_REMOVED: &str = "the mount of this lease was removed before the lease was revoked. Delete the credential in the \
                                        external system, then remove the lease with sys/leases/revoke-force";

/// Reports whether the lease `id` exists, is portable, and is not that of a token.
pub(super) fn is_portable_secret(txn: &mut Txn, id: &str) -> Result<bool, BarrierError> {
    Ok(portable::is_portable(id) && matches!(txn.peek_json(&keys::lease(id))?, Some(StoredLease::Secret(_))))
}

impl LeaseManager {
    /// Revokes the lease `id`, if it exists. Revoking the lease of a token revokes the token.
    ///
    /// # Errors
    /// If the engine fails to revoke it.
    pub(crate) async fn revoke(&self, txn: &mut Txn, id: &str) -> Result<(), EngineError> {
        if is_portable_secret(txn, id)? {
            let Some(removal) = Box::pin(self.revoke_portable(id, None)).await? else { return Ok(()) };
            return self.settle(removal, self.ctx.now()).await;
        }
        match find(txn, id)? {
            None => Ok(()),
            Some(LeaseRecord::Token(key, _)) => Ok(self.tokens.revoke(txn, &key, self.ctx.now())?),
            Some(LeaseRecord::Secret(lease)) => {
                self.check_revocable(txn, &lease)?;
                let began = Instant::now();
                self.mounts.revoke(&lease, txn).await?;
                Self::remove(txn, &lease);
                metrics::revoked(began);
                Ok(())
            }
        }
    }

    pub(super) fn check_revocable(&self, txn: &mut Txn, lease: &Lease) -> Result<(), EngineError> {
        if txn.exists(&keys::external_task(&lease.id))? {
            return Err(EngineError::Unavailable("the secret of this lease is still being created, try again later".to_owned()));
        }
        Hold::check(txn, "revoking the lease")?;
        if self.mounts.is_closed(&lease.mount_id) {
            return Err(EngineError::invalid(MOUNT_REMOVED));
        }
        Ok(())
    }

    /// Deletes all rows of `lease`.
    pub(super) fn remove(txn: &mut Txn, lease: &Lease) {
        txn.delete(keys::lease(&lease.id));
        txn.delete(keys::expiration(lease.due_ms, &lease.due_name()));
        txn.delete(keys::token_lease(&lease.token_key, &lease.id));
        txn.delete(keys::irrevocable_lease(&lease.id));
        txn.mark_critical();
    }

    pub(super) fn begin(&self) -> Result<Txn, EngineError> {
        self.ctx.begin().map_err(|sealed| EngineError::Unavailable(sealed.to_string()))
    }

    /// Marks a lease as irrevocable: it stays listed, and revoking it isn't retried automatically.
    pub(super) fn mark_irrevocable(txn: &mut Txn, mut lease: Lease, error: &str) {
        txn.delete(keys::expiration(lease.due_ms, &lease.due_name()));
        lease.is_irrevocable = true;
        lease.revoke_error = error.chars().take(crate::access::stored_lease::ERROR_CHARS_MAX).collect();
        txn.put_json(keys::irrevocable_lease(&lease.id), &true);
        txn.put_json(keys::lease(&lease.id), &StoredLease::Secret(Box::new(lease)));
    }

    /// Marks `lease` as irrevocable if its mount is gone. Returns whether it is.
    pub(super) fn abandon_if_orphaned(&self, txn: &mut Txn, lease: &Lease) -> bool {
        let is_orphaned = self.mounts.is_closed(&lease.mount_id);
        if is_orphaned && !lease.is_irrevocable {
            tracing::error!(path = lease.path, "a lease is irrevocable, because its mount was removed");
            Self::mark_irrevocable(txn, lease.clone(), MOUNT_REMOVED);
        }
        is_orphaned
    }

    /// Returns irrevocable leases whose complete ids are `wanted`, at most `limit`.
    pub(crate) fn irrevocable(txn: &mut Txn, wanted: impl Fn(&str) -> bool, limit: usize) -> Result<Vec<Lease>, BarrierError> {
        let mut leases = Vec::new();
        for index in portable::SCOPES.map(keys::irrevocable_leases) {
            let stored = txn.stored_paths(&index, None, usize::MAX)?;
            for path in stored.iter().filter(|path| wanted(&path[index.path.len()..])).take(limit - leases.len()) {
                if let Some(LeaseRecord::Secret(lease)) = find(txn, &path[index.path.len()..])? {
                    leases.push(*lease);
                }
            }
        }
        Ok(leases)
    }
}
