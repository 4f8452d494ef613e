//! openraft's log and state machine as one document, which the host stores atomically. Entries are rare, so each change rewrites it.

use std::fmt::Debug;
use std::io;
use std::ops::RangeBounds;
use std::sync::Arc;

use futures::{Stream, TryStreamExt};
use openraft::alias::{EntryOf, LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf, VoteOf};
use openraft::storage::{EntryResponder, IOFlushed, LogState, RaftLogStorage, RaftStateMachine};
use openraft::{EntryPayload, RaftLogReader, RaftSnapshotBuilder, StoredMembership};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio_util::sync::CancellationToken;

use crate::{GroupState, Host, Types};

type LogId = LogIdOf<Types>;
type Snapshot = SnapshotOf<Types, GroupState>;

/// The vote, the log and the state of one voter.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct StoredGroup {
    /// Number of saves, across groups. A host whose storage has several writers makes it a precondition.
    pub revision: u64,
    /// The id of the last group in which the host has voted.
    pub group: String,
    vote: Option<VoteOf<Types>>,
    purged: Option<LogId>,
    entries: Vec<EntryOf<Types>>,
    applied: AppliedState,
}

/// The state machine, which is also its own snapshot.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct AppliedState {
    pub meta: SnapshotMetaOf<Types>,
    pub state: GroupState,
}

impl AppliedState {
    pub fn into_snapshot(self) -> Snapshot {
        Snapshot { meta: self.meta, snapshot: self.state }
    }

    fn apply(&mut self, entry: EntryOf<Types>) -> bool {
        self.meta.last_log_id = Some(entry.log_id);
        match entry.payload {
            EntryPayload::Normal(next) if Some(next.version) == self.state.version.checked_add(1) => self.state = next,
            EntryPayload::Membership(membership) => self.meta.last_membership = StoredMembership::new(Some(entry.log_id), membership),
            EntryPayload::Normal(_) | EntryPayload::Blank => return false,
        }
        true
    }
}

#[derive(Clone)]
pub(crate) struct Store {
    host: Arc<tokio::sync::Mutex<Arc<dyn Host>>>,
    durable: Arc<Mutex<StoredGroup>>,
    /// Abandons a save, so that a shutdown does not wait for the host.
    pub stop: CancellationToken,
}

impl Store {
    pub fn new(host: Arc<dyn Host>, group: &str, mut stored: StoredGroup) -> Self {
        if stored.group != group {
            stored = StoredGroup { revision: stored.revision, group: group.to_owned(), ..StoredGroup::default() };
        }
        Self { host: Arc::new(host.into()), durable: Arc::new(stored.into()), stop: CancellationToken::new() }
    }

    pub fn state(&self) -> GroupState {
        self.durable.lock().applied.state.clone()
    }

    pub fn last_applied(&self) -> Option<LogId> {
        self.durable.lock().applied.meta.last_log_id
    }

    /// The last entry that this voter has stored, committed or not.
    pub fn log_end(&self) -> Option<LogId> {
        let stored = self.durable.lock();
        stored.entries.last().map(|entry| entry.log_id).max(stored.applied.meta.last_log_id)
    }

    /// The last applied entry, with the membership at that entry.
    pub fn applied(&self) -> SnapshotMetaOf<Types> {
        self.durable.lock().applied.meta.clone()
    }

    pub fn contains(&self, id: Option<LogId>) -> bool {
        self.durable.lock().entries.iter().any(|entry| Some(entry.log_id) == id)
    }

    /// Waits for the saves that have begun.
    pub async fn drain(&self) {
        drop(self.host.lock().await);
    }

    /// Makes `change` durable before any reader sees it.
    async fn update<T>(&self, change: impl FnOnce(&mut StoredGroup) -> T) -> io::Result<T> {
        let host = self.host.lock().await;
        let mut next = self.durable.lock().clone();
        let result = change(&mut next);
        next.revision += 1;
        self.stop.run_until_cancelled(host.save(&next)).await.ok_or(io::ErrorKind::Interrupted)?.map_err(io::Error::other)?;
        *self.durable.lock() = next;
        Ok(result)
    }
}

impl RaftLogReader<Types> for Store {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + Send>(&mut self, range: R) -> io::Result<Vec<EntryOf<Types>>> {
        Ok(self.durable.lock().entries.iter().filter(|entry| range.contains(&entry.log_id.index)).cloned().collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<Types>>> {
        Ok(self.durable.lock().vote.clone())
    }
}

impl RaftLogStorage<Types> for Store {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let stored = self.durable.lock();
        Ok(LogState { last_purged_log_id: stored.purged, last_log_id: stored.entries.last().map(|entry| entry.log_id).or(stored.purged) })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<Types>) -> io::Result<()> {
        self.update(|stored| stored.vote = Some(vote.clone())).await
    }

    async fn append<I: IntoIterator<Item = EntryOf<Types>> + Send>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()> {
        self.update(|stored| stored.entries.extend(entries)).await?;
        callback.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        self.update(|stored| stored.entries.retain(|entry| last.is_some_and(|last| entry.log_id.index <= last.index))).await
    }

    async fn purge(&mut self, last: LogId) -> io::Result<()> {
        self.update(|stored| {
            stored.entries.retain(|entry| entry.log_id.index > last.index);
            stored.purged = Some(last);
        })
        .await
    }
}

impl RaftSnapshotBuilder<Types> for Store {
    type SnapshotData = GroupState;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        Ok(self.durable.lock().applied.clone().into_snapshot())
    }
}

impl RaftStateMachine<Types> for Store {
    type SnapshotData = GroupState;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembershipOf<Types>)> {
        let meta = self.durable.lock().applied.meta.clone();
        Ok((meta.last_log_id, meta.last_membership))
    }

    async fn apply<S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send>(&mut self, mut entries: S) -> io::Result<()> {
        while let Some((entry, responder)) = entries.try_next().await? {
            let is_applied = self.update(|stored| stored.applied.apply(entry)).await?;
            responder.into_iter().for_each(|responder| responder.send(is_applied));
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMetaOf<Types>, state: GroupState) -> io::Result<()> {
        self.update(|stored| stored.applied = AppliedState { meta: meta.clone(), state }).await
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(Some(self.build_snapshot().await?).filter(|snapshot| snapshot.meta.last_log_id.is_some()))
    }
}
