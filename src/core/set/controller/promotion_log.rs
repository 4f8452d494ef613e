//! Stores this primary's promotion in the shared rows, and keeps all promotions through a restore.

use std::collections::BTreeMap;

use super::Controller;
use crate::base::cluster_identity::ClusterIdentity;
use crate::base::{WriteError, keys};
use crate::set::record::{PromotionRecord, RoleRecord, all_of_history, promotions};
use coffer_barrier::{BarrierError, Txn};
use coffer_state_machine::{PrimaryState, ReplicationRole};
use coffer_types::WalIndex;

impl Controller {
    /// Keeps the promotions of a primary's history through a restore, which resets the shared rows to an earlier state. Without them,
    /// secondaries would mistake writes that the restore discarded for writes that this primary never had.
    pub async fn retain_promotions(&self) -> Result<(), WriteError> {
        let is_retained = |txn: &mut Txn| -> Result<bool, BarrierError> {
            let shared = promotions::all(txn)?;
            let own = RoleRecord::read(txn, self.log)?.promotions;
            Ok(shared.len() == own.len() && shared.iter().all(|one| own.iter().any(|other| one == other)))
        };
        if self.site.is_dr() {
            return Ok(());
        }
        let is_primary = |txn: &Txn| matches!(txn.reader().role_in(self.log), ReplicationRole::Primary { state: PrimaryState::Active, .. });
        if self.ctx.begin().is_ok_and(|mut txn| !is_primary(&txn) || is_retained(&mut txn).unwrap_or(false)) {
            return Ok(());
        }
        let retained = self.ctx.write(|txn| {
            if !is_primary(txn) {
                return Ok(());
            }
            let shared = promotions::all(txn)?;
            // A generation has one row. This cluster's own entries come last, and prevail over those of a restored rival.
            let by_generation = BTreeMap::from_iter(all_of_history(txn)?.into_iter().map(|promotion| (promotion.generation, promotion)));
            let history = Vec::from_iter(by_generation.into_values());
            for promotion in history.iter().filter(|one| !shared.iter().any(|other| one.is(other))) {
                promotion.store(txn);
            }
            let record = RoleRecord { promotions: history, ..RoleRecord::read(txn, self.log)? };
            txn.put(keys::replication_role(self.log), record.row());
            Ok(())
        });
        retained.await
    }

    /// Writes this primary's promotion to the shared rows. `exactly` is the position at which the promotion was committed. Without it, the
    /// position at which it was decided is written, unless there is a row already.
    pub async fn publish_promotion(&self, exactly: Option<WalIndex>) -> Result<(), WriteError> {
        if self.site.is_dr() {
            return Ok(());
        }
        let written = self.ctx.write(|txn| {
            let ReplicationRole::Primary { generation, state: PrimaryState::Active, .. } = txn.reader().role_in(self.log) else {
                return Ok(());
            };
            let key = keys::promotion(&format!("{:016x}", generation.0));
            let mut record = RoleRecord::read(txn, self.log)?;
            let Some(promotion) = record.promotion.as_mut().filter(|promotion| promotion.generation == generation.0) else {
                return Ok(());
            };
            if let Some(wal) = exactly {
                promotion.wal = wal.0;
                let stored = txn.reader().get(&keys::replication_role(self.log)).map_err(BarrierError::from)?;
                promotion.revision = stored.map(|stored| stored.revision.0);
            } else if txn.exists(&key)? {
                return Ok(());
            }
            let cluster_id = ClusterIdentity::read(txn)?.map(|identity| identity.id).unwrap_or_default();
            let promoted = PromotionRecord { generation: generation.0, cluster_id, wal: promotion.wal };
            if exactly.is_some() {
                txn.put(keys::replication_role(self.log), record.row());
            }
            // The services restart with the new role and may have written the row. A second record would count as a client's write.
            if txn.get_json::<PromotionRecord>(&key)?.as_ref() != Some(&promoted) {
                txn.put_json(key, &promoted);
            }
            Ok(())
        });
        written.await
    }
}
