//! Idempotent logins. The portable token is derived from the request and its random key, so any site finds it again when the response
//! was lost, although the secret ID is spent.

use std::time::Duration;

use serde_json::json;

use super::Logins;
use crate::access::token::TokenError;
use crate::access::token::spec::auth_block;
use crate::base::{Placement, SiteSet as _, portable};
use crate::pipeline::prepare::{AuthorizedRequest, RequestOrigin};
use coffer_barrier::Txn;
use coffer_sdk::{Body, EngineError, Reply};
use coffer_types::site_headers::IDEMPOTENCY_KEY;
use coffer_types::{Secret, Timestamp};

const KEY_CHARS_MIN: usize = 22;
/// Time for which the key stands in for the credentials.
const WINDOW: Duration = Duration::from_secs(120);

impl Logins {
    /// Returns the id of the portable token that the request gets, if it is a login with a key.
    pub fn repeatable_id(&self, request: &AuthorizedRequest<'_>) -> Result<Option<Secret<String>>, EngineError> {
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
        Ok(self.tokens.repeatable_id(&mounted.mount, login.expose().as_bytes())?)
    }

    /// Refuses to spend a secret ID on a local token if the client may repeat the login: the repetition would find neither.
    pub fn check_repeatable(&self, request: &AuthorizedRequest<'_>, reply: &Reply, txn: &Txn) -> Result<(), EngineError> {
        // The secondary that has forwarded a login places its token.
        if !matches!(request.ctx.origin, RequestOrigin::Client) {
            return Ok(());
        }
        let falls_back = self.login_placement(request, reply, txn)? == Some(Placement::Fallback);
        if falls_back && portable::writes_primary_rows(txn) && self.repeatable_id(request)?.is_some() {
            return Err(EngineError::Unavailable("this login needs a primary, and has spent nothing: try again".to_owned()));
        }
        Ok(())
    }

    /// Returns the token of an earlier run of this login.
    pub fn find_earlier_login(&self, request: &AuthorizedRequest<'_>, txn: &mut Txn) -> Result<Option<Reply>, EngineError> {
        let Some(id) = self.repeatable_id(request)? else { return Ok(None) };
        let ctx = request.ctx;
        let token = match self.tokens.authenticate(txn, &id, &ctx.request.connection, ctx.now) {
            Err(TokenError::Unknown) => return Ok(None),
            found => found?,
        };
        if ctx.now.since(Timestamp(token.entry.issued_ms)) > WINDOW {
            return Err(EngineError::invalid("this X-Coffer-Idempotency-Key has expired: send a new one with each login"));
        }
        let caller = self.identities.resolve_caller(token.caller())?;
        Ok(Some(Body::Auth(Box::new(auth_block(id, &token.entry, caller.entity.as_deref(), ctx.now))).into()))
    }
}
