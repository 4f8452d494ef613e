//! Verifies tokens with the keys of Google or of a service account. Google publishes both.

use std::sync::Arc;

use quick_cache::sync::Cache;

use super::config::Config;
use super::identity::{is_of_google, subject};
use crate::provider::TokenVerifier;
use crate::verification_error::VerificationError;
use coffer_crypto::jws::{Claims, JwtError, UnverifiedToken};
use coffer_sdk::external::Connector;
use coffer_types::Timestamp;

/// Maximum number of service accounts with cached keys.
const ACCOUNTS_MAX: usize = 1000;
/// Signature algorithm of all keys.
const ALGORITHM: &str = "RS256";

/// Keys that verify tokens.
pub(super) struct Keys {
    connector: Arc<dyn Connector>,
    /// URL that Google publishes keys at.
    url: String,
    google: TokenVerifier,
    /// Keys by email address or unique id.
    accounts: Cache<String, Arc<TokenVerifier>>,
}

impl Keys {
    /// Does not fetch keys yet.
    pub(super) fn new(config: &Config, connector: Arc<dyn Connector>) -> Self {
        let url = config.endpoint("api");
        let google = TokenVerifier::of_sets([(format!("{url}/oauth2/v3/certs").as_str(), "")], connector.clone());
        Self { connector, url, google, accounts: Cache::new(ACCOUNTS_MAX) }
    }

    /// Verifies a token, and returns the claims. Keys are only fetched for service accounts that `may_be` accepts.
    ///
    /// # Errors
    /// If the signature is invalid, or the keys cannot be read.
    pub(super) async fn verify(&self, text: &str, may_be: impl Fn(&str) -> bool, now: Timestamp) -> Result<Claims, VerificationError> {
        let algorithms = [ALGORITHM.to_owned()];
        let claimed = UnverifiedToken::parse(text, &algorithms)?.unverified();
        if is_of_google(&claimed) {
            return self.google.verify(text, &algorithms, now).await;
        }
        let account = subject(&claimed)?;
        if !may_be(account) {
            return Err(JwtError::new("the role is not bound to the service account in the token").into());
        }
        self.of(account).verify(text, &algorithms, now).await
    }

    /// Returns the keys of a service account.
    fn of(&self, account: &str) -> Arc<TokenVerifier> {
        if let Some(cached) = self.accounts.get(account) {
            return cached;
        }
        let url = format!("{}/service_accounts/v1/jwk/{account}", self.url);
        let provider = Arc::new(TokenVerifier::of_sets([(url.as_str(), "")], self.connector.clone()));
        self.accounts.insert(account.to_owned(), provider.clone());
        provider
    }
}
