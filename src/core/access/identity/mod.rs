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

use serde::Deserialize;

pub use login::{Login, MatchedEntity};
pub use resolve::{ResolvedEntity, find_entity, resolve};

use crate::base::{NodeContext, ParsedRows, RowCache, RowSet, identity_keys};
use cache::EntityCache;
use coffer_barrier::{BarrierError, Txn};
use coffer_sdk::{Caller, EngineError};

/// Reads and caches entities with their groups.
pub struct IdentityStore {
    ctx: Arc<NodeContext>,
    cache: RowCache<EntityCache>,
    names: ParsedRows<EntityName>,
}

/// The part of an [entity's row](rows::EntityRow) that listings show.
#[derive(Deserialize)]
struct EntityName {
    #[serde(default)]
    name: String,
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
        let cache = RowCache::new(&ctx.caches, "entities", rows, EntityCache::invalidate);
        Self { cache, names: ParsedRows::new(ctx.clone(), "names of entities"), ctx }
    }

    /// Returns the name of the entity `id` in the view of `txn`, without a precondition.
    ///
    /// # Errors
    /// If storage cannot be read.
    pub fn peek_name(&self, txn: &mut Txn, id: &str) -> Result<Option<String>, BarrierError> {
        let key = identity_keys::entity(id);
        Ok(txn.peek(&key, |txn| self.names.get(txn, &key))?.map(|row| row.name.clone()))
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
