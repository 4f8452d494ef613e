//! Holds the expiry of leases from another cluster's snapshot: that cluster may have renewed them, and still use their secrets.

use super::LeaseManager;
use super::lookup::{LeaseRecord, find};
use super::queue_reader::PAUSE_MAX;
use crate::access::Lease;
use crate::base::{keys, stored_time};
use crate::jobs::PagedScan;
use coffer_barrier::{BarrierError, Txn};
use coffer_sdk::EngineError;

/// The time in the expiration queue at which held leases wait: the end of the year 9999.
const HELD_MS: u64 = 253_402_300_799_000;

impl LeaseManager {
    /// Moves a due lease to the end of the queue if its expiry is held. Returns whether it did.
    pub(super) fn hold_expiry(txn: &mut Txn, lease: &Lease) -> Result<bool, BarrierError> {
        let is_held = stored_time(txn, &keys::expiry_hold())?.is_some_and(|restored| lease.issued_ms <= restored.0);
        if is_held {
            Self::reschedule(txn, Box::new(lease.clone()), HELD_MS);
        }
        Ok(is_held)
    }

    /// Runs on the active node until it is dropped.
    pub(super) async fn watch_expiry_hold(&self) {
        loop {
            tokio::time::sleep(PAUSE_MAX).await;
            if let Err(error) = self.release_held_leases().await {
                tracing::debug!(%error, "failed to queue the leases that were held, retrying");
            }
        }
    }

    async fn release_held_leases(&self) -> Result<(), EngineError> {
        if !self.ctx.store.capabilities().local_writes || self.begin()?.exists(&keys::expiry_hold())? {
            return Ok(());
        }
        let entries = keys::lease_expirations_at(HELD_MS);
        let mut scan = PagedScan::new(&self.ctx, &entries);
        while let Some(page) = scan.next_page().await? {
            let released = self.ctx.write_each(&page, |txn, entry| {
                txn.delete(entry.clone());
                if let Some(LeaseRecord::Secret(lease)) = find(txn, &entry.path[entries.path.len()..])?
                    && lease.due_ms == HELD_MS
                {
                    Self::reschedule(txn, lease, self.ctx.now().0);
                }
                Ok(())
            });
            released.await?;
        }
        Ok(())
    }
}
