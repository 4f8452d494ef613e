//! Second factors that a provider verifies: push notifications and passcodes.
//!
//! A request runs again after a conflict, but a user must get one notification, and a provider accepts a passcode once. So verdicts are
//! cached by the id of the request, which the server generates. A verdict never applies to another request.

use std::collections::{BTreeMap, HashSet};
use std::net::IpAddr;
use std::time::Duration;

use parking_lot::Mutex;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use quick_cache::sync::Cache;
use serde_json::Value;
use tokio::time::{Instant, timeout_at};

use super::rows::{MfaMethod, Provider, ProviderMethod};
use super::{Mfa, MfaLogin, VisibleMethod, duo, okta, passcode, pingid};
use coffer_barrier::Txn;
use coffer_sdk::entity::render_template;
use coffer_sdk::external::Connector;
use coffer_sdk::{EngineError, Entity, Request};
use coffer_types::Namespace;

/// Maximum time for all verdicts of a request. Clients time out after a minute.
pub(super) const APPROVAL_MAX: Duration = Duration::from_secs(if cfg!(test) { 15 } else { 50 });
/// Maximum number of cached verdicts. Each is needed only until its request is committed.
const VERDICTS_MAX: usize = 4096;
/// Maximum length of a passcode, in bytes. Those of hardware tokens have 44.
const PASSCODE_BYTES_MAX: usize = 128;
/// Maximum length of a text from a provider, in characters.
const TEXT_MAX: usize = 400;
/// All characters except the unreserved ones of RFC 3986.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Decision of a provider.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Approved,
    /// With the reason, for the client.
    Refused(String),
}

impl Verdict {
    pub(super) fn refused(reason: &str) -> Self {
        Self::Refused(reason.to_owned())
    }
}

/// Decisions of the providers about one login, by the id of the method.
#[derive(Debug, Default)]
pub struct Verdicts(BTreeMap<String, Verdict>);

impl Verdicts {
    /// Succeeds only if the provider of `method` has approved the login.
    pub(super) fn check(&self, method: &str) -> Result<(), EngineError> {
        match self.0.get(method) {
            Some(Verdict::Approved) => Ok(()),
            Some(Verdict::Refused(reason)) => Err(EngineError::Forbidden(reason.clone())),
            None => Err(EngineError::Forbidden("submit one method for each enforcement".to_owned())),
        }
    }
}

/// Question to a provider.
pub(super) struct Challenge<'a> {
    /// Connector of the method's namespace.
    pub(super) connector: &'a dyn Connector,
    /// Name of the user at the provider.
    pub(super) username: &'a str,
    /// `None` for a push notification.
    pub(super) passcode: Option<&'a str>,
    /// Address of the client.
    pub(super) address: Option<IpAddr>,
}

/// Encodes a part of a URL.
pub(super) fn encoded(text: &str) -> String {
    utf8_percent_encode(text, RESERVED).to_string()
}

/// Returns a text from a provider, without control characters and of limited length.
pub(super) fn text(value: &Value) -> String {
    value.as_str().unwrap_or("no error text").chars().filter(|c| !c.is_control()).take(TEXT_MAX).collect()
}

/// Ids of an entity and a method.
type UserMethod = (String, String);

/// Running and recent calls of providers.
pub(super) struct ProviderCalls {
    /// By the id of the request.
    verdicts: Cache<(String, UserMethod), Verdict>,
    running: Mutex<HashSet<UserMethod>>,
}

impl Default for ProviderCalls {
    fn default() -> Self {
        Self { verdicts: Cache::new(VERDICTS_MAX), running: Mutex::default() }
    }
}

/// Marks a call as running, also until a cancelled request is dropped.
struct CallGuard<'a>(&'a ProviderCalls, &'a UserMethod);

impl<'a> CallGuard<'a> {
    /// Returns `None` if another request calls the provider for the same user.
    fn new(calls: &'a ProviderCalls, user: &'a UserMethod) -> Option<Self> {
        let is_first = calls.running.lock().insert(user.clone());
        is_first.then(|| Self(calls, user))
    }
}

impl Drop for CallGuard<'_> {
    fn drop(&mut self) {
        self.0.running.lock().remove(self.1);
    }
}

impl Mfa {
    /// Has providers verify the methods that a login has submitted, until each enforcement has an approval. Calls none if the login lacks
    /// the methods of an enforcement, and none for an enforcement with a TOTP passcode.
    ///
    /// # Errors
    /// If a provider is unreachable or rejects the settings of its method.
    pub async fn query_providers(&self, txn: &mut Txn, login: &MfaLogin<'_>, request: &Request) -> Result<Verdicts, EngineError> {
        let mut alternatives = Vec::new();
        for rule in &login.rules {
            let methods = self.methods_of(txn, login.namespace, rule)?.into_iter();
            alternatives.push(methods.filter_map(|visible| Some((login.codes_for(&visible)?, visible))).collect::<Vec<_>>());
        }
        let (mut verdicts, deadline) = (Verdicts::default(), Instant::now() + APPROVAL_MAX);
        if alternatives.iter().any(Vec::is_empty) {
            return Ok(verdicts);
        }
        for any in &alternatives {
            for (codes, VisibleMethod { owner, method }) in any {
                let is_settled =
                    any.iter().any(|(_, other)| matches!(other.method, MfaMethod::Totp(_)) || verdicts.check(other.method.id()).is_ok());
                let (MfaMethod::Provider(method), false) = (method, is_settled) else { break };
                let key = (request.id.as_str().to_owned(), (login.entity.id.clone(), method.id.clone()));
                let verdict = match self.providers.verdicts.get(&key) {
                    Some(verdict) => verdict,
                    None => {
                        let verdict = timeout_at(deadline, self.query(owner, method, login.entity, passcode(codes)?, request)).await;
                        verdict.unwrap_or_else(|_| Ok(Verdict::refused("push verification timed out")))?
                    }
                };
                self.providers.verdicts.insert(key, verdict.clone());
                verdicts.0.insert(method.id.clone(), verdict);
            }
        }
        Ok(verdicts)
    }

    async fn query(
        &self,
        owner: &Namespace,
        method: &ProviderMethod,
        entity: &Entity,
        passcode: Option<&str>,
        request: &Request,
    ) -> Result<Verdict, EngineError> {
        let username = match method.username_format.as_str() {
            "" => Some(entity.name.clone()),
            template => render_template(template, entity, |_, value| !value.is_empty()),
        };
        let Some(username) = username else { return Ok(Verdict::refused("the entity lacks a value that username_format needs")) };
        if passcode.is_some_and(|code| code.is_empty() || code.len() > PASSCODE_BYTES_MAX) {
            return Ok(Verdict::refused("invalid passcode"));
        }
        let user = (entity.id.clone(), method.id.clone());
        let Some(_running) = CallGuard::new(&self.providers, &user) else {
            return Ok(Verdict::refused("another login of this user waits for its approval"));
        };
        let connector = self.ctx.connector_for(owner);
        let challenge = Challenge {
            connector: connector.as_ref(),
            username: &username,
            passcode,
            address: request.connection.remote.map(|remote| remote.ip()),
        };
        Ok(match &method.provider {
            Provider::Duo(account) => duo::verify(&self.ctx, account, &challenge).await?,
            Provider::Okta(account) => okta::verify(account, &challenge).await?,
            Provider::PingId(account) => pingid::verify(&self.ctx, account, &challenge).await?,
        })
    }
}
