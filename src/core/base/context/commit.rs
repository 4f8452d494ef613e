//! Begins and commits transactions.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::future::{BoxFuture, Either};
use tokio::time::Instant;

use super::{NodeContext, SealedError, WriteError};
use crate::base::combining::{Combiner, Combining, GroupOutcome};
use crate::base::footprint::{Footprint, TrackedWrite};
use crate::base::portable;
use crate::base::row_locks::RowLockGuard;
use crate::base::{WaitCause, WaitTimer};
use coffer_barrier::{BarrierError, Txn};
use coffer_pool::holding_slot;
use coffer_raft::CommitError;
use coffer_sdk::EngineError;
use coffer_state_machine::{ApplyOutcome, Batch, Command, Op, RejectReason, ReplicationRole, SyncState, WalPositions};
use coffer_storage::ReadView;
use coffer_types::limits::{CONFLICT_RETRIES_MAX, FAILOVER_POLL_INTERVAL, FAILOVER_WAIT_MAX};
use coffer_types::{KeyPrefix, RowKey, Scope, Term, Timestamp};

const CLOSED: &str = "this cluster is becoming a secondary or restoring a snapshot, and would lose new writes: try again later";

/// The result of a commit that has not failed.
#[derive(Clone, Copy, Debug)]
pub enum Commit {
    /// The writes are applied, up to these positions.
    Done(WalPositions),
    /// Nothing that the caller depends on was written. It may run again, in a new transaction.
    Retry(Cause),
}

/// The reason why a transaction must run again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// A row that the transaction has read has changed, here or on the primary.
    RowChanged,
    /// The transaction has waited for the lock of a row, whose holder may have changed that row.
    RowLocked,
    /// A group of other writers has proposed a row of the transaction.
    RowProposed,
    /// The transaction has read the proposed rows of a group, and can't join that group.
    CannotJoinGroup,
    /// The group of the transaction was not committed.
    GroupAborted,
    /// This cluster has been promoted, or its demotion was cancelled.
    RoleChanged,
}

impl Commit {
    /// Reports whether the writes are applied.
    pub fn is_done(self) -> bool {
        matches!(self, Self::Done(_))
    }
}

/// Returns `view`, recording its reads in the footprint of the running request.
fn observed(view: Arc<dyn ReadView>) -> Arc<dyn ReadView> {
    match Footprint::current() {
        Some(footprint) => footprint.observe(view),
        None => view,
    }
}

impl NodeContext {
    /// Starts a transaction on the current read view.
    ///
    /// # Errors
    /// While sealed.
    pub fn begin(&self) -> Result<Txn, SealedError> {
        self.begin_with(&Combining::Never)
    }

    /// Returns how the next transaction of the holder of `row_lock` can share a log entry.
    pub async fn combining_for(&self, row_lock: &RowLockGuard) -> Combining {
        self.combiner.proposed_view(&*self.store, row_lock).await.map_or(Combining::MayOpen, Combining::MustJoin)
    }

    /// Starts a transaction for [`Self::commit_in`] with the same `combining`.
    ///
    /// # Errors
    /// While sealed.
    pub fn begin_with(&self, combining: &Combining) -> Result<Txn, SealedError> {
        let view: Arc<dyn ReadView> = match combining {
            Combining::MustJoin(view) => view.clone(),
            Combining::Never | Combining::MayOpen => self.store.reader(),
        };
        Ok(Txn::new(observed(view), self.keys()?.keyring.clone(), self.entropy.clone()))
    }

    /// Commits what `txn` wrote as one entry; proposes nothing if it wrote nothing. For callers that don't retry at once.
    ///
    /// # Errors
    /// See [`WriteError`]; mind an unknown outcome.
    pub async fn commit(&self, txn: Txn, now: Timestamp) -> Result<Commit, WriteError> {
        self.commit_with_lock(txn, now, &mut RowLockGuard::default()).await
    }

    /// [`Self::commit`] for callers that retry: after a conflict, `row_lock` holds the contended rows, and the next run with a new
    /// transaction and the same `row_lock` finds no other writer there.
    ///
    /// # Errors
    /// As [`Self::commit`].
    pub async fn commit_with_lock(&self, txn: Txn, now: Timestamp, row_lock: &mut RowLockGuard) -> Result<Commit, WriteError> {
        self.commit_in(None, &Combining::Never, txn, now, row_lock).await
    }

    /// As [`Self::commit_with_lock`]. With a `term`, commits only if this node leads in that term.
    ///
    /// # Errors
    /// As [`Self::commit`].
    pub fn commit_in(
        &self,
        term: Option<Term>,
        combining: &Combining,
        txn: Txn,
        now: Timestamp,
        row_lock: &mut RowLockGuard,
    ) -> impl Future<Output = Result<Commit, WriteError>> {
        if portable::writes_portable_rows(&txn) || txn.allows_portable() && self.is_forwarded(&txn) {
            // Boxed: the future would make every request larger.
            return Either::Left(Box::pin(self.commit_portable(term, combining, txn, now, row_lock)));
        }
        Either::Right(self.propose(term, combining, txn, now, row_lock))
    }

    /// Commits `txn` in the log of this cluster.
    pub(super) async fn propose(
        &self,
        term: Option<Term>,
        combining: &Combining,
        mut txn: Txn,
        now: Timestamp,
        row_lock: &mut RowLockGuard,
    ) -> Result<Commit, WriteError> {
        let must_join = matches!(combining, Combining::MustJoin(_));
        let _running = (!txn.is_read_only()).then(|| self.running_writes.enter());
        let write_ahead = self.record_changes(&mut txn)?;
        if txn.is_read_only() {
            return Ok(if must_join { Commit::Retry(Cause::CannotJoinGroup) } else { Commit::Done(self.store.positions()) });
        }
        let tracked = TrackedWrite::of(&txn);
        if let Some(write) = &tracked
            && let Some(gate) = self
                .gate()
                .filter(|gate| write.is_strict() || gate.lacks_primary_lease(write.scope) || gate.lacks_confirmation(write.scope))
        {
            let _wait = WaitTimer::start(WaitCause::OtherSites);
            gate.admit(write.scope, write.is_strict()).await?;
        }
        let rows = self.row_locks.rows_to_lock(txn.written_rows());
        let lock_wait = WaitTimer::start(WaitCause::Queue);
        if !self.row_locks.acquire(rows, row_lock).await {
            return Ok(Commit::Retry(Cause::RowLocked));
        }
        drop(lock_wait);
        let _wait = WaitTimer::start(WaitCause::Disk);
        if must_join && !write_ahead.is_empty() {
            return Ok(Commit::Retry(Cause::CannotJoinGroup));
        }
        for earlier in write_ahead {
            if let retry @ Commit::Retry(_) = self.propose_alone(term, earlier, now, row_lock).await? {
                return Ok(retry);
            }
        }
        let batch = txn.into_batch(now);
        if let Some(group) = self.combiner.blocking_group(batch.ops.iter().map(Op::key).chain(row_lock.keys()), combining) {
            group.flush().await;
            return Ok(Commit::Retry(Cause::RowProposed));
        }
        let may_open = matches!(combining, Combining::MayOpen) && Combiner::is_worthwhile(&batch, row_lock);
        if must_join || may_open && self.is_combinable(batch.ops.iter().map(Op::key)) {
            let propose = |term, batch| self.propose_group(term, batch);
            // Boxed: the future would make every request larger.
            return holding_slot(Box::pin(self.commit_in_group(term, combining, batch, tracked, row_lock, propose))).await;
        }
        // A replaced state gets rows of its own, from the same process that blocks other writes.
        let is_replaced = || matches!(self.store.role(), ReplicationRole::Secondary { sync: SyncState::Initial, .. });
        if self.is_closed.load(Ordering::SeqCst) && !is_replaced() {
            return Err(EngineError::Unavailable(CLOSED.to_owned()).into());
        }
        let paused = *self.paused.borrow();
        if paused.performance || paused.dr {
            self.until_resumed(|paused| batch.ops.iter().any(|op| paused.has(op.key().scope))).await?;
        }
        let command = Command::Write(batch);
        match holding_slot(self.raft.propose_in(term, &command)).await? {
            ApplyOutcome::Committed(positions) => {
                tracked.iter().for_each(|write| write.committed(&positions, &*self.store.reader()));
                Ok(Commit::Done(positions))
            }
            ApplyOutcome::Conflict(key) => {
                // Perhaps a row that is only read here: with its lock, the next run cannot lose to the same writers.
                self.row_locks.acquire(vec![key], row_lock).await;
                Ok(Commit::Retry(Cause::RowChanged))
            }
            ApplyOutcome::Refused(refusal @ RejectReason::Fenced(_)) => {
                // The demotion writes rows too: release the locks first, to avoid a deadlock.
                *row_lock = RowLockGuard::default();
                // Boxed: the future would make every request larger.
                let is_cancelled = Box::pin(self.wait_for_demotion(&command)).await;
                if is_cancelled { Ok(Commit::Retry(Cause::RoleChanged)) } else { Err(WriteError::Refused(refusal)) }
            }
            ApplyOutcome::Refused(refusal) => Err(WriteError::Refused(refusal)),
        }
    }

    /// Boxed, because [`Self::propose`] calls it.
    fn propose_alone<'a>(
        &'a self,
        term: Option<Term>,
        txn: Txn,
        now: Timestamp,
        row_lock: &'a mut RowLockGuard,
    ) -> BoxFuture<'a, Result<Commit, WriteError>> {
        Box::pin(async move { self.propose(term, &Combining::Never, txn, now, row_lock).await })
    }

    fn are_writes_held(&self) -> bool {
        self.is_closed.load(Ordering::SeqCst) || self.are_writes_paused(Scope::Shared)
    }

    /// Caches don't contain proposed rows, so a later member would miss such a write.
    pub(super) fn is_combinable<'k>(&self, mut written: impl Iterator<Item = &'k RowKey>) -> bool {
        !self.are_writes_held() && !written.any(|key| self.caches.covers_core_row(key))
    }

    pub(super) async fn commit_in_group<F: Future<Output = GroupOutcome>>(
        &self,
        term: Option<Term>,
        combining: &Combining,
        batch: Batch,
        tracked: Option<TrackedWrite>,
        row_lock: &mut RowLockGuard,
        propose: impl FnOnce(Option<Term>, Batch) -> F,
    ) -> Result<Commit, WriteError> {
        let outcome = match combining {
            Combining::MustJoin(_) if !self.is_combinable(batch.ops.iter().map(Op::key)) => {
                return Ok(Commit::Retry(Cause::CannotJoinGroup));
            }
            Combining::MustJoin(view) => self.combiner.join(view, &*self.store, term, batch, row_lock).await,
            _ => self.combiner.lead(&*self.store, term, batch, row_lock, propose).await,
        };
        match outcome {
            GroupOutcome::Committed(positions) => {
                let view = self.store.reader();
                tracked.iter().for_each(|write| write.committed(&positions, &*view));
                // The proposed rows that the request has read are in this view only.
                if let Some(footprint) = Footprint::current() {
                    footprint.observe(view);
                }
                Ok(Commit::Done(positions))
            }
            GroupOutcome::Aborted => Ok(Commit::Retry(Cause::GroupAborted)),
            GroupOutcome::Unknown => Err(CommitError::Unknown.into()),
        }
    }

    /// A rejection may concern one member only. Each gets its own error in a later attempt, which it runs alone.
    async fn propose_group(&self, term: Option<Term>, batch: Batch) -> GroupOutcome {
        if self.are_writes_held() {
            return GroupOutcome::Aborted;
        }
        match self.raft.propose_in(term, &Command::Write(batch)).await {
            Ok(ApplyOutcome::Committed(positions)) => GroupOutcome::Committed(positions),
            Ok(ApplyOutcome::Conflict(_) | ApplyOutcome::Refused(_))
            | Err(CommitError::NotLeader { .. } | CommitError::TooLarge { .. } | CommitError::DiskFull) => GroupOutcome::Aborted,
            Err(CommitError::Unknown) => GroupOutcome::Unknown,
        }
    }

    /// Holds a rejected write while this cluster is being demoted. Returns true if the demotion was cancelled, so that it can run again.
    async fn wait_for_demotion(&self, command: &Command) -> bool {
        let deadline = Instant::now() + FAILOVER_WAIT_MAX;
        while (self.store.role().is_demoting() || self.store.dr_role().is_demoting()) && Instant::now() < deadline {
            tokio::time::sleep(FAILOVER_POLL_INTERVAL).await;
        }
        let may = self.store.capabilities();
        matches!(command, Command::Write(batch) if batch.ops.iter().all(|op| may.may_write(op.key().scope)))
    }

    /// Runs `change` in a transaction and commits it. Retries on a conflict.
    ///
    /// # Errors
    /// See [`WriteError`].
    pub async fn write<T>(&self, mut change: impl FnMut(&mut Txn) -> Result<T, EngineError> + Send) -> Result<T, WriteError> {
        let mut row_lock = RowLockGuard::default();
        for _ in 0..CONFLICT_RETRIES_MAX {
            let mut txn = self.begin()?;
            let done = change(&mut txn)?;
            if self.commit_with_lock(txn, self.now(), &mut row_lock).await?.is_done() {
                return Ok(done);
            }
        }
        Err(WriteError::Conflict)
    }

    /// Calls `change` for each item. Begins another transaction whenever one is half full.
    ///
    /// # Errors
    /// See [`WriteError`]. Earlier transactions stay committed.
    pub async fn write_each<T: Sync>(
        &self,
        mut items: &[T],
        change: impl Fn(&mut Txn, &T) -> Result<(), EngineError> + Sync,
    ) -> Result<(), WriteError> {
        while !items.is_empty() {
            let written = self.write(|txn| {
                let mut count = 0;
                while count < items.len() && !txn.is_half_full() {
                    change(txn, &items[count])?;
                    count += 1;
                }
                Ok(count)
            });
            items = &items[written.await?..];
        }
        Ok(())
    }

    /// Reports whether any row is stored below `prefix`.
    ///
    /// # Errors
    /// If storage cannot be read.
    pub fn has_rows(&self, prefix: &KeyPrefix) -> Result<bool, BarrierError> {
        let view = observed(self.store.reader());
        Ok(!view.list(prefix, None, 1)?.is_empty())
    }
}
