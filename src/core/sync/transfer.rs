//! The common steps of all transfers. A transfer brings the copies of one secret up to date.

use std::time::Duration;

use serde_json::json;
use tokio::time::timeout;

use super::connection::Session;
use super::error::{Failure, TransferError};
use super::marker::Hop;
use super::named::NamingRule;
use super::queue::Task;
use super::rows::{Ending, MountState, SecretId};
use super::worker::{REPEAT_AFTER, Worker};
use crate::base::sync_keys;
use coffer_crypto::entropy::random_uuid;
use coffer_sdk::{CurrentSecret, EngineError, FieldData, Operation, Request};
use coffer_types::{ApiPath, RequestId, Scope, Timestamp, object};

/// With more refusals, the destination itself is at fault, and nothing passes it.
const REFUSALS_MAX: usize = 1000;
/// Number of attempts that a changed copy or a rejected token may cause without a pause.
const RESTARTS_MAX: usize = 3;
/// A slower transfer releases its shared slot, so that silent destinations can't hold them all.
const PROGRESS_TIME: Duration = Duration::from_secs(1);

/// The cause of a transfer.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    /// Writes even an equal value, which voids earlier calls that are still on their way.
    Change,
    Check,
}

/// The state that a copy should have.
pub enum CopyState {
    Secret(CurrentSecret),
    /// No data, until the secret is written again.
    Deleted,
    /// No trace, because its association is removed.
    Removed,
}

/// The intended result of a transfer.
pub(super) struct Goal {
    /// Accessor of the secret's mount.
    pub accessor: String,
    pub wanted: CopyState,
    /// The rule of the newest association.
    pub naming: Option<NamingRule>,
}

impl Goal {
    pub fn secret(&self) -> Option<&CurrentSecret> {
        if let CopyState::Secret(secret) = &self.wanted { Some(secret) } else { None }
    }

    pub fn expires(&self) -> Option<Timestamp> {
        self.secret()?.expires
    }
}

/// The result of a transfer.
#[derive(Default)]
pub(super) struct Delivery {
    pub has_changed_copy: bool,
    /// Time at which the secret is deleted without a write.
    pub expires: Option<Timestamp>,
    /// Set if an earlier call may still arrive.
    pub repeat_at: Option<Timestamp>,
}

struct CopyLock<'w>(&'w Worker, &'w SecretId);

impl Drop for CopyLock<'_> {
    fn drop(&mut self) {
        self.0.state.lock().locked.remove(self.1);
        self.0.unlocked.notify_waiters();
    }
}

impl Worker {
    pub(super) async fn send_change(&self, mut task: Task) -> (Task, Option<Timestamp>) {
        let delivery = self.deliver(&task.secret, Cause::Change).await;
        task.repeat_at = task.repeat_at.max(delivery.repeat_at);
        (task, delivery.expires)
    }

    /// Returns once the destination has the current state of `secret`, or its refusal is stored.
    pub(super) async fn deliver(&self, secret: &SecretId, cause: Cause) -> Delivery {
        let attempt = || async move {
            let _lock = self.lock_copy(secret).await;
            let delivery = self.call(secret, |session| async move {
                match session {
                    Session::RemoteKv(session) => self.transfer_to_kv(&session, secret, cause).await,
                    Session::Named(session) => self.transfer_by_name(&session, secret, cause).await,
                }
            });
            delivery.await.map(Option::unwrap_or_default)
        };
        let (delivery, has_failed) = self.retry(attempt).await;
        Delivery { repeat_at: has_failed.then(|| self.now().plus(REPEAT_AFTER)).or(delivery.repeat_at), ..delivery }
    }

    async fn lock_copy<'w>(&'w self, secret: &'w SecretId) -> CopyLock<'w> {
        loop {
            let unlocked = self.unlocked.notified();
            if self.state.lock().locked.insert(secret.clone()) {
                return CopyLock(self, secret);
            }
            unlocked.await;
        }
    }

    /// Runs `calls` for a secret or a folder in a slot, and stores whether the destination has refused them. `None` is a refusal.
    pub(super) async fn call<T, F: Future<Output = Result<T, TransferError>>>(
        &self,
        secret: &SecretId,
        calls: impl Fn(Session) -> F,
    ) -> Result<Option<T>, Failure> {
        let mut was_forbidden = false;
        for _ in 0..RESTARTS_MAX {
            let result = match self.in_slot(calls(self.session().await)).await {
                Ok(value) => Ok(value),
                Err(TransferError::Failed(failure)) => return Err(failure),
                Err(TransferError::Mismatch) => continue,
                // The next session has a new token.
                Err(TransferError::Forbidden(_)) if !std::mem::replace(&mut was_forbidden, true) => continue,
                Err(TransferError::Forbidden(reason) | TransferError::Refused(reason)) => Err(reason),
            };
            self.record_contact();
            self.store_refusal(secret, result.as_ref().err()).await?;
            return Ok(result.ok());
        }
        Err(Failure::external(format!("the copy of {:?} keeps changing at the destination", secret.path())))
    }

    async fn in_slot<T>(&self, calls: impl Future<Output = T>) -> T {
        let _own = self.slots.acquire().await;
        let shared = tokio::select! {
            biased;
            slot = self.reserved_slot.acquire() => slot,
            slot = self.source.transfer_slots.acquire() => slot,
        };
        let mut calls = Box::pin(calls);
        if let Ok(result) = timeout(PROGRESS_TIME, &mut calls).await {
            return result;
        }
        drop(shared);
        calls.await
    }

    async fn store_refusal(&self, secret: &SecretId, reason: Option<&String>) -> Result<(), Failure> {
        {
            let refusals = &self.state.lock().refusals;
            match (refusals.get(secret), reason) {
                (stored, _) if stored == reason => return Ok(()),
                (None, Some(reason)) if refusals.len() >= REFUSALS_MAX => {
                    return Err(Failure::denied(format!("more than {REFUSALS_MAX} secrets are refused, the last with: {reason}")));
                }
                _ => {}
            }
        }
        let key = sync_keys::refusal(&self.destination.id, secret.as_str());
        let written = self.source.ctx.write(|txn| {
            match reason {
                Some(reason) => txn.put_json(key.clone(), reason),
                None => txn.delete(key.clone()),
            }
            Ok(())
        });
        written.await.map_err(EngineError::from)?;
        let refusals = &mut self.state.lock().refusals;
        match reason {
            Some(reason) => refusals.insert(secret.clone(), reason.clone()),
            None => refusals.remove(secret),
        };
        Ok(())
    }

    /// Returns the state that the copies of `secret` should have. `None` if they can't be identified.
    pub(super) fn goal(&self, secret: &SecretId) -> Result<Option<Goal>, EngineError> {
        let (source, destination, mut txn) = (&self.source, &self.destination, self.source.begin()?);
        let mut associations = Vec::new();
        for (_, association) in source.index.associations_of(secret)?.iter().filter(|(id, _)| *id == destination.id) {
            associations.extend(destination.association(&mut txn, association)?);
        }
        let newest = associations.into_iter().max_by_key(|association| (!association.is_removing, association.updated_ms));
        let is_kept = destination.ending != Some(Ending::Purge)
            && newest.as_ref().is_some_and(|association| !association.is_removing)
            && source.mount_state(destination, secret.mount_id())? != MountState::Gone;
        let wanted =
            if is_kept { source.read(destination, secret)?.map_or(CopyState::Deleted, CopyState::Secret) } else { CopyState::Removed };
        let of_mount = source.mounted(destination, secret.mount_id())?.map(|mounted| mounted.mount.accessor.clone());
        let (accessor, naming) = newest.map(|association| (association.accessor, association.naming)).unzip();
        Ok(accessor.or(of_mount).map(|accessor| Goal { accessor, wanted, naming: naming.flatten() }))
    }

    /// As [`Self::goal`], with every write that was acknowledged before this call.
    ///
    /// A transfer calls this after it has read the copy, whose version is the condition of its write. So a late or replaced sender can't
    /// overwrite a newer value.
    pub(super) async fn current_goal(&self, secret: &SecretId) -> Result<Option<Goal>, EngineError> {
        self.source.ctx.raft.read_barrier().await.map_err(|error| EngineError::Unavailable(error.to_string()))?;
        self.goal(secret)
    }

    pub(super) fn hop<'h>(&'h self, goal: &'h Goal) -> Hop<'h> {
        Hop { accessor: &goal.accessor, destination: &self.destination.name, generation: self.generation }
    }

    /// Runs the `calls` that change copies, if this node may still send, and audits them.
    pub(super) async fn change_copies(
        &self,
        secret: &SecretId,
        goal: &Goal,
        calls: impl Future<Output = Result<(), TransferError>> + Send,
    ) -> Result<(), TransferError> {
        self.source.ctx.confirm_task(Scope::Shared, false).await?;
        self.source.permit()?;
        let path = format!("{}/copies/{}/{}", self.destination.api_path(), goal.accessor, secret.path());
        let path = ApiPath::parse(&path).map_err(|error| TransferError::Refused(format!("the transfer can't be audited: {error}")))?;
        let mut request = Request::internal(RequestId::new(random_uuid(self.source.ctx.entropy.as_ref())), path);
        match goal.secret() {
            Some(secret) => request.data = FieldData(object(json!({ "version": secret.version }))),
            None => request.operation = Operation::Delete,
        }
        let mut result = Ok(());
        let transfer = async {
            result = calls.await;
            result.as_ref().err().map(ToString::to_string)
        };
        self.source.ctx.auditor()?.audit_transfer(request, Box::pin(transfer)).await?;
        result
    }
}
