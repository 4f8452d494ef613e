//! Nested groups, and the deletion of a group.

use std::collections::BTreeSet;

use super::members::{DIRECT_CHANGES_MAX, PendingWork, write_membership};
use super::rows::{GroupRow, put_group};
use crate::base::identity_keys as keys;
use coffer_barrier::{BarrierError, Txn};
use coffer_sdk::EngineError;
use coffer_types::{NamespaceId, Timestamp};

/// Replaces the groups in `group`.
///
/// # Errors
/// With a text for the client, if a group doesn't exist, or `group` would contain itself.
pub fn set_member_groups(txn: &mut Txn, group: &mut GroupRow, requested: Vec<String>, now: Timestamp) -> Result<(), EngineError> {
    let requested: BTreeSet<String> = requested.into_iter().collect();
    let existing: BTreeSet<String> = group.member_groups.iter().cloned().collect();
    if requested.contains(&group.id) {
        return Err(EngineError::Invalid(format!("member group ID {:?} is same as the ID of the group", group.id)));
    }
    for id in requested.difference(&existing) {
        if is_below(txn, id, &group.id)? {
            return Err(EngineError::Invalid(format!("cyclic relationship detected for member group ID {id:?}")));
        }
    }
    for id in requested.symmetric_difference(&existing) {
        let Some(former) = txn.get_json::<GroupRow>(&keys::group(id))? else {
            return Err(EngineError::Invalid(format!("invalid member group ID {id:?}")));
        };
        let mut member = former.clone();
        member.parents.retain(|parent| *parent != group.id);
        if requested.contains(id) {
            member.parents.push(group.id.clone());
        }
        put_group(txn, &mut member, Some(&former), now);
    }
    group.member_groups = requested.into_iter().collect();
    Ok(())
}

/// Reports whether the group `above` contains the group `sought`, directly or through other groups.
fn is_below(txn: &mut Txn, above: &str, sought: &str) -> Result<bool, BarrierError> {
    let mut seen = BTreeSet::new();
    let mut next = vec![above.to_owned()];
    while let Some(id) = next.pop() {
        if id == sought {
            return Ok(true);
        }
        if let Some(group) = txn.get_json::<GroupRow>(&keys::group(&id))?.filter(|_| seen.insert(id)) {
            next.extend(group.member_groups);
        }
    }
    Ok(false)
}

/// Deletes a group. Memberships of a large one have no effect without its row, and are left to a job.
///
/// # Errors
/// If storage cannot be read.
pub fn delete_group(txn: &mut Txn, group: &GroupRow, now: Timestamp) -> Result<(), BarrierError> {
    let members = txn.children(&keys::members(&group.id), None, DIRECT_CHANGES_MAX + 1)?;
    if members.len() > DIRECT_CHANGES_MAX || txn.exists(&keys::pending(&group.id))? {
        txn.put_json(keys::pending(&group.id), &PendingWork::Group);
    } else {
        members.iter().for_each(|entity| write_membership(txn, &group.id, entity, false));
    }
    for id in group.parents.iter().chain(&group.member_groups) {
        if let Some(former) = txn.get_json::<GroupRow>(&keys::group(id))? {
            let mut other = former.clone();
            other.parents.retain(|parent| *parent != group.id);
            other.member_groups.retain(|member| *member != group.id);
            put_group(txn, &mut other, Some(&former), now);
        }
    }
    if let Some(alias) = &group.alias {
        txn.delete(keys::group_alias_id(&alias.id));
        txn.delete(keys::group_alias_name(&NamespaceId::in_suffix(&group.id), &alias.mount_accessor, &alias.name));
    }
    txn.delete(keys::group_name(&NamespaceId::in_suffix(&group.id), &group.name));
    txn.delete(keys::group(&group.id));
    Ok(())
}
