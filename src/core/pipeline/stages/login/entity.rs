//! Entity of a login: existing, or created with the first login of a user.
//!
//! Entities are shared, so the primary creates them: in the commit of a portable token, or else at the request of the secondary. While the primary is unreachable, users with an entity
//! log in as usual, and new users get a token without an entity, which has fewer permissions. A portable login first waits for a failover.

use std::sync::Arc;

use serde_json::Value;

use super::Logins;
use crate::access::identity::login::MatchedEntity;
use crate::access::identity::rows::log_alias_case;
use crate::access::identity::{Login, ResolvedEntity, resolve};
use crate::base::{DurabilityGate as _, Placement, RequestError};
use crate::pipeline::prepare::{AuthorizedRequest, RequestContext, TargetHandler};
use crate::pipeline::remote::EntityId;
use crate::set::CallError;
use coffer_barrier::Txn;
use coffer_rules::Action;
use coffer_sdk::{AuthInfo, Caller, EngineError, Grant, Mount};
use coffer_types::{NamespaceId, Scope};

pub const NO_ENTITY: &str = "this token has no entity, as the primary is unreachable: log in again later to get one";
const NOT_REPLICATED: &str = "the primary has created an entity for this alias, which has not been replicated yet: try again";

/// The entity of a login.
#[derive(Debug, Default)]
pub struct LoginEntity {
    /// `None` if the auth method returns no user, or the primary is unreachable.
    pub resolved: Option<Arc<ResolvedEntity>>,
    /// Whether this login has created the entity.
    pub is_new: bool,
    /// Whether the entity is missing because the primary has not created it.
    pub needs_primary: bool,
}

impl LoginEntity {
    /// An entity that exists is used, though its metadata may be outdated.
    fn without_shared_write(matched: MatchedEntity) -> Self {
        if !matched.is_new {
            return matched.into();
        }
        tracing::warn!("login without an entity: the primary is unreachable");
        Self { resolved: None, is_new: false, needs_primary: true }
    }
}

impl From<MatchedEntity> for LoginEntity {
    fn from(matched: MatchedEntity) -> Self {
        Self { resolved: matched.known, is_new: matched.is_new, needs_primary: false }
    }
}

impl Logins {
    /// Returns the entity of a login.
    ///
    /// # Errors
    /// If the entity is disabled.
    pub async fn login_entity(&self, request: &AuthorizedRequest<'_>, grant: &Grant, txn: &mut Txn) -> Result<LoginEntity, RequestError> {
        let AuthorizedRequest { ctx, target, .. } = request;
        if !matches!(target.handler, TargetHandler::Engine(..)) || grant.alias.is_empty() {
            return Ok(LoginEntity::default());
        }
        let login = Login {
            namespace: target.mounted.mount.namespace.id.clone(),
            accessor: target.mounted.row.accessor.clone(),
            is_local: target.mounted.is_local(),
            role_metadata: grant.custom_metadata.clone(),
            metadata: grant.alias_metadata.clone(),
            groups: grant.groups.clone(),
            ..Login::of_user(grant.alias.clone())
        };
        let entity = if txn.reader().role().is_secondary() {
            let has_remote_commit = self.stores_portable_token(request, grant, txn)?;
            self.login_entity_on_secondary(*ctx, &login, has_remote_commit, txn).await?
        } else if Box::pin(self.is_isolated_primary(&target.mounted.mount, txn)).await {
            self.stored_entity(*ctx, &login, txn)?.unwrap_or_else(LoginEntity::without_shared_write)
        } else {
            self.identities.admit(txn, &login, ctx.now).map_err(EngineError::from)?.into()
        };
        if let Some(created) = entity.resolved.as_ref()
            && entity.is_new
            && login.spelling.is_some()
        {
            log_alias_case(&created.entity.id, &login.accessor);
        }
        let is_disabled = entity.resolved.as_ref().is_some_and(|entity| entity.is_disabled);
        if is_disabled { Err(RequestError::Denied) } else { Ok(entity) }
    }

    /// Reports whether this secondary has a primary again. If it is promoted itself, the request begins again.
    pub async fn until_failed_over(&self) -> Result<bool, RequestError> {
        match self.freshness.until_current().await {
            Ok(()) if self.context.store.role().is_secondary() => Ok(true),
            Ok(()) => Err(RequestError::NoActive),
            Err(RequestError::BehindSet) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Reports whether this primary has lost its lease, or has failed to store the portable token of this login.
    async fn is_isolated_primary(&self, mount: &Mount, txn: &Txn) -> bool {
        if self.gate.lacks_primary_lease(Scope::Shared) {
            return !self.gate.wait_for_first_primary_lease().await;
        }
        let falls_back = txn.reader().role().is_active_primary() && self.context.placement(txn, mount) == Placement::Fallback;
        falls_back && self.context.permits(Action::AcceptWrite, Scope::Shared).is_err()
    }

    /// Returns the entity of `login` if that needs no shared write. Otherwise, the error has the entity that the write would store.
    fn stored_entity(
        &self,
        ctx: RequestContext<'_>,
        login: &Login,
        txn: &mut Txn,
    ) -> Result<Result<LoginEntity, MatchedEntity>, RequestError> {
        // A transaction of its own: rows that the primary writes concurrently must not cause a conflict, which would run the handler again.
        let mut probe = self.context.begin().map_err(|_| RequestError::Sealed)?;
        let existing = self.identities.admit(&mut probe, login, ctx.now).map_err(EngineError::from)?;
        if probe.writes(Scope::Shared) {
            return Ok(Err(existing));
        }
        if probe.writes(Scope::Local) {
            return Ok(Ok(self.identities.admit(txn, login, ctx.now).map_err(EngineError::from)?.into()));
        }
        Ok(Ok(existing.into()))
    }

    async fn login_entity_on_secondary(
        &self,
        ctx: RequestContext<'_>,
        login: &Login,
        has_remote_commit: bool,
        txn: &mut Txn,
    ) -> Result<LoginEntity, RequestError> {
        let existing = match self.stored_entity(ctx, login, txn)? {
            Ok(entity) => return Ok(entity),
            Err(existing) => existing,
        };
        // An existing entity is read from a cache, which the preconditions of a commit don't cover.
        if existing.is_new && has_remote_commit && self.sites.can_commit_entity() {
            return Ok(self.identities.admit(txn, login, ctx.now).map_err(EngineError::from)?.into());
        }
        let no_entity = Ok(LoginEntity { resolved: None, is_new: false, needs_primary: true });
        let replied = match self.primary.call(login).await {
            Ok(replied) => replied,
            Err(CallError::Rejected(error)) => {
                tracing::warn!(%error, "login without an entity: the primary created none");
                return no_entity;
            }
            Err(error) => {
                tracing::debug!(%error, "failed to send the entity of a login to the primary");
                return Ok(LoginEntity::without_shared_write(existing));
            }
        };
        self.primary.wait_until_replicated(replied.position).await;
        let EntityId { entity_id } = replied.reply;
        let Some(entity) = self.identities.entity(&entity_id)? else { return no_entity };
        if login.is_local {
            self.identities.link(txn, login, &entity_id, ctx.now);
        }
        Ok(LoginEntity { resolved: Some(entity), is_new: existing.is_new, needs_primary: false })
    }

    /// Requests the entity of a new token from the primary. `txn` has created one, which a secondary may not commit. The request runs again
    /// afterwards.
    ///
    /// # Errors
    /// If the primary is unreachable: the token must not be created without its entity.
    pub async fn create_entity_on_primary(&self, auth: &AuthInfo, caller: &Caller, txn: &mut Txn) -> Result<(), RequestError> {
        let id = auth.fields.get("entity_id").and_then(Value::as_str).unwrap_or_default();
        let entity = resolve(txn, id).map_err(EngineError::from)?;
        let alias = entity.as_ref().and_then(|resolved| resolved.entity.aliases.first());
        let alias = alias.ok_or_else(|| EngineError::Internal("creating a token wrote shared rows other than an entity".to_owned()))?;
        let namespace = NamespaceId::in_suffix(&alias.id);
        let accessor = alias.mount_accessor.clone();
        let login = Login { namespace, accessor, ..Login::of_user(alias.name.clone()) };
        let replied = self.primary.call_for(caller, &login).await?;
        match self.primary.wait_until_replicated(replied.position).await {
            true => Ok(()),
            false => Err(EngineError::Unavailable(NOT_REPLICATED.to_owned()).into()),
        }
    }

    /// On the primary: returns the entity for a login at a secondary, or for a token that `caller` creates there.
    pub async fn admit_for_secondary(&self, login: &Login, caller: &Caller) -> Result<EntityId, RequestError> {
        let now = self.context.now();
        let admitted = self.context.write(|txn| {
            self.tokens.check_caller(txn, caller, now)?;
            if login.is_local {
                return Ok(self.identities.create_anonymous(txn, &login.namespace, now).id);
            }
            let admitted = self.identities.admit(txn, login, now)?;
            Ok(admitted.known.map(|resolved| resolved.entity.id.clone()).unwrap_or_default())
        });
        Ok(EntityId { entity_id: admitted.await? })
    }
}
