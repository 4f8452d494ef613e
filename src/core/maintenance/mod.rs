//! The work of jobs, and the search for cleanups that are due.
//!
//! A deletion commits a tombstone, and a job removes the rest. Every cluster of a replication set deletes its own rows: the primary
//! deletes shared rows, a secondary the local rows of a shared mount. In a set, local rows are deleted only for a tombstone or a
//! [`keys::deletion`], which prove an operator's call. While the history retains a tombstone, its job only revokes leases, and runs again
//! afterwards.
//!
//! Not here: storing, retrying and cancelling jobs (`jobs`).

mod discovery;
mod identity_cleanup;
mod mount_change;
mod mount_cleanup;
mod namespace_cleanup;
mod restored;
#[cfg(test)]
mod tests;

use std::sync::{Arc, Weak};
use std::time::Duration;

use async_trait::async_trait;

pub(crate) use discovery::CleanupDiscovery;

use crate::access::lease::{LeaseManager, OnFailure};
use crate::base::{NodeContext, WriteError, keys};
use crate::history::{HistoryReader, Retention};
use crate::jobs::{JobExecutor, JobKind, JobSpec, JobStore, ProgressCounter, ReportPublisher, UndoExecutor};
use crate::mounts::{MountTable, tidy_mount};
use coffer_barrier::Txn;
use coffer_sdk::EngineError;
use coffer_state_machine::SyncState;
use coffer_types::{KeyPrefix, RowKey, Scope};

/// Interval at which a job checks a condition that it waits for.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Executes all kinds of jobs.
pub(crate) struct Maintenance {
    pub ctx: Arc<NodeContext>,
    pub jobs: Arc<JobStore>,
    pub mounts: Arc<MountTable>,
    pub leases: Arc<LeaseManager>,
    pub reports: Weak<dyn ReportPublisher>,
    pub undos: Weak<dyn UndoExecutor>,
}

#[async_trait]
impl JobExecutor for Maintenance {
    async fn run(&self, spec: &JobSpec, progress: &ProgressCounter) -> Result<(), EngineError> {
        match &spec.kind {
            JobKind::RevokePrefix { prefix } => self.leases.bulk(OnFailure::Stop, progress).revoke_prefix(prefix).await,
            JobKind::RevokeForce { prefix } => self.leases.bulk(OnFailure::Forget, progress).revoke_prefix(prefix).await,
            JobKind::DisableMount { mount_id } | JobKind::MoveMount { mount_id, .. } => self.drain_mount(mount_id, spec, progress).await,
            JobKind::CleanUpMount { mount_id } => self.clean_up_mount(mount_id, &spec.path, progress).await,
            JobKind::CleanUpIdentity { id } => self.clean_up_identity(id, progress).await,
            JobKind::RevokeEntities => self.leases.expire_earlier_epochs(&self.jobs, progress).await,
            JobKind::TidyMount { mount_id } => tidy_mount(&self.ctx, &self.mounts, &self.leases, mount_id, progress).await,
            JobKind::ReportMount { mount_id } => upgrade(&self.reports)?.publish_backlog(mount_id, progress).await,
            JobKind::Undo { .. } => upgrade(&self.undos)?.continue_undo(&spec.kind.job_id(), progress).await,
            JobKind::CleanUpNamespace { id } => self.clean_up_namespace(id, &spec.path, progress).await,
        }
    }

    fn complete(&self, spec: &JobSpec, txn: &mut Txn) -> Result<(), EngineError> {
        txn.history_notes().author = spec.author();
        match &spec.kind {
            JobKind::DisableMount { mount_id } => self.disable_mount(txn, mount_id, spec),
            JobKind::MoveMount { mount_id, to_namespace, to } => self.move_mount(txn, mount_id, spec, to_namespace, to),
            _ => Ok(()),
        }
    }
}

fn upgrade<T: ?Sized>(service: &Weak<T>) -> Result<Arc<T>, EngineError> {
    service.upgrade().ok_or_else(|| EngineError::Unavailable("the core has stopped".to_owned()))
}

impl Maintenance {
    fn begin(&self) -> Result<Txn, WriteError> {
        Ok(self.ctx.begin()?)
    }

    fn may_write(&self, scope: Scope) -> bool {
        self.ctx.store.capabilities().may_write(scope)
    }

    fn writable_scopes(&self) -> Vec<Scope> {
        [Scope::Shared, Scope::Local].into_iter().filter(|scope| self.may_write(*scope)).collect()
    }

    /// Waits for the end of a comparison, during which the rows of mounts and namespaces may be missing.
    async fn until_repaired(&self) {
        while self.ctx.store.role().sync() == Some(SyncState::Repairing) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Reports whether the local rows of the missing mount or namespace `id` may be deleted.
    fn is_deleted(&self, id: &str, tombstone: &RowKey) -> Result<bool, EngineError> {
        let mut txn = self.begin()?;
        Ok(txn.reader().role().set().is_none() || txn.exists(tombstone)? || txn.exists(&keys::deletion(id))?)
    }

    /// Returns what the history needs of the mount or namespace with this tombstone.
    fn retention(&self, txn: &Txn, tombstone: &RowKey) -> Result<Option<Retention>, EngineError> {
        Ok(HistoryReader::new(&self.ctx, txn)?.retention(tombstone)?)
    }

    async fn delete_rows(&self, prefix: &KeyPrefix, progress: &ProgressCounter) -> Result<(), EngineError> {
        let deleted = self.jobs.change_rows(prefix, progress, |txn, row| {
            txn.history_notes().is_exempt = true;
            txn.delete(row.clone());
            Ok(())
        });
        deleted.await
    }

    /// Deletes the tombstone of the mount or namespace `id`. Leaves a [`keys::deletion`] for secondaries, which may never have seen it.
    async fn delete_tombstone(&self, tombstone: &RowKey, id: &str) -> Result<(), EngineError> {
        let deleted = self.ctx.write(|txn| {
            txn.history_notes().is_exempt = true;
            txn.delete(tombstone.clone());
            if tombstone.scope == Scope::Shared && txn.reader().role().is_primary() {
                txn.put_json(keys::deletion(id), &true);
            }
            Ok(())
        });
        Ok(deleted.await?)
    }
}
