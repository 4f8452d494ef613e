//! Brings the copy of one secret up to date.

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use tokio::time::timeout;

use super::queue::Task;
use super::remote_kv::{Change, Failure, Hop, Session, TransferError, Wanted, plan};
use super::rows::{Ending, MountState, SecretId};
use super::worker::{REPEAT_AFTER, Worker};
use crate::base::sync_keys;
use coffer_crypto::entropy::random_uuid;
use coffer_sdk::{EngineError, FieldData, Operation, Request};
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

/// The result of a transfer.
#[derive(Default)]
pub(super) struct Delivery {
    pub has_changed_copy: bool,
    /// Time at which the secret is deleted without a write.
    pub expires: Option<Timestamp>,
    /// Set if an attempt has had an unknown outcome.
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
            let delivery = self.call(secret, |session| async move { self.transfer(&session, secret, cause).await });
            delivery.await.map(Option::unwrap_or_default)
        };
        let (delivery, has_failed) = self.retry(attempt).await;
        Delivery { repeat_at: has_failed.then(|| self.now().plus(REPEAT_AFTER)), ..delivery }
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
        calls: impl Fn(Arc<Session>) -> F,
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

    /// The order of the steps keeps a late or replaced sender from overwriting a newer value: the version of the copy is older than the
    /// secret that is read after it, and is the condition of the write.
    async fn transfer(&self, session: &Session, secret: &SecretId, cause: Cause) -> Result<Delivery, TransferError> {
        let copy = session.read_metadata(secret.path()).await?;
        self.source.ctx.raft.read_barrier().await.map_err(|error| EngineError::Unavailable(error.to_string()))?;
        let Some((accessor, wanted)) = self.wanted(secret)? else { return Ok(Delivery::default()) };
        let expires = if let Wanted::Secret(current) = &wanted { current.expires } else { None };
        let hop = Hop { accessor: &accessor, destination: &self.destination.name, generation: self.generation };
        let change = match plan(session.target(), &hop, copy.as_ref(), &wanted, self.now())? {
            Some(Change::Write { secret: current, metadata: None, .. })
                if cause == Cause::Check && session.has_data(secret.path(), current).await? =>
            {
                None
            }
            change => change,
        };
        if let Some(change) = &change {
            self.source.ctx.confirm_task(Scope::Shared, false).await?;
            self.source.permit()?;
            self.apply_audited(session, secret, &accessor, change).await?;
        }
        Ok(Delivery { has_changed_copy: change.is_some(), expires, repeat_at: None })
    }

    /// Returns the accessor of the secret's mount, and the state that the copy should have. `None` if the copy can't be identified.
    fn wanted(&self, secret: &SecretId) -> Result<Option<(String, Wanted)>, EngineError> {
        let (source, destination, mut txn) = (&self.source, &self.destination, self.source.begin()?);
        let mut associations = Vec::new();
        for (_, association) in source.index.associations_of(secret)?.iter().filter(|(id, _)| *id == destination.id) {
            associations.extend(destination.association(&mut txn, association)?);
        }
        let is_kept = destination.ending != Some(Ending::Purge)
            && associations.iter().any(|association| !association.is_removing)
            && source.mount_state(destination, secret.mount_id())? != MountState::Gone;
        let wanted = if is_kept { source.read(destination, secret)?.map_or(Wanted::Deleted, Wanted::Secret) } else { Wanted::Removed };
        let of_mount = source.mounted(destination, secret.mount_id())?.map(|mounted| mounted.mount.accessor.clone());
        Ok(associations.pop().map(|association| association.accessor).or(of_mount).map(|accessor| (accessor, wanted)))
    }

    async fn apply_audited(&self, session: &Session, secret: &SecretId, accessor: &str, change: &Change<'_>) -> Result<(), TransferError> {
        let path = format!("{}/copies/{accessor}/{}", self.destination.api_path(), secret.path());
        let path = ApiPath::parse(&path).map_err(|error| TransferError::Refused(format!("the transfer can't be audited: {error}")))?;
        let mut request = Request::internal(RequestId::new(random_uuid(self.source.ctx.entropy.as_ref())), path);
        match change {
            Change::Write { secret, .. } => request.data = FieldData(object(json!({ "version": secret.version }))),
            Change::Destroy { .. } | Change::Remove => request.operation = Operation::Delete,
        }
        let mut result = Ok(());
        let transfer = async {
            result = session.apply(secret.path(), change).await;
            result.as_ref().err().map(ToString::to_string)
        };
        self.source.ctx.auditor()?.audit_transfer(request, Box::pin(transfer)).await?;
        result
    }
}
