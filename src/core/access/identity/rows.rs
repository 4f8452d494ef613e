//! Stored entities, aliases and groups. Each is written together with the index rows that refer to it.

use std::collections::{BTreeMap, HashMap};

use serde::{Deserialize, Serialize};

use super::members::{PendingWork, groups_of, set_member};
use crate::base::identity_keys as keys;
use coffer_barrier::{BarrierError, Page, Txn};
use coffer_crypto::Entropy;
use coffer_sdk::entity::Metadata;
use coffer_types::limits::BATCH_BYTES_MAX;
use coffer_types::{KeyPrefix, NamespaceId, RowKey, Scope, Timestamp};

/// Stored entity.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct EntityRow {
    /// Id of the entity.
    pub id: String,
    /// Name of the entity.
    pub name: String,
    /// Custom metadata, also for templates.
    pub metadata: Metadata,
    /// Names of policies, sorted.
    pub policies: Vec<String>,
    /// Whether logins and all tokens of the entity are refused.
    pub disabled: bool,
    /// Ids of entities that were merged into this one.
    pub merged: Vec<String>,
    /// Creation time.
    pub created_ms: u64,
    /// Time of the last change.
    pub updated_ms: u64,
}

/// Stored alias of an entity or a group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AliasRow {
    /// Id of the alias.
    pub id: String,
    /// Id of the entity or group.
    pub canonical_id: String,
    /// Accessor of the auth method.
    pub mount_accessor: String,
    /// Name of the user or group at the auth method, as in the [index](super::alias_index).
    pub name: String,
    /// The name as it was given, if its case differs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub spelling: Option<String>,
    /// Of a group's alias: whether it matches other spellings of its name.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub ignores_case: bool,
    /// Metadata from the auth method's last login.
    pub metadata: Metadata,
    /// Metadata from operators.
    pub custom_metadata: Metadata,
    /// The entries of `custom_metadata` that the user or role of the last login has set.
    #[serde(skip_serializing_if = "Metadata::is_empty")]
    pub role_metadata: Metadata,
    /// Ids of entities that had the alias before they were merged.
    pub merged_from: Vec<String>,
    /// Creation time.
    pub created_ms: u64,
    /// Time of the last change.
    pub updated_ms: u64,
}

impl AliasRow {
    /// Returns the name for responses and templates.
    pub fn spelled_name(&self) -> &str {
        self.spelling.as_ref().unwrap_or(&self.name)
    }

    /// Sets the name, and keeps its spelling.
    pub fn set_name(&mut self, name: String) {
        (self.name, self.spelling) = fold_name(name);
    }

    /// Replaces the custom metadata that the last login has set. Entries of operators stay.
    pub fn set_role_metadata(&mut self, metadata: &Metadata) {
        if self.role_metadata != *metadata {
            self.custom_metadata.retain(|key, _| !self.role_metadata.contains_key(key));
            self.custom_metadata.extend(metadata.clone());
            self.role_metadata.clone_from(metadata);
        }
    }
}

/// Returns the name of an alias in lower case, and its spelling if that differs.
pub fn fold_name(name: String) -> (String, Option<String>) {
    let lowercase = name.to_lowercase();
    let spelling = (lowercase != name).then_some(name);
    (lowercase, spelling)
}

/// Stored group. Its entities have rows of their own.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct GroupRow {
    /// Id of the group.
    pub id: String,
    /// Name of the group.
    pub name: String,
    /// Whether an auth method manages the members.
    pub is_external: bool,
    /// Custom metadata, also for templates.
    pub metadata: Metadata,
    /// Names of policies, sorted.
    pub policies: Vec<String>,
    /// Ids of groups in this group.
    pub member_groups: Vec<String>,
    /// Ids of groups that contain this group.
    pub parents: Vec<String>,
    /// Alias of an external group.
    pub alias: Option<AliasRow>,
    /// Creation time.
    pub created_ms: u64,
    /// Time of the last change.
    pub updated_ms: u64,
    /// Number of writes.
    pub writes: u64,
}

/// Index row from a user name at an auth method to its alias.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AliasPlace {
    /// Id of the entity.
    pub entity: String,
    /// Id of the alias.
    pub alias: String,
}

/// Generates a name for an entity or a group without one.
pub fn made_up_name(kind: &str, entropy: &dyn Entropy) -> String {
    let mut tail = [0_u8; 4];
    entropy.fill(&mut tail);
    format!("{kind}_{}", hex::encode(tail))
}

fn namespace(id: &str) -> NamespaceId {
    NamespaceId::in_suffix(id)
}

/// Writes an entity. `former` is its name in storage, if it exists.
pub fn put_entity(txn: &mut Txn, row: &mut EntityRow, former: Option<&str>, now: Timestamp) {
    row.updated_ms = now.0;
    if let Some(former) = former.filter(|former| former.to_lowercase() != row.name.to_lowercase()) {
        txn.delete(keys::entity_name(&namespace(&row.id), former));
    }
    if former != Some(row.name.as_str()) {
        txn.put_json(keys::entity_name(&namespace(&row.id), &row.name), &row.id);
    }
    txn.put_json(keys::entity(&row.id), row);
}

/// Returns the aliases of an entity with their scopes, those of local mounts last.
///
/// # Errors
/// If storage cannot be read.
pub fn aliases_of(txn: &mut Txn, entity: &str) -> Result<Vec<(Scope, AliasRow)>, BarrierError> {
    let mut aliases = Vec::new();
    for scope in [Scope::Shared, Scope::Local] {
        for id in txn.children(&keys::aliases(scope, entity), None, usize::MAX)? {
            aliases.extend(txn.get_json(&keys::alias(scope, entity, &id))?.map(|row| (scope, row)));
        }
    }
    Ok(aliases)
}

/// Returns the stored aliases of `entities`, a page of the ids of `namespace`, with one scan in place of a seek for each.
///
/// # Errors
/// If storage cannot be read.
pub fn aliases_of_page(
    txn: &mut Txn,
    namespace: &NamespaceId,
    entities: &[String],
) -> Result<HashMap<String, Vec<AliasRow>>, BarrierError> {
    let mut aliases: HashMap<String, Vec<AliasRow>> = HashMap::new();
    let Some(first) = entities.first() else { return Ok(aliases) };
    // `0` follows the slash of a folder.
    let end = entities.iter().map(|id| format!("{id}0")).max().unwrap_or_default();
    for scope in [Scope::Shared, Scope::Local] {
        let folders = keys::all_aliases(scope, namespace);
        let mut page = Page { after: Some(first.clone()), limit: entities.len() + 1 };
        loop {
            let mut names = page_below(txn, &folders, &page)?;
            names.retain(|name| *name < end);
            for (entity, id) in names.iter().filter_map(|name| name.split_once('/')) {
                aliases.entry(entity.to_owned()).or_default().extend(txn.peek_json(&keys::alias(scope, entity, id))?);
            }
            if names.len() < page.limit {
                break;
            }
            page.after = names.pop();
        }
    }
    Ok(aliases)
}

/// Writes an alias. `former` is the alias in storage, if it exists.
pub fn put_alias(txn: &mut Txn, scope: Scope, row: &mut AliasRow, former: Option<&AliasRow>, now: Timestamp) {
    row.updated_ms = now.0;
    if let Some(former) = former {
        if former.canonical_id != row.canonical_id {
            txn.delete(keys::alias(scope, &former.canonical_id, &former.id));
        }
        if (&former.mount_accessor, &former.name) != (&row.mount_accessor, &row.name) {
            txn.delete(keys::alias_name(scope, &namespace(&former.id), &former.mount_accessor, &former.name));
        }
    }
    let place = AliasPlace { entity: row.canonical_id.clone(), alias: row.id.clone() };
    let is_same_place = former.is_some_and(|former| {
        (&former.canonical_id, &former.mount_accessor, &former.name) == (&row.canonical_id, &row.mount_accessor, &row.name)
    });
    if !is_same_place {
        txn.put_json(keys::alias_name(scope, &namespace(&row.id), &row.mount_accessor, &row.name), &place);
        txn.put_json(keys::alias_id(scope, &row.id), &row.canonical_id);
    }
    txn.put_json(keys::alias(scope, &row.canonical_id, &row.id), row);
}

/// Deletes an alias with its index rows.
pub fn delete_alias(txn: &mut Txn, scope: Scope, row: &AliasRow) {
    txn.delete(keys::alias(scope, &row.canonical_id, &row.id));
    txn.delete(keys::alias_id(scope, &row.id));
    txn.delete(keys::alias_name(scope, &namespace(&row.id), &row.mount_accessor, &row.name));
}

/// Deletes a row of the index of names, and the alias that it refers to.
///
/// # Errors
/// If storage cannot be read.
pub fn delete_indexed_alias(txn: &mut Txn, index_row: &RowKey) -> Result<(), BarrierError> {
    if let Some(AliasPlace { entity, alias }) = txn.get_json(index_row)? {
        txn.delete(keys::alias(index_row.scope, &entity, &alias));
        txn.delete(keys::alias_id(index_row.scope, &alias));
        txn.delete(index_row.clone());
    }
    Ok(())
}

/// Deletes an entity with its aliases, memberships and TOTP keys. Aliases of local mounts in other clusters remain.
///
/// # Errors
/// If storage cannot be read.
pub fn delete_entity(txn: &mut Txn, row: &EntityRow) -> Result<(), BarrierError> {
    delete_entity_row(txn, row);
    delete_dependents(txn, &row.id)
}

/// Deletes entities at once. If they are many, their other rows have no effect, and are left to a job.
///
/// # Errors
/// If storage cannot be read.
pub fn delete_entities(txn: &mut Txn, ids: &[String]) -> Result<(), BarrierError> {
    const DIRECT_BYTES_MAX: usize = BATCH_BYTES_MAX / 16;
    let mut deferred = Vec::new();
    for id in ids {
        let Some(row) = txn.get_json::<EntityRow>(&keys::entity(id))? else { continue };
        delete_entity_row(txn, &row);
        if txn.bytes_written() < DIRECT_BYTES_MAX {
            delete_dependents(txn, id)?;
        } else {
            deferred.push(row.id);
        }
    }
    if let Some(first) = deferred.first() {
        txn.put_json(keys::pending(first), &PendingWork::Entities(deferred));
    }
    Ok(())
}

fn delete_entity_row(txn: &mut Txn, row: &EntityRow) {
    for merged in &row.merged {
        txn.delete(keys::merged(merged));
    }
    txn.delete(keys::entity_name(&namespace(&row.id), &row.name));
    txn.delete(keys::entity(&row.id));
}

/// Deletes the aliases, memberships and TOTP keys of a deleted entity.
///
/// # Errors
/// If storage cannot be read.
pub fn delete_dependents(txn: &mut Txn, entity: &str) -> Result<(), BarrierError> {
    for (scope, alias) in aliases_of(txn, entity)? {
        // The user may have logged in since, and has a new entity then.
        let index_row = keys::alias_name(scope, &namespace(&alias.id), &alias.mount_accessor, &alias.name);
        if txn.get_json::<AliasPlace>(&index_row)?.is_some_and(|place| place.alias == alias.id) {
            txn.delete(index_row);
        }
        txn.delete(keys::alias(scope, entity, &alias.id));
        txn.delete(keys::alias_id(scope, &alias.id));
    }
    for group in groups_of(txn, entity)? {
        set_member(txn, &group, entity, false)?;
    }
    forget_mfa_keys(txn, entity)
}

/// Deletes the TOTP keys of an entity.
///
/// # Errors
/// If storage cannot be read.
pub fn forget_mfa_keys(txn: &mut Txn, entity: &str) -> Result<(), BarrierError> {
    for method in txn.children(&keys::mfa_keys(entity), None, usize::MAX)? {
        txn.delete(keys::mfa_key(entity, &method));
    }
    Ok(())
}

/// Writes a group. `former` is the group in storage, if it exists.
pub fn put_group(txn: &mut Txn, row: &mut GroupRow, former: Option<&GroupRow>, now: Timestamp) {
    row.updated_ms = now.0;
    row.writes += 1;
    if let Some(former) = former {
        if former.name.to_lowercase() != row.name.to_lowercase() {
            txn.delete(keys::group_name(&namespace(&row.id), &former.name));
        }
        if let Some(alias) = former.alias.as_ref().filter(|alias| row.alias.as_ref() != Some(alias)) {
            txn.delete(keys::group_alias_id(&alias.id));
            txn.delete(keys::group_alias_name(&namespace(&row.id), &alias.mount_accessor, &alias.name));
        }
    }
    if former.is_none_or(|former| former.name != row.name) {
        txn.put_json(keys::group_name(&namespace(&row.id), &row.name), &row.id);
    }
    if let Some(alias) = row.alias.as_ref().filter(|alias| former.and_then(|former| former.alias.as_ref()) != Some(alias)) {
        txn.put_json(keys::group_alias_id(&alias.id), &row.id);
        txn.put_json(keys::group_alias_name(&namespace(&row.id), &alias.mount_accessor, &alias.name), &row.id);
    }
    txn.put_json(keys::group(&row.id), row);
}

/// Returns the names of all rows below `index`, in order.
///
/// # Errors
/// If storage cannot be read.
pub fn all_below(txn: &Txn, index: &KeyPrefix) -> Result<Vec<String>, BarrierError> {
    page_below(txn, index, &Page { after: None, limit: usize::MAX })
}

/// Returns one page of [`all_below`].
///
/// # Errors
/// If storage cannot be read.
pub fn page_below(txn: &Txn, index: &KeyPrefix, page: &Page) -> Result<Vec<String>, BarrierError> {
    let after = page.after.as_ref().map(|name| format!("{}{name}", index.path));
    let paths = txn.stored_paths(index, after.as_deref(), page.limit)?;
    Ok(paths.iter().map(|path| path[index.path.len()..].to_owned()).collect())
}

/// Returns metadata as JSON, or null if it is empty.
pub fn or_null(metadata: &BTreeMap<String, String>) -> serde_json::Value {
    if metadata.is_empty() { serde_json::Value::Null } else { serde_json::json!(metadata) }
}

/// Logs an alias of a case-insensitive auth method that gets a name with capitals: paths of templated policies contain them too.
pub fn log_alias_case(entity: &str, mount_accessor: &str) {
    tracing::info!(entity, mount_accessor, "an entity alias has capitals in its name, which templated policies keep");
}
