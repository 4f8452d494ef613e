//! State store in memory, for tests and simulation. Also tracks which commits are durable.
//!
//! Commits since the last flush are pending. A crash ([`MemStore::crash`]) keeps the first few of them, like a disk: commits become durable
//! in order, each completely or not at all.
//! Not here: persistent state (`rocks`).

mod checkpoint;
mod version;

use std::collections::VecDeque;
use std::fs;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};

use super::dr_log::with_shared_records;
use super::{CommitMetadata, ReadView, StateStore, StorageError, WalRetention};
use coffer_state_machine::{AppliedEntry, KeyUses, PageId, PageSum, ReplicationRole, StoredRow, WalLog, WalPositions};
use coffer_types::{Position, RowKey, Scope, WalIndex};
use version::StateVersion;

/// File name of a checkpoint.
const CHECKPOINT: &str = "moment";

/// A change that is not durable.
enum PendingWrite {
    Commit(Vec<AppliedEntry>, CommitMetadata),
    Trim(WalLog, WalIndex),
}

impl PendingWrite {
    fn carry_out(&self, moment: &mut StateVersion) {
        match self {
            Self::Commit(applied, meta) => moment.take(applied, meta),
            Self::Trim(log, upto) => moment.trim(*log, *upto),
        }
    }
}

struct State {
    now: Arc<StateVersion>,
    durable: StateVersion,
    pending: VecDeque<PendingWrite>,
}

/// State store in memory.
pub struct MemStore(RwLock<State>);

impl Default for MemStore {
    fn default() -> Self {
        Self::new()
    }
}

impl MemStore {
    /// Creates an empty state.
    pub fn new() -> Self {
        Self(RwLock::new(State { now: Arc::new(StateVersion::new()), durable: StateVersion::new(), pending: VecDeque::new() }))
    }

    /// Returns the number of changes that are not durable.
    pub fn pending(&self) -> usize {
        self.0.read().pending.len()
    }

    /// Returns the state after a crash, with the first `kept` pending changes.
    #[must_use]
    pub fn crash(&self, kept: usize) -> Self {
        let state = self.0.read();
        let mut durable = state.durable.clone();
        state.pending.iter().take(kept).for_each(|change| change.carry_out(&mut durable));
        Self(RwLock::new(State { now: Arc::new(durable.clone()), durable, pending: VecDeque::new() }))
    }

    /// Returns the sums of all pages of `scope` that are not empty. The simulator compares them after every commit.
    pub fn sums(&self, scope: Scope) -> Vec<(PageId, PageSum)> {
        let state = self.state();
        let within = state.now.pages.range((scope, PageId(0))..=(scope, PageId(u16::MAX)));
        within.map(|((_, page), sum)| (*page, *sum)).collect()
    }

    fn now(&self) -> Arc<StateVersion> {
        self.state().now.clone()
    }

    fn state(&self) -> RwLockReadGuard<'_, State> {
        self.0.read()
    }

    fn change(&self, change: PendingWrite) {
        let mut state = self.state_mut();
        change.carry_out(Arc::make_mut(&mut state.now));
        state.pending.push_back(change);
    }

    fn state_mut(&self) -> RwLockWriteGuard<'_, State> {
        self.0.write()
    }
}

impl StateStore for MemStore {
    fn reader(&self) -> Arc<dyn ReadView> {
        self.now()
    }
    fn get(&self, key: &RowKey) -> Result<Option<StoredRow>, StorageError> {
        self.state().now.get(key)
    }
    fn role(&self) -> ReplicationRole {
        self.state().now.role.clone()
    }
    fn dr_role(&self) -> ReplicationRole {
        self.state().now.dr_role.clone()
    }
    fn positions(&self) -> WalPositions {
        self.state().now.positions
    }
    fn key_uses(&self) -> KeyUses {
        self.state().now.key_uses
    }
    fn page(&self, scope: Scope, page: PageId) -> PageSum {
        self.state().now.pages.get(&(scope, page)).copied().unwrap_or_default()
    }
    fn meta(&self, name: &str) -> Result<Option<Vec<u8>>, StorageError> {
        Ok(self.state().now.meta.get(name).cloned())
    }
    fn commit(&self, applied: &[AppliedEntry], meta: &CommitMetadata) -> Result<(), StorageError> {
        self.change(PendingWrite::Commit(applied.to_vec(), meta.clone()));
        Ok(())
    }
    fn flush(&self) -> Result<(), StorageError> {
        let mut state = self.state_mut();
        let State { durable, pending, .. } = &mut *state;
        pending.drain(..).for_each(|change| change.carry_out(durable));
        Ok(())
    }
    fn records(&self, log: WalLog, after: WalIndex, bytes_max: usize) -> Result<Option<Vec<Bytes>>, StorageError> {
        if self.position_at(log, after)?.is_none() {
            return Ok(None);
        }
        let state = self.state();
        let shared = |wal| Ok(state.now.shared_records.records.get(&wal).map(|(record, position)| (position.history, record.clone())));
        let mut records: Vec<Bytes> = Vec::new();
        let mut bytes = 0;
        for (record, _) in state.now.records(log).records.range(after.next()..).map(|(_, kept)| kept) {
            let record = match log {
                WalLog::Performance => Some(record.clone()),
                WalLog::Dr => with_shared_records(record.clone(), shared)?,
            };
            let Some(record) = record else { return Ok((!records.is_empty()).then_some(records)) };
            bytes += record.len();
            if bytes > bytes_max && !records.is_empty() {
                break;
            }
            records.push(record);
        }
        Ok(Some(records))
    }
    fn position_at(&self, log: WalLog, wal: WalIndex) -> Result<Option<Position>, StorageError> {
        let state = self.state();
        let retained = state.now.records(log);
        if wal == retained.after.wal {
            return Ok(Some(retained.after));
        }
        Ok(retained.records.get(&wal).map(|(_, position)| *position))
    }
    fn records_kept(&self, log: WalLog) -> WalRetention {
        let state = self.state();
        let records = &state.now.records(log).records;
        let first = records.first_key_value().map_or(WalIndex(0), |(wal, _)| *wal);
        let last = records.last_key_value().map_or(WalIndex(0), |(wal, _)| *wal);
        WalRetention { first, last, bytes: records.values().map(|(record, _)| record.len() as u64).sum() }
    }
    fn trim_records(&self, log: WalLog, upto: WalIndex) -> Result<(), StorageError> {
        self.change(PendingWrite::Trim(log, upto));
        Ok(())
    }
    fn empty(&self, _: &Path) -> Result<Box<dyn StateStore>, StorageError> {
        Ok(Box::new(Self::new()))
    }
    fn checkpoint(&self, into: &Path) -> Result<(), StorageError> {
        fs::create_dir(into).map_err(StorageError::io("create the folder of a checkpoint"))?;
        let moment = self.now();
        fs::write(into.join(CHECKPOINT), checkpoint::encode(&moment)).map_err(StorageError::io("write a checkpoint"))
    }
    fn install(&self, from: &Path) -> Result<(), StorageError> {
        let bytes = fs::read(from.join(CHECKPOINT)).map_err(StorageError::io("read a checkpoint"))?;
        let moment = checkpoint::decode(bytes.into())?;
        *self.state_mut() = State { now: Arc::new(moment.clone()), durable: moment, pending: VecDeque::new() };
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::StoreStateReader;
    use coffer_state_machine::{Batch, Command, Op, StateOverlay};
    use coffer_types::Index;

    fn write(store: &MemStore, at: u64) {
        let op = Op::Put { key: RowKey::shared(format!("k{at}")), value: Bytes::from_static(b"v") };
        let view = StoreStateReader(store);
        let mut stage = StateOverlay::new(&view);
        stage.apply(Index(at), &Command::Write(Batch { ops: vec![op], ..Batch::default() })).unwrap();
        store.commit(&stage.into_applied(), &vec![("at", vec![u8::try_from(at).unwrap()])]).unwrap();
    }

    #[test]
    fn a_crash_keeps_flushed_commits_and_a_prefix_of_the_others() {
        let store = MemStore::new();
        (1..=3).for_each(|at| write(&store, at));
        store.flush().unwrap();
        (4..=6).for_each(|at| write(&store, at));
        assert_eq!(store.pending(), 3);
        for kept in 0..=3_u8 {
            let after = store.crash(kept.into());
            assert_eq!(after.meta("at").unwrap(), Some(vec![3 + kept]));
            assert_eq!(after.positions().dr.wal.0, u64::from(3 + kept));
            assert_eq!(after.pending(), 0);
        }
    }

    #[test]
    fn an_installed_checkpoint_is_equal_and_durable() {
        let (store, folder) = (MemStore::new(), tempfile::tempdir().unwrap());
        (1..=3).for_each(|at| write(&store, at));
        store.checkpoint(&folder.path().join("c")).unwrap();
        let other = MemStore::new();
        write(&other, 9);
        other.install(&folder.path().join("c")).unwrap();
        let after = other.crash(0);
        assert_eq!(after.positions(), store.positions());
        assert_eq!(after.now(), store.now());
        assert!(store.checkpoint(&folder.path().join("c")).is_err(), "the folder exists");
    }
}
