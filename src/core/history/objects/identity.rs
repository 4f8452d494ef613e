//! Undo of entities, aliases and groups. They return with their ids.

use std::collections::BTreeSet;

use super::CoreUndo;
use crate::access::identity::groups::{delete_group, set_member_groups};
use crate::access::identity::members::{groups_of, members, set_member, set_members};
use crate::access::identity::rows::{
    AliasPlace, AliasRow, EntityRow, GroupRow, aliases_of, delete_alias, delete_entity, delete_indexed_alias, put_alias, put_entity,
    put_group,
};
use crate::base::{identity_keys as keys, keys as base_keys};
use crate::history::reader::Retention;
use crate::mounts::{MountTombstone, all_paths};
use coffer_barrier::{BarrierError, Txn};
use coffer_sdk::undo::{UndoOutcome, if_retained};
use coffer_sdk::{EngineError, Operation};
use coffer_types::{NamespaceId, RowKey, Scope};

fn blocked(reason: &str) -> Result<UndoOutcome, EngineError> {
    Ok(UndoOutcome::Blocked(reason.to_owned()))
}

/// Reports whether a row of an index names another object than `id`.
fn is_taken(txn: &mut Txn, index_row: &RowKey, id: &str) -> Result<bool, BarrierError> {
    Ok(txn.get_json::<String>(index_row)?.is_some_and(|owner| owner != id))
}

fn existing(txn: &Txn, ids: Vec<String>, row_of: fn(&str) -> RowKey) -> Result<Vec<String>, BarrierError> {
    let mut existing = Vec::new();
    for id in ids {
        existing.extend(txn.reader().get(&row_of(&id))?.map(|_| id));
    }
    Ok(existing)
}

/// Returns a group that the undo adds a member to, which may be in another namespace.
fn group_to_join(undo: &mut CoreUndo<'_>, id: &str) -> Result<Option<GroupRow>, EngineError> {
    let group = undo.current.get_json::<GroupRow>(&keys::group(id))?.filter(|group| !group.is_external);
    let namespaces = undo.mounts.namespaces()?;
    let Some((group, namespace)) = group.zip(namespaces.by_id(&NamespaceId::in_suffix(id))) else { return Ok(None) };
    undo.report.permissions.push((Operation::Update, format!("{}identity/group/id/{id}", namespace.path)));
    Ok(Some(group))
}

pub(super) fn restore_entity(undo: &mut CoreUndo<'_>) -> Result<UndoOutcome, EngineError> {
    let (mut entity, current) = match undo.load::<EntityRow>()? {
        (None, None) => return Ok(UndoOutcome::Unchanged),
        (None, Some(current)) => return remove_entity(undo, &current),
        (Some(former), current) => (former, current),
    };
    if undo.current.exists(&keys::merged(&entity.id))? {
        return Err(EngineError::invalid("it was merged into another entity, which an undo doesn't reverse"));
    }
    if is_taken(undo.current, &keys::entity_name(&undo.namespace.id, &entity.name), &entity.id)? {
        return blocked("another entity has its name");
    }
    let latest: EntityRow = undo.latest.get_json(undo.row)?.unwrap_or_default();
    entity.merged = latest.merged;
    entity.updated_ms = latest.updated_ms;
    if current.as_ref() == Some(&entity) {
        return Ok(UndoOutcome::Unchanged);
    }
    put_entity(undo.current, &mut entity, current.as_ref().map(|current| current.name.as_str()), undo.call.now);
    if current.is_none() {
        undo.require_update("identity/entity");
        restore_dependents(undo, &entity)?;
    }
    Ok(UndoOutcome::Restored)
}

fn remove_entity(undo: &mut CoreUndo<'_>, entity: &EntityRow) -> Result<UndoOutcome, EngineError> {
    if !undo.options.is_forced && !aliases_of(undo.current, &entity.id)?.is_empty() {
        return blocked("the new entity has aliases");
    }
    delete_entity(undo.current, entity)?;
    Ok(UndoOutcome::Deleted)
}

/// Restores what was deleted with an entity.
fn restore_dependents(undo: &mut CoreUndo<'_>, entity: &EntityRow) -> Result<(), EngineError> {
    for merged_id in &entity.merged {
        undo.current.put_json(keys::merged(merged_id), &entity.id);
    }
    for id in undo.latest.children(&keys::aliases(Scope::Shared, &entity.id), None, usize::MAX)? {
        let alias = find_alias(undo.latest, Scope::Shared, &id)?;
        // An alias with other changes is an object of its own.
        let is_unchanged =
            alias == find_alias(undo.initial, Scope::Shared, &id)? && !undo.current.exists(&keys::alias_id(Scope::Shared, &id))?;
        let Some(alias) = alias.filter(|_| is_unchanged) else { continue };
        if let UndoOutcome::Blocked(reason) = write_alias(undo, Scope::Shared, alias, None)? {
            undo.report.omit(format!("alias {id}: {reason}"));
        }
    }
    for group in groups_of(undo.latest, &entity.id)? {
        if group_to_join(undo, &group)?.is_some() {
            set_member(undo.current, &group, &entity.id, true)?;
        }
    }
    for method in undo.latest.children(&keys::mfa_keys(&entity.id), None, usize::MAX)? {
        let row = keys::mfa_key(&entity.id, &method);
        if !undo.includes_credentials {
            undo.report.omit("its second factor returns only if include_credentials names this path");
        } else if let Some(key) = if_retained(undo.latest.get(&row))? {
            undo.require_update("identity/mfa/method/totp/admin-generate");
            undo.current.put(row, key);
        }
    }
    Ok(())
}

fn find_alias(txn: &mut Txn, scope: Scope, id: &str) -> Result<Option<AliasRow>, BarrierError> {
    let Some(entity) = txn.get_json::<String>(&keys::alias_id(scope, id))? else { return Ok(None) };
    txn.get_json(&keys::alias(scope, &entity, id))
}

/// An alias that has moved to another entity has two rows: the new one is removed, and then the former one is restored.
pub(super) fn restore_alias(undo: &mut CoreUndo<'_>) -> Result<UndoOutcome, EngineError> {
    let scope = undo.row.scope;
    match undo.load::<AliasRow>()? {
        (None, None) => Ok(UndoOutcome::Unchanged),
        (None, Some(current)) => remove_alias(undo, &current),
        (Some(former), Some(current)) if current == (AliasRow { updated_ms: current.updated_ms, ..former.clone() }) => {
            Ok(UndoOutcome::Unchanged)
        }
        (Some(former), None) if undo.current.exists(&keys::alias_id(scope, &former.id))? => blocked("it belongs to another entity"),
        (Some(former), current) => write_alias(undo, scope, former, current.as_ref()),
    }
}

fn remove_alias(undo: &mut CoreUndo<'_>, alias: &AliasRow) -> Result<UndoOutcome, EngineError> {
    if let Some(moved) = find_alias(undo.former, undo.row.scope, &alias.id)? {
        if undo.current.exists(&keys::merged(&moved.canonical_id))? {
            return Ok(UndoOutcome::Kept("its former entity was merged into another one".to_owned()));
        }
        undo.require_update("identity/entity-alias");
        undo.note("from the entity that it was moved to");
    }
    delete_alias(undo.current, undo.row.scope, alias);
    Ok(UndoOutcome::Deleted)
}

/// Reports whether a disabled auth method can still return. Its aliases return before it, so that no login lacks its groups.
fn is_retained(undo: &mut CoreUndo<'_>, scope: Scope, accessor: &str) -> Result<bool, BarrierError> {
    for tombstone in all_paths(undo.current, &base_keys::mount_tombstones(scope))? {
        if undo.current.peek_json::<MountTombstone>(&tombstone)?.is_some_and(|disabled| disabled.row.accessor == accessor) {
            return Ok(undo.current.exists(&tombstone)? && undo.reader.retention(&tombstone)? == Some(Retention::Data));
        }
    }
    Ok(false)
}

fn write_alias(undo: &mut CoreUndo<'_>, scope: Scope, mut alias: AliasRow, current: Option<&AliasRow>) -> Result<UndoOutcome, EngineError> {
    if !undo.current.exists(&keys::entity(&alias.canonical_id))? {
        return blocked("its entity is deleted");
    }
    if undo.mounts.router()?.by_accessor(&alias.mount_accessor).is_none() && !is_retained(undo, scope, &alias.mount_accessor)? {
        return blocked("its auth method is disabled");
    }
    let is_rival = |(_, other): &(Scope, AliasRow)| other.mount_accessor == alias.mount_accessor && other.id != alias.id;
    if aliases_of(undo.current, &alias.canonical_id)?.iter().any(is_rival) {
        return blocked("its entity has another alias at this auth method");
    }
    let index_row = keys::alias_name(scope, &undo.namespace.id, &alias.mount_accessor, &alias.name);
    if let Some(other) = undo.current.get_json::<AliasPlace>(&index_row)?.filter(|other| other.alias != alias.id) {
        if !undo.options.is_forced {
            return blocked("another alias has its name, as after a login of the user: force replaces it");
        }
        undo.report.permissions.push((Operation::Delete, format!("{}identity/entity-alias/id/{}", undo.namespace.path, other.alias)));
        delete_indexed_alias(undo.current, &index_row)?;
    }
    undo.require_update("identity/entity-alias");
    put_alias(undo.current, scope, &mut alias, current, undo.call.now);
    Ok(UndoOutcome::Restored)
}

pub(super) fn restore_group(undo: &mut CoreUndo<'_>) -> Result<UndoOutcome, EngineError> {
    let now = undo.call.now;
    let (former, current) = match undo.load::<GroupRow>()? {
        (None, None) => return Ok(UndoOutcome::Unchanged),
        (None, Some(current)) => {
            delete_group(undo.current, &current, now)?;
            return Ok(UndoOutcome::Deleted);
        }
        (Some(former), current) => (former, current),
    };
    let (former, member_changes) = match current.as_ref().map(|current| merge_group(undo, &former, current)).transpose()?.flatten() {
        Some((merged, changes)) => (merged, changes),
        None => (former, MemberChanges::default()),
    };
    if let Some(reason) = find_obstacle(undo, &former, current.is_none())? {
        return blocked(reason);
    }
    let GroupRow { member_groups, parents, writes, updated_ms, .. } = current.clone().unwrap_or_default();
    let mut group = GroupRow { member_groups, parents, writes: writes.max(former.writes), updated_ms, ..former.clone() };
    let member_groups = existing(undo.current, former.member_groups.clone(), keys::group)?;
    set_member_groups(undo.current, &mut group, member_groups, now)?;
    let has_changed_members = restore_members(undo, &group, member_changes)?;
    if current.as_ref() == Some(&group) && !has_changed_members {
        return Ok(UndoOutcome::Unchanged);
    }
    if group.alias != current.as_ref().and_then(|current| current.alias.clone()) {
        undo.require_update("identity/group-alias");
    }
    put_group(undo.current, &mut group, current.as_ref(), now);
    if current.is_none() {
        undo.require_update("identity/group");
        join_parents(undo, &former)?;
    }
    Ok(UndoOutcome::Restored)
}

/// The members that other callers have added and removed after the selected changes.
#[derive(Default)]
struct MemberChanges {
    added: Vec<String>,
    removed: BTreeSet<String>,
}

/// Three-way merge of one field; `None` if both sides have changed it.
fn merge<T: Clone + PartialEq>(former: &T, damaged: &T, current: &T) -> Option<T> {
    if former == damaged { Some(current.clone()) } else { (current == damaged || current == former).then(|| former.clone()) }
}

/// Returns the former group with the later changes of other callers; `None` if there are none, or if they conflict.
fn merge_group(undo: &mut CoreUndo<'_>, former: &GroupRow, current: &GroupRow) -> Result<Option<(GroupRow, MemberChanges)>, EngineError> {
    let Some(view) = &mut undo.damaged else { return Ok(None) };
    let Some(damaged) = view.get_json::<GroupRow>(undo.row)? else { return Ok(None) };
    let merge_fields = || {
        Some(GroupRow {
            name: merge(&former.name, &damaged.name, &current.name)?,
            metadata: merge(&former.metadata, &damaged.metadata, &current.metadata)?,
            policies: merge(&former.policies, &damaged.policies, &current.policies)?,
            member_groups: merge(&former.member_groups, &damaged.member_groups, &current.member_groups)?,
            alias: merge(&former.alias, &damaged.alias, &current.alias)?,
            ..former.clone()
        })
    };
    let Some(merged) = merge_fields() else { return Ok(None) };
    let before = BTreeSet::from_iter(members(view, &former.id)?);
    let after = BTreeSet::from_iter(members(undo.current, &former.id)?);
    undo.damaged = None;
    Ok(Some((merged, MemberChanges { added: after.difference(&before).cloned().collect(), removed: &before - &after })))
}

fn find_obstacle(undo: &mut CoreUndo<'_>, group: &GroupRow, is_deleted: bool) -> Result<Option<&'static str>, BarrierError> {
    let namespace = &undo.namespace.id;
    if is_deleted && undo.current.exists(&keys::pending(&group.id))? {
        return Ok(Some("a job is still removing its members: repeat the undo afterwards"));
    }
    if is_taken(undo.current, &keys::group_name(namespace, &group.name), &group.id)? {
        return Ok(Some("another group has its name"));
    }
    if let Some(alias) = &group.alias
        && is_taken(undo.current, &keys::group_alias_name(namespace, &alias.mount_accessor, &alias.name), &group.id)?
    {
        return Ok(Some("another group has its alias"));
    }
    // The undo may restore these in the same transaction. Reading them postpones this group to the next one.
    for id in &group.member_groups {
        undo.current.exists(&keys::group(id))?;
    }
    Ok(None)
}

/// Reports whether the members have changed. Those of an external group follow from logins.
fn restore_members(undo: &mut CoreUndo<'_>, group: &GroupRow, later: MemberChanges) -> Result<bool, EngineError> {
    if group.is_external {
        return Ok(false);
    }
    let mut former = members(undo.former, &group.id)?;
    // The deletion of an entity changes its groups without writing their rows.
    for entity in members(undo.initial, &group.id)? {
        if !undo.former.exists(&keys::entity(&entity))? {
            former.push(entity);
        }
    }
    former.retain(|entity| !later.removed.contains(entity));
    former.extend(later.added);
    former.sort_unstable();
    former.dedup();
    let former = existing(undo.current, former, keys::entity)?;
    let has_changed = former != members(undo.current, &group.id)?;
    set_members(undo.current, &group.id, &former)?;
    Ok(has_changed)
}

fn join_parents(undo: &mut CoreUndo<'_>, group: &GroupRow) -> Result<(), EngineError> {
    for id in &group.parents {
        let Some(stored) = group_to_join(undo, id)? else { continue };
        let mut parent = stored.clone();
        let member_groups = stored.member_groups.iter().chain([&group.id]).cloned().collect();
        set_member_groups(undo.current, &mut parent, member_groups, undo.call.now)?;
        put_group(undo.current, &mut parent, Some(&stored), undo.call.now);
    }
    Ok(())
}
