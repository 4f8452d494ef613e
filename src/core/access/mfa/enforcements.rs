//! Login enforcements of a login: those of its namespace and of all above it, cached by namespace.

use std::sync::Arc;

use quick_cache::unsync::Cache;

use super::Mfa;
use super::rows::LoginEnforcement;
use crate::access::MountInfo;
use crate::base::keys::split_namespace;
use crate::base::{CacheRegistry, RowCache, identity_keys as keys};
use coffer_sdk::{EngineError, Entity};
use coffer_types::{NamespaceId, RowKey};

/// Maximum number of namespaces whose enforcements are cached.
const NAMESPACES_MAX: usize = 4096;

struct ByNamespace(Cache<NamespaceId, Arc<[LoginEnforcement]>>);

impl Default for ByNamespace {
    fn default() -> Self {
        Self(Cache::new(NAMESPACES_MAX))
    }
}

impl ByNamespace {
    fn remove(&mut self, key: &RowKey) {
        if let Some((namespace, _)) = split_namespace(&key.path) {
            self.0.remove(&namespace);
        }
    }
}

/// Enforcements of the namespaces with recent logins.
pub(super) struct EnforcementCache(RowCache<ByNamespace>);

impl EnforcementCache {
    pub(super) fn new(registry: &CacheRegistry) -> Self {
        Self(RowCache::new(registry, "login enforcements", [keys::mfa_enforcements(&NamespaceId::ROOT).into()], ByNamespace::remove))
    }
}

impl Mfa {
    /// Returns the enforcements that apply to a login, with distinct names: a name that is also used further down gets the path of its
    /// namespace in front.
    ///
    /// # Errors
    /// If storage cannot be read.
    pub fn matching_enforcements(&self, mount: &MountInfo, entity: Option<&Entity>) -> Result<Vec<LoginEnforcement>, EngineError> {
        let mut matching: Vec<LoginEnforcement> = Vec::new();
        for namespace in self.ctx.namespaces()?.lineage(&mount.namespace).iter().rev() {
            for mut rule in self.enforcements_of(&namespace.id)?.iter().filter(|rule| rule.applies_to(mount, entity)).cloned() {
                if matching.iter().any(|other| other.name == rule.name) {
                    rule.name = format!("/{}{}", namespace.path, rule.name);
                }
                matching.push(rule);
            }
        }
        Ok(matching)
    }

    fn enforcements_of(&self, namespace: &NamespaceId) -> Result<Arc<[LoginEnforcement]>, EngineError> {
        self.enforcements.0.get_or_load(
            |cache| cache.0.get(namespace).cloned(),
            || {
                let mut txn = self.ctx.begin().map_err(|sealed| EngineError::Unavailable(sealed.to_string()))?;
                let mut rules = Vec::new();
                for name in txn.children(&keys::mfa_enforcements(namespace), None, usize::MAX)? {
                    rules.extend(txn.get_json::<LoginEnforcement>(&keys::mfa_enforcement(namespace, &name))?);
                }
                Ok(Arc::from(rules))
            },
            |cache, rules| cache.0.insert(namespace.clone(), rules.clone()),
        )
    }
}
