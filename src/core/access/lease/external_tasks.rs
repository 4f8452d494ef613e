//! Outbox for external tasks, which engines run in other systems at least once. The task is stored in the same log entry as the request's
//! writes, then it runs, then another entry deletes it.
//!
//! The next active node finds tasks of a crashed node through the expiration queue ([`super::ExpirationWorker`]). If the task belongs to a
//! lease, the lease is revoked, because no client received the response. Other tasks are retried until they succeed or can never succeed.

use std::sync::Arc;
use std::time::Duration;

use futures::TryFutureExt as _;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use tokio::time::timeout;

use super::sweep::ExpirationEntry;
use super::{LeaseManager, metrics};
use crate::access::StoredLease;
use crate::base::row_locks::RowLockGuard;
use crate::base::{WriteError, keys, portable};
use coffer_barrier::Txn;
use coffer_crypto::entropy::random_base62;
use coffer_sdk::root_rotation::FailingRotation;
use coffer_sdk::root_rotation::Progress;
use coffer_sdk::{EngineError, ExternalTask, Mount};
use coffer_types::Scope;
use coffer_types::Timestamp;
use coffer_types::limits::CONFLICT_RETRIES_MAX;

/// Default timeout of one attempt.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(30);
/// Time after its timeout at which a task counts as abandoned: its own request has ended by then.
const ABANDONED_AFTER_MS: u64 = 30_000;
const ID_CHARS: usize = 24;
const LEASE_REMOVED: &str = "the lease was removed while its secret was created";
const LEASE_REVOKED: &str = "the lease was revoked while its secret was created";

/// Stored task.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct StoredExternalTask {
    mount_id: String,
    /// Whether the task belongs to a lease. The lease has the same id and can't be revoked before the task ends.
    is_leased: bool,
    intent: ExternalTask,
    due_ms: u64,
    failures: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    timeout_secs: Option<u64>,
    /// See [`TaskOwner::Primary`].
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    needs_primary: bool,
    /// Whether the task waits until a secondary has the rows, at every durability level.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    needs_replica: bool,
    /// Whether the lease was revoked, so that no client may receive its secret.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_cancelled: bool,
    /// The error of the last attempt.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

/// Options of an external task.
#[derive(Clone, Copy, Debug, Default)]
pub struct TaskOptions {
    /// Timeout of one attempt, instead of the default.
    pub timeout: Option<Duration>,
    /// Whether the task replaces a credential, which a failover must not lose.
    pub needs_replica: bool,
}

/// Owner of an external task.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TaskOwner<'a> {
    /// The lease with this id.
    Lease(&'a str),
    /// This cluster, in any role.
    Cluster,
    /// Shared data. The task waits while this cluster is a secondary, which would change a credential and fail to store it.
    Primary,
}

impl StoredExternalTask {
    fn timeout(&self) -> Duration {
        self.timeout_secs.map_or(ATTEMPT_TIMEOUT, Duration::from_secs)
    }
}

impl LeaseManager {
    /// Stores a task and returns its id for [`Self::run_task`].
    pub fn add_task(
        &self,
        txn: &mut Txn,
        mount: &Mount,
        owner: TaskOwner<'_>,
        intent: ExternalTask,
        TaskOptions { timeout, needs_replica }: TaskOptions,
        now: Timestamp,
    ) -> String {
        let (id, is_leased) = match owner {
            TaskOwner::Lease(id) => (id.to_owned(), true),
            TaskOwner::Cluster | TaskOwner::Primary => (random_base62(self.ctx.entropy.as_ref(), ID_CHARS), false),
        };
        // The primary decides by its own clock when the task of a portable lease is abandoned.
        let skew = self.ctx.sites().ok().filter(|_| portable::is_portable(&id)).map_or(Duration::ZERO, |sites| sites.clock_skew());
        let due_ms = now.0 + (timeout.unwrap_or(ATTEMPT_TIMEOUT) + skew).as_secs() * 1000 + ABANDONED_AFTER_MS;
        let stored = StoredExternalTask {
            mount_id: mount.id.to_string(),
            is_leased,
            intent,
            due_ms,
            failures: 0,
            timeout_secs: timeout.map(|timeout| timeout.as_secs()),
            needs_primary: owner == TaskOwner::Primary,
            needs_replica,
            is_cancelled: false,
            error: None,
        };
        Self::write_intent(txn, &id, &stored);
        id
    }

    /// Stores a task that no request waits for. The expiration worker runs it.
    pub fn schedule_task(&self, txn: &mut Txn, mount: &Mount, intent: ExternalTask, now: Timestamp) {
        let id = random_base62(self.ctx.entropy.as_ref(), ID_CHARS);
        let (mount_id, needs_primary) = (mount.id.to_string(), txn.writes(Scope::Shared));
        let stored = StoredExternalTask {
            mount_id,
            intent,
            due_ms: now.0,
            needs_primary,
            needs_replica: needs_primary,
            ..StoredExternalTask::default()
        };
        Self::write_intent(txn, &id, &stored);
    }

    /// Makes the request that creates the secret of the lease `id` fail. The lease is revoked when its task has ended. Returns false if
    /// it has ended already.
    pub(super) fn cancel_creation(txn: &mut Txn, id: &str, now: Timestamp) -> Result<bool, EngineError> {
        let Some(stored) = txn.get_json::<StoredExternalTask>(&keys::external_task(id))? else { return Ok(false) };
        txn.put_json(keys::external_task(id), &StoredExternalTask { is_cancelled: true, ..stored });
        Self::expire_now(txn, id, now)?;
        txn.mark_critical();
        if portable::is_portable(id) {
            txn.require_confirmation();
        }
        Ok(true)
    }

    pub(super) fn mount_of_task(txn: &mut Txn, id: &str) -> Option<String> {
        let stored: StoredExternalTask = txn.get_json(&keys::external_task(id)).ok()??;
        Some(stored.mount_id)
    }

    /// Returns the mount id of each rotation that has failed, among the first `limit` tasks of this cluster.
    pub(crate) fn failing_rotations(&self, txn: &mut Txn, limit: usize) -> Result<Vec<(String, FailingRotation)>, EngineError> {
        let mut rotations = Vec::new();
        for id in txn.children(&keys::external_tasks(Scope::Local), None, limit)? {
            let Some(task) = txn.get_json::<StoredExternalTask>(&keys::external_task(&id))?.filter(|task| task.failures > 0) else {
                continue;
            };
            rotations.extend(
                self.mounts
                    .rotated_path(&task.mount_id, &task.intent)?
                    .map(|path| (task.mount_id, FailingRotation { path, error: task.error })),
            );
        }
        Ok(rotations)
    }

    fn write_intent(txn: &mut Txn, id: &str, stored: &StoredExternalTask) {
        txn.put_json(keys::expiration(stored.due_ms, &format!("intent/{id}")), &true);
        txn.put_json(keys::external_task(id), stored);
    }

    fn end_intent(txn: &mut Txn, id: &str, stored: &StoredExternalTask) {
        txn.delete(keys::expiration(stored.due_ms, &format!("intent/{id}")));
        txn.delete(keys::external_task(id));
        // A successor that still had the task would revoke the lease.
        if portable::is_portable(id) {
            txn.require_confirmation();
        }
    }

    /// Runs a task that a request has stored, and returns the engine's result.
    ///
    /// # Errors
    /// If the task failed. A lease that belongs to it is revoked. Other tasks are retried, unless they can never succeed.
    pub async fn run_task(&self, id: &str) -> Result<Map<String, Value>, EngineError> {
        let stored: Option<StoredExternalTask> = self.begin()?.get_json(&keys::external_task(id))?;
        let tried = timeout(stored.unwrap_or_default().timeout(), self.try_intent(id)).await;
        // The task may still take effect. Whatever it created is revoked once the task counts as abandoned.
        let Ok(done) = tried else { return Err(EngineError::Unavailable("the external system did not respond in time".to_owned())) };
        let error = match done {
            Ok(told) => return Ok(told),
            Err(error) => error,
        };
        metrics::intent_failed();
        self.revoke_or_retry(id, &error).await?;
        Err(error)
    }

    /// Runs a task in the background, after the client has received its response. If this node stops before, the next active node finds the
    /// task.
    pub fn spawn_task(self: &Arc<Self>, id: &str) {
        let (leases, id) = (self.clone(), id.to_owned());
        self.spawn(async move {
            if let Err(error) = leases.run_task(&id).await {
                tracing::warn!(%error, "the external task of a request failed");
            }
        });
    }

    /// Runs `task` until this node is no longer active.
    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let mut background = self.background.lock();
        while background.try_join_next().is_some() {}
        background.spawn(task);
    }

    /// Aborts all background tasks, because this node is no longer active.
    pub(super) fn abort_tasks(&self) {
        self.background.lock().abort_all();
    }

    async fn try_intent(&self, id: &str) -> Result<Map<String, Value>, EngineError> {
        let may_rotate = !self.begin()?.exists(&keys::lease(id))?;
        let _rotation_guard = if may_rotate { Some(self.ctx.rotations.read().await) } else { None };
        let mut row_lock = RowLockGuard::default();
        for _ in 0..CONFLICT_RETRIES_MAX {
            let (mut txn, now) = (self.begin()?, self.ctx.now());
            let Some(stored) = txn.get_json::<StoredExternalTask>(&keys::external_task(id))? else {
                // A failover has lost a portable lease, or the primary has revoked it as abandoned.
                return if portable::is_portable(id) { Err(EngineError::invalid_as_failure(LEASE_REMOVED)) } else { Ok(Map::new()) };
            };
            if stored.is_cancelled {
                return Err(EngineError::invalid_as_failure(LEASE_REVOKED));
            }
            let is_shared = !stored.is_leased && self.mounts.facts(&stored.mount_id).is_some_and(|mount| !mount.is_local);
            let scope = if is_shared { Scope::Shared } else { Scope::Local };
            self.permit_task(&stored, scope).await?;
            if !stored.is_leased {
                // A rotation: the stored task may have the only copy of the new password.
                txn.mark_critical();
            }
            self.ctx.confirm_task(scope, txn.is_critical()).await?;
            if stored.needs_replica {
                self.ctx.confirm_rotation(scope).await?;
            }
            // This cluster may have been demoted during that wait.
            self.permit_task(&stored, scope).await?;
            let mut data = self.mounts.run_external_task(&stored.mount_id, id, &stored.intent, now, &mut txn).await?;
            if let Some(Value::Object(internal)) = data.remove(ExternalTask::LEASE_DATA) {
                drop(row_lock);
                return self.complete_lease(id, &stored, &internal).await.map(|()| data);
            }
            self.mounts.record_rotation(&stored.mount_id, &stored.intent, None, &mut txn)?;
            Self::end_intent(&mut txn, id, &stored);
            if self.ctx.commit_with_lock(txn, now, &mut row_lock).await.map_err(EngineError::from)?.is_done() {
                return Ok(data);
            }
        }
        Err(WriteError::Conflict.into())
    }

    async fn permit_task(&self, task: &StoredExternalTask, scope: Scope) -> Result<(), EngineError> {
        self.ctx.permit_external_change(scope).await?;
        if scope == Scope::Shared && task.needs_primary && !self.ctx.store.capabilities().shared_writes {
            return Err(EngineError::Unavailable("this cluster is no longer the primary that has started the task".to_owned()));
        }
        Ok(())
    }

    /// Ends the task of the lease `id`, and adds its result to the lease. A conflict doesn't repeat the task.
    async fn complete_lease(&self, id: &str, stored: &StoredExternalTask, internal: &Map<String, Value>) -> Result<(), EngineError> {
        let is_cancelled = self.ctx.write(|txn| {
            let current = txn.get_json::<StoredExternalTask>(&keys::external_task(id))?;
            Self::end_intent(txn, id, stored);
            let Some(StoredLease::Secret(mut lease)) = txn.get_json(&keys::lease(id))? else {
                return Err(EngineError::invalid_as_failure(LEASE_REMOVED));
            };
            lease.internal.extend(internal.clone());
            txn.put_json(keys::lease(id), &StoredLease::Secret(lease));
            Ok(current.is_some_and(|task| task.is_cancelled))
        });
        // The revocation needs the result too, so it is stored in both cases.
        if is_cancelled.await? { Err(EngineError::invalid_as_failure(LEASE_REVOKED)) } else { Ok(()) }
    }

    /// After a failure: revokes the lease of the task, deletes a task that can never succeed, and keeps others for a retry.
    async fn revoke_or_retry(&self, id: &str, error: &EngineError) -> Result<(), EngineError> {
        let now = self.ctx.now();
        let written = self.ctx.write(|txn| {
            let Some(mut stored) = txn.get_json::<StoredExternalTask>(&keys::external_task(id))? else { return Ok(()) };
            Self::end_intent(txn, id, &stored);
            if stored.is_leased {
                Self::expire_now(txn, id, now)?;
            } else if !matches!(error, EngineError::Invalid(_) | EngineError::RolledBack(_)) {
                stored.failures += 1;
                stored.error = Some(error.to_string());
                stored.due_ms = now.0 + self.retry_delay_ms(stored.failures);
                Self::write_intent(txn, id, &stored);
                self.mounts.record_rotation(&stored.mount_id, &stored.intent, Some(error), txn)?;
            }
            Ok(())
        });
        written.await.map_err(EngineError::from)
    }

    async fn run_without_request(&self, id: &str, task: &StoredExternalTask) -> Result<(), EngineError> {
        let attempt = async {
            let tried = timeout(task.timeout(), self.try_intent(id)).await;
            tried.map_err(|_| EngineError::Unavailable("no response in time".to_owned()))?
        };
        let Some(path) = self.mounts.rotated_path(&task.mount_id, &task.intent)? else { return attempt.await.map(drop) };
        let rotation =
            Box::pin(attempt.map_ok(|result| {
                if result.contains_key(ExternalTask::MISSED_WINDOW) { Progress::MissedWindow } else { Progress::Rotated }
            }));
        self.ctx.auditor()?.audit_rotation(&task.mount_id, &path, rotation).await.map(drop)
    }

    /// Handles an abandoned task.
    ///
    /// # Errors
    /// If the result can't be stored.
    pub(super) async fn settle_abandoned_task(&self, due: &ExpirationEntry, id: &str) -> Result<(), EngineError> {
        let mut txn = self.begin()?;
        let Some(stored) = txn.get_json::<StoredExternalTask>(&keys::external_task(id))?.filter(|stored| stored.due_ms == due.at_ms) else {
            txn.delete(due.row.clone());
            return self.settle(txn, self.ctx.now()).await;
        };
        if stored.is_leased {
            tracing::warn!(lease = id, "a request ended before its external task, revoking its lease");
            Self::end_intent(&mut txn, id, &stored);
            Self::expire_now(&mut txn, id, self.ctx.now())?;
            return self.settle(txn, self.ctx.now()).await;
        }
        drop(txn);
        if let Some(warning) = self.ctx.hold_warning()?.filter(|_| stored.needs_primary) {
            return self.revoke_or_retry(id, &EngineError::Unavailable(warning.to_owned())).await;
        }
        let Err(error) = self.run_without_request(id, &stored).await else { return Ok(()) };
        metrics::intent_failed();
        let (mount, rotates) =
            (self.mounts.path_of(&stored.mount_id), self.mounts.rotated_path(&stored.mount_id, &stored.intent).ok().flatten());
        tracing::warn!(mount = mount.unwrap_or(stored.mount_id), rotates, failures = stored.failures + 1, %error, "an external task of a mount failed and will be retried");
        self.revoke_or_retry(id, &error).await
    }
}
