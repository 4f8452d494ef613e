//! Several batches as one, with the effect of applying them in order. Pure.

use std::collections::BTreeMap;

use rpds::RedBlackTreeMapSync;

use crate::base::prove_sync;
use coffer_state_machine::{Batch, Precondition, StoredRow};
use coffer_types::limits::BATCH_BYTES_MAX;
use coffer_types::{Revision, RowKey, Term};

/// Bounds the time for which one entry delays the others.
const BYTES_MAX: usize = BATCH_BYTES_MAX / 8;

/// Rows after the batches; `None` for a deleted one.
pub(super) type ProposedRows = RedBlackTreeMapSync<RowKey, Option<StoredRow>>;

/// Contains overwritten values too, because secondaries derive events from each write.
#[derive(Default)]
pub(super) struct CombinedBatch {
    /// The only term in which the entry may be appended.
    pub term: Option<Term>,
    pub rows: ProposedRows,
    /// Stored rows that were read.
    reads: BTreeMap<RowKey, Option<Revision>>,
    writes: Batch,
    bytes: usize,
}

prove_sync!(CombinedBatch: term, rows, reads, writes, bytes);

/// Reports whether another batch of this size would fit beside `batch`.
pub(super) fn is_small(batch: &Batch) -> bool {
    size_of_batch(batch) <= BYTES_MAX / 2
}

fn size_of_batch(batch: &Batch) -> usize {
    let reads = batch.preconditions.iter().map(|Precondition::Unchanged { key, .. }| key.path.len());
    reads.chain(batch.ops.iter().map(|op| op.key().path.len() + op.value().map_or(0, |value| value.len()))).sum()
}

impl CombinedBatch {
    /// Appends `batch` if it fits and its preconditions hold after the earlier batches. Its rows get the provisional `revision`.
    ///
    /// `is_current` checks the revision of a stored row. The state machine does so again; here it keeps an outdated batch from aborting
    /// the others.
    pub fn append(
        &mut self,
        term: Option<Term>,
        batch: Batch,
        revision: Revision,
        is_current: impl Fn(&RowKey, Option<Revision>) -> bool,
    ) -> bool {
        let bytes = self.bytes + size_of_batch(&batch);
        let has_same_key = self.writes.ops.is_empty() || self.writes.encrypted.term == batch.encrypted.term;
        let has_same_term = self.term.zip(term).is_none_or(|(ours, theirs)| ours == theirs);
        let holds = |Precondition::Unchanged { key, since }: &Precondition| match self.rows.get(key) {
            Some(proposed) => proposed.as_ref().map(|row| row.revision) == *since,
            None => self.reads.get(key).map_or_else(|| is_current(key, *since), |read| read == since),
        };
        if bytes > BYTES_MAX || !has_same_key || !has_same_term || !batch.preconditions.iter().all(holds) {
            return false;
        }
        let reads = batch.preconditions.into_iter().map(|Precondition::Unchanged { key, since }| (key, since));
        self.reads.extend(reads.filter(|(key, _)| !self.rows.contains_key(key)));
        for op in &batch.ops {
            self.rows.insert_mut(op.key().clone(), op.value().map(|value| StoredRow { revision, value: value.clone() }));
        }
        self.writes.ops.extend(batch.ops);
        self.writes.at = self.writes.at.max(batch.at);
        self.writes.encrypted.term = batch.encrypted.term;
        self.writes.encrypted.values += batch.encrypted.values;
        (self.term, self.bytes) = (self.term.or(term), bytes);
        true
    }

    pub fn into_batch(self) -> Batch {
        Batch { preconditions: self.reads.into_iter().map(|(key, since)| Precondition::Unchanged { key, since }).collect(), ..self.writes }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coffer_crypto::entropy::{SeededEntropy, random};
    use coffer_state_machine::{ApplyOutcome, Command, Op, apply};
    use coffer_storage::{MemStore, StateStore, StoreStateReader};
    use coffer_types::{Index, Scope};

    fn commit(store: &MemStore, index: u64, batch: Batch) -> bool {
        let applied = apply(&StoreStateReader(store), Index(index), &Command::Write(batch)).unwrap();
        let is_committed = matches!(applied.outcome, ApplyOutcome::Committed(_));
        store.commit(&[applied], &Vec::new()).unwrap();
        is_committed
    }

    fn revision_in(store: &MemStore, key: &RowKey) -> Option<Revision> {
        store.get(key).unwrap().map(|row| row.revision)
    }

    #[test]
    fn batches_are_accepted_and_applied_as_by_the_state_machine() {
        let (entropy, mut outcomes) = (SeededEntropy::new(1), [0, 0]);
        let key = |byte: u8| RowKey::shared((byte % 4).to_string());
        let (serial, stored) = (MemStore::new(), MemStore::new());
        for round in 0..50 {
            let mut combined = CombinedBatch::default();
            let before = serial.reader();
            for index in round * 10 + 1..round * 10 + 7 {
                let [read, written, value, age] = random(&entropy);
                let (read, key) = (key(read), key(written));
                let op = if value < 64 { Op::Delete { key } } else { Op::Put { key, value: vec![value].into() } };
                let batch = |since| {
                    let preconditions = vec![Precondition::Unchanged { key: read.clone(), since }];
                    Batch { preconditions, ops: vec![op.clone()], ..Batch::default() }
                };
                let is_stale = age < 100;
                let seen_alone = if is_stale { before.get(&read).unwrap().map(|row| row.revision) } else { revision_in(&serial, &read) };
                let proposed = combined.rows.get(&read).filter(|_| !is_stale);
                let seen = proposed.map_or(revision_in(&stored, &read), |row| row.as_ref().map(|row| row.revision));
                let is_appended = combined.append(None, batch(seen), Revision(index), |key, since| revision_in(&stored, key) == since);
                assert_eq!(is_appended, commit(&serial, index, batch(seen_alone)), "entry {index}");
                outcomes[usize::from(is_appended)] += 1;
            }
            assert!(commit(&stored, round * 10 + 9, combined.into_batch()));
            assert!(stored.reader().pages(Scope::Shared) == serial.reader().pages(Scope::Shared), "round {round}");
        }
        assert!(outcomes.iter().all(|count| *count > 20), "{outcomes:?}");
    }

    #[test]
    fn batches_of_different_terms_are_not_combined() {
        let mut combined = CombinedBatch::default();
        let appended =
            [None, Some(1), None, Some(2)].map(|term| combined.append(term.map(Term), Batch::default(), Revision(1), |_, _| true));
        assert_eq!((appended, combined.term), ([true, true, true, false], Some(Term(1))));
    }
}
