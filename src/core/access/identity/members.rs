//! The entities in groups. A membership has two rows, so that both the group and the entity can list it.
//!
//! A change that is too large for one log entry is staged: the entry has only the ids, in up to 256 buckets. Readers apply the staged ids
//! to the rows, so the change takes effect with that entry. A job then replaces each bucket by rows.

use std::collections::{BTreeMap, BTreeSet};

use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use crate::base::identity_keys as keys;
use coffer_barrier::{BarrierError, Txn};
use coffer_sdk::EngineError;
use coffer_types::limits::MEMBER_CHANGES_MAX;

/// Most memberships whose rows a request writes itself.
pub(super) const DIRECT_CHANGES_MAX: usize = 1250;

/// Value of [`keys::pending`].
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PendingWork {
    /// The group has staged changes, or was deleted with its members.
    Group,
    /// Deleted entities that still have aliases and memberships.
    Entities(Vec<String>),
}

/// The staged changes of one group in one bucket.
#[derive(Default, Serialize, Deserialize)]
struct StagedMembers {
    added: BTreeSet<String>,
    removed: BTreeSet<String>,
}

impl StagedMembers {
    /// Reports whether `entity` had a staged change.
    fn unstage(&mut self, entity: &str) -> bool {
        self.added.remove(entity) || self.removed.remove(entity)
    }
}

/// Returns the ids of a group's direct members.
///
/// # Errors
/// If storage cannot be read.
pub fn members(txn: &mut Txn, group: &str) -> Result<Vec<String>, BarrierError> {
    let stored = txn.children(&keys::members(group), None, usize::MAX)?;
    if txn.peek_json::<IgnoredAny>(&keys::pending(group))?.is_none() {
        return Ok(stored);
    }
    let mut members = BTreeSet::from_iter(stored);
    for bucket in 0..=u8::MAX {
        let staged: StagedMembers = txn.peek_json(&keys::staged_members(bucket, group))?.unwrap_or_default();
        members.extend(staged.added);
        for entity in &staged.removed {
            members.remove(entity);
        }
    }
    Ok(Vec::from_iter(members))
}

/// Returns the ids of the groups that an entity is a direct member of. Some may have been deleted.
///
/// # Errors
/// If storage cannot be read.
pub fn groups_of(txn: &mut Txn, entity: &str) -> Result<Vec<String>, BarrierError> {
    let mut groups = BTreeSet::from_iter(txn.children(&keys::memberships(entity), None, usize::MAX)?);
    let bucket = keys::bucket(entity);
    for group in txn.children(&keys::staged_groups(bucket), None, usize::MAX)? {
        let staged: StagedMembers = txn.peek_json(&keys::staged_members(bucket, &group))?.unwrap_or_default();
        if staged.added.contains(entity) {
            groups.insert(group);
        } else if staged.removed.contains(entity) {
            groups.remove(&group);
        }
    }
    Ok(Vec::from_iter(groups))
}

/// Writes or deletes the rows of a membership that has no staged change.
pub fn write_membership(txn: &mut Txn, group: &str, entity: &str, is_member: bool) {
    for key in [keys::member(group, entity), keys::membership(entity, group)] {
        if is_member {
            txn.put_json(key, &true);
        } else {
            txn.delete(key);
        }
    }
}

/// Adds an entity to a group, or removes it.
///
/// # Errors
/// If storage cannot be read.
pub fn set_member(txn: &mut Txn, group: &str, entity: &str, is_member: bool) -> Result<(), BarrierError> {
    let key = keys::staged_members(keys::bucket(entity), group);
    if let Some(mut staged) = txn.get_json::<StagedMembers>(&key)?
        && staged.unstage(entity)
    {
        txn.put_json(key, &staged);
    }
    write_membership(txn, group, entity, is_member);
    Ok(())
}

/// Replaces a group's entities. The caller must write the group's row too, so that concurrent replacements conflict.
///
/// # Errors
/// With a text for the client, if an entity doesn't exist, or the change is too large.
pub fn set_members(txn: &mut Txn, group: &str, entities: &[String]) -> Result<(), EngineError> {
    let requested: BTreeSet<String> = entities.iter().cloned().collect();
    let existing = BTreeSet::from_iter(members(txn, group)?);
    let changed: Vec<&String> = requested.symmetric_difference(&existing).collect();
    if changed.len() > MEMBER_CHANGES_MAX {
        return Err(EngineError::Invalid(format!(
            "the request adds and removes {} members, the limit is {MEMBER_CHANGES_MAX}",
            changed.len()
        )));
    }
    let is_staged = changed.len() > DIRECT_CHANGES_MAX;
    for entity in requested.difference(&existing) {
        // The preconditions of a staged change wouldn't fit its entry. The job checks the entities again.
        let row = keys::entity(entity);
        let exists = if is_staged { txn.reader().get(&row).map_err(BarrierError::from)?.is_some() } else { txn.exists(&row)? };
        if !exists {
            return Err(EngineError::Invalid(format!("invalid entity ID {entity:?}")));
        }
    }
    if is_staged {
        stage(txn, group, &changed, &requested)?;
    } else {
        changed.iter().try_for_each(|entity| set_member(txn, group, entity, requested.contains(*entity)))?;
    }
    Ok(())
}

fn stage(txn: &mut Txn, group: &str, changed: &[&String], members: &BTreeSet<String>) -> Result<(), BarrierError> {
    let mut by_bucket: BTreeMap<u8, Vec<&String>> = BTreeMap::new();
    for entity in changed {
        by_bucket.entry(keys::bucket(entity)).or_default().push(entity);
    }
    for (bucket, entities) in by_bucket {
        let key = keys::staged_members(bucket, group);
        let mut staged: StagedMembers = txn.get_json(&key)?.unwrap_or_default();
        for entity in entities {
            staged.unstage(entity);
            let list = if members.contains(entity) { &mut staged.added } else { &mut staged.removed };
            list.insert(entity.clone());
        }
        txn.put_json(key, &staged);
    }
    txn.put_json(keys::pending(group), &PendingWork::Group);
    Ok(())
}

/// Replaces the staged changes of one bucket by rows.
///
/// # Errors
/// If storage cannot be read.
pub fn apply_staged(txn: &mut Txn, group: &str, bucket: u8) -> Result<(), BarrierError> {
    let key = keys::staged_members(bucket, group);
    let Some(staged) = txn.get_json::<StagedMembers>(&key)? else { return Ok(()) };
    let has_group = txn.exists(&keys::group(group))?;
    for entity in &staged.added {
        let is_member = has_group && txn.exists(&keys::entity(entity))?;
        write_membership(txn, group, entity, is_member);
    }
    for entity in &staged.removed {
        write_membership(txn, group, entity, false);
    }
    txn.delete(key);
    Ok(())
}
