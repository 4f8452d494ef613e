//! An account of the directory, with its current, last and next password.
//!
//! The next password is stored before the directory gets it, and replaces the current one afterwards. So a node that fails never loses the
//! password, and a retry sets the same one.

use serde::{Deserialize, Serialize};

use super::directory::Session;
use super::{Ldap, config};
use coffer_sdk::root_rotation::check_static_account;
use coffer_sdk::{EngineError, Mount, Storage};

/// Longest username, in bytes. It is part of row names.
const USERNAME_BYTES_MAX: usize = 256;

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Account {
    pub(super) username: String,
    /// Distinguished name. Empty: the directory is searched for the username.
    pub(super) dn: String,
    /// Current password. Empty until the first rotation.
    pub(super) password: String,
    pub(super) last_password: String,
    /// Next password while a rotation is running.
    pub(super) next_password: Option<String>,
}

impl Account {
    /// Sets the next password. One that exists already is kept: the directory may have it, although the result was lost.
    pub(super) fn set_next(&mut self, password: String) {
        if let Some(unfinished) = self.next_password.replace(password) {
            self.last_password = unfinished;
        }
    }

    /// Sets the next password in the directory and returns the account as `row` must store it. `None`: no rotation is running.
    pub(super) async fn change_password(
        &self,
        engine: &Ldap,
        session: &mut Session,
        row: &str,
        storage: &mut Storage<'_>,
    ) -> Result<Option<Self>, EngineError> {
        let (Some(next), Some(revision)) = (self.next_password.clone(), storage.revision(row)?) else { return Ok(None) };
        // Without the lock, the row has changed since the read: the commit would conflict, and the task runs again.
        let Some(_lock) = engine.rotation_locks.lock_if_current(row, revision).await else { return Ok(None) };
        if let Err(error) = session.set_password(&self.username, &self.dn, &next).await
            && !engine.has_changed(session, self, &next).await.unwrap_or(false)
        {
            return Err(error);
        }
        Ok(Some(Self { password: next, last_password: self.password.clone(), next_password: None, ..self.clone() }))
    }
}

/// Row of a username. Directories ignore case too.
fn managed(username: &str) -> String {
    format!("managed/{}", username.to_lowercase())
}

/// Assigns an account to `owner`, the path of a role or set: only one of them may change the password.
///
/// # Errors
/// If the account has another owner.
pub(super) fn claim(storage: &mut Storage<'_>, username: &str, owner: &str) -> Result<(), EngineError> {
    if username.is_empty() {
        return Err(EngineError::invalid("username must not be empty"));
    }
    if username.len() > USERNAME_BYTES_MAX {
        return Err(EngineError::invalid(format!("a username may have {USERNAME_BYTES_MAX} bytes at most")));
    }
    match storage.get_json::<String>(&managed(username))? {
        Some(other) if other != owner => {
            Err(EngineError::invalid(format!("{username:?} is already managed by the secrets engine, at {other}")))
        }
        _ => {
            storage.put_json(&managed(username), &owner);
            Ok(())
        }
    }
}

/// Checks that no configuration logs in as `dn`.
pub(super) fn check_unused(
    engine: &Ldap,
    mount: &Mount,
    dn: &str,
    session: &Session,
    storage: &mut Storage<'_>,
) -> Result<(), EngineError> {
    if dn.eq_ignore_ascii_case(&session.config.binddn) {
        return Err(EngineError::invalid(format!(
            "{dn:?} is the account that Coffer itself logs in with: rotate-root changes its password"
        )));
    }
    check_static_account(engine, mount, config::ROW, dn, storage)
}

/// Removes the owner of an account.
pub(super) fn release(storage: &mut Storage<'_>, username: &str) {
    storage.delete(&managed(username));
}
