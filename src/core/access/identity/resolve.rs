//! Reads an entity with its aliases, all of its groups, and their policies.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use super::members::groups_of;
use super::rows::{AliasRow, EntityRow, GroupRow, aliases_of};
use crate::access::policy::sanitize;
use crate::base::identity_keys as keys;
use coffer_barrier::{BarrierError, Txn};
use coffer_sdk::Entity;
use coffer_sdk::entity::Metadata;
use coffer_sdk::entity::{EntityAlias, EntityGroup};
use coffer_types::NamespaceId;

/// Maximum number of consecutive merges that an old id is followed through.
const MERGES_MAX: usize = 16;

/// Entity with everything that its tokens depend on.
#[derive(Clone, Debug, Default)]
pub struct ResolvedEntity {
    /// The part that engines and policies see.
    pub entity: Arc<Entity>,
    /// Whether logins and all tokens of the entity are refused.
    pub is_disabled: bool,
    /// Ids of the groups that it is a direct member of.
    pub direct: Vec<String>,
    /// Ids of all groups whose rows were read, including missing ones, which replication may still deliver.
    pub read_groups: BTreeSet<String>,
    /// External groups that it is a member of: group id, and accessor of the auth method if the group has an alias.
    pub external: Vec<(String, Option<String>)>,
    /// Custom metadata that logins have set, by alias id. Aliases without any are absent.
    pub role_metadata: BTreeMap<String, Metadata>,
}

/// Returns the stored entity `id`, or the one that it was merged into.
///
/// # Errors
/// If storage cannot be read.
pub fn find_entity(txn: &mut Txn, id: &str) -> Result<Option<EntityRow>, BarrierError> {
    let mut id = id.to_owned();
    for _ in 0..MERGES_MAX {
        if let Some(row) = txn.get_json(&keys::entity(&id))? {
            return Ok(Some(row));
        }
        let Some(into) = txn.get_json::<String>(&keys::merged(&id))? else { return Ok(None) };
        id = into;
    }
    Ok(None)
}

/// Resolves the entity `id`, or the one that it was merged into.
///
/// # Errors
/// If storage cannot be read.
pub fn resolve(txn: &mut Txn, id: &str) -> Result<Option<ResolvedEntity>, BarrierError> {
    let Some(row) = find_entity(txn, id)? else { return Ok(None) };
    let direct = groups_of(txn, &row.id)?;
    let aliases = aliases_of(txn, &row.id)?.into_iter().map(|(_, alias)| alias).collect();
    assemble(txn, row, aliases, direct).map(Some)
}

/// Resolves an entity whose aliases and direct groups are known.
pub(super) fn assemble(
    txn: &mut Txn,
    row: EntityRow,
    aliases: Vec<AliasRow>,
    mut direct: Vec<String>,
) -> Result<ResolvedEntity, BarrierError> {
    let (namespace, mut policies) = (NamespaceId::in_suffix(&row.id), row.policies);
    let mut external_policies: BTreeMap<NamespaceId, Vec<String>> = BTreeMap::new();
    let mut external = Vec::new();
    let mut groups = Vec::new();
    let mut read_groups = BTreeSet::from_iter(direct.clone());
    for group in with_parents(txn, &mut read_groups)? {
        match NamespaceId::in_suffix(&group.id) {
            of_group if of_group == namespace => policies.extend(group.policies),
            of_group => external_policies.entry(of_group).or_default().extend(group.policies),
        }
        if group.is_external && direct.contains(&group.id) {
            external.push((group.id.clone(), group.alias.map(|alias| alias.mount_accessor)));
        }
        groups.push(EntityGroup { id: group.id, name: group.name, metadata: group.metadata });
    }
    direct.retain(|id| groups.binary_search_by(|group| group.id.cmp(id)).is_ok());
    let with_metadata = aliases.iter().filter(|alias| !alias.role_metadata.is_empty());
    let role_metadata = with_metadata.map(|alias| (alias.id.clone(), alias.role_metadata.clone())).collect();
    let aliases = aliases.into_iter().map(|alias| EntityAlias {
        id: alias.id,
        mount_accessor: alias.mount_accessor,
        name: alias.spelling.unwrap_or(alias.name),
        metadata: alias.metadata,
        custom_metadata: alias.custom_metadata,
    });
    let entity = Entity {
        id: row.id,
        name: row.name,
        metadata: row.metadata,
        aliases: aliases.collect(),
        groups,
        policies: sanitize(policies),
        external_policies: external_policies.into_iter().map(|(namespace, names)| (namespace, sanitize(names))).collect(),
    };
    Ok(ResolvedEntity { entity: Arc::new(entity), is_disabled: row.disabled, direct, read_groups, external, role_metadata })
}

/// Returns these groups and all groups that contain them, each once. Adds the latter to `ids`.
fn with_parents(txn: &mut Txn, ids: &mut BTreeSet<String>) -> Result<Vec<GroupRow>, BarrierError> {
    let mut next = Vec::from_iter(ids.clone());
    let mut found: HashMap<String, GroupRow> = HashMap::new();
    let mut order = Vec::new();
    while let Some(id) = next.pop() {
        let Some(group) = txn.get_json::<GroupRow>(&keys::group(&id))? else { continue };
        next.extend(group.parents.iter().filter(|parent| ids.insert((*parent).clone())).cloned());
        order.push(id.clone());
        found.insert(id, group);
    }
    order.sort_unstable();
    Ok(order.iter().filter_map(|id| found.remove(id)).collect())
}
