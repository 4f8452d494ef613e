//! Auto-auth: logs in, renews the token, and logs in again when it can no longer be renewed.
//!
//! A task whose request is refused notifies [`TokenRejectionNotifier`]. The token is then looked up, and replaced if it is invalid.
//! Not here: the login request (`login`), reading credentials (`credentials`, `cloud`), writing the token to files (`sink`).

mod cloud;
mod credentials;
mod login;
pub mod sink;
mod site_watch;

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Map, Value, json};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

pub use self::cloud::CloudAccess;
use self::login::{AuthenticatedSession, LoginTarget};
use super::config::Login;
use super::lifetime::{Lifetime, RenewalStep, random_fraction, with_jitter};
use super::{blocking, describe, metrics};
use coffer_cli::{ApiCall, CallError, Client, Connection};
use coffer_types::{Backoff, Secret};

/// Shortest interval between lookups after refusals: some clients are refused for good reason, again and again.
const LOOKUP_INTERVAL_MIN: Duration = Duration::from_secs(5);
/// Long, because five failed logins in a quarter of an hour lock an AppRole out.
const REPLACEMENT_RETRY_DELAY: Duration = Duration::from_secs(16 * 60);

/// Result of a login.
#[derive(Debug)]
pub struct Session {
    /// The token; the one that wraps it, if it is wrapped.
    pub token: Secret<String>,
    /// `wrap_info` of a wrapped response.
    pub wrapped: Option<Value>,
}

/// Watches the current token.
pub type TokenWatch = watch::Receiver<Option<Arc<Session>>>;

/// Reports that the server has refused the current token.
#[derive(Clone, Debug, Default)]
pub struct TokenRejectionNotifier(Arc<Notify>);

impl TokenRejectionNotifier {
    /// Sends the notification.
    pub fn notify(&self) {
        self.0.notify_one();
    }
}

/// The auto-auth task.
pub struct AutoAuth {
    target: LoginTarget,
    login: Login,
    sessions: watch::Sender<Option<Arc<Session>>>,
    rejections: TokenRejectionNotifier,
}

impl AutoAuth {
    /// Creates the task, and a watch for its tokens. `restored` is the token of the previous agent, which saves the first login.
    pub fn new(
        login: Login,
        connection: Connection,
        cloud: CloudAccess,
        restored: Option<Secret<String>>,
        rejections: TokenRejectionNotifier,
    ) -> (Self, TokenWatch) {
        let (sessions, receiver) = watch::channel(None);
        let target = LoginTarget::new(&login, connection, cloud, restored);
        (Self { target, login, sessions, rejections }, receiver)
    }

    /// Runs until the agent stops.
    ///
    /// # Errors
    /// A failed login, with `exit_on_err`.
    pub async fn run(mut self) -> Result<std::convert::Infallible, String> {
        let mut backoff = Backoff::new(self.login.min_backoff, self.login.max_backoff);
        let mut replacement = None;
        loop {
            let login = match replacement.take() {
                Some(replacement) => Ok(replacement),
                None => self.target.log_in().await,
            };
            match login {
                Ok(AuthenticatedSession { session, lifetime, client, is_fallback }) => {
                    backoff.reset();
                    metrics::count(metrics::AUTH_SUCCESS);
                    let secs = lifetime.granted().as_secs();
                    tracing::info!(mount = self.login.mount_path, secs, "logged in");
                    let session = Arc::new(session);
                    self.sessions.send_replace(Some(session.clone()));
                    let token_client = client.clone().with_token(Some(session.token.clone()));
                    replacement = tokio::select! {
                        () = Self::keep(&self.rejections, &session, lifetime, client) => None,
                        better = Self::replace(&mut self.target, &token_client, is_fallback), if session.wrapped.is_none() => Some(better),
                    };
                }
                Err(reason) => {
                    metrics::count(metrics::AUTH_FAILURE);
                    if self.login.exit_on_err {
                        return Err(format!("login at {} failed: {reason}", self.login.mount_path));
                    }
                    let wait = with_jitter(backoff.next_delay());
                    tracing::error!(reason, ?wait, mount = self.login.mount_path, "login failed, retrying");
                    tokio::time::sleep(wait).await;
                }
            }
        }
    }

    /// Logs in once that yields a better token. The present one is renewed until then: the credentials may be spent.
    async fn replace(target: &mut LoginTarget, client: &Client, is_fallback: bool) -> AuthenticatedSession {
        loop {
            let reason = site_watch::until_login_is_better(client, is_fallback).await;
            tracing::info!(reason, "logging in again");
            match target.log_in().await {
                Ok(login) if login.is_fallback && is_fallback => tracing::warn!("the new token is local too, keeping the present one"),
                Ok(login) => return login,
                Err(reason) => tracing::warn!(reason, "login failed, keeping the present token"),
            }
            tokio::time::sleep(REPLACEMENT_RETRY_DELAY).await;
        }
    }

    /// Returns when another login is needed.
    async fn keep(rejections: &TokenRejectionNotifier, session: &Session, mut lifetime: Lifetime, client: Client) {
        if session.wrapped.is_some() {
            // The client that unwraps the token renews it.
            return std::future::pending().await;
        }
        let client = client.with_token(Some(session.token.clone()));
        let mut granted = Instant::now();
        let mut step = lifetime.next(random_fraction());
        let mut backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));
        let mut last_lookup: Option<Instant> = None;
        loop {
            let due = match step {
                RenewalStep::Renew(after) | RenewalStep::Replace(after) => Some(granted + after),
                RenewalStep::Keep => None,
            };
            tokio::select! {
                () = until(due) => {}
                () = rejections.0.notified() => {
                    if last_lookup.is_some_and(|last_lookup| last_lookup.elapsed() < LOOKUP_INTERVAL_MIN) {
                        continue;
                    }
                    last_lookup = Some(Instant::now());
                    if is_refused(&ask(&client, ApiCall::get("auth/token/lookup-self")).await) {
                        tracing::info!("the token is no longer valid, logging in again");
                        return;
                    }
                    continue;
                }
            }
            if matches!(step, RenewalStep::Replace(_)) {
                tracing::info!("the token expires soon and cannot be renewed, logging in again");
                return;
            }
            match ask(&client, ApiCall::put("auth/token/renew-self", json!({}))).await {
                Ok(response) => {
                    backoff.reset();
                    let (secs, is_renewable) = ttl_of(response.as_ref().and_then(|response| response.get("auth")), "lease_duration");
                    lifetime = lifetime.renewed(secs, is_renewable);
                    granted = Instant::now();
                    step = lifetime.next(random_fraction());
                    tracing::info!(secs, "renewed the token");
                }
                Err(error) if error.is_rejection() => {
                    tracing::info!(reason = describe(&error), "the token cannot be renewed, logging in again");
                    return;
                }
                Err(error) => {
                    if granted.elapsed() > lifetime.granted() {
                        tracing::warn!(reason = describe(&error), "the token expired before its renewal, logging in again");
                        return;
                    }
                    let wait = with_jitter(backoff.next_delay());
                    tracing::warn!(reason = describe(&error), ?wait, "failed to renew the token, retrying");
                    step = RenewalStep::Renew(granted.elapsed() + wait);
                }
            }
        }
    }
}

/// Waits until a point in time. `None`: forever.
pub async fn until(due: Option<Instant>) {
    match due {
        Some(due) => tokio::time::sleep_until(due).await,
        None => std::future::pending().await,
    }
}

/// Runs a blocking call on another thread.
pub async fn ask(client: &Client, call: ApiCall) -> Result<Option<Map<String, Value>>, CallError> {
    let client = client.clone();
    blocking(move || client.envelope(&call)).await
}

fn is_refused(response: &Result<Option<Map<String, Value>>, CallError>) -> bool {
    response.as_ref().is_err_and(CallError::is_rejection)
}

/// Returns the TTL in seconds, and whether the token is renewable.
fn ttl_of(auth_info: Option<&Value>, name: &str) -> (u64, bool) {
    let of = |name: &str| auth_info.and_then(|auth_info| auth_info.get(name));
    (of(name).and_then(Value::as_u64).unwrap_or(0), of("renewable").and_then(Value::as_bool).unwrap_or(false))
}
