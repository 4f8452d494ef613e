//! Validation of challenges: a server or a DNS record has the key authorization, which only the account's owner can create.
//!
//! Unauthenticated clients choose the hosts, so everything is limited: attempts, time, size, concurrency, and addresses
//! (`Config::may_ask`).

mod address;
mod dns;
mod http;
mod tls_alpn;

use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use super::authorization::{self, Authorization, Challenge, State};
use super::config::Config;
use super::identifier::Identifier;
use super::problem::{CONNECTION, Problem};
use coffer_sdk::external::Connector;
use coffer_sdk::{EngineError, ExternalTask, Storage};
use coffer_types::Timestamp;

/// Maximum number of concurrent validations per mount.
const AT_ONCE: usize = 32;
/// Delay before each attempt: servers and DNS records may need time.
const WAITS: [Duration; 3] = [Duration::ZERO, MOMENT.saturating_mul(2), MOMENT.saturating_mul(5)];
/// Unit of the delays. Tests need none.
const MOMENT: Duration = if cfg!(test) { Duration::from_millis(1) } else { Duration::from_secs(1) };
/// Timeout of one attempt. All attempts together take less than the core's limit for external tasks.
const TRY_MAX: Duration = Duration::from_secs(6);

pub struct ChallengeValidator {
    connector: Arc<dyn Connector>,
    room: Semaphore,
}

/// A validation of one challenge.
struct Check<'c> {
    connector: &'c dyn Connector,
    config: &'c Config,
    identifier: &'c Identifier,
    token: &'c str,
    /// The expected key authorization (RFC 8555, 8.1).
    key_authorization: String,
}

impl ChallengeValidator {
    pub fn new(connector: Arc<dyn Connector>) -> Self {
        Self { connector, room: Semaphore::new(AT_ONCE) }
    }

    pub fn has_room(&self) -> bool {
        self.room.available_permits() > 0
    }

    /// Validates the challenge of an authorization, and stores the result.
    ///
    /// # Errors
    /// If too many validations are running, or the store cannot be read.
    pub async fn run_validation(&self, intent: &ExternalTask, now: Timestamp, storage: &mut Storage<'_>) -> Result<(), EngineError> {
        let of = |name: &str| intent.0.get(name).and_then(Value::as_str).unwrap_or_default();
        let row = authorization::row(of("account"), of("authorization"));
        let Some(mut authorization) = storage.get_json::<Authorization>(&row)? else { return Ok(()) };
        let State::Checking(by) = authorization.state else { return Ok(()) };
        let config = Config::load(storage)?;
        let busy = |_| EngineError::Unavailable("many challenges are being checked".to_owned());
        let _place = self.room.try_acquire().map_err(busy)?;
        let check = Check {
            connector: self.connector.as_ref(),
            config: &config,
            identifier: &authorization.identifier,
            token: &authorization.token,
            key_authorization: format!("{}.{}", authorization.token, of("thumbprint")),
        };
        authorization.state = match check.tried(by).await {
            Ok(()) => State::Valid { by, at_ms: now.0 },
            Err(problem) => State::Invalid { by, problem },
        };
        storage.put_json(&row, &authorization);
        Ok(())
    }
}

impl Check<'_> {
    /// Retries until the validation succeeds or all attempts have failed.
    async fn tried(&self, by: Challenge) -> Result<(), Problem> {
        let mut last = Ok(());
        for wait in WAITS {
            sleep(wait).await;
            let looked = async {
                match by {
                    Challenge::Http => self.http().await,
                    Challenge::Dns => self.dns().await,
                    Challenge::TlsAlpn => self.tls_alpn().await,
                }
            };
            last = timeout(TRY_MAX, looked).await.unwrap_or_else(|_| Err(Problem::new(CONNECTION, "there was no answer in time")));
            if last.is_ok() {
                break;
            }
        }
        last
    }
}
