//! Password policies: rules for passwords that engines generate. Shared rows, cached until they change.
//!
//! Like ACL policies, they are read as committed, not as a transaction sees them. Not here: the API (`api::password_policies`).

mod policy;

use std::fmt;
use std::sync::Arc;

use quick_cache::unsync::Cache;
use serde::{Deserialize, Serialize};

pub use policy::{PasswordPolicy, PasswordPolicyError};

use crate::base::{NodeContext, RowCache, keys};
use coffer_barrier::{BarrierError, Txn};
use coffer_sdk::{EngineError, PasswordGenerator};
use coffer_types::{NamespaceId, RowKey, Secret};

/// Maximum number of cached policies.
const CACHED_MAX: usize = 1024;

struct CachedPolicies(Cache<RowKey, Arc<PasswordPolicy>>);

impl Default for CachedPolicies {
    fn default() -> Self {
        Self(Cache::new(CACHED_MAX))
    }
}

/// Stored password policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredPasswordPolicy {
    /// Text as its author wrote it.
    pub(crate) text: String,
}

/// Reads and caches password policies.
pub struct PasswordPolicyStore {
    ctx: Arc<NodeContext>,
    cache: RowCache<CachedPolicies>,
}

impl fmt::Debug for PasswordPolicyStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PasswordPolicyStore")
    }
}

impl PasswordPolicyStore {
    /// Creates an empty cache.
    pub fn new(ctx: Arc<NodeContext>) -> Self {
        let rows = keys::password_policies(&NamespaceId::ROOT);
        let cache = RowCache::new(&ctx.caches, "password policies", [rows.into()], |policies: &mut CachedPolicies, row| {
            drop(policies.0.remove(row))
        });
        Self { ctx, cache }
    }

    /// Returns a generator with the password policies of a namespace.
    pub fn in_namespace(self: &Arc<Self>, namespace: &NamespaceId) -> Arc<dyn PasswordGenerator> {
        Arc::new(NamespacePasswords { policies: self.clone(), namespace: namespace.clone() })
    }

    fn policy(&self, row: &RowKey) -> Result<Option<Arc<PasswordPolicy>>, EngineError> {
        self.cache.get_or_load(
            |policies| policies.0.get(row).cloned().map(Some),
            || {
                let mut txn = self.ctx.begin().map_err(|sealed| EngineError::Unavailable(sealed.to_string()))?;
                Ok(stored(&mut txn, row)?.map(Arc::new))
            },
            |policies, policy| {
                let Some(policy) = policy else { return };
                policies.0.insert(row.clone(), policy.clone());
            },
        )
    }
}

/// Password policies of one namespace.
struct NamespacePasswords {
    policies: Arc<PasswordPolicyStore>,
    namespace: NamespaceId,
}

impl PasswordGenerator for NamespacePasswords {
    fn generate(&self, policy: &str) -> Result<Secret<String>, EngineError> {
        let unknown =
            || EngineError::invalid(format!("there is no password policy {policy:?}: write one to sys/policies/password/{policy}"));
        let rules = self.policies.policy(&keys::password_policy(&self.namespace, policy))?.ok_or_else(unknown)?;
        let none = || EngineError::invalid_as_failure(format!("found no password that satisfies the password policy {policy:?}"));
        rules.generate(self.policies.ctx.entropy.as_ref()).ok_or_else(none)
    }
}

/// Reads the policy at `row` in `txn`.
fn stored(txn: &mut Txn, row: &RowKey) -> Result<Option<PasswordPolicy>, EngineError> {
    let Some(stored) = txn.get_json::<StoredPasswordPolicy>(row)? else { return Ok(None) };
    // Stored texts were parsed when they were written.
    Ok(Some(PasswordPolicy::parse(&stored.text).map_err(|_| BarrierError::Damaged(row.clone()))?))
}
