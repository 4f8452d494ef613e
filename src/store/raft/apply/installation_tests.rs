//! Test of messages that arrive while a snapshot is being installed.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use openraft::EntryPayload;
use openraft::raft::AppendEntriesRequest;

use crate::log::entry::put_log_id;
use crate::network::wire::{SnapshotHead, decode_append_response, encode, encode_append};
use crate::testing::{member, options, wait_for};
use crate::types::{Entry, MemberInfo, Membership, SnapshotMeta, Vote, log_id as id};
use coffer_state_machine::{AppliedEntry, PageId, PageSum, ReplicationRole, StoredRow, WalLog, WalPositions};
use coffer_storage::{CommitMetadata, MemStore, ReadView, StateStore, StorageError, WalRetention};
use coffer_types::{NodeId, Position, RowKey, Scope, WalIndex};

/// A store whose snapshots are one small file and take long to install.
struct SlowState(MemStore);

impl StateStore for SlowState {
    fn reader(&self) -> Arc<dyn ReadView> {
        self.0.reader()
    }
    fn get(&self, key: &RowKey) -> Result<Option<StoredRow>, StorageError> {
        StateStore::get(&self.0, key)
    }
    fn role(&self) -> ReplicationRole {
        StateStore::role(&self.0)
    }
    fn dr_role(&self) -> ReplicationRole {
        StateStore::dr_role(&self.0)
    }
    fn positions(&self) -> WalPositions {
        StateStore::positions(&self.0)
    }
    fn key_uses(&self) -> coffer_state_machine::KeyUses {
        StateStore::key_uses(&self.0)
    }
    fn page(&self, scope: Scope, page: PageId) -> PageSum {
        self.0.page(scope, page)
    }
    fn meta(&self, name: &str) -> Result<Option<Vec<u8>>, StorageError> {
        self.0.meta(name)
    }
    fn commit(&self, applied: &[AppliedEntry], meta: &CommitMetadata) -> Result<(), StorageError> {
        self.0.commit(applied, meta)
    }
    fn flush(&self) -> Result<(), StorageError> {
        Ok(())
    }
    fn records(&self, log: WalLog, after: WalIndex, bytes_max: usize) -> Result<Option<Vec<Bytes>>, StorageError> {
        self.0.records(log, after, bytes_max)
    }
    fn position_at(&self, log: WalLog, wal: WalIndex) -> Result<Option<Position>, StorageError> {
        self.0.position_at(log, wal)
    }
    fn records_kept(&self, log: WalLog) -> WalRetention {
        self.0.records_kept(log)
    }
    fn trim_records(&self, log: WalLog, upto: WalIndex) -> Result<(), StorageError> {
        self.0.trim_records(log, upto)
    }
    fn empty(&self, folder: &Path) -> Result<Box<dyn StateStore>, StorageError> {
        self.0.empty(folder)
    }
    fn checkpoint(&self, into: &Path) -> Result<(), StorageError> {
        std::fs::create_dir(into).unwrap();
        std::fs::write(into.join("applied"), self.0.meta("raft.applied")?.unwrap()).unwrap();
        Ok(())
    }
    fn install(&self, from: &Path) -> Result<(), StorageError> {
        std::thread::sleep(Duration::from_millis(150));
        let applied = std::fs::read(from.join("applied")).unwrap();
        self.0.commit(&[], &vec![("raft.applied", applied)])
    }
}

/// Messages that make openraft panic permanently without the gate in `receiver`: a second snapshot, and repeated appends of a new leader,
/// while the first snapshot is being installed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_snapshot_during_an_installation_is_harmless() {
    let folder = tempfile::tempdir().unwrap();
    let transport = Arc::new(crate::testing::MemTransport::new(NodeId(3), Arc::default()));
    let store = Arc::new(SlowState(MemStore::new()));
    let node = crate::start(options(NodeId(3), folder.path()), store, transport, Arc::new(crate::NoObserver)).await.unwrap();
    let receiver = node.receiver();
    let seats = (1..=3).map(|id| (id, MemberInfo { member: member(NodeId(id)), wants_vote: true }));
    let members =
        openraft::Membership::new(vec![(1..=3).collect::<BTreeSet<u64>>()], seats.collect::<BTreeMap<u64, MemberInfo>>()).unwrap();

    let blank = |index| Entry { log_id: id(1, index), payload: EntryPayload::Blank };
    let append = |term: u64, after: Option<u64>, entries: Vec<Entry>, commit: Option<u64>| {
        let receiver = receiver.clone();
        let request = AppendEntriesRequest {
            vote: Vote::new_committed(term, term),
            prev_log_id: after.map(|index| id(1, index)),
            entries,
            leader_commit: commit.map(|index| id(1, index)),
        };
        async move {
            let messages = futures::stream::iter([encode_append(&request)]).boxed();
            let response = receiver.append(messages).await.unwrap().next().await.unwrap().unwrap();
            decode_append_response(response).unwrap().result
        }
    };
    let install = |term: u64, index: u64| {
        let receiver = receiver.clone();
        let meta = SnapshotMeta { last_log_id: Some(id(1, index)), last_membership: Membership::new(Some(id(1, 0)), members.clone()) };
        let head = encode(&SnapshotHead { vote: Vote::new_committed(term, term), meta });
        async move {
            let staged = receiver.stage().await?;
            let mut applied = Vec::new();
            put_log_id(&mut applied, &id(1, index));
            std::fs::write(staged.join("applied"), applied).unwrap();
            receiver.install(head, staged).await
        }
    };

    let first = vec![Entry { log_id: id(1, 0), payload: EntryPayload::Membership(members.clone()) }, blank(1), blank(2)];
    append(1, None, first, Some(2)).await.unwrap();
    let installing = tokio::spawn(install(1, 20));
    tokio::time::sleep(Duration::from_millis(30)).await;
    // The connection to the leader breaks. The installation continues.
    installing.abort();
    let mut under_way = vec![tokio::spawn(append(1, Some(20), (21..30).map(blank).collect(), Some(20)))];
    tokio::time::sleep(Duration::from_millis(10)).await;
    under_way.push(tokio::spawn(append(2, Some(20), (21..25).map(blank).collect(), Some(24))));
    under_way.push(tokio::spawn(append(2, Some(20), (21..30).map(blank).collect(), Some(29))));
    tokio::time::sleep(Duration::from_millis(10)).await;
    let second = install(2, 25).await;
    assert_eq!(second, Err("a snapshot is being installed".to_owned()));
    for sent in under_way {
        // An append of the old leader may be rejected by now. The node still runs.
        let _ = sent.await.unwrap();
    }
    // A snapshot of existing entries is not installed. The entries are committed instead.
    install(2, 29).await.unwrap();
    append(2, Some(29), vec![blank(30)], Some(30)).await.unwrap();
    wait_for(&node, |status| status.applied.0 == 30).await;
}
