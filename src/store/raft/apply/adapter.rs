//! State machine for openraft: applies committed entries with `state_machine::apply`, and stores each batch of entries in one write.
//!
//! The applied log id and the membership are stored in the same write as the rows, so the stored state always contains its own position. An
//! entry that can't be read or written stops the process (fail-stop): a node that skips an entry diverges for good.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Instant;

use futures::{FutureExt, Stream, StreamExt};
use openraft::storage::{ApplyResponder, EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder};
use tokio::sync::watch;

use super::snapshot::{SnapshotFiles, SnapshotStore, StoredSnapshot};
use crate::ApplyObserver;
use crate::fatal::stop_process;
use crate::log::entry::{get_log_id, put_log_id};
use crate::log::space::{DiskSpace, RETRY_EVERY};
use crate::metrics;
use crate::types::{ApplyResponse, Entry, LogId, Membership, Snapshot, SnapshotMeta, Types};
use coffer_chaos::failpoint;
use coffer_pool::run_blocking;
use coffer_state_machine::{AppliedEntry, ApplyOutcome, Command, RejectReason, StateOverlay, apply, decode_command, is_restore, refused};
use coffer_storage::restore::restore;
use coffer_storage::{CommitMetadata, ReadView, StateStore, StoreStateReader};
use coffer_types::{Index, Term};

const APPLIED: &str = "raft.applied";
const MEMBERSHIP: &str = "raft.membership";

/// Maximum number of entries in one write to the store.
const BATCH_ENTRIES: usize = 512;

/// Maximum size of the entries in one write to the store, in bytes. The write needs several times as much memory.
const BATCH_BYTES: usize = 8 * 1024 * 1024;

/// The state machine that openraft drives.
pub struct StateMachine {
    store: Arc<dyn StateStore>,
    observer: Arc<dyn ApplyObserver>,
    snapshot_store: Arc<SnapshotStore>,
    space: Arc<DiskSpace>,
    applied: Option<LogId>,
    membership: Membership,
    /// `applied`, published after the observer was called and before writers get their responses.
    published: watch::Sender<Option<LogId>>,
}

/// Returns the last applied log id of `store` and the membership at that entry.
///
/// # Errors
/// If it cannot be read.
pub fn stored_state(store: &dyn StateStore) -> io::Result<(Option<LogId>, Membership)> {
    let applied = match store.meta(APPLIED).map_err(io::Error::other)? {
        Some(bytes) => Some(get_log_id(&mut bytes.into()).map_err(io::Error::other)?),
        None => None,
    };
    let membership = match store.meta(MEMBERSHIP).map_err(io::Error::other)? {
        Some(bytes) => serde_json::from_slice(&bytes)?,
        None => Membership::default(),
    };
    Ok((applied, membership))
}

/// Returns the term and index of the last entry that `reader` contains; zero before the first.
///
/// # Errors
/// If it cannot be read.
pub fn last_applied(reader: &dyn ReadView) -> io::Result<(Term, Index)> {
    let Some(bytes) = reader.meta(APPLIED).map_err(io::Error::other)? else { return Ok((Term(0), Index(0))) };
    let id = get_log_id(&mut bytes.into()).map_err(io::Error::other)?;
    Ok((Term(*id.leader_id), Index(id.index)))
}

fn is_restoring(entry: &Entry) -> bool {
    matches!(&entry.payload, EntryPayload::Normal(payload) if is_restore(&payload.0))
}

fn size_of_entry((entry, _): &(Entry, Option<ApplyResponder<Types>>)) -> usize {
    if let EntryPayload::Normal(payload) = &entry.payload { payload.0.len() } else { 0 }
}

/// Waits for one item and takes all items that are ready, within bounds. Returns `false` at the end of the stream.
async fn gather<T>(items: &mut (impl Stream<Item = T> + Unpin), size: impl Fn(&T) -> usize, batch: &mut Vec<T>) -> bool {
    let mut next = items.next().await;
    let mut bytes = 0;
    while let Some(item) = next {
        bytes += size(&item);
        batch.push(item);
        if batch.len() >= BATCH_ENTRIES || bytes >= BATCH_BYTES {
            break;
        }
        next = items.next().now_or_never().flatten();
    }
    !batch.is_empty()
}

impl StateMachine {
    /// Opens the stored state.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn open(
        store: Arc<dyn StateStore>,
        observer: Arc<dyn ApplyObserver>,
        snapshot_store: Arc<SnapshotStore>,
        space: Arc<DiskSpace>,
    ) -> io::Result<Self> {
        let (applied, membership) = stored_state(&*store)?;
        let published = watch::Sender::new(applied);
        Ok(Self { store, observer, snapshot_store, space, applied, membership, published })
    }

    /// Returns a receiver of the last applied entry. The observer has handled all entries up to it.
    pub fn watch_applied(&self) -> watch::Receiver<Option<LogId>> {
        self.published.subscribe()
    }

    fn publish_applied(&self) {
        self.published.send_replace(self.applied);
    }

    /// Writes the state. Waits while the disk is full; any other failure ends the process.
    async fn commit(&self, applied: &[AppliedEntry], meta: &CommitMetadata) {
        loop {
            match self.store.commit(applied, meta) {
                Ok(()) => break,
                Err(error) if error.is_out_of_space() => {
                    self.space.report_full("write the state", &error);
                    self.space.set_state_waiting(true);
                    tokio::time::sleep(RETRY_EVERY).await;
                }
                Err(error) => stop_process("write the state", &error),
            }
        }
        self.space.set_state_waiting(false);
    }

    async fn apply_batch(&mut self, batch: &mut Vec<(Entry, Option<ApplyResponder<Types>>)>) {
        let began = Instant::now();
        let view = StoreStateReader(&*self.store);
        let mut stage = StateOverlay::new(&view);
        stage.reserve(batch.len());
        let mut membership = None;
        let mut commands = Vec::with_capacity(batch.len());
        for (entry, _) in &*batch {
            let is_command = match &entry.payload {
                EntryPayload::Blank => false,
                EntryPayload::Membership(members) => {
                    membership = Some(Membership::new(Some(entry.log_id), members.clone()));
                    false
                }
                EntryPayload::Normal(payload) => {
                    let command = decode_command(&payload.0).unwrap_or_else(|error| stop_process("decode a committed entry", &error));
                    let applied = stage.apply(Index(entry.log_id.index), &command);
                    if let Err(error) = applied {
                        stop_process("apply a committed entry", &error);
                    }
                    true
                }
            };
            commands.push(is_command);
        }
        let Some(last) = batch.last().map(|(entry, _)| entry.log_id) else { return };
        let applied = stage.into_applied();
        let meta = meta_of(&last, membership.as_ref());
        failpoint!("apply-batch.before");
        failpoint!("wipe.begin", if applied.iter().any(|applied| applied.wipe));
        failpoint!("bootstrap-commit.before", if applied.iter().any(|applied| applied.forget_records.is_some() && !applied.wipe));
        self.commit(&applied, &meta).await;
        failpoint!("wipe.end", if applied.iter().any(|applied| applied.wipe));
        failpoint!("bootstrap-commit.after", if applied.iter().any(|applied| applied.forget_records.is_some() && !applied.wipe));
        failpoint!("apply-batch.after");
        self.applied = Some(last);
        if let Some(membership) = membership {
            self.membership = membership;
        }
        for applied in &applied {
            self.observer.applied(applied);
        }
        self.publish_applied();
        let mut outcomes = applied.into_iter().map(|applied| applied.outcome);
        metrics::applied(began.elapsed(), batch.len());
        for ((_, responder), is_command) in batch.drain(..).zip(commands) {
            let outcome = match is_command {
                true => outcomes.next(),
                false => None,
            };
            if let Some(responder) = responder {
                responder.send(ApplyResponse { outcome });
            }
        }
    }

    /// Applies an entry that replaces all client data with a snapshot. All earlier entries are in the store by then, which contains the
    /// snapshot. Runs outside of this thread, and later entries wait for it.
    async fn restore(&mut self, (entry, responder): (Entry, Option<ApplyResponder<Types>>)) {
        let began = Instant::now();
        let EntryPayload::Normal(payload) = &entry.payload else { return };
        let command = decode_command(&payload.0).unwrap_or_else(|error| stop_process("decode a committed entry", &error));
        let applied = apply(&StoreStateReader(&*self.store), Index(entry.log_id.index), &command);
        let mut applied = applied.unwrap_or_else(|error| stop_process("apply a committed entry", &error));
        let meta = meta_of(&entry.log_id, Some(&self.membership));
        let mut is_replaced = false;
        if let (Command::Restore(named), ApplyOutcome::Committed(_)) = (&command, &applied.outcome) {
            let (snapshot_store, store, upload, next, stored) =
                (self.snapshot_store.clone(), self.store.clone(), named.upload.clone(), applied.clone(), meta.clone());
            let restored =
                run_blocking(move || snapshot_store.with_scratch(|scratch| restore(&*store, &upload, &next, &stored, scratch))).await;
            match restored {
                Ok(Ok(Ok(restored))) => is_replaced = restored.is_some(),
                Ok(Ok(Err(error))) => stop_process("restore a snapshot", &error),
                Ok(Err(error)) => stop_process("restore a snapshot", &error),
                Err(error) => stop_process("restore a snapshot", &error),
            }
        }
        self.applied = Some(entry.log_id);
        if is_replaced {
            metrics::restored(began.elapsed());
            tracing::warn!(applied = %entry.log_id, "a restored snapshot replaced the state");
            self.observer.replaced();
        } else {
            if let ApplyOutcome::Committed(_) = applied.outcome {
                applied = refused(&StoreStateReader(&*self.store), applied.at, RejectReason::BadSnapshot);
            }
            let changes_nothing = std::slice::from_ref(&applied);
            self.commit(changes_nothing, &meta).await;
            self.observer.applied(&applied);
        }
        self.publish_applied();
        if let Some(responder) = responder {
            responder.send(ApplyResponse { outcome: Some(applied.outcome) });
        }
    }

    /// Takes a snapshot of the present state. Returns the one before it, too. Entries wait for it: the caller has flushed the store, so
    /// little is left to write.
    ///
    /// # Errors
    /// If it cannot be written.
    pub async fn take(&self) -> io::Result<(Snapshot, Option<Arc<StoredSnapshot>>)> {
        let began = Instant::now();
        let last_membership = self.membership.clone();
        let meta = SnapshotMeta { last_log_id: self.applied, last_membership };
        let (snapshot_store, store) = (self.snapshot_store.clone(), self.store.clone());
        let taken = run_blocking(move || snapshot_store.take(&*store, meta)).await.map_err(io::Error::other)?;
        metrics::snapshot_taken(began.elapsed());
        taken
    }
}

fn meta_of(applied: &LogId, membership: Option<&Membership>) -> CommitMetadata {
    let mut id = Vec::with_capacity(24);
    put_log_id(&mut id, applied);
    let mut meta = vec![(APPLIED, id)];
    if let Some(membership) = membership {
        meta.push((MEMBERSHIP, serde_json::to_vec(membership).expect("a membership consists of maps of numbers and strings")));
    }
    meta
}

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotData = SnapshotFiles;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, Membership)> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<Strm>(&mut self, entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + OptionalSend,
    {
        let mut entries = pin!(entries.map(|entry| entry.unwrap_or_else(|error| stop_process("read a committed entry", &error))).fuse());
        let mut batch = Vec::new();
        while gather(&mut entries, size_of_entry, &mut batch).await {
            #[cfg(feature = "sim")]
            coffer_chaos::delay("apply").await;
            while let Some(at) = batch.iter().position(|(entry, _)| is_restoring(entry)) {
                let after = batch.split_off(at + 1);
                let restoring = batch.pop();
                self.apply_batch(&mut batch).await;
                if let Some(restoring) = restoring {
                    self.restore(restoring).await;
                }
                batch = after;
            }
            self.apply_batch(&mut batch).await;
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Builder> {
        match self.take().await {
            Ok((snapshot, before)) => Some(Builder { taken: Some(snapshot), before }),
            Err(error) => {
                tracing::warn!(%error, "failed to take a snapshot, keeping the log");
                force.then_some(Builder { taken: None, before: None })
            }
        }
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        let (taken, before) = self.take().await.ok().unzip();
        Builder { taken, before: before.flatten() }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, files: SnapshotFiles) -> io::Result<()> {
        let began = Instant::now();
        let (snapshot_store, store, meta) = (self.snapshot_store.clone(), self.store.clone(), meta.clone());
        let installed = run_blocking(move || -> io::Result<SnapshotMeta> {
            store.install(&snapshot_store.prepare_for_install(&files)?).map_err(io::Error::other)?;
            if stored_state(&*store)? != (meta.last_log_id, meta.last_membership.clone()) {
                return Err(io::Error::other("the snapshot's position differs from the one in its header"));
            }
            store.flush().map_err(io::Error::other)?;
            // So that this node can send it at once.
            snapshot_store.take(&*store, meta.clone())?;
            Ok(meta)
        });
        let meta = match installed.await {
            Ok(Ok(meta)) => meta,
            Ok(Err(error)) => stop_process("install a snapshot", &error),
            Err(error) => stop_process("install a snapshot", &error),
        };
        self.applied = meta.last_log_id;
        self.membership = meta.last_membership;
        metrics::restored(began.elapsed());
        tracing::info!(applied = ?self.applied, "installed a snapshot of the leader");
        self.observer.replaced();
        self.publish_applied();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(self.snapshot_store.current())
    }
}

/// Returns the snapshot that was taken when the builder was created.
pub struct Builder {
    taken: Option<Snapshot>,
    before: Option<Arc<StoredSnapshot>>,
}

impl RaftSnapshotBuilder<Types> for Builder {
    type SnapshotData = SnapshotFiles;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        // Entries are applied concurrently.
        let before = self.before.take();
        let _ = run_blocking(move || drop(before)).await;
        self.taken.take().ok_or_else(|| io::Error::other("failed to take a snapshot"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_batch_is_bounded_in_entries_and_in_bytes() {
        for (size, lens) in [(1, vec![BATCH_ENTRIES, 88]), (BATCH_BYTES / 3, vec![4; 150])] {
            let mut items = futures::stream::iter(0..600).fuse();
            let (mut batch, mut batch_lengths) = (Vec::new(), Vec::new());
            while gather(&mut items, |_| size, &mut batch).await {
                batch_lengths.push(std::mem::take(&mut batch).len());
            }
            assert_eq!(batch_lengths, lens);
        }
    }
}
