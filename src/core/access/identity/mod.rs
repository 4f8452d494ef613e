//! Identity store: entities, their aliases at auth methods, and groups, as rows in the caller's transaction.
//!
//! [`IdentityStore`] caches recently used entities until one of their rows changes. Nothing is loaded at unseal, and memory doesn't grow
//! with the number of entities.
//!
//! Not here: the API (`api::identity`), policies (`policy`), which cluster creates entities (`pipeline::stages::login`).

pub mod alias_index;
mod cache;
pub mod groups;
pub mod login;
pub mod members;
pub mod merge;
mod resolve;
pub mod rows;
#[cfg(test)]
mod tests;

use std::fmt;
use std::sync::Arc;

pub use login::{Login, MatchedEntity};
pub use resolve::{ResolvedEntity, find_entity, resolve};

use crate::base::{NodeContext, RowCache, RowSet, identity_keys};
use cache::EntityCache;
use coffer_sdk::{Caller, EngineError};

/// Reads and caches entities with their groups.
pub struct IdentityStore {
    ctx: Arc<NodeContext>,
    cache: RowCache<EntityCache>,
}

impl fmt::Debug for IdentityStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("IdentityStore")
    }
}

impl IdentityStore {
    /// Creates an empty cache.
    pub fn new(ctx: Arc<NodeContext>) -> Self {
        let rows = identity_keys::resolved().map(RowSet::from);
        Self { cache: RowCache::new(&ctx.caches, "entities", rows, EntityCache::invalidate), ctx }
    }

    /// Returns the entity `id`, or the one that it was merged into. Reads committed rows, not those of a transaction, so that outdated data
    /// admits no caller.
    ///
    /// # Errors
    /// If storage cannot be read, or this node is sealed.
    pub fn entity(&self, id: &str) -> Result<Option<Arc<ResolvedEntity>>, EngineError> {
        self.cache.get_or_load(
            |cache| cache.get(id).map(Some),
            || {
                let mut txn = self.ctx.begin().map_err(|sealed| EngineError::Unavailable(sealed.to_string()))?;
                Ok(resolve(&mut txn, id)?.map(Arc::new))
            },
            |cache, entity| {
                // Cache an entity only by its own id, because invalidation uses that id.
                if let Some(entity) = entity.as_ref().filter(|resolved| resolved.entity.id == id) {
                    cache.insert(entity);
                }
            },
        )
    }

    /// Adds the entity to `caller`.
    ///
    /// # Errors
    /// `Denied` if the entity is disabled or deleted.
    pub fn resolve_caller(&self, mut caller: Caller) -> Result<Caller, EngineError> {
        if !caller.entity_id.is_empty() {
            let known = self.entity(&caller.entity_id)?.filter(|known| !known.is_disabled).ok_or(EngineError::Denied)?;
            caller.entity = Some(known.entity.clone());
        }
        Ok(caller)
    }
}
