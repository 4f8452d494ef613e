//! Completes a login with the provider's callback parameters, or by polling for a login on another device.
//!
//! The provider accepts a code only once, but a request may run several times until its transaction commits. So the result of an exchange is cached,
//! and concurrent requests with the same code wait for it. After a failover in between, the user has to log in again.

use std::future::Future;
use std::sync::Arc;

use quick_cache::sync::Cache;
use tokio::sync::OnceCell;

use super::exchange::{DeviceLoginError, Exchange};
use super::pending::{PendingLogin, ProviderResponse};
use crate::jwt::role::Role;
use crate::jwt::{Jwt, login};
use crate::verification_error::VerificationError;
use coffer_crypto::jws::Claims;
use coffer_sdk::{Body, Call, EngineError, RawBody, Reply, Storage};

/// Maximum number of cached results.
const CODES_MAX: usize = 1024;
/// Maximum length in bytes of a code and of an ID token.
const CODE_BYTES_MAX: usize = 4096;
const ID_TOKEN_BYTES_MAX: usize = 12 * 1024;

/// Replaces the code if the browser posted the provider's response to this server.
const NO_CODE: &str = "no_code";

/// Claims by login and code.
pub(in crate::jwt) struct CodeExchangeCache(Cache<String, Arc<OnceCell<Claims>>>);

impl Default for CodeExchangeCache {
    fn default() -> Self {
        Self(Cache::new(CODES_MAX))
    }
}

impl CodeExchangeCache {
    /// Returns the cached claims for a code, or runs `exchange`.
    async fn once<E, F: Future<Output = Result<Claims, E>>>(
        &self,
        pending: &PendingLogin,
        code: &str,
        exchange: impl FnOnce() -> F,
    ) -> Result<Claims, E> {
        let key = format!("{} {code}", pending.state);
        let cell = self.0.get_or_insert_with(&key, || Ok::<_, E>(Arc::default()))?;
        cell.get_or_try_init(exchange).await.cloned()
    }
}

/// Error with the prefix that clients look for.
fn failed(why: &str) -> EngineError {
    EngineError::Invalid(format!("Vault login failed. {why}"))
}

/// Returns the login that `state` names. A login on another device can't be completed by a browser, or the other way round.
fn pending(call: &Call<'_>, storage: &mut Storage<'_>, is_by_device: bool) -> Result<PendingLogin, EngineError> {
    let state = call.data().text("state")?.unwrap_or_default();
    // Clients of Vault append a namespace.
    let state = state.split(',').next().unwrap_or_default();
    let result = PendingLogin::find(storage, state, call.now)?.filter(|result| result.is_by_device() == is_by_device);
    result.ok_or_else(|| failed("Expired or missing OAuth state."))
}

/// Reads the provider's callback parameters from the request.
fn answer(call: &Call<'_>) -> Result<ProviderResponse, EngineError> {
    let text = |name: &str| call.data().text(name).map(Option::unwrap_or_default);
    let error = Some(text("error_description")?).filter(|text| !text.is_empty()).map_or_else(|| text("error"), Ok)?;
    let answer = ProviderResponse { code: text("code")?, id_token: text("id_token")?, error: error.chars().take(256).collect() };
    match answer.code.len() > CODE_BYTES_MAX || answer.id_token.len() > ID_TOKEN_BYTES_MAX {
        true => Err(failed("The provider's response is too long.")),
        false => Ok(answer),
    }
}

/// Completes a login with the provider's callback parameters.
pub(in crate::jwt) async fn log_in(engine: &Jwt, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let opened = engine.open(storage)?.ok_or_else(|| failed("Could not load configuration."))?;
    let pending = pending(call, storage, false)?;
    if !pending.client_nonce.is_empty() && call.data().text("client_nonce")?.unwrap_or_default() != pending.client_nonce {
        return Err(EngineError::invalid("invalid client_nonce"));
    }
    let role = Role::load(storage, &pending.role)?.ok_or_else(|| failed("Role could not be found."))?;
    login::check_address(call, &role)?;
    let given = answer(call)?;
    let answer = if ["", NO_CODE].contains(&given.code.as_str()) && given.error.is_empty() { pending.answer.clone() } else { given };
    if !answer.error.is_empty() {
        return Err(failed(&answer.error));
    }
    let exchange = Exchange { opened: &opened, role: &role, pending: &pending, now: call.now };
    let claims = match (answer.code.as_str(), answer.id_token.as_str()) {
        ("", "") => return Err(failed("No code or id_token received.")),
        ("", id_token) => exchange.verified(id_token).await,
        (code, _) => engine.exchanged.once(&pending, code, || exchange.by_code(code)).await,
    };
    finish(call, storage, &opened, (&pending, &role), claims)
}

/// Completes a login on another device, or returns `authorization_pending`.
pub(in crate::jwt) async fn poll(engine: &Jwt, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let opened = engine.open(storage)?.ok_or_else(|| failed("Could not load configuration."))?;
    let pending = pending(call, storage, true)?;
    if call.data().text("client_nonce")?.unwrap_or_default() != pending.client_nonce {
        return Err(EngineError::invalid("invalid client_nonce"));
    }
    let role = Role::load(storage, &pending.role)?.ok_or_else(|| failed("Role could not be found."))?;
    login::check_address(call, &role)?;
    let exchange = Exchange { opened: &opened, role: &role, pending: &pending, now: call.now };
    let claims = match engine.exchanged.once(&pending, &pending.device_code, || exchange.by_device()).await {
        Ok(claims) => Ok(claims),
        Err(DeviceLoginError::Refused(refusal)) => Err(refusal),
        Err(DeviceLoginError::Wait(why)) => return Err(EngineError::invalid(why)),
    };
    finish(call, storage, &opened, (&pending, &role), claims)
}

fn finish(
    call: &Call<'_>,
    storage: &mut Storage<'_>,
    opened: &crate::jwt::LoadedConfig,
    (pending, role): (&PendingLogin, &Role),
    claims: Result<Claims, VerificationError>,
) -> Result<Reply, EngineError> {
    let claims = claims.map_err(|refusal| {
        login::note(call, &pending.role, &refusal);
        match refusal {
            VerificationError::Untrusted(_) => EngineError::invalid("Token verification failed. See the server's log."),
            VerificationError::External(_) => EngineError::Unavailable("No response from provider. See the server's log.".to_owned()),
        }
    })?;
    if role.verbose_oidc_logging {
        let names: Vec<&String> = claims.keys().collect();
        tracing::debug!(mount = %call.mount.path, role = pending.role, ?names, "claims of a user");
    }
    pending.end(storage);
    login::grant(call, opened, &pending.role, role, &claims).inspect_err(|error| login::note(call, &pending.role, error))
}

/// Stores the provider's response that a browser posts, until the client completes the login.
pub(in crate::jwt) fn keep(engine: &Jwt, call: &Call<'_>, storage: &mut Storage<'_>) -> Result<Reply, EngineError> {
    let opened = engine.open(storage)?.ok_or_else(|| failed("Could not load configuration."))?;
    if !opened.config.is_posted() {
        return Err(EngineError::Unsupported);
    }
    PendingLogin { answer: answer(call)?, ..pending(call, storage, false)? }.save(storage);
    let page = "<!doctype html><html lang=\"en\"><title>Coffer</title><p>You may close this page: the login goes on where you began it.</p></html>";
    Ok(Body::Raw(RawBody { content_type: "text/html; charset=utf-8", bytes: page.into(), is_missing: false }).into())
}
