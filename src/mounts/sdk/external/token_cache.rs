//! Cache of OAuth access tokens for mounts whose credentials are in storage, and may differ between requests.

use ::http::{HeaderName, HeaderValue};
use quick_cache::sync::Cache;
use serde_json::{Value, json};

use super::ExternalError;
use super::json_api::bearer;
use super::oauth::AccessToken;
use super::rest::{RestError, retry};
use coffer_crypto::hash::Hash;
use coffer_types::{Timestamp, Ttl};

/// Maximum number of tokens: one for each API, of current and former credentials.
const TOKENS_MAX: usize = 64;
/// A token is replaced this many seconds before it expires, which covers a request with its retries.
const RENEWAL_MARGIN: u64 = 5 * 60;
/// Maximum time in the cache, in seconds: a token stays valid after its credentials are revoked.
const CACHED_MAX: u64 = 60 * 60;

/// Header `Authorization`, and the time to replace it.
type CachedToken = ((HeaderName, HeaderValue), Timestamp);

/// Access tokens of one mount, by a hash of their credentials. Single flight: one request fetches a token, the others wait.
pub struct TokenCache(Cache<Vec<u8>, CachedToken>);

impl Default for TokenCache {
    fn default() -> Self {
        Self(Cache::new(TOKENS_MAX))
    }
}

fn key_of(credentials: &[&str]) -> Vec<u8> {
    Hash::Sha2_256.digest(json!(credentials).to_string().as_bytes())
}

impl TokenCache {
    /// Calls `send` with the header of an access token, and retries while the service is overloaded. `credentials` are all values that
    /// the result of `fetch` depends on.
    ///
    /// # Errors
    /// That of `fetch`, or of the last attempt.
    pub async fn call<F: Future<Output = Result<Value, RestError>>>(
        &self,
        credentials: &[&str],
        now: Timestamp,
        fetch: impl Future<Output = Result<AccessToken, RestError>>,
        send: impl Fn((HeaderName, HeaderValue)) -> F,
    ) -> Result<Value, RestError> {
        let authorization = self.authorization(credentials, now, fetch).await?;
        let response = retry(RestError::is_overloaded, || send(authorization.clone())).await;
        // The token may be revoked, or lack a permission that a new one has.
        if response.as_ref().is_err_and(|error| error.is(401) || error.is(403)) {
            self.0.remove(&key_of(credentials));
        }
        response
    }

    /// Returns the header of a cached or new access token.
    ///
    /// # Errors
    /// That of `fetch`.
    pub async fn authorization<E: From<ExternalError>>(
        &self,
        credentials: &[&str],
        now: Timestamp,
        fetch: impl Future<Output = Result<AccessToken, E>>,
    ) -> Result<(HeaderName, HeaderValue), E> {
        let key = key_of(credentials);
        self.0.remove_if(&key, |(_, renew_at)| *renew_at <= now);
        let fetch = async {
            let AccessToken { token, ttl } = fetch.await?;
            Ok::<_, E>((bearer(&token)?, now.plus(Ttl(ttl.0.saturating_sub(RENEWAL_MARGIN).min(CACHED_MAX)))))
        };
        Ok(self.0.get_or_insert_async(&key, Box::pin(fetch)).await?.0)
    }

    /// Deletes all tokens, so that the next call verifies the credentials.
    pub fn clear(&self) {
        self.0.clear();
    }
}
