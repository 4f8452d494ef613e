//! The promotions of a replication set, in one shared row each. They show where the histories of two clusters diverged if the records from
//! then have expired.
//!
//! Both clusters have the same records up to the first promotion that only one of them knows. Not here: the state of a copy when it was
//! promoted (`record`), diverged writes (`divergence`).

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::base::cluster_identity::ClusterIdentity;
use crate::base::{WriteError, keys};
use crate::replication::Replication;
use crate::replication::record::RoleRecord;
use coffer_barrier::{BarrierError, Txn};
use coffer_sdk::EngineError;
use coffer_state_machine::{PrimaryState, ReplicationRole, WalLog};
use coffer_types::WalIndex;

/// A promotion. The cluster's history is its own after it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PromotionRecord {
    /// The generation that began.
    pub generation: u64,
    /// The promoted cluster. Two may be promoted at the same time.
    pub cluster_id: String,
    /// The last record from its former primary.
    pub wal: u64,
}

impl PromotionRecord {
    /// Writes the shared row.
    pub(in crate::replication) fn store(&self, txn: &mut Txn) {
        txn.put_json(keys::promotion(&format!("{:016x}", self.generation)), self);
    }

    fn is(&self, other: &Self) -> bool {
        (self.generation, &self.cluster_id) == (other.generation, &other.cluster_id)
    }
}

/// The first promotion that only one of both clusters knows: their histories diverged there.
pub(in crate::replication) fn divergence_point(ours: &[PromotionRecord], theirs: &[PromotionRecord]) -> Option<PromotionRecord> {
    let missing = |some: &[PromotionRecord], others: &[PromotionRecord]| -> Vec<PromotionRecord> {
        some.iter().filter(|one| !others.iter().any(|other| one.is(other))).cloned().collect()
    };
    // If both have one at the same record, the primary's is used: that cluster knows which rows have changed since.
    missing(theirs, ours).into_iter().chain(missing(ours, theirs)).min_by_key(|one| one.wal)
}

/// All promotions in the shared rows.
///
/// # Errors
/// If one cannot be read.
pub(crate) fn all(txn: &mut Txn) -> Result<Vec<PromotionRecord>, BarrierError> {
    let under = keys::promotions();
    let names = txn.children(&under, None, usize::MAX)?;
    let mut promotions = Vec::with_capacity(names.len());
    for name in names {
        promotions.extend(txn.get_json::<PromotionRecord>(&keys::promotion(&name))?);
    }
    Ok(promotions)
}

/// All promotions in this cluster's history, including those that a restore has removed from the shared rows.
fn all_of_history(txn: &mut Txn) -> Result<Vec<PromotionRecord>, BarrierError> {
    let mut promotions = all(txn)?;
    let discarded =
        RoleRecord::read(txn, WalLog::Performance)?.promotions.into_iter().filter(|one| !promotions.iter().any(|other| one.is(other)));
    let discarded: Vec<PromotionRecord> = discarded.collect();
    promotions.extend(discarded);
    Ok(promotions)
}

impl Replication {
    /// The promotions that this cluster knows.
    pub(in crate::replication) fn promotions(&self) -> Result<Vec<PromotionRecord>, EngineError> {
        let mut txn = self.ctx.begin().map_err(|sealed| EngineError::Unavailable(sealed.to_string()))?;
        Ok(all(&mut txn)?)
    }

    /// Keeps the promotions of a primary's history through a restore, which resets the shared rows to an earlier state. Without them,
    /// secondaries would mistake writes that the restore discarded for writes that this primary never had.
    pub(in crate::replication) async fn retain_promotions(&self) -> Result<(), WriteError> {
        let is_retained = |txn: &mut Txn| -> Result<bool, BarrierError> {
            let (shared, own) = (all(txn)?, RoleRecord::read(txn, self.log)?.promotions);
            Ok(shared.len() == own.len() && shared.iter().all(|one| own.iter().any(|other| one == other)))
        };
        if self.is_dr() {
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
            let (shared, history) = (all(txn)?, all_of_history(txn)?);
            for promotion in history.iter().filter(|one| !shared.iter().any(|other| one.is(other))) {
                promotion.store(txn);
            }
            let record = RoleRecord { promotions: history, ..RoleRecord::read(txn, self.log)? };
            txn.put(keys::replication_role(self.log), record.row());
            Ok(())
        });
        retained.await
    }

    /// Encodes the promotions for secondaries, which need them before a comparison.
    pub fn encode_promotions(&self) -> Bytes {
        let promotions = match self.log {
            WalLog::Performance => self.ctx.begin().ok().and_then(|mut txn| all_of_history(&mut txn).ok()),
            WalLog::Dr => self.role_record().ok().map(|record| record.promotions),
        };
        // An unreadable list makes the secondary retry. An empty one would claim that nothing diverged.
        Bytes::from(serde_json::to_vec(&promotions).expect("texts and numbers are JSON"))
    }

    /// Sets aside the writes that the primary lacks, before this copy is made equal to the primary's. `encoded` are the promotions that
    /// the primary knows, and `history_start` is the oldest position that it retains, or zero.
    ///
    /// # Errors
    /// If that fails. Then nothing may be changed yet.
    pub async fn preserve_diverged_writes(&self, encoded: &[u8], history_start: WalIndex) -> Result<(), EngineError> {
        self.ctx.write(|txn| self.retain_keys(txn)).await?;
        if encoded.is_empty() {
            tracing::warn!("the primary's version does not report its promotions, writes that it lacks are discarded");
            return Ok(());
        }
        let theirs: Option<Vec<PromotionRecord>> =
            serde_json::from_slice(encoded).map_err(|error| EngineError::Invalid(error.to_string()))?;
        let theirs = theirs.ok_or_else(|| EngineError::Unavailable("the primary cannot read its promotions".to_owned()))?;
        // Without a record that both retain, a search finds nothing, and is not worth a connection.
        let can_search = self.ctx.store.positions().of(self.log).wal >= history_start;
        let primary = self.role_record()?.primary.filter(|_| can_search);
        let abandoned = self.abandoned_for(primary.as_ref(), &theirs).await?;
        if self.is_dr() {
            self.save_own_writes(abandoned, theirs).await?;
            return self.follow_keys().await;
        }
        match abandoned {
            Some(history) => self.divergence.preserve(&history, self.snapshots.save_safety_snapshot()).await,
            None => Ok(()),
        }
    }

    /// Writes this primary's promotion to the shared rows. `exactly` is the position at which the promotion was committed. Without it, the
    /// position at which it was decided is written, unless there is a row already.
    pub(in crate::replication) async fn publish_promotion(&self, exactly: Option<WalIndex>) -> Result<(), WriteError> {
        if self.is_dr() {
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

#[cfg(test)]
mod tests {
    use super::*;

    fn promoted(generation: u64, cluster: &str, wal: u64) -> PromotionRecord {
        PromotionRecord { generation, cluster_id: cluster.to_owned(), wal }
    }

    #[track_caller]
    fn check(ours: &[PromotionRecord], theirs: &[PromotionRecord], expected: Option<PromotionRecord>) {
        assert_eq!(divergence_point(ours, theirs), expected);
    }

    #[test]
    fn histories_part_at_the_first_promotion_that_one_side_does_not_know() {
        let (b, c, d) = (promoted(2, "b", 100), promoted(3, "c", 200), promoted(3, "d", 150));
        check(&[], &[], None);
        check(&[], std::slice::from_ref(&b), Some(b.clone()));
        check(&[], &[b.clone(), c.clone()], Some(b.clone()));
        check(std::slice::from_ref(&b), &[b.clone(), c.clone()], Some(c.clone()));
        check(&[b.clone(), c.clone()], &[b.clone(), c.clone()], None);
        // Both were promoted independently.
        check(&[b.clone(), c], &[b.clone(), d.clone()], Some(d.clone()));
        check(&[b.clone(), d.clone()], std::slice::from_ref(&b), Some(d));
        // At the same record, the primary's promotion is used.
        check(&[promoted(2, "a", 100)], std::slice::from_ref(&b), Some(b.clone()));
    }
}
