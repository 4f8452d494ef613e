//! The row with this cluster's vote and log in the failover group.

use crate::base::keys;
use coffer_barrier::Txn;
use coffer_failover::StoredGroup;
use coffer_sdk::EngineError;

/// Returns an empty group if this cluster has never voted.
pub fn read_voter(txn: &mut Txn) -> Result<StoredGroup, EngineError> {
    match txn.get_json(&keys::failover_voter())? {
        Some(stored) => Ok(stored),
        None => Ok(txn.get_json(&keys::copied_failover_voter())?.unwrap_or_default()),
    }
}

/// Stores the next revision. The first one after the upgrade moves the row, for good.
pub fn write_voter(txn: &mut Txn, stored: &StoredGroup, is_upgraded: bool) -> Result<(), EngineError> {
    if read_voter(txn)?.revision + 1 != stored.revision {
        return Err(EngineError::Unavailable("another node has voted for this cluster".to_owned()));
    }
    if !is_upgraded && !txn.exists(&keys::failover_voter())? {
        txn.put_json(keys::copied_failover_voter(), stored);
        return Ok(());
    }
    if txn.exists(&keys::copied_failover_voter())? {
        txn.delete(keys::copied_failover_voter());
    }
    txn.put_json(keys::failover_voter(), stored);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestCore;
    use coffer_state_machine::copied_key;

    #[tokio::test]
    async fn a_vote_moves_with_the_upgrade_to_a_row_that_is_not_copied() {
        let test = TestCore::new(&[]).await;
        let ctx = test.core.context();
        let save = async |revision, is_upgraded| {
            let mut stored = StoredGroup::default();
            stored.revision = revision;
            ctx.write(|txn| write_voter(txn, &stored, is_upgraded)).await.is_ok()
        };
        let exists = || [keys::copied_failover_voter(), keys::failover_voter()].map(|key| ctx.store.get(&key).unwrap().is_some());
        for (revision, is_upgraded, expected) in [(1, false, [true, false]), (2, true, [false, true]), (3, false, [false, true])] {
            assert!(save(revision, is_upgraded).await);
            assert!(!save(revision, true).await, "a revision is stored once");
            assert_eq!(exists(), expected, "{revision}");
        }
        assert_eq!(copied_key(&keys::failover_voter()), None);
    }
}
