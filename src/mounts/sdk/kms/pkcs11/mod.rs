//! PKCS #11 modules. `cryptoki` calls the vendor's library. Seals and managed keys share the sessions and the PIN state of a token.

pub mod gcm;
mod key;
mod library;
mod objects;
mod sessions;

use std::collections::BTreeMap;
use std::sync::Arc;

use cryptoki::context::Pkcs11;
use cryptoki::error::{Error, RvError};
use cryptoki::session::{Session, UserType};
use cryptoki::slot::Slot;
use cryptoki::types::AuthPin;
use parking_lot::Mutex;

use super::KeyError;
use coffer_crypto::mac::sha256;
use coffer_types::Secret;
pub use key::TYPE;
use library::{Pools, with_library};
pub use sessions::SessionMode;
use sessions::{PinHash, SessionPool};

/// Errors of rejected logins, by the PIN, and the serial number and label of the token. Modules lock the user after a few of them.
static REJECTIONS: Mutex<BTreeMap<(PinHash, [String; 2]), String>> = Mutex::new(BTreeMap::new());

/// Slot of the module.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Token {
    /// Number of the slot.
    Slot(u64),
    /// Label of the token in the slot.
    Label(String),
}

impl Token {
    fn pool(&self, library: &Pkcs11, pools: &Pools) -> Result<Arc<SessionPool>, String> {
        if let Some(pool) = pools.lock().get(self) {
            return Ok(pool.clone());
        }
        let slot = self.slot(library)?;
        let mut pools = pools.lock();
        let pool = pools.entry(Self::Slot(slot.id())).or_insert_with(|| Arc::new(SessionPool::new(slot))).clone();
        pools.insert(self.clone(), pool.clone());
        Ok(pool)
    }

    fn slot(&self, library: &Pkcs11) -> Result<Slot, String> {
        let error = failed("failed to log in to the module");
        match self {
            Self::Slot(number) => Slot::try_from(*number).map_err(error),
            Self::Label(label) => {
                let has_label = |slot: &Slot| library.get_token_info(*slot).is_ok_and(|token| token.label() == label);
                library
                    .get_slots_with_token()
                    .map_err(error)?
                    .into_iter()
                    .find(has_label)
                    .ok_or_else(|| format!("the module has no token {label:?}"))
            }
        }
    }
}

/// The user of a token. Doesn't log in again once the module has rejected the PIN.
#[derive(Debug)]
pub struct TokenUser {
    library: String,
    token: Token,
    pin: Secret<String>,
}

impl TokenUser {
    /// Doesn't load the library at this path yet.
    pub fn new(library: String, token: Token, pin: Secret<String>) -> Self {
        Self { library, token, pin }
    }

    /// Runs `call` in a session. Blocks.
    ///
    /// # Errors
    /// If the login or the call fails.
    pub fn with_session<T>(&self, mode: SessionMode, call: impl FnOnce(&Session) -> Result<T, KeyError>) -> Result<T, KeyError> {
        with_library(&self.library, |library, pools| {
            let pool = self.token.pool(library, pools)?;
            pool.run(library, mode, &self.pin_hash(), |session| self.log_in(library, pool.slot, session), call)
        })
    }

    /// Allows one more login with a rejected PIN.
    fn allow_login(&self) {
        let own = self.pin_hash();
        REJECTIONS.lock().retain(|(pin, _), _| *pin != own);
    }

    fn pin_hash(&self) -> PinHash {
        sha256(self.pin.expose().as_bytes()).to_vec()
    }

    fn log_in(&self, library: &Pkcs11, slot: Slot, session: &Session) -> Result<(), KeyError> {
        let error = failed("failed to log in to the module");
        let token = library.get_token_info(slot).map_err(&error)?;
        if matches!(&self.token, Token::Label(label) if label != token.label()) {
            return Err("the slot has another token now".to_owned().into());
        }
        let attempt = (self.pin_hash(), [token.serial_number(), token.label()].map(str::to_owned));
        if let Some(rejection) = REJECTIONS.lock().get(&attempt) {
            return Err(KeyError::WrongPin(rejection.clone()));
        }
        match session.login(UserType::User, Some(&AuthPin::from(self.pin.expose().clone()))) {
            // This is the only session, so the module was logged in by other means.
            Ok(()) | Err(Error::Pkcs11(RvError::UserAlreadyLoggedIn, _)) => Ok(()),
            Err(reason @ Error::Pkcs11(RvError::PinIncorrect | RvError::PinLocked | RvError::PinInvalid | RvError::PinLenRange, _)) => {
                let rejection = format!("{}; logins are stopped to avoid a lockout", error(reason));
                REJECTIONS.lock().insert(attempt, rejection.clone());
                Err(KeyError::WrongPin(rejection))
            }
            Err(reason) => Err(error(reason).into()),
        }
    }
}

/// Returns a function that describes an error, with the module's code.
pub fn failed(what: &str) -> impl Fn(Error) -> String {
    move |error| match error {
        Error::Pkcs11(code, function) => format!("{what}: {function:?} returned {code:?}"),
        error => format!("{what}: {error}"),
    }
}
