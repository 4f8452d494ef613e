//! Finds out which rows this cluster has changed since another history diverged from its own: from its kept records, or from the revision
//! at which it was promoted.

use std::collections::HashSet;

use super::take_over::HandOverRequest;
use crate::base::cluster_identity::ClusterIdentity;
use crate::set::record::{Promotion, PromotionRecord, RoleRecord, promotions};
use coffer_barrier::{BarrierError, Txn};
use coffer_state_machine::{CodecError, Op, WalLog, decode_dr_record, decode_record, decode_shipped_dr_record};
use coffer_storage::{StateStore, StorageError};
use coffer_types::limits::FRAME_BYTES_MAX;
use coffer_types::{RowKey, WalIndex};

/// Maximum size of the records that one call reads of one log, in bytes.
const RECORD_BYTES_MAX: usize = 16 * 1024 * 1024;

enum ChangesSince {
    /// All rows that were written since.
    Rows(HashSet<RowKey>),
    /// The revision at which this cluster was promoted.
    Revision(u64),
    Unknown,
}

/// The changes since each point that a request names.
pub(super) struct ChangeTracker(Vec<ChangesSince>);

impl ChangeTracker {
    pub fn new(txn: &mut Txn, store: &dyn StateStore, request: &HandOverRequest) -> Result<Self, BarrierError> {
        let mut points = Vec::new();
        if let Some(parted) = &request.parted {
            let is_common =
                has_position(store, WalLog::Performance, parted, &request.parted_history)? || promotions::all(txn)?.contains(parted);
            let rows = if is_common { written_since(store, WalLog::Performance, WalIndex(parted.wal))? } else { None };
            let revision = promoted_at(txn, parted)?;
            points.push(rows.map(ChangesSince::Rows).or(revision.map(ChangesSince::Revision)).unwrap_or(ChangesSince::Unknown));
        }
        if let Some(parted) = &request.dr_parted {
            let rows = if RoleRecord::read(txn, WalLog::Dr)?.promotions.contains(parted) {
                // Stored by 0.1.0: a log without the record of the promotion. That record has no writes, so it is skipped.
                written_since(store, WalLog::Dr, WalIndex(parted.wal).next())?
            } else if has_position(store, WalLog::Dr, parted, &request.dr_parted_history)? {
                written_since(store, WalLog::Dr, WalIndex(parted.wal))?
            } else {
                None
            };
            points.push(rows.map_or(ChangesSince::Unknown, ChangesSince::Rows));
        }
        Ok(Self(points))
    }

    /// Reports whether the row was written or deleted since; `None` if that is unknown. `revision` is that of the row, if it exists.
    pub fn has_changed(&self, key: &RowKey, revision: Option<u64>) -> Option<bool> {
        let since = self.0.iter().map(|changes| match changes {
            ChangesSince::Rows(rows) => Some(rows.contains(key)),
            ChangesSince::Revision(since) => revision.map(|revision| revision > *since),
            ChangesSince::Unknown => None,
        });
        since.reduce(|one, other| if [one, other].contains(&Some(true)) { Some(true) } else { one.and(other) })?
    }
}

/// Reports whether `log` has the hexadecimal hash `history` at the record of `point`.
fn has_position(store: &dyn StateStore, log: WalLog, point: &PromotionRecord, history: &str) -> Result<bool, StorageError> {
    Ok(store.position_at(log, WalIndex(point.wal))?.is_some_and(|position| hex::encode(position.history.0) == history))
}

/// All rows in the records after `after`. `None` if these have expired, or are larger than [`RECORD_BYTES_MAX`].
fn written_since(store: &dyn StateStore, log: WalLog, mut after: WalIndex) -> Result<Option<HashSet<RowKey>>, BarrierError> {
    let mut rows = HashSet::new();
    let mut bytes = 0;
    loop {
        let Some(records) = store.records(log, after, FRAME_BYTES_MAX)? else { return Ok(None) };
        if records.is_empty() {
            return Ok(Some(rows));
        }
        bytes += records.iter().map(bytes::Bytes::len).sum::<usize>();
        if bytes > RECORD_BYTES_MAX {
            return Ok(None);
        }
        for record in &records {
            rows.extend(writes_in(log, record).map_err(|_| StorageError::Corrupt("a kept record"))?.iter().map(|op| op.key().clone()));
            after = after.next();
        }
    }
}

fn writes_in(log: WalLog, record: &bytes::Bytes) -> Result<Vec<Op>, CodecError> {
    if log == WalLog::Performance {
        return Ok(decode_record(record)?.ops);
    }
    let shipped = decode_shipped_dr_record(record)?;
    let mut ops = decode_dr_record(&shipped.record)?.ops;
    for record in &shipped.performance {
        ops.extend(decode_record(record)?.ops);
    }
    Ok(ops)
}

/// The revision at which this primary was promoted, if the histories diverged there.
fn promoted_at(txn: &mut Txn, parted: &PromotionRecord) -> Result<Option<u64>, BarrierError> {
    let is_ours = ClusterIdentity::read(txn)?.is_some_and(|identity| identity.id == parted.cluster_id);
    let promotion = RoleRecord::read(txn, WalLog::Performance)?.promotion;
    let promotion = promotion.filter(|promotion| is_ours && promotion.generation == parted.generation);
    Ok(promotion.and_then(|promotion| promotion.revision).filter(|revision| *revision != Promotion::NO_REVISION))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::keys;
    use crate::testing::TestNode;
    use coffer_state_machine::{Batch, Command, DrCommand, PrimaryState, ReplicationRole};
    use coffer_types::{Generation, SetId};

    #[test]
    fn changes_since_a_promotion_are_found_without_its_record() {
        let node = TestNode::new();
        let promotion = PromotionRecord { generation: 2, cluster_id: "a".to_owned(), wal: node.store.positions().dr.wal.0 };
        let role = ReplicationRole::Primary { set: SetId::new("set"), generation: Generation(2), state: PrimaryState::Active };
        node.raft.apply(&Command::Dr(DrCommand::SetRole { role, performance: None, batch: Batch::default() }));
        let put = Op::Put { key: RowKey::local("written"), value: "value".into() };
        node.raft.apply(&Command::Write(Batch { ops: vec![put], ..Batch::default() }));
        assert_eq!(node.store.records(WalLog::Dr, WalIndex(promotion.wal), FRAME_BYTES_MAX).unwrap(), None);

        let mut txn = node.context.begin().unwrap();
        txn.put(keys::replication_role(WalLog::Dr), RoleRecord { promotions: vec![promotion.clone()], ..RoleRecord::default() }.row());
        let request = HandOverRequest { dr_parted: Some(promotion), ..HandOverRequest::default() };
        let tracker = ChangeTracker::new(&mut txn, node.store.as_ref(), &request).unwrap();
        assert_eq!(["written", "other"].map(|path| tracker.has_changed(&RowKey::local(path), None)), [Some(true), Some(false)]);
    }
}
