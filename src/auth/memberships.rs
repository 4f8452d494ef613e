//! Only a login updates the external groups of an entity. So a token is not renewed after its user has left a group: it would keep the
//! policies of that group.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use coffer_sdk::{EngineError, Grant, RenewalRequest};

/// Key in a token's internal data.
const MEMBERSHIPS: &str = "memberships";

/// Records the groups that a renewal can check.
pub(super) fn record(grant: &mut Grant, groups: &BTreeSet<String>) {
    if !groups.is_empty() {
        grant.internal.insert(MEMBERSHIPS.to_owned(), json!(groups));
    }
}

pub(super) fn check_none_lost(holder: &RenewalRequest<'_>, groups: &BTreeSet<String>) -> Result<(), EngineError> {
    let recorded = holder.internal.get(MEMBERSHIPS).and_then(Value::as_array).into_iter().flatten();
    match recorded.filter_map(Value::as_str).find(|group| !groups.contains(*group)) {
        Some(group) => Err(EngineError::Invalid(format!("this token's user has left the group {group:?}: log in again"))),
        None => Ok(()),
    }
}
