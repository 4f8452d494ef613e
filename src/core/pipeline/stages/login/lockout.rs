//! Lockout stage: after too many failures, even the right password is rejected. The rules are in `access::lockout`.
//!
//! A failure is stored in a transaction of its own, because a rejected request commits nothing else.

use super::Logins;
use crate::access::lockout;
use crate::access::lockout::{FailedLogin, LockoutConfig, LockoutState};
use crate::base::{Footprint, RequestError};
use crate::pipeline::prepare::{AuthorizedRequest, RequestOrigin};
use coffer_barrier::Txn;
use coffer_sdk::{Body, EngineError, Reply};

/// User name of a login, whose failures are counted.
struct LoginName {
    alias: String,
    settings: LockoutConfig,
}

impl Logins {
    /// Returns the lockout state of the user of a login; `Open` for other requests.
    ///
    /// # Errors
    /// If the user is locked out and may learn that.
    pub fn check_lockout(&self, request: &AuthorizedRequest<'_>, txn: &mut Txn) -> Result<LockoutState, RequestError> {
        let Some(LoginName { alias, .. }) = self.login_name(request) else { return Ok(LockoutState::Open) };
        match lockout::lock(txn, &request.target.mounted.mount, &alias, request.ctx.now).map_err(EngineError::from)? {
            LockoutState::LockedVisible => Err(RequestError::Denied),
            state => Ok(state),
        }
    }

    /// Applies the lockout to the result of a login's handler. `state`: see [`Self::check_lockout`].
    pub fn apply_lockout(
        &self,
        request: &AuthorizedRequest<'_>,
        state: LockoutState,
        handled: Result<Reply, EngineError>,
    ) -> Result<Reply, RequestError> {
        let is_login = matches!(&handled, Ok(reply) if matches!(reply.body, Body::Login(_)));
        let state = match is_login {
            // Check the lockout again, so that parallel guesses get no extra attempts.
            true => self.check_lockout(request, &mut self.context.begin().map_err(|_| RequestError::Sealed)?)?,
            false => state,
        };
        let refusal = request.target.login().map_or("permission denied", |login| login.refusal);
        match handled {
            // Hides the lockout: every login fails like one with a wrong password. Errors that don't depend on the user are kept.
            Ok(_) | Err(EngineError::Denied | EngineError::BadLogin { .. }) if state == LockoutState::LockedHidden => {
                Err(EngineError::BadLogin { is_known: true, refusal }.into())
            }
            handled => Ok(handled?),
        }
    }

    /// Counts a failed login before the client receives the response. Returns the error for the client, which is `error`, unless the failure
    /// could not be stored or parallel logins have locked the user out. Other errors are returned as they are.
    pub async fn record_failed_login(&self, request: &AuthorizedRequest<'_>, error: RequestError) -> RequestError {
        let RequestError::Engine(EngineError::BadLogin { is_known, .. }) = error else { return error };
        let Some(LoginName { alias, settings }) = self.login_name(request) else { return error };
        // Confirm first: if that failed after the commit, the next leader would count this failure again.
        if let Err(lost) = request.leadership.confirm(&*self.context.raft).await {
            return lost;
        }
        // Failures must be counted while no secondary is in sync too, or guesses would be unlimited.
        Footprint::exempt_current();
        let now = request.ctx.now;
        let failure = FailedLogin { mount: &request.target.mounted.mount, alias: &alias, is_known };
        let before = self.context.write(|txn| {
            let before = lockout::lock(txn, failure.mount, failure.alias, now)?;
            self.lockouts.record_failure(txn, failure, settings, now)?;
            Ok(before)
        });
        match before.await {
            Ok(LockoutState::LockedVisible) => RequestError::Denied,
            Ok(_) => error,
            Err(failed) => failed.into(),
        }
    }

    /// Clears the failures of a user after a successful login.
    pub fn clear_failed_logins(&self, txn: &mut Txn, request: &AuthorizedRequest<'_>) -> Result<(), EngineError> {
        match self.login_name(request) {
            Some(LoginName { alias, .. }) => Ok(lockout::clear_failures(txn, &request.target.mounted.mount, &alias)?),
            None => Ok(()),
        }
    }

    /// Returns the user name of a login, from its path or its fields; `None` for other requests and if the lockout is disabled. A secondary
    /// counts the logins of its clients itself.
    fn login_name(&self, request: &AuthorizedRequest<'_>) -> Option<LoginName> {
        let AuthorizedRequest { ctx, target, .. } = request;
        if !matches!(ctx.origin, RequestOrigin::Client) {
            return None;
        }
        let login = target.login()?;
        let row = &target.mounted.row;
        let settings = self.lockouts.settings(&row.kind, &row.config.user_lockout);
        if settings.is_disabled {
            return None;
        }
        let in_path = Some(target.captures.get(login.alias)).filter(|text| !text.is_empty());
        let in_fields = || ctx.request.data.text(login.alias).ok().flatten();
        let alias = in_path.map(str::to_owned).or_else(in_fields).filter(|alias| !alias.is_empty())?;
        Some(LoginName { alias, settings })
    }
}
