//! ACL policy cache: stored policies are parsed and compiled once, and cached until their rows change.
//!
//! The cache reads committed rows, not those of the caller's transaction, so rules are never older than the request.

use std::cell::Cell;
use std::fmt;
use std::sync::Arc;
use std::time::Instant;

use serde::{Deserialize, Serialize};

use super::acl_cache::{AclCache, AclQuery, PolicySet, SourcedAcl};
use super::builtin::{DEFAULT, DEFAULT_TEXT, RESPONSE_WRAPPING, RESPONSE_WRAPPING_TEXT, ROOT};
use super::compiled::CompiledPolicy;
use super::{Acl, Policy, sanitize};
use crate::base::{NodeContext, RowCache, keys};
use coffer_barrier::{BarrierError, decrypt_value};
use coffer_sdk::{Caller, EngineError, Entity, union};
use coffer_types::{Namespace, NamespaceId, RowKey};

/// Stored policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredPolicy {
    /// Text as its author wrote it.
    pub(crate) text: String,
}

/// Reads, compiles and caches all policies.
pub struct PolicyStore {
    ctx: Arc<NodeContext>,
    cache: RowCache<AclCache>,
}

impl fmt::Debug for PolicyStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PolicyStore")
    }
}

impl PolicyStore {
    /// Creates an empty cache.
    pub fn new(ctx: Arc<NodeContext>) -> Self {
        let rows = [keys::policies(&NamespaceId::ROOT).into(), keys::group_policy_application().into()];
        let cache = RowCache::new(&ctx.caches, "policies", rows, AclCache::invalidate);
        Self { ctx, cache }
    }

    /// Returns the ACL of `caller`.
    ///
    /// # Errors
    /// If storage cannot be read, or this node is sealed.
    pub fn acl_for_caller(&self, caller: &Caller) -> Result<Arc<Acl>, EngineError> {
        Ok(self.acl(AclQuery { namespace: &caller.namespace, names: &caller.policies, entity: caller.entity.as_ref() })?.acl)
    }

    fn acl(&self, query: AclQuery<'_>) -> Result<SourcedAcl, EngineError> {
        let has_namespaces = Cell::new(false);
        self.cache.get_or_load(
            |cache| cache.get(query),
            || {
                let namespaces = self.ctx.namespaces()?;
                let of_groups = query.entity.into_iter().flat_map(|entity| entity.external_policies.keys());
                has_namespaces.set(of_groups.chain([query.namespace]).all(|id| namespaces.by_id(id).is_some()));
                self.load(query)
            },
            |cache, sourced| {
                // A namespace that a filter has hidden may return without a change of any policy.
                if has_namespaces.get() {
                    cache.insert(query, sourced);
                }
            },
        )
    }

    fn load(&self, AclQuery { namespace, names, entity }: AclQuery<'_>) -> Result<SourcedAcl, EngineError> {
        let names = sanitize(names.to_vec());
        let Some(entity) = entity else {
            if namespace.is_root() && names == [ROOT] {
                return Ok(SourcedAcl { acl: Arc::new(Acl::root()), sources: Arc::default() });
            }
            return self.combine(vec![PolicySet { namespace: namespace.clone(), names }]);
        };
        let sets = self.policies_of(namespace, &names, entity)?;
        let common = match sets.as_slice() {
            [PolicySet { namespace, names }] => self.acl(AclQuery { namespace, names, entity: None })?,
            _ => self.combine(sets)?,
        };
        Ok(SourcedAcl { acl: Arc::new(common.acl.for_entity(entity)), sources: common.sources })
    }

    /// Returns the policies of a token together with those of its entity and groups. Policies of groups in other namespaces apply if the
    /// namespace of the group is below that of the token, or anywhere if an operator allows that.
    fn policies_of(&self, namespace: &NamespaceId, names: &[String], entity: &Entity) -> Result<Vec<PolicySet>, EngineError> {
        let of_entity = NamespaceId::in_suffix(&entity.id);
        if of_entity == *namespace && entity.external_policies.is_empty() {
            return Ok(vec![PolicySet { namespace: of_entity, names: union(names, &entity.policies).into_owned() }]);
        }
        let namespaces = self.ctx.namespaces()?;
        let Some(own) = namespaces.by_id(namespace) else { return Ok(Vec::new()) };
        let is_anywhere = self.ctx.store.get(&keys::group_policy_application()).map_err(BarrierError::from)?.is_some();
        let mut sets = vec![PolicySet { namespace: own.id.clone(), names: names.to_vec() }];
        for (id, names) in [(&of_entity, &entity.policies)].into_iter().chain(&entity.external_policies) {
            let Some(namespace) = namespaces.by_id(id).filter(|other| is_anywhere || other.path.starts_with(&own.path)) else { continue };
            match sets.iter_mut().find(|set| set.namespace == *id) {
                Some(set) => set.names = union(&set.names, names).into_owned(),
                None => sets.push(PolicySet { namespace: namespace.id.clone(), names: names.clone() }),
            }
        }
        Ok(sets)
    }

    fn combine(&self, mut sets: Vec<PolicySet>) -> Result<SourcedAcl, EngineError> {
        let namespaces = self.ctx.namespaces()?;
        let mut policies = Vec::new();
        for PolicySet { namespace, names } in &mut sets {
            names.sort_unstable();
            let Some(namespace) = namespaces.by_id(namespace) else { continue };
            for name in names {
                let began = Instant::now();
                policies.extend(self.policy(namespace, name)?);
                metrics::histogram!("vault.policy.get_policy").record(coffer_telemetry::millis(began.elapsed()));
            }
        }
        Ok(SourcedAcl { acl: Arc::new(Acl::combine(&policies)), sources: sets.into() })
    }

    /// Returns the ACL of these policies of a namespace, without templated rules. Missing policies allow nothing.
    ///
    /// # Errors
    /// If storage cannot be read, or this node is sealed.
    pub fn acl_for_policies(&self, namespace: &NamespaceId, names: &[String]) -> Result<Arc<Acl>, EngineError> {
        Ok(self.acl(AclQuery { namespace, names, entity: None })?.acl)
    }

    /// Reports whether the policy `name` exists in a namespace.
    ///
    /// # Errors
    /// If storage cannot be read, or this node is sealed.
    pub fn exists(&self, namespace: &NamespaceId, name: &str) -> Result<bool, EngineError> {
        let namespaces = self.ctx.namespaces()?;
        let Some(namespace) = namespaces.by_id(namespace) else { return Ok(false) };
        Ok(name == ROOT && namespace.is_root() || self.policy(namespace, name)?.is_some())
    }

    fn policy(&self, namespace: &Namespace, name: &str) -> Result<Option<Arc<CompiledPolicy>>, EngineError> {
        let row = keys::policy(&namespace.id, name);
        self.cache.get_or_load(
            |cache| cache.policies.get(&row).cloned(),
            || {
                let Some(text) = self.stored_text(&row, name)? else { return Ok(None) };
                let policy = Policy::parse(&text).map_err(|error| EngineError::Internal(format!("policy {name:?}: {error}")))?;
                for condition in policy.find_denied_conditions() {
                    tracing::warn!(policy = name, namespace = %namespace.id, condition, "a policy rule with an unsupported condition denies its path");
                }
                if policy.has_text_parameters() {
                    tracing::info!(policy = name, namespace = %namespace.id, "a policy limits parameters, whose texts are split at commas");
                }
                if policy.has_alias_name() {
                    tracing::info!(policy = name, namespace = %namespace.id, "a policy has a path with the name of an entity alias, which keeps its case");
                }
                Ok(Some(Arc::new(CompiledPolicy::new(&namespace.path, name, &policy))))
            },
            |cache, policy| cache.policies.insert(row.clone(), policy.clone(), name.len() + policy.as_ref().map_or(0, |policy| policy.bytes())),
        )
    }

    fn stored_text(&self, row: &RowKey, name: &str) -> Result<Option<String>, EngineError> {
        if name == RESPONSE_WRAPPING {
            return Ok(Some(RESPONSE_WRAPPING_TEXT.to_owned()));
        }
        let keys = self.ctx.keys().map_err(|sealed| EngineError::Unavailable(sealed.to_string()))?;
        match self.ctx.store.get(row).map_err(BarrierError::from)? {
            None => Ok((name == DEFAULT).then(|| DEFAULT_TEXT.to_owned())),
            Some(stored) => {
                let bytes = decrypt_value(&keys.keyring, row, &stored.value)?;
                let stored: StoredPolicy = serde_json::from_slice(bytes.expose()).map_err(|_| BarrierError::Damaged(row.clone()))?;
                Ok(Some(stored.text))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::access::token::testing::TokenFixture;
    use coffer_sdk::{FieldData, Operation};
    use coffer_state_machine::Command;

    async fn write_policy(world: &TokenFixture, name: &str, paths: impl Iterator<Item = String>) {
        let blocks: Vec<String> = paths.map(|path| format!("path {path:?} {{ capabilities = [\"read\"] }}")).collect();
        let body = json!({ "policy": blocks.join("\n") });
        world.call(Some(&world.root), Operation::Update, &format!("sys/policies/acl/{name}"), body).await.unwrap();
    }

    #[tokio::test]
    async fn acls_of_ten_thousand_entities_share_their_rules_and_outlast_unrelated_changes() {
        let world = TokenFixture::new().await;
        let paths = (0..200).map(|number| format!("team{number}/*")).chain(["own/{{identity.entity.id}}/*".to_owned()]);
        write_policy(&world, "shared", paths).await;
        let caller = |number: usize| Caller {
            policies: vec![format!("app{number}"), "shared".to_owned()],
            entity: Some(Arc::new(Entity { id: number.to_string(), ..Entity::default() })),
            ..Caller::default()
        };
        let callers: Vec<Caller> = (0..10_000).map(caller).collect();
        let acls = || -> Vec<Arc<Acl>> { callers.iter().map(|caller| world.policies.acl_for_caller(caller).unwrap()).collect() };
        let before = acls();
        assert!(before.iter().all(|acl| acl.bytes() < 2048));

        write_policy(&world, "app7", ["extra".to_owned()].into_iter()).await;
        let after = acls();
        let compiled_again: Vec<usize> = (0..callers.len()).filter(|at| !Arc::ptr_eq(&before[*at], &after[*at])).collect();
        assert_eq!(compiled_again, [7]);
        assert_eq!(["extra", "own/7/a", "team3/a", "own/8/a"].map(|path| after[7].capabilities(path)[0]), ["read", "read", "read", "deny"]);
    }

    #[tokio::test]
    async fn a_standby_drops_what_it_kept_of_a_policy_that_another_node_changed() {
        let world = TokenFixture::new().await;
        let text = |rule: &str| format!("path \"a\" {{ capabilities = [\"{rule}\"] }}");
        world.call(Some(&world.root), Operation::Update, "sys/policies/acl/p", json!({ "policy": text("read") })).await.unwrap();
        let may_read = || {
            let acl = world.policies.acl_for_policies(&NamespaceId::ROOT, &["p".to_owned()]).unwrap();
            acl.decide(Operation::Read, "a", &FieldData::default(), None).is_allowed
        };
        assert!(may_read());
        world.node.raft.lead(false);
        let mut txn = world.node.context.begin().unwrap();
        txn.put_json(keys::policy(&NamespaceId::ROOT, "p"), &StoredPolicy { text: text("deny") });
        world.node.raft.apply(&Command::Write(txn.into_batch(world.now())));
        world.node.raft.lead(true);
        assert!(!may_read());
    }
}
