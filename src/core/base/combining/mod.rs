//! Write combining: writers that queue for one row share a log entry, instead of waiting for each other's commits.
//!
//! A writer that finds others waiting for its row locks opens a group and passes the locks on. The next writer runs on the group's proposed
//! rows, and appends its batch. When no writer waits, the first one proposes all batches as one: they commit together or not at all. A
//! writer that can't join closes the group, and runs again after its outcome.
//!
//! Members hold no locks while they wait, and the proposer waits for no request, so groups add no deadlock.

mod batch;
mod view;

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, SetOnce};

use super::row_locks::RowLockGuard;
use batch::CombinedBatch;
use coffer_pool::holding_slot;
use coffer_state_machine::{Batch, WalPositions};
use coffer_storage::StateStore;
use coffer_types::{Revision, RowKey, Scope, Term};
pub use view::ProposedView;

/// Longest time that a group waits for further writers, whose handlers may be slow.
const OPEN_MAX: Duration = Duration::from_millis(if cfg!(test) { 10_000 } else { 10 });
/// Longer for a group that the primary commits: each further group costs a round trip.
const REMOTE_OPEN_MAX: Duration = OPEN_MAX.saturating_mul(10);
/// Provisional revisions are unique and above every log index, so caches that compare revisions stay correct.
const PROVISIONAL_REVISION_MIN: u64 = 1 << 63;
const COMBINED_WRITES: &str = "coffer_combined_writes_total";

/// Whether a transaction may share a log entry.
#[derive(Default)]
pub enum Combining {
    /// The transaction gets an entry of its own.
    #[default]
    Never,
    /// The transaction reads stored rows, and may open a group.
    MayOpen,
    /// The transaction reads proposed rows, and commits only with their group.
    MustJoin(Arc<ProposedView>),
}

/// The result of all members of a group.
#[derive(Clone, Copy, Debug)]
pub(super) enum GroupOutcome {
    Committed(WalPositions),
    /// Nothing was written, and the request runs again.
    Aborted,
    /// The entry may still commit.
    Unknown,
}

/// The writers of one log entry.
#[derive(Default)]
pub(super) struct CommitGroup {
    /// `None` once the proposer has taken it.
    batch: Mutex<Option<CombinedBatch>>,
    close: Notify,
    outcome: SetOnce<GroupOutcome>,
}

impl CommitGroup {
    fn batch(&self) -> MutexGuard<'_, Option<CombinedBatch>> {
        self.batch.lock()
    }

    /// Closes the group, and waits for its outcome.
    pub async fn flush(&self) {
        self.close.notify_one();
        holding_slot(pin!(self.outcome.wait())).await;
    }
}

impl ProposedView {
    /// Closes the group, and waits for its outcome, so that the next attempt reads stored rows.
    pub async fn flush(&self) {
        self.group.flush().await;
    }
}

/// The groups of a node that have no outcome yet.
#[derive(Default)]
pub(super) struct Combiner {
    /// By the rows that their members had locked.
    groups: Mutex<BTreeMap<RowKey, Arc<CommitGroup>>>,
    batches: AtomicU64,
}

/// Publishes the outcome of a group when dropped, also if the proposer is cancelled.
struct ProposerGuard<'c> {
    combiner: &'c Combiner,
    group: Arc<CommitGroup>,
    outcome: GroupOutcome,
}

impl Drop for ProposerGuard<'_> {
    fn drop(&mut self) {
        self.group.batch().take();
        self.combiner.groups().retain(|_, group| !Arc::ptr_eq(group, &self.group));
        // Only this guard sets it.
        let _ = self.group.outcome.set(self.outcome);
    }
}

impl Combiner {
    fn groups(&self) -> MutexGuard<'_, BTreeMap<RowKey, Arc<CommitGroup>>> {
        self.groups.lock()
    }

    /// Reports whether a group should begin with `batch`.
    pub fn is_worthwhile(batch: &Batch, row_lock: &RowLockGuard) -> bool {
        row_lock.has_waiters() && batch::is_small(batch)
    }

    /// Returns a group with one of `rows`, other than the one that the transaction joins.
    pub fn blocking_group<'k>(&self, rows: impl Iterator<Item = &'k RowKey>, combining: &Combining) -> Option<Arc<CommitGroup>> {
        let groups = self.groups();
        let is_own = |group| matches!(combining, Combining::MustJoin(view) if Arc::ptr_eq(&view.group, group));
        rows.filter_map(|key| groups.get(key)).find(|group| !is_own(group)).cloned()
    }

    /// Returns the rows of an open group that the holder of `row_lock` can join. Waits for the outcome of a closed one.
    pub async fn proposed_view(&self, store: &dyn StateStore, row_lock: &RowLockGuard) -> Option<Arc<ProposedView>> {
        let group = self.blocking_group(row_lock.keys(), &Combining::Never)?;
        let rows = group.batch().as_ref().map(|batch| batch.rows.clone());
        if rows.is_none() {
            group.flush().await;
        }
        Some(Arc::new(ProposedView::new(group, store.reader(), rows?)))
    }

    /// Opens a group with `batch`, and commits it through `propose`.
    pub async fn lead<F: Future<Output = GroupOutcome>>(
        &self,
        store: &dyn StateStore,
        term: Option<Term>,
        batch: Batch,
        row_lock: &mut RowLockGuard,
        propose: impl FnOnce(Option<Term>, Batch) -> F,
    ) -> GroupOutcome {
        let is_remote = store.role().is_secondary() && batch.ops.iter().any(|op| op.key().scope == Scope::Shared);
        let open_max = if is_remote { REMOTE_OPEN_MAX } else { OPEN_MAX };
        let group = Arc::new(CommitGroup { batch: Mutex::new(Some(CombinedBatch::default())), ..CommitGroup::default() });
        let mut proposer = ProposerGuard { combiner: self, group: group.clone(), outcome: GroupOutcome::Aborted };
        if !self.append(&group, store, term, batch, row_lock) {
            return proposer.outcome;
        }
        // Either way, the group closes.
        let _ = tokio::time::timeout(open_max, group.close.notified()).await;
        let Some(combined) = group.batch().take() else { return proposer.outcome };
        proposer.outcome = GroupOutcome::Unknown;
        proposer.outcome = propose(combined.term, combined.into_batch()).await;
        proposer.outcome
    }

    /// Adds the `batch` of a transaction that has read `view` to that group.
    pub async fn join(
        &self,
        view: &ProposedView,
        store: &dyn StateStore,
        term: Option<Term>,
        batch: Batch,
        row_lock: &mut RowLockGuard,
    ) -> GroupOutcome {
        if view.has_missed_rows() || !self.append(&view.group, store, term, batch, row_lock) {
            return GroupOutcome::Aborted;
        }
        metrics::counter!(COMBINED_WRITES).increment(1);
        *view.group.outcome.wait().await
    }

    /// Passes the row locks on if `batch` was appended.
    fn append(
        &self,
        group: &Arc<CommitGroup>,
        store: &dyn StateStore,
        term: Option<Term>,
        batch: Batch,
        row_lock: &mut RowLockGuard,
    ) -> bool {
        let revision = Revision(PROVISIONAL_REVISION_MIN + self.batches.fetch_add(1, Ordering::Relaxed));
        let is_current = |key: &RowKey, since| store.get(key).is_ok_and(|row| row.map(|row| row.revision) == since);
        // Locked until the rows are registered, so that the proposer can't finish in between.
        let mut combined = group.batch();
        if !combined.as_mut().is_some_and(|combined| combined.append(term, batch, revision, is_current)) {
            return false;
        }
        self.groups().extend(row_lock.keys().map(|key| (key.clone(), group.clone())));
        drop(combined);
        if !row_lock.has_waiters() {
            group.close.notify_one();
        }
        *row_lock = RowLockGuard::default();
        true
    }
}
