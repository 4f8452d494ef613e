//! The role that has issued a lease.

use coffer_sdk::toolkit::StoredObject;
use coffer_sdk::{EngineError, Storage};

/// Loads the role for a renewal. Deleting a role ends the renewals of its leases.
pub(crate) fn load<R: StoredObject>(storage: &mut Storage<'_>, name: &str) -> Result<R, EngineError> {
    R::load(storage, name)?
        .ok_or_else(|| EngineError::invalid(format!("the role {name:?} has been deleted, so its leases cannot be renewed")))
}
