//! Tidying: deletes expired orders, and unused accounts if `tidy_acme` is set.

use super::account::{self, ACCOUNTS};
use super::order;
use super::problem::AcmeError;
use coffer_sdk::{AlarmClock, EngineError, Page, Storage};

/// Maximum number of orders or accounts per transaction.
const PART: usize = 100;

fn engine(refusal: AcmeError) -> EngineError {
    match refusal {
        AcmeError::Engine(error) => error,
        AcmeError::Problem(problem) => EngineError::Internal(problem.detail),
    }
}

/// Deletes a part of the expired orders with their authorizations. Returns whether there may be more.
pub fn orders(storage: &mut Storage<'_>, clock: &AlarmClock) -> Result<bool, EngineError> {
    order::remove_ended(storage, clock, PART).map_err(engine)
}

/// Deletes accounts after `after` without orders since `end`, in seconds since 1970. Returns their number, and where to continue.
pub fn accounts(storage: &mut Storage<'_>, after: Option<String>, end: u64) -> Result<(u64, Option<String>), EngineError> {
    let names = storage.list(ACCOUNTS, &Page { after, limit: PART })?;
    let mut removed = 0;
    for id in &names {
        let Some(account) = account::load(storage, id).map_err(engine)? else { continue };
        if account::idle_since(&account) < end {
            account::remove(storage, id, &account);
            removed += 1;
        }
    }
    Ok((removed, names.last().filter(|_| names.len() == PART).cloned()))
}
