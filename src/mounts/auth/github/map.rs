//! Policies of teams and users. Every user gets the policies of the name `default`.

use std::collections::BTreeSet;

use serde_json::json;

use coffer_sdk::{Call, EngineError, Reply, Storage};

pub(super) const TEAMS: &str = "teams/";
pub(super) const USERS: &str = "users/";

/// Name whose policies apply to all users.
const EVERYBODY: &str = "default";

fn row(map: &str, call: &Call<'_>) -> String {
    [map, &call.captures.get("key").to_lowercase()].concat()
}

/// Parses policies that are separated by commas.
fn policies(value: &str) -> impl Iterator<Item = String> {
    value.split(',').map(|name| name.trim().to_lowercase()).filter(|name| !name.is_empty())
}

pub(super) fn list(map: &str, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    Ok(Reply::keys(storage.list_all(map)?))
}

/// Reads a mapping. A name without a mapping has an empty one, as in Vault: clients read it before they add policies.
pub(super) fn read(map: &str, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let value = storage.get_json::<String>(&row(map, call))?;
    let key = call.captures.get("key").to_lowercase();
    Ok(Reply::json(value.map_or_else(|| json!({}), |value| json!({ "key": key, "value": value }))))
}

/// Accepts the policy `root`, as Vault does. A login with that policy is refused.
pub(super) fn write(map: &str, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let value = call.data().text("value")?.unwrap_or_default();
    storage.put_json(&row(map, call), &value);
    Ok(Reply::empty())
}

pub(super) fn delete(map: &str, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    storage.delete(&row(map, call));
    Ok(Reply::empty())
}

/// Returns the policies of these names and of [`EVERYBODY`].
pub(super) fn policies_of(map: &str, names: &[String], storage: &mut Storage<'_>) -> Result<BTreeSet<String>, EngineError> {
    let mut result = BTreeSet::new();
    let names: BTreeSet<String> = names.iter().map(|name| name.to_lowercase()).chain([EVERYBODY.to_owned()]).collect();
    for name in names {
        if let Some(value) = storage.get_json::<String>(&[map, &name].concat())? {
            result.extend(policies(&value));
        }
    }
    Ok(result)
}
