//! Merges entities: one takes over the aliases, groups and TOTP keys of the others, but not their policies. Their ids refer to it from then on.

use super::members::{groups_of, set_member};
use super::resolve::find_entity;
use super::rows::{AliasRow, EntityRow, aliases_of, delete_alias, forget_mfa_keys, put_alias, put_entity};
use crate::base::identity_keys as keys;
use coffer_barrier::Txn;
use coffer_sdk::EngineError;
use coffer_types::{NamespaceId, Timestamp};

/// Parameters of a merge.
#[derive(Clone, Debug, Default)]
pub struct Merge {
    /// Id of the remaining entity.
    pub into: String,
    /// Ids of the entities that are merged into it.
    pub from: Vec<String>,
    /// Ids of the aliases to keep, where both entities have one at the same mount.
    pub keep: Vec<String>,
    /// Whether the remaining entity keeps its TOTP key, where both have one for the same method.
    pub force: bool,
}

/// Merges entities.
///
/// # Errors
/// With a text for the client, if an entity doesn't exist or two aliases or TOTP keys conflict.
pub fn merge(txn: &mut Txn, merge: &Merge, now: Timestamp) -> Result<(), EngineError> {
    let mut into: EntityRow =
        txn.get_json(&keys::entity(&merge.into))?.ok_or_else(|| EngineError::invalid("entity id to merge to is invalid"))?;
    let name = into.name.clone();
    for id in &merge.from {
        let found = find_entity(txn, id)?.filter(|row| row.id == *id);
        let from = found.ok_or_else(|| EngineError::invalid("entity id to merge from is invalid"))?;
        for (scope, alias) in aliases_of(txn, &from.id)? {
            if keeps(txn, merge, &into, &alias, now)? {
                let mut moved = AliasRow { canonical_id: into.id.clone(), ..alias.clone() };
                moved.merged_from.push(from.id.clone());
                put_alias(txn, scope, &mut moved, Some(&alias), now);
            } else {
                delete_alias(txn, scope, &alias);
            }
        }
        for group in groups_of(txn, &from.id)? {
            set_member(txn, &group, &from.id, false)?;
            set_member(txn, &group, &into.id, true)?;
        }
        move_mfa_keys(txn, merge, &from.id)?;
        txn.delete(keys::entity(&from.id));
        txn.delete(keys::entity_name(&NamespaceId::in_suffix(&from.id), &from.name));
        txn.put_json(keys::merged(&from.id), &into.id);
        into.merged.push(from.id);
        into.merged.extend(from.merged);
    }
    put_entity(txn, &mut into, Some(&name), now);
    Ok(())
}

fn move_mfa_keys(txn: &mut Txn, merge: &Merge, from: &str) -> Result<(), EngineError> {
    for method in txn.children(&keys::mfa_keys(from), None, usize::MAX)? {
        let target = keys::mfa_key(&merge.into, &method);
        if !txn.exists(&target)? {
            let Some(key) = txn.get(&keys::mfa_key(from, &method))? else { continue };
            txn.put(target, key);
        } else if !merge.force {
            return Err(EngineError::Invalid(format!(
                "both entities have a key for the MFA method {method}: force=true keeps that of to_entity_id"
            )));
        }
    }
    Ok(forget_mfa_keys(txn, from)?)
}

/// Reports whether `alias` moves to the remaining entity, and deletes the alias that it replaces there.
fn keeps(txn: &mut Txn, merge: &Merge, into: &EntityRow, alias: &AliasRow, _: Timestamp) -> Result<bool, EngineError> {
    let stands = aliases_of(txn, &into.id)?.into_iter().find(|(_, stands)| stands.mount_accessor == alias.mount_accessor);
    let Some((scope, stands)) = stands else { return Ok(true) };
    match (merge.keep.contains(&alias.id), merge.keep.contains(&stands.id)) {
        (true, false) if merge.from.len() == 1 => {
            delete_alias(txn, scope, &stands);
            Ok(true)
        }
        (false, true) if merge.from.len() == 1 => Ok(false),
        _ => Err(EngineError::Invalid(format!(
            "toEntity and at least one fromEntity have aliases with the same mount accessor, repeat the merge request specifying exactly one \
             fromEntity, and in conflicting_alias_ids_to_keep one of the alias IDs {} (of toEntity) and {} (of fromEntity)",
            stands.id, alias.id
        ))),
    }
}
