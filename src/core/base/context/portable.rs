//! Commits transactions with portable rows. A secondary runs them itself, and its primary commits their shared part.

use std::sync::Arc;

use tokio::sync::RwLockWriteGuard;
use tokio::time::timeout;

use super::{Cause, Commit, NodeContext, RemoteCommit, SiteSet, WriteError};
use crate::base::combining::GroupOutcome;
use crate::base::row_locks::RowLockGuard;
use crate::base::{Combining, CommitError, Footprint, Placement, WaitCause, WaitTimer, keys, portable};
use coffer_barrier::{BarrierError, SharedPart, Txn, Write, decrypt_value};
use coffer_sdk::{EngineError, Mount};
use coffer_state_machine::{Batch, Precondition, WalPositions};
use coffer_types::limits::FAILOVER_WAIT_MAX;
use coffer_types::{KeyPrefix, Scope, Term, Timestamp};

const RESTORING: &str = "a snapshot is being restored, try again later";
const STOPPING: &str = "this node is stopping";

impl NodeContext {
    /// Connects the replication set, once.
    pub fn set_sites(&self, sites: &Arc<dyn SiteSet>) {
        self.sites.get_or_init(|| Arc::downgrade(sites));
    }

    pub(crate) fn sites(&self) -> Result<Arc<dyn SiteSet>, EngineError> {
        self.sites.get().and_then(std::sync::Weak::upgrade).ok_or_else(|| EngineError::Unavailable(STOPPING.to_owned()))
    }

    /// Decides where `mount` stores a token, lease or certificate that `txn` issues.
    pub fn placement(&self, txn: &Txn, mount: &Mount) -> Placement {
        let Ok(sites) = self.sites() else { return Placement::Local };
        if mount.scope != Scope::Shared || !sites.issues_portable(mount.id.as_str()) {
            Placement::Local
        } else if txn.allows_portable() && !sites.is_cut_off() && !self.may_have_wrong_clock() {
            Placement::Portable
        } else {
            Placement::Fallback
        }
    }

    /// Returns the scopes in which this cluster revokes the tokens and leases of removed mounts, namespaces and entities.
    pub(crate) fn swept_scopes(&self) -> &'static [Scope] {
        if self.store.capabilities().shared_writes { &portable::SCOPES } else { &[Scope::Local] }
    }

    /// Returns the folders that contain all rows of portable tokens and leases, and no others.
    pub(crate) fn portable_folders(&self) -> Result<Vec<KeyPrefix>, EngineError> {
        let mut folders = Vec::from(portable::FOLDERS.map(|folder| KeyPrefix::new(Scope::Shared, [keys::OWN, folder].concat())));
        folders.push(KeyPrefix::new(Scope::Shared, format!("{}/", keys::CUBBYHOLE_ID)));
        folders.extend(self.namespaces()?.below("").map(|entry| keys::token_accessors(Scope::Shared, &entry.namespace.id)));
        Ok(folders)
    }

    /// Waits for the commits of portable rows in flight, and holds later ones until the guard is dropped.
    pub(crate) async fn freeze_portable_rows(&self) -> RwLockWriteGuard<'_, ()> {
        self.portable_writes.write().await
    }

    pub(super) fn is_forwarded(&self, txn: &Txn) -> bool {
        txn.writes(Scope::Shared) && txn.reader().role().is_secondary()
    }

    pub(super) async fn commit_portable(
        &self,
        term: Option<Term>,
        combining: &Combining,
        mut txn: Txn,
        now: Timestamp,
        row_lock: &mut RowLockGuard,
    ) -> Result<Commit, WriteError> {
        if self.is_forwarded(&txn) {
            let _wait = WaitTimer::start(WaitCause::OtherSites);
            return self.commit_forwarded(term, combining, txn, now, row_lock).await;
        }
        let needs_confirmation = txn.needs_confirmation();
        txn.mark_critical();
        let permit = timeout(FAILOVER_WAIT_MAX, self.portable_writes.read()).await;
        let permit = permit.map_err(|_| EngineError::Unavailable(RESTORING.to_owned()))?;
        let commit = self.propose(term, combining, txn, now, row_lock).await?;
        drop(permit);
        if needs_confirmation && commit.is_done() {
            let _wait = WaitTimer::start(WaitCause::OtherSites);
            self.sites()?.confirm().await?;
        }
        Ok(commit)
    }

    /// Writers of one row share a commit on the primary, as they share a log entry there.
    async fn commit_forwarded(
        &self,
        term: Option<Term>,
        combining: &Combining,
        txn: Txn,
        now: Timestamp,
        row_lock: &mut RowLockGuard,
    ) -> Result<Commit, WriteError> {
        if !self.row_locks.acquire(self.row_locks.rows_to_lock(txn.written_rows()), row_lock).await {
            return Ok(Commit::Retry(Cause::RowLocked));
        }
        let written = || txn.written_rows().map(|(key, _)| key);
        if let Some(group) = self.combiner.blocking_group(written().chain(row_lock.keys()), combining) {
            group.flush().await;
            return Ok(Commit::Retry(Cause::RowProposed));
        }
        // A group has one message, with the set's level and without a local part.
        let is_raised = Footprint::current().is_some_and(|footprint| footprint.state().is_raised);
        let is_plain = !is_raised && !txn.needs_confirmation() && written().all(|key| key.scope == Scope::Shared);
        let may_combine = is_plain && self.is_combinable(written());
        match combining {
            // The transaction has read proposed rows, which may never be committed.
            Combining::MustJoin(_) if !may_combine => return Ok(Commit::Retry(Cause::CannotJoinGroup)),
            Combining::MustJoin(_) => {}
            Combining::MayOpen if may_combine && row_lock.has_waiters() => {}
            Combining::MayOpen | Combining::Never => return self.commit_through_primary(term, txn, now, row_lock).await,
        }
        self.commit_in_group(term, combining, txn.into_batch(now), None, row_lock, |term, batch| self.forward_group(term, batch)).await
    }

    /// A refusal may concern one member only. Each gets its own error in a later attempt, which it runs alone.
    async fn forward_group(&self, term: Option<Term>, batch: Batch) -> GroupOutcome {
        match self.forward_batch(term, batch).await {
            Ok(RemoteCommit::Done(position)) => GroupOutcome::Committed(WalPositions { performance: position, ..self.store.positions() }),
            Err(WriteError::Commit(CommitError::Unknown)) => GroupOutcome::Unknown,
            Ok(RemoteCommit::Conflict | RemoteCommit::Promoted) | Err(_) => GroupOutcome::Aborted,
        }
    }

    async fn forward_batch(&self, term: Option<Term>, batch: Batch) -> Result<RemoteCommit, WriteError> {
        self.prove_term(term).await?;
        let view = self.store.reader();
        let mut part = SharedPart { read: Vec::new(), written: Vec::new() };
        for Precondition::Unchanged { key, since } in batch.preconditions {
            if view.get(&key).map_err(BarrierError::from)?.map(|row| row.revision) != since {
                return Ok(RemoteCommit::Conflict);
            }
            part.read.extend((key.scope == Scope::Shared).then_some(key));
        }
        let keyring = self.keys()?.keyring.clone();
        for op in batch.ops {
            // A writer of local rows has joined the group.
            if op.key().scope != Scope::Shared {
                return Ok(RemoteCommit::Conflict);
            }
            let plaintext = op.value().map(|value| decrypt_value(&keyring, op.key(), value)).transpose()?;
            part.written.push((op.key().clone(), plaintext.map_or(Write::Delete, Write::Put)));
        }
        let needs_confirmation = false;
        self.sites()?.commit_on_primary(part, &*view, needs_confirmation).await
    }

    /// No entry of this cluster's log proves the term of a commit on the primary.
    async fn prove_term(&self, term: Option<Term>) -> Result<(), EngineError> {
        if term.is_some() {
            self.raft.read_barrier().await.map_err(|error| EngineError::Unavailable(error.to_string()))?;
        }
        Ok(())
    }

    /// Commits the shared part on the primary, and then the local part here. Row locks keep other writers from the local rows in between.
    async fn commit_through_primary(
        &self,
        term: Option<Term>,
        mut txn: Txn,
        now: Timestamp,
        row_lock: &mut RowLockGuard,
    ) -> Result<Commit, WriteError> {
        self.prove_term(term).await?;
        // Only the primary judges the shared rows: it may merge a change that would be a conflict here.
        let part = txn.take_shared();
        if !txn.is_current_in(&*self.store.reader())? {
            return Ok(Commit::Retry(Cause::RowChanged));
        }
        // New rows that no client has learned of only expire. A request that has spent a use must not run again.
        let mut may_retry = true;
        for (key, _) in &part.written {
            may_retry &= txn.reader().get(key).map_err(BarrierError::from)?.is_none();
        }
        let position = match self.sites()?.commit_on_primary(part, &**txn.reader(), txn.needs_confirmation()).await? {
            RemoteCommit::Done(position) => position,
            RemoteCommit::Conflict => return Ok(Commit::Retry(Cause::RowChanged)),
            RemoteCommit::Promoted => return Ok(Commit::Retry(Cause::RoleChanged)),
        };
        // The sweep of a local token that was revoked concurrently may have missed its new lease.
        if may_retry && !txn.is_current_in(&*self.store.reader())? {
            return Ok(Commit::Retry(Cause::RowChanged));
        }
        match self.propose(term, &Combining::Never, txn, now, row_lock).await {
            Ok(Commit::Done(positions)) => Ok(Commit::Done(WalPositions { performance: position, ..positions })),
            failed if may_retry => failed,
            _ => Err(CommitError::Unknown.into()),
        }
    }
}
