//! Login stage: resolves the entity of the user, checks the second factor, and creates the token.
//!
//! An auth method returns a [`Grant`]; only this stage turns it into a token. Not here: token rules (`access::token`).

mod entity;
mod handle;
mod lockout;
mod memberships;
mod passcodes;
mod repeated;
mod second_factor;

use std::sync::Arc;

use crate::access::identity::{IdentityStore, ResolvedEntity};
use crate::access::lockout::LockoutTracker;
use crate::access::mfa::Mfa;
use crate::access::token::{TokenStore, TokenType};
use crate::base::{NodeContext, Placement, RequestError};
use crate::mounts::MountTable;
use crate::pipeline::prepare::{AuthorizedRequest, RequestOrigin};
use crate::pipeline::remote::{Freshness, PrimaryForwarder, Sites};
use crate::set::SyncGate;
use coffer_barrier::Txn;
use coffer_sdk::{AuthInfo, Body, EngineError, Grant, Reply, TokenKind};

use second_factor::{AWAITS_VALIDATION, SecondFactor};

/// Token of a login.
#[derive(Debug)]
pub struct LoginToken {
    /// The `auth` block of the response.
    pub auth: AuthInfo,
    /// Whether the client must validate the login first: `auth` has no token then.
    pub is_pending: bool,
}

/// The stages of a login.
pub struct Logins {
    pub context: Arc<NodeContext>,
    pub mounts: Arc<MountTable>,
    pub tokens: Arc<TokenStore>,
    pub identities: Arc<IdentityStore>,
    pub mfa: Arc<Mfa>,
    pub lockouts: Arc<LockoutTracker>,
    pub gate: Arc<SyncGate>,
    pub primary: Arc<PrimaryForwarder>,
    pub sites: Arc<Sites>,
    pub freshness: Arc<Freshness>,
}

impl Logins {
    /// Returns the token of a login; `None` if `reply` is no login, or a secondary creates the token. Warnings are added to `reply`.
    ///
    /// # Errors
    /// If the entity is disabled, or a passcode is wrong.
    pub async fn log_in(
        &self,
        request: &AuthorizedRequest<'_>,
        reply: &mut Reply,
        txn: &mut Txn,
    ) -> Result<Option<LoginToken>, RequestError> {
        let login = match &reply.body {
            Body::Login(grant) => {
                let mut entity = self.login_entity(request, grant, txn).await?;
                if entity.needs_primary && self.is_portable_login(request, reply, txn) && Box::pin(self.until_failed_over()).await? {
                    entity = self.login_entity(request, grant, txn).await?;
                }
                if entity.needs_primary {
                    reply.warnings.push(entity::NO_ENTITY.to_owned());
                }
                let factor = self.second_factor(txn, request, entity.resolved.as_deref()).await?;
                let login = self.create_login_token(request, reply, entity.resolved.as_deref(), factor.as_ref(), txn)?;
                login.map(|login| LoginToken { auth: AuthInfo { has_new_entity: entity.is_new, ..login.auth }, ..login })
            }
            _ => None,
        };
        if login.is_some() || matches!(reply.body, Body::Auth(_)) {
            self.use_passcodes(request.ctx, txn).await?;
        }
        Ok(login)
    }

    /// Reports whether `reply` is a login whose shared writes are committed together with its token.
    fn is_portable_login(&self, request: &AuthorizedRequest<'_>, reply: &Reply, txn: &Txn) -> bool {
        matches!(self.login_placement(request, reply, txn), Ok(Some(Placement::Portable)))
    }

    /// `None` unless `reply` is a login.
    pub fn login_placement(&self, request: &AuthorizedRequest<'_>, reply: &Reply, txn: &Txn) -> Result<Option<Placement>, EngineError> {
        let Body::Login(grant) = &reply.body else { return Ok(None) };
        self.tokens.login_placement(txn, &request.target.mounted.mount, token_kind(request, grant), grant.scope).map(Some)
    }

    /// Reports whether the token for `grant` has portable rows.
    fn stores_portable_token(&self, request: &AuthorizedRequest<'_>, grant: &Grant, txn: &Txn) -> Result<bool, EngineError> {
        let kind = token_kind(request, grant);
        let placement = self.tokens.login_placement(txn, &request.target.mounted.mount, kind, grant.scope)?;
        Ok(kind != TokenKind::Batch && placement == Placement::Portable)
    }

    /// Creates the token for the grant of `reply`.
    fn create_login_token(
        &self,
        request: &AuthorizedRequest<'_>,
        reply: &mut Reply,
        entity: Option<&ResolvedEntity>,
        factor: Option<&SecondFactor<'_>>,
        txn: &mut Txn,
    ) -> Result<Option<LoginToken>, EngineError> {
        if matches!(request.ctx.origin, RequestOrigin::Secondary { .. }) {
            return Ok(None);
        }
        let Body::Login(grant) = std::mem::replace(&mut reply.body, Body::Empty) else { return Ok(None) };
        let mounted = &request.target.mounted;
        let mut grant = Grant { kind: Some(token_kind(request, &grant)), ..*grant };
        self.retain_external_groups(&mounted.mount, &mut grant)?;
        let pending = match factor {
            Some(factor) => self.check_second_factor(txn, request, &grant, factor)?,
            None => None,
        };
        self.clear_failed_logins(txn, request)?;
        if let Some(auth) = pending {
            reply.warnings.push(AWAITS_VALIDATION.to_owned());
            return Ok(Some(LoginToken { auth, is_pending: true }));
        }
        let entity = entity.map(|resolved| resolved.entity.as_ref());
        let path = request.ctx.request.path.as_str();
        let entity_id = entity.map_or("", |entity| &entity.id);
        let id = self.repeatable_id(request, reply, &grant, txn)?;
        let mut token = self.tokens.login(txn, &mounted.mount, path, grant, entity_id, id, request.ctx.now)?;
        reply.warnings.append(&mut token.warnings);
        Ok(Some(LoginToken { auth: token.auth(entity, request.ctx.now), is_pending: false }))
    }
}

fn token_kind(request: &AuthorizedRequest<'_>, grant: &Grant) -> TokenKind {
    TokenType::parse(&request.target.mounted.row.config.token_type).unwrap_or_default().resolve(grant.kind)
}
