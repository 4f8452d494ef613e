//! Passwords and bcrypt hashes. A hash takes about fifty milliseconds of CPU time, so a thread pool computes it.
//!
//! The pool runs one hash per processor, because unauthenticated clients can request logins. A bounded number waits, and further requests are
//! refused.

use std::sync::LazyLock;

use coffer_crypto::{Entropy, entropy};
use coffer_pool::{CpuPool, CpuPoolError};
use coffer_sdk::{EngineError, FieldData};
use coffer_types::Secret;
use coffer_types::limits::PASSWORD_HASHES_WAITING_MAX;

/// Work factor of new hashes, as in Vault. Simulations use the minimum, because hashes took two thirds of their time.
const COST: u32 = if cfg!(feature = "sim") { 4 } else { 10 };
/// Accepted work factors of imported hashes. Lower ones are weak, and higher ones would let logins overload the node.
const IMPORTED_COSTS: std::ops::RangeInclusive<u32> = 5..=12;
/// Number of bytes that bcrypt uses of a password.
const PASSWORD_BYTES_MAX: usize = 72;

/// Hash for users that don't exist. No password matches it.
static NOBODY: LazyLock<String> = LazyLock::new(|| {
    bcrypt::hash_with_salt(b"nobody", COST, [0; 16]).map(|parts| parts.to_string()).expect("a fixed password within bcrypt's limits")
});

/// New password in a request.
pub(super) enum NewPassword {
    Password(Secret<String>),
    Hash(String),
}

/// Reads the password or hash from a request.
pub(super) fn given(data: &FieldData) -> Result<Option<NewPassword>, EngineError> {
    let password = data.text("password")?.filter(|text| !text.is_empty());
    let hash = data.text("password_hash")?.filter(|text| !text.is_empty());
    match (password, hash) {
        (Some(_), Some(_)) => Err(EngineError::invalid("only one of password or password_hash may be provided")),
        (Some(password), None) if password.len() > PASSWORD_BYTES_MAX => {
            Err(EngineError::invalid("password has more than 72 bytes, the limit of bcrypt"))
        }
        (Some(password), None) => Ok(Some(NewPassword::Password(Secret::new(password)))),
        (None, Some(hash)) => {
            let is_fine = hash.parse::<bcrypt::HashParts>().is_ok_and(|parts| IMPORTED_COSTS.contains(&parts.get_cost()));
            if is_fine {
                Ok(Some(NewPassword::Hash(hash)))
            } else {
                Err(EngineError::invalid("password_hash must be a bcrypt hash with cost 5 to 12"))
            }
        }
        (None, None) => Ok(None),
    }
}

/// Returns the hash to store.
pub(super) async fn hash(given: NewPassword, source: &dyn Entropy) -> Result<String, EngineError> {
    match given {
        NewPassword::Hash(hash) => Ok(hash),
        NewPassword::Password(password) => {
            let salt = entropy::random(source);
            blocking(move || bcrypt::hash_with_salt(password.expose().as_bytes(), COST, salt).map(|parts| parts.to_string())).await
        }
    }
}

/// Verifies a password. Without a hash, it takes as long and fails.
pub(super) async fn verify(password: String, hash: Option<String>) -> Result<bool, EngineError> {
    let password = Secret::new(password);
    blocking(move || {
        let is_known = hash.is_some();
        let hash = hash.unwrap_or_else(|| NOBODY.clone());
        let fits = password.expose().len() <= PASSWORD_BYTES_MAX;
        let input = if fits { password.expose().as_bytes() } else { b"" };
        bcrypt::verify(input, &hash).map(|is_right| is_right && is_known && fits)
    })
    .await
}

static WORKERS: LazyLock<CpuPool> = LazyLock::new(|| CpuPool::new(PASSWORD_HASHES_WAITING_MAX));

async fn work_on<T: Send + 'static>(workers: &'static CpuPool, work: impl FnOnce() -> T + Send + 'static) -> Result<T, EngineError> {
    workers.run(work).await.map_err(|why| match why {
        CpuPoolError::Busy => EngineError::Unavailable("too many logins at one time, try again later".to_owned()),
        CpuPoolError::BrokenOff => EngineError::Internal("the password pool has stopped".to_owned()),
    })
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T, bcrypt::BcryptError> + Send + 'static) -> Result<T, EngineError> {
    work_on(&WORKERS, work).await?.map_err(|error| EngineError::Internal(format!("bcrypt: {error}")))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[tokio::test]
    async fn hashes_are_computed_concurrently_with_a_bounded_queue() {
        let workers: &'static CpuPool = Box::leak(Box::new(CpuPool::of(2, PASSWORD_HASHES_WAITING_MAX)));
        let at_once: &'static AtomicUsize = Box::leak(Box::default());
        let (go, wait) = std::sync::mpsc::channel::<()>();
        let wait = std::sync::Arc::new(parking_lot::Mutex::new(wait));
        let works: Vec<_> = (0..PASSWORD_HASHES_WAITING_MAX + 2)
            .map(|_| {
                let wait = wait.clone();
                tokio::spawn(work_on(workers, move || {
                    let together = at_once.fetch_add(1, Ordering::SeqCst) + 1;
                    wait.lock().recv().unwrap();
                    at_once.fetch_sub(1, Ordering::SeqCst);
                    together
                }))
            })
            .collect();
        while !workers.is_full() {
            tokio::task::yield_now().await;
        }
        let refused = work_on(workers, || 0).await.unwrap_err();
        assert!(matches!(refused, EngineError::Unavailable(_)), "{refused}");
        works.iter().for_each(|_| go.send(()).unwrap());
        for work in works {
            assert!(work.await.unwrap().unwrap() <= 2);
        }
    }
}
