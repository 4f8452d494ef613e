//! Session pool of one token. A login applies to all of its sessions, and the module checks no PIN until the last one is closed.

use cryptoki::context::Pkcs11;
use cryptoki::session::{Session, SessionState};
use cryptoki::slot::Slot;
use parking_lot::{Mutex, RwLock, RwLockWriteGuard};

use super::failed;
use crate::kms::KeyError;

/// Modules limit the sessions of all their clients together.
const IDLE_MAX: usize = 8;

pub(super) type PinHash = Vec<u8>;

/// The kind of session that a call needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SessionMode {
    /// For signatures and encryption.
    ReadOnly,
    /// For the generation of keys too.
    ReadWrite,
    /// Like `ReadWrite`, after a login that proves that the PIN is still valid.
    NewLogin,
}

pub(super) struct SessionPool {
    pub slot: Slot,
    /// PIN of the present login. Calls hold it for reading.
    login: RwLock<Option<PinHash>>,
    /// Sessions, and whether each is read-only.
    idle: Mutex<Vec<(Session, bool)>>,
}

impl SessionPool {
    pub fn new(slot: Slot) -> Self {
        Self { slot, login: RwLock::default(), idle: Mutex::default() }
    }

    /// Runs `call` in a session. Calls `log_in` first, unless the present login was made with `pin`.
    pub fn run<T>(
        &self,
        library: &Pkcs11,
        mode: SessionMode,
        pin: &PinHash,
        log_in: impl FnOnce(&Session) -> Result<(), KeyError>,
        call: impl FnOnce(&Session) -> Result<T, KeyError>,
    ) -> Result<T, KeyError> {
        let is_read_only = mode == SessionMode::ReadOnly;
        let reuse = |login: &Option<PinHash>| {
            let is_valid = mode != SessionMode::NewLogin && login.as_ref() == Some(pin);
            is_valid.then(|| self.take(library, is_read_only).ok().filter(is_logged_in)).flatten()
        };
        let login = self.login.read();
        let (_login, session) = match reuse(&login) {
            Some(session) => (login, session),
            None => {
                drop(login);
                let mut login = self.login.write();
                let session = match reuse(&login) {
                    Some(session) => session,
                    None => {
                        *login = None;
                        self.idle.lock().clear();
                        let session = self.take(library, is_read_only)?;
                        log_in(&session)?;
                        *login = Some(pin.clone());
                        session
                    }
                };
                (RwLockWriteGuard::downgrade(login), session)
            }
        };
        let result = call(&session);
        // A failed call may leave an operation active in its session.
        let mut idle = self.idle.lock();
        if result.is_ok() && idle.len() < IDLE_MAX {
            idle.push((session, is_read_only));
        }
        result
    }

    fn take(&self, library: &Pkcs11, is_read_only: bool) -> Result<Session, String> {
        let idle = self.idle.lock().extract_if(.., |(_, mode)| *mode == is_read_only).next();
        match idle {
            Some((session, _)) => Ok(session),
            None if is_read_only => library.open_ro_session(self.slot),
            None => library.open_rw_session(self.slot),
        }
        .map_err(failed("failed to log in to the module"))
    }
}

/// A restart of the module ends sessions and logins.
fn is_logged_in(session: &Session) -> bool {
    session.get_session_info().is_ok_and(|info| matches!(info.session_state(), SessionState::RoUser | SessionState::RwUser))
}
