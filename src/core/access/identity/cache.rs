//! Cached entities. A change of a group invalidates only its direct and indirect members.

use std::cell::Cell;
use std::sync::Arc;

use super::resolve::ResolvedEntity;
use crate::base::identity_keys::{AffectedIdentity, affected_identity, bucket};
use crate::base::{ByteCache, ChangeLog, text_bytes};
use coffer_sdk::entity::Metadata;
use coffer_types::RowKey;

const CACHE_MIB: usize = 96;

#[derive(Default)]
pub(super) struct EntityCache {
    /// Each with the last version of `changes` that it was checked against.
    entities: ByteCache<String, (Arc<ResolvedEntity>, Cell<u64>), CACHE_MIB>,
    /// Rows that affect several entities.
    changes: ChangeLog<RowKey>,
}

impl EntityCache {
    pub fn invalidate(&mut self, row: &RowKey) {
        match affected_identity(&row.path) {
            AffectedIdentity::Entity(id) => self.entities.remove(id),
            _ => self.changes.push(row.clone()),
        }
    }

    pub fn get(&self, id: &str) -> Option<Arc<ResolvedEntity>> {
        let (resolved, checked) = self.entities.get(id)?;
        let affects = |row: &RowKey| match affected_identity(&row.path) {
            AffectedIdentity::Group(group) => resolved.read_groups.contains(group),
            AffectedIdentity::Bucket(changed) => changed == bucket(id),
            AffectedIdentity::Entity(_) | AffectedIdentity::Nobody => false,
        };
        self.changes.revalidate(checked, affects).then(|| resolved.clone())
    }

    pub fn insert(&mut self, resolved: &Arc<ResolvedEntity>) {
        let checked = Cell::new(self.changes.version());
        self.entities.insert(resolved.entity.id.clone(), (resolved.clone(), checked), estimate_bytes(resolved));
    }
}

fn estimate_bytes(resolved: &ResolvedEntity) -> usize {
    /// Fixed fields and ids of an entity, an alias or a group.
    const OBJECT_BYTES: usize = 512;
    let object = |name: &str, metadata: &Metadata| OBJECT_BYTES + name.len() + text_bytes(metadata.keys().chain(metadata.values()));
    let entity = &resolved.entity;
    let aliases = entity.aliases.iter().map(|alias| object(&alias.name, &alias.metadata) + object("", &alias.custom_metadata));
    let groups = entity.groups.iter().map(|group| object(&group.name, &group.metadata));
    let policies = entity.policies.iter().chain(entity.external_policies.values().flatten());
    object(&entity.name, &entity.metadata) + aliases.chain(groups).sum::<usize>() + text_bytes(policies)
}
