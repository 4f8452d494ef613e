//! Limits failed attempts at passcodes per entity and method.

use std::collections::HashMap;

use parking_lot::Mutex;

use super::rows::TotpMethod;
use coffer_types::Timestamp;

/// Maximum number of remembered pairs of entity and method.
const PAIRS_MAX: usize = 65_536;

/// Recent failed attempts by entity and method.
#[derive(Debug, Default)]
pub(super) struct Attempts(Mutex<HashMap<(String, String), FailedAttempts>>);

#[derive(Clone, Copy, Debug)]
struct FailedAttempts {
    count: u64,
    /// In seconds since the epoch.
    until: u64,
}

impl Attempts {
    /// Checks whether another attempt is allowed. The error is the number of seconds to wait.
    pub(super) fn may_try(&self, entity: &str, method: &TotpMethod, now: Timestamp) -> Result<(), u64> {
        let failures = self.0.lock();
        let failed = failures.get(&(entity.to_owned(), method.id.clone())).filter(|failed| failed.until > now.secs());
        match failed {
            Some(failed) if failed.count >= method.max_validation_attempts => Err(failed.until - now.secs()),
            _ => Ok(()),
        }
    }

    pub(super) fn record_failure(&self, entity: &str, method: &TotpMethod, now: Timestamp) {
        let mut failures = self.0.lock();
        if failures.len() >= PAIRS_MAX {
            failures.retain(|_, failed| failed.until > now.secs());
        }
        let failed = failures.entry((entity.to_owned(), method.id.clone())).or_insert(FailedAttempts { count: 0, until: 0 });
        if failed.until <= now.secs() {
            failed.count = 0;
        }
        failed.count += 1;
        // Count until none of the guessed passcodes can be valid any more.
        failed.until = now.secs() + method.period * (2 * method.skew + 1);
    }

    pub(super) fn record_success(&self, entity: &str, method: &TotpMethod) {
        self.0.lock().remove(&(entity.to_owned(), method.id.clone()));
    }
}
