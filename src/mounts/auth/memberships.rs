//! Only a login updates the external groups of an entity. So a token is not renewed after its user has left a group: it would keep the
//! policies of that group.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use coffer_sdk::{EngineError, Grant, RenewalRequest};

/// Key in a token's internal data. The core's login stage removes the names that belong to no external group.
const MEMBERSHIPS: &str = "memberships";
/// Key in a token's internal data: groups that have given policies to the token. For a token from Vault, its external groups.
pub(super) const GRANTING: &str = "groups";

/// Records the groups that a renewal can check.
pub(super) fn record(grant: &mut Grant, groups: &BTreeSet<String>) {
    if !groups.is_empty() {
        grant.internal.insert(MEMBERSHIPS.to_owned(), json!(groups));
    }
}

/// Returns the names that a token has under `key`.
pub(super) fn recorded<'h>(holder: &RenewalRequest<'h>, key: &str) -> impl Iterator<Item = &'h str> + use<'h> {
    holder.internal.get(key).and_then(Value::as_array).into_iter().flatten().filter_map(Value::as_str)
}

/// Compares names without case, as group aliases do.
pub(super) fn check_none_lost<'g>(holder: &RenewalRequest<'_>, groups: impl IntoIterator<Item = &'g String>) -> Result<(), EngineError> {
    let groups: BTreeSet<String> = groups.into_iter().map(|group| group.to_lowercase()).collect();
    match recorded(holder, MEMBERSHIPS).chain(recorded(holder, GRANTING)).find(|group| !groups.contains(&group.to_lowercase())) {
        Some(group) => Err(EngineError::Invalid(format!("this token's user has left the group {group:?}: log in again"))),
        None => Ok(()),
    }
}
