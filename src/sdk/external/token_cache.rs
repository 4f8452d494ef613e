//! Cache of OAuth access tokens for mounts whose credentials are in storage, and may differ between requests.

use ::http::{HeaderName, HeaderValue};
use quick_cache::sync::Cache;
use serde_json::{Value, json};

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
        let key = Hash::Sha2_256.digest(json!(credentials).to_string().as_bytes());
        if self.0.get(&key).is_some_and(|(_, renew_at)| renew_at <= now) {
            self.0.remove(&key);
        }
        let fetch = async {
            let AccessToken { token, ttl } = fetch.await?;
            Ok::<_, RestError>((bearer(&token)?, now.plus(Ttl(ttl.0.saturating_sub(RENEWAL_MARGIN).min(CACHED_MAX)))))
        };
        let (authorization, _) = self.0.get_or_insert_async(&key, fetch).await?;
        let response = retry(RestError::is_overloaded, || send(authorization.clone())).await;
        // The token may be revoked, or lack a permission that a new one has.
        if response.as_ref().is_err_and(|error| error.is(401) || error.is(403)) {
            self.0.remove(&key);
        }
        response
    }

    /// Deletes all tokens, so that the next call verifies the credentials.
    pub fn clear(&self) {
        self.0.clear();
    }
}
