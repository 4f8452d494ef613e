//! Logs in at a destination, and selects one of its addresses.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::Instant;

use super::session::{Client, Session, encode_path};
use super::settings::VaultSettings;
use crate::sync::error::{Failure, TransferError, failure_of};
use coffer_sdk::external::Connector;
use coffer_types::{Secret, Timestamp, Ttl};

const RENEWAL_PAUSE_MIN: Duration = Duration::from_secs(1);

/// The sessions of a destination: at most one for each address.
pub struct Connection {
    client: Arc<Client>,
    sessions: Vec<Option<Arc<Session>>>,
    /// The address in use.
    current: usize,
}

impl Session {
    fn has_valid_token(&self) -> bool {
        !self.is_doubted.load(Ordering::Relaxed) && self.renew_at.is_none_or(|at| Instant::now() < at)
    }

    async fn log_in(&mut self, now: Timestamp) -> Result<(), TransferError> {
        let settings = &self.client.settings;
        let (method, body) = if settings.has_token() {
            self.token = Some(Secret::new(settings.token.clone()));
            return self.renew(now).await;
        } else if settings.secret_id.is_empty() {
            ("cert", json!({ "name": settings.cert_role }))
        } else {
            ("approle", json!({ "role_id": settings.role_id, "secret_id": settings.secret_id }))
        };
        let mount = if settings.auth_mount.is_empty() { method } else { &settings.auth_mount };
        let auth = self.post(&encode_path(&format!("auth/{mount}/login")), &body).await?["auth"].take();
        let token = auth["client_token"].as_str().filter(|token| !token.is_empty());
        self.token = Some(Secret::new(token.ok_or_else(|| Failure::denied("the login returns no token"))?.to_owned()));
        self.renew_at = lifetime(&auth["lease_duration"]).map(|ttl| after(ttl.duration() * 2 / 3));
        Ok(())
    }

    /// A token needs no permission to renew itself, or to look itself up.
    async fn renew(&mut self, now: Timestamp) -> Result<(), TransferError> {
        let optional = |result: Result<Value, TransferError>| match result {
            Err(TransferError::Forbidden(_) | TransferError::Refused(_)) => Ok(None),
            result => result.map(Some),
        };
        let is_renewed = optional(self.post("auth/token/renew-self", &json!({})).await)?.is_some();
        let token = optional(self.get("auth/token/lookup-self").await.map(Option::unwrap_or_default))?.unwrap_or_default()["data"].take();
        *self.is_doubted.get_mut() = false;
        let Some(ttl) = lifetime(&token["ttl"]) else { return Ok(()) };
        // A renewal that is shorter than the first lifetime has reached the maximum.
        let is_final = !is_renewed || lifetime(&token["creation_ttl"]).is_some_and(|first| ttl.0 + 2 < first.0);
        (self.renew_at, self.expires) = (is_renewed.then(|| after(ttl.duration() / 2)), is_final.then(|| now.plus(ttl)));
        Ok(())
    }

    async fn find_mount(&mut self) -> Result<(), TransferError> {
        let mount = &self.client.settings.mount;
        let found = self.get(&encode_path(&format!("sys/internal/ui/mounts/{mount}"))).await?.unwrap_or_default()["data"].take();
        let is_kv = found["options"]["version"] == "2" && found["path"].as_str().is_some_and(|path| path.trim_end_matches('/') == mount);
        let accessor = found["accessor"].as_str().filter(|_| is_kv);
        self.accessor =
            accessor.ok_or_else(|| Failure::denied(format!("{mount:?} is no KV mount of version 2 at {}", self.address)))?.to_owned();
        Ok(())
    }
}

fn lifetime(seconds: &Value) -> Option<Ttl> {
    seconds.as_u64().filter(|seconds| *seconds > 0).and_then(Ttl::of)
}

fn after(pause: Duration) -> Instant {
    Instant::now() + pause.max(RENEWAL_PAUSE_MIN)
}

impl Connection {
    /// Opens no connection.
    pub fn new(settings: VaultSettings, connector: Arc<dyn Connector>) -> Self {
        let sessions = vec![None; settings.addresses.len()];
        Self { client: Arc::new(Client { trust: settings.trust(), settings, connector }), sessions, current: 0 }
    }

    /// Returns the current session, unless it needs [`Self::open`].
    pub fn session(&self) -> Option<Arc<Session>> {
        self.sessions[self.current].clone().filter(|session| !session.is_broken.load(Ordering::Relaxed) && session.has_valid_token())
    }

    /// Returns a session at the first address that works, beginning after one that has failed.
    pub async fn open(&mut self, now: Timestamp) -> Result<Arc<Session>, Failure> {
        let has_failed = self.sessions[self.current].as_ref().is_some_and(|session| session.is_broken.load(Ordering::Relaxed));
        let (count, mut failures) = (self.sessions.len(), Vec::new());
        for at in (0..count).map(|step| (self.current + usize::from(has_failed) + step) % count).collect::<Vec<_>>() {
            match self.open_at(at, now).await.map(Arc::new) {
                Ok(session) => {
                    (self.sessions[at], self.current) = (Some(session.clone()), at);
                    return Ok(session);
                }
                Err(failure) => failures.push(failure),
            }
        }
        let text = Vec::from_iter(failures.iter().map(|failure| failure.text.as_str())).join("; ");
        // The longest pause is that of a denial, which needs an operator.
        Err(Failure { text, ..failures.into_iter().max_by_key(|failure| failure.retry_after).unwrap_or_else(|| Failure::external("")) })
    }

    /// Needs one call if the former token of the address is still valid.
    async fn open_at(&self, at: usize, now: Timestamp) -> Result<Session, Failure> {
        let new_session = || Session::new(self.client.clone(), self.client.settings.addresses[at].clone());
        if let Some(former) = self.sessions[at].as_ref().filter(|former| former.has_valid_token()) {
            let mut session = new_session();
            (session.token, session.renew_at, session.expires) = (former.token.clone(), former.renew_at, former.expires);
            match session.find_mount().await {
                Err(TransferError::Forbidden(_)) => former.is_doubted.store(true, Ordering::Relaxed),
                result => return result.map(|()| session).map_err(|error| failure_of("find the mount", error)),
            }
        }
        let mut session = new_session();
        session.log_in(now).await.map_err(|error| failure_of("log in", error))?;
        session.find_mount().await.map_err(|error| failure_of("find the mount", error))?;
        Ok(session)
    }
}
