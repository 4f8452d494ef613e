//! Entity of a login: found by its alias, or created in the login's transaction, so that parallel first logins create only one.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::alias_index::{find_entity_alias, find_external_group};
use super::members::write_membership;
use super::resolve::{ResolvedEntity, assemble};
use super::rows::{AliasPlace, AliasRow, EntityRow, aliases_of, fold_name, made_up_name, put_alias, put_entity};
use super::{IdentityStore, resolve};
use crate::base::identity_keys as keys;
use coffer_barrier::{BarrierError, Txn};
use coffer_crypto::entropy::random_uuid;
use coffer_sdk::entity::Metadata;
use coffer_types::{NamespaceId, Scope, Timestamp};

/// Identity that an auth method reports for a login.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Login {
    /// Namespace of the auth method.
    #[serde(default, skip_serializing_if = "NamespaceId::is_root")]
    pub namespace: NamespaceId,
    /// Accessor of the auth method.
    pub accessor: String,
    /// Whether the auth method is local to this cluster. Then the alias is too.
    pub is_local: bool,
    /// Name of the user, as in [`AliasRow::name`].
    pub name: String,
    /// See [`AliasRow::spelling`]. Used for a new alias only: a change would move the user's templated paths.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spelling: Option<String>,
    /// Metadata of the user.
    pub metadata: Metadata,
    /// Custom metadata from the user or role.
    #[serde(default, skip_serializing_if = "Metadata::is_empty")]
    pub role_metadata: Metadata,
    /// Names of the user's groups.
    pub groups: Vec<String>,
}

/// Entity that a login belongs to.
#[derive(Clone, Debug, Default)]
pub struct MatchedEntity {
    /// The entity with its groups.
    pub known: Option<Arc<ResolvedEntity>>,
    /// Whether it was created for this login.
    pub is_new: bool,
}

impl Login {
    /// Returns a login of the user `name`, with defaults in all other fields.
    pub fn of_user(name: String) -> Self {
        let (name, spelling) = fold_name(name);
        Self { name, spelling, ..Self::default() }
    }

    fn scope(&self) -> Scope {
        if self.is_local { Scope::Local } else { Scope::Shared }
    }
}

impl IdentityStore {
    /// Finds the entity of a login's user.
    ///
    /// # Errors
    /// If storage cannot be read.
    pub fn find(&self, txn: &mut Txn, login: &Login) -> Result<Option<Arc<ResolvedEntity>>, BarrierError> {
        Ok(self.find_alias(txn, login)?.map(|(_, known)| known))
    }

    fn find_alias(&self, txn: &mut Txn, login: &Login) -> Result<Option<(AliasPlace, Arc<ResolvedEntity>)>, BarrierError> {
        let name = login.spelling.as_ref().unwrap_or(&login.name);
        let Some(place) = find_entity_alias(txn, login.scope(), &login.namespace, &login.accessor, name)? else { return Ok(None) };
        let known = match self.entity(&place.entity) {
            Ok(known) => known,
            Err(_) => resolve(txn, &place.entity)?.map(Arc::new),
        };
        Ok(known.map(|known| (place, known)))
    }

    /// Finds or creates the entity of a login, and updates the metadata and groups that the auth method reports. Writes nothing if they are
    /// unchanged.
    ///
    /// # Errors
    /// If storage cannot be read.
    pub fn admit(&self, txn: &mut Txn, login: &Login, now: Timestamp) -> Result<MatchedEntity, BarrierError> {
        let Some((place, known)) = self.find_alias(txn, login)? else {
            return Ok(MatchedEntity { known: Some(Arc::new(self.create_for_login(txn, login, now)?)), is_new: true });
        };
        let is_current = known.entity.aliases.iter().any(|alias| alias.id == place.alias && alias.metadata == login.metadata)
            && known.role_metadata.get(&place.alias).unwrap_or(&Metadata::new()) == &login.role_metadata;
        if !is_current {
            let row: Option<AliasRow> = txn.get_json(&keys::alias(login.scope(), &known.entity.id, &place.alias))?;
            if let Some(former) = row {
                let mut row = AliasRow { metadata: login.metadata.clone(), ..former.clone() };
                row.set_role_metadata(&login.role_metadata);
                put_alias(txn, login.scope(), &mut row, Some(&former), now);
            }
        }
        let has_moved = regroup(txn, &known, login)?;
        let known = if is_current && !has_moved { Some(known) } else { resolve(txn, &known.entity.id)?.map(Arc::new) };
        Ok(MatchedEntity { known, is_new: false })
    }

    /// A new entity has no other aliases or groups, so nothing is listed.
    fn create_for_login(&self, txn: &mut Txn, login: &Login, now: Timestamp) -> Result<ResolvedEntity, BarrierError> {
        let row = self.create_anonymous(txn, &login.namespace, now);
        let alias = self.link(txn, login, &row.id, now);
        let groups = reported_groups(txn, login)?;
        groups.iter().for_each(|group| write_membership(txn, group, &row.id, true));
        assemble(txn, row, vec![alias], Vec::from_iter(groups))
    }

    /// Creates an entity without aliases in a namespace.
    pub fn create_anonymous(&self, txn: &mut Txn, namespace: &NamespaceId, now: Timestamp) -> EntityRow {
        let entropy = self.ctx.entropy.as_ref();
        let (id, name) = (namespace.add_suffix(random_uuid(entropy)), made_up_name("entity", entropy));
        let mut row = EntityRow { id, name, created_ms: now.0, ..EntityRow::default() };
        put_entity(txn, &mut row, None, now);
        row
    }

    /// Adds the user of a login as an alias of `entity`.
    pub fn link(&self, txn: &mut Txn, login: &Login, entity: &str, now: Timestamp) -> AliasRow {
        let mut alias = AliasRow {
            id: login.namespace.add_suffix(random_uuid(self.ctx.entropy.as_ref())),
            canonical_id: entity.to_owned(),
            mount_accessor: login.accessor.clone(),
            name: login.name.clone(),
            spelling: login.spelling.clone(),
            metadata: login.metadata.clone(),
            created_ms: now.0,
            ..AliasRow::default()
        };
        alias.set_role_metadata(&login.role_metadata);
        put_alias(txn, login.scope(), &mut alias, None, now);
        alias
    }
}

/// Updates the user's membership in external groups of the auth method. Reports whether any changed.
///
/// No auth method can confirm the membership in a group without an alias, so a login at any method removes it.
///
/// # Errors
/// If storage cannot be read.
pub fn regroup(txn: &mut Txn, known: &ResolvedEntity, login: &Login) -> Result<bool, BarrierError> {
    if login.is_local {
        return Ok(false);
    }
    let reported = reported_groups(txn, login)?;
    let affected = known.external.iter().filter(|(_, accessor)| accessor.as_ref().is_none_or(|accessor| *accessor == login.accessor));
    let current: BTreeSet<String> = affected.map(|(id, _)| id.clone()).collect();
    for group in reported.symmetric_difference(&current) {
        write_membership(txn, group, &known.entity.id, reported.contains(group));
    }
    Ok(reported != current)
}

/// Returns the ids of the external groups that a login names.
fn reported_groups(txn: &mut Txn, login: &Login) -> Result<BTreeSet<String>, BarrierError> {
    // Groups are shared, and another cluster's local method may use the same name for another group.
    let names = login.groups.iter().filter(|_| !login.is_local);
    names.filter_map(|name| find_external_group(txn, &login.namespace, &login.accessor, name).transpose()).collect()
}

/// Returns the alias of an entity at an auth method.
///
/// # Errors
/// If storage cannot be read.
pub fn alias_at(txn: &mut Txn, entity: &str, accessor: &str) -> Result<Option<AliasRow>, BarrierError> {
    Ok(aliases_of(txn, entity)?.into_iter().map(|(_, alias)| alias).find(|alias| alias.mount_accessor == accessor))
}
