//! Idempotent logins: with the same key, any site finds the portable token again when the response was lost, although the secret ID is
//! spent. Not here: how the token is derived (`access::token::repeatable`).

use serde_json::json;

use super::Logins;
use crate::access::token::TokenError;
use crate::access::token::repeatable::{REPETITION_WINDOW, RepeatableLogin};
use crate::access::token::spec::auth_block;
use crate::base::SiteSet as _;
use crate::pipeline::prepare::AuthorizedRequest;
use coffer_barrier::Txn;
use coffer_sdk::{Body, EngineError, Grant, Reply};
use coffer_types::site_headers::IDEMPOTENCY_KEY;
use coffer_types::{Secret, Timestamp};

const KEY_CHARS_MIN: usize = 22;
const EXPIRED: &str = "this X-Coffer-Idempotency-Key has expired: send a new one with each login";
const REVOKED: &str = "the token of this X-Coffer-Idempotency-Key is no longer valid: send a new key with each login";

impl Logins {
    /// Returns `None` unless the request is a login with a key, at a mount that issues portable tokens.
    pub fn repeatable_login<'r>(&self, request: &'r AuthorizedRequest<'_>) -> Result<Option<RepeatableLogin<'r>>, EngineError> {
        let sent = request.ctx.request;
        let Some(key) = sent.headers.get(IDEMPOTENCY_KEY).and_then(|values| values.first()) else { return Ok(None) };
        if key.len() < KEY_CHARS_MIN {
            return Err(EngineError::Invalid(format!("X-Coffer-Idempotency-Key must have at least {KEY_CHARS_MIN} random characters")));
        }
        let mounted = &request.target.mounted;
        // Exactly one client may read a wrapped response.
        let may_repeat = request.target.is_login() && sent.wrap_ttl.is_none() && mounted.plugin.is_none();
        if !may_repeat || !self.sites.issues_portable(mounted.mount.id.as_str()) {
            return Ok(None);
        }
        let certificate = sent.connection.certificates.first().map(hex::encode);
        let login = Secret::new(json!([key, sent.path.as_str(), sent.data.0, certificate]).to_string());
        Ok(self.tokens.repeatable_login(&mounted.mount, login)?)
    }

    /// Returns the id for the token of `grant`, if a repetition of the login must find it.
    pub(super) fn repeatable_id(
        &self,
        request: &AuthorizedRequest<'_>,
        reply: &Reply,
        grant: &Grant,
        txn: &mut Txn,
    ) -> Result<Option<Secret<String>>, EngineError> {
        let Some(login) = self.repeatable_login(request)? else { return Ok(None) };
        if !self.stores_portable_token(request, grant, txn)? {
            return Ok(None);
        }
        // The repetition can't log in again, so it must find the token even at a node that reads no salt, until the upgrade is finished.
        if reply.spends_credentials && !self.context.is_upgraded()? {
            return Ok(Some(login.unsalted_token()));
        }
        Ok(Some(login.record_token(txn, self.context.entropy.as_ref(), request.ctx.now)))
    }

    /// Returns the token of an earlier run of this login.
    ///
    /// # Errors
    /// If that token was revoked, and the run is still recorded.
    pub fn find_earlier_login(&self, request: &AuthorizedRequest<'_>, txn: &mut Txn) -> Result<Option<Reply>, EngineError> {
        let Some(login) = self.repeatable_login(request)? else { return Ok(None) };
        let recorded = login.recorded_token(txn)?;
        let is_recorded = recorded.is_some();
        let id = recorded.unwrap_or_else(|| login.unsalted_token());
        let ctx = request.ctx;
        let token = match self.tokens.authenticate(txn, &id, &ctx.request.connection, ctx.now) {
            Err(TokenError::Unknown) if is_recorded => return Err(EngineError::invalid(REVOKED)),
            Err(TokenError::Unknown) => return Ok(None),
            result => result?,
        };
        if ctx.now > Timestamp(token.entry.issued_ms).plus(REPETITION_WINDOW) {
            return Err(EngineError::invalid(EXPIRED));
        }
        let caller = self.identities.resolve_caller(token.caller())?;
        Ok(Some(Body::Auth(Box::new(auth_block(id, &token.entry, caller.entity.as_deref(), ctx.now))).into()))
    }
}
