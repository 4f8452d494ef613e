//! Password rotation of static roles: existing accounts of an external system, whose passwords change by schedule or on request.
//!
//! The next password is stored before the external system receives it, and replaces the current one afterwards. So a node that fails never
//! loses the password, and a retry sets the same one.

use serde::Serialize;

use super::{StoredObject, rotation_queue};
use crate::undo::{Undo, UndoOutcome};
use crate::{Call, EngineError, ExternalTask, Mount, PeriodicContext, Reply, Storage};
use coffer_types::{Timestamp, fields_of};

/// Delay in seconds before an unfinished rotation is queued again: a replaced primary may have started it.
const RETRY_AFTER: u64 = 3600;

/// Reason of a rotation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RotationTrigger {
    /// A client has requested the rotation.
    Request,
    /// The rotation was scheduled.
    Schedule,
}

/// Static role whose password rotates.
pub trait PasswordRotation: StoredObject + Clone {
    /// External task that sets the next password.
    type Task: Serialize;

    /// Generates the next password, unless an unfinished rotation has one already.
    ///
    /// # Errors
    /// If there is no valid configuration.
    fn prepare_rotation(&mut self, trigger: RotationTrigger, mount: &Mount, storage: &mut Storage<'_>) -> Result<(), EngineError>;
    /// Returns the external task that sets the next password of the role `name`.
    fn rotation_task(name: &str) -> Self::Task;
    /// Interval between rotations, in seconds. Zero: the role has another schedule.
    fn rotation_period(&self) -> u64;
    /// Time of the next rotation, in seconds since the epoch.
    fn due(&self) -> u64;
    /// Sets the time of the next rotation.
    fn set_due(&mut self, due: u64);
    /// Reports whether both roles manage the same account.
    fn has_same_account(&self, other: &Self) -> bool;
    /// Returns the role with the settings of `former`, and with its own passwords.
    #[must_use]
    fn with_settings_of(self, former: &Self, now: Timestamp) -> Self;
    /// Takes the account of a deleted role back.
    ///
    /// # Errors
    /// If another object manages the account.
    fn reclaim_account(&mut self, _name: &str, _storage: &mut Storage<'_>) -> Result<(), EngineError> {
        Ok(())
    }

    /// Restores the settings of a role. The role keeps the newest password of its account.
    ///
    /// # Errors
    /// If the former role is no longer retained.
    fn undo(undo: &mut Undo<'_>) -> Result<UndoOutcome, EngineError> {
        let name = undo.name;
        let (former, current) = match undo.load::<Self>()? {
            (None, None) => return Ok(UndoOutcome::Unchanged),
            (Some(former), current) if current.as_ref().is_none_or(|current| current.has_same_account(&former)) => (former, current),
            _ => return Ok(UndoOutcome::Kept("it has the only copy of its account's credential, so an undo doesn't remove it".to_owned())),
        };
        let newest = undo.find_last(undo.row, |storage| Ok(Self::load(storage, name)?.filter(|role| role.has_same_account(&former))))?;
        let mut role = newest.unwrap_or_else(|| former.clone()).with_settings_of(&former, undo.call.now);
        match &current {
            Some(current) if fields_of(current) == fields_of(&role) => return Ok(UndoOutcome::Unchanged),
            Some(_) => {}
            None => role.reclaim_account(name, &mut undo.current)?,
        }
        role.store(&mut undo.current, name, current.as_ref());
        Ok(UndoOutcome::Restored)
    }

    /// Stores the role and its position in the rotation queue. `existing`: the stored role.
    fn store(&self, storage: &mut Storage<'_>, name: &str, existing: Option<&Self>) {
        rotation_queue::schedule(storage, name, existing.map(Self::due), self.due());
        storage.put_json(&Self::row(name), self);
    }

    /// Deletes the stored role `name`. The account keeps its current password.
    fn remove(&self, storage: &mut Storage<'_>, name: &str) {
        rotation_queue::cancel(storage, name, self.due());
        storage.delete(&Self::row(name));
    }

    /// Stores the next password and returns the external task that sets it.
    ///
    /// # Errors
    /// Those of [`Self::prepare_rotation`].
    fn start_rotation(
        mut self,
        trigger: RotationTrigger,
        name: &str,
        existing: Option<&Self>,
        (now, mount): (Timestamp, &Mount),
        storage: &mut Storage<'_>,
    ) -> Result<Reply, EngineError> {
        self.prepare_rotation(trigger, mount, storage)?;
        self.set_due(now.secs() + self.rotation_period().max(RETRY_AFTER));
        self.store(storage, name, existing);
        Ok(Reply::empty().with_external_task(fields_of(&Self::rotation_task(name))))
    }

    /// Handler: rotates the password of the role in the request's path now.
    ///
    /// # Errors
    /// `missing` if the role does not exist.
    fn rotate_now(call: &Call<'_>, storage: &mut Storage<'_>, missing: impl FnOnce(&str) -> String) -> Result<Reply, EngineError> {
        let name = Self::name(call)?;
        let role = Self::load(storage, &name)?.ok_or_else(|| EngineError::Invalid(missing(&name)))?;
        role.clone().start_rotation(RotationTrigger::Request, &name, Some(&role), (call.now, call.mount), storage)
    }

    /// Starts the rotation of the role that is overdue the longest. For [`crate::Engine::next_external_task`].
    ///
    /// # Errors
    /// If storage fails.
    fn rotate_next_due(due: &PeriodicContext<'_>, storage: &mut Storage<'_>) -> Result<Option<ExternalTask>, EngineError> {
        let Some(name) = rotation_queue::take_next_due(due, storage)? else { return Ok(None) };
        let Some(role) = Self::load(storage, &name)? else { return Ok(None) };
        match role.clone().start_rotation(RotationTrigger::Schedule, &name, Some(&role), (due.clock.now(), due.mount), storage) {
            // An operator must correct the configuration. Other roles must not wait for that.
            Err(EngineError::Invalid(error) | EngineError::AsFailure(error)) => {
                tracing::warn!(role = name, error, "failed to rotate a password");
                let mut postponed = role.clone();
                postponed.set_due(due.clock.now().secs() + RETRY_AFTER);
                postponed.store(storage, &name, Some(&role));
                Ok(None)
            }
            started => Ok(started?.intent),
        }
    }

    /// Returns the error for clients that read a password which is not known yet. `is_rotating`: a rotation has started.
    fn unknown_password(name: &str, is_rotating: bool) -> EngineError {
        let text = match is_rotating {
            true => "its password could not be changed yet. Coffer retries; a write to rotate-role retries now and returns the error",
            false => "its current password is unknown until the first rotation; a write to rotate-role changes it now",
        };
        EngineError::Unavailable(format!("static role {name:?}: {text}"))
    }
}
