//! Stores the role of the primary.

use super::Controller;
use super::role_change::RoleChange;
use crate::base::keys;
use crate::replication::peers::inherit;
use crate::replication::record::{Promotion, RoleRecord};
use coffer_barrier::Txn;
use coffer_replication::{RoleEvent, SyncStatus};
use coffer_sdk::EngineError;

impl Controller {
    /// Stores the role of the primary if `check` passes in the same transaction, then the position of the promotion.
    pub async fn become_primary(
        &self,
        event: &RoleEvent,
        status: &SyncStatus,
        own_addrs: &str,
        check: impl Fn(&mut Txn) -> Result<(), EngineError> + Sync,
    ) -> Result<(), EngineError> {
        let promoted = self.change_role(event, |change| {
            self.record_manual_promotion(change.txn, false)?;
            check(change.txn)?;
            self.begin_generation(change, status, own_addrs)
        });
        let promoted = promoted.await?;
        if self.site.is_dr() {
            self.publish_dr_promotion(&promoted).await;
        }
        let performance = self.performance.as_deref().unwrap_or(self);
        if let Err(error) = performance.publish_promotion(Some(promoted.positions.performance.wal)).await {
            tracing::warn!(%error, "failed to store the promotion, the next active node retries");
        }
        let generation = promoted.role.generation().0;
        tracing::warn!(generation, behind = status.records_behind, connected = status.is_connected, "this cluster was promoted");
        Ok(())
    }

    /// Completes the entry that makes this cluster the primary.
    fn begin_generation(&self, change: &mut RoleChange<'_>, status: &SyncStatus, own_addrs: &str) -> Result<(), EngineError> {
        let promotion = Promotion {
            generation: change.role.generation().0,
            at_ms: self.ctx.now().0,
            wal: change.txn.reader().positions().of(self.log).wal.0,
            is_connected: status.is_connected,
            records_behind: status.records_behind,
            behind_ms: status.behind_ms,
            is_filtered: status.is_filtered,
            is_lossless: status.is_lossless,
            revision: None,
        };
        if let Some(set) = change.role.set() {
            inherit(change.txn, self.log, set, self.ctx.now())?;
        }
        let before = std::mem::take(&mut change.record);
        change.record = RoleRecord { primary_cluster_addr: own_addrs.to_owned(), promotion: Some(promotion), ..before.without_primary() };
        if self.site.is_dr() { self.inherit_copied_role(change) } else { Ok(()) }
    }

    /// Stores whether an operator has promoted this cluster, and the failover group has not recorded it.
    pub fn record_manual_promotion(&self, txn: &mut Txn, is_manual: bool) -> Result<(), EngineError> {
        if is_manual && self.gate.has_auto_failover() {
            txn.put_json(keys::manual_promotion(), &true);
        } else if txn.exists(&keys::manual_promotion())? {
            txn.delete(keys::manual_promotion());
        }
        Ok(())
    }
}
