//! The promotions of a replication set, in one shared row each. They show where the histories of two clusters diverged if the records from
//! then have expired.
//!
//! Both clusters have the same records up to the first promotion that only one of them knows. Not here: the state of a copy when it was
//! promoted (`record`), diverged writes (`divergence`).

use serde::{Deserialize, Serialize};

use super::role::RoleRecord;
use crate::base::keys;
use coffer_barrier::{BarrierError, Txn};
use coffer_state_machine::WalLog;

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
    pub(crate) fn store(&self, txn: &mut Txn) {
        txn.put_json(keys::promotion(&format!("{:016x}", self.generation)), self);
    }

    pub(crate) fn is(&self, other: &Self) -> bool {
        (self.generation, &self.cluster_id) == (other.generation, &other.cluster_id)
    }
}

/// The first promotion that only one of both clusters knows: their histories diverged there.
pub fn divergence_point(ours: &[PromotionRecord], theirs: &[PromotionRecord]) -> Option<PromotionRecord> {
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
pub fn all_of_history(txn: &mut Txn) -> Result<Vec<PromotionRecord>, BarrierError> {
    let mut promotions = all(txn)?;
    let discarded =
        RoleRecord::read(txn, WalLog::Performance)?.promotions.into_iter().filter(|one| !promotions.iter().any(|other| one.is(other)));
    let discarded: Vec<PromotionRecord> = discarded.collect();
    promotions.extend(discarded);
    Ok(promotions)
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
