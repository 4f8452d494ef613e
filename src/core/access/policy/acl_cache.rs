//! Cached policies and ACLs. A change of a policy invalidates only the ACLs that name it.

use std::cell::Cell;
use std::sync::{Arc, Weak};

use quick_cache::Equivalent;

use super::Acl;
use super::compiled::CompiledPolicy;
use crate::base::{ByteCache, ChangeLog, keys, text_bytes};
use coffer_sdk::Entity;
use coffer_types::{NamespaceId, RowKey};

const POLICIES_MIB: usize = 64;
const ACLS_MIB: usize = 128;

/// Policies of one namespace that apply to a caller.
pub(super) struct PolicySet {
    pub namespace: NamespaceId,
    /// Normalized and sorted.
    pub names: Vec<String>,
}

/// An ACL with the policies that it depends on, including missing ones.
#[derive(Clone)]
pub(super) struct SourcedAcl {
    pub acl: Arc<Acl>,
    pub sources: Arc<[PolicySet]>,
}

/// The callers of one ACL.
#[derive(Clone, Copy)]
pub(super) struct AclQuery<'a> {
    pub namespace: &'a NamespaceId,
    /// Policies of the token.
    pub names: &'a [String],
    pub entity: Option<&'a Arc<Entity>>,
}

/// Namespace, policies, and the id of the entity.
type AclKey = (NamespaceId, Vec<String>, String);

#[derive(Hash)]
struct BorrowedKey<'a>(&'a NamespaceId, &'a [String], &'a str);

impl Equivalent<AclKey> for BorrowedKey<'_> {
    fn equivalent(&self, key: &AclKey) -> bool {
        *self.0 == key.0 && self.1 == key.1 && self.2 == key.2
    }
}

impl AclQuery<'_> {
    fn key(&self) -> BorrowedKey<'_> {
        BorrowedKey(self.namespace, self.names, self.entity.map_or("", |entity| &entity.id))
    }
}

struct CachedAcl {
    sourced: SourcedAcl,
    /// A changed entity has another address.
    entity: Option<Weak<Entity>>,
    checked: Cell<u64>,
}

#[derive(Default)]
pub(super) struct AclCache {
    /// `None` for a missing policy.
    pub policies: ByteCache<RowKey, Option<Arc<CompiledPolicy>>, POLICIES_MIB>,
    acls: ByteCache<AclKey, CachedAcl, ACLS_MIB>,
    changed_policies: ChangeLog<(NamespaceId, String)>,
}

impl AclCache {
    pub fn invalidate(&mut self, row: &RowKey) {
        self.policies.remove(row);
        match keys::split_policy(&row.path) {
            Some((namespace, name)) => self.changed_policies.push((namespace, name.to_owned())),
            None => self.changed_policies.push_unknown(),
        }
    }

    pub fn get(&self, query: AclQuery<'_>) -> Option<SourcedAcl> {
        let cached = self.acls.get(&query.key())?;
        let is_source = |(namespace, name): &(NamespaceId, String)| {
            cached.sourced.sources.iter().any(|set| set.namespace == *namespace && set.names.binary_search(name).is_ok())
        };
        let has_same_entity = cached.entity.as_ref().map(Weak::as_ptr) == query.entity.map(Arc::as_ptr);
        (has_same_entity && self.changed_policies.revalidate(&cached.checked, is_source)).then(|| cached.sourced.clone())
    }

    pub fn insert(&mut self, query: AclQuery<'_>, sourced: &SourcedAcl) {
        let bytes = sourced.acl.bytes() + 2 * text_bytes(query.names);
        let checked = Cell::new(self.changed_policies.version());
        let cached = CachedAcl { sourced: sourced.clone(), entity: query.entity.map(Arc::downgrade), checked };
        let BorrowedKey(namespace, names, entity_id) = query.key();
        self.acls.insert((namespace.clone(), names.to_vec(), entity_id.to_owned()), cached, bytes);
    }
}
