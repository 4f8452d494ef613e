//! Loaded PKCS #11 libraries. A library has one state in a process, which all seals and managed keys that name it share.
//!
//! Many libraries detect tokens and connect to their module only in `C_Initialize`. So a library is finalized after a failed call, once no
//! other call has a session in it, and the next call initializes it again.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use cryptoki::context::{CInitializeArgs, CInitializeFlags, Pkcs11};
use cryptoki::error::{Error, RvError};
use parking_lot::Mutex;

use super::sessions::SessionPool;
use super::{Token, failed};
use crate::kms::KeyError;

/// Libraries by their canonical path. They are never unloaded, because they may have started threads.
static LIBRARIES: Mutex<BTreeMap<PathBuf, Arc<Mutex<Library>>>> = Mutex::new(BTreeMap::new());

/// The pool of each token, under all of its names.
pub(super) type Pools = Mutex<BTreeMap<Token, Arc<SessionPool>>>;

#[derive(Default)]
struct Library {
    context: Option<Pkcs11>,
    pools: Arc<Pools>,
    /// Number of running calls.
    calls: usize,
    /// Whether a call has failed since the library was initialized.
    has_failed: bool,
}

/// Runs `call` with the initialized library at `path`. Blocks.
pub(super) fn with_library<T>(path: &str, call: impl FnOnce(&Pkcs11, &Pools) -> Result<T, KeyError>) -> Result<T, KeyError> {
    let canonical = Path::new(path).canonicalize().unwrap_or_else(|_| path.into());
    let library = LIBRARIES.lock().entry(canonical).or_default().clone();
    let context = library.lock().begin_call(path)?;
    let pools = library.lock().pools.clone();
    let result = call(&context, &pools);
    library.lock().end_call(context, matches!(result, Err(KeyError::Missing(_) | KeyError::Unavailable(_))));
    result
}

impl Library {
    fn begin_call(&mut self, path: &str) -> Result<Pkcs11, String> {
        let context = match self.context.clone() {
            Some(context) => context,
            None => self.context.insert(Pkcs11::new(path).map_err(failed("failed to load the library"))?).clone(),
        };
        match context.initialize(CInitializeArgs::new(CInitializeFlags::OS_LOCKING_OK)) {
            Ok(()) | Err(Error::Pkcs11(RvError::CryptokiAlreadyInitialized, _)) => self.calls += 1,
            Err(error) => return Err(failed("failed to initialize the library")(error)),
        }
        Ok(context)
    }

    fn end_call(&mut self, context: Pkcs11, has_failed: bool) {
        self.calls -= 1;
        self.has_failed |= has_failed;
        if self.calls == 0 && std::mem::take(&mut self.has_failed) {
            self.pools.lock().clear();
            // The error of the call is reported. If the library stays initialized, the next failure finalizes it.
            let _ = context.finalize();
        }
    }
}
