//! Finds aliases by name. Names are case-insensitive, so the index has them in lower case.
//!
//! Stored by 0.1.0: aliases of groups, of `auth/token`, and of a move from Vault, indexed as they were spelled. These match only
//! that spelling until they are written again, so that an upgrade adds no user to a group.

use super::rows::{AliasPlace, GroupRow};
use crate::base::identity_keys as keys;
use coffer_barrier::{BarrierError, Txn};
use coffer_types::{NamespaceId, Scope};

/// Finds the entity alias of the user `name` at an auth method.
///
/// # Errors
/// If storage cannot be read.
pub fn find_entity_alias(
    txn: &mut Txn,
    scope: Scope,
    namespace: &NamespaceId,
    accessor: &str,
    name: &str,
) -> Result<Option<AliasPlace>, BarrierError> {
    let lowercase = name.to_lowercase();
    match txn.get_json(&keys::alias_name(scope, namespace, accessor, &lowercase))? {
        None if lowercase != name => txn.get_json(&keys::alias_name(scope, namespace, accessor, name)),
        place => Ok(place),
    }
}

/// Returns the id of the external group that an auth method calls `name`.
///
/// # Errors
/// If storage cannot be read.
pub fn find_external_group(txn: &mut Txn, namespace: &NamespaceId, accessor: &str, name: &str) -> Result<Option<String>, BarrierError> {
    let (exact, lowercase) = (txn.get_json(&keys::group_alias_name(namespace, accessor, name))?, name.to_lowercase());
    if exact.is_some() || lowercase == name {
        return Ok(exact);
    }
    let Some(id) = txn.get_json::<String>(&keys::group_alias_name(namespace, accessor, &lowercase))? else { return Ok(None) };
    let alias = txn.get_json::<GroupRow>(&keys::group(&id))?.and_then(|group| group.alias);
    Ok(alias.is_some_and(|alias| alias.ignores_case).then_some(id))
}
